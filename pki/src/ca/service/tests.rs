mod promotions;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use proto::v1::{
    CertificateRequest, IssuedCertificate, JoinRequest, RenewRequest, WatchRevocationsRequest,
};
use rcgen::KeyPair;
use runtime::{Clock, DAY, LogLimit, after};
use rustls_pki_types::UnixTime;
use tempfile::TempDir;
use tokio::sync::{Semaphore, watch};

use super::{Authority, CaService, Caller, MAX_LEAVES};
use crate::ca::{
    IssueRequest, Issued, TokenRequest, absent_members, create_token, init_ca, issue, members,
    release, revoke, write_member,
};
use crate::certificate::Issuance;
use crate::certificate::create::{new_key, signing_request};
use crate::identity::{IdentityPublisher, load_identity, load_renewable_identity};
use crate::name::{FarmName, NodeName, Role};
use crate::roster::{Departure, departed_servers, store_departed};
use crate::signature::RENEWAL;
use crate::store::REVOCATIONS;
use crate::tls::PeerIdentity;

/// A CA service with the member s1, as released versions list it.
fn service() -> (TempDir, CaService, Issued) {
    let (here, service, s1) = service_by_hand();
    forget_marks(&service);
    (here, service, s1)
}

fn forget_marks(service: &CaService) {
    let log = service.dir.join("issued.log");
    fs::write(
        &log,
        fs::read_to_string(&log).unwrap().replace(" by-hand", ""),
    )
    .unwrap();
}

/// A CA service with the member s1, whose certificate was issued by hand.
fn service_by_hand() -> (TempDir, CaService, Issued) {
    let here = tempfile::tempdir().unwrap();
    let dir = here.path().join("ca");
    let clock = Clock::system();
    init_ca(&dir, &FarmName::parse("office").unwrap(), &clock).unwrap();
    let issue = |role, node: &str, name: &str| {
        let request = IssueRequest::new(role, NodeName::parse(node).unwrap());
        issue(&dir, &request, &here.path().join(name), &clock).unwrap()
    };
    let own = issue(Role::Ca, "service", "own");
    let s1 = issue(Role::Agent, "s1", "s1");
    let identity = load_identity(&own.directory, &clock).unwrap();
    let service = CaService {
        identity: IdentityPublisher::new(identity).1,
        leaf_validity: Duration::from_secs(3600),
        refusals: Arc::new(LogLimit::new(Duration::ZERO)),
        calls: Arc::new(Semaphore::new(1)),
        roster: watch::Sender::default(),
        dir,
        clock,
    };
    (here, service, s1)
}

/// Renews over an open connection of the member with the certificate `serial`.
fn renew(service: &CaService, member: &Issued, serial: &str) -> anyhow::Result<()> {
    let request = RenewRequest {
        csr: signing_request(&new_key().unwrap()).unwrap(),
        ..RenewRequest::default()
    };
    let issued = service.issue_next(&caller(service, member, serial), &request);
    issued.map(|issued| assert_eq!(issued.certificates.len(), 1))
}

fn caller(service: &CaService, member: &Issued, serial: &str) -> Caller {
    let address = SocketAddr::from(([192, 0, 2, 1], 1));
    let now = service.clock.since_epoch();
    let yesterday = UnixTime::since_unix_epoch(now - DAY);
    let member = PeerIdentity {
        subject: member.subject.clone(),
        serial: serial.to_owned(),
        not_before: yesterday,
        issuance: Issuance::default(),
        not_after: member.not_after,
        address,
    };
    let member = Some(member);
    Caller { member, address }
}

/// The request of a host whose certificate in `dir` has expired, with this new key.
fn request_of_absent(service: &CaService, dir: &Path, key: &KeyPair) -> RenewRequest {
    let identity = load_renewable_identity(dir, &service.clock).unwrap();
    let csr = signing_request(key).unwrap();
    RenewRequest {
        signature: identity.sign(RENEWAL, &csr).unwrap().to_vec(),
        expired: identity.chain()[0].to_vec(),
        csr,
    }
}

