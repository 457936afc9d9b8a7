//! Which other brokers have had a web key of this one.
//!
//! Each copy between brokers carries these keys. So a broker notes its key with the name of each broker that the CA lists. If
//! one of these is revoked later, the key is exposed, also under a renewed certificate.

use std::path::Path;

use proto::{Code, Problem};
use runtime::files::{self, FileError, PRIVATE};

use crate::exposed_keys::digest_of_certified_key;
use crate::name::NodeName;
use crate::revocation::Revocations;
use crate::roster::listed_brokers;

/// A file with a line `DIGEST BROKER REVOCATION` for each pair. The last word is that broker's last revocation before it had the key.
#[derive(Debug)]
pub struct SharedKeys<'a> {
    /// The directory of this broker's certificate.
    pub identity: &'a Path,
    pub state_directory: &'a Path,
}

impl SharedKeys<'_> {
    /// Notes that the present brokers have the key of this certificate.
    pub fn note(&self, certificate: &Path) -> Result<(), FileError> {
        let listed = listed_brokers(self.identity);
        let digest = (!listed.is_empty()).then(|| digest_of_certified_key(certificate));
        let Some(digest) = digest.flatten() else {
            return Ok(());
        };
        let path = self.state_directory.join(FILE);
        let stored = files::read_optional(&path)?;
        let mut new = String::new();
        for node in listed.iter().flat_map(|broker| &broker.node) {
            let pair = format!("{digest} {node} ");
            if !stored.contains(&pair) {
                let revocation = last_revocation(&Revocations::read(self.identity)?, node);
                new += &format!("{pair}{revocation}\n");
            }
        }
        if new.is_empty() {
            return Ok(());
        }
        new.extend(stored.split_inclusive('\n').take(MAX_LINES));
        files::write_file(&path, new, PRIVATE)
    }

    /// Returns a problem if a revoked broker has the key of this certificate.
    pub fn problem(&self, certificate: &Path) -> Option<Problem> {
        let stored = files::read_optional(&self.state_directory.join(FILE)).ok()?;
        let digest = digest_of_certified_key(certificate)?;
        let list = Revocations::read(self.identity).ok()?;
        let if_revoked = |line: &str| {
            let (node, before) = line.strip_prefix(&digest)?.trim().split_once(' ')?;
            let node = NodeName::parse(node).ok()?;
            let last = last_revocation(&list, &node);
            (last != before && last != NEVER).then_some(node)
        };
        let node = stored.lines().find_map(if_revoked)?;
        let text = format!("{node} had the private key of this certificate before it was revoked");
        Some(Problem::new(Code::WebKeyExposed, text).in_file(certificate))
    }
}

/// Ignores a retirement, which deletes the key, and a replacement.
fn last_revocation(list: &Revocations, node: &NodeName) -> String {
    let mut exclusions = list.exclusions.of_host(node);
    exclusions
        .find(|(role, _)| role.is_none())
        .map_or_else(|| NEVER.to_owned(), |(_, stamp)| stamp.to_string())
}

const FILE: &str = "shared-keys";
const NEVER: &str = "never";
/// The newest come first. Enough for sixteen keys on the largest number of brokers.
const MAX_LINES: usize = 256;

#[cfg(test)]
mod tests {
    use std::fs;

    use runtime::Clock;

    use super::SharedKeys;
    use crate::{NodeName, WebCertificate};

    #[test]
    fn web_key_is_exposed_from_the_revocation_of_a_broker_until_it_is_replaced() {
        let here = tempfile::tempdir().unwrap();
        let keys = SharedKeys {
            identity: here.path(),
            state_directory: here.path(),
        };
        let [old, new] = [(); 2].map(|()| {
            WebCertificate::self_signed(&[NodeName::localhost()], Clock::system().now()).unwrap()
        });
        let certificate = here.path().join("broker.crt");
        let b2 = "b2 192.0.2.2 b2";
        for (step, in_use, brokers, revoked, is_exposed) in [
            ("server revoked", &old, b2, "excluded * s1 0@1", false),
            ("replaced", &old, b2, "excluded broker b2 0@2", false),
            ("retired", &old, "", "left broker b2 0@3", false),
            ("revoked", &old, "", "excluded * b2 0@4", true),
            ("back", &old, b2, "excluded * b2 0@4", true),
            ("new key", &new, b2, "excluded * b2 0@4", false),
            ("old key again", &old, b2, "excluded * b2 0@4", true),
            ("revoked again", &new, "", "excluded * b2 0@5", true),
        ] {
            fs::write(&certificate, &in_use.certificate).unwrap();
            fs::write(here.path().join("brokers"), brokers).unwrap();
            fs::write(here.path().join("revoked"), revoked).unwrap();
            keys.note(&certificate).unwrap();
            assert_eq!(keys.problem(&certificate).is_some(), is_exposed, "{step}");
        }
    }
}
