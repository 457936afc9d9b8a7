//! Rules that bar users in `auth` lines, which a login without a password skips.

use std::path::PathBuf;

use super::{MAX_FILES, Need, Rule, lines_of, need};

/// Returns the module of the first such rule that no `account` line repeats.
pub(crate) fn rule_only_for_passwords(directories: &[PathBuf], service: &str) -> Option<String> {
    let [auth, account] = ["auth", "account"].map(|kind| {
        let mut rules = Vec::new();
        collect(directories, service, kind, &mut 0, &mut rules);
        rules
    });
    let mut skipped = auth.into_iter().filter(|rule| !account.contains(rule));
    skipped.next()?.into_iter().next()
}

/// Adds each rule that can bar a user, as its module and the arguments that matter.
fn collect(
    directories: &[PathBuf],
    name: &str,
    kind: &str,
    n_files: &mut usize,
    found: &mut Vec<Vec<String>>,
) {
    *n_files += 1;
    if *n_files > MAX_FILES {
        return;
    }
    let lines = lines_of(directories, name);
    let rules = lines
        .iter()
        .filter_map(|line| Some((line, Rule::parse(line, kind)?)));
    let mut rules = rules.peekable();
    while let Some((line, rule)) = rules.next() {
        match need(line, kind) {
            Some(Need::File(included)) => collect(directories, included, kind, n_files, found),
            Some(_) if rule.is_in(ACCESS_MODULES) => {
                let guards_denial = rules.peek().is_some_and(|(_, next)| next.is_in("deny"));
                let mut words = rule.arguments.clone();
                words.retain(|word| !word.starts_with("quiet") && *word != "debug");
                if (rule.is_mandatory() || guards_denial) && !is_harmless(&words) {
                    words.insert(0, rule.module());
                    found.push(words.into_iter().map(str::to_owned).collect());
                }
            }
            _ => {}
        }
    }
}

/// Single sign-on refuses system accounts by itself, and the manual's file is meant for passwords.
fn is_harmless(arguments: &[&str]) -> bool {
    matches!(
        arguments,
        ["isregular"] | ["uid", ">=" | ">", "499" | "500" | "999" | "1000"]
    ) || arguments.contains(&"accessfile=/etc/x2go/broker/passwords.access")
}

const ACCESS_MODULES: &str = "access listfile localuser nologin shells succeed_if time usertype";

#[cfg(test)]
mod tests {
    use std::fs;

    use super::rule_only_for_passwords;

    #[test]
    fn access_rules_in_auth_lines_are_found_unless_account_lines_repeat_them() {
        let folder = tempfile::tempdir().unwrap();
        let list = "pam_listfile.so item=user sense=deny file=/etc/barred";
        fs::write(
            folder.path().join("common"),
            format!("auth required {list}"),
        )
        .unwrap();
        for (service, expected) in [
            ("auth required LIST", Some("pam_listfile")),
            ("@include common", Some("pam_listfile")),
            ("auth substack common", Some("pam_listfile")),
            (
                "auth required LIST;account required LIST2",
                Some("pam_listfile"),
            ),
            ("auth requisite pam_access.so", Some("pam_access")),
            (
                "auth [default=die success=ok] pam_succeed_if.so user ingroup staff",
                Some("pam_succeed_if"),
            ),
            (
                "auth [success=1 default=ignore] pam_succeed_if.so user ingroup staff;auth requisite pam_deny.so",
                Some("pam_succeed_if"),
            ),
            ("auth required LIST;account requisite LIST quiet", None),
            ("account required LIST", None),
            ("auth optional LIST", None),
            (
                "auth [success=1 default=ignore] pam_succeed_if.so rhost =~ 10.*;auth required pam_oath.so",
                None,
            ),
            (
                "auth [default=1 ignore=ignore success=ok] pam_localuser.so;auth sufficient pam_unix.so",
                None,
            ),
            (
                "auth requisite pam_succeed_if.so uid >= 1000 quiet_success",
                None,
            ),
            (
                "auth requisite pam_access.so nodefgroup accessfile=/etc/x2go/broker/passwords.access",
                None,
            ),
            ("auth requisite pam_faillock.so preauth", None),
            ("@include own", None),
        ] {
            fs::write(
                folder.path().join("own"),
                service.replace("LIST", list).replace(';', "\n"),
            )
            .unwrap();
            let found = rule_only_for_passwords(&[folder.path().to_owned()], "own");
            assert_eq!(found.as_deref(), expected, "{service}");
        }
    }
}
