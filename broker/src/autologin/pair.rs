//! A key pair for one login, in the forms that sshd and X2Go Client read.

use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use aws_lc_rs::rsa::{self, KeySize};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::{PublicKey, Secret};
use ring::rsa::PublicKeyComponents;
use ring::signature::RsaKeyPair;
use zeroize::Zeroizing;

/// A key pair for a single login.
#[derive(Debug)]
pub struct KeyPair {
    /// The public key for the server: `ssh-rsa` and the data.
    pub public: PublicKey,
    /// The private key for the client: PEM with a line break at its end.
    pub private: Secret,
}

/// The cryptographic library failed.
#[derive(Debug, thiserror::Error)]
#[error("no RSA key could be created")]
pub struct PairError;

impl KeyPair {
    /// Creates a key pair that sshd also accepts with `RequiredRSASize 3072`. Takes 0.4 s of CPU time, so
    /// call it on a blocking thread.
    pub fn generate() -> Result<Self, PairError> {
        let pair = rsa::KeyPair::generate(KeySize::Rsa3072).or(Err(PairError))?;
        let pkcs8: Pkcs8V1Der<'_> = pair.as_der().or(Err(PairError))?;
        let pkcs1 = pkcs8.as_ref().get(PKCS8_HEAD_BYTES..).unwrap_or_default();
        // Refuses anything else than an RSAPrivateKey.
        let key = RsaKeyPair::from_der(pkcs1).or(Err(PairError))?;
        let line = public_line(&key.public().into()).ok_or(PairError)?;
        Ok(Self {
            public: PublicKey::parse(&line).or(Err(PairError))?,
            private: Secret::new(pem(pkcs1)),
        })
    }
}

/// RFC 4253, 6.6.
fn public_line(key: &PublicKeyComponents<Vec<u8>>) -> Option<String> {
    // RFC 4251, 5: a zero keeps numbers positive whose first bit is set, as in each modulus.
    let modulus = [&[0_u8][..], &key.n].concat();
    let mut blob = Vec::new();
    for field in [ALGORITHM.as_bytes(), &key.e, &modulus] {
        blob.extend(u32::try_from(field.len()).ok()?.to_be_bytes());
        blob.extend(field);
    }
    Some(format!("{ALGORITHM} {}", STANDARD.encode(blob)))
}

/// RFC 7468: lines of 64 characters.
fn pem(pkcs1: &[u8]) -> String {
    let text = Zeroizing::new(STANDARD.encode(pkcs1));
    // A growing string would leave copies of the key in memory.
    let n_breaks = text.len().div_ceil(PEM_LINE);
    let mut pem = String::with_capacity(text.len() + n_breaks + BEGIN.len() + END.len());
    pem.push_str(BEGIN);
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let (line, after) = rest.split_at_checked(PEM_LINE).unwrap_or((rest, ""));
        pem.push_str(line);
        pem.push('\n');
        rest = after;
    }
    pem.push_str(END);
    pem
}

/// RFC 5958, 2: the fields before the RSAPrivateKey of RFC 8017, A.1.2, which is the last one. Their
/// length is the same for all keys of 3072 bits.
const PKCS8_HEAD_BYTES: usize = 26;

const ALGORITHM: &str = "ssh-rsa";
const BEGIN: &str = "-----BEGIN RSA PRIVATE KEY-----\n";
const END: &str = "-----END RSA PRIVATE KEY-----\n";
const PEM_LINE: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes the bytes between the PEM markers.
    fn der_of(pem: &str) -> Vec<u8> {
        let body = pem.strip_prefix(BEGIN).unwrap().strip_suffix(END).unwrap();
        STANDARD.decode(body.replace('\n', "")).unwrap()
    }

    #[test]
    fn public_and_private_key_belong_together_and_have_the_recorded_format() {
        let pair = KeyPair::generate().unwrap();
        let pem = pair.private.expose();
        // ring accepts only a plain RSAPrivateKey with two primes, and checks it.
        let key = RsaKeyPair::from_der(&der_of(pem)).unwrap();
        let public = PublicKeyComponents::<Vec<u8>>::from(key.public());
        let data = pair.public.as_str().strip_prefix("ssh-rsa ").unwrap();
        let blob = STANDARD.decode(data).unwrap();
        assert_eq!(public.n.len(), 384);
        assert!(blob.starts_with(b"\0\0\0\x07ssh-rsa\0\0\0\x03\x01\0\x01\0\0\x01\x81\0"));
        assert!(blob.ends_with(&public.n));
        // As in golden/ssh-auto-select, no line is longer than 64.
        let lines: Vec<&str> = pem.lines().collect();
        assert!(lines.len() == 39 || lines.len() == 40, "{}", lines.len());
        let body = &lines[1..lines.len() - 2];
        assert!(body.iter().all(|line| line.len() == 64));
    }

    #[test]
    fn pairs_are_unique_and_not_shown_by_debug() {
        let (one, other) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        assert_ne!(one.public, other.public);
        assert_ne!(one.private, other.private);
        assert!(!format!("{one:?}").contains("PRIVATE"));
    }
}
