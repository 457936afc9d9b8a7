//! Where the lists of an ACL are written, to tell operators which one has decided.

use super::open_access::is_empty;
use super::section_reader::SectionReader;
use crate::access::acl::Reason;

/// The line of each of [`KEYS`], if the profile has or inherits it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AclLines([Option<u32>; KEYS.len()]);

impl AclLines {
    pub(super) fn read(reader: &SectionReader<'_>) -> Self {
        // It can close the profile.
        let emptied = |key: &str| {
            let entry = reader.section.get(key);
            entry.filter(|entry| is_empty(entry) && key.ends_with("-allow"))
        };
        Self(KEYS.map(|key| Some(reader.entry(key).or(emptied(key))?.line)))
    }

    /// Returns a sentence about the lists behind a reason.
    pub(crate) fn describe(&self, reason: Reason) -> String {
        let [
            clients_allow,
            clients_deny,
            users_allow,
            users_deny,
            groups_allow,
            groups_deny,
        ] = KEYS;
        let (keys, verb): (&[&str], _) = match reason {
            Reason::Open => return "the profile is open to all users".to_owned(),
            Reason::ClientDenied => (&[clients_deny], "the client is denied by"),
            Reason::ClientNotListed => (&[clients_allow], "the client is not in"),
            Reason::ClientUnknown => (
                &[clients_allow, clients_deny],
                "the client's address is unknown, as behind a proxy that is not in trusted-proxies, and is needed for",
            ),
            Reason::UserAllowed => (&[users_allow], "allowed by"),
            Reason::UserDenied => (&[users_deny], "denied by"),
            Reason::GroupAllowed => (&[groups_allow], "allowed by"),
            Reason::GroupDenied => (&[groups_deny], "denied by"),
            Reason::NotListed => (&[users_allow, groups_allow], "the user is not in"),
        };
        let written = KEYS
            .iter()
            .zip(self.0)
            .filter(|(key, _)| keys.contains(key));
        let places: Vec<String> = written
            .filter_map(|(key, line)| Some(format!("{key} in line {}", line?)))
            .collect();
        if places.is_empty() {
            return "a deny list without an allow list allows nobody".to_owned();
        }
        format!("{verb} {}", places.join(" or "))
    }
}

const KEYS: [&str; 6] = [
    "acl-clients-allow",
    "acl-clients-deny",
    "acl-users-allow",
    "acl-users-deny",
    "acl-groups-allow",
    "acl-groups-deny",
];
