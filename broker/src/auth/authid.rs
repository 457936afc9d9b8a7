//! The format of AUTHIDs.
//!
//! An AUTHID consists of three base64url parts, separated by dots: a signed [`LoginProof`], a secret,
//! and the certificate of the signer. So all replicas can verify it, and keep no list of issued ones.
//!
//! The authservice signs the proof if it checked the password with PAM, or if the user owns the process at the
//! socket for SSH logins. Otherwise, the replica signs. Agents do not accept such a proof.
//!
//! All AUTHIDs that follow from one password login form a [`chain`]. Each holds the ID of its
//! chain and its number in it.

pub mod chain;

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use pki::{Identity, Role, SignStatementError, Signers, VerifyStatementError};
use proto::{BrokerUser, LoginProof, Secret, SecretDigest, v1};
use runtime::NoRandomness;

use crate::config::Mechanism;

pub use proto::LoginFacts as Facts;

/// An AUTHID that is not signed yet.
#[derive(Clone)]
pub struct Draft {
    proof: LoginProof,
    /// Agents get only the proof. Without this secret, they can't use it as an AUTHID.
    secret: [u8; 12],
}

/// Why no AUTHID could be issued.
#[derive(Debug, thiserror::Error)]
pub enum MakeError {
    /// The system returned no random bytes for the nonce.
    #[error(transparent)]
    Random(#[from] NoRandomness),
    #[error("the AUTHID can't be signed")]
    Sign(#[source] SignStatementError),
}

/// Why an AUTHID is not valid here.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// It does not have the format of an AUTHID, or its parts do not belong together.
    #[error("it is malformed")]
    Malformed,
    /// The signature is invalid, or not one of this farm.
    #[error("the signature is invalid")]
    Signature(#[from] VerifyStatementError),
    /// It was issued by another broker, or for another mechanism.
    #[error("issued for {0:?}")]
    Audience(String),
}

/// Returns the facts of the first AUTHID of a chain. The user has authenticated `now`.
pub fn begin(
    user: Option<&BrokerUser>,
    client: IpAddr,
    now: u64,
    timeout: Duration,
) -> Result<Facts, MakeError> {
    let client = client.to_canonical();
    let owner = chain::owner(user, client);
    Ok(Facts {
        account: None,
        is_sign_on: false,
        user: user.cloned(),
        client,
        first: whole_seconds(now),
        issued: whole_seconds(now),
        expires: expiry(now, timeout),
        nonce: chain::begin(owner, runtime::random_bytes()?),
    })
}

/// Returns the facts of the AUTHID after `last`.
pub fn next(last: &Facts, client: IpAddr, now: u64, timeout: Duration) -> Facts {
    let (chain, number) = chain::split(&last.nonce);
    Facts {
        client: client.to_canonical(),
        issued: whole_seconds(now),
        expires: expiry(last.first, timeout),
        nonce: chain::joined(chain, number.saturating_add(1)),
        ..last.clone()
    }
}

impl Draft {
    /// Marks a login by single sign-on, also if the authservice has no certificate and gives no proof.
    pub(super) fn after_sign_on(mut self) -> Self {
        self.proof.login.is_sign_on = true;
        self
    }

    /// Creates an AUTHID for the broker `site`, which is empty for the main broker.
    pub fn new(facts: Facts, site: &str, mechanism: &Mechanism) -> Result<Self, MakeError> {
        let secret = runtime::random_bytes::<12>()?;
        let proof = LoginProof {
            login: facts,
            audience: audience(site, mechanism),
            secret: digest_of(&secret),
        };
        Ok(Self { proof, secret })
    }

    /// Moves the begin of the login to a later time.
    #[must_use]
    pub(super) fn begun_at(mut self, first: u64) -> Self {
        let login = &mut self.proof.login;
        login.expires = login
            .expires
            .saturating_add(first.saturating_sub(login.first));
        login.first = first;
        login.issued = first;
        self
    }

    /// The claims to be signed.
    pub fn proof(&self) -> &LoginProof {
        &self.proof
    }

    /// Returns the AUTHID with a signed proof for it.
    pub fn with_proof(&self, proof: &v1::LoginProof) -> Secret {
        let parts = [proof.token.as_slice(), &self.secret, &proof.signer];
        Secret::new(parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join("."))
    }

    /// Returns the AUTHID, signed by this replica.
    pub fn sign(&self, identity: &Identity) -> Result<Secret, MakeError> {
        let proof = identity.sign_login(&self.proof).map_err(MakeError::Sign)?;
        Ok(self.with_proof(&proof))
    }
}

/// Omits the secret.
impl std::fmt::Debug for Draft {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Draft").finish_non_exhaustive()
    }
}

/// Verifies that one of the `signers` has issued an AUTHID for this broker and this mechanism. Returns
/// its facts, and the proof for agents if the authservice signed it.
pub fn verify(
    text: &str,
    site: &str,
    mechanism: &Mechanism,
    signers: &Signers,
) -> Result<(Facts, Option<v1::LoginProof>), ReadError> {
    let (proof, secret) = parse(text).ok_or(ReadError::Malformed)?;
    let signer = signers.learn(&proof.signer)?;
    let claims = signer.verify_login(&proof.token)?;
    if claims.secret != digest_of(&secret) {
        return Err(ReadError::Malformed);
    }
    if claims.audience != audience(site, mechanism) {
        return Err(ReadError::Audience(claims.audience));
    }
    let is_for_agents = signer.subject().role == Role::Auth;
    Ok((claims.login, is_for_agents.then_some(proof)))
}

/// Splits an AUTHID into its proof and its secret.
fn parse(text: &str) -> Option<(v1::LoginProof, Vec<u8>)> {
    if text.len() > MAX_BYTES {
        return None;
    }
    let (token, rest) = text.split_once('.')?;
    let (secret, signer) = rest.split_once('.')?;
    let decoded = |part: &str| URL_SAFE_NO_PAD.decode(part).ok();
    let proof = v1::LoginProof {
        token: decoded(token)?,
        signer: decoded(signer)?,
    };
    Some((proof, decoded(secret)?))
}

/// Binds an AUTHID to its mechanism and its broker. An AUTHID that was issued without a password check is
/// not valid where passwords are checked, and that of one broker is not valid at another.
fn audience(site: &str, mechanism: &Mechanism) -> String {
    let mechanism = match mechanism {
        Mechanism::Pam => "pam".to_owned(),
        Mechanism::None => "none".to_owned(),
        Mechanism::LocalPeer => "peer".to_owned(),
        Mechanism::HttpsGet(config) => {
            let digest = digest_of(config.url.to_string().as_bytes());
            format!("https {}", URL_SAFE_NO_PAD.encode(digest))
        }
    };
    match site {
        "" => mechanism,
        site => format!("{mechanism} at {site}"),
    }
}

fn digest_of(bytes: &[u8]) -> SecretDigest {
    runtime::sha256(bytes)
}

fn expiry(first: u64, timeout: Duration) -> u64 {
    let timeout = runtime::milliseconds(timeout);
    whole_seconds(first.saturating_add(timeout))
}

/// Rounds milliseconds down to a whole second, because signed proofs have no fractions.
fn whole_seconds(milliseconds: u64) -> u64 {
    milliseconds.min(MAX_TIME) / 1000 * 1000
}

/// The year 10889; later times are not needed.
const MAX_TIME: u64 = 1 << 48;

/// Longer than any AUTHID, which has less than 2 KB, and short enough for the command lines of clients.
const MAX_BYTES: usize = 4096;

#[cfg(test)]
mod tests;
