//! Seeded histories of a farm whose CA is copied, lost and promoted. Calls take the place of the network, and
//! everything else is real: files, certificates, and the checks of both ends of a connection.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use fastrand::Rng;
use proto::v1::{CertificateRequest, JoinRequest, WatchRevocationsRequest};
use runtime::process::block_on;
use runtime::{Clock, DAY, LogLimit, ManualClock, after};
use tempfile::TempDir;
use tokio::sync::{Semaphore, watch};

use super::{CaService, Caller, request_of_absent};
use crate::ca::{
    CaCopy, IssueRequest, Knowledge, Superseded, TokenRequest, create_token, init_ca, issue,
    promote, revoke, rotate, write_member,
};
use crate::certificate::create::{new_key, signing_request};
use crate::contact::note_contact;
use crate::identity::{Identity, IdentityPublisher, load_identity, load_renewable_identity};
use crate::name::{FarmName, NodeName, Role};
use crate::renewal_schedule::RENEWABLE_FOR;
use crate::revocation::Revocations;
use crate::roster::store_listed;
use crate::tls::PeerIdentity;

/// Whoever has the key of a member, or had it.
#[derive(Clone, Debug)]
struct Holder {
    dir: PathBuf,
    node: NodeName,
    role: Role,
    is_excluded: bool,
}

struct Farm {
    here: TempDir,
    clock: Clock,
    hand: ManualClock,
    /// The last one is the CA of the farm. The others were lost, and can return.
    cas: Vec<PathBuf>,
    spare: String,
    /// The first one is the authservice on the host of the spare.
    holders: Vec<Holder>,
    departed: BTreeSet<NodeName>,
    /// The kinds of outcome so far.
    seen: BTreeSet<&'static str>,
}

impl Farm {
    fn new() -> Self {
        // In memory, since each file is synced.
        let here = tempfile::tempdir_in("/dev/shm")
            .or_else(|_| tempfile::tempdir())
            .unwrap();
        let (clock, hand) = Clock::manual(Clock::system().now());
        let first = here.path().join("ca-0");
        init_ca(&first, &FarmName::parse("office").unwrap(), &clock).unwrap();
        let mut farm = Self {
            here,
            clock,
            hand,
            cas: vec![first],
            spare: String::new(),
            holders: Vec::new(),
            departed: BTreeSet::new(),
            seen: BTreeSet::new(),
        };
        farm.copy();
        farm.join("broker2", Role::Auth);
        farm
    }

    fn ca(&self) -> &Path {
        self.cas.last().unwrap()
    }

    fn start(&self, dir: &Path) -> Result<CaService> {
        let own = IssueRequest {
            role: Role::Ca,
            node: NodeName::parse("service")?,
            validity: LIFE,
        };
        let own = issue(dir, &own, &dir.join("service"), &self.clock)?;
        Ok(CaService {
            dir: dir.to_owned(),
            clock: self.clock.clone(),
            identity: IdentityPublisher::new(load_identity(&own.directory, &self.clock)?).1,
            leaf_validity: LIFE,
            refusals: Arc::new(LogLimit::new(Duration::ZERO)),
            calls: Arc::new(Semaphore::new(1)),
            roster: watch::Sender::default(),
        })
    }

    fn service(&self) -> CaService {
        self.start(self.ca()).unwrap()
    }

    fn identity(&self, holder: &Holder) -> Result<Identity> {
        Ok(load_renewable_identity(&holder.dir, &self.clock)?)
    }

    /// What a handshake checks.
    fn accept(&self, us: &Identity, peer: &Identity) -> Result<PeerIdentity> {
        us.trusted_leaf(&peer.chain()[0], self.clock.now())?;
        Ok(PeerIdentity::of_verified(Some(peer.chain()), ADDRESS, us)?)
    }

    /// The holder does not check the service, like an intruder or version 0.3.0.
    fn call(&self, service: &CaService, holder: &Holder) -> Result<Caller> {
        let identity = self.identity(holder)?;
        let is_valid = self.clock.now() <= identity.not_after();
        let member = is_valid
            .then(|| self.accept(&service.identity.borrow(), &identity))
            .transpose()?;
        Ok(Caller {
            member,
            address: ADDRESS,
        })
    }

    fn renew(&self, service: &CaService, holder: &Holder) -> Result<()> {
        let (caller, key) = (self.call(service, holder)?, new_key()?);
        let issued = service.issue_next(&caller, &request_of_absent(service, &holder.dir, &key))?;
        Ok(write_member(&holder.dir, &issued.certificates[0], &key)?)
    }

