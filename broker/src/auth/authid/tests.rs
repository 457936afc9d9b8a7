//! Tests of the AUTHID format and its signatures.

use std::time::Duration;

use pki::{Identity, IdentityPublisher, Role, Signers, VerifyStatementError};
use proptest::prelude::*;
use proto::BrokerUser;
use runtime::files::{PRIVATE, write_file};
use runtime::{Clock, UnixTime};

use super::{Draft, Facts, ReadError, begin, verify};
use crate::auth::testing::{Farm, START};
use crate::config::{HttpsGetConfig, Mechanism};

/// The main broker of a daemon.
const MAIN: &str = "";

const NOW: u64 = START * 1000;

fn facts(user: &str) -> Facts {
    let user = BrokerUser::parse(user).unwrap();
    let client = "10.77.0.20".parse().unwrap();
    begin(Some(&user), client, NOW, Duration::from_secs(36_000)).unwrap()
}

/// Returns the AUTHID of a member.
fn signed(facts: &Facts, site: &str, mechanism: &Mechanism, by: &Identity) -> String {
    let draft = Draft::new(facts.clone(), site, mechanism).unwrap();
    draft.sign(by).unwrap().expose().to_owned()
}

/// What a replica needs to verify AUTHIDs.
fn signers(farm: &Farm) -> Signers {
    let (_publisher, identity) = IdentityPublisher::new(farm.member(Role::Broker, "reader"));
    Signers::new(identity, farm.clock.clone(), &[Role::Auth, Role::Broker])
}

/// Verifies an AUTHID for PAM at the main broker.
fn verified(text: &str, signers: &Signers) -> Result<Facts, ReadError> {
    verify(text, MAIN, &Mechanism::Pam, signers).map(|(facts, _)| facts)
}

#[test]
fn released_authids_are_valid() {
    assert_valid("94f91527", 1_798_266_000, "bob", "10.86.0.1");
    assert_valid("5f1e0168", 1_798_525_560, "u03", "10.87.0.1");
    assert_valid("d12844eb", 1_798_688_700, "carol", "10.88.0.1");
}

fn assert_valid(version: &str, now: u64, user: &str, client: &str) {
    let released = format!(
        "{}/../tests/data/released/{version}",
        env!("CARGO_MANIFEST_DIR")
    );
    let read = |name: &str| std::fs::read_to_string(format!("{released}/{name}")).unwrap();
    // Git does not keep the permissions of keys.
    let folder = tempfile::tempdir().unwrap();
    for name in [pki::LEAF_CERTIFICATE, pki::LEAF_KEY, pki::ROOTS] {
        let text = read(&format!("identity-broker/{name}"));
        write_file(&folder.path().join(name), text, PRIVATE).unwrap();
    }
    let (clock, _manual) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(now)));
    let (_publisher, identity) =
        IdentityPublisher::new(pki::load_identity(folder.path(), &clock).unwrap());
    let signers = Signers::new(identity, clock, &[Role::Auth]);
    let authid = read("authid.txt");
    let facts = verified(authid.trim().trim_start_matches("AUTHID:"), &signers).unwrap();
    assert_eq!(facts.user, BrokerUser::parse(user).ok());
    assert_eq!(facts.client.to_string(), client);
    assert_eq!(facts.expires - facts.first, 36_000_000);
}

#[test]
fn authid_can_be_read_by_another_replica() {
    let farm = Farm::new("office");
    let one = farm.member(Role::Broker, "broker1");
    let two = signers(&farm);
    let anonymous = begin(None, "fd77::20".parse().unwrap(), NOW, Duration::MAX);
    for original in [facts("alice"), facts("CORP\\alice"), anonymous.unwrap()] {
        let authid = signed(&original, MAIN, &Mechanism::Pam, &one);
        assert_eq!(verified(&authid, &two).unwrap(), original);
    }
    // An IPv4 client of a dual-stack socket has an IPv4-mapped address.
    let mapped = begin(
        None,
        "::ffff:10.77.0.20".parse().unwrap(),
        0,
        Duration::ZERO,
    );
    assert_eq!(mapped.unwrap().client, facts("alice").client);
}

/// Clients put AUTHIDs into form bodies and command lines without escaping.
#[test]
fn authid_is_short_and_needs_no_escaping() {
    let farm = Farm::new("office");
    let replica = farm.member(Role::Broker, "broker1");
    for (user, most) in [("alice", 1100), (&*"u".repeat(64), 1200)] {
        let mut original = facts(user);
        original.client = "fd77:ffff:ffff:ffff:ffff:ffff:ffff:ffff".parse().unwrap();
        let authid = signed(&original, MAIN, &Mechanism::Pam, &replica);
        assert!(authid.len() < most, "{} characters: {authid}", authid.len());
        let harmless = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        assert!(authid.chars().all(harmless), "{authid}");
    }
}

