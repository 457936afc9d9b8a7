//! Tests with the stored data of released versions.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use runtime::{Clock, DAY, ManualClock};
use rustls_pki_types::UnixTime;
use tempfile::TempDir;

use super::key_holders::key_holders;
use super::{
    Authority, CaCopy, IssueRequest, Knowledge, generation, issue, members, promote, revoke, tokens,
};
use crate::identity::load_identity;
use crate::join_token::JoinToken;
use crate::name::{FarmName, NodeName, Role, Subject};
use crate::revocation::Revocations;
use crate::roster::{departed_servers, listed_brokers, seen_brokers};

/// Copies a folder of a version. Git does not keep the permissions of keys.
fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    fs::set_permissions(to, Permissions::from_mode(0o700)).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let copied = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &copied);
        } else {
            fs::write(&copied, fs::read(&path).unwrap()).unwrap();
            fs::set_permissions(&copied, Permissions::from_mode(0o600)).unwrap();
        }
    }
}

/// Returns a copy of the data of a version, and the time at which it was stored.
fn released(version: &str) -> (TempDir, Clock, ManualClock) {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/released");
    let here = tempfile::tempdir().unwrap();
    copy(&data.join(version), &here.path().join("data"));
    let seconds = match version {
        "1fef7a42" => 1_799_501_970,
        "46f98cf0" => 1_799_089_200,
        "5d7334f9" => 1_798_863_660,
        "d12844eb" => 1_798_688_700,
        "5f1e0168" => 1_798_525_560,
        "94f91527" => 1_798_266_000,
        _ => 1_798_100_000,
    };
    let stored = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let (clock, manual_clock) = Clock::manual(stored);
    (here, clock, manual_clock)
}

fn member_names(ca: &Path, clock: &Clock) -> String {
    let members = members(ca, clock).unwrap();
    Vec::from_iter(
        members
            .iter()
            .map(|leaf| format!("{}/{}", leaf.role, leaf.node)),
    )
    .join(" ")
}

#[test]
fn released_spare_is_promoted_and_generations_are_read() {
    let (here, clock, _) = released("5d7334f9");
    let path = |name| here.path().join("data").join(name);
    let copy = CaCopy::parse(&fs::read_to_string(path("spare-ca/ca.pem")).unwrap()).unwrap();
    let known = Knowledge::read(&path("spare-identities/auth")).unwrap();
    let promoted = promote(&copy, &known, &path("new-ca"), &clock).unwrap();
    assert_eq!(Vec::from_iter(promoted.excluded), ["agent s9"]);
    // The copy is older than the join of its own host.
    assert_eq!(
        member_names(&path("new-ca"), &clock),
        "agent/s1 broker/s1 operator/s1 auth/s1"
    );
    for ca in ["former-ca", "promoted-ca"] {
        assert_eq!(
            member_names(&path(ca), &clock),
            "agent/s1 broker/broker2 broker/s1 operator/broker2 operator/s1 auth/broker2 auth/s1",
            "{ca}"
        );
    }
    let current = Revocations::read(&path("identities/auth"))
        .unwrap()
        .generation;
    assert_eq!(current, 1_798_863_599);
    assert_eq!(generation::read(&path("promoted-ca")).unwrap(), current);
    assert_eq!(generation::read(&path("former-ca")).unwrap(), 0);
}

#[test]
fn released_revocation_and_key_holders_are_read_and_survive_a_promotion() {
    let (here, clock, _) = released("46f98cf0");
    let path = |name| here.path().join("data").join(name);
    assert_eq!(
        Vec::from_iter(key_holders(&path("ca")).unwrap()),
        ["broker1", "broker2"]
    );
    for broker in ["identities/broker", "spare-identities/broker"] {
        let departed = departed_servers(&path(broker)).unwrap();
        assert_eq!(Vec::from_iter(departed.into_keys()), ["s1"], "{broker}");
    }
    let copy = CaCopy::parse(&fs::read_to_string(path("spare-ca/ca.pem")).unwrap()).unwrap();
    let known = Knowledge::read(&path("spare-identities/auth")).unwrap();
    promote(&copy, &known, &path("new-ca"), &clock).unwrap();
    // The copy is older than the joins of broker2 and s1.
    assert_eq!(
        member_names(&path("new-ca"), &clock),
        "agent/broker1 broker/broker1 operator/broker1 auth/broker1"
    );
    let [before, after] = ["ca/service/revoked", "new-ca/service/revoked"]
        .map(|name| fs::read_to_string(path(name)).unwrap());
    assert!(before.contains("excluded * s1"), "{before}");
    assert!(before.lines().all(|line| after.contains(line)), "{after}");
}

