//! Settings for calling legacy agents.

use std::path::PathBuf;

use proto::Username;

use super::raw::RawConfig;
use crate::config_keys::ENV;
use crate::profiles::HostKeyPolicy;

/// Settings for calling agents of x2gobroker 0.0.4.3.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LegacyAgentsConfig {
    /// Policy for servers with an unknown host key, unless a profile sets its own.
    pub host_key_policy: HostKeyPolicy,
    /// `X2GOBROKER_AGENT_USER`: the account for SSH logins.
    pub user: String,
    /// `X2GOBROKER_AGENT_CMD`: path of the agent on this and other hosts. Contains no shell
    /// metacharacters.
    pub command: String,
    /// Directory of the broker's key (`id_rsa`) and `known_hosts`.
    pub ssh_directory: PathBuf,
}

impl LegacyAgentsConfig {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        let user = raw.checked(
            ENV,
            "X2GOBROKER_AGENT_USER",
            |text| Username::parse(text).is_ok(),
            "this is not the name of an account",
        );
        let command = raw.checked(
            ENV,
            "X2GOBROKER_AGENT_CMD",
            is_plain_path,
            "this is not a full path of letters, digits and / . _ - +",
        );
        Self {
            host_key_policy: raw.parse(
                "broker_inifile",
                "agent-hostkey-policy",
                HostKeyPolicy::parse,
            ),
            user: user.to_owned(),
            command: command.to_owned(),
            ssh_directory: raw.text("http", "public-keys-directory").into(),
        }
    }
}

/// The path becomes part of a command line that a remote shell parses.
fn is_plain_path(path: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"/._-+".contains(&b);
    path.starts_with('/') && path.bytes().all(is_plain)
}
