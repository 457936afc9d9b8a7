//! Local accounts with sudo and without a password, as cloud images have them. They are meant for SSH keys, not for any
//! user of the provider who has the same name.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use shim::target::{self, Account};
use zeroize::Zeroizing;

use crate::shadow::Entry;

/// Reads only local files, so it does not wait for a directory.
pub(super) fn includes(account: &str) -> bool {
    find(Path::new("/etc")).iter().any(|name| name == account)
}

fn find(etc: &Path) -> Vec<String> {
    let read =
        |name: &Path| String::from_utf8_lossy_owned(fs::read(etc.join(name)).unwrap_or_default());
    let [passwd, groups, login_defs, mut rules] =
        ["passwd", "group", "login.defs", "sudoers"].map(|name| read(name.as_ref()));
    for file in fs::read_dir(etc.join("sudoers.d"))
        .into_iter()
        .flatten()
        .flatten()
    {
        rules += &format!("\n{}", read(&file.path()));
    }
    let sudoers = subjects(&rules);
    let sudo_groups: Vec<Vec<&str>> = groups
        .lines()
        .map(|line| Vec::from_iter(line.split([':', ','])))
        .filter(|fields| {
            fields
                .first()
                .is_some_and(|name| sudoers.contains(format!("%{name}").as_str()))
        })
        .collect();
    let has_sudo = |account: &Account| {
        let name = account.name.as_str();
        sudoers.contains(name)
            || sudo_groups.iter().any(|fields| {
                matches!(&fields[..], [_, _, id, members @ ..] if id.parse() == Ok(account.group) || members.contains(&name))
            })
    };
    let shadow = Zeroizing::new(fs::read(etc.join("shadow")).unwrap_or_default());
    let first_ordinary_uid = target::first_ordinary_uid(&login_defs);
    passwd
        .lines()
        .filter_map(parse_account)
        .filter(|account| target::is_ordinary(account, first_ordinary_uid) && has_sudo(account))
        .map(|account| account.name)
        .filter(|name| {
            Entry::find_today(&shadow, name).is_some_and(|entry| entry.is_open_without_password())
        })
        .collect()
}

/// Returns the users and `%groups` that rules or aliases of sudoers(5) name, among some other words.
fn subjects(rules: &str) -> BTreeSet<&str> {
    let lines = rules
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with('#') && !line.starts_with("Defaults"));
    let lists = lines.filter_map(|line| {
        let (before, after) = line.split_once('=')?;
        Some(if before.starts_with("User_Alias") {
            after
        } else {
            before
        })
    });
    lists
        .flat_map(|list| list.split([' ', '\t', ',']))
        .collect()
}

fn parse_account(line: &str) -> Option<Account> {
    let [name, _, user, group, _, home, shell] = Vec::from_iter(line.split(':'))[..] else {
        return None;
    };
    Some(Account {
        name: name.to_owned(),
        user: user.parse().ok()?,
        group: group.parse().ok()?,
        home: home.into(),
        shell: shell.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::{find, fs};

    #[test]
    fn only_open_accounts_with_sudo_and_without_a_password_are_named() {
        let etc = tempfile::tempdir().unwrap();
        fs::create_dir(etc.path().join("sudoers.d")).unwrap();
        let write = |name: &str, text: &str| fs::write(etc.path().join(name), text).unwrap();
        let accounts = [
            ("root", 0, "*", ""),
            ("admin", 1000, "!", ""),
            ("debian", 1001, "!*", ""),
            ("ansible", 1002, "*", ""),
            ("rocky", 1003, "!!", ""),
            ("with-password", 1004, "$y$0123456789abcdef", ""),
            ("expired", 1005, "!", "1"),
            ("student", 1006, "!", ""),
        ];
        write(
            "passwd",
            &accounts
                .map(|(name, id, ..)| format!("{name}:x:{id}:{id}::/home:/bin/sh\n"))
                .concat(),
        );
        write(
            "shadow",
            &accounts
                .map(|(name, _, hash, end)| format!("{name}:{hash}::::::{end}:\n"))
                .concat(),
        );
        write(
            "group",
            "sudo:x:27:with-password,admin,expired\nwheel:x:1003:\nusers:x:100:student\n",
        );
        write(
            "sudoers",
            "root ALL=(student) ALL\n%sudo,%wheel\tALL=ALL\n# student ALL=ALL\nUser_Alias BOTS = other, ansible",
        );
        write("sudoers.d/90-cloud", "debian ALL=(ALL) NOPASSWD:ALL\n");
        assert_eq!(find(etc.path()), ["admin", "debian", "ansible", "rocky"]);
    }
}
