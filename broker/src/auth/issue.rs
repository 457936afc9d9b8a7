//! Issues AUTHIDs, and verifies those that clients send back.

use std::sync::Arc;

use pki::{IdentityWatch, Role, Signers};
use proto::v1::ProofBasis;
use proto::{LoginProof, Secret, v1};
use runtime::Clock;
use tracing::{debug, error, warn};

use super::account::AccountChecks;
use super::attempt::Attempt;
use super::authid::{self, Draft, Facts, MakeError};
use super::decision;
use super::guard::FailureCounts as _;
use super::pam::{Pam, PamError};
use super::peer::LocalPeer;
use super::proof::WhyDenied;
use super::shared_state::SharedState;
use crate::config::Mechanism;
use crate::net::ClientAddress;
use crate::telemetry::typed_names;
use proto::{AccountCheck, BrokerUser};

/// Issues and verifies the AUTHIDs of this replica.
pub(super) struct AuthIds {
    identity: IdentityWatch,
    /// The members that issue the AUTHIDs of the farm.
    signers: Signers,
    pam: Pam,
    pub(super) accounts: AccountChecks,
    shared: Arc<SharedState>,
}

/// What a client and the agents get after an authentication.
#[derive(Clone, Debug, Default)]
pub(super) struct Issued {
    /// The AUTHID for the next request.
    pub(super) authid: Option<Secret>,
    /// The proof of the login for agents, if the authservice issued one.
    pub(super) proof: Option<v1::LoginProof>,
}

impl Issued {
    /// The proof has been verified, or comes from the authservice.
    pub(super) fn is_sign_on(&self) -> bool {
        let claims =
            |proof: &v1::LoginProof| LoginProof::read(&proof.token, |_message, _signature| true);
        self.proof
            .as_ref()
            .and_then(claims)
            .is_some_and(|claims| claims.login.is_sign_on)
    }
}

impl AuthIds {
    pub(super) fn new(
        identity: IdentityWatch,
        clock: Clock,
        pam: Pam,
        shared: Arc<SharedState>,
    ) -> Self {
        Self {
            accounts: AccountChecks::new(pam.clone(), clock.clone(), shared.ended.clone()),
            signers: Signers::new(identity.clone(), clock, &[Role::Auth, Role::Broker]),
            identity,
            pam,
            shared,
        }
    }

    /// Checks the AUTHID of a request, and returns the next one if the request uses it up.
    pub(super) async fn renew(&self, attempt: Attempt<'_>) -> Result<Issued, WhyDenied> {
        let Attempt { config, client, .. } = attempt;
        let sent = &attempt.credentials.authid;
        let (facts, proof) = authid::verify(
            sent.expose(),
            attempt.audience,
            &config.mechanism,
            &self.signers,
        )
        .map_err(|error| {
            let error = runtime::chain_text(&error);
            debug!(error, "an AUTHID is not valid");
            WhyDenied::AuthIdForeign
        })?;
        if let Some(user) = &facts.user {
            typed_names::confirm(user.as_str());
        }
        let now = self.shared.now();
        decision::check_authid(&config.authid, &facts, attempt.user, client.peer(), now)?;
        // Boxed to keep this future small.
        let login = Box::pin(self.shared.ended.login_of(&facts)).await;
        if self.shared.ended.list.has_ended(&login) {
            return Err(WhyDenied::Ended);
        }
        if let Some(user) = attempt.user {
            let how = if facts.is_sign_on {
                AccountCheck::SignOn
            } else {
                AccountCheck::Broker
            };
            Box::pin(self.check_account(&config.mechanism, user, client, how)).await?;
        }
        let keep_authid = |proof| Issued {
            authid: Some(sent.clone()),
            proof,
        };
        if config.authid.is_static {
            return Ok(keep_authid(proof));
        }
        if self.shared.used_authids().contains(&facts) {
            return Err(WhyDenied::AuthIdUsed);
        }
        if !attempt.terms.uses_up {
            return Ok(Issued {
                authid: None,
                proof,
            });
        }
        let next_facts = authid::next(&facts, client.peer(), now, config.authid.timeout);
        let authid = match draft(attempt, next_facts) {
            None => None,
            Some(next) => match self.renewed(&next, proof.clone()).await {
                Ok(authid) => authid,
                Err(error) => {
                    let error = runtime::chain_text(&error);
                    warn!(error, "an AUTHID stays valid because it can't be replaced");
                    return Ok(keep_authid(proof));
                }
            },
        };
        self.shared.use_up(&facts, now)?;
        Ok(Issued { authid, proof })
    }