    fn join(&mut self, node: &str, role: Role) {
        let node = NodeName::parse(node).unwrap();
        let token = TokenRequest {
            role,
            node: Some(node.clone()),
            reuses_names: false,
            uses: 1,
            validity: DAY,
            address: ADDRESS.to_string(),
        };
        let key = new_key().unwrap();
        let request = JoinRequest {
            secret: create_token(self.ca(), &token, &self.clock)
                .unwrap()
                .secret
                .to_vec(),
            node: node.to_string(),
            requests: vec![CertificateRequest {
                role: role.to_string(),
                csr: signing_request(&key).unwrap(),
            }],
        };
        let stranger = Caller {
            member: None,
            address: ADDRESS,
        };
        let issued = self.service().issue_first(&stranger, &request).unwrap();
        let dir = self.here.path().join(self.holders.len().to_string());
        runtime::files::make_directory(&dir).unwrap();
        write_member(&dir, &issued.certificates[0], &key).unwrap();
        self.exclude(&node, Some(role));
        self.departed
            .retain(|name| *name != node || role != Role::Agent);
        self.holders.push(Holder {
            dir,
            node,
            role,
            is_excluded: false,
        });
    }

    fn exclude(&mut self, node: &NodeName, role: Option<Role>) {
        for holder in &mut self.holders {
            holder.is_excluded |=
                holder.node == *node && role.is_none_or(|role| role == holder.role);
        }
    }

    fn leave(&mut self, holder: &Holder) {
        let service = self.service();
        if self
            .call(&service, holder)
            .and_then(|caller| service.give_up(&caller))
            .is_ok()
        {
            assert!(!holder.is_excluded, "{holder:?}");
            self.exclude(&holder.node, Some(holder.role));
            if holder.role == Role::Agent {
                self.departed.insert(holder.node.clone());
            }
        }
    }

    fn copy(&mut self) {
        self.spare = CaCopy::of_directory(self.ca()).unwrap().to_text();
    }

    /// Does what `x2gobroker-renew` does on the host of the spare.
    fn follow(&self) {
        let (service, own) = (self.service(), &self.holders[0]);
        self.renew(&service, own).unwrap();
        let caller = self.call(&service, own).unwrap();
        let list = service
            .revocation_list(&caller, &WatchRevocationsRequest::default())
            .unwrap();
        let stored = Revocations::read(&own.dir).unwrap();
        Revocations::from_iter(list.serials)
            .with_earlier(&stored)
            .write(&own.dir)
            .unwrap();
        note_contact(&own.dir, self.clock.now()).unwrap();
    }

    /// Loses the CA, and promotes the spare after some time.
    fn promote(&mut self, outage: Duration) {
        self.follow();
        self.hand.advance(outage);
        let known = Knowledge::read(&self.holders[0].dir).unwrap();
        let dir = self.here.path().join(format!("ca-{}", self.cas.len()));
        match promote(
            &CaCopy::parse(&self.spare).unwrap(),
            &known,
            &dir,
            &self.clock,
        ) {
            Ok(_) => self.cas.push(dir),
            Err(error) => {
                assert!(
                    error.to_string().contains("older than a rotation"),
                    "{error:#}"
                );
                self.seen.insert("outdated spare");
            }
        }
        self.copy();
        let authority = self.service().open().unwrap();
        assert_eq!(
            BTreeSet::from_iter(authority.departed().map(|leaf| leaf.node.clone())),
            self.departed
        );
    }

    /// A lost CA returns, knows nothing of the promotion, and renews whatever it likes for those who are excluded.
    fn bring_back(&mut self, dir: &Path) {
        let Ok(old) = self.start(dir) else { return };
        self.follow();
        let own = self.holders[0].clone();
        self.accept(&self.identity(&own).unwrap(), &old.identity.borrow())
            .unwrap_err();
        for holder in self.holders.iter().filter(|holder| holder.is_excluded) {
            if self.renew(&old, holder).is_ok() {
                self.seen.insert("renewal at the old CA");
            }
        }
        // After a rotation, it can't verify the caller.
        if self.renew(&old, &own).unwrap_err().is::<Superseded>() {
            assert!(self.start(dir).unwrap_err().is::<Superseded>());
            self.seen.insert("old CA stops");
        }
    }

    /// Lets a holder try to renew, and to call another member.
    fn check(&mut self, holder: &Holder) -> Result<()> {
        let Ok(identity) = self.identity(holder) else {
            let end = crate::certificate_end(&holder.dir).unwrap();
            ensure!(after(end, RENEWABLE_FOR) < self.clock.now());
            return Ok(());
        };
        let service = self.service();
        let has_expired = identity.not_after() < self.clock.now();
        let is_listed =
            fs::read_to_string(self.ca().join("issued.log"))?.contains(identity.serial());
        if holder.is_excluded {
            self.follow();
            ensure!(
                self.accept(&self.identity(&self.holders[0])?, &identity)
                    .is_err(),
                "a member accepts it"
            );
            ensure!(self.renew(&service, holder).is_err(), "it is in again");
            self.seen
                .extend((has_expired && !is_listed).then_some("expired and unlisted stays out"));
        } else if service
            .identity
            .borrow()
            .chain()
            .contains(&identity.chain()[1])
        {
            self.renew(&service, holder)?;
            self.seen
                .extend((has_expired && !is_listed).then_some("expired and unlisted renews"));
        } else {
            // It was off for a whole rotation.
            ensure!(has_expired && self.renew(&service, holder).is_err());
        }
        Ok(())
    }

