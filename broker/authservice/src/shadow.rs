//! Passwords that `passwd -l` has locked. PAM's account step does not notice them.

use nix::unistd::User;
use zeroize::Zeroizing;

/// Returns whether `/etc/shadow` has a locked password of this user. Directories have their own locks, which the
/// account step finds.
pub(crate) fn is_locked(user: &str) -> bool {
    let account = User::from_name(user).ok().flatten();
    let name = account.as_ref().map_or(user, |account| &account.name);
    let shadow = Zeroizing::new(std::fs::read("/etc/shadow").unwrap_or_default());
    is_locked_in(&shadow, name)
}

/// `!` without a hash after it is an account that never had a password, and may log in with a key or a ticket.
fn is_locked_in(shadow: &[u8], name: &str) -> bool {
    shadow.split(|byte| *byte == b'\n').any(|line| {
        let mut fields = line.split(|byte| *byte == b':');
        fields.next() == Some(name.as_bytes())
            && matches!(fields.next(), Some([b'!', hash @ ..]) if hash.len() >= SHORTEST_HASH)
    })
}

/// That of DES.
const SHORTEST_HASH: usize = 13;

#[cfg(test)]
mod tests {
    use super::is_locked_in;

    #[test]
    fn only_a_mark_before_a_hash_is_a_lock() {
        for (password, is_locked) in [
            ("!$y$j9T$salt$hash", true),
            ("!!$6$salt$longhash", true),
            ("$y$j9T$salt$hash", false),
            ("!", false),
            ("!!", false),
            ("!*", false),
            ("*", false),
        ] {
            let shadow = format!("anna:!$y$j9T$salt$hash:1::::::\nann:{password}:1::::::\n");
            assert_eq!(
                is_locked_in(shadow.as_bytes(), "ann"),
                is_locked,
                "{password}"
            );
        }
    }
}
