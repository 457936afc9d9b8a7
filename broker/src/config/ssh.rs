//! Settings for clients that connect through SSH, and whom they admit on this host.

mod saved_sshd;

use std::path::PathBuf;

use nix::unistd::{Group, User};
use proto::{Code, Step, StepResult};

use super::raw::RawConfig;
pub use saved_sshd::{SSHD_RULES_FILE, sshd_rules};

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
        self.enabled
            && (self.is_wanted || self.members().is_some_and(|members| !members.is_empty()))
    }

    /// Returns whether anybody can use this broker over SSH. None if that is unknown, or turned off on purpose. Asks the
    /// name service.
    pub(crate) fn admits_anybody(&self) -> Option<bool> {
        let members = self.members().filter(|_| self.enabled)?;
        // A directory need not list the members of its groups.
        if members.is_empty() && self.group != USUAL_GROUP {
            return None;
        }
        let mut checked = members.iter().take(MAX_CHECKED);
        Some(members.len() > MAX_CHECKED || checked.any(|name| !self.check_user(name).has_failed()))
    }

    /// Returns whether a user gets from sshd to the daemon, with the right password or key. Asks the name service.
    pub(crate) fn check_user(&self, name: &str) -> StepResult {
        let refused = |code, why: &str| Step::Client.failed(code, format!("over SSH, {why}"));
        if !self.enabled || !self.socket.exists() {
            return StepResult {
                remedy: "see [ssh] in x2gobroker.conf(5)".to_owned(),
                ..refused(Code::SettingWrong, "this broker serves nobody")
            };
        }
        let account = match User::from_name(name) {
            Ok(Some(account)) => account,
            Ok(None) => {
                return refused(
                    Code::UserUnknown,
                    "the user needs an account on this broker host",
                );
            }
            Err(_) => return Step::Client.unknown(NO_NAME_SERVICE),
        };
        let (Some(groups), Ok(group)) =
            (logins::group_names(&account), Group::from_name(&self.group))
        else {
            return Step::Client.unknown(NO_NAME_SERVICE);
        };
        let rules = saved_sshd::read();
        if rules.as_ref().is_some_and(saved_sshd::is_stopped) {
            StepResult {
                remedy: "start sshd on this broker host".to_owned(),
                ..refused(
                    Code::SshPortClosed,
                    "nothing listens on the port of this broker's sshd",
                )
            }
        } else if let Some(keyword) = rules
            .as_ref()
            .and_then(|rules| rules.refusal(&account.name, &groups))
        {
            refused(
                Code::SshdRefuses,
                &format!("{keyword} of this broker's sshd excludes the user"),
            )
        } else if !logins::runs_commands(&account.shell) {
            StepResult {
                remedy: "give the account a shell; sshd-broker.conf keeps the user from using it"
                    .to_owned(),
                ..refused(
                    Code::AccountMissing,
                    "the user's shell on this broker host runs no commands",
                )
            }
        } else if !group.is_some_and(|group| groups.contains(&group.name)) {
            refused(
                Code::SshGroupLacksUser,
                &format!(
                    "the user must be in the group {} on this broker host",
                    self.group
                ),
            )
        } else if rules.is_some() {
            Step::Client.passed(format!(
                "over SSH, sshd and the group {} admit the user",
                self.group
            ))
        } else {
            Step::Client.unknown(format!(
                "over SSH, the group {} admits the user, but sshd's rules can't be checked",
                self.group
            ))
        }
    }

    /// The packages make the broker's own account a member.
    fn members(&self) -> Option<Vec<String>> {
        let mut members = Group::from_name(&self.group).ok()??.mem;
        members.retain(|name| name != "x2gobroker");
        Some(members)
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

const USUAL_GROUP: &str = "x2gobroker-users";
const NO_NAME_SERVICE: &str = "the way over SSH can't be checked, because the name service fails";
/// A larger group is assumed to have a member who gets in.
const MAX_CHECKED: usize = 20;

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