fn renew_absent(service: &CaService, request: &RenewRequest) -> Result<IssuedCertificate, String> {
    let address = SocketAddr::from(([192, 0, 2, 1], 1));
    let caller = Caller {
        member: None,
        address,
    };
    let issued = service.issue_next(&caller, request);
    issued
        .map(|mut issued| issued.certificates.remove(0))
        .map_err(|error| format!("{error:#}"))
}

#[test]
fn brokers_learn_the_address_of_a_revoked_server_unless_a_member_has_it() {
    let (here, service, s1) = service();
    let dir = &service.dir;
    let clock = &service.clock;
    renew(&service, &s1, &s1.serial).unwrap();
    revoke(dir, &s1.subject.node, false, clock).unwrap();
    let as_told = || {
        let authority = service.open().unwrap();
        service.publish(&authority);
        authority.revocations().write(here.path()).unwrap();
        store_departed(here.path(), &service.roster.borrow()).unwrap();
        departed_servers(here.path()).unwrap()["s1"]
    };
    assert_eq!(as_told(), Departure::Revoked(Some([192, 0, 2, 1].into())));
    let request = IssueRequest::new(Role::Agent, NodeName::parse("s2").unwrap());
    let s2 = issue(dir, &request, &here.path().join("s2"), clock).unwrap();
    forget_marks(&service);
    renew(&service, &s2, &s2.serial).unwrap();
    assert_eq!(as_told(), Departure::Revoked(None));
}

#[test]
fn absent_host_gets_its_next_certificate_for_90_days() {
    let (_here, mut service, s1) = service();
    let (clock, hand) = Clock::manual(service.clock.now());
    service.clock = clock;
    // The certificate is valid for 90 days.
    hand.advance(DAY * 170);
    let (next, dir) = (new_key().unwrap(), &s1.directory);
    let request = request_of_absent(&service, dir, &next);
    renew_absent(&service, &request).unwrap();
    // The answer was lost.
    let issued = renew_absent(&service, &request).unwrap();
    // A copy of the old key is now useless.
    let late = request_of_absent(&service, dir, &new_key().unwrap());
    let refused = renew_absent(&service, &late).unwrap_err();
    assert!(refused.contains("was revoked or replaced"), "{refused}");
    write_member(dir, &issued, &next).unwrap();
    load_identity(dir, &service.clock).unwrap();

    hand.advance(DAY * 91);
    let refused = renew_absent(&service, &request).unwrap_err();
    assert!(refused.contains("more than 90 days ago"), "{refused}");
}

#[test]
fn absent_host_must_have_its_key_and_must_not_be_revoked() {
    let (_here, mut service, s1) = service();
    let (clock, hand) = Clock::manual(service.clock.now());
    service.clock = clock;
    hand.advance(DAY * 100);
    let good = request_of_absent(&service, &s1.directory, &new_key().unwrap());
    let other = signing_request(&new_key().unwrap()).unwrap();
    for (request, expected) in [
        (
            RenewRequest {
                csr: other,
                ..good.clone()
            },
            "the signature is wrong",
        ),
        (
            RenewRequest {
                expired: vec![],
                ..good.clone()
            },
            "only members",
        ),
    ] {
        let refused = renew_absent(&service, &request).unwrap_err();
        assert!(refused.contains(expected), "{refused}");
    }
    revoke(&service.dir, &s1.subject.node, false, &service.clock).unwrap();
    let refused = renew_absent(&service, &good).unwrap_err();
    assert!(refused.contains("was revoked or replaced"), "{refused}");
}

#[test]
fn revoked_member_gets_no_certificate_over_an_open_connection() {
    let (_here, service, s1) = service();
    renew(&service, &s1, &s1.serial).unwrap();
    revoke(&service.dir, &s1.subject.node, false, &service.clock).unwrap();
    let refused = renew(&service, &s1, &s1.serial).unwrap_err();
    assert!(refused.to_string().contains("was revoked"), "{refused}");
    let members = members(&service.dir, &service.clock).unwrap();
    assert!(members.is_empty(), "{members:?}");
}

