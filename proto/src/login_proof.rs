//! Proofs that a user authenticated.
//!
//! A proof is a CBOR Web Token (RFC 8392) with a COSE signature (RFC 9052). Replicas and agents
//! verify it with the certificate of the signer. A client gets both as parts of its AUTHID, the text that
//! replaces the password in its next request, together with a secret of which the proof contains only a
//! digest. So agents, which get the proof without the secret, can't use it as an AUTHID.
//!
//! This module knows the format only; `pki` creates and verifies the signatures.

use std::net::IpAddr;

use coset::cbor::Value;
use coset::cwt::{ClaimName, ClaimsSet, ClaimsSetBuilder, Timestamp};
use coset::{
    CborSerializable as _, CoseSign1, CoseSign1Builder, HeaderBuilder, RegisteredLabelWithPrivate,
    iana,
};

use crate::BrokerUser;

/// What a proof states about a login. Times are milliseconds since 1970, in whole seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginFacts {
    /// The user who logged in; none if no credentials are required.
    pub user: Option<BrokerUser>,
    /// The name of the user's account at the time of the login, if the authservice has found one.
    pub account: Option<String>,
    /// Whether the user came through single sign-on.
    pub is_sign_on: bool,
    /// The address of the client.
    pub client: IpAddr,
    /// When the user authenticated, for example with a password. Proofs that replace an earlier one have the
    /// same time.
    pub first: u64,
    /// When the proof was issued.
    pub issued: u64,
    /// When it expires.
    pub expires: u64,
    /// Unique to each proof.
    pub nonce: [u8; 12],
}

/// The claims of a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginProof {
    /// The login.
    pub login: LoginFacts,
    /// The broker and the mechanism that it is valid for as an AUTHID.
    pub audience: String,
    /// The digest of the secret that makes it an AUTHID.
    pub secret: SecretDigest,
}

/// The first bytes of the SHA-256 digest of a secret.
pub type SecretDigest = [u8; 12];

impl LoginProof {
    /// Signs the proof. `sign` returns an ECDSA P-256 signature of its argument.
    pub fn sign<E>(&self, sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>) -> Result<Vec<u8>, E> {
        let header = HeaderBuilder::new()
            .algorithm(iana::Algorithm::ES256)
            .build();
        let signed = CoseSign1Builder::new()
            .protected(header)
            .payload(self.to_claims())
            .try_create_signature(&[], sign)?
            .build();
        // Fails only for values that CBOR can't express; there are none.
        Ok(signed.to_vec().unwrap_or_default())
    }

    /// Decodes a signed proof. Returns None if it is malformed, or if `verify` does not accept the
    /// signed bytes and their signature, in this order.
    pub fn read(token: &[u8], verify: impl FnOnce(&[u8], &[u8]) -> bool) -> Option<Self> {
        if token.len() > MAX_TOKEN {
            return None;
        }
        let signed = CoseSign1::from_slice(token).ok()?;
        let es256 = RegisteredLabelWithPrivate::Assigned(iana::Algorithm::ES256);
        if signed.protected.header.alg != Some(es256) || !signed.unprotected.is_empty() {
            return None;
        }
        let claims = Self::from_claims(signed.payload.as_deref()?)?;
        let verified = signed.verify_signature(&[], |signature, message| {
            verify(message, signature).then_some(()).ok_or(())
        });
        verified.is_ok().then_some(claims)
    }

    /// Encodes the claims without a signature.
    pub fn to_claims(&self) -> Vec<u8> {
        let LoginFacts {
            user,
            account,
            is_sign_on,
            client,
            first,
            issued,
            expires,
            nonce,
        } = &self.login;
        let client = match client.to_canonical() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        let mut claims = ClaimsSetBuilder::new()
            .audience(self.audience.clone())
            .issued_at(Timestamp::WholeSeconds(seconds(*issued)))
            .expiration_time(Timestamp::WholeSeconds(seconds(*expires)))
            .cwt_id(nonce.to_vec())
            .text_claim(FIRST.to_owned(), Value::from(seconds(*first)))
            .text_claim(CLIENT.to_owned(), Value::Bytes(client))
            .text_claim(SECRET.to_owned(), Value::Bytes(self.secret.to_vec()));
        if let Some(user) = user {
            claims = claims.subject(user.as_str().to_owned());
        }
        if let Some(account) = account {
            claims = claims.text_claim(ACCOUNT.to_owned(), Value::Text(account.clone()));
        }
        if *is_sign_on {
            claims = claims.text_claim(SIGN_ON.to_owned(), Value::Bool(true));
        }
        claims.build().to_vec().unwrap_or_default()
    }

