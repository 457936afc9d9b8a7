//! What `x2gobroker-renew` notes in the directory of a member about its contact with the CA service.

use std::path::Path;

use anyhow::Context as _;
use proto::{Code, Problem};
use runtime::files::{self, FileError, PUBLIC};
use runtime::{UnixTime, parse_rfc3339, printable, rfc3339};

use crate::certificate::CertificateFacts;
use crate::join_token::parse_address;
use crate::name::Role;
use crate::roster::replace;
use crate::store::{CA_ADDRESS, LEAF_CERTIFICATE};

/// A member has not reached its CA service for some minutes.
#[derive(Debug)]
pub struct CaOutage {
    /// `HOST:PORT`.
    pub address: String,
    /// When logins through this member stop.
    pub deadline: UnixTime,
    pub why: String,
}

impl CaOutage {
    /// Returns None if the member with this certificate directory reaches its CA, or has none.
    pub fn read(dir: &Path) -> Option<Self> {
        let text = files::read_optional(&dir.join(OUTAGE)).ok()?;
        let mut lines = text.lines();
        // The account of the service can change this file, and root may read the text in a terminal.
        let why = printable(lines.next()?);
        let ends = [certificate_end(dir), lines.next().and_then(parse_rfc3339)];
        Some(Self {
            address: ca_address(dir).ok()?,
            deadline: ends.into_iter().flatten().min()?,
            why,
        })
    }

    pub(crate) fn store(dir: &Path, why: &str) -> Result<(), FileError> {
        // A broker also needs the certificate of its authservice, which it can't read.
        let of_authservice = || certificate_end(&dir.with_file_name(Role::Auth.as_str()));
        let other_end = dir
            .ends_with(Role::Broker.as_str())
            .then(of_authservice)
            .flatten();
        replace(
            &dir.join(OUTAGE),
            &format!("{why}\n{}", other_end.map(rfc3339).unwrap_or_default()),
        )
    }

    pub(crate) fn clear(dir: &Path) -> Result<(), FileError> {
        replace(&dir.join(OUTAGE), "")
    }

    /// Returns the CA's address and the deadline, if this is a problem of this kind.
    pub fn facts_in(problem: &Problem) -> Option<(&str, u64)> {
        (problem.code == Code::CaUnreachable && problem.deadline > 0)
            .then_some((&problem.cause, problem.deadline))
    }

    pub(crate) fn problem(&self) -> Problem {
        let Self { address, why, .. } = self;
        let deadline = rfc3339(self.deadline);
        let text = format!(
            "logins fail from {deadline} on, because the CA at {address} can't be reached to renew certificates and \
             to send revocations ({why})"
        );
        Problem {
            deadline: self.deadline.as_secs(),
            ..Problem::new(Code::CaUnreachable, text).with_cause(address)
        }
    }
}

/// Returns when the certificate in a directory expires, without verifying it.
pub fn certificate_end(dir: &Path) -> Option<UnixTime> {
    Some(
        CertificateFacts::of_file(&dir.join(LEAF_CERTIFICATE))
            .ok()?
            .not_after,
    )
}

/// Returns whether a CA service renews the certificate in a directory.
pub fn has_joined(dir: &Path) -> bool {
    dir.join(CA_ADDRESS).is_file()
}

/// Returns `HOST:PORT`.
pub(crate) fn ca_address(dir: &Path) -> anyhow::Result<String> {
    let path = dir.join(CA_ADDRESS);
    // The error omits the text: the owner of the directory could have linked to a secret of root.
    parse_address(files::read_text(&path)?.trim())
        .with_context(|| format!("{} is not of the form HOST:PORT", path.display()))
}

/// Returns the `HOST` of [`ca_address`]. Empty if there is none.
pub(crate) fn ca_host(dir: &Path) -> String {
    let address = ca_address(dir).unwrap_or_default();
    let (host, _port) = address.rsplit_once(':').unwrap_or_default();
    host.to_owned()
}

pub(crate) fn set_ca_address(dir: &Path, address: &str) -> Result<(), FileError> {
    replace(&dir.join(CA_ADDRESS), &format!("{address}\n"))
}

/// Returns when the member last had all revocations. Only noted for the authservice, whose list a promotion reads.
pub(crate) fn last_contact(dir: &Path) -> Option<UnixTime> {
    parse_rfc3339(files::read_text(&dir.join(LAST_CONTACT)).ok()?.trim())
}

pub(crate) fn note_contact(dir: &Path, now: UnixTime) -> Result<(), FileError> {
    files::write_file(&dir.join(LAST_CONTACT), rfc3339(now) + "\n", PUBLIC)
}

/// Missing or empty, or the reason and optionally a deadline, each on a line.
const OUTAGE: &str = "renewal-problem";
const LAST_CONTACT: &str = "last-contact";