#[test]
fn certificates_that_are_missing_in_a_restored_log_can_be_revoked() {
    let (_here, service, s1) = service();
    renew(&service, &s1, "4001").unwrap();
    let revoked = revoke(&service.dir, &s1.subject.node, false, &service.clock)
        .unwrap()
        .leaves;
    assert!(revoked.iter().any(|leaf| leaf.serial == "4001"));
    // Another one, which the host did not use before its revocation.
    let refused = renew(&service, &s1, "4002").unwrap_err();
    assert!(refused.to_string().contains("was revoked"), "{refused}");
    let list = fs::read_to_string(service.dir.join("service/revoked")).unwrap();
    assert!(list.contains("4001\n") && list.contains("4002\n"), "{list}");
}

#[test]
fn host_that_is_missing_in_a_restored_log_can_be_revoked() {
    let (_here, mut service, mut s2) = service();
    s2.subject.node = NodeName::parse("s2").unwrap();
    let (dir, clock) = (service.dir.clone(), service.clock.clone());
    let revoke = |unknown| revoke(&dir, &s2.subject.node, unknown, &clock);
    let refused = revoke(false).unwrap_err().to_string();
    assert!(refused.contains("s2 has no valid certificate"), "{refused}");
    assert!(revoke(true).unwrap().leaves.is_empty());
    let refused = renew(&service, &s2, "4001").unwrap_err();
    assert!(refused.to_string().contains("was revoked"), "{refused}");
    // After the host has joined again, a restored list lacks its new certificate.
    let (clock, hand) = Clock::manual(service.clock.now());
    hand.advance(DAY * 2);
    service.clock = clock;
    renew(&service, &s2, "4002").unwrap();
}

#[test]
fn members_learn_the_revocation_of_a_host_whose_name_is_damaged_in_the_log() {
    let (_here, service, s1) = service();
    let log = service.dir.join("issued.log");
    let lines = fs::read_to_string(&log).unwrap();
    fs::write(&log, lines.replace(" s1 ", " s1\u{fffd} ")).unwrap();
    let list = service.dir.join("service/revoked");
    renew(&service, &s1, &s1.serial).unwrap_err();
    assert!(!list.exists(), "the host is not revoked");
    revoke(&service.dir, &s1.subject.node, true, &service.clock).unwrap();
    renew(&service, &s1, &s1.serial).unwrap_err();
    assert_eq!(serials(&fs::read_to_string(list).unwrap()), [&s1.serial]);
}

#[test]
fn fast_clock_of_the_ca_loses_no_member() {
    let (here, service, s1) = service();
    let (clock, hand) = Clock::manual(service.clock.now());
    hand.advance(DAY * 365);
    let other = IssueRequest::new(Role::Agent, NodeName::parse("s2").unwrap());
    issue(&service.dir, &other, &here.path().join("s2"), &clock).unwrap();
    let members = members(&service.dir, &service.clock).unwrap();
    assert!(members.iter().any(|leaf| leaf.serial == s1.serial));
}

#[test]
fn revocations_survive_a_clock_that_was_fast() {
    let (here, service, s1) = service();
    revoke(&service.dir, &s1.subject.node, false, &service.clock).unwrap();
    let (clock, hand) = Clock::manual(service.clock.now());
    hand.advance(DAY * 365);
    let other = IssueRequest::new(Role::Agent, NodeName::parse("s2").unwrap());
    issue(&service.dir, &other, &here.path().join("s2"), &clock).unwrap();
    let list = fs::read_to_string(service.dir.join("service/revoked")).unwrap();
    assert_eq!(serials(&list), [&s1.serial]);
}

