//! A CA that is open for changes: it signs leaves, and lists them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use proto::v1::IssuedCertificate;
use rcgen::{Issuer, KeyPair, PublicKeyData};
use runtime::after;
use runtime::files::{self, FileError};
use rustls_pki_types::UnixTime;

use super::generation;
use super::issued::{IssuedLeaf, REVOKED};
use super::lines::{List, MAX_ISSUED_BYTES, write_lines};
use super::trusted::TrustedCas;
use crate::certificate::Issuance;
use crate::certificate::create::{serial_of, sign_leaf};
use crate::name::{NodeName, Role, Subject};
use crate::renewal_schedule::RENEWABLE_FOR;
use crate::revocation::{Exclusion, Revocations, Stamp, host_entry};
use crate::roster::listed_brokers;
use crate::store::{self, ISSUING_CERTIFICATE, ISSUING_KEY, KeyAccess};

pub(super) use super::trusted::DEFAULT_LEAF_VALIDITY;

/// The contents of a new leaf certificate.
#[derive(Debug, Clone)]
pub struct IssueRequest {
    /// The role of the member.
    pub role: Role,
    /// The host name of the member.
    pub node: NodeName,
    /// How long the leaf is valid. Limited by the end of the issuing CA's validity.
    pub validity: Duration,
}

/// The CAs of a farm, with the key to sign, and all that they have issued. Other processes and tasks
/// wait until it is dropped, so that each change of the files in its directory is complete.
pub(crate) struct Authority {
    pub(super) dir: PathBuf,
    pub(super) now: UnixTime,
    pub(super) cas: TrustedCas,
    issuer: Issuer<'static, KeyPair>,
    /// Leaves that have not expired, and the last ones of each member, oldest first.
    pub(super) leaves: Vec<IssuedLeaf>,
    /// Lines of the list that are not understood. They may revoke certificates.
    pub(super) unclear: Vec<String>,
    pub(super) generation: u64,
    /// What members have been told, also about leaves that are not in the list.
    pub(super) published: Revocations,
    _lock: File,
}

/// Why a host loses its leaves.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    Revoked,
    Replaced(Role),
    Left(Role),
}

impl IssueRequest {
    /// Requests a leaf for `node` that is valid for the default of 90 days.
    pub fn new(role: Role, node: NodeName) -> Self {
        Self {
            role,
            node,
            validity: DEFAULT_LEAF_VALIDITY,
        }
    }
}

impl Authority {
    /// Loads the CAs in `dir`.
    pub(crate) fn open(dir: &Path, now: UnixTime) -> Result<Self> {
        ensure!(
            files::exists(&dir.join(ISSUING_CERTIFICATE))?,
            "{dir} holds no CA ({ISSUING_CERTIFICATE} is missing); create one with: x2gobroker-ca \
             init --farm NAME --dir {dir}",
            dir = dir.display()
        );
        let lock = store::lock(dir)?;
        let generation = generation::of_active(dir)?;
        let cas = TrustedCas::read(dir, now)?;
        let signing = &cas.signing;
        let mut keys = store::read_keys(&signing.dir.join(ISSUING_KEY), KeyAccess::ForRoot)?;
        // `read_keys` returns at least one.
        let key = KeyPair::try_from(&keys.swap_remove(0))?;
        let issuer = Issuer::from_ca_cert_pem(&signing.issuing, key)?;
        let issued = List::read(&dir.join(ISSUED))?;
        let mut authority = Self {
            dir: dir.to_owned(),
            now,
            issuer,
            cas,
            leaves: without_old(issued.entries, now),
            unclear: issued.unclear,
            generation,
            published: Revocations::read(&dir.join(SERVICE))?,
            _lock: lock,
        };
        authority.published = authority.revocations().with_exclusions_of_hosts();
        Ok(authority)
    }

    /// The leaves that members can use: neither expired nor revoked.
    pub(super) fn usable(&self) -> impl Iterator<Item = &IssuedLeaf> {
        let is_usable = |leaf: &&IssuedLeaf| !leaf.is_revoked && self.now <= leaf.not_after;
        self.leaves.iter().filter(is_usable)
    }

