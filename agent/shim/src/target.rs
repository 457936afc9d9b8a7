//! Rules for the accounts that the program may act as: only ordinary users.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use crate::caller;
use crate::request::UserName;

/// An account as returned by the name service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The name in the spelling of the name service.
    pub name: String,
    /// The user ID.
    pub user: u32,
    /// The ID of the primary group.
    pub group: u32,
    /// The home directory.
    pub home: PathBuf,
    /// The login shell.
    pub shell: PathBuf,
}

/// An account that the program may act as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target(Account);

impl Target {
    /// Accepts the account `found`, which was looked up by name. The name service can return it in
    /// another spelling; only that one is used from here on. `by_uid` looks up an account by user
    /// ID, and must also find one. `first_uid` is the result of [`first_ordinary_uid`]. Returns
    /// None if this is not an ordinary user; callers don't learn whether the account exists.
    pub fn accept(
        found: Option<Account>,
        first_uid: u32,
        by_uid: impl FnOnce(u32) -> Option<Account>,
    ) -> Option<Self> {
        let account = found?;
        let is_accepted = UserName::parse(account.name.as_bytes()).is_ok()
            && is_ordinary(&account, first_uid)
            && account.home.is_absolute()
            && by_uid(account.user).is_some_and(|other| other.user == account.user);
        is_accepted.then_some(Self(account))
    }

    /// Returns the account.
    pub fn account(&self) -> &Account {
        &self.0
    }
}

/// Returns whether an account belongs to an ordinary user: not root, not a system account, and
/// not the broker's account, which may have any user ID. `first_uid` is the result of
/// [`first_ordinary_uid`]. The agent uses the same rule for keys that it does not write to a file.
pub fn is_ordinary(account: &Account, first_uid: u32) -> bool {
    // The group can have a lower ID ("users" is 100), but root's group has privileges.
    account.user >= first_uid.max(LOWEST_FIRST)
        && !NOBODY.contains(&account.user)
        && (!RESERVED.contains(&account.user) || has_login_shell(account))
        && account.user != NO_CHANGE
        && account.group != 0
        && account.group != NO_CHANGE
        && account.name != caller::ACCOUNT
        && account.name != caller::OWN_ACCOUNT
}

/// Returns whether the shell of an account is not one that refuses logins.
pub fn has_login_shell(account: &Account) -> bool {
    let shell = &account.shell;
    shell.is_absolute() && !shell.ends_with("nologin") && !shell.ends_with("false")
}

/// Returns the lowest user ID of ordinary users, which is `UID_MIN` in the text of
/// [`LOGIN_DEFS`], or 1000 if that has no valid number.
pub fn first_ordinary_uid(login_defs: &str) -> u32 {
    let words_of_lines = login_defs
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    // The last line counts, as for useradd(8).
    let number = words_of_lines
        .rev()
        .find(|words| words.first() == Some(&"UID_MIN"))
        .and_then(|words| words.get(1)?.parse().ok());
    number.unwrap_or(DEFAULT_FIRST)
}

/// The file login.defs(5).
pub const LOGIN_DEFS: &str = "/etc/login.defs";
/// The default of `UID_MIN`.
const DEFAULT_FIRST: u32 = 1000;
/// All lower IDs are system accounts, even if `UID_MIN` is lower.
const LOWEST_FIRST: u32 = 100;
/// IDs that Debian reserves for packages (60000 to 64999), and that systemd uses for dynamic users
/// (61184 to 65519). These accounts have no login shell, unlike the people to whom large directories give such IDs.
const RESERVED: RangeInclusive<u32> = 60000..=65533;
/// The account `nobody`, and -1 in 16 bits.
const NOBODY: RangeInclusive<u32> = 65534..=65535;
/// The ID that means "no change" to setresuid(2) and setresgid(2).
const NO_CHANGE: u32 = u32::MAX;

#[cfg(test)]
mod tests {
    use super::{Account, Target, first_ordinary_uid};

