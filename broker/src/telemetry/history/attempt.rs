//! A request for access, as the history keeps it.

use std::net::IpAddr;

use proto::LoginClient;
use serde::{Deserialize, Serialize};

use crate::net::site_of;
use crate::telemetry::recent::Item;

/// How a request for access has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Access {
    LoggedIn,
    Refused(String),
    /// The name comes from the OpenID provider, so it is no password.
    RefusedAfterSignOn(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attempt {
    /// As typed, so it may be a password.
    pub(crate) user: String,
    pub(crate) client: IpAddr,
    /// Whether `client` has only passed the request on, from an unknown address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_behind: bool,
    /// None for the operator page.
    pub(crate) client_kind: Option<LoginClient>,
    pub(crate) access: Access,
    /// How many earlier refusals it stands for, too.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) n_repeated: u32,
}

impl Attempt {
    pub(super) fn repeats(&self, earlier: &Self) -> bool {
        self.user == earlier.user
            && self.client == earlier.client
            && self.is_behind == earlier.is_behind
            && self.client_kind == earlier.client_kind
            && self.access == earlier.access
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "for serde")]
fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Item for Attempt {
    fn user(&self) -> &str {
        &self.user
    }

    fn site(&self) -> Option<IpAddr> {
        Some(site_of(self.client))
    }

    fn size(&self) -> usize {
        match &self.access {
            Access::LoggedIn => self.user.len(),
            Access::Refused(why) | Access::RefusedAfterSignOn(why) => self.user.len() + why.len(),
        }
    }
}
