//! Fuzz target: AUTHIDs from clients. The parser must not panic, and a replica must accept only
//! what it has signed.
#![no_main]

use std::sync::LazyLock;

use broker::auth::authid::{Draft, Facts, begin, verify};
use broker::config::Mechanism;
use libfuzzer_sys::fuzz_target;
use pki::{FarmName, IdentityPublisher, IssueRequest, NodeName, Role, Signers};
use proto::BrokerUser;
use runtime::Clock;

/// A replica, and an AUTHID that it signed.
static REPLICA: LazyLock<(Signers, Facts, String)> = LazyLock::new(|| {
    let dir = std::env::temp_dir().join(format!("fuzz-authid-{}", std::process::id()));
    let clock = Clock::system();
    let farm = FarmName::parse("fuzz").unwrap();
    pki::init_ca(&dir.join("ca"), &farm, &clock).unwrap();
    let request = IssueRequest::new(Role::Broker, NodeName::parse("broker1").unwrap());
    pki::issue(&dir.join("ca"), &request, &dir.join("broker1"), &clock).unwrap();
    let identity = pki::load_identity(&dir.join("broker1"), &clock).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    let alice = BrokerUser::parse("alice").unwrap();
    let day = std::time::Duration::from_secs(86_400);
    let facts = begin(Some(&alice), [10, 77, 0, 20].into(), 1, day).unwrap();
    let draft = Draft::new(facts.clone(), "", &Mechanism::Pam).unwrap();
    let made = draft.sign(&identity).unwrap().expose().to_owned();
    let (_publisher, identity) = IdentityPublisher::new(identity);
    let signers = Signers::new(identity, clock, &[Role::Broker]);
    (signers, facts, made)
});

fuzz_target!(|data: &[u8]| {
    let (signers, facts, made) = &*REPLICA;
    // Test the input itself, and a valid AUTHID with changes: two bytes of input select the
    // position, one is the new value.
    let mut texts = vec![String::from_utf8_lossy(data).into_owned()];
    let mut changed = made.clone().into_bytes();
    for &[high, low, byte] in data.as_chunks().0.iter().take(16) {
        let at = usize::from(u16::from_be_bytes([high, low])) % changed.len();
        changed[at] = byte;
    }
    texts.extend(String::from_utf8(changed));
    for text in texts {
        if let Ok((verified, _)) = verify(&text, "", &Mechanism::Pam, signers) {
            assert_eq!(verified, *facts);
        }
    }
});
