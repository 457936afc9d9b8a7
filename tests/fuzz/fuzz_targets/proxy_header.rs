//! Fuzz target: `X-Forwarded-For` and `Forwarded`. Whatever a client sends, the address that a trusted proxy
//! appends must count, or none.
#![no_main]

use std::net::IpAddr;

use broker::access::acl::ClientPattern;
use broker::net::{ForwardedHeader, TrustedProxies};
use http::{HeaderMap, HeaderValue};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|of_client: &[u8]| {
    let proxy = IpAddr::from([10, 0, 0, 1]);
    for (header, name, appended) in [
        (
            ForwardedHeader::XForwardedFor,
            "x-forwarded-for",
            ", 192.0.2.7",
        ),
        (ForwardedHeader::Forwarded, "forwarded", ", for=192.0.2.7"),
    ] {
        let addresses = vec![ClientPattern::parse("10.0.0.0/8").unwrap()];
        let proxies = TrustedProxies { addresses, header };
        let client_of = |peer, value: &[u8]| {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_bytes(value).ok()?);
            proxies.client(peer, &headers).ok()
        };
        let _any = client_of(proxy, of_client);
        let real = IpAddr::from([192, 0, 2, 7]);
        let found = client_of(proxy, &[of_client, appended.as_bytes()].concat());
        assert!(found.is_none_or(|found| found.peer() == real), "{found:?}");
        assert!(client_of(real, of_client).is_none_or(|found| found.peer() == real));
    }
});
