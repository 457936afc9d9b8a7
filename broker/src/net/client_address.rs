//! The address of a client, which is unknown behind a proxy that is not trusted.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

/// Where a request comes from. Logs show [`Self::peer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClientAddress {
    Known(IpAddr),
    /// The request came through this host, whose word for the client's address does not count.
    Behind(IpAddr),
}

impl ClientAddress {
    /// Returns the address for rules that grant or deny something.
    pub fn known(self) -> Option<IpAddr> {
        match self {
            Self::Known(address) => Some(address.to_canonical()),
            Self::Behind(_) => None,
        }
    }

    /// Returns the nearest address that the client can't choose. Limits count it, and AUTHIDs and keys are bound to it.
    pub fn peer(self) -> IpAddr {
        let (Self::Known(address) | Self::Behind(address)) = self;
        address.to_canonical()
    }

    /// Returns the address for PAM and hook scripts. An unknown one is `0.0.0.0`, which belongs to no site:
    /// `pam_access` would take an empty `rhost` for `LOCAL`.
    pub fn or_unspecified(self) -> IpAddr {
        self.known().unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }
}

/// The reverse of [`ClientAddress::or_unspecified`].
impl From<IpAddr> for ClientAddress {
    fn from(address: IpAddr) -> Self {
        if address.is_unspecified() {
            return Self::Behind(address);
        }
        Self::Known(address)
    }
}

impl fmt::Display for ClientAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.peer().fmt(f)
    }
}
