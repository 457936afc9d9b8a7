//! Settings for the authentication of clients.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use http::uri::PathAndQuery;
use proto::{NodeId, Secret};

use super::frontends::Refusal;
use super::raw::RawConfig;

/// Authentication settings of each backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackendAuth {
    pub inifile: AuthConfig,
    pub zeroconf: AuthConfig,
}

/// Authentication settings of one backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    pub require_password: bool,
    /// `require-cookie`: each request must include an AUTHID.
    pub require_authid: bool,
    pub mechanism: Mechanism,
    pub authid: AuthIdConfig,
    pub failures: FailureLimits,
    /// Whether `setpass` may change passwords.
    pub allow_password_change: bool,
    /// `refusal`, which also decides whether a password can replace an invalid AUTHID.
    pub refusal: Refusal,
}

impl AuthConfig {
    /// Returns why single sign-on can't be used with these settings.
    pub(crate) fn sign_on_conflict(&self) -> Option<&'static str> {
        if self.mechanism != Mechanism::Pam {
            return Some("single sign-on needs auth-mech = pam");
        }
        self.require_authid
            .then_some("single sign-on would get around require-cookie")
    }

    /// Whether clients need a password or an AUTHID.
    pub fn requires_credentials(&self) -> bool {
        self.require_password || self.require_authid
    }
}

/// Limits on wrong passwords, and the delays after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailureLimits {
    /// Failures without delay per pair of user and address.
    pub free: u32,
    /// Failures without delay per address, and per user.
    pub free_shared: u32,
    /// The longest delay; zero disables delays.
    pub longest_delay: Duration,
    /// Time after which the failure counts are halved.
    pub halve_after: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Mechanism {
    /// PAM, through the authservice.
    #[default]
    Pam,
    /// No check: any password is accepted.
    None,
    /// A web server that accepts user name and password.
    HttpsGet(HttpsGetConfig),
    /// The kernel, which identifies the peer of a local socket. Not configurable: the SSH front end
    /// always uses it.
    LocalPeer,
}

impl Mechanism {
    /// Returns the name for the audit log.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Pam => "pam",
            Self::None => "none",
            Self::HttpsGet(_) => "https_get",
            Self::LocalPeer => "local peer",
        }
    }
}

/// The web server of the mechanism `https_get`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpsGetConfig {
    /// The page that requires valid credentials, with https:// and a port.
    pub url: Uri,
    /// CA certificates to trust; if not set, those of the system.
    pub ca_file: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthIdConfig {
    /// `my-cookie`: the AUTHID that clients send in their first request.
    pub preset: Option<Secret>,
    /// `my-cookie-file`: a file with this AUTHID; overrides `preset`.
    pub preset_file: Option<PathBuf>,
    /// Whether an AUTHID is valid from one address only.
    pub verify_ip: bool,
    /// Lifetime after the last password check.
    pub timeout: Duration,
    /// Whether the AUTHID stays the same after each request.
    pub is_static: bool,
}

impl BackendAuth {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        let authid = AuthIdConfig::build(raw);
        let check_credentials = check_credentials(raw);
        let require_password = raw.flag("global", "require-password") && check_credentials;
        let require_authid = raw.flag("global", "require-cookie") && check_credentials;
        let failures = FailureLimits::build(raw);
        let allow_password_change = raw.flag("global", "allow-password-change");
        let refusal = raw.choice(
            "http",
            "refusal",
            &[("login-form", Refusal::LoginForm), ("401", Refusal::Status)],
        );
        let https_get = HttpsGetConfig::build(raw);
        let mut backend = |section| AuthConfig {
            require_password,
            require_authid,
            mechanism: raw.parse(section, "auth-mech", |text| {
                parse_mechanism(text, https_get.as_ref())
            }),
            authid: authid.clone(),
            failures,
            allow_password_change,
            refusal,
        };
        Self {
            inifile: backend("broker_inifile"),
            zeroconf: backend("broker_zeroconf"),
        }
    }
}

