//! Settings for clients that connect through SSH.

use std::path::PathBuf;

use super::raw::RawConfig;

/// The socket for x2gobroker-ssh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshConfig {
    pub enabled: bool,
    /// `[ssh] socket`: path of the socket.
    pub socket: PathBuf,
    /// Whether the operator configured the socket. Then it is an error if it can't be created.
    pub is_configured: bool,
    /// Whether the operator has set any key of the section. Then a missing group or folder is a problem.
    pub is_wanted: bool,
    /// `[ssh] group`: the group whose members may connect.
    pub group: String,
}

impl SshConfig {
    /// Returns whether the site has prepared for clients that use SSH. Asks the name service.
    pub fn is_in_use(&self) -> bool {
        let has_members = || matches!(nix::unistd::Group::from_name(&self.group), Ok(Some(group)) if !group.mem.is_empty());
        self.enabled && (self.is_wanted || has_members())
    }

    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        let is_configured =
            raw.entry("ssh", "socket").is_some() || raw.entry("ssh", "enable").is_some();
        Self {
            is_configured,
            is_wanted: is_configured || raw.entry("ssh", "group").is_some(),
            enabled: raw.flag("ssh", "enable"),
            socket: raw.text("ssh", "socket").into(),
            group: raw.text("ssh", "group").to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::tests::parse;

    #[test]
    fn socket_is_required_only_if_it_is_configured() {
        let ssh = |config: &str| parse(config).0.ssh;
        let usual = ssh("");
        assert!(usual.enabled && !usual.is_configured);
        assert_eq!(usual.group, "x2gobroker-users");
        let other = ssh("[ssh]\nsocket = /run/other\ngroup = people\n");
        assert!(other.enabled && other.is_configured);
        assert_eq!(other.socket.to_str(), Some("/run/other"));
        assert_eq!(other.group, "people");
        assert!(!ssh("[ssh]\nenable = no\n").enabled);
    }
}
