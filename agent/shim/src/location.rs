//! Path of a user's key file, from the configured name with placeholders.

use crate::request::KeyFile;
use crate::target::Account;

/// The path of a key file, split into components. No component is empty, `.` or `..`, or
/// contains a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    folders: Vec<String>,
    name: String,
    /// Number of leading folders that form the user's home, if the file is below it.
    n_home: Option<usize>,
}

impl Location {
    /// Expands `%h` (home), `%u` (user name), `%U` (user ID), `%G` (group ID) and `%%`. A
    /// relative result is taken as below the home, as in sshd(8). Returns None if that gives no valid
    /// path.
    pub fn of(file: &KeyFile, account: &Account) -> Option<Self> {
        let home = account.home.to_str()?;
        let filled = fill(file.as_str(), account, home)?;
        let path = if filled.starts_with('/') {
            filled
        } else {
            format!("{home}/{filled}")
        };
        if path.len() > MAX_PATH_BYTES || path.ends_with('/') || path.contains('\0') {
            return None;
        }
        let mut parts = parts_of(&path);
        if parts.len() > MAX_PARTS || parts.iter().any(|part| part == "." || part == "..") {
            return None;
        }
        let name = parts.pop()?;
        let home_parts = parts_of(home);
        let is_below_home = !home_parts.is_empty() && parts.starts_with(&home_parts);
        Some(Self {
            folders: parts,
            name,
            n_home: is_below_home.then_some(home_parts.len()),
        })
    }

    /// Returns the folders of the path, starting below the root.
    pub fn folders(&self) -> &[String] {
        &self.folders
    }

    /// Returns the folders that form the path of the user's home, if the file is below it.
    pub fn home(&self) -> Option<&[String]> {
        self.folders.get(..self.n_home?)
    }

    /// Returns the name of the file in the last folder.
    pub fn name(&self) -> &str {
        &self.name
    }
}

fn parts_of(path: &str) -> Vec<String> {
    path.split('/')
        .filter(|part| !part.is_empty())
        .map(str::to_owned)
        .collect()
}

fn fill(template: &str, account: &Account, home: &str) -> Option<String> {
    let mut filled = String::new();
    let mut chars = template.chars();
    while let Some(c) = chars.next() {
        if c != '%' {
            filled.push(c);
            continue;
        }
        match chars.next() {
            Some('h') => filled += home,
            Some('u') => filled += &account.name,
            Some('U') => filled += &account.user.to_string(),
            Some('G') => filled += &account.group.to_string(),
            Some('%') => filled.push('%'),
            _ => return None,
        }
    }
    Some(filled)
}

/// The kernel's limit, `PATH_MAX`, without the final NUL.
const MAX_PATH_BYTES: usize = 4095;
/// Far deeper than any home. Each component costs a system call.
const MAX_PARTS: usize = 64;

#[cfg(test)]
mod tests {
    use super::Location;
    use crate::request::KeyFile;
    use crate::target::Account;

    fn location(template: &str, home: &str) -> Option<Location> {
        let account = Account {
            name: "alice".to_owned(),
            user: 2001,
            group: 100,
            home: home.into(),
            shell: "/bin/sh".into(),
        };
        let file = KeyFile::parse(template.as_bytes()).unwrap();
        Location::of(&file, &account)
    }

    fn path(template: &str, home: &str) -> Option<String> {
        let found = location(template, home)?;
        Some(format!("/{}/{}", found.folders().join("/"), found.name()))
    }

    #[test]
    fn placeholders_are_expanded_as_documented() {
        // x2gobroker.conf names %h, %u, %U, %G and %% for default-authorized-keys.
        let cases = [
            (
                "%h/.x2go/authorized_keys",
                "/home/alice/.x2go/authorized_keys",
            ),
            (
                "/var/lib/x2gobroker/ssh/%u/authorized_keys",
                "/var/lib/x2gobroker/ssh/alice/authorized_keys",
            ),
            ("/keys/%G/%U", "/keys/100/2001"),
            ("/keys/100%%/%u.%u", "/keys/100%/alice.alice"),
            ("/keys/%%u", "/keys/%u"),
            (".x2go/rel", "/home/alice/.x2go/rel"),
            ("%u", "/home/alice/alice"),
            ("/keys//%u", "/keys/alice"),
        ];
        for (template, expected) in cases {
            assert_eq!(
                path(template, "/home/alice").as_deref(),
                Some(expected),
                "{template}"
            );
        }
    }

    #[test]
    fn home_is_set_if_file_is_below_it() {
        let cases = [
            ("%h/.x2go/keys", "/home/alice", Some("home/alice")),
            (".x2go/keys", "/home//alice", Some("home/alice")),
            ("/home/alice/keys", "/home/alice", Some("home/alice")),
            ("/home/alice2/keys", "/home/alice", None),
            ("/keys/%u", "/home/alice", None),
            ("%h/keys", "/", None),
        ];
        for (template, home, expected) in cases {
            let found = location(template, home).unwrap();
            let found = found.home().map(|parts| parts.join("/"));
            assert_eq!(found.as_deref(), expected, "{template} of {home}");
        }
    }

    #[test]
    fn invalid_paths_are_refused() {
        assert_eq!(path("%h", "/"), None);
        assert_eq!(path("%h", "/home/alice/"), None);
        assert_eq!(path("%h/x", "/home/../root"), None);
        assert_eq!(path("%h/x", &"/h".repeat(3000)), None);
        assert_eq!(path("%h/x", &"/h".repeat(100)), None);
    }
}
