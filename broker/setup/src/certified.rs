//! What an HTTPS certificate says, and what its replacement means for clients.

use std::collections::BTreeSet;
use std::ops::Range;

use anyhow::{Context as _, Result};
use provision::Host;
use runtime::UnixTime;
use runtime::files::{PRIVATE, write_file};

pub(crate) struct Certified {
    /// In lower case. They can begin with `*.`.
    names: BTreeSet<String>,
    pub(crate) validity: Range<UnixTime>,
    is_self_signed: bool,
}

/// What a new certificate is to the one that it replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Replacement {
    /// Clients notice nothing.
    Renewal,
    /// It has none of the old names, which the value lists.
    LosesNames(String),
    /// A self-signed certificate replaces one from a CA.
    LosesIssuer,
    Other,
}

impl Certified {
    /// Returns None unless this is the content of a certificate file.
    pub(crate) fn inspect(host: &Host, content: &[u8]) -> Result<Option<Self>> {
        let folder = tempfile::tempdir_in(host.path("/run")).context("can't write in /run")?;
        let file = folder.path().join("certificate");
        write_file(&file, content, PRIVATE)?;
        let read = || {
            let names = pki::https_certificate_names(&file).ok()?;
            Some(Self {
                names: names.iter().map(|name| name.to_ascii_lowercase()).collect(),
                validity: pki::https_certificate_validity(&file).ok()?,
                is_self_signed: pki::is_self_signed(&file).ok()?,
            })
        };
        Ok(read())
    }

    pub(crate) fn replacing(&self, old: &Self) -> Replacement {
        let is_kept = |name: &String| {
            let mut new = self.names.iter();
            new.any(|new| covers(new, name) || covers(name, new))
        };
        // Without alternative names, clients compare the common name, which is not known here.
        let are_known = !self.names.is_empty() && !old.names.is_empty();
        if are_known && !old.names.iter().any(is_kept) {
            return Replacement::LosesNames(Vec::from_iter(old.names.clone()).join(", "));
        }
        match (old.is_self_signed, self.is_self_signed) {
            (false, true) => Replacement::LosesIssuer,
            // Clients trust a self-signed certificate only by their copy of it.
            (false, false)
                if self.names == old.names && self.validity.start >= old.validity.start =>
            {
                Replacement::Renewal
            }
            _ => Replacement::Other,
        }
    }
}

impl Replacement {
    pub(crate) fn warning(&self) -> Option<String> {
        match self {
            Self::LosesNames(names) => Some(format!(
                "the new HTTPS certificate has none of the old names, so clients will refuse it for {names}"
            )),
            Self::LosesIssuer => Some(
                "the new HTTPS certificate is self-signed, unlike the old one, so clients will refuse it until they get a copy"
                    .to_owned(),
            ),
            Self::Renewal | Self::Other => None,
        }
    }
}

/// Returns whether a name in a certificate is valid for a host name.
pub(crate) fn covers(certified: &str, name: &str) -> bool {
    let domain = name.split_once('.').map(|(_, domain)| domain);
    certified == name
        || certified
            .strip_prefix("*.")
            .is_some_and(|it| Some(it) == domain)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use runtime::UnixTime;

    use super::Certified;
    use super::Replacement::{LosesIssuer, LosesNames, Other, Renewal};

    /// The first word is the issuer, the second the start of the validity, and the rest are the names.
    fn certified(text: &str) -> Certified {
        let words = Vec::from_iter(text.split(' '));
        let time = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        Certified {
            is_self_signed: words[0] == "self",
            validity: time(words[1].parse().unwrap())..time(9),
            names: words[2..].iter().map(|&name| name.to_owned()).collect(),
        }
    }

    #[test]
    fn certificate_is_judged_by_the_one_that_it_replaces() {
        let loses = |names: &str| LosesNames(names.to_owned());
        for (old, new, expected) in [
            ("ca 1 a.org b", "ca 2 b a.org", Renewal),
            ("ca 2 a.org", "ca 1 a.org", Other),
            ("ca 1 a.org", "self 2 a.org", LosesIssuer),
            ("self 1 a.org", "self 2 a.org", Other),
            ("self 1 a.org", "ca 2 a.org", Other),
            ("ca 1 a.org b", "ca 2 a.org", Other),
            ("self 1 a.org b", "ca 2 www.org", loses("a.org, b")),
            ("ca 1 a.org", "ca 2 *.org", Other),
            ("ca 1 *.org", "ca 2 a.org", Other),
            ("ca 1 a.b.org", "ca 2 *.org", loses("a.b.org")),
            ("ca 1 org", "ca 2 *.org", loses("org")),
            ("ca 1 a.org", "ca 2", Other),
            ("ca 1", "ca 2 a.org", Other),
        ] {
            let found = certified(new).replacing(&certified(old));
            assert_eq!(found, expected, "{old} -> {new}");
        }
    }
}
