//! Signs proofs that a user has authenticated.
//!
//! The daemon faces the network and can't read the key of this service. So it can act for a user
//! on the X2Go servers only after this service has authenticated the user.

use std::path::Path;
use std::time::Duration;

use pki::{IdentityWatch, Reloader, Role, Signers, open_member};
use proto::v1::{self, ProofRequest};
use proto::{BrokerUser, LoginFacts, LoginProof, MAX_SKEW};
use runtime::Clock;
use runtime::files::FileError;

/// Issues and renews proofs.
#[derive(Debug)]
pub struct Proofs {
    identity: IdentityWatch,
    signers: Signers,
    clock: Clock,
    max_lifetime: Duration,
}

/// When a login counts as begun. A broker ends logins up to a time, which is exact to a second.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoginStart {
    /// Before PAM has read the password, which may have been changed since.
    Ago(Duration),
    /// In the second after a change of the password, which ends all earlier logins.
    NextSecond,
}

/// Why a proof is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the request is malformed")]
    Malformed,
    #[error("the user name is not valid")]
    User,
    #[error("the earlier proof is not valid")]
    Previous(#[source] pki::VerifyStatementError),
    #[error("the user at the socket can't be identified")]
    Peer(#[source] std::io::Error),
    #[error("the earlier proof has expired")]
    Expired,
    #[error("the signature can't be created")]
    Sign(#[from] pki::SignStatementError),
}

impl Proofs {
    /// Loads the certificate in `dir`. No proof is valid longer than `max_lifetime` after the login. The
    /// reloader must run, so that a new certificate is used.
    pub fn open(
        dir: &Path,
        max_lifetime: Duration,
        clock: Clock,
    ) -> Result<(Self, Reloader), FileError> {
        let (reloader, identity) = open_member(dir, Role::Auth, None, &clock)?;
        let proofs = Self {
            signers: Signers::new(identity.clone(), clock.clone(), &[Role::Auth]),
            identity,
            clock,
            max_lifetime,
        };
        Ok((proofs, reloader))
    }

    /// Issues a proof for a user who has just authenticated.
    pub(crate) fn issue(
        &self,
        user: &str,
        account: Option<String>,
        request: &ProofRequest,
        begun: LoginStart,
    ) -> Result<v1::LoginProof, Refusal> {
        let user = BrokerUser::parse(user).map_err(|_invalid| Refusal::User)?;
        let mut requested = LoginProof::from_claims(&request.claims).ok_or(Refusal::Malformed)?;
        requested.login.account = account;
        requested.login.is_sign_on = request.basis() == v1::ProofBasis::SignOn;
        let now = self.now();
        let login_time = match begun {
            LoginStart::Ago(time) => now.saturating_sub(runtime::milliseconds(time)),
            LoginStart::NextSecond => (now / 1000 + 1) * 1000,
        };
        self.sign(&self.granted(requested, Some(user), login_time, now))
    }

    /// Issues a proof with the user and the login time of an earlier one.
    pub(crate) fn renew(&self, request: &ProofRequest) -> Result<v1::LoginProof, Refusal> {
        let previous = request.previous.as_ref().ok_or(Refusal::Malformed)?;
        let previous = self
            .signers
            .learn(&previous.signer)
            .and_then(|signer| signer.verify_login(&previous.token))
            .map_err(Refusal::Previous)?;
        let now = self.now();
        if now > previous.login.expires.saturating_add(MAX_SKEW) {
            return Err(Refusal::Expired);
        }
        let mut requested = LoginProof::from_claims(&request.claims).ok_or(Refusal::Malformed)?;
        requested.audience = previous.audience;
        requested.login.account = previous.login.account;
        requested.login.is_sign_on = previous.login.is_sign_on;
        let login_time = previous.login.first;
        self.sign(&self.granted(requested, previous.login.user, login_time, now))
    }

    /// Returns the claims of a proof for this login. Only the address of the client, the ID, the
    /// audience and a shorter lifetime come from the request.
    fn granted(
        &self,
        requested: LoginProof,
        user: Option<BrokerUser>,
        login_time: u64,
        now: u64,
    ) -> LoginProof {
        // Only the length counts, since the times in the request can be wrong.
        let requested_lifetime = requested
            .login
            .expires
            .saturating_sub(requested.login.first);
        let lifetime = requested_lifetime.min(runtime::milliseconds(self.max_lifetime));
        LoginProof {
            login: LoginFacts {
                user,
                first: login_time,
                issued: now.max(login_time),
                expires: login_time.saturating_add(lifetime),
                ..requested.login
            },
            ..requested
        }
    }

    fn sign(&self, proof: &LoginProof) -> Result<v1::LoginProof, Refusal> {
        let identity = self.identity.borrow().clone();
        Ok(identity.sign_login(proof)?)
    }

    fn now(&self) -> u64 {
        runtime::milliseconds(self.clock.since_epoch())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pki::{FarmName, IssueRequest, NodeName, Role, VerifyStatementError};
    use proto::v1::{self, ProofRequest};
    use proto::{LoginFacts, LoginProof};
    use runtime::files::FileError;
    use runtime::{Clock, ManualClock, UnixTime};

    use super::{LoginStart, Proofs, Refusal};

    struct Farm {
        dir: tempfile::TempDir,
        clock: Clock,
        hand: ManualClock,
    }

    impl Farm {
        fn new() -> Self {
            let start = UnixTime::since_unix_epoch(Duration::from_secs(1_795_332_600));
            let (clock, hand) = Clock::manual(start);
            let dir = tempfile::tempdir().unwrap();
            let farm = FarmName::parse("office").unwrap();
            pki::init_ca(&dir.path().join("ca"), &farm, &clock).unwrap();
            Self { dir, clock, hand }
        }

        fn proofs(&self, role: Role, node: &str) -> Result<Proofs, FileError> {
            let request = IssueRequest::new(role, NodeName::parse(node).unwrap());
            let out = self.dir.path().join(node);
            pki::issue(&self.dir.path().join("ca"), &request, &out, &self.clock).unwrap();
            let opened = Proofs::open(&out, Duration::from_secs(3600), self.clock.clone());
            opened.map(|(proofs, _)| proofs)
        }
    }

    /// A request of a daemon that claims to be in another time and wants a lifetime of ten hours.
    fn request(previous: Option<v1::LoginProof>) -> ProofRequest {
        let claims = LoginProof {
            login: LoginFacts {
                user: Some(proto::BrokerUser::parse("root").unwrap()),
                account: Some("root".to_owned()),
                is_sign_on: false,
                client: "10.77.0.20".parse().unwrap(),
                first: 5_000_000,
                issued: 5_000_000,
                expires: 41_000_000,
                nonce: [1; 12],
            },
            audience: "pam".to_owned(),
            secret: [2; 12],
        };
        ProofRequest {
            claims: claims.to_claims(),
            previous,
            ..ProofRequest::default()
        }
    }

    fn login(proof: &v1::LoginProof) -> LoginFacts {
        LoginProof::read(&proof.token, |_, _| true).unwrap().login
    }

    #[test]
    fn daemon_can_not_change_the_user_and_times_of_a_proof() {
        let farm = Farm::new();
        let one = farm.proofs(Role::Auth, "b1").unwrap();
        let two = farm.proofs(Role::Auth, "b2").unwrap();
        let begin = one.now();
        let first = one
            .issue(
                "alice",
                None,
                &request(None),
                LoginStart::Ago(Duration::ZERO),
            )
            .unwrap();
        farm.hand.advance(Duration::from_secs(1800));
        let renewed = two.renew(&request(Some(first.clone())));
        for (proof, issued) in [(&first, begin), (&renewed.unwrap(), begin + 1_800_000)] {
            let login = login(proof);
            assert_eq!(login.user.unwrap().as_str(), "alice");
            assert_eq!(login.account, None);
            let times = (login.first, login.issued, login.expires);
            assert_eq!(times, (begin, issued, begin + 3_600_000));
        }
        farm.hand.advance(Duration::from_secs(3600));
        let late = two.renew(&request(Some(first)));
        assert!(matches!(late, Err(Refusal::Expired)), "{late:?}");
    }

    #[test]
    fn login_that_has_read_an_old_password_begins_before_the_change() {
        let proofs = Farm::new().proofs(Role::Auth, "b1").unwrap();
        let first =
            |begun| login(&proofs.issue("alice", None, &request(None), begun).unwrap()).first;
        assert_eq!(
            first(LoginStart::Ago(Duration::from_secs(3))),
            proofs.now() - 3000
        );
        assert_eq!(first(LoginStart::NextSecond), proofs.now() + 1000);
    }

    #[test]
    fn only_proofs_of_an_authservice_are_renewed() {
        let farm = Farm::new();
        let ours = farm.proofs(Role::Auth, "b1").unwrap();
        let error = farm.proofs(Role::Broker, "b2").unwrap_err().to_string();
        let expected = "is for broker/b2, but this is auth/b2; run on the host of the CA: ";
        assert!(error.contains(expected), "{error}");
        // Signed with the key of a replica.
        let (_, identity) = pki::IdentityPublisher::new(
            pki::load_identity(&farm.dir.path().join("b2"), &farm.clock).unwrap(),
        );
        let replica = Proofs {
            signers: pki::Signers::new(identity.clone(), farm.clock.clone(), &[]),
            identity,
            clock: farm.clock,
            max_lifetime: Duration::MAX,
        };
        let forged = replica.issue("alice", None, &request(None), LoginStart::NextSecond);
        let refused = ours.renew(&request(forged.ok()));
        let expected = VerifyStatementError::Role(Role::Broker);
        assert!(
            matches!(&refused, Err(Refusal::Previous(found)) if *found == expected),
            "{refused:?}"
        );
        let refused = ours.renew(&request(None));
        assert!(matches!(refused, Err(Refusal::Malformed)), "{refused:?}");
    }
}
