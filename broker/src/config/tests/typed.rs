//! Lines as people add them.

use super::{OPEN, read};

#[test]
fn lines_can_be_appended_with_their_section() {
    let text =
        format!("{OPEN}[limits]\nidle-timeout = 1m30s\n[global]\nother-server-after = 2 min\n");
    let (config, warnings) = read(&text, "", &[]).unwrap();
    assert_eq!(config.accounts.other_server_after.as_secs(), 120);
    assert_eq!(config.limits.idle_timeout.as_secs(), 90);
    assert_eq!(warnings, [""; 0]);
    let errors = read(&format!("{OPEN}{OPEN}"), "", &[]).unwrap_err();
    assert!(errors[0].contains("already set in line 2"), "{errors:?}");
}

#[test]
fn keys_of_profiles_are_sent_there() {
    for (key, expected) in [
        ("browser", "broker-browser"),
        ("acl-users-allow", "acl-users-allow"),
    ] {
        let (_, warnings) = read(&format!("{OPEN}{key} = a\n"), "", &[]).unwrap();
        let remedy = format!("write {expected} into a section of x2gobroker-sessionprofiles.conf");
        assert!(warnings[0].contains(&remedy), "{warnings:?}");
    }
}
