//! User accounts of the lab's hosts.

use std::path::Path;

use anyhow::Context as _;

use super::files;
use crate::process::{command, run};

/// An account. It exists on every host, with a separate home folder on each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Account {
    /// The name of the user and of its group.
    pub(crate) name: String,
    /// The user ID and group ID.
    pub(crate) id: u32,
    /// The home folder.
    pub(crate) home: String,
    /// Whether the account has the password [`password`]. Otherwise it has none.
    pub(crate) has_password: bool,
}

/// The users with passwords, who can log in by SSH.
pub const ACCOUNTS: [&str; 3] = ["alice", "bob", "carol"];
/// Two spellings of a directory user: accounts with the same user ID and home folder. NSS returns
/// the first one for the ID.
pub const DIRECTORY_USERS: [&str; 2] = ["EXAMPLE\\ann", "ann"];
/// The user who runs the programs on the client host.
pub(crate) const CLIENT_USER: &str = "desk";
/// The service user of the programs under test.
pub const SERVICE: &str = "x2gobroker";

/// Returns the password of an account.
pub fn password(user: &str) -> String {
    format!("pw-{user}")
}

/// Returns the name of a farm user, counted from 1. Farm users have no passwords.
pub fn farm_user(number: u32) -> String {
    format!("user{number:03}")
}

/// Returns the user ID of an account.
pub fn account_id(user: &str) -> anyhow::Result<u32> {
    find(user).map(|account| account.id)
}

/// Returns all accounts that a lab adds to those of this machine.
pub(crate) fn all() -> Vec<Account> {
    let person = |(id, name): (u32, &str)| Account {
        name: name.to_owned(),
        id,
        home: format!("/home/{name}"),
        has_password: ACCOUNTS.contains(&name),
    };
    let people = (2001..)
        .zip(ACCOUNTS)
        .chain([(2200, CLIENT_USER)])
        .map(person);
    let users = (1..=N_FARM_USERS).map(|number| {
        let name = farm_user(number);
        Account {
            home: format!("/home/{name}"),
            name,
            id: 3000 + number,
            has_password: false,
        }
    });
    let directory_users = DIRECTORY_USERS.map(|name| Account {
        name: name.to_owned(),
        id: 2300,
        home: "/home/ann".to_owned(),
        has_password: true,
    });
    let home = "/var/lib/x2gobroker".to_owned();
    let service = Account {
        name: SERVICE.to_owned(),
        id: 990,
        home,
        has_password: false,
    };
    let people = people.chain(users).chain(directory_users);
    people.chain([service]).collect()
}

/// Returns the account of `user`, root included.
pub(crate) fn find(user: &str) -> anyhow::Result<Account> {
    if user == "root" {
        let home = "/root".to_owned();
        return Ok(Account {
            name: user.to_owned(),
            id: 0,
            home,
            has_password: false,
        });
    }
    all()
        .into_iter()
        .find(|account| account.name == user)
        .with_context(|| format!("there is no account {user}"))
}

/// Writes the account files and home folders to `layer`. The files also contain the accounts of
/// `system`.
pub fn write(system: &Path, layer: &Path) -> anyhow::Result<()> {
    let accounts = all();
    let hashes = hash_passwords(&accounts)?;
    let (mut passwd, mut group, mut shadow) = (String::new(), String::new(), String::new());
    for (account, hash) in accounts.iter().zip(hashes) {
        let Account { name, id, home, .. } = account;
        passwd += &format!("{name}:x:{id}:{id}::{home}:/bin/bash\n");
        group += &format!("{name}:x:{id}:\n");
        shadow += &format!("{name}:{hash}:20000:0:99999:7:::\n");
        let home = layer.join(home.trim_start_matches('/'));
        files::folder(&home, 0o700, *id)?;
    }
    for (name, id, members) in GROUPS {
        group += &format!("{name}:x:{id}:{members}\n");
    }
    // The service user must be able to read x2goserver's session database, as with our packages.
    let reads_sessions = |line: &str| match line.strip_prefix("x2gouser:") {
        Some(_) => format!(
            "{line}{}{SERVICE}",
            if line.ends_with(':') { "" } else { "," }
        ),
        None => line.to_owned(),
    };
    // Packages of x2gobroker 0.0.4.3 may have created some of these in the system.
    let names = accounts.iter().map(|account| account.name.as_str());
    let names: Vec<&str> = names.chain(GROUPS.map(|(name, ..)| name)).collect();
    let existing = |text: &str| -> String {
        let is_other = |line: &&str| !names.iter().any(|name| has_name(line, name));
        let lines = text.lines().filter(is_other);
        lines.map(|line| format!("{line}\n")).collect()
    };
    // An account of a desktop can have the ID of the service user, and a search by ID finds the first line.
    let shared_id = format!(":x:{}:", account_id(SERVICE)?);
    files::amend(system, layer, "etc/passwd", |text| {
        let text = existing(text);
        let (late, early): (String, String) = text
            .split_inclusive('\n')
            .partition(|line| line.contains(&shared_id));
        early + &passwd + &late
    })?;
    files::amend(system, layer, "etc/shadow", |text| existing(text) + &shadow)?;
    files::amend(system, layer, "etc/group", |text| {
        let lines: Vec<String> = existing(text).lines().map(reads_sessions).collect();
        format!("{}\n{group}", lines.join("\n"))
    })
}

/// Returns whether a line of an account file belongs to this name.
fn has_name(line: &str, name: &str) -> bool {
    line.strip_prefix(name)
        .is_some_and(|rest| rest.starts_with(':'))
}

/// Additional groups: name, ID, members.
const GROUPS: [(&str, u32, &str); 4] = [
    ("team-a", 2101, "alice,bob"),
    ("team-b", 2102, "carol"),
    ("x2gobroker-operators", 2103, "alice"),
    // Members may use the broker over SSH. The service user is a member so that it can give the
    // group access to its socket.
    ("x2gobroker-users", 991, "alice,bob,x2gobroker"),
];

/// Returns the password hash of each account, or `!` without a password.
fn hash_passwords(accounts: &[Account]) -> anyhow::Result<Vec<String>> {
    // Few rounds, to make logins fast. These passwords protect nothing.
    let script = "print crypt($_, '$6$rounds=1000$thelab$'), \"\\n\" for @ARGV";
    let with_password = accounts.iter().filter(|account| account.has_password);
    let passwords = with_password.map(|account| password(&account.name));
    let printed = run(command("perl").args(["-e", script]).args(passwords))?;
    let mut hashes = printed.lines();
    let hash = |account: &Account| {
        let hash = account.has_password.then(|| hashes.next()).flatten();
        hash.unwrap_or("!").to_owned()
    };
    Ok(accounts.iter().map(hash).collect())
}

/// Enough for a new user in each login of a test.
const N_FARM_USERS: u32 = 400;
