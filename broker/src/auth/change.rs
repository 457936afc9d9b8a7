//! The rules of password changes.
//!
//! Only PAM changes passwords, and only for a client that sends the old one. The client's AUTHID is
//! used up only if the password was changed, because X2Go Client reads no new AUTHID from an answer
//! that reports a failure.

use std::time::Duration;

use proto::BrokerUser;
use tokio::time::sleep;
use tracing::info;

use super::guard::FailureCounts as _;
use super::proof::{Authenticated, Credentials};
use super::shared_state::SharedState;
use crate::config::{AuthConfig, Mechanism};
use crate::net::ClientAddress;

/// Why a password was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WhyKept {
    /// The configuration does not allow it.
    #[error("allow-password-change is off")]
    Off,
    /// The passwords of this broker are not checked by PAM.
    #[error("only PAM can change passwords, and this broker does not use PAM")]
    NotByPam,
    /// The request has no user name or no old password. Over SSH, clients send no password.
    #[error("no user, or no old password")]
    Unproven,
    #[error("PAM rejected the new password")]
    Rejected,
}

/// Returns the user, unless it is known without asking PAM that the password can't be changed.
pub(super) fn changing_user<'a>(
    config: &AuthConfig,
    credentials: &Credentials,
    who: &'a Authenticated,
) -> Result<&'a BrokerUser, WhyKept> {
    if !config.allow_password_change {
        return Err(WhyKept::Off);
    }
    if config.mechanism != Mechanism::Pam {
        return Err(WhyKept::NotByPam);
    }
    if credentials.password.expose().is_empty() {
        return Err(WhyKept::Unproven);
    }
    who.user().ok_or(WhyKept::Unproven)
}

/// Ends the logins with the old password. Returns when the login with the new one begins. Logins count in whole seconds,
/// so that is the next one.
pub(super) async fn end_earlier_logins(
    shared: &SharedState,
    user: &BrokerUser,
    client: ClientAddress,
    proof: Option<&proto::v1::LoginProof>,
) -> u64 {
    info!(%user, %client, "password changed");
    // It comes from the authservice, so only agents check its signature.
    let signed =
        proof.and_then(|proof| proto::LoginProof::read(&proof.token, |_message, _signature| true));
    let first = signed.map_or((shared.now() / 1000 + 1) * 1000, |signed| {
        signed.login.first
    });
    shared.ended.end(user, first.saturating_sub(1)).await;
    first
}

/// Waits until the time `first`, so that no login after the answer has ended already.
pub(super) async fn wait_for_new_login(shared: &SharedState, first: u64) {
    let rest_of_second = first.saturating_sub(shared.now()).min(1000);
    sleep(Duration::from_millis(rest_of_second)).await;
}

#[cfg(test)]
mod tests;
