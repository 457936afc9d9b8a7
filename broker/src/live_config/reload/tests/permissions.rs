//! A permission that was removed stays removed, whatever else is wrong in the files.

use super::{Files, TWO};
use crate::live_config::SettingsWatch;

/// Returns each profile with its hosts and its allowed users.
fn in_use(settings: &SettingsWatch) -> String {
    let profiles = settings.borrow().profiles().cloned().unwrap();
    let texts = profiles.iter().map(|profile| {
        let users: Vec<&str> = profile
            .acl
            .users
            .iter()
            .flat_map(|it| it.allow.names().chain(it.deny.names()))
            .map(|name| &**name)
            .collect();
        format!("{} {} {}", profile.id, profile.host_names, users.join(","))
    });
    texts.collect::<Vec<_>>().join("; ")
}

/// Returns what is in use after these versions of the file, and checks that a restart changes nothing.
fn after(texts: &[&str]) -> String {
    let files = Files::new();
    let (mut reloader, settings) = files.open();
    for text in texts {
        files.write("profiles", text);
        reloader.reload();
    }
    assert_eq!(in_use(&files.open().1), in_use(&settings), "{texts:?}");
    files.write("profiles", "");
    assert_eq!(
        in_use(&files.open().1),
        in_use(&settings),
        "{texts:?}, then emptied"
    );
    in_use(&settings)
}

const BOTH: &str = "[a]\nhost=s1\nacl-users-allow=ann,ben\n";

#[test]
fn typing_error_does_not_keep_a_removed_user() {
    let alone = "[a]\nhost=s1\nsshport=none\nacl-users-allow=ben\n";
    assert_eq!(after(&[BOTH, alone]), "a s1 ben");
    let two = format!("{BOTH}[b]\nhost=s2\nacl-users-allow=ann\n");
    let typo = "[DEFAULT]\nno separator here\n";
    for (text, expected) in [
        (format!("{typo}{two}"), "a s1 ann,ben; b s2 ann"),
        (
            format!("{typo}{}", two.replace("ann,ben", "ben")),
            "b s2 ann",
        ),
        (format!("[DEFAULT]\nacl-users-deny ann\n{two}"), ""),
    ] {
        assert_eq!(after(&[&two, &text]), expected, "{text}");
    }
    let with_open = format!("[DEFAULT]\n{BOTH}[open]\nhost=s2\n");
    assert_eq!(
        after(&[&with_open, &format!("{typo}{BOTH}")]),
        "a s1 ann,ben"
    );
}

#[test]
fn error_in_one_file_does_not_hold_back_the_other() {
    let files = Files::new();
    files.write("profiles", BOTH);
    let (mut reloader, settings) = files.open();
    files.write("x2gobroker.conf", &files.config("require-cookie=perhaps"));
    files.write("profiles", &BOTH.replace("ann,", ""));
    reloader.reload();
    assert_eq!(in_use(&settings), "a s1 ben");
    files.write("x2gobroker.conf", &files.config("enable-json-output=no"));
    files.write("profiles", "nonsense");
    reloader.reload();
    assert!(!settings.borrow().frontends.json);
    assert_eq!(in_use(&settings), "a s1 ben");
}

#[test]
fn restart_does_not_bring_back_an_older_form() {
    let first = "[a]\nhost=secret\nacl-users-allow=ann\n[b]\nhost=s2\n";
    let moved = "[a]\nhost=public\nacl-users-allow=ann,ben\n[b]\nhost=s2\nsshport=none\n";
    let broken = moved.replace("host=public", "host=public\nsshport=none");
    assert_eq!(after(&[first, moved, &broken]), "a public ann,ben; b s2 ");
    let removed = "[b]\nhost=s2\nsshport=none\n[c]\nhost=s3\n";
    assert_eq!(after(&[first, removed, &broken]), "b s2 ");
}

#[test]
fn rules_that_changed_beside_an_invalid_profile_are_used_after_a_restart() {
    for (error, is_kept) in [("sshport=x", true), ("acl-user-deny=ann", false)] {
        let files = Files::new();
        files.write("profiles", TWO);
        let (mut reloader, _settings) = files.open();
        let text = format!("[a]\n{error}\n[b]\nhost=s2\nacl-users-deny=ben\n");
        files.write("profiles", &text);
        reloader.reload();
        let restart_with_broken_file = || {
            files.write("profiles", "\0");
            let (reloader, settings) = files.open();
            let settings = settings.borrow();
            let profiles = settings.profiles().unwrap();
            let has_rule = profiles.get("b").unwrap().acl.users.is_some();
            (reloader, (profiles.get("a").is_some(), has_rule))
        };
        let (mut reloader, found) = restart_with_broken_file();
        assert_eq!(found, (is_kept, true), "{error}");

        files.write("profiles", TWO);
        reloader.reload();
        assert_eq!(restart_with_broken_file().1, (true, false), "{error}");
    }
}
