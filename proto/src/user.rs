//! User names of X2Go servers and of the broker.

use std::fmt;
use std::sync::Arc;

/// The name of an account, as passwd(5) and directory services have them: `alice`,
/// `user@realm`, `DOMAIN\user`, `jürgen`, `ann o'brien`.
///
/// Letters and digits of any script, `_ . @ + - '` and spaces, with an optional domain and `\`
/// before. Name and domain start with a letter, a digit or `_`, have no two dots in a row, and do
/// not end with a space; together at most 128 bytes. Such a name fits into a log line and a
/// `|`-separated record, and never looks like an option or a path.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Username(Arc<str>);

/// The name that a user types at the broker. A `[logins]` rule can map it to another account.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct BrokerUser(Username);

/// Why a text is not a valid user name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UsernameError {
    #[error("the user name or its domain is empty")]
    Empty,
    #[error("the user name is longer than {MAX_BYTES} bytes")]
    TooLong,
    #[error(
        "the user name contains {0:?}; allowed are letters, digits, spaces, _ . @ + - ' and a \\ after the domain"
    )]
    Character(char),
    #[error("the user name starts with {0:?}; it must start with a letter, a digit or _")]
    Start(char),
    /// The name ends with a space, which name services ignore.
    #[error("the user name ends with a space")]
    End,
    #[error("the user name contains two dots in a row")]
    Dots,
}

impl Username {
    /// Parses a user name.
    pub fn parse(text: &str) -> Result<Self, UsernameError> {
        if text.len() > MAX_BYTES {
            return Err(UsernameError::TooLong);
        }
        match text.split_once(DOMAIN_SEPARATOR) {
            Some((domain, name)) => {
                check_part(domain)?;
                check_part(name)?;
            }
            None => check_part(text)?,
        }
        Ok(Self(text.into()))
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the characters of the name that x2goserver keeps in session IDs and SQLite databases:
    /// `EXAMPLEann` for `EXAMPLE\ann`.
    pub fn stored(&self) -> String {
        let is_stored = |c: &char| c.is_ascii_alphanumeric() || "._-@".contains(*c);
        self.as_str().chars().filter(is_stored).collect()
    }
}

impl BrokerUser {
    /// Parses a login name.
    pub fn parse(text: &str) -> Result<Self, UsernameError> {
        Username::parse(text).map(Self)
    }

    /// The name as text, including the domain.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns the name with its domain or realm in lower case, since these are case-insensitive.
    /// Rate limits and access rules use this form.
    pub fn canonical(&self) -> String {
        let text = self.as_str();
        if let Some((domain, name)) = text.split_once(DOMAIN_SEPARATOR) {
            format!("{}{DOMAIN_SEPARATOR}{name}", domain.to_ascii_lowercase())
        } else if let Some((name, realm)) = text.rsplit_once('@') {
            format!("{name}@{}", realm.to_ascii_lowercase())
        } else {
            text.to_owned()
        }
    }

    /// Returns the account with the same name.
    pub fn username(&self) -> Username {
        self.0.clone()
    }
}

impl From<&Username> for BrokerUser {
    fn from(user: &Username) -> Self {
        Self(user.clone())
    }
}

impl fmt::Display for Username {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for BrokerUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Checks a name without its domain, or the domain.
fn check_part(text: &str) -> Result<(), UsernameError> {
    let first = text.chars().next().ok_or(UsernameError::Empty)?;
    if let Some(bad) = text.chars().find(|&c| !is_allowed(c)) {
        return Err(UsernameError::Character(bad));
    }
    if !first.is_alphanumeric() && first != '_' {
        return Err(UsernameError::Start(first));
    }
    if text.ends_with(' ') {
        return Err(UsernameError::End);
    }
    if text.contains("..") {
        return Err(UsernameError::Dots);
    }
    Ok(())
}

/// Combining marks are letters in decomposed form, as some systems type them.
fn is_allowed(c: char) -> bool {
    c.is_alphanumeric() || "_.@+-' ".contains(c) || ('\u{300}'..='\u{36f}').contains(&c)
}

/// Returns whether two names have the same [`BrokerUser::canonical`] form. Does not allocate.
pub fn is_same_user(one: &str, other: &str) -> bool {
    if one == other {
        return true;
    }
    let Some((domain, name)) = split_domain(one) else {
        return false;
    };
    let Some((other_domain, other_name)) = split_domain(other) else {
        return false;
    };
    let have_same_form = one.contains(DOMAIN_SEPARATOR) == other.contains(DOMAIN_SEPARATOR);
    have_same_form && name == other_name && domain.eq_ignore_ascii_case(other_domain)
}

/// Splits `DOMAIN\user` or `user@realm` into domain and name.
pub fn split_domain(text: &str) -> Option<(&str, &str)> {
    let at_realm = || text.rsplit_once('@').map(|(name, realm)| (realm, name));
    text.split_once(DOMAIN_SEPARATOR).or_else(at_realm)
}

/// Separates domain and user in names of Windows domains.
const DOMAIN_SEPARATOR: char = '\\';

/// A domain of 63 bytes and a name of 64.
pub const MAX_BYTES: usize = 128;

#[cfg(test)]
mod tests {
    use super::{BrokerUser, Username, UsernameError, is_same_user};

