//! Fuzz target: requests to the CA service from hosts without a valid certificate. Without the key of a member, none
//! may be accepted.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use pki::{FarmName, Identity, IssueRequest, NodeName, Role, absent_member, requested_key};
use proto::v1::RenewRequest;
use rcgen::{CertificateParams, KeyPair};
use runtime::Clock;

/// A member, and a signing request.
static VALID: LazyLock<(Identity, Vec<u8>)> = LazyLock::new(|| {
    let dir = std::env::temp_dir().join(format!("fuzz-renewal-{}", std::process::id()));
    let clock = Clock::system();
    pki::init_ca(&dir.join("ca"), &FarmName::parse("fuzz").unwrap(), &clock).unwrap();
    let request = IssueRequest::new(Role::Agent, NodeName::parse("s1").unwrap());
    pki::issue(&dir.join("ca"), &request, &dir.join("s1"), &clock).unwrap();
    let identity = pki::load_identity(&dir.join("s1"), &clock).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    let csr = CertificateParams::default().serialize_request(&KeyPair::generate().unwrap());
    (identity, csr.unwrap().der().to_vec())
});

fuzz_target!(|input: (Vec<(u16, u8)>, &[u8], &[u8])| {
    let (edits, signature, raw) = input;
    let (identity, csr) = &*VALID;
    // Random bytes are rarely DER, so valid values are changed, too.
    let changed = |valid: &[u8]| {
        let mut bytes = valid.to_vec();
        for (at, byte) in &edits {
            bytes[usize::from(*at) % valid.len()] = *byte;
        }
        bytes
    };
    for (expired, csr) in [
        (raw.to_vec(), raw.to_vec()),
        (changed(&identity.chain()[0]), changed(csr)),
    ] {
        let _any = requested_key(&csr);
        let request = RenewRequest {
            csr,
            expired,
            signature: signature.to_vec(),
        };
        let address = ([192, 0, 2, 1], 1).into();
        absent_member(identity, identity.not_after(), address, &request).unwrap_err();
    }
});
