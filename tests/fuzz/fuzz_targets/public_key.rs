//! Fuzz target: public keys of clients. The setuid program must accept each one that the broker accepts.
#![no_main]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use libfuzzer_sys::fuzz_target;
use proto::PublicKey;
use shim::request::KeyLine;

fn check(text: &str) {
    if let Ok(key) = PublicKey::parse(text) {
        assert_eq!(PublicKey::parse(key.as_str()).as_ref(), Ok(&key));
        assert_eq!(key.without_options().split(' ').count(), 2);
        KeyLine::parse(key.as_str().as_bytes()).unwrap();
    }
}

fuzz_target!(|input: (&str, &str, Vec<&[u8]>)| {
    let (before, after, fields) = input;
    check(before);
    // Random text is rarely base64 of fields with their lengths.
    for name in ["ssh-rsa", "ssh-ed25519", "ecdsa-sha2-nistp256"] {
        let mut blob = Vec::new();
        for field in [name.as_bytes()].iter().chain(&fields) {
            blob.extend(u32::try_from(field.len()).unwrap().to_be_bytes());
            blob.extend(*field);
        }
        check(&format!("{before}{name} {}{after}", STANDARD.encode(blob)));
    }
});