    #[test]
    fn names_of_unix_and_directory_users_are_accepted() {
        for name in [
            "alice",
            "a",
            "_apt",
            "j.doe",
            "doe@example.org",
            "x-1",
            "A+b",
            "7up",
            "a.",
            "CORP\\alice",
            "corp.example.org\\j.doe",
            "7-x_y\\_a",
            "jürgen",
            "ju\u{308}rgen",
            "ann o'brien",
            "Ольга",
            "CORP\\o'brien smith",
        ] {
            assert_eq!(Username::parse(name).unwrap().as_str(), name);
            let user = BrokerUser::parse(name).unwrap();
            assert_eq!(user.username(), Username::parse(name).unwrap());
        }
    }

    #[test]
    fn domains_and_realms_are_case_insensitive_and_users_are_not() {
        let same = [
            ("CORP\\alice", "corp\\alice"),
            ("j.doe@Example.ORG", "j.doe@example.org"),
            ("alice", "alice"),
        ];
        for (one, other) in same {
            assert!(
                is_same_user(one, other) && is_same_user(other, one),
                "{one}"
            );
            let canonical = |text| BrokerUser::parse(text).unwrap().canonical();
            assert_eq!(
                (canonical(one), canonical(other)),
                (other.to_owned(), other.to_owned())
            );
        }
        let different = [
            ("CORP\\alice", "CORP\\Alice"),
            ("CORP\\alice", "LAB\\alice"),
            ("CORP\\alice", "alice@CORP"),
            ("Alice", "alice"),
            ("alice", "CORP\\alice"),
        ];
        for (one, other) in different {
            assert!(
                !is_same_user(one, other) && !is_same_user(other, one),
                "{one}"
            );
        }
    }

    #[test]
    fn invalid_user_names_are_refused() {
        let cases = [
            ("", UsernameError::Empty),
            ("-rf", UsernameError::Start('-')),
            (".ssh", UsernameError::Start('.')),
            ("@realm", UsernameError::Start('@')),
            (" a", UsernameError::Start(' ')),
            ("a ", UsernameError::End),
            ("'a", UsernameError::Start('\'')),
            ("a|b", UsernameError::Character('|')),
            ("../x", UsernameError::Character('/')),
            ("a/b", UsernameError::Character('/')),
            ("a..b", UsernameError::Dots),
            ("a\nb", UsernameError::Character('\n')),
            ("a\rb", UsernameError::Character('\r')),
            ("a\0", UsernameError::Character('\0')),
            ("a\u{7f}", UsernameError::Character('\u{7f}')),
            // Invisible, and turns the direction of the text.
            ("a\u{202e}b", UsernameError::Character('\u{202e}')),
            ("a\u{a0}b", UsernameError::Character('\u{a0}')),
            ("$(id)", UsernameError::Character('$')),
            ("a\"b", UsernameError::Character('"')),
            ("a,b", UsernameError::Character(',')),
            ("a:b", UsernameError::Character(':')),
            ("%u", UsernameError::Character('%')),
            ("CORP\\", UsernameError::Empty),
            ("\\alice", UsernameError::Empty),
            ("CORP\\a\\b", UsernameError::Character('\\')),
            ("CORP\\-a", UsernameError::Start('-')),
            ("CORP\\../a", UsernameError::Character('/')),
            (".x\\alice", UsernameError::Start('.')),
            ("a..b\\c", UsernameError::Dots),
            ("a \\c", UsernameError::End),
        ];
        for (text, error) in cases {
            assert_eq!(Username::parse(text), Err(error.clone()), "{text:?}");
            assert_eq!(BrokerUser::parse(text), Err(error), "{text:?}");
        }
        assert_eq!(
            Username::parse(&"x".repeat(129)),
            Err(UsernameError::TooLong)
        );
    }
}
