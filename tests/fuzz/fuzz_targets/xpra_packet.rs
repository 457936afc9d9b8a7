//! Fuzz target: packets of xpra clients, and the hello that a session gets.
#![no_main]

use gateway::hello::{Changes, Hello};
use gateway::packet::{Boundaries, HEADER_BYTES, Header, MAX_UNPACKED};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _ = Boundaries::default().advance(bytes);
    let Some((header, content)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return;
    };
    let Ok(header) = Header::parse(*header) else {
        return;
    };
    let (Ok(encoding), Ok(plain)) = (header.encoding(), header.unpack(content)) else {
        return;
    };
    assert!(plain.len() <= MAX_UNPACKED);
    if let Ok(hello) = Hello::parse(encoding, &plain) {
        let forwarded = hello.forwarded(&Changes::default());
        let content = &forwarded[HEADER_BYTES..];
        let again = Hello::parse(encoding, content).unwrap();
        assert!(again.get("argv").is_none() && again.get("challenge_response").is_none());
    }
});
