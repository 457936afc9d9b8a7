//! Verification of ID tokens, as in section 3.1.3.7 of OpenID Connect Core.

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation, decode, decode_header};
use logins::sign_on::SignOnSettings;
use runtime::Clock;
use serde::Deserialize;
use serde_json::Value;

use crate::claims::Claims;

/// The keys that a provider publishes.
#[derive(Deserialize)]
pub(crate) struct KeySet {
    /// Parsed one by one, so that a key of an unknown kind does not hide the others.
    keys: Vec<Value>,
}

impl KeySet {
    /// Returns the public keys for signatures, with this ID if there is one.
    pub(crate) fn signing_keys(&self, id: Option<&str>) -> impl Iterator<Item = DecodingKey> {
        self.keys
            .iter()
            .filter_map(|key| Jwk::deserialize(key).ok())
            .filter(|key| {
                matches!(
                    key.common.public_key_use,
                    None | Some(PublicKeyUse::Signature)
                )
            })
            .filter(move |key| id.is_none() || key.common.key_id.as_deref() == id)
            .filter_map(decoding_key)
            .filter(|key| key.family() != AlgorithmFamily::Hmac)
    }
}

/// Some providers put a zero before the modulus, see section 6.3.1.1 of RFC 7518.
fn decoding_key(mut key: Jwk) -> Option<DecodingKey> {
    if matches!(&key.algorithm, AlgorithmParameters::EllipticCurve(it) if it.curve == EllipticCurve::P521)
    {
        return None;
    }
    if let AlgorithmParameters::RSA(rsa) = &mut key.algorithm {
        let bytes = URL_SAFE_NO_PAD.decode(&rsa.n).ok()?.into_iter();
        rsa.n = URL_SAFE_NO_PAD.encode(Vec::from_iter(bytes.skip_while(|byte| *byte == 0)));
    }
    DecodingKey::from_jwk(&key).ok()
}

pub(crate) fn is_supported(algorithm: &str) -> bool {
    let algorithm = algorithm.parse::<Algorithm>();
    algorithm.is_ok_and(|it| it.family() != AlgorithmFamily::Hmac)
}

/// Returns the claims of a token that the provider has just issued to this client. The caller must compare its nonce.
pub(crate) fn verify(token: &str, keys: &KeySet, settings: &SignOnSettings) -> Result<Claims> {
    let claims = decode_signed(token, keys, settings)?;
    ensure!(
        claims.text("iss") == Some(&settings.issuer),
        "it has another issuer"
    );
    ensure!(claims.text("sub").is_some(), "it has no sub");
    let is_for_us = match claims.get("azp") {
        Some(party) => *party == *settings.client_id,
        None => claims
            .get("aud")
            .and_then(Value::as_array)
            .is_none_or(|all| all.len() == 1),
    };
    ensure!(is_for_us, "it was issued to another client");
    let issued = claims
        .get("iat")
        .and_then(Value::as_f64)
        .context("it has no iat")?;
    let ahead = issued - Clock::system().since_epoch().as_secs_f64();
    ensure!(
        ahead <= LEEWAY_SECONDS as f64,
        "it was issued {ahead:.0} s in the future"
    );
    Ok(claims)
}

/// Checks the signature, the audience and the period of validity.
fn decode_signed(token: &str, keys: &KeySet, settings: &SignOnSettings) -> Result<Claims> {
    let header = decode_header(token)
        .ok()
        .filter(|header| header.alg.family() != AlgorithmFamily::Hmac);
    let header = header.context(
        "it is not signed with a supported public-key algorithm; at the provider, choose RS256 without encryption",
    )?;
    let mut validation = Validation::new(header.alg);
    validation.set_required_spec_claims(&["aud", "exp"]);
    validation.set_audience(&[&settings.client_id]);
    validation.validate_nbf = true;
    validation.leeway = LEEWAY_SECONDS;
    let candidates = keys.signing_keys(header.kid.as_deref());
    for key in candidates.filter(|key| key.family() == header.alg.family()) {
        match decode(token, &key, &validation) {
            Err(error) if *error.kind() == ErrorKind::InvalidSignature => {}
            decoded => return Ok(decoded?.claims),
        }
    }
    bail!("none of the provider's keys has signed it")
}

const LEEWAY_SECONDS: u64 = proto::MAX_SKEW / 1000;
