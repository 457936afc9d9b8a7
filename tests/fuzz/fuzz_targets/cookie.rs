//! Fuzz target: cookies of browsers. They must never lead to a check of a password.
#![no_main]

use broker::web::user::credentials_in;
use http::{HeaderMap, HeaderValue, header};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|values: Vec<(bool, &[u8])>| {
    let mut headers = HeaderMap::new();
    for (is_ours, value) in values.into_iter().take(100) {
        let name: &[u8] = if is_ours { b"x2go-sessions=" } else { b"" };
        if let Ok(value) = HeaderValue::from_bytes(&[name, value].concat()) {
            headers.append(header::COOKIE, value);
        }
    }
    if let Some(credentials) = credentials_in(&headers) {
        assert!(!credentials.authid.expose().is_empty());
        assert!(credentials.password.expose().is_empty() && credentials.login.is_empty());
    }
});
