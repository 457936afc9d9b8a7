//! Checks that a user has authenticated before a broker may act for the user.
//!
//! A broker's process faces the network. So its certificate alone must not open accounts: it also
//! needs a proof of the login that `x2gobroker-authservice` signed, whose key it can't read.

use logins::ended_logins::{EndedLogins, Login, Scope};
use pki::{IdentityWatch, Role, Signers, Subject, VerifyStatementError};
use proto::{BrokerUser, LoginFacts, MAX_SKEW, TUNNEL_PROOF_LIFE, Username, gateway_audience, v1};
use runtime::Clock;

use super::listed_names::Logins;

/// Verifies proofs of logins.
#[derive(Debug)]
pub struct LoginProofs {
    is_required: bool,
    logins: Logins,
    signers: Signers,
    operators: Signers,
    ended: EndedLogins,
    clock: Clock,
}

/// Why a broker may not act for a user.
#[derive(Debug, thiserror::Error)]
pub enum ProofError {
    #[error(
        "no proof that {account} has logged in: the broker's x2gobroker-authservice needs a \
         certificate, see its log; if the brokers do not check passwords with PAM, set \
         require_login_proof = false in the configuration of this agent"
    )]
    Missing {
        /// The account that the broker wants to act for.
        account: Username,
    },
    #[error("no proof that an operator has logged in at the broker")]
    NoOperator,
    #[error("no group may do that on this server; x2gobrokerctl doctor says why")]
    NoGroup,
    #[error("{user} is not in the group {group} on this server")]
    NotInGroup { user: Username, group: String },
    #[error("this server can't find out whether {user} is in the group {group}")]
    GroupsUnknown { user: Username, group: String },
    #[error("the proof of the login is not valid")]
    Signature(#[from] VerifyStatementError),
    #[error("the proof of the login has expired; check the clocks if it should not")]
    Expired,
    #[error("its clock differs by {seconds} s from that of the operator's host; set both clocks")]
    Clock { seconds: u64 },
    #[error("this login has been ended; the user has to log in again")]
    Ended,
    #[error("the proof of the login is not for this gateway")]
    Gateway,
    #[error(
        "{} may not use the account {account} of this server; [logins] in the configuration of this \
         agent can allow it", user.as_ref().map_or("an anonymous user", BrokerUser::as_str)
    )]
    User {
        user: Option<BrokerUser>,
        /// The account that the broker wants to act for.
        account: Username,
    },
}

impl LoginProofs {
    /// Accepts proofs for the accounts that `logins` allows. Unless `is_required`, [`Self::check`] needs
    /// none.
    pub fn new(
        is_required: bool,
        logins: Logins,
        ended: EndedLogins,
        identity: IdentityWatch,
        clock: Clock,
    ) -> Self {
        Self {
            is_required,
            logins,
            ended,
            operators: Signers::new(identity.clone(), clock.clone(), &[Role::Operator]),
            signers: Signers::new(identity, clock.clone(), &[Role::Auth]),
            clock,
        }
    }

    /// Checks whether a caller may act for the owner of `account`. Operators need no proof, and
    /// gateways need one of a login through them.
    pub async fn check(
        &self,
        caller: &Subject,
        account: &Username,
        proof: Option<&v1::LoginProof>,
    ) -> Result<(), ProofError> {
        if !self.is_required || caller.role == Role::Operator {
            return Ok(());
        }
        let Some(proof) = proof else {
            return Err(ProofError::Missing {
                account: account.clone(),
            });
        };
        let user = self.verified(caller, proof)?.user;
        let is_allowed = match &user {
            Some(user) => self.logins.allow(user, account).await,
            None => false,
        };
        if !is_allowed {
            return Err(ProofError::User {
                user,
                account: account.clone(),
            });
        }
        Ok(())
    }

    /// Returns the account of a user who has logged in at a broker. The caller decides whether this is an
    /// operator.
    pub async fn account(
        &self,
        caller: &Subject,
        proof: Option<&v1::LoginProof>,
    ) -> Result<Username, ProofError> {
        let proof = proof.ok_or(ProofError::NoOperator)?;
        let user = self
            .verified(caller, proof)?
            .user
            .ok_or(ProofError::NoOperator)?;
        self.logins
            .own_account(&user)
            .await
            .ok_or(ProofError::NoOperator)
    }

    /// Returns the login on which a call for `account` is based. Without a valid proof, that is one of the account, just now.
    pub(crate) fn login_of(
        &self,
        caller: &Subject,
        account: &Username,
        proof: Option<&v1::LoginProof>,
    ) -> Login {
        match proof.and_then(|proof| self.signed(caller, proof).ok()) {
            Some(facts) => Login::of(&facts),
            None => Login::of_user(account.as_str(), self.now()),
        }
    }

    /// Returns None unless an operator's certificate has signed this, for `x2gobrokerctl check-login`. Fails unless that
    /// was just now.
    pub(crate) fn check_of_operator(
        &self,
        proof: &v1::LoginProof,
    ) -> Option<Result<(), ProofError>> {
        let signer = self.operators.learn(&proof.signer).ok()?;
        let difference = signer.verify_check(&proof.token).ok()?.abs_diff(self.now());
        let seconds = difference / 1000;
        Some(
            (difference <= MAX_SKEW + CHECK_LIFE)
                .then_some(())
                .ok_or(ProofError::Clock { seconds }),
        )
    }

    /// Ends the logins of a user up to a time. A broker can't end future ones.
    pub(crate) fn end(&self, user: &BrokerUser, until: u64) {
        let until = until.min(self.now().saturating_add(MAX_SKEW));
        self.ended.learn(Scope::of_user(user.as_str()), until);
    }

    fn now(&self) -> u64 {
        runtime::milliseconds(self.clock.since_epoch())
    }

    /// Returns the facts of a proof whose login still holds.
    fn verified(&self, caller: &Subject, proof: &v1::LoginProof) -> Result<LoginFacts, ProofError> {
        let facts = self.signed(caller, proof)?;
        if self.ended.has_ended(&Login::of(&facts)) {
            return Err(ProofError::Ended);
        }
        Ok(facts)
    }

    fn signed(&self, caller: &Subject, proof: &v1::LoginProof) -> Result<LoginFacts, ProofError> {
        let signer = self.signers.learn(&proof.signer)?;
        let verified = signer.verify_login(&proof.token)?;
        let login = verified.login;
        let mut expires = login.expires;
        if caller.role == Role::Gateway {
            if verified.audience != gateway_audience(caller.node.as_str()) {
                return Err(ProofError::Gateway);
            }
            // A compromised gateway can request proofs with a longer life.
            expires = expires.min(login.first.saturating_add(TUNNEL_PROOF_LIFE));
        }
        if self.now() > expires.saturating_add(MAX_SKEW) {
            return Err(ProofError::Expired);
        }
        Ok(login)
    }
}

/// Milliseconds in which `x2gobrokerctl` can try several brokers.
const CHECK_LIFE: u64 = 60_000;
