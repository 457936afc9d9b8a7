//! The list of issued leaves: a line for each, with serial number, role, node and end. The address of
//! the host, the words `revoked`, `by-hand` and `left`, and words of later versions can follow.
//!
//! The list of a CA that was restored from a backup lacks the newest leaves. So the revocation of a host adds
//! a line of its own, which revokes all leaves that the host has got before.

use std::fmt;
use std::net::IpAddr;

use runtime::{parse_rfc3339, rfc3339};
use rustls_pki_types::UnixTime;

use super::lines::Entry;
use crate::name::{NodeName, Role};

/// An entry of the list: a leaf, or the revocation of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedLeaf {
    /// The serial number in hexadecimal.
    pub serial: String,
    pub role: Role,
    pub node: NodeName,
    /// End of the validity period.
    pub not_after: UnixTime,
    /// The address from which the host called the CA service.
    pub(crate) address: Option<IpAddr>,
    pub(crate) is_revoked: bool,
    /// Whether `x2gobroker-ca issue` created it, and its host has not joined with a token since.
    pub(super) is_by_hand: bool,
    /// Whether its host has given it up.
    pub(super) has_left: bool,
    /// Words of later versions.
    pub(super) others: Vec<String>,
}

impl IssuedLeaf {
    /// Creates the line that revokes the leaves that `node` got before `time`.
    pub(super) fn host_revocation(node: &NodeName, time: UnixTime) -> Self {
        Self {
            serial: HOST_REVOCATION.to_owned(),
            // Each line has a role. This one applies to all.
            role: Role::Agent,
            node: node.clone(),
            not_after: time,
            address: None,
            is_revoked: true,
            is_by_hand: false,
            has_left: false,
            others: Vec::new(),
        }
    }

    /// Creates a line for the unlisted leaves that a server has lost at `time`.
    pub(super) fn unlisted_of_server(node: &NodeName, time: UnixTime, has_left: bool) -> Self {
        Self {
            serial: "unlisted".to_owned(),
            has_left,
            ..Self::host_revocation(node, time)
        }
    }

    /// Whether this is no leaf, but the revocation of a host at the time `not_after`.
    pub(super) fn is_host_revocation(&self) -> bool {
        self.serial == HOST_REVOCATION
    }
}

impl Entry for IssuedLeaf {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let mut leaf = Self {
            serial: words.next()?.to_owned(),
            role: Role::parse(words.next()?).ok()?,
            node: NodeName::parse(words.next()?).ok()?,
            not_after: parse_rfc3339(words.next()?)?,
            address: None,
            is_revoked: false,
            is_by_hand: false,
            has_left: false,
            others: Vec::new(),
        };
        for word in words {
            if let Ok(address) = word.parse() {
                leaf.address = Some(address);
            } else if REVOKED.starts_with(word) {
                // A part of the word is enough, since the end of the file can be lost.
                leaf.is_revoked = true;
            } else if word == BY_HAND {
                leaf.is_by_hand = true;
            } else if word == LEFT {
                leaf.has_left = true;
            } else {
                leaf.others.push(word.to_owned());
            }
        }
        Some(leaf)
    }

    fn has_unknown_words(&self) -> bool {
        !self.others.is_empty()
    }
}

impl fmt::Display for IssuedLeaf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = rfc3339(self.not_after);
        write!(f, "{} {} {} {end}", self.serial, self.role, self.node)?;
        if let Some(address) = self.address {
            write!(f, " {address}")?;
        }
        if self.is_by_hand {
            write!(f, " {BY_HAND}")?;
        }
        if self.has_left {
            write!(f, " {LEFT}")?;
        }
        if self.is_revoked {
            write!(f, " {REVOKED}")?;
        }
        self.others.iter().try_for_each(|word| write!(f, " {word}"))
    }
}

const BY_HAND: &str = "by-hand";
const LEFT: &str = "left";

pub(super) const REVOKED: &str = "revoked";
/// Stands for the serial numbers of all leaves that the revocation of a host applies to.
const HOST_REVOCATION: &str = "unknown";

#[cfg(test)]
mod tests {
    use super::IssuedLeaf;
    use crate::ca::lines::{Entry as _, List, write_lines};

    #[test]
    fn lines_round_trip() {
        for rest in [
            "",
            " 10.0.0.1",
            " revoked",
            " fd77::1 revoked",
            " revoked new",
            " 10.0.0.1 left revoked",
        ] {
            let line = format!("4f agent s1 2026-11-22T07:29:59Z{rest}");
            assert_eq!(IssuedLeaf::parse(&line).unwrap().to_string(), line);
        }
        assert!(
            IssuedLeaf::parse("4f agent s1 2026-11-22T07:29:59Z rev")
                .unwrap()
                .is_revoked
        );
        for line in ["", "4f agent s1", "4f kiosk s1 2026-11-22T07:29:59Z"] {
            assert_eq!(IssuedLeaf::parse(line), None);
        }
    }

    #[test]
    fn line_of_a_later_version_stays_in_the_file() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("issued.log");
        let text = "4e kiosk s1 2026-11-22\n4f agent s1 2026-11-22T07:29:59Z revoked\n";
        std::fs::write(&path, format!("{text}\n")).unwrap();
        let list = List::<IssuedLeaf>::read(&path).unwrap();
        assert_eq!(list.entries.len(), 1);
        write_lines(&path, &list.entries, &list.unclear).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
    }

    #[test]
    fn list_of_a_large_farm_is_readable() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("issued.log");
        let serial = "4f".repeat(16);
        let line = format!("{serial} agent srv1.example.org 2026-11-22T07:29:59Z 10.77.0.101\n");
        // Each of 7,000 members has two certificates for some days.
        std::fs::write(&path, line.repeat(14_000)).unwrap();
        let list = List::<IssuedLeaf>::read(&path).unwrap();
        assert_eq!(list.entries.len(), 14_000);
    }
}