    /// Returns the last certificates of the X2Go servers that have left the farm, and have not joined again.
    pub(super) fn departed(&self) -> impl Iterator<Item = &IssuedLeaf> {
        let is_of_agent =
            |leaf: &&IssuedLeaf| leaf.role == Role::Agent && !leaf.is_host_revocation();
        let of_agents = self.leaves.iter().filter(is_of_agent);
        let last: BTreeMap<_, _> = of_agents.map(|leaf| (&leaf.node, leaf)).collect();
        last.into_values().filter(|leaf| leaf.has_left)
    }

    /// Returns the last address of each broker that is not revoked. Of this CA's certificates, only those that `counts` accepts.
    pub(super) fn broker_addresses(
        &self,
        counts: impl Fn(&IssuedLeaf) -> bool,
    ) -> BTreeMap<NodeName, IpAddr> {
        let certified = self
            .leaves
            .iter()
            .filter(|leaf| leaf.role == Role::Broker && !leaf.is_revoked && counts(leaf))
            .filter_map(|leaf| Some((leaf.node.clone(), leaf.address?)));
        self.inherited_brokers().chain(certified).collect()
    }

    /// Returns the brokers that the CA before a promotion has last listed, for as long as they may come back.
    fn inherited_brokers(&self) -> impl Iterator<Item = (NodeName, IpAddr)> {
        let promoted = UnixTime::since_unix_epoch(Duration::from_secs(self.generation));
        let may_renew = self.now <= after(promoted, DEFAULT_LEAF_VALIDITY + RENEWABLE_FOR);
        let listed = listed_brokers(&self.dir).into_iter();
        listed
            .filter_map(|broker| Some((broker.node?, broker.address)))
            .filter(move |(node, _)| {
                let excluded = self.published.exclusions.of_member(node, Role::Broker);
                may_renew && excluded.is_none_or(|stamp| stamp.generation < self.generation)
            })
    }

    /// Returns the hosts that were revoked as a whole, and are no X2Go servers since, each with the time.
    pub(super) fn revoked_hosts(&self) -> impl Iterator<Item = (&NodeName, UnixTime)> {
        let servers = self
            .leaves
            .iter()
            .filter(|leaf| leaf.role == Role::Agent && !leaf.is_revoked);
        let servers: BTreeSet<_> = servers.map(|leaf| &leaf.node).collect();
        self.published
            .exclusions
            .of_whole_hosts()
            .filter(move |(node, _)| !servers.contains(node))
            .map(|(node, stamp)| (node, stamp.time()))
    }

    /// Returns the last address of each X2Go server whose certificates are revoked. Leaves out an address that a member uses,
    /// since that is of a router, or has a new owner.
    pub(super) fn revoked_addresses(&self) -> BTreeMap<&NodeName, IpAddr> {
        let in_use = BTreeSet::from_iter(self.usable().filter_map(|leaf| leaf.address));
        let revoked = self
            .leaves
            .iter()
            .filter(|leaf| leaf.role == Role::Agent && leaf.is_revoked);
        let mut last =
            BTreeMap::from_iter(revoked.filter_map(|leaf| Some((&leaf.node, leaf.address?))));
        last.retain(|_, address| !address.is_loopback() && !in_use.contains(address));
        last
    }

    /// Returns the list for members, also with the revocations in lines that are not understood.
    pub(super) fn revocations(&self) -> Revocations {
        let mut serials = Vec::new();
        for leaf in &self.leaves {
            if leaf.is_host_revocation() {
                serials.push(host_entry(&leaf.node, leaf.not_after));
            } else if leaf.is_revoked {
                serials.push(leaf.serial.clone());
            }
        }
        for line in &self.unclear {
            if line.contains(REVOKED) {
                serials.extend(serial_in(line).map(str::to_owned));
            }
        }
        // If the clock was fast for some time, revoked leaves are missing in `leaves`.
        let mut list = Revocations::from_iter(serials).with_earlier(&self.published);
        list.generation = self.generation;
        list
    }

