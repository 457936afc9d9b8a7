//! Settings of the front ends.

use std::path::PathBuf;

use super::agents::LegacyAgentsConfig;
use super::branding::Branding;
use super::process::ProcessConfig;
use super::raw::RawConfig;
use crate::config_keys::ENV;
use crate::ini::flag;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrontendConfig {
    /// Whether `/plain/` is enabled.
    pub plain: bool,
    /// Whether `/json/` is enabled.
    pub json: bool,
    /// Whether `/uccs/` is enabled.
    pub uccs: bool,
    /// Base URL in answers of `/uccs/`, with a slash at its end.
    pub uccs_url_base: String,
    /// The backend for URLs that name none.
    pub default_backend: String,
    /// Whether `/plain/` and `/json/` accept GET with the fields in the query. Off by default,
    /// because proxies log URLs, including passwords.
    pub allow_get: bool,
    /// Whether `testcon` needs no credentials, as X2Go Client's connectivity test expects.
    pub anonymous_testcon: bool,
    /// Whether `/sessions/` is enabled, where users manage their own sessions.
    pub user_page: bool,
    /// The directory of noVNC, if that page shows desktops, too.
    pub novnc: Option<PathBuf>,
    pub login_methods: LoginMethods,
    pub branding: Branding,
    pub public_keys: PublicKeysConfig,
}

/// How users log in to their page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LoginMethods {
    #[default]
    Password,
    SignOn,
    Both,
}

impl LoginMethods {
    pub fn has_password(self) -> bool {
        self != Self::SignOn
    }

    pub fn has_sign_on(self) -> bool {
        self != Self::Password
    }
}

/// Answer of `/plain/` after failed authentication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Refusal {
    /// Status 401: X2Go Client 4.1.2.2 shows an error and exits, 4.1.2.3 hangs. As in x2gobroker
    /// 0.0.4.3, this is also the answer to a right password with an AUTHID that is not valid.
    Status,
    /// Status 200 without "Access granted": X2Go Client shows its login form again.
    #[default]
    LoginForm,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKeysConfig {
    /// Directory of the broker's public keys, `id_*.pub`.
    pub directory: PathBuf,
    /// The command that these keys may run on X2Go servers.
    pub agent_command: String,
    /// Comment of the keys, `user@host`.
    pub owner: String,
}

impl FrontendConfig {
    pub(super) fn build(
        raw: &mut RawConfig<'_>,
        process: &ProcessConfig,
        legacy_agents: &LegacyAgentsConfig,
    ) -> Self {
        let url_base = raw.text("global", "my-uccs-url-base");
        let allow_get = raw.flag("http", "allow-get");
        if let Some(backend) = raw.entry(ENV, "X2GOBROKER_DEFAULT_BACKEND")
            && !["inifile", "zeroconf"].contains(&backend.value())
        {
            let text = "there is no such backend; write inifile or zeroconf";
            raw.warn(backend, text);
        }
        let has_desktops = raw.flag("http", "browser-desktops");
        let novnc = raw.path("http", "novnc-directory");
        let login_methods = raw.parse("http", "sign-on", |text| match flag(text) {
            Some(true) => Ok(LoginMethods::Both),
            Some(false) => Ok(LoginMethods::Password),
            None if text.eq_ignore_ascii_case("only") => Ok(LoginMethods::SignOn),
            None => Err("this is not one of yes, no, only"),
        });
        Self {
            plain: raw.flag("global", "enable-plain-output"),
            json: raw.flag("global", "enable-json-output"),
            uccs: raw.flag("global", "enable-uccs-output"),
            uccs_url_base: format!("{}/", url_base.trim_suffix('/')),
            default_backend: raw.text(ENV, "X2GOBROKER_DEFAULT_BACKEND").to_owned(),
            allow_get,
            anonymous_testcon: raw.flag("http", "anonymous-testcon"),
            user_page: raw.flag("http", "user-page") || has_desktops || login_methods.has_sign_on(),
            login_methods,
            branding: Branding::build(raw),
            novnc: has_desktops.then(|| novnc.unwrap_or_else(installed_novnc)),
            public_keys: PublicKeysConfig {
                directory: legacy_agents.ssh_directory.clone(),
                agent_command: legacy_agents.command.clone(),
                owner: format!("{}@{}", process.user, raw.origin.host_name),
            },
        }
    }
}

/// Packages can be built without noVNC.
fn installed_novnc() -> PathBuf {
    let own = PathBuf::from("/usr/share/x2gobroker-daemon/novnc");
    if own.exists() {
        own
    } else {
        "/usr/share/novnc".into()
    }
}
