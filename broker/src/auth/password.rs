//! Password checks by the configured mechanism.

use std::path::Path;

use proto::{BrokerUser, Dialogue, MAX_PAM_MESSAGE, PamAnswer, PamRefusal, PamVerdict, Secret, v1};
use tracing::{error, warn};

use super::change::WhyKept;
use super::https_get::HttpsGet;
use super::pam::{Pam, PamError};
use super::person::Person;
use super::proof::WhyDenied;
use crate::config::Mechanism;
use crate::net::ClientAddress;
use crate::telemetry::typed_names;

/// Clients of the services that check passwords.
#[derive(Debug)]
pub struct Passwords {
    pub pam: Pam,
    https_get: HttpsGet,
}

impl Passwords {
    pub fn new(authservice: &Path) -> Self {
        Self {
            pam: Pam::new(authservice),
            https_get: HttpsGet::default(),
        }
    }

    /// Checks a password. Returns a proof of the login if one is requested and the authservice
    /// issues one.
    pub async fn check(
        &self,
        mechanism: &Mechanism,
        user: &BrokerUser,
        password: &Secret,
        client: ClientAddress,
        proof: Option<v1::ProofRequest>,
    ) -> Result<Option<v1::LoginProof>, WhyDenied> {
        match mechanism {
            Mechanism::None | Mechanism::LocalPeer => Ok(None),
            Mechanism::Pam | Mechanism::HttpsGet(_) if !has_valid_length(password) => {
                Err(WhyDenied::Password)
            }
            Mechanism::Pam => {
                let client = client.or_unspecified().to_string();
                let answer = self.pam.ask(user, password, &client, proof).await;
                let answer = unless_refused(user, answer)?;
                match answer.verdict {
                    PamVerdict::Granted => Ok(answer.proof),
                    other => Err(unexpected(user, other)),
                }
            }
            Mechanism::HttpsGet(config) => {
                match self.https_get.accepts(config, user, password).await {
                    Ok(true) => Ok(None),
                    Ok(false) => Err(WhyDenied::Password),
                    Err(error) => Err(unavailable(user, &error)),
                }
            }
        }
    }

    /// Checks a password with PAM, which can ask a person for more. The verdict is `Granted` or `Changed`.
    pub(super) async fn converse(
        &self,
        user: &BrokerUser,
        password: &Secret,
        client: ClientAddress,
        proof: Option<v1::ProofRequest>,
        person: (&Person, Dialogue),
    ) -> Result<PamAnswer, WhyDenied> {
        if !has_valid_length(password) {
            return Err(WhyDenied::Password);
        }
        let from = client.or_unspecified().to_string();
        let answer = self
            .pam
            .converse(user, password, &from, proof, person)
            .await;
        let answer = unless_refused(user, answer)?;
        match answer.verdict {
            PamVerdict::Granted | PamVerdict::Changed => Ok(answer),
            PamVerdict::NewPasswordRefused => Err(WhyDenied::Expired),
            other => Err(unexpected(user, other)),
        }
    }

    /// Checks a password with PAM, and returns the user's xpra sessions on this host.
    pub async fn check_for_xpra(
        &self,
        user: &BrokerUser,
        password: &Secret,
        client: ClientAddress,
    ) -> Result<v1::XpraAnswer, WhyDenied> {
        if !has_valid_length(password) {
            return Err(WhyDenied::Password);
        }
        let client = client.or_unspecified().to_string();
        let answer = self.pam.ask_for_xpra(user, password, &client).await;
        let answer = unless_refused(user, answer)?;
        match (answer.verdict, answer.xpra) {
            (PamVerdict::Granted, Some(sessions)) => Ok(sessions),
            (PamVerdict::Granted, None) => Err(unavailable(user, &PamError::Unanswered)),
            (other, _) => Err(unexpected(user, other)),
        }
    }

    /// Changes the password of a user; `old` must be correct. Returns the proof of a new login if one is
    /// requested, or why the password was not changed.
    pub(super) async fn change(
        &self,
        user: &BrokerUser,
        old: &Secret,
        new: &Secret,
        client: ClientAddress,
        proof: Option<v1::ProofRequest>,
    ) -> Result<Result<Option<v1::LoginProof>, WhyKept>, WhyDenied> {
        let from = client.or_unspecified().to_string();
        let answer = self.pam.change(user, old, new, &from, proof).await;
        let answer = unless_refused(user, answer)?;
        match answer.verdict {
            PamVerdict::Changed => Ok(Ok(answer.proof)),
            PamVerdict::NewPasswordRefused => Ok(Err(WhyKept::Rejected)),
            other => Err(unexpected(user, other)),
        }
    }
}

/// Empty passwords are not valid, since some PAM modules and web servers accept them.
fn has_valid_length(password: &Secret) -> bool {
    (1..=LONGEST_PASSWORD).contains(&password.expose().len())
}

/// Returns the answer, unless PAM refused the user or could not be asked.
fn unless_refused(
    user: &BrokerUser,
    answer: Result<PamAnswer, PamError>,
) -> Result<PamAnswer, WhyDenied> {
    let answer = answer.map_err(|error| unavailable(user, &error))?;
    if answer.is_user {
        typed_names::confirm(user.as_str());
    }
    match answer.verdict {
        PamVerdict::Refused => Err(match answer.refusal {
            PamRefusal::Unspecified => WhyDenied::Password,
            PamRefusal::AccountStep | PamRefusal::AccountClosed => WhyDenied::AccountStep,
            PamRefusal::AccountExpired => WhyDenied::AccountExpired,
            PamRefusal::DirectoryDown => WhyDenied::DirectoryDown,
            PamRefusal::NotEnrolled => WhyDenied::NotEnrolled,
            PamRefusal::Unanswered => WhyDenied::Unanswered,
        }),
        PamVerdict::PasswordExpired => Err(WhyDenied::Expired),
        _ => Ok(answer),
    }
}

fn unavailable(user: &BrokerUser, error: &dyn std::error::Error) -> WhyDenied {
    let user = typed_names::loggable(user.as_str());
    error!(%user, error = runtime::chain_text(error), "a password could not be checked");
    WhyDenied::Unavailable
}

fn unexpected(user: &BrokerUser, verdict: PamVerdict) -> WhyDenied {
    let user = typed_names::loggable(user.as_str());
    warn!(
        %user, ?verdict,
        "PAM could not check or change a password; see the log of x2gobroker-authservice"
    );
    WhyDenied::Unavailable
}

/// Bytes. A longer password does not fit into a message to the authservice.
pub(crate) const LONGEST_PASSWORD: usize = MAX_PAM_MESSAGE;

#[cfg(test)]
mod tests {
    use crate::net::ClientAddress;
    use std::path::Path;

    use proto::{BrokerUser, Secret};

    use super::Passwords;
    use crate::auth::WhyDenied;
    use crate::config::Mechanism;

    #[tokio::test]
    async fn empty_password_is_refused_without_asking_pam() {
        // Asking would fail, since there is no such socket.
        let passwords = Passwords::new(Path::new("/nonexistent/socket"));
        let user = BrokerUser::parse("alice").unwrap();
        let empty = Secret::default();
        let client = ClientAddress::Known([10, 77, 0, 20].into());
        let by_broker = passwords
            .check(&Mechanism::Pam, &user, &empty, client, None)
            .await;
        assert_eq!(by_broker.err(), Some(WhyDenied::Password));
        let by_gateway = passwords.check_for_xpra(&user, &empty, client).await;
        assert_eq!(by_gateway.err(), Some(WhyDenied::Password));
    }
}
