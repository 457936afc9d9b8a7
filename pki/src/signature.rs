//! Signatures of members outside TLS.
//!
//! A member signs a message with the key of its leaf, and sends the leaf with the signature. All
//! members can verify it offline: they have the root, and the issuing CA is in their own chain.

mod signers;

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use rustls::CertificateError;
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::certificate::{CertificateFacts, FactsError};
use crate::identity::Identity;
use crate::name::{Role, Subject};
pub use signers::Signers;

/// Size of a signature of [`Identity::sign`]: two numbers of 32 bytes.
pub const SIGNATURE_BYTES: usize = 64;

/// A message could not be signed, for example without random bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the signature could not be created")]
pub struct SignStatementError;

/// Why a signature is invalid.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum VerifyStatementError {
    /// The leaf can't be parsed or does not name a member.
    #[error("the certificate of the signature is not usable")]
    Leaf(#[source] FactsError),
    /// The leaf does not lead to one of our roots, is not valid now or was revoked.
    #[error("the certificate of the signature is not trusted")]
    Untrusted(#[source] rustls::Error),
    /// The signer is a member of another farm.
    #[error("signed by {found}, which is not a member of our farm")]
    ForeignFarm { found: Box<Subject> },
    /// The signer is a member, but may not sign this.
    #[error("signed by a member with the role {0}")]
    Role(Role),
    /// The signature does not fit the message, the context and the leaf.
    #[error("the signature is wrong")]
    Signature,
}

impl VerifyStatementError {
    /// Returns whether the leaf is on the list of revoked certificates.
    pub fn is_revoked(&self) -> bool {
        *self == Self::Untrusted(CertificateError::Revoked.into())
    }
}

/// A verified leaf of another member, for its signatures.
#[derive(Clone, Debug)]
pub struct TrustedLeaf {
    subject: Subject,
    not_after: UnixTime,
    key: UnparsedPublicKey<Vec<u8>>,
}

impl TrustedLeaf {
    /// The member.
    pub fn subject(&self) -> &Subject {
        &self.subject
    }

    /// When the certificate expires.
    pub fn not_after(&self) -> UnixTime {
        self.not_after
    }

    pub(crate) fn is_valid(&self, now: UnixTime) -> bool {
        now <= self.not_after
    }

    /// Verifies a signature of `message` for `context`.
    pub fn verify(
        &self,
        context: &str,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), VerifyStatementError> {
        self.key
            .verify(&signed_bytes(context, message), signature)
            .or(Err(VerifyStatementError::Signature))
    }
}

impl Identity {
    /// Signs `message` with the key of our leaf. `context` names the purpose: a signature is only
    /// valid for its own context.
    pub fn sign(
        &self,
        context: &str,
        message: &[u8],
    ) -> Result<[u8; SIGNATURE_BYTES], SignStatementError> {
        let bytes = signed_bytes(context, message);
        let signature = self
            .configs
            .key
            .sign(&SystemRandom::new(), &bytes)
            .or(Err(SignStatementError))?;
        signature.as_ref().try_into().or(Err(SignStatementError))
    }

    /// Verifies the leaf of another member of our farm, for its signatures. The caller must check its role.
    pub fn trusted_leaf(
        &self,
        leaf: &[u8],
        now: UnixTime,
    ) -> Result<TrustedLeaf, VerifyStatementError> {
        let facts = CertificateFacts::read(leaf).map_err(VerifyStatementError::Leaf)?;
        let subject = facts.subject().map_err(VerifyStatementError::Leaf)?;
        let intermediates = self.chain().get(1..).unwrap_or_default();
        self.configs
            .verifier
            .verify_client_cert(&CertificateDer::from(leaf), intermediates, now)
            .map_err(VerifyStatementError::Untrusted)?;
        if self
            .revocations()
            .refuses(&subject, &facts.serial, facts.issuance.generation)
        {
            let revoked = CertificateError::Revoked.into();
            return Err(VerifyStatementError::Untrusted(revoked));
        }
        if subject.farm != self.subject().farm {
            let found = Box::new(subject);
            return Err(VerifyStatementError::ForeignFarm { found });
        }
        Ok(TrustedLeaf {
            subject,
            not_after: facts.not_after,
            key: UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, facts.public_key),
        })
    }
}

/// Returns the bytes to sign. The length of the context keeps it separate from the message.
fn signed_bytes(context: &str, message: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX.len() + 8 + context.len() + message.len());
    bytes.extend_from_slice(PREFIX);
    bytes.extend_from_slice(&(context.len() as u64).to_be_bytes());
    bytes.extend_from_slice(context.as_bytes());
    bytes.extend_from_slice(message);
    bytes
}

/// The context of signatures of renewal requests, see [`Identity::sign`].
pub(crate) const RENEWAL: &str = "renewal";

/// Domain separation: no TLS message starts with these bytes.
const PREFIX: &[u8] = b"x2gobroker statement\0";
