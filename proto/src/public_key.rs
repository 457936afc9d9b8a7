//! SSH public keys that the broker accepts from clients.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A public key as a safe line for an authorized_keys file.
///
/// The key is a valid RSA, ECDSA or Ed25519 key. Only options that restrict the key are allowed.
/// The client's comment is removed, since it can contain any text. So the line never contains
/// quotes, backslashes, control characters, or special characters of shells and patterns.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PublicKey {
    line: Arc<str>,
}

/// Why a public key is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PublicKeyError {
    #[error("the public key is empty")]
    Empty,
    #[error("the public key is longer than {MAX_BYTES} bytes")]
    TooLong,
    #[error("the public key contains a control character or a quote")]
    Character,
    #[error("the public key has an option that is not allowed or repeated")]
    Option,
    #[error("the public key must be ssh-rsa, ssh-ed25519 or ecdsa-sha2-nistp256, 384 or 521")]
    Type,
    #[error("the data of the public key does not fit its type")]
    Data,
    #[error("an RSA key must have {MIN_RSA_BITS} to {MAX_RSA_BITS} bits")]
    RsaBits,
}

impl PublicKey {
    /// Parses a line of an authorized_keys file: optional options, type, data, optional comment.
    pub fn parse(text: &str) -> Result<Self, PublicKeyError> {
        if text.len() > MAX_BYTES {
            return Err(PublicKeyError::TooLong);
        }
        let text = text.trim_matches(' ');
        if text.is_empty() {
            return Err(PublicKeyError::Empty);
        }
        if text.chars().any(|c| c.is_control() || "\"'`".contains(c)) {
            return Err(PublicKeyError::Character);
        }
        let mut words = text.split(' ').filter(|word| !word.is_empty());
        let mut next = || words.next().unwrap_or_default();
        let first = next();
        let has_options = Algorithm::of(first).is_none();
        let name = if has_options {
            check_options(first)?;
            next()
        } else {
            first
        };
        let algorithm = Algorithm::of(name).ok_or(PublicKeyError::Type)?;
        let data = next();
        let blob = STANDARD.decode(data).or(Err(PublicKeyError::Data))?;
        algorithm.check(&blob)?;
        let line = if has_options {
            format!("{first} {name} {data}")
        } else {
            format!("{name} {data}")
        };
        Ok(Self { line: line.into() })
    }

    /// The type and the data, without options. Identifies the key.
    pub fn without_options(&self) -> &str {
        let (_, key) = self.parts();
        key
    }

    pub fn is_rsa(&self) -> bool {
        self.without_options().starts_with("ssh-rsa ")
    }

    /// The options, unchanged.
    pub fn options(&self) -> impl Iterator<Item = &str> {
        let (options, _) = self.parts();
        options.split(',').filter(|option| !option.is_empty())
    }

    /// Returns the options, which may be empty, and the key.
    fn parts(&self) -> (&str, &str) {
        match self.line.split_once(' ') {
            // A key has a type and data, with one space between them.
            Some((options, key)) if key.contains(' ') => (options, key),
            _ => ("", &self.line),
        }
    }

    /// The line, without line break and comment.
    pub fn as_str(&self) -> &str {
        &self.line
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.line)
    }
}

/// A supported key type.
#[derive(Clone, Copy, Debug)]
enum Algorithm {
    Rsa,
    Ed25519,
    Ecdsa {
        curve: &'static str,
        /// The length of an uncompressed point.
        point_bytes: usize,
    },
}

impl Algorithm {
    fn of(name: &str) -> Option<Self> {
        Some(match name {
            "ssh-rsa" => Self::Rsa,
            "ssh-ed25519" => Self::Ed25519,
            "ecdsa-sha2-nistp256" => Self::Ecdsa {
                curve: "nistp256",
                point_bytes: 65,
            },
            "ecdsa-sha2-nistp384" => Self::Ecdsa {
                curve: "nistp384",
                point_bytes: 97,
            },
            "ecdsa-sha2-nistp521" => Self::Ecdsa {
                curve: "nistp521",
                point_bytes: 133,
            },
            _ => return None,
        })
    }

