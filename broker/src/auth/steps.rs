//! The steps of a login that authentication takes, without a password.

use std::net::IpAddr;
use std::time::Duration;

use proto::{AccountCheck, BrokerUser, Code, PamRefusal, PamVerdict, Step, StepResult};

use super::Authenticator;
use crate::config::{AuthConfig, Mechanism};

impl Authenticator {
    /// Returns the groups to which single sign-on is limited; none if it is not, or if that is unknown.
    pub(crate) async fn sign_on_groups(&self) -> Vec<String> {
        self.parts
            .passwords
            .pam
            .policy()
            .await
            .unwrap_or_default()
            .sign_on_groups
    }

    /// Returns the results of [`Step::Password`] and [`Step::Pam`]. They count neither as a login nor as a failure.
    pub(crate) async fn check_steps(
        &self,
        config: &AuthConfig,
        user: &BrokerUser,
        client: Option<IpAddr>,
    ) -> Vec<StepResult> {
        if !config.require_password || config.mechanism == Mechanism::None {
            return vec![Step::Password.passed("this broker needs no password")];
        }
        let not_checked = Step::Password.unknown(NOT_CHECKED);
        if config.mechanism != Mechanism::Pam {
            return vec![not_checked];
        }
        let pam = self.parts.passwords.pam.clone().within(DEADLINE);
        let password = match pam.problems().await {
            Ok(problems) => problems
                .into_iter()
                .find(|problem| problem.code == Code::DirectoryDown)
                .map_or(not_checked, |down| {
                    Step::Password.warning(down.code, down.text)
                }),
            Err(error) => {
                return vec![
                    Step::Password.failed(Code::AuthserviceDown, runtime::chain_text(&error)),
                ];
            }
        };
        let answer = pam.check_account(user, client, AccountCheck::Broker).await;
        let refusal = answer.as_ref().ok().map(|answer| answer.refusal);
        // Only a warning, since a rule may exempt the user.
        let password = match refusal {
            Some(PamRefusal::NotEnrolled) => Step::Password.warning(
                Code::NotEnrolled,
                "the user is not enrolled for the second factor",
            ),
            _ => password,
        };
        let account = match answer.map(|answer| answer.verdict) {
            Ok(PamVerdict::Granted) => Step::Pam.passed("PAM's account step accepts the user"),
            Ok(PamVerdict::PasswordExpired) => {
                Step::Pam.failed(Code::PasswordExpired, "the password has expired")
            }
            Ok(PamVerdict::Refused) if refusal == Some(PamRefusal::AccountClosed) => StepResult {
                remedy: "on this broker, see: chage --list USER; passwd --status USER".to_owned(),
                ..Step::Pam.failed(
                    Code::AccountStepRefuses,
                    "the account has expired, or the password is locked",
                )
            },
            Ok(PamVerdict::Refused) => Step::Pam.failed(
                Code::AccountStepRefuses,
                "PAM's account step refuses the user, or the password is locked",
            ),
            Ok(_) => Step::Pam.unknown("PAM fails; see the log of x2gobroker-authservice"),
            Err(error) => Step::Pam.unknown(runtime::chain_text(&error)),
        };
        vec![password, account]
    }
}

const NOT_CHECKED: &str = "not checked; x2gobrokerctl check-password does that";
/// SSSD can need seconds to fetch the groups of a user and the group policies.
const DEADLINE: Duration = Duration::from_secs(13);
