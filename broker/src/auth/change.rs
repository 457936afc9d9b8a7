//! The rules of password changes.
//!
//! Only PAM changes passwords, and only for a client that sends the old one. The client's AUTHID is
//! used up only if the password was changed, because X2Go Client reads no new AUTHID from an answer
//! that reports a failure.

use proto::BrokerUser;

use super::proof::{Authenticated, Credentials};
use crate::config::{AuthConfig, Mechanism};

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

/// Returns when the login begins that a client gets with a new password. All earlier ones end. Logins count in whole
/// seconds, so it is the next one.
pub(super) fn begin_of_new_login(proof: Option<&proto::v1::LoginProof>, now: u64) -> u64 {
    // It comes from the authservice, so only agents check its signature.
    let signed =
        proof.and_then(|proof| proto::LoginProof::read(&proof.token, |_message, _signature| true));
    signed.map_or((now / 1000 + 1) * 1000, |signed| signed.login.first)
}

#[cfg(test)]
mod tests;
