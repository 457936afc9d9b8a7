//! The revoked certificates of the farm.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use runtime::files::{self, FileError, PUBLIC};
use rustls_pki_types::UnixTime;

use crate::name::NodeName;
use crate::store::REVOCATIONS;

/// The serial numbers of revoked certificates, in hexadecimal, and a [`host_entry`] for each revocation of a host.
///
/// The CA service sends the list over authenticated connections, so the list needs no signature. Unlike a CRL, the
/// list can contain certificates whose issuer no longer exists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Revocations(BTreeSet<String>);

impl Revocations {
    /// Reads the list in the directory of a member. Empty if there is none.
    pub(crate) fn read(dir: &Path) -> Result<Self, FileError> {
        let text = files::read_optional(&dir.join(REVOCATIONS))?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// Replaces the list in the directory of a member.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), FileError> {
        let text: String = self.0.iter().map(|serial| format!("{serial}\n")).collect();
        files::write_file(&dir.join(REVOCATIONS), text, PUBLIC)
    }

    /// Adds the serial numbers of an earlier list, because a CA that was restored from a backup, or whose clock is
    /// wrong, no longer lists every revoked certificate. All serial numbers of `self` stay. Earlier ones are added in
    /// hexadecimal order until the list has [`MAX_SERIALS`].
    pub(crate) fn with_earlier(mut self, earlier: &Self) -> Self {
        let mut n_dropped = 0;
        for serial in &earlier.0 {
            if self.0.len() < MAX_SERIALS {
                self.0.insert(serial.clone());
            } else if !self.0.contains(serial) {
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
        self.0.contains(serial)
    }

    /// Returns the times at which certificates of this host were revoked.
    pub(crate) fn of_host(&self, node: &NodeName) -> impl Iterator<Item = UnixTime> {
        let prefix = format!("{node}@");
        self.0
            .range(prefix.clone()..)
            .map_while(move |entry| entry.strip_prefix(&prefix))
            .filter_map(|seconds| seconds.parse().ok())
            .map(|seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &String> {
        self.0.iter()
    }
}

impl FromIterator<String> for Revocations {
    fn from_iter<I: IntoIterator<Item = String>>(serials: I) -> Self {
        Self(serials.into_iter().collect())
    }
}

/// Returns the entry for the revocation of a host. A connection can outlive the certificate that opened it, and
/// the CA forgets the serial numbers of expired certificates, so only this entry ends such a connection.
pub(crate) fn host_entry(node: &NodeName, time: UnixTime) -> String {
    format!("{node}@{}", time.as_secs())
}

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
