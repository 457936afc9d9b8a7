//! Reports authentications: all of them to the audit log, and denials to the log.

use proto::LoginClient;
use tracing::{debug, info};

use super::proof::{Credentials, WhyDenied};
use crate::config::AuthConfig;
use crate::net::ClientAddress;
use crate::telemetry::audit::{Audit, Field, Record};
use crate::telemetry::history::Access;
use crate::telemetry::typed_names;

/// What decided an authentication.
#[derive(Clone, Copy, Debug)]
pub(super) enum CheckedBy {
    /// No credentials are required, or the request was denied before any were checked.
    Nothing,
    PresetAuthId,
    AuthId,
    Password,
    /// The kernel knows the user at the other end of a Unix socket.
    Kernel,
}

/// The report of an authentication whose result is not known yet.
pub(super) struct Report {
    audit: Audit,
    record: Record,
    /// As sent.
    user: String,
    client: ClientAddress,
    /// The operator page reports its logins itself, once it has checked the role.
    shows_login: bool,
}

impl Report {
    pub(super) fn new(
        audit: &Audit,
        site: &str,
        client_kind: Option<LoginClient>,
        config: &AuthConfig,
        credentials: &Credentials,
        client: ClientAddress,
    ) -> Self {
        Self {
            audit: audit.clone(),
            record: Record::of("authentication", site, credentials, client)
                .by_client(client_kind)
                .with(Field::Mechanism, config.mechanism.as_str()),
            user: credentials.user.clone(),
            client,
            shows_login: client_kind.is_some(),
        }
    }

    pub(super) fn granted(self, by: CheckedBy) {
        typed_names::confirm(&self.user);
        let is_login = self.shows_login && matches!(by, CheckedBy::Password | CheckedBy::Kernel);
        let record = self
            .record
            .shown_as(is_login.then_some(Access::LoggedIn))
            .with(Field::By, by.as_str());
        self.audit.take(record.with(Field::Answer, "granted"));
    }

    /// Returns the reason again, for the caller.
    pub(super) fn denied(self, by: CheckedBy, why: WhyDenied) -> WhyDenied {
        log_denial(&self.user, self.client, why);
        let record = self.record.with(Field::By, by.as_str());
        self.audit.take(record.denied(why));
        why
    }
}

impl CheckedBy {
    fn as_str(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::PresetAuthId => "preset AUTHID",
            Self::AuthId => "AUTHID",
            Self::Password => "password",
            Self::Kernel => "the kernel",
        }
    }
}

fn log_denial(user: &str, client: ClientAddress, why: WhyDenied) {
    let user = typed_names::loggable(user);
    match why {
        // At level info for operators and fail2ban.
        _ if why.is_of_password() || matches!(why, WhyDenied::TooSoon | WhyDenied::Closed) => {
            info!(%user, %client, %why, "access denied");
        }
        // Most likely caused by a hook script. It keeps all users out over SSH, so the operator must
        // see it.
        WhyDenied::Peer => info!(
            %user, %client,
            "access denied: over SSH the user is the owner of the client process; a pre-auth script \
             must not change the user"
        ),
        _ => debug!(%user, %client, %why, "access denied"),
    }
}

impl Record {
    pub(crate) fn of(
        kind: &str,
        site: &str,
        credentials: &Credentials,
        client: ClientAddress,
    ) -> Self {
        Self::new(kind, site, client).of_user(credentials)
    }

    pub(crate) fn of_user(self, credentials: &Credentials) -> Self {
        self.with_typed(Field::User, &credentials.user)
            .with_typed(Field::Login, &credentials.login)
    }

    pub(crate) fn denied(self, why: WhyDenied) -> Self {
        self.shown_as((why != WhyDenied::Probe).then(|| Access::Refused(why.to_string())))
            .with(Field::Answer, "denied")
            .with(Field::Why, why.to_string())
    }
}