    fn step(&mut self, random: &mut Rng) -> Result<()> {
        let node = format!("s{}", random.u8(1..=4));
        let holder = random.choice(&self.holders).unwrap().clone();
        let days = DAY * random.choice([0, 1, 9, 32]).unwrap();
        let action = random.u8(0..24);
        println!("{action}: {node}, {days:?}, {holder:?}");
        match action {
            0..=5 => self.join(
                &node,
                random
                    .choice([Role::Agent, Role::Agent, Role::Broker])
                    .unwrap(),
            ),
            6..=11 => self.check(&holder)?,
            12 => {
                let node = NodeName::parse(&node)?;
                revoke(self.ca(), &node, true, &self.clock)?;
                self.exclude(&node, None);
            }
            // The host of the spare stays.
            13 | 14 if holder.node == self.holders[0].node => {}
            13 | 14 => self.leave(&holder),
            15 if random.bool() => {
                // The host of the spare is never off for a whole rotation, after which it would need a token.
                self.follow();
                rotate(self.ca(), &self.clock)?;
            }
            16 => self.copy(),
            17 | 18 => self.promote(days),
            19 if self.cas.len() > 1 => {
                self.bring_back(&self.cas[random.usize(..self.cas.len() - 1)].clone());
            }
            _ => {
                self.follow();
                self.hand.advance(days);
            }
        }
        Ok(())
    }
}

#[test]
fn excluded_hosts_stay_out_and_all_others_renew_whatever_happens_to_the_ca() {
    let n_seeds = std::env::var("X2GOBROKER_SEEDS").map_or(30, |number| number.parse().unwrap());
    let mut seen = BTreeSet::new();
    for seed in 0..n_seeds.max(30) {
        println!("seed {seed}");
        let (mut farm, mut random) = (Farm::new(), Rng::with_seed(seed));
        for _ in 0..40 {
            farm.step(&mut random).unwrap();
        }
        for holder in farm.holders.clone() {
            farm.check(&holder)
                .unwrap_or_else(|error| panic!("{holder:?}: {error:#}"));
        }
        seen.append(&mut farm.seen);
    }
    assert_eq!(seen.len(), 5, "some outcome has never occurred: {seen:?}");
}

#[test]
fn certificate_that_was_issued_by_hand_after_the_copy_is_not_renewed() {
    let mut farm = Farm::new();
    let guest = Holder {
        dir: farm.here.path().join("guest"),
        node: NodeName::parse("guest").unwrap(),
        role: Role::Agent,
        is_excluded: false,
    };
    issue(
        farm.ca(),
        &IssueRequest::new(guest.role, guest.node.clone()),
        &guest.dir,
        &farm.clock,
    )
    .unwrap();
    farm.promote(DAY);
    let refused = farm.renew(&farm.service(), &guest).unwrap_err();
    assert!(refused.to_string().contains("by hand"), "{refused}");
}

#[test]
fn broker_that_the_spare_lacks_stays_listed_until_it_is_revoked_or_cannot_renew() {
    let mut farm = Farm::new();
    farm.join("absent", Role::Broker);
    farm.join("stolen", Role::Broker);
    let list = |farm: &Farm| super::super::brokers(&farm.service().open().unwrap());
    let (brokers, ca) = (list(&farm), ADDRESS.to_string());
    block_on(store_listed(&farm.holders[0].dir, &brokers, &ca)).unwrap();
    farm.promote(DAY);
    assert_eq!(list(&farm), brokers);

    let stolen = NodeName::parse("stolen").unwrap();
    revoke(farm.ca(), &stolen, true, &farm.clock).unwrap();
    assert_eq!(list(&farm), brokers[..1]);
    farm.hand.advance(3 * RENEWABLE_FOR);
    assert_eq!(list(&farm), []);
}

#[test]
fn damaged_copy_or_list_is_not_promoted() {
    let farm = Farm::new();
    for (cut, _) in farm.spare.match_indices("-----BEGIN") {
        CaCopy::parse(&farm.spare[..cut]).unwrap_err();
    }
    CaCopy::parse(&farm.spare.replace("issuing.key", "../issuing.key")).unwrap_err();
    CaCopy::parse(&format!("Welcome!\n{}", farm.spare)).unwrap();
    let dir = &farm.holders[0].dir;
    for (list, mode, expected) in [
        ("excluded agent s1 0@", 0o644, "not understood"),
        ("", 0o666, "can change"),
    ] {
        runtime::files::write_file(&dir.join("revoked"), list, mode).unwrap();
        let refused = Knowledge::read(dir).err().unwrap().to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}

const LIFE: Duration = Duration::from_secs(30 * DAY.as_secs());
const ADDRESS: SocketAddr = SocketAddr::new(
    std::net::IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1)),
    1,
);