#[test]
fn authid_needs_a_signer_of_this_farm_and_the_same_mechanism() {
    let farm = Farm::new("office");
    let replica = farm.member(Role::Broker, "broker1");
    let signers = signers(&farm);
    let read = |identity: &Identity, mechanism: &Mechanism| {
        verified(
            &signed(&facts("alice"), MAIN, mechanism, identity),
            &signers,
        )
    };
    for role in [Role::Agent, Role::Operator] {
        let error = read(&farm.member(role, "s1"), &Mechanism::Pam).unwrap_err();
        let expected = VerifyStatementError::Role(role);
        assert!(
            matches!(&error, ReadError::Signature(found) if *found == expected),
            "{error:?}"
        );
    }
    for role in [Role::Auth, Role::Broker] {
        read(&farm.member(role, "b1"), &Mechanism::Pam).unwrap();
    }
    // Another farm with the same name has another CA.
    let other = Farm::new("office").member(Role::Broker, "broker1");
    let error = read(&other, &Mechanism::Pam).unwrap_err();
    assert!(matches!(error, ReadError::Signature(_)), "{error:?}");
    // AUTHIDs of other mechanisms are not valid for PAM.
    let web = Mechanism::HttpsGet(HttpsGetConfig {
        url: "https://web.example:443/".parse().unwrap(),
        ca_file: None,
    });
    for mechanism in [Mechanism::None, Mechanism::LocalPeer, web] {
        let error = read(&replica, &mechanism).unwrap_err();
        assert!(matches!(error, ReadError::Audience(_)), "{error:?}");
    }
}

#[test]
fn authid_is_valid_only_at_the_broker_that_issued_it() {
    let farm = Farm::new("office");
    let replica = farm.member(Role::Broker, "broker1");
    let signers = signers(&farm);
    for made_by in ["", "lab", "office"] {
        let authid = signed(&facts("alice"), made_by, &Mechanism::Pam, &replica);
        for asked in ["", "lab", "office"] {
            let read = verify(&authid, asked, &Mechanism::Pam, &signers);
            assert_eq!(read.is_ok(), made_by == asked, "{made_by} {asked}");
        }
    }
}

#[test]
fn authid_expires_with_the_certificate_of_its_signer() {
    let farm = Farm::new("office");
    let replica = farm.member(Role::Broker, "broker1");
    let signers = signers(&farm);
    let authid = signed(&facts("alice"), MAIN, &Mechanism::Pam, &replica);
    verified(&authid, &signers).unwrap();
    farm.hand.advance(Duration::from_secs(91 * 24 * 3600));
    verified(&authid, &signers).unwrap_err();
}

/// Agents get the proof without the secret.
#[test]
fn proof_of_an_authid_does_not_replace_it() {
    let farm = Farm::new("office");
    let replica = farm.member(Role::Broker, "broker1");
    let signers = signers(&farm);
    let [good, other] = [(); 2].map(|()| signed(&facts("alice"), MAIN, &Mechanism::Pam, &replica));
    verified(&good, &signers).unwrap();
    let good: Vec<&str> = good.split('.').collect();
    let other: Vec<&str> = other.split('.').collect();
    for parts in [
        vec![good[0], good[2]],
        vec![good[0], "", good[2]],
        vec![good[0], other[1], good[2]],
    ] {
        let text = parts.join(".");
        let error = verified(&text, &signers).unwrap_err();
        assert!(matches!(error, ReadError::Malformed), "{text}: {error:?}");
    }
}

#[test]
fn malformed_authids_are_refused() {
    let farm = Farm::new("office");
    let replica = farm.member(Role::Broker, "broker1");
    let signers = signers(&farm);
    let good = signed(&facts("alice"), MAIN, &Mechanism::Pam, &replica);
    let long = "a".repeat(100_000);
    let doubled = format!("{good}.{good}");
    for text in [
        "",
        ".",
        "..",
        "...",
        "11111111-2222-3333-4444-555555555555",
        "../../etc/passwd",
        &long,
        &doubled,
        &good[1..],
        &good[..good.len() - 4],
        &good.replace('.', "-"),
    ] {
        assert!(verified(text, &signers).is_err(), "{text}");
    }
}

proptest! {
    /// Changing one character makes an AUTHID invalid, or changes nothing: the last character
    /// of a part has unused bits.
    #[test]
    fn modified_authid_is_rejected_or_equivalent(at in 0..2000_usize, to in "[A-Za-z0-9_-]") {
        use std::sync::LazyLock;
        static MADE: LazyLock<(Signers, Facts, String)> = LazyLock::new(|| {
            let farm = Farm::new("office");
            let replica = farm.member(Role::Broker, "broker1");
            let original = facts("alice");
            let authid = signed(&original, MAIN, &Mechanism::Pam, &replica);
            (signers(&farm), original, authid)
        });
        let (signers, original, authid) = &*MADE;
        let at = at % authid.len();
        let mut changed = authid.clone();
        changed.replace_range(at..=at, &to);
        if let Ok(read) = verified(&changed, signers) {
            prop_assert_eq!(&read, original);
        }
    }
}