    /// Returns whether a line that is not understood is about this certificate.
    pub(super) fn is_unclear(&self, serial: &str) -> bool {
        self.unclear
            .iter()
            .any(|line| serial_in(line) == Some(serial))
    }

    /// Revokes a certificate in a line that is not understood, so that all members learn it. The revocation
    /// of its host has missed the line if the name of the host is damaged there.
    pub(super) fn revoke_unclear(&mut self, serial: &str) -> Result<(), FileError> {
        let mut has_changed = false;
        for line in &mut self.unclear {
            if serial_in(line) == Some(serial) && !line.contains(REVOKED) {
                line.push_str(&format!(" {REVOKED}"));
                has_changed = true;
            }
        }
        if has_changed { self.save() } else { Ok(()) }
    }

    /// Revokes all leaves that a host has got so far, also unlisted ones. Returns the listed ones.
    pub(super) fn exclude(&mut self, node: &NodeName, cause: Cause) -> Vec<IssuedLeaf> {
        let (role, has_left) = match cause {
            Cause::Revoked => (None, false),
            Cause::Replaced(role) => (Some(role), false),
            Cause::Left(role) => (Some(role), true),
        };
        self.leaves
            .retain(|leaf| !(leaf.is_host_revocation() && leaf.node == *node));
        let mut revoked = Vec::new();
        for leaf in &mut self.leaves {
            // The node of the CA service is `service`, which can also be the name of a host.
            if leaf.node == *node && role.map_or(leaf.role != Role::Ca, |role| leaf.role == role) {
                leaf.is_revoked = true;
                leaf.has_left |= has_left;
                revoked.push(leaf.clone());
            }
        }
        self.leaves
            .push(IssuedLeaf::host_revocation(node, self.now));
        let stamp = Stamp {
            generation: self.generation,
            seconds: self.after_exclusions(node).as_secs(),
        };
        self.published
            .exclusions
            .add(node, role, Exclusion { stamp, has_left });
        revoked
    }

    /// Returns the time for the next leaf or exclusion of a host. Their order must be clear, although
    /// certificates have only whole seconds.
    fn after_exclusions(&self, node: &NodeName) -> UnixTime {
        let exclusions = self.published.exclusions.of_host(node);
        let next = exclusions
            .map(|(_, stamp)| stamp.seconds.saturating_add(1))
            .max();
        self.now.max(UnixTime::since_unix_epoch(Duration::from_secs(
            next.unwrap_or_default(),
        )))
    }

    pub(super) fn subject(&self, request: &IssueRequest) -> Subject {
        Subject {
            farm: self.cas.signing.farm.clone(),
            role: request.role,
            node: request.node.clone(),
        }
    }