#[test]
fn certificates_for_a_known_key_do_not_hide_earlier_ones() {
    let (_here, service, s1) = service();
    let key = new_key().unwrap();
    let certify = |node: &str, days: u32| {
        let mut request = IssueRequest::new(Role::Agent, NodeName::parse(node).unwrap());
        request.validity = DAY * days;
        let mut authority = service.open().unwrap();
        let certified = authority.certify(&request, &key, None);
        certified.map(|(leaf, _)| leaf.not_after)
    };
    let end = certify("s1", 90).unwrap();
    assert_eq!(certify("s1", 1).unwrap(), end);
    let refused = |node| certify(node, 90).unwrap_err().to_string();
    assert!(refused("s2").starts_with("the key is that of"));
    revoke(&service.dir, &s1.subject.node, false, &service.clock).unwrap();
    assert!(refused("s1").starts_with("the key is that of"));
}

#[test]
fn member_can_not_fill_the_log() {
    let (_here, service, s1) = service();
    let log = service.dir.join("issued.log");
    let lines = fs::read_to_string(&log).unwrap();
    let own = lines.lines().next_back().unwrap();
    fs::write(&log, format!("{own}\n").repeat(MAX_LEAVES)).unwrap();
    let refused = renew(&service, &s1, &s1.serial).unwrap_err();
    let reason = format!("the caller has {MAX_LEAVES} valid certificates already");
    assert_eq!(refused.to_string(), reason);
}

/// Returns the secret of a new token for an agent.
fn token(service: &CaService, node: &str) -> Vec<u8> {
    let request = TokenRequest {
        reuses_names: false,
        role: Role::Agent,
        node: NodeName::parse(node).ok(),
        uses: 1,
        validity: DAY,
        address: "192.0.2.9:7467".to_owned(),
    };
    let token = create_token(&service.dir, &request, &service.clock);
    token.unwrap().secret.to_vec()
}

#[test]
fn certificate_that_was_issued_by_hand_is_renewed_only_after_a_join() {
    let (_here, service, s1) = service_by_hand();
    let join = |secret| {
        let request = WatchRevocationsRequest {
            secret,
            has_ca_key: None,
        };
        service.revocation_list(&caller(&service, &s1, &s1.serial), &request)
    };
    join(Vec::new()).unwrap();
    join(vec![0; 16]).unwrap_err();
    join(token(&service, "s2")).unwrap_err();
    let refused = renew(&service, &s1, &s1.serial).unwrap_err();
    assert!(refused.to_string().contains("by hand"), "{refused}");
    join(token(&service, "")).unwrap();
    renew(&service, &s1, &s1.serial).unwrap();
}

#[test]
fn certificate_for_a_day_does_not_return() {
    let (here, mut service, _) = service_by_hand();
    let mut request = IssueRequest::new(Role::Operator, NodeName::parse("guest").unwrap());
    request.validity = DAY;
    let guest = issue(
        &service.dir,
        &request,
        &here.path().join("guest"),
        &service.clock,
    )
    .unwrap();
    let (clock, hand) = Clock::manual(service.clock.now());
    service.clock = clock;
    hand.advance(DAY * 5);
    let request = request_of_absent(&service, &guest.directory, &new_key().unwrap());
    assert!(
        renew_absent(&service, &request)
            .unwrap_err()
            .contains("by hand")
    );
    assert_eq!(absent_members(&service.dir, &service.clock).unwrap(), []);
    forget_marks(&service);
    assert!(
        renew_absent(&service, &request)
            .unwrap_err()
            .contains("by hand")
    );
}

