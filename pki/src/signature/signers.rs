//! Signatures of policies and of proofs that a user has logged in, and the certificates of their signers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::{LoginProof, Stored as _, v1};
use runtime::{Clock, UnixTime};

use super::{SignStatementError, TrustedLeaf, VerifyStatementError};
use crate::identity::{Identity, IdentityWatch};
use crate::name::Role;

/// Verifies the certificates of signers, and remembers valid ones, since few members sign all proofs.
///
/// A certificate is verified again after each change of our identity, since that includes the trusted
/// roots and the revoked certificates.
#[derive(Debug)]
pub struct Signers {
    identity: IdentityWatch,
    clock: Clock,
    roles: &'static [Role],
    /// The valid signers by certificate.
    signers: Mutex<HashMap<Vec<u8>, Signer>>,
}

#[derive(Debug)]
struct Signer {
    leaf: Arc<TrustedLeaf>,
    verified_by: Arc<Identity>,
}

impl Signers {
    /// Trusts only members with these roles.
    pub fn new(identity: IdentityWatch, clock: Clock, roles: &'static [Role]) -> Self {
        Self {
            identity,
            clock,
            roles,
            signers: Mutex::default(),
        }
    }

    /// Verifies the certificate of a signer, unless it is known.
    pub fn learn(&self, leaf: &[u8]) -> Result<Arc<TrustedLeaf>, VerifyStatementError> {
        let identity = self.identity.borrow().clone();
        let now = self.clock.now();
        let is_current = |signer: &Signer| {
            Arc::ptr_eq(&signer.verified_by, &identity) && signer.leaf.is_valid(now)
        };
        if let Some(signer) = self.signers().get(leaf)
            && is_current(signer)
        {
            return Ok(Arc::clone(&signer.leaf));
        }
        let trusted = Arc::new(identity.trusted_leaf(leaf, now)?);
        let role = trusted.subject().role;
        if !self.roles.contains(&role) {
            return Err(VerifyStatementError::Role(role));
        }
        let mut signers = self.signers();
        signers.retain(|_, signer| is_current(signer));
        if signers.len() < MAX_SIGNERS {
            let signer = Signer {
                leaf: Arc::clone(&trusted),
                verified_by: identity,
            };
            signers.insert(leaf.to_vec(), signer);
        }
        Ok(trusted)
    }

    fn signers(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Signer>> {
        self.signers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Identity {
    /// Signs a proof of a login.
    pub fn sign_login(&self, proof: &LoginProof) -> Result<v1::LoginProof, SignStatementError> {
        let token = proof.sign(|message| {
            self.sign(CONTEXT, message)
                .map(|signature| signature.to_vec())
        })?;
        Ok(self.as_signer_of(token))
    }

    /// Signs the statement that this member asks for a check of a login. `now` is in milliseconds since 1970.
    pub fn sign_check(&self, now: u64) -> Result<v1::LoginProof, SignStatementError> {
        let time = now.to_be_bytes();
        let signature = self.sign(CHECK_CONTEXT, &time)?;
        Ok(self.as_signer_of([&time[..], &signature].concat()))
    }

    pub fn sign_policy(&self, policy: &v1::Policy) -> Result<v1::SignedPolicy, SignStatementError> {
        let policy = policy.to_bytes();
        let signature = self.sign(POLICY_CONTEXT, &policy)?.to_vec();
        Ok(v1::SignedPolicy {
            policy,
            signature,
            signer: self.leaf(),
        })
    }

    /// Returns the policy if root on the broker that it names has signed it.
    pub fn verify_policy(
        &self,
        signed: &v1::SignedPolicy,
        now: UnixTime,
    ) -> Result<v1::Policy, VerifyStatementError> {
        let leaf = self.trusted_leaf(&signed.signer, now)?;
        let signer = leaf.subject();
        if signer.role != Role::Auth {
            return Err(VerifyStatementError::Role(signer.role));
        }
        leaf.verify(POLICY_CONTEXT, &signed.policy, &signed.signature)?;
        v1::Policy::from_bytes(&signed.policy)
            .filter(|policy| policy.broker == signer.node.as_str())
            .ok_or(VerifyStatementError::Signature)
    }

    fn leaf(&self) -> Vec<u8> {
        let leaf = self.chain().first();
        leaf.map(|leaf| leaf.to_vec()).unwrap_or_default()
    }

    fn as_signer_of(&self, token: Vec<u8>) -> v1::LoginProof {
        let signer = self.leaf();
        v1::LoginProof { token, signer }
    }
}

impl TrustedLeaf {
    /// Returns when this member has signed a token with [`Identity::sign_check`].
    pub fn verify_check(&self, token: &[u8]) -> Result<u64, VerifyStatementError> {
        let (time, signature) = token
            .split_first_chunk()
            .ok_or(VerifyStatementError::Signature)?;
        self.verify(CHECK_CONTEXT, time, signature)?;
        Ok(u64::from_be_bytes(*time))
    }

    /// Returns the claims of a proof of a login that this member has signed.
    pub fn verify_login(&self, token: &[u8]) -> Result<LoginProof, VerifyStatementError> {
        LoginProof::read(token, |message, signature| {
            self.verify(CONTEXT, message, signature).is_ok()
        })
        .ok_or(VerifyStatementError::Signature)
    }
}

/// Separates the signatures from others with the same key.
const CONTEXT: &str = "login";
const CHECK_CONTEXT: &str = "check-login";
const POLICY_CONTEXT: &str = "policy";

/// Clients can't fill this: it holds only certificates that the CA has issued for these roles, and a
/// farm has far fewer of them.
const MAX_SIGNERS: usize = 1024;
