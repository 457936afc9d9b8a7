//! What the findings of `deploy/x2goserver/check-files` mean. That script runs as the user, so only known lines count.

use proto::{Code, Step, StepResult};

/// Returns the first finding that stops x2goserver.
pub(super) fn failure(findings: &str, user: &str) -> Option<StepResult> {
    let text = findings.lines().find_map(|line| {
        Some(match line.split_once(' ')? {
            ("foreign", "home") => "the home belongs to another user".to_owned(),
            ("foreign", "tmp") => format!("/tmp/.x2go-{user} belongs to another user"),
            ("foreign", file @ (".x2go" | ".Xauthority")) => {
                format!("~/{file} belongs to another user")
            }
            _ => return None,
        })
    })?;
    Some(Step::Home.failed(Code::UserFileWrong, text))
}

/// Returns the first finding that keeps a key file in `~/.x2go` from working. Passwords still do.
pub(super) fn key_warning(findings: &str, has_strict_modes: bool) -> Option<StepResult> {
    let text = findings.lines().find_map(|line| match line {
        "link .x2go" => Some("~/.x2go is a symbolic link, so no temporary key is written there"),
        "shared home" if has_strict_modes => {
            Some("others can write to the home or to ~/.x2go, so sshd ignores temporary keys there")
        }
        _ => None,
    })?;
    Some(Step::Keys.warning(Code::KeysInHome, text))
}

#[cfg(test)]
mod tests {
    use super::{failure, key_warning};

    #[test]
    fn user_chooses_no_text_for_the_operator() {
        assert_eq!(
            failure("foreign run this as root\nforeign \x1b[2J\n", "ann"),
            None
        );
        let found = failure("link .x2go\nforeign .Xauthority\n", "ann").unwrap();
        assert_eq!(found.text, "~/.Xauthority belongs to another user");
    }

    #[test]
    fn shared_home_matters_only_with_strict_modes() {
        assert!(key_warning("shared home\n", true).is_some());
        assert_eq!(key_warning("shared home\n", false), None);
    }
}
