//! The rules of this host's sshd for users, as root has saved them for the daemon, which can't ask sshd.

use std::fs;

use proto::sshd::{SshdSettings, value_of};

/// In the `RuntimeDirectory` of x2gobroker-daemon-sshd.service.
pub const SSHD_RULES_FILE: &str = "/run/x2gobroker-daemon-sshd/rules";

/// Returns the text to save: the lines of `sshd -T` that exclude users. None if a `Match` block in one of sshd's `files` may
/// replace them.
pub fn sshd_rules(general: &SshdSettings, files: &[String]) -> Option<String> {
    let is_rule = |line: &str| {
        KEYWORDS
            .iter()
            .any(|keyword| value_of(line, keyword).is_some())
    };
    let is_unknown_file = |line: &str| {
        value_of(line, "Include").is_some_and(|files| {
            let is_known = |file: &str| {
                file.ends_with("sshd_config.d/*.conf") || file.starts_with("/etc/crypto-policies/")
            };
            !files.split_whitespace().all(is_known)
        })
    };
    let has_conditions = |text: &String| {
        let mut in_blocks = text
            .lines()
            .skip_while(|line| value_of(line, "Match").is_none());
        text.lines().any(is_unknown_file)
            || in_blocks.any(|line| is_rule(line) || value_of(line, "Include").is_some())
    };
    let printed = general.to_string();
    let rules = printed.lines().filter(|line| is_rule(line));
    (!files.iter().any(has_conditions)).then(|| rules.flat_map(|line| [line, "\n"]).collect())
}

pub(super) fn read() -> Option<SshdSettings> {
    Some(SshdSettings::parse(
        &fs::read_to_string(SSHD_RULES_FILE).ok()?,
    ))
}

const KEYWORDS: [&str; 4] = ["AllowUsers", "DenyUsers", "AllowGroups", "DenyGroups"];

#[cfg(test)]
mod tests {
    use super::{SshdSettings, sshd_rules};

    #[test]
    fn rules_are_saved_unless_a_block_may_replace_them() {
        let general = SshdSettings::parse("port 22\nallowgroups sudo\nDenyUsers ann\n");
        for (file, is_saved) in [
            (
                "Include /etc/ssh/sshd_config.d/*.conf\nAllowGroups sudo",
                true,
            ),
            (
                include_str!("../../../../deploy/examples/sshd-broker.conf"),
                true,
            ),
            ("#Match Address 10.*\nAllowGroups sudo", true),
            ("Match Address 10.*\n  allowgroups=users", false),
            ("Match all\nInclude /etc/ssh/sshd_config.d/*.conf", false),
            ("Include /etc/site/sshd", false),
        ] {
            let saved = sshd_rules(&general, &["Match User a".to_owned(), file.to_owned()]);
            assert_eq!(
                saved.as_deref(),
                is_saved.then_some("allowgroups sudo\nDenyUsers ann\n"),
                "{file}"
            );
        }
    }
}