#[test]
fn server_that_the_last_release_has_revoked_stays_revoked() {
    let (here, ..) = released("1fef7a42");
    let path = |name| here.path().join("data").join(name);
    assert_eq!(
        Vec::from_iter(key_holders(&path("ca")).unwrap()),
        ["broker1"]
    );
    let departed = departed_servers(&path("identities/broker")).unwrap();
    assert_eq!(Vec::from_iter(departed.into_keys()), ["s1"]);
}

#[test]
fn released_ca_has_all_its_members() {
    for (version, expected) in [
        (
            "a9e8612",
            "agent/s1 agent/s2 broker/b1 broker/b2 operator/desk",
        ),
        (
            "6c24205c",
            "agent/s1 broker/b1 broker/b2 operator/desk auth/b1",
        ),
        (
            "94f91527",
            "agent/s1 agent/s3 broker/broker1 operator/ca gateway/broker1 auth/broker1",
        ),
        (
            "5f1e0168",
            "agent/s1 agent/s2 agent/s3 agent/s8 broker/broker1 broker/broker2 broker/broker3 operator/ca \
             auth/broker1 auth/broker2 auth/broker3",
        ),
        (
            "d12844eb",
            "agent/s1 agent/s9 broker/s1 operator/s1 auth/s1",
        ),
        (
            "46f98cf0",
            "agent/broker1 broker/broker1 broker/broker2 operator/broker1 operator/broker2 auth/broker1 auth/broker2",
        ),
        (
            "1fef7a42",
            "agent/broker1 broker/broker1 operator/broker1 auth/broker1",
        ),
    ] {
        let (here, clock, _) = released(version);
        let ca = here.path().join("data/ca");
        let names = || member_names(&ca, &clock);
        assert_eq!(names(), expected, "{version}");
        let s7 = IssueRequest::new(Role::Agent, NodeName::parse("s7").unwrap());
        issue(&ca, &s7, &here.path().join("s7"), &clock).unwrap();
        load_identity(&here.path().join("s7"), &clock).unwrap();
        revoke(&ca, &s7.node, false, &clock).unwrap();
        assert_eq!(names(), expected, "{version}");
    }
}

#[test]
fn released_tokens_admit_their_hosts() {
    let expected = ["agent/broker2", "agent/other", "broker/broker2"];
    assert_eq!(admitted_by_tokens("94f91527", "office"), expected);
    assert_eq!(admitted_by_tokens("5f1e0168", "chaos"), expected[..2]);
    assert_eq!(admitted_by_tokens("d12844eb", "x2go"), expected[..2]);
}

fn admitted_by_tokens(version: &str, farm: &str) -> Vec<String> {
    let (here, clock, _) = released(version);
    let data = here.path().join("data");
    let commands = fs::read_to_string(data.join("join-commands.txt")).unwrap();
    let authority = Authority::open(&data.join("ca"), clock.now()).unwrap();
    let mut admitted = Vec::new();
    for command in commands.lines() {
        let token: JoinToken = command
            .trim_start_matches("x2gobroker-join ")
            .parse()
            .unwrap();
        for node in ["broker2", "other"] {
            let member = Subject {
                farm: FarmName::parse(farm).unwrap(),
                role: token.role,
                node: NodeName::parse(node).unwrap(),
            };
            if tokens::admits(&authority, &token.secret, &member).unwrap() {
                admitted.push(format!("{}/{node}", token.role));
            }
        }
    }
    admitted
}

