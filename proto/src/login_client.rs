//! The kinds of client with which users log in.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LoginClient {
    /// Also PyHoca and greeters, which get the same answers.
    X2GoClient,
    /// X2Go Client, if it reaches the broker over SSH.
    Ssh,
    Browser,
    Xpra,
}

impl LoginClient {
    /// Returns the name on the wire and in options.
    pub fn name(self) -> &'static str {
        match self {
            Self::X2GoClient => "x2goclient",
            Self::Ssh => "ssh",
            Self::Browser => "browser",
            Self::Xpra => "xpra",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        [Self::X2GoClient, Self::Ssh, Self::Browser, Self::Xpra]
            .into_iter()
            .find(|kind| kind.name() == name)
    }
}

/// The words for a sentence.
impl fmt::Display for LoginClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::X2GoClient => "X2Go Client",
            Self::Ssh => "X2Go Client over SSH",
            Self::Browser => "a browser",
            Self::Xpra => "xpra",
        })
    }
}