    /// Checks the data of a key: length-prefixed fields, see RFC 4253 (6.6), RFC 5656 (3.1) and
    /// RFC 8709 (4).
    fn check(self, blob: &[u8]) -> Result<(), PublicKeyError> {
        let mut fields = Fields(blob);
        let name = fields.next()?;
        let is_good = match self {
            Self::Rsa => {
                let exponent = fields.next()?;
                let modulus = fields.next()?;
                let modulus_bits = bits(modulus).ok_or(PublicKeyError::Data)?;
                if name == b"ssh-rsa" && !(MIN_RSA_BITS..=MAX_RSA_BITS).contains(&modulus_bits) {
                    return Err(PublicKeyError::RsaBits);
                }
                let is_odd = exponent.last().is_some_and(|last| last % 2 == 1);
                let exponent_bits = bits(exponent).unwrap_or_default();
                let exponent_is_good = is_odd && (2..=MAX_EXPONENT_BITS).contains(&exponent_bits);
                name == b"ssh-rsa" && exponent_is_good
            }
            Self::Ed25519 => name == b"ssh-ed25519" && fields.next()?.len() == 32,
            Self::Ecdsa { curve, point_bytes } => {
                let curve_name = fields.next()?;
                let point = fields.next()?;
                // An uncompressed point starts with 4 (SEC 1, 2.3.3).
                name == format!("ecdsa-sha2-{curve}").as_bytes()
                    && curve_name == curve.as_bytes()
                    && point.len() == point_bytes
                    && point.first() == Some(&4)
            }
        };
        if !is_good || !fields.0.is_empty() {
            return Err(PublicKeyError::Data);
        }
        Ok(())
    }
}

/// The unread rest of a key's data.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn next(&mut self) -> Result<&'a [u8], PublicKeyError> {
        let (length, rest) = self.0.split_first_chunk().ok_or(PublicKeyError::Data)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).or(Err(PublicKeyError::Data))?;
        let (field, rest) = rest.split_at_checked(length).ok_or(PublicKeyError::Data)?;
        self.0 = rest;
        Ok(field)
    }
}

/// Returns the number of bits of a positive mpint (RFC 4251, 5). None if it is negative, zero
/// or has unnecessary leading zeros.
fn bits(number: &[u8]) -> Option<usize> {
    let digits = match number {
        [0, high, ..] if *high >= 0x80 => number.get(1..)?,
        [high, ..] if (1..0x80).contains(high) => number,
        _ => return None,
    };
    let unused = digits.first()?.leading_zeros();
    (digits.len() * 8).checked_sub(usize::try_from(unused).ok()?)
}

/// Checks that `text` is a list of different restrictions.
fn check_options(text: &str) -> Result<(), PublicKeyError> {
    let options: Vec<String> = text.split(',').map(str::to_ascii_lowercase).collect();
    let is_known = |option: &String| RESTRICTIONS.contains(&option.as_str());
    if !options.iter().any(is_known) {
        // Probably a key type that is not supported.
        return Err(PublicKeyError::Type);
    }
    let unique: BTreeSet<&String> = options.iter().collect();
    let has_repetition = unique.len() < options.len();
    if has_repetition || !options.iter().all(is_known) {
        return Err(PublicKeyError::Option);
    }
    Ok(())
}

/// Options that restrict a key, see sshd(8), AUTHORIZED_KEYS FILE FORMAT. Case-insensitive.
/// pyhoca-cli sends `no-X11-forwarding,no-pty,no-user-rc`.
const RESTRICTIONS: &[&str] = &[
    "no-agent-forwarding",
    "no-port-forwarding",
    "no-pty",
    "no-user-rc",
    "no-x11-forwarding",
    "restrict",
];

/// Maximum length of a line. An RSA key of 16384 bits takes 2.8 KB.
const MAX_BYTES: usize = 4096;

/// The default of sshd (sshd_config(5), RequiredRSASize).
const MIN_RSA_BITS: usize = 1024;

/// The maximum of ssh-keygen.
const MAX_RSA_BITS: usize = 16_384;

/// The usual exponent 65537 has 17 bits. Long exponents make signature checks slow.
const MAX_EXPONENT_BITS: usize = 64;

#[cfg(test)]
mod tests;
