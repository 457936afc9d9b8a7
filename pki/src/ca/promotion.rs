//! Makes a copy of the CA the CA of its farm: `x2gobroker-ca promote`.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use nix::unistd::geteuid;
use runtime::files::{self, cannot};
use runtime::{Clock, UnixTime, after, printable, untrusted_part};
use rustls_pki_types::CertificateDer;
use tokio::net::lookup_host;

use super::authority::Authority;
use super::copy::CaCopy;
use super::issued::IssuedLeaf;
use super::search::{around_member, find_newest};
use super::{generation, key_holders};
use crate::certificate::CertificateFacts;
use crate::certificate::create::BACK_DATING;
use crate::contact::{ca_address, ca_host, last_contact};
use crate::revocation::Revocations;
use crate::roster;
use crate::store::{
    ISSUING_CERTIFICATE, LEAF_CERTIFICATE, REVOCATIONS, ROOT_CERTIFICATE, read_certificates,
};

/// What this host has last heard from the CA.
#[derive(Debug)]
pub struct Knowledge {
    dir: PathBuf,
    /// The name or address under which this host knows the CA.
    ca_host: String,
    revocations: Revocations,
    issuing_cas: Vec<CertificateDer<'static>>,
    /// When the revocations were last known to be complete.
    pub as_of: Option<UnixTime>,
}

/// What a promotion has done.
#[derive(Debug)]
pub struct Promoted {
    /// The members whose certificates in the copy it has revoked, as `ROLE NODE`.
    pub excluded: BTreeSet<String>,
    /// Whether members expect a new root that the copy lacks.
    pub cancels_rotation: bool,
    /// Where the files are that were in the directory before.
    pub previous: Option<PathBuf>,
}

impl Knowledge {
    /// Reads the directory of the authservice. In that of the broker, the broker's process could drop a revocation.
    pub fn read(dir: &Path) -> Result<Self> {
        let leaf = dir.join(LEAF_CERTIFICATE);
        ensure!(
            files::exists(&leaf)?,
            "{} is missing; only a broker of the farm can promote a CA, since hosts look for it nowhere else",
            leaf.display()
        );
        let list = dir.join(REVOCATIONS);
        let checked = if files::exists(&list)? { &list } else { &leaf };
        let open = untrusted_part(checked, &[0, geteuid().as_raw()]);
        if let Some(part) = open.map_err(cannot("read", checked))? {
            bail!(
                "other accounts than root can change {}; compare it with that of another host, and run: chown root {1} && \
                 chmod go-w {1}",
                checked.display(),
                part.display()
            );
        }
        let mut revocations = Revocations::read(dir)?;
        if let Some(line) = revocations.unclear_line() {
            bail!(
                "{} has a line that is not understood; update x2gobroker-ca, or correct it: {}",
                list.display(),
                printable(line)
            );
        }
        let own = CertificateFacts::of_file(&leaf)?.issuance;
        revocations.generation = revocations.generation.max(own.generation);
        Ok(Self {
            ca_host: ca_host(dir).trim_matches(['[', ']']).to_owned(),
            dir: dir.to_owned(),
            revocations,
            issuing_cas: read_certificates(&leaf)?.split_off(1),
            as_of: last_contact(dir),
        })
    }

    /// Returns where the CA of the farm answers, if it does.
    pub async fn find_running(&self, copy: &CaCopy, clock: &Clock) -> Result<Option<SocketAddr>> {
        let last = ca_address(&self.dir)?;
        let mut addresses = around_member(&self.dir, &last);
        // Its name may have gone with its host.
        addresses.extend(lookup_host(&last).await.into_iter().flatten());
        let roots = copy.certificates(ROOT_CERTIFICATE);
        let found = find_newest(addresses, &roots, self.revocations.generation, clock).await;
        Ok(found.map(|found| found.address))
    }

    /// Returns whether a certificate is of the host on which the CA has run.
    fn is_on_ca_host(&self, leaf: &IssuedLeaf) -> bool {
        leaf.address.is_some_and(|address| {
            address.to_string() == self.ca_host || leaf.node.as_str() == self.ca_host
        })
    }