    /// Fails if the account is closed.
    pub(super) async fn check_account(
        &self,
        mechanism: &Mechanism,
        user: &BrokerUser,
        client: ClientAddress,
        how: AccountCheck,
    ) -> Result<(), WhyDenied> {
        match mechanism {
            Mechanism::Pam => self.accounts.check(user, client, how).await,
            // Each request of a local peer is checked, also without an AUTHID. The others know no accounts.
            Mechanism::LocalPeer | Mechanism::None | Mechanism::HttpsGet(_) => Ok(()),
        }
    }

    /// Returns the facts of an AUTHID of this farm, however old it is and wherever it comes from.
    pub(super) fn facts_of(
        &self,
        authid: &Secret,
        audience: &str,
        mechanism: &Mechanism,
    ) -> Option<Facts> {
        let verified = authid::verify(authid.expose(), audience, mechanism, &self.signers);
        verified.ok().map(|(facts, _proof)| facts)
    }

    /// Issues the next AUTHID. The authservice signs it if it signed the last one, whose proof is `previous`.
    pub(super) async fn renewed(
        &self,
        next: &Draft,
        previous: Option<v1::LoginProof>,
    ) -> Result<Option<Secret>, PamError> {
        if previous.is_none() {
            return Ok(self.issue(next, None).authid);
        }
        let request = v1::ProofRequest {
            previous,
            ..request(next, ProofBasis::Renewal)
        };
        let proof = match self.pam.prove(request, None).await {
            Ok(proof) => Some(proof),
            Err(PamError::NoProof) => None,
            Err(error) => return Err(error),
        };
        Ok(self.issue(next, proof).authid)
    }

    /// Prepares the first AUTHID of a chain, if the answer can contain one.
    pub(super) fn first_draft(&self, attempt: Attempt<'_>) -> Option<Draft> {
        if !attempt.terms.may_issue {
            return None;
        }
        let now = self.shared.now();
        let timeout = attempt.config.authid.timeout;
        let facts = authid::begin(attempt.user, attempt.client.peer(), now, timeout);
        draft(attempt, facts.inspect_err(log_failure).ok()?)
    }

    /// Issues the first AUTHID of a user who needs no password. There is a proof only if the user is
    /// the owner of the process at a local socket.
    pub(super) async fn issue_to_peer(&self, draft: &Draft, peer: Option<&LocalPeer>) -> Issued {
        let Some(socket) = peer.and_then(LocalPeer::socket) else {
            return self.issue(draft, None);
        };
        let request = request(draft, ProofBasis::Peer);
        let proof = match self.pam.prove(request, Some(socket)).await {
            Ok(proof) => proof,
            Err(error) => {
                let error = runtime::chain_text(&error);
                debug!(error, "no proof of a login over SSH");
                return self.issue(draft, None);
            }
        };
        // The proof names the owner of the process. The broker's own account can ask for another user, and
        // then the proof is not used. Only agents check its signature: here, it comes from the authservice.
        let signed = LoginProof::read(&proof.token, |_message, _signature| true);
        let user = &draft.proof().login.user;
        if signed.is_some_and(|claims| claims.login.user == *user) {
            self.issue(draft, Some(proof))
        } else {
            self.issue(draft, None)
        }
    }

    /// Completes an AUTHID with the proof of the authservice, or else with a signature of this
    /// replica, which agents do not accept. With an expired certificate there is none, since its refusal at the next
    /// request would look like a wrong password.
    pub(super) fn issue(&self, draft: &Draft, proof: Option<v1::LoginProof>) -> Issued {
        if let Some(proof) = proof {
            if let Err(error) = self.signers.learn(&proof.signer) {
                let error = runtime::chain_text(&error);
                error!(error, "the certificate of the authservice is not valid");
                return Issued {
                    authid: None,
                    proof: Some(proof),
                };
            }
            return Issued {
                authid: Some(draft.with_proof(&proof)),
                proof: Some(proof),
            };
        }
        let identity = self.identity.borrow().clone();
        if identity.not_after().as_secs() < self.shared.now() / 1000 {
            return Issued::default();
        }
        let signed = draft.sign(&identity);
        Issued {
            authid: signed.inspect_err(log_failure).ok(),
            proof: None,
        }
    }
}

/// If there are no random bytes, logs an error and returns None: the client then sends its password
/// again.
fn draft(attempt: Attempt<'_>, mut facts: Facts) -> Option<Draft> {
    facts.nonce = authid::chain::continued(facts.nonce, attempt.terms.continues);
    Draft::new(facts, attempt.audience, &attempt.config.mechanism)
        .inspect_err(log_failure)
        .ok()
}

/// Returns the request to the authservice for a proof that fits this AUTHID.
pub(super) fn request(draft: &Draft, basis: ProofBasis) -> v1::ProofRequest {
    v1::ProofRequest {
        basis: basis.into(),
        claims: draft.proof().to_claims(),
        previous: None,
    }
}

fn log_failure(error: &MakeError) {
    let error = runtime::chain_text(error);
    error!(error, "no AUTHID could be issued");
}
