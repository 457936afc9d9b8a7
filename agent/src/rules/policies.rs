//! The newest policy of each broker.
//!
//! A daemon only carries a policy. Root has signed it with a date, so no daemon can make one, or bring an old one back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use pki::{Identity, NodeName, Role, VerifyStatementError};
use proto::Stored as _;
use proto::policy::{POLICY_LIFE, Policy, SignedPolicy};
use proto::v1::StoredPolicies;
use runtime::Clock;
use runtime::files::{FileError, PRIVATE, write_file};

#[derive(Debug)]
pub(super) struct Policies {
    file: PathBuf,
    by_broker: BTreeMap<String, (SignedPolicy, Policy)>,
    is_saved: bool,
}

/// Why a policy is not accepted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PolicyError {
    #[error("the policy is not signed by root on a broker: {0}")]
    Signature(#[from] VerifyStatementError),
    #[error("the date of the policy differs by hours from the clock of this server")]
    Date,
    #[error("this server has a newer policy of that broker")]
    Superseded,
}

impl Policies {
    /// Reads the file. The signatures were checked before it was written, and their certificates may have expired since.
    pub(super) fn load(state_directory: &Path) -> Self {
        let file = state_directory.join("policies");
        let stored = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Some(StoredPolicies::default())
            }
            bytes => bytes.ok().and_then(|it| StoredPolicies::from_bytes(&it)),
        };
        if stored.is_none() {
            tracing::warn!(path = %file.display(), "this file can't be read; the brokers send their policies again");
        }
        let all = stored.unwrap_or_default().policies.into_iter();
        let parsed = all.filter_map(|signed| {
            let policy = Policy::from_bytes(&signed.policy)?;
            Some((policy.broker.clone(), (signed, policy)))
        });
        Self {
            file,
            by_broker: parsed.collect(),
            is_saved: true,
        }
    }

    pub(super) fn all(&self) -> Vec<&Policy> {
        self.by_broker.values().map(|(_, policy)| policy).collect()
    }

    pub(super) fn accept(
        &mut self,
        signed: SignedPolicy,
        identity: &Identity,
        clock: &Clock,
    ) -> Result<(), PolicyError> {
        let policy = identity.verify_policy(&signed, clock.now())?;
        match self.by_broker.get(&policy.broker) {
            Some((_, known)) if *known == policy => return Ok(()),
            Some((_, known)) if known.issued >= policy.issued => {
                return Err(PolicyError::Superseded);
            }
            _ if policy.age(clock.since_epoch()) > POLICY_LIFE => return Err(PolicyError::Date),
            _ => {}
        }
        self.by_broker
            .insert(policy.broker.clone(), (signed, policy));
        self.is_saved = false;
        Ok(())
    }

    /// Drops the policies of brokers that were retired, revoked or replaced.
    pub(super) fn drop_removed(&mut self, identity: &Identity, clock: &Clock) {
        let is_removed = |broker: &String, (signed, policy): &mut (SignedPolicy, Policy)| {
            let name = NodeName::parse(broker).ok();
            let removal = name.and_then(|name| identity.revocation_of(&name, Role::Auth));
            // A certificate that has expired does not tell whether it was revoked.
            let is_older = removal.is_some_and(|time| time.as_secs() >= policy.issued / 1000);
            let signer = identity.trusted_leaf(&signed.signer, clock.now());
            signer.is_err_and(|error| error.is_revoked() || is_older)
        };
        for (broker, _) in self.by_broker.extract_if(.., is_removed) {
            tracing::info!(broker, "the policy of a removed broker no longer counts");
            self.is_saved = false;
        }
    }

    /// Blocks.
    pub(super) fn save(&mut self) -> Result<(), FileError> {
        if !self.is_saved {
            let policies = self.by_broker.values().map(|(signed, _)| signed.clone());
            let policies = policies.collect();
            write_file(&self.file, StoredPolicies { policies }.to_bytes(), PRIVATE)?;
            self.is_saved = true;
        }
        Ok(())
    }
}