    /// Fails if a CA signs that the copy lacks. Returns whether such a CA was only announced.
    fn check_rotation(&self, copy: &CaCopy, now: UnixTime) -> Result<bool> {
        let copied = copy.certificates(ISSUING_CERTIFICATE);
        let mut is_announced = false;
        for missing in self.issuing_cas.iter().filter(|ca| !copied.contains(ca)) {
            let begin = after(CertificateFacts::read(missing)?.not_before, BACK_DATING);
            ensure!(
                self.as_of.unwrap_or(now) < begin && self.issuing_cas.first() != Some(missing),
                "this copy lacks the key that signs the certificates of the farm, so it is older than a rotation, or of \
                 another farm; promote another spare, or restore a newer backup and add --restored"
            );
            is_announced = true;
        }
        Ok(is_announced)
    }
}

/// Creates the CA of the next generation in `dir`. It appears only when it is complete.
pub fn promote(copy: &CaCopy, known: &Knowledge, dir: &Path, clock: &Clock) -> Result<Promoted> {
    let now = clock.now();
    let cancels_rotation = known.check_rotation(copy, now)?;
    let draft = dir.with_extension("new");
    if files::exists(&draft)? {
        fs::remove_dir_all(&draft).map_err(cannot("remove", &draft))?;
    }
    copy.unpack(&draft)?;
    let mut authority = Authority::open(&draft, now)?;
    let founded = CertificateFacts::of_file(&draft.join(ROOT_CERTIFICATE))?.not_before;
    let excluded = catch_up(&mut authority, &known.revocations, founded);
    authority.generation = now
        .as_secs()
        .max(authority.published.generation.saturating_add(1));
    generation::write(&draft, authority.generation)?;
    authority.save()?;
    // The copy lacks the brokers that have joined since, and its other certificates may have expired long ago.
    roster::copy_listed(&known.dir, &draft)?;
    for leaf in authority
        .leaves
        .iter()
        .filter(|leaf| known.is_on_ca_host(leaf))
    {
        key_holders::note(&authority, &leaf.node, true)?;
    }

    let rename = |from: &Path, to: &Path| fs::rename(from, to).map_err(cannot("move", from));
    let has_files = fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some());
    let previous =
        has_files.then(|| dir.with_extension(format!("before-{}", authority.generation)));
    if let Some(previous) = &previous {
        // In a directory of root, so that a later user with the ID of the service can't read the key.
        files::make_directory(previous)?;
        rename(dir, &previous.join("ca"))?;
    }
    rename(&draft, dir)?;
    Ok(Promoted {
        excluded,
        cancels_rotation,
        previous,
    })
}

/// Applies what has happened since the copy. Returns the members whose leaves that revokes.
fn catch_up(
    authority: &mut Authority,
    current: &Revocations,
    founded: UnixTime,
) -> BTreeSet<String> {
    let copied = authority.published.clone();
    let merged = current
        .clone()
        .with_earlier(&copied)
        .with_exclusions_of_hosts();
    let is_new = |leaf: &IssuedLeaf| {
        let [before, now] =
            [&copied, &merged].map(|list| list.exclusions.of_member(&leaf.node, leaf.role));
        // Up to version 0.3.0, hosts kept the revocations of their previous farm.
        before < now.filter(|stamp| founded.as_secs() <= stamp.seconds)
    };
    let mut excluded = BTreeSet::new();
    for leaf in authority.leaves.iter_mut().filter(|leaf| !leaf.is_revoked) {
        if merged.contains(&leaf.serial) || is_new(leaf) {
            leaf.is_revoked = true;
            excluded.insert(format!("{} {}", leaf.role, leaf.node));
        }
    }
    let known = BTreeSet::from_iter(copied.exclusions.of_servers());
    for (node, exclusion) in merged
        .exclusions
        .of_servers()
        .filter(|entry| !known.contains(entry))
    {
        // The last line of a server tells whether it has left.
        let time = exclusion.stamp.time();
        authority.leaves.push(IssuedLeaf::unlisted_of_server(
            node,
            time,
            exclusion.has_left,
        ));
    }
    authority.published = merged;
    excluded
}