    /// The name of the operator page in audiences. Names of brokers have no spaces.
    pub const OPERATOR_PAGE: &str = "operator page";

    /// Returns whether it is valid only at the operator page.
    pub fn is_for_operator_page(&self) -> bool {
        let site = self
            .audience
            .split_once(" at ")
            .map(|(_mechanism, site)| site);
        site == Some(Self::OPERATOR_PAGE)
    }

    /// Decodes claims; returns None if they are malformed.
    pub fn from_claims(bytes: &[u8]) -> Option<Self> {
        let claims = ClaimsSet::from_slice(bytes).ok()?;
        let bytes_of = |name| claim(&claims, name)?.as_bytes();
        let address = bytes_of(CLIENT)?.as_slice();
        let client = match <[u8; 4]>::try_from(address) {
            Ok(address) => IpAddr::from(address),
            Err(_) => IpAddr::from(<[u8; 16]>::try_from(address).ok()?),
        };
        let first = i64::try_from(claim(&claims, FIRST)?.as_integer()?).ok()?;
        let user = match &claims.subject {
            Some(name) => Some(BrokerUser::parse(name).ok()?),
            None => None,
        };
        Some(Self {
            login: LoginFacts {
                user,
                account: claim(&claims, ACCOUNT)
                    .and_then(Value::as_text)
                    .map(str::to_owned),
                is_sign_on: claim(&claims, SIGN_ON).is_some(),
                client,
                first: milliseconds(&Timestamp::WholeSeconds(first))?,
                issued: milliseconds(claims.issued_at.as_ref()?)?,
                expires: milliseconds(claims.expiration_time.as_ref()?)?,
                nonce: claims.cwt_id.as_deref()?.try_into().ok()?,
            },
            audience: claims.audience.clone()?,
            secret: bytes_of(SECRET)?.as_slice().try_into().ok()?,
        })
    }
}

fn claim<'a>(claims: &'a ClaimsSet, name: &str) -> Option<&'a Value> {
    let is_named = |found: &ClaimName| matches!(found, ClaimName::Text(text) if text == name);
    let (_, value) = claims.rest.iter().find(|(found, _)| is_named(found))?;
    Some(value)
}

fn seconds(milliseconds: u64) -> i64 {
    i64::try_from(milliseconds / 1000).unwrap_or(i64::MAX)
}

fn milliseconds(time: &Timestamp) -> Option<u64> {
    match time {
        Timestamp::WholeSeconds(seconds) => u64::try_from(*seconds).ok()?.checked_mul(1000),
        Timestamp::FractionalSeconds(_) => None,
    }
}

/// How much the clocks of the farm may differ, in milliseconds. Clocks kept by NTP differ by less. A
/// proof from further in the future would be valid for too long.
pub const MAX_SKEW: u64 = 120_000;

/// The time of the authentication, as in OpenID Connect.
const FIRST: &str = "auth_time";
const ACCOUNT: &str = "acct";
const SIGN_ON: &str = "sso";
/// The address of the client.
const CLIENT: &str = "ip";
/// The digest of the secret.
const SECRET: &str = "hash";

/// Longer than any proof: the longest claims are the names of a user and a broker.
const MAX_TOKEN: usize = 1024;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{LoginFacts, LoginProof};
    use crate::BrokerUser;

    fn proof(user: Option<&str>, client: &str) -> LoginProof {
        LoginProof {
            login: LoginFacts {
                user: user.map(|user| BrokerUser::parse(user).unwrap()),
                account: user.map(|_| "alice".to_owned()),
                is_sign_on: false,
                client: client.parse().unwrap(),
                first: 1_795_332_600_000,
                issued: 1_795_332_605_000,
                expires: 1_795_368_600_000,
                nonce: *b"abcdefghijkl",
            },
            audience: "pam".to_owned(),
            secret: [7; 12],
        }
    }

    #[test]
    fn proofs_round_trip_and_are_short() {
        for (user, client) in [
            (Some("alice"), "10.77.0.20"),
            (Some("CORP\\alice"), "fd77::20"),
            (None, "::1"),
        ] {
            let original = proof(user, client);
            let mut signed = Vec::new();
            let token = original.sign(|message| {
                signed = message.to_vec();
                Ok::<_, ()>(vec![5; 64])
            });
            let token = token.unwrap();
            assert!(token.len() < 210, "{} bytes", token.len());
            let read = LoginProof::read(&token, |message, signature| {
                message == signed && signature == [5; 64]
            });
            assert_eq!(read, Some(original));
            assert_eq!(LoginProof::read(&token, |_, _| false), None);
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = LoginProof::read(&bytes, |_, _| true);
            let _ = LoginProof::from_claims(&bytes);
        }
    }
}