#[test]
fn damaged_list_of_certificates_opens_nothing() {
    let (here, clock, _) = released("6c24205c");
    let ca = here.path().join("data/ca");
    let log = ca.join("issued.log");
    let text = fs::read_to_string(&log).unwrap();
    let s2 = text.lines().find(|line| line.contains("agent s2")).unwrap();
    // s2 is revoked, and must not become a member again.
    for line in [
        s2.replace(" agent ", " kiosk "),
        s2.replace("2027-", "the year 2027, "),
        s2.replace(" revoked", " revoked new"),
        s2[..s2.len() - 1].to_owned(),
    ] {
        let damaged = text.replace(&format!("{s2}\n"), "") + &line;
        fs::write(&log, damaged).unwrap();
        assert_eq!(members(&ca, &clock).unwrap().len(), 5, "{line}");
        let s3 = IssueRequest::new(Role::Agent, NodeName::parse("s3").unwrap());
        issue(&ca, &s3, &here.path().join("s3"), &clock).unwrap();
        let after = fs::read_to_string(&log).unwrap();
        assert!(after.contains(&line), "{after}");
        let revoked = fs::read_to_string(ca.join("service/revoked")).unwrap();
        assert!(revoked.contains(s2.split(' ').next().unwrap()), "{revoked}");
        fs::write(&log, &text).unwrap();
    }
}

#[test]
fn released_certificates_work_until_they_expire() {
    for (version, member, days) in [
        ("a9e8612", "ca/issued/agent-s1", 90),
        ("a9e8612", "ca/issued/broker-b1", 90),
        ("6c24205c", "identity-broker", 14),
        ("6c24205c", "identity-auth", 14),
        ("94f91527", "identity-agent", 14),
        ("94f91527", "identity-auth", 14),
        ("94f91527", "identity-broker", 14),
        ("94f91527", "identity-gateway", 14),
        ("94f91527", "identity-operator", 90),
        ("5f1e0168", "identity-agent", 14),
        ("5f1e0168", "identity-auth", 14),
        ("5f1e0168", "identity-broker", 14),
        ("5f1e0168", "ca/issued/agent-s8", 90),
        ("d12844eb", "identity-agent", 14),
        ("d12844eb", "identity-auth", 14),
        ("d12844eb", "identity-broker", 14),
        ("d12844eb", "identity-operator", 90),
        ("d12844eb", "ca/issued/agent-s9", 90),
        ("5d7334f9", "identities/agent", 30),
        ("5d7334f9", "identities/auth", 30),
        ("5d7334f9", "identities/broker", 30),
        ("5d7334f9", "identities/operator", 90),
        ("46f98cf0", "identities/agent", 30),
        ("46f98cf0", "identities/auth", 30),
        ("46f98cf0", "identities/broker", 30),
        ("46f98cf0", "identities/operator", 90),
        ("46f98cf0", "spare-identities/auth", 30),
        ("46f98cf0", "spare-identities/broker", 30),
        ("46f98cf0", "spare-identities/operator", 90),
        ("1fef7a42", "identities/agent", 30),
        ("1fef7a42", "identities/auth", 30),
        ("1fef7a42", "identities/broker", 30),
        ("1fef7a42", "identities/operator", 90),
    ] {
        let (here, clock, manual_clock) = released(version);
        let dir = here.path().join("data").join(member);
        load_identity(&dir, &clock).unwrap();
        manual_clock.advance(DAY * (days - 1));
        load_identity(&dir, &clock).unwrap();
        manual_clock.advance(DAY * 2);
        load_identity(&dir, &clock).unwrap_err();
    }
}

#[test]
fn released_lists_of_hosts_are_read() {
    let (here, ..) = released("d12844eb");
    let folder = |name| here.path().join("data").join(name);
    let broker = "10.88.0.101:7465".parse().unwrap();
    for name in ["agent-state", "identity-operator"] {
        assert_eq!(seen_brokers(&folder(name)), [broker]);
    }
    for name in ["identity-agent", "identity-auth", "identity-operator"] {
        let listed = listed_brokers(&folder(name));
        assert_eq!(
            Vec::from_iter(listed.iter().map(|it| (it.seed(), it.address))),
            [("s1:7465".to_owned(), broker.ip())]
        );
    }
    assert_eq!(
        Vec::from_iter(
            departed_servers(&folder("identity-broker"))
                .unwrap()
                .into_keys()
        ),
        ["s2"]
    );
}
