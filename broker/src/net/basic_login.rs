//! The login of HTTP (RFC 7617).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, header};
use proto::Secret;
use zeroize::Zeroizing;

/// The name and password of a user. A browser asks for them once, then sends them with each request.
#[derive(Debug)]
pub struct BasicLogin {
    pub name: String,
    pub password: Secret,
}

impl BasicLogin {
    /// Reads the `Authorization` header; None if it is missing or invalid.
    pub fn read(headers: &HeaderMap) -> Option<Self> {
        let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        let (scheme, encoded) = value.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let decoded = Zeroizing::new(STANDARD.decode(encoded.trim()).ok()?);
        let (name, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
        Some(Self {
            name: name.to_owned(),
            password: Secret::new(password.to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, header};

    use super::BasicLogin;

    #[test]
    fn login_is_read() {
        let read = |value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::AUTHORIZATION, value.parse().unwrap());
            let login = BasicLogin::read(&headers)?;
            Some((login.name, login.password.expose().to_owned()))
        };
        let alice = Some(("alice".to_owned(), "p:w ü".to_owned()));
        // printf 'alice:p:w ü' | base64
        assert_eq!(read("Basic YWxpY2U6cDp3IMO8"), alice);
        assert_eq!(read("basic  YWxpY2U6cDp3IMO8 "), alice);
        for invalid in [
            "",
            "Basic",
            "Basic ?",
            "Basic YWxpY2U=",
            "Bearer YWxpY2U6cHc=",
            "Basic /w==",
        ] {
            assert_eq!(read(invalid), None, "{invalid}");
        }
    }
}
