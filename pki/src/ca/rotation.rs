//! Replacement of the root and the issuing CA: `x2gobroker-ca rotate`.
//!
//! The successor signs nothing before all certificates that were issued without it have expired.
//! Until then, each member gets it with its next certificate. So any two members can verify each other
//! at all times. The first CA is in the main directory, and each successor in a subdirectory.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use runtime::{Clock, DAY, after, files};
use rustls_pki_types::UnixTime;

use super::authority::{Authority, SERVICE};
use super::trusted::{DEFAULT_LEAF_VALIDITY, successor_dir, successors, write_ca};

/// Creates a successor of the CA in `dir`, unless there is one. Returns when it begins to sign.
pub fn rotate(dir: &Path, clock: &Clock) -> Result<UnixTime> {
    add_successor(&Authority::open(dir, clock.now())?)
}

/// Creates a successor in the last year of a CA. Returns when it begins to sign.
pub(super) fn rotate_if_due(dir: &Path, clock: &Clock) -> Result<Option<UnixTime>> {
    let authority = Authority::open(dir, clock.now())?;
    let cas = &authority.cas;
    if cas.successor.is_some() || after(authority.now, LAST_YEAR) < cas.signing.not_after {
        return Ok(None);
    }
    add_successor(&authority).map(Some)
}

fn add_successor(authority: &Authority) -> Result<UnixTime> {
    if let Some(successor) = &authority.cas.successor {
        return Ok(successor.begin());
    }
    // When the last certificate that was issued without it expires.
    let listed = authority
        .usable()
        .map(|leaf| leaf.not_after)
        .max()
        .unwrap_or(authority.now);
    // Those that were issued by hand before a promotion may be unlisted. A generation is the time of that.
    let promoted = UnixTime::since_unix_epoch(Duration::from_secs(authority.generation));
    let begin = listed.max(after(promoted, DEFAULT_LEAF_VALIDITY));
    let n_successors = successors(&authority.dir)?.len();
    let new = successor_dir(&authority.dir, n_successors);
    files::make_directory(&new)?;
    write_ca(&new, &authority.cas.signing.farm, begin)?;
    // The service watches this file, and tells the hosts of spares that these are outdated.
    let service = authority.dir.join(SERVICE);
    if files::exists(&service)? {
        authority.revocations().write(&service)?;
    }
    Ok(begin)
}

const LAST_YEAR: Duration = Duration::from_secs(365 * DAY.as_secs());

#[cfg(test)]
mod tests {
    use runtime::{Clock, DAY};

    use super::rotate_if_due;
    use crate::ca::{IssueRequest, init_ca, issue};
    use crate::name::{FarmName, NodeName, Role};

    #[test]
    fn ca_gets_a_successor_in_its_last_year() {
        let here = tempfile::tempdir().unwrap();
        let dir = here.path();
        let (clock, manual_clock) = Clock::manual(Clock::system().now());
        init_ca(dir, &FarmName::parse("office").unwrap(), &clock).unwrap();
        manual_clock.advance(DAY * (4 * 365 - 1));
        assert_eq!(rotate_if_due(dir, &clock).unwrap(), None);
        manual_clock.advance(DAY * 2);
        assert_eq!(rotate_if_due(dir, &clock).unwrap(), Some(clock.now()));
        assert_eq!(rotate_if_due(dir, &clock).unwrap(), None);
        // The first CA has ended.
        manual_clock.advance(DAY * 2 * 365);
        let member = IssueRequest::new(Role::Agent, NodeName::parse("s1").unwrap());
        issue(dir, &member, &dir.join("s1"), &clock).unwrap();
    }
}
