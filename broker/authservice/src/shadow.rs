//! Accounts that `/etc/shadow` closes. PAM's account step does not notice `passwd -l`, and with Debian's stack, it
//! reports an expired account like any other error.

use nix::unistd::User;
use runtime::{Clock, DAY};
use zeroize::Zeroizing;

/// Returns whether the account of this user has expired, or has a locked password. Directories have their own locks,
/// which the account step finds.
pub(crate) fn is_closed(user: &str) -> bool {
    let account = User::from_name(user).ok().flatten();
    let name = account.as_ref().map_or(user, |account| &account.name);
    let shadow = Zeroizing::new(std::fs::read("/etc/shadow").unwrap_or_default());
    let today = Clock::system().since_epoch().as_secs() / DAY.as_secs();
    is_closed_in(&shadow, name, today)
}

/// `!` without a hash after it is an account that never had a password, and may log in with a key or a ticket.
fn is_closed_in(shadow: &[u8], name: &str, today: u64) -> bool {
    shadow.split(|byte| *byte == b'\n').any(|line| {
        let mut fields = line.split(|byte| *byte == b':');
        if fields.next() != Some(name.as_bytes()) {
            return false;
        }
        let is_locked =
            matches!(fields.next(), Some([b'!', hash @ ..]) if hash.len() >= SHORTEST_HASH);
        let expiry = fields
            .nth(5)
            .and_then(|day| str::from_utf8(day).ok()?.parse().ok());
        // Programs disagree about day 0, so PAM decides.
        is_locked || expiry.is_some_and(|day| (1..=today).contains(&day))
    })
}

/// That of DES.
const SHORTEST_HASH: usize = 13;

#[cfg(test)]
mod tests {
    use super::is_closed_in;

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
            let found = is_closed_in(shadow.as_bytes(), "ann", 100);
            assert_eq!(found, is_closed, "{password} {expiry}");
        }
    }
}
