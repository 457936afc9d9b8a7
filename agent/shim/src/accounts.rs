//! Account lookups in the name service.

use std::fs;

use nix::unistd::{Uid, User};
use shim::caller;
use shim::target::{self, Account};

/// Looks up an account by name. Returns None also if the name service fails.
pub(crate) fn by_name(name: &str) -> Option<Account> {
    User::from_name(name).ok().flatten().map(account)
}

/// Returns the name of the agent's account.
pub(crate) fn of_agent() -> &'static str {
    if matches!(fs::exists(caller::OWN_ACCOUNT_DROP_IN), Ok(true)) {
        caller::OWN_ACCOUNT
    } else {
        caller::ACCOUNT
    }
}

/// Looks up an account by user ID.
pub(crate) fn by_uid(number: u32) -> Option<Account> {
    User::from_uid(Uid::from_raw(number))
        .ok()
        .flatten()
        .map(account)
}

/// Returns the lowest user ID of ordinary users.
pub(crate) fn first_ordinary_uid() -> u32 {
    target::first_ordinary_uid(&fs::read_to_string(target::LOGIN_DEFS).unwrap_or_default())
}

fn account(user: User) -> Account {
    Account {
        name: user.name,
        user: user.uid.as_raw(),
        group: user.gid.as_raw(),
        home: user.dir,
        shell: user.shell,
    }
}
