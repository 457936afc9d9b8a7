//! Where clients come from, and what their HTTP request contained.

use broker::net::BasicLogin;
use broker::net::ClientAddress;
use http::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;

/// Where a client comes from, and what its HTTP request contained, if there was one.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) address: ClientAddress,
    pub(crate) is_encrypted: bool,
    /// Whether the network of the client has too many connections, so that this one only gets a reason.
    pub(crate) is_surplus: bool,
    /// The login in the request for the WebSocket.
    pub(crate) login: Option<BasicLogin>,
    /// The session in this request, which comes from a link on our page.
    pub(crate) display: Option<String>,
}

impl Origin {
    /// Adds the login and the session from the request for a WebSocket.
    pub(crate) fn with_request(&self, headers: &HeaderMap, uri: &Uri) -> Self {
        let display = uri
            .query()
            .unwrap_or_default()
            .split('&')
            .find_map(|item| item.strip_prefix("display="));
        Self {
            address: self.address.unless_forwarded(headers),
            login: BasicLogin::read(headers),
            display: display.map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned()),
            ..*self
        }
    }
}