    fn account(name: &str, user: u32, group: u32, home: &str) -> Account {
        Account {
            name: name.to_owned(),
            user,
            group,
            home: home.into(),
            shell: "/usr/sbin/nologin".into(),
        }
    }

    #[test]
    fn reserved_ids_with_a_login_shell_are_those_of_people() {
        for (user, is_accepted) in [(60000, true), (65533, true), (65534, false), (65535, false)] {
            let account = Account {
                shell: "/bin/bash".into(),
                ..account("alice", user, 100, "/home/alice")
            };
            assert_eq!(super::is_ordinary(&account, 1000), is_accepted, "{user}");
        }
    }

    #[test]
    fn only_ordinary_users_are_accepted() {
        let cases = [
            (Some(account("alice", 2001, 2001, "/home/alice")), true),
            (Some(account("alice", 1000, 100, "/home/alice")), true),
            (None, false),
            (Some(account("alice", 0, 0, "/root")), false),
            (Some(account("alice", 999, 999, "/home/alice")), false),
            (Some(account("alice", 65534, 65534, "/home/alice")), false),
            (Some(account("alice", u32::MAX, 100, "/home/alice")), false),
            (Some(account("alice", 2001, 0, "/home/alice")), false),
            (Some(account("alice", 2001, u32::MAX, "/home/alice")), false),
            (Some(account("alice", 59999, 100, "/home/alice")), true),
            (Some(account("alice", 60000, 100, "/home/alice")), false),
            (Some(account("alice", 61184, 100, "/home/alice")), false),
            (Some(account("alice", 64999, 100, "/home/alice")), false),
            (Some(account("alice", 65519, 100, "/home/alice")), false),
            (Some(account("alice", 65535, 100, "/home/alice")), false),
            (Some(account("alice", 65536, 100, "/home/alice")), true),
            // A case-insensitive directory service returns the name in another spelling.
            (Some(account("Alice", 2001, 2001, "/home/alice")), true),
            (
                Some(account("CORP\\alice", 2001, 2001, "/home/alice")),
                true,
            ),
            (Some(account("../alice", 2001, 2001, "/home/alice")), false),
            (Some(account("alice", 2001, 2001, "")), false),
            (Some(account("alice", 2001, 2001, "home")), false),
        ];
        for (found, accepted) in cases {
            let same = found.clone();
            let target = Target::accept(found.clone(), 1000, |_| same);
            assert_eq!(target.is_some(), accepted, "{found:?}");
        }
    }

    #[test]
    fn broker_account_is_refused_with_any_uid() {
        let found = Some(account("x2gobroker", 2001, 2001, "/var/lib/x2gobroker"));
        let same = found.clone();
        assert_eq!(Target::accept(found, 1000, |_| same), None);
    }

    #[test]
    fn account_missing_in_second_lookup_is_refused() {
        let found = Some(account("alice", 2001, 2001, "/home/alice"));
        assert_eq!(Target::accept(found, 1000, |_| None), None);
    }

    #[test]
    fn uid_min_of_login_defs_separates_system_accounts() {
        for (text, expected) in [
            ("", 1000),
            ("UID_MIN\t\t\t  500\nUID_MAX 60000\n", 500),
            ("# UID_MIN 500\nSYS_UID_MIN 101\n", 1000),
            ("UID_MIN 500\nUID_MIN 2000 # comment\n", 2000),
            ("UID_MIN\n", 1000),
            ("UID_MIN -1\n", 1000),
        ] {
            assert_eq!(first_ordinary_uid(text), expected, "{text:?}");
        }
        let accepts = |user, first| {
            let found = Some(account("alice", user, 100, "/home/alice"));
            let same = found.clone();
            Target::accept(found, first, |_| same).is_some()
        };
        assert!(accepts(612, 500) && !accepts(499, 500));
        assert!(!accepts(1999, 2000));
        // Never a system account, and never root.
        assert!(!accepts(99, 1) && !accepts(0, 0));
    }
}