#[test]
fn server_learns_of_the_broker_on_its_own_host() {
    let (_here, service, s1) = service();
    let brokers_for = |role: Role| {
        let token = TokenRequest {
            reuses_names: false,
            role,
            node: None,
            uses: 1,
            validity: DAY,
            address: "192.0.2.9:7467".to_owned(),
        };
        let token = create_token(&service.dir, &token, &service.clock).unwrap();
        let request = JoinRequest {
            secret: token.secret.to_vec(),
            node: "both".to_owned(),
            requests: vec![CertificateRequest {
                role: role.to_string(),
                csr: signing_request(&new_key().unwrap()).unwrap(),
            }],
        };
        let issued = service.issue_first(&caller(&service, &s1, ""), &request);
        issued.unwrap().brokers.len()
    };
    assert_eq!(brokers_for(Role::Broker), 0);
    assert_eq!(brokers_for(Role::Agent), 1);
}

#[test]
fn host_that_joins_again_loses_its_earlier_certificates() {
    let (_here, mut service, s1) = service();
    let request = JoinRequest {
        secret: token(&service, "s1"),
        node: "s1".to_owned(),
        requests: vec![CertificateRequest {
            role: "agent".to_owned(),
            csr: signing_request(&new_key().unwrap()).unwrap(),
        }],
    };
    // The second request is a repetition, and must not revoke the result of the first.
    for _ in 0..2 {
        service
            .issue_first(&caller(&service, &s1, ""), &request)
            .unwrap();
    }
    let refused = renew(&service, &s1, &s1.serial).unwrap_err();
    assert!(refused.to_string().contains("was revoked"), "{refused}");
    let list = fs::read_to_string(service.dir.join("service/revoked")).unwrap();
    assert_eq!(serials(&list), [&s1.serial]);
    assert_eq!(members(&service.dir, &service.clock).unwrap().len(), 1);

    let (later, hand) = Clock::manual(service.clock.now());
    hand.advance(DAY * 2);
    assert_eq!(absent_members(&service.dir, &later).unwrap().len(), 1);
    hand.advance(DAY * 90);
    assert_eq!(absent_members(&service.dir, &later).unwrap(), []);
    // A restored list lacks the later certificates of the new host.
    let (later, hand) = Clock::manual(service.clock.now());
    hand.advance(DAY * 2);
    service.clock = later;
    renew(&service, &s1, "4002").unwrap();
}

/// Returns the serial numbers in a list of revocations, without the entries for hosts.
#[test]
fn revoked_server_gets_no_users_until_it_joins_again_or_is_released() {
    let (here, service, _s1) = service();
    let (dir, clock) = (&service.dir, &service.clock);
    let s1 = NodeName::parse("s1").unwrap();
    // Now, and after a week.
    let is_announced = || {
        [0, 8].map(|n_days| {
            let authority = Authority::open(dir, after(clock.now(), DAY * n_days)).unwrap();
            service.publish(&authority);
            service.roster.borrow().departed == ["s1"]
        })
    };
    release(dir, &s1, clock).unwrap_err();
    revoke(dir, &s1, false, clock).unwrap();
    assert_eq!(is_announced(), [true, true]);

    let list = dir.join("service").join(REVOCATIONS);
    let text = fs::read_to_string(&list).unwrap();
    let ban = text.lines().find(|line| line.starts_with("banned"));
    assert!(!ban.unwrap().contains(' '), "0.5.0 would refuse to promote");
    fs::write(&list, text.replace(&format!("{}\n", ban.unwrap()), "")).unwrap();
    assert_eq!(is_announced(), [true, false], "as 0.5.0 has revoked it");
    fs::write(&list, &text).unwrap();

    release(dir, &s1, clock).unwrap();
    // A host that has missed the release passes on both lines.
    fs::write(&list, fs::read_to_string(&list).unwrap() + &text).unwrap();
    assert_eq!(is_announced(), [false, false]);
    assert!(members(dir, clock).unwrap().is_empty());
    revoke(dir, &s1, true, clock).unwrap();
    assert_eq!(is_announced(), [true, true]);
    let request = IssueRequest::new(Role::Agent, s1);
    issue(dir, &request, &here.path().join("again"), clock).unwrap();
    assert_eq!(is_announced(), [false, false]);
}

fn serials(list: &str) -> Vec<&str> {
    list.lines().filter(|line| !line.contains('@')).collect()
}
