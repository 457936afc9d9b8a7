//! Fuzz target: the `Authorization` header.
#![no_main]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker::net::BasicLogin;
use http::{HeaderMap, HeaderValue, header};
use libfuzzer_sys::fuzz_target;

fn read(value: &[u8]) -> Option<BasicLogin> {
    let value = HeaderValue::from_bytes(value).ok()?;
    BasicLogin::read(&HeaderMap::from_iter([(header::AUTHORIZATION, value)]))
}

fuzz_target!(|input: (&[u8], &str, &str)| {
    let (raw, name, password) = input;
    if let Some(login) = read(raw) {
        assert!(!login.name.contains(':'));
    }
    if !name.contains(':') {
        let encoded = STANDARD.encode(format!("{name}:{password}"));
        let login = read(format!("Basic {encoded}").as_bytes()).unwrap();
        assert_eq!((&*login.name, login.password.expose()), (name, password));
    }
});
