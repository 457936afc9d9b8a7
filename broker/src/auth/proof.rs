//! Credentials of clients, and the results of checking them.

use proto::logins::Login;
#[cfg(test)]
use proto::logins::LoginRules;
use proto::{BrokerUser, Secret, Username, v1};

use super::authid::chain::Chain;
use super::person::Person;
use crate::net::ClientAddress;

/// The credentials of a request, as parsed from its form and not yet checked.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The user name; may be empty.
    pub user: String,
    /// The password; may be empty.
    pub password: Secret,
    /// The account on the X2Go server; empty for the user's own.
    pub login: String,
    /// The AUTHID from the last answer, or the preset one; may be empty.
    pub authid: Secret,
    /// Who can answer further prompts.
    pub person: Option<Person>,
}

/// A client whose credentials were accepted. Only
/// [`authenticate`](super::Authenticator::authenticate) creates one, so holding it proves the
/// authentication.
#[derive(Clone, Debug)]
pub struct Authenticated {
    pub(super) login: Option<Login>,
    pub(super) client: ClientAddress,
    /// Whether an OpenID provider or this host's sshd has checked the user, by means that the broker does not see.
    pub(crate) is_delegated: bool,
}

/// The result of a successful authentication.
#[derive(Clone, Debug)]
pub struct Granted {
    pub who: Authenticated,
    /// The AUTHID to send with the next request; none if no credentials are required.
    pub authid: Option<Secret>,
    /// The proof of the login, which agents require; none if the authservice did not issue one.
    pub proof: Option<v1::LoginProof>,
}

/// What a request does with its AUTHID and its password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Whether the request uses up its AUTHID. The answer then contains the next one.
    pub uses_up: bool,
    /// Whether the answer to a password can contain an AUTHID.
    pub may_issue: bool,
    /// What a password in the request is good for.
    pub password: PasswordUse,
    /// The chain of the browser's previous login. The new one takes its ID, so that a lock or a logout binds both.
    pub continues: Option<Chain>,
}

/// What a password in a request is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordUse {
    /// For a login, also if the AUTHID in the request is refused.
    LogIn,
    /// For a login without an AUTHID only: the client sends the request on its own, perhaps with an
    /// old one-time password.
    Remembered,
    /// As [`Self::LogIn`]. The request changes the password, so an expired one is accepted, too.
    Replaced,
}

impl Terms {
    /// For the AUTHID in the cookie of a page. It stays valid: users go back, and load a page again.
    pub const OF_COOKIE: Self = Self {
        uses_up: false,
        may_issue: false,
        password: PasswordUse::Remembered,
        continues: None,
    };

    /// Those of most requests.
    pub const USUAL: Self = Self {
        uses_up: true,
        may_issue: true,
        password: PasswordUse::LogIn,
        continues: None,
    };
}

/// Why an authentication failed. Clients get no reason; it is for the log of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WhyDenied {
    #[error("the user name is missing or invalid")]
    User,
    /// The login is another account than the user's own, and no rule allows it.
    #[error("no login rule allows this account for the user")]
    Login,
    /// A greeter's probe, which only finds out whether credentials are checked.
    #[error("probe of a greeter, not a login")]
    Probe,
    /// An AUTHID is required and none was sent, or not the preset one.
    #[error("the AUTHID is missing, or is not the preset one")]
    AuthIdMissing,
    #[error("the AUTHID was not issued by this farm")]
    AuthIdForeign,
    #[error("the AUTHID was issued to another user")]
    AuthIdUser,
    #[error("the AUTHID was issued to another address")]
    AuthIdAddress,
    /// The AUTHID has expired; the lifetime counts from the password.
    #[error("the AUTHID has expired")]
    AuthIdOld,
    #[error("the AUTHID was used before")]
    AuthIdUsed,
    /// The password is wrong, or the account may not be used.
    #[error("user or password is wrong, or the account is closed")]
    Password,
    /// Clients must not learn this or the next three causes: all count as [`Self::Password`].
    #[error(
        "the password is right, but PAM's account step refuses the user: the account has expired"
    )]
    AccountExpired,
    #[error("the password is right, but PAM's account step refuses the user")]
    AccountStep,
    #[error("the directory is down, or user or password is wrong")]
    DirectoryDown,
    #[error("the user is not enrolled for the second factor, or user or password is wrong")]
    NotEnrolled,
    /// It counts as a wrong password of this user, so that nobody sends pushes without end.
    #[error("a prompt got no answer")]
    Unanswered,
    /// The account was locked or has expired after the login.
    #[error("the account is closed")]
    Closed,
    #[error(
        "an operator has ended this login, or a logout, a new password or a closed account has"
    )]
    Ended,
    /// The ACLs leave the user no profile at this address.
    #[error("no session profile is open to the user")]
    NoProfile,
    #[error("the user is in no group for operators or the help desk")]
    NoRole,
    /// The password is right, but has expired.
    #[error("the password has expired")]
    Expired,
    /// There were too many wrong passwords; this one was not checked.
    #[error("too many wrong passwords")]
    TooSoon,
    /// The service that checks passwords is not available.
    #[error("the password can't be checked now")]
    Unavailable,
    /// A hook script of the operator refused the request.
    #[error("refused by a script")]
    Script,
    /// The user of the request is not the one that the kernel reports for the socket.
    #[error("the user is not the owner of the process at the socket")]
    Peer,
}

impl WhyDenied {
    /// Returns whether a password was checked, and has not let the user in.
    pub fn is_of_password(self) -> bool {
        matches!(
            self,
            Self::Password
                | Self::AccountExpired
                | Self::AccountStep
                | Self::DirectoryDown
                | Self::NotEnrolled
                | Self::Unanswered
                | Self::Expired
        )
    }
}

impl Authenticated {
    /// None if no credentials are required and no name was sent.
    pub fn user(&self) -> Option<&BrokerUser> {
        self.login.as_ref().map(|login| &login.user)
    }

    /// The account on the X2Go servers: the user's own, unless a rule gives another.
    pub fn account(&self) -> Option<&Username> {
        self.login.as_ref().map(|login| &login.account)
    }

    /// Sets another spelling of the account's name.
    pub(crate) fn spell_account(&mut self, account: Username) {
        if let Some(login) = &mut self.login {
            login.account = account;
        }
    }

    pub fn client(&self) -> ClientAddress {
        self.client
    }
}

#[cfg(test)]
impl Authenticated {
    /// An authenticated user; anonymous for an empty name.
    pub(crate) fn for_test(user: &str) -> Self {
        let user = BrokerUser::parse(user).ok();
        let login = user.and_then(|user| LoginRules::default().login(&user, "").ok());
        Self {
            login,
            client: ClientAddress::Known([10, 77, 0, 20].into()),
            is_delegated: false,
        }
    }
}