/// Parses `check-credentials`, the old switch for passwords and AUTHIDs. As in x2gobroker 0.0.4.3, it
/// applies in addition to the new keys.
fn check_credentials(raw: &mut RawConfig<'_>) -> bool {
    let key = raw.entry("global", "check-credentials");
    let checks = raw.flag("global", "check-credentials");
    if let Some(key) = key {
        let text = format!("this is an old key; write require-password = {checks} instead");
        raw.warn(key, text);
    }
    checks
}

impl FailureLimits {
    fn build(raw: &mut RawConfig<'_>) -> Self {
        Self {
            free: raw.number("limits", "free-login-failures", 1..=1000),
            free_shared: raw.number("limits", "free-shared-login-failures", 1..=100_000),
            longest_delay: raw.seconds("limits", "longest-login-delay", 0..=600),
            halve_after: raw.seconds("limits", "login-failures-halve-after", 1..=86_400),
        }
    }
}

impl AuthIdConfig {
    fn build(raw: &mut RawConfig<'_>) -> Self {
        Self {
            // Quotation marks may be part of an AUTHID.
            preset: raw
                .entry("global", "my-cookie")
                .map(|key| Secret::new(key.written().to_owned())),
            preset_file: raw.path("global", "my-cookie-file"),
            verify_ip: raw.flag("global", "verify-ip"),
            timeout: raw.seconds("global", "auth-timeout", 0..=u32::MAX),
            is_static: raw.flag("global", "use-static-cookie"),
        }
    }

    /// Returns the AUTHID in a `preset_file`: the first word of the first line that is
    /// neither empty nor a comment.
    pub(crate) fn preset_in(bytes: &[u8]) -> Option<String> {
        let text = encoding::decode(bytes);
        let line = text
            .lines()
            .map(str::trim)
            .find(|line| !line.is_empty() && !line.starts_with('#'))?;
        line.split_whitespace().next().map(str::to_owned)
    }
}

impl HttpsGetConfig {
    /// Returns `None` without a host. That is an error only if the mechanism is used.
    fn build(raw: &mut RawConfig<'_>) -> Option<Self> {
        let section = "authmech_https_get";
        let host = raw.checked(
            section,
            "host",
            |text| NodeId::parse(text).is_ok() || text.parse::<IpAddr>().is_ok(),
            "this is not a host name; leave out https:// and the port",
        );
        let port = raw.number(section, "port", 1..=u16::MAX.into());
        let path = raw.checked(
            section,
            "path",
            is_path,
            "this is not a path that begins with / and contains no spaces",
        );
        let ca_file = raw.path(section, "ca-file");
        if host.is_empty() {
            return None;
        }
        let is_ipv6 = host.contains(':');
        let url = if is_ipv6 {
            format!("https://[{host}]:{port}{path}")
        } else {
            format!("https://{host}:{port}{path}")
        };
        Some(Self {
            // Fails only for values that were refused above.
            url: url.parse().unwrap_or_default(),
            ca_file,
        })
    }
}

/// Whether the text is valid as the path of a URL, without a fragment.
fn is_path(text: &str) -> bool {
    text.starts_with('/')
        && text
            .parse::<PathAndQuery>()
            .is_ok_and(|path| path.as_str() == text)
}

fn parse_mechanism(text: &str, https_get: Option<&HttpsGetConfig>) -> Result<Mechanism, String> {
    match text.to_ascii_lowercase().as_str() {
        "pam" => Ok(Mechanism::Pam),
        "none" => Ok(Mechanism::None),
        "https_get" => match https_get {
            Some(config) => Ok(Mechanism::HttpsGet(config.clone())),
            None => Err("https_get needs a [authmech_https_get] host".to_owned()),
        },
        unknown => Err(format!("{unknown:?} is not one of pam, none, https_get")),
    }
}
