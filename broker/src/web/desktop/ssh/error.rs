//! The failures of a login to a server, and of its screen.

/// Why a server shows no screen.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScreenError {
    #[error("the connection to sshd failed")]
    Connection(#[source] russh::Error),
    #[error("sshd has another host key than the agent reports")]
    HostKey,
    #[error("sshd refused the login; its log says why")]
    Refused,
    #[error(
        "AuthenticationMethods of sshd asks for more than a key; set broker-browser-login = key-and-prompts in the profile"
    )]
    NeedsMore,
    #[error(
        "sshd accepts no login without a key; set broker-browser-login = key-and-prompts in the profile"
    )]
    NeedsKey,
    #[error("a prompt of sshd got no answer in time")]
    Unanswered,
    #[error("sshd has not accepted the user's answers")]
    WrongAnswers,
    #[error("the session does not respond")]
    Hangs,
    #[error("x2goagent or KDrive has crashed or was killed")]
    Crashed,
    #[error("the profile's program is not in the user's search path")]
    NotInstalled,
    /// With the last words of the program, or of the user's shell.
    #[error("x2gobroker-screen failed: {0}")]
    Program(String),
}

impl ScreenError {
    pub(crate) fn program(why: &str) -> Self {
        Self::Program(proto::reason_line(why))
    }
}

impl From<russh::Error> for ScreenError {
    fn from(error: russh::Error) -> Self {
        match error {
            russh::Error::UnknownKey => Self::HostKey,
            other => Self::Connection(other),
        }
    }
}
