//! The revoked certificates of the farm.

mod exclusions;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use runtime::files::{self, FileError, PUBLIC};
use rustls_pki_types::UnixTime;

use crate::name::{NodeName, Role, Subject};
use crate::store::REVOCATIONS;

pub use exclusions::RemovedServer;
pub(crate) use exclusions::{Ban, Exclusion, Exclusions, Stamp};

/// The certificates that members refuse.
///
/// The CA service sends the list over authenticated connections, so the list needs no signature. Unlike a CRL, the
/// list can contain certificates whose issuer no longer exists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Revocations {
    /// Serial numbers in hexadecimal, a [`host_entry`] for each revocation of a host, and lines of later versions.
    serials: BTreeSet<String>,
    pub(crate) exclusions: Exclusions,
    /// The highest generation of the CA that is known.
    pub(crate) generation: u64,
}

impl Revocations {
    /// Reads the list in the directory of a member. Empty if there is none.
    pub(crate) fn read(dir: &Path) -> Result<Self, FileError> {
        let text = files::read_optional(&dir.join(REVOCATIONS))?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// Replaces the list in the directory of a member.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), FileError> {
        let text: String = self.lines().map(|line| line + "\n").collect();
        files::write_file(&dir.join(REVOCATIONS), text, PUBLIC)
    }

    /// Adds an earlier list, because a CA that was restored from a backup, or whose clock is
    /// wrong, no longer lists every revoked certificate. All serial numbers of `self` stay. Earlier ones are added in
    /// hexadecimal order until the list has [`MAX_SERIALS`].
    pub(crate) fn with_earlier(mut self, earlier: &Self) -> Self {
        self.exclusions.merge(&earlier.exclusions);
        self.generation = self.generation.max(earlier.generation);
        let mut n_dropped = 0;
        for serial in &earlier.serials {
            if self.serials.len() < MAX_SERIALS {
                self.serials.insert(serial.clone());
            } else if !self.serials.contains(serial) {
                n_dropped += 1;
            }
        }
        if n_dropped > 0 {
            tracing::warn!(
                n_dropped,
                "too many revoked certificates: some that the CA no longer lists are accepted again \
                 unless they have expired"
            );
        }
        self
    }

    pub(crate) fn contains(&self, serial: &str) -> bool {
        self.serials.contains(serial)
    }

    /// Returns whether a certificate from the CA of this generation is revoked. A promoted CA does not know the serial
    /// numbers of all earlier certificates, so its exclusions apply to every certificate of a lower generation.
    pub(crate) fn refuses(&self, subject: &Subject, serial: &str, generation: u64) -> bool {
        let excluded = self.exclusions.of_member(&subject.node, subject.role);
        self.contains(serial)
            || excluded.is_some_and(|stamp| generation < stamp.generation)
            || (subject.role == Role::Ca && generation < self.generation)
    }

    /// Up to version 0.3.0, the revocation of a host did not tell the role. Makes these exclude all roles.
    pub(crate) fn with_exclusions_of_hosts(mut self) -> Self {
        let parse = |entry: &String| {
            let (node, seconds) = entry.split_once('@')?;
            Some((NodeName::parse(node).ok()?, seconds.parse().ok()?))
        };
        for (node, seconds) in self.serials.iter().filter_map(parse) {
            let stamp = Stamp {
                generation: 0,
                seconds,
            };
            let is_known = self
                .exclusions
                .of_host(&node)
                .any(|(_, known)| seconds <= known.seconds);
            if !is_known && !self.exclusions.has_forgotten(stamp) {
                self.exclusions.add(
                    &node,
                    None,
                    Exclusion {
                        stamp,
                        has_left: false,
                    },
                );
            }
        }
        self
    }

    /// Returns a line that may be a damaged exclusion, or one of a later version.
    pub(crate) fn unclear_line(&self) -> Option<&String> {
        self.serials.iter().find(|line| line.contains(' '))
    }

    /// Returns the times at which certificates of this host were revoked.
    pub(crate) fn of_host(&self, node: &NodeName) -> impl Iterator<Item = UnixTime> {
        let prefix = format!("{node}@");
        self.serials
            .range(prefix.clone()..)
            .map_while(move |entry| entry.strip_prefix(&prefix))
            .filter_map(|seconds| seconds.parse().ok())
            .map(|seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }

    /// Members up to version 0.3.0 take each line for a serial number, and keep it.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let generation = (self.generation > 0).then(|| format!("{GENERATION}{}", self.generation));
        self.serials
            .iter()
            .cloned()
            .chain(self.exclusions.lines())
            .chain(generation)
    }
}

impl FromIterator<String> for Revocations {
    fn from_iter<I: IntoIterator<Item = String>>(lines: I) -> Self {
        let mut list = Self::default();
        for line in lines {
            if let Some(Ok(generation)) = line.strip_prefix(GENERATION).map(str::parse) {
                list.generation = list.generation.max(generation);
            } else if list.exclusions.add_line(&line).is_none() {
                list.serials.insert(line);
            }
        }
        list
    }
}

/// Returns the entry for the revocation of a host. A connection can outlive the certificate that opened it, and
/// the CA forgets the serial numbers of expired certificates, so only this entry ends such a connection.
pub(crate) fn host_entry(node: &NodeName, time: UnixTime) -> String {
    format!("{node}@{}", time.as_secs())
}

const GENERATION: &str = "generation ";
/// Length at which a list takes no more serial numbers from earlier lists, so that it can't grow forever. The file
/// then has 330 KB.
const MAX_SERIALS: usize = 10_000;

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::{MAX_SERIALS, Revocations};

    #[test]
    fn earlier_revocations_stay_as_long_as_there_is_room() {
        let serials = |numbers: Range<usize>| -> Revocations {
            numbers.map(|number| format!("{number:032x}")).collect()
        };
        let full = serials(0..MAX_SERIALS);
        assert_eq!(serials(1..MAX_SERIALS).with_earlier(&full), full);
        let too_many = serials(0..MAX_SERIALS + 1);
        assert_eq!(full.clone().with_earlier(&too_many), full);
    }
}
