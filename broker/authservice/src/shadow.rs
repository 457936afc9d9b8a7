//! Accounts that `/etc/shadow` closes. PAM's account step does not notice `passwd -l`, and with Debian's stack, it
//! reports an expired account like any other error.

use std::io;

use nix::unistd::{Uid, User, setfsuid};
use runtime::{Clock, DAY};
use zeroize::Zeroizing;

/// Returns whether the account of this user has expired, or has a locked password. Directories have their own locks,
/// which the account step finds.
pub(crate) fn is_closed(user: &str) -> bool {
    let account = User::from_name(user).ok().flatten();
    let name = account.as_ref().map_or(user, |account| &account.name);
    matches!(Entry::read(name), Ok(Some(entry)) if entry.is_closed())
}

/// Returns the name of each account, and its hash if a password opens it. Leaves out a line that is cut off before
/// the end of its hash.
pub(crate) fn hashes(shadow: &[u8]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    shadow.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut fields = line.split(|byte| *byte == b':');
        let (name, hash, _rest) = (fields.next()?, fields.next()?, fields.next()?);
        let is_usable = hash.len() >= SHORTEST_HASH && !matches!(hash, [b'!' | b'*', ..]);
        Some((name, is_usable.then_some(hash)))
    })
}

/// What the line of an account says about logins.
#[derive(PartialEq, Eq)]
pub(crate) struct Entry {
    password: Zeroizing<Vec<u8>>,
    has_expired: bool,
}

impl Entry {
    /// Also works in a prompt of a PAM module that has taken the user's ID, as pam_google_authenticator does.
    pub(crate) fn read(name: &str) -> io::Result<Option<Self>> {
        let previous = setfsuid(Uid::from_raw(0));
        let shadow = std::fs::read(SHADOW);
        setfsuid(previous);
        Ok(Self::find_today(&Zeroizing::new(shadow?), name))
    }

    pub(crate) fn find_today(shadow: &[u8], name: &str) -> Option<Self> {
        let today = Clock::system().since_epoch().as_secs() / DAY.as_secs();
        Self::find(shadow, name, today)
    }

    fn find(shadow: &[u8], name: &str, today: u64) -> Option<Self> {
        shadow.split(|byte| *byte == b'\n').find_map(|line| {
            let mut fields = line.split(|byte| *byte == b':');
            fields.next().filter(|first| *first == name.as_bytes())?;
            let password = Zeroizing::new(fields.next()?.to_vec());
            let expiry = fields
                .nth(5)
                .and_then(|day| str::from_utf8(day).ok()?.parse().ok());
            // Programs disagree about day 0, so PAM decides.
            let has_expired = expiry.is_some_and(|day| (1..=today).contains(&day));
            Some(Self {
                password,
                has_expired,
            })
        })
    }

    pub(crate) fn is_open_without_password(&self) -> bool {
        !self.has_expired && self.password.len() < SHORTEST_HASH
    }

    /// `!` without a hash after it is an account that never had a password, and may log in with a key or a ticket.
    fn is_closed(&self) -> bool {
        self.has_expired
            || matches!(self.password.as_slice(), [b'!', hash @ ..] if hash.len() >= SHORTEST_HASH)
    }
}

pub(crate) const SHADOW: &str = "/etc/shadow";

/// That of DES.
const SHORTEST_HASH: usize = 13;

#[cfg(test)]
mod tests {
    use super::Entry;

    #[test]
    fn only_a_mark_before_a_hash_or_a_past_date_closes_an_account() {
        for (password, expiry, is_closed) in [
            ("!$y$j9T$salt$hash", "", true),
            ("!!$6$salt$longhash", "", true),
            ("$y$j9T$salt$hash", "", false),
            ("!", "", false),
            ("!!", "", false),
            ("!*", "", false),
            ("*", "", false),
            ("*", "100", true),
            ("*", "101", false),
            ("*", "-1", false),
        ] {
            let shadow =
                format!("anna:!$y$j9T$salt$hash:1::::::\nann:{password}:1:::::{expiry}:\n");
            let found = Entry::find(shadow.as_bytes(), "ann", 100)
                .unwrap()
                .is_closed();
            assert_eq!(found, is_closed, "{password} {expiry}");
        }
    }
}