    /// Signs a leaf for `key`, and adds it to the list. `address` is that of the host. Returns the entry of
    /// the list, and what the member gets.
    pub(super) fn certify(
        &mut self,
        request: &IssueRequest,
        key: &impl PublicKeyData,
        address: Option<IpAddr>,
    ) -> Result<(IssuedLeaf, IssuedCertificate)> {
        let subject = self.subject(request);
        let not_after = after(self.now, request.validity).min(self.cas.leaf_limit());
        let serial = serial_of(key);
        // The service must be able to start, so that members learn of revocations.
        ensure!(
            subject.role == Role::Ca || !self.is_full(),
            "{ISSUED} has reached its limit of {} MB; certificates leave it some time after they expire",
            MAX_ISSUED_BYTES >> 20
        );
        // The serial number belongs to the key, which a repeated request has again. So the certificates for a
        // key share a line of the list, which must stay until the last of them expires.
        let mut last_end = not_after;
        ensure!(!self.is_unclear(&serial), KNOWN_KEY);
        for known in self.leaves.iter().filter(|known| known.serial == serial) {
            ensure!(
                !known.is_revoked && known.role == subject.role && known.node == subject.node,
                KNOWN_KEY
            );
            last_end = last_end.max(known.not_after);
        }
        let roots: String = self.cas.all().map(|ca| ca.root.as_str()).collect();
        let issuance = Issuance {
            generation: self.generation,
            is_by_hand: address.is_none() && subject.role != Role::Ca,
        };
        let begin = self
            .after_exclusions(&subject.node)
            .min(after(self.now, MAX_DELAY));
        let mut chain = sign_leaf(&self.issuer, &subject, issuance, key, begin, not_after)?;
        chain.extend(self.cas.all().map(|ca| ca.issuing.as_str()));
        if subject.role == Role::Ca {
            // New hosts know only the hash of the root.
            chain.push_str(&roots);
        }
        let leaf = IssuedLeaf {
            serial,
            role: subject.role,
            node: subject.node,
            not_after: last_end,
            address,
            is_revoked: false,
            is_by_hand: issuance.is_by_hand,
            has_left: false,
            others: Vec::new(),
        };
        // The CA service uses only its last leaf. Its restarts must not fill the list.
        let is_replaced = |known: &IssuedLeaf| {
            known.serial == leaf.serial || (known.role == Role::Ca && leaf.role == Role::Ca)
        };
        self.leaves.retain(|known| !is_replaced(known));
        self.leaves.push(leaf.clone());
        // Stored before it is handed out, so that every existing leaf is in the list.
        self.save()?;
        Ok((leaf, IssuedCertificate { chain, roots }))
    }

    fn is_full(&self) -> bool {
        let lines = self.leaves.iter().map(|leaf| leaf.to_string().len() + 1);
        let file = self.dir.join(ISSUED).metadata();
        // The file also has leaves that were dropped since it was read.
        file.is_ok_and(|file| file.len() >= MAX_ISSUED_BYTES as u64)
            && lines.sum::<usize>() >= MAX_ISSUED_BYTES
    }

    /// Stores the list of leaves, and that of revoked ones, which the service sends to all members.
    pub(super) fn save(&self) -> Result<(), FileError> {
        write_lines(&self.dir.join(ISSUED), &self.leaves, &self.unclear)?;
        let service = self.dir.join(SERVICE);
        let revoked = self.revocations();
        if revoked != Revocations::read(&service)? {
            files::make_directory(&service)?;
            revoked.write(&service)?;
        }
        Ok(())
    }
}

/// Removes expired leaves that are no longer needed. The last two of each member stay: an absent host has
/// the last one, or the one before if an answer was lost. So a clock that is far ahead for some time loses no
/// member.
fn without_old(leaves: Vec<IssuedLeaf>, now: UnixTime) -> Vec<IssuedLeaf> {
    let mut n_by_member: HashMap<_, usize> = HashMap::new();
    let mut n_expired = 0;
    let mut kept = Vec::new();
    // The newest first.
    for leaf in leaves.into_iter().rev() {
        let member = (leaf.role, leaf.node.clone(), leaf.is_host_revocation());
        let n_of_member = n_by_member.entry(member).or_default();
        *n_of_member += 1;
        if leaf.not_after < now {
            n_expired += 1;
            if *n_of_member > 2 || n_expired > MAX_EXPIRED {
                continue;
            }
        }
        kept.push(leaf);
    }
    kept.reverse();
    kept
}

/// Returns the first word of a line.
fn serial_in(line: &str) -> Option<&str> {
    line.split_whitespace().next()
}

/// Far less than leaves are backdated, so that each is valid at once.
const MAX_DELAY: Duration = Duration::from_secs(30);
const KNOWN_KEY: &str =
    "the key is that of another member or of a revoked certificate; create a new key";
/// Expired leaves that stay in the list. Each takes about 80 bytes.
const MAX_EXPIRED: usize = 10_000;
/// The list of issued leaves.
pub(super) const ISSUED: &str = "issued.log";
/// The directory with the certificate of the CA service, in the directory of the CA. Also the node in
/// the certificate, so that the CA can move to another host.
pub(super) const SERVICE: &str = "service";
