//! One SSH identity for all brokers, so that clients accept each of them under the shared name.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use broker::config::{Config, OwnPart};
use provision::systemd::{AGENT_UNIT, UnitAction};
use provision::{
    AGENT_PROGRAM, Change, Content, FileFacts, Host, Journal, Plan, Transaction, sshd,
};
use runtime::files::PRIVATE;

use crate::bundle::{HostKey, ensure_only_root_writes};
use crate::known_hosts::KeyChange;

/// The host keys that sshd uses here.
#[derive(Default)]
pub(crate) struct HostKeyFacts {
    pairs: Vec<KeyPair>,
    has_certificates: bool,
    has_agent: bool,
    needs_reload: bool,
    /// The content of [`SHARING_MARKER`].
    marker: String,
    /// The content of [`RECEIVED_KEYS`]. None up to version 0.5.0.
    received: Option<String>,
}

struct KeyPair {
    private: KeyFile,
    public: KeyFile,
}

struct KeyFile {
    current: FileFacts,
    /// The file as it was before this host got shared keys.
    original: Option<FileFacts>,
}

impl HostKeyFacts {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        let settings = sshd::read_settings(host, &[]).await?;
        let mut pairs = Vec::new();
        for path in settings.host_keys().filter(|path| host.exists(path)) {
            pairs.push(KeyPair {
                private: KeyFile::read(host, path)?,
                public: KeyFile::read(host, &format!("{path}.pub"))?,
            });
        }
        ensure!(
            !pairs.is_empty(),
            "found no SSH host key on this host; check the HostKey lines that sshd -T prints"
        );
        Ok(Self {
            pairs,
            has_certificates: settings.has_host_certificate(),
            marker: host.text(SHARING_MARKER)?,
            received: host
                .exists(RECEIVED_KEYS)
                .then(|| host.text(RECEIVED_KEYS))
                .transpose()?,
            has_agent: host.exists(AGENT_PROGRAM),
            needs_reload: Journal::read(host)?.is_unfinished(RELOAD),
        })
    }

    /// Returns whether a key is in place of this host's own one. Not so if the admin has made a new key since.
    fn is_received(&self, pair @ KeyPair { private, public }: &KeyPair) -> bool {
        let key = public_key(&public.current);
        let is_listed = self.received.as_ref().map_or_else(
            // Setup writes no comment, unlike ssh-keygen.
            || String::from_utf8_lossy(&public.current.content).trim() == key,
            |list| list.lines().any(|line| line == key),
        );
        // After an interruption, only the private key is replaced.
        private.original.is_some() && (is_listed || pair.has_original_public_key())
    }

    pub(crate) fn export(&self, with_private: bool) -> Vec<HostKey> {
        let export = |pair: &KeyPair| HostKey {
            public: public_key(&pair.public.current),
            private: with_private.then(|| Content(pair.private.current.content.to_vec())),
        };
        self.pairs.iter().map(export).collect()
    }

    /// Returns lines with which clients accept both brokers under one name. None if they need no such lines.
    pub(crate) fn known_hosts_lines(&self, theirs: &[HostKey], name: &str) -> Option<String> {
        let own = self.export(false);
        let keys = BTreeSet::from_iter(own.iter().chain(theirs).map(|key| &key.public));
        (keys.len() > own.len().max(theirs.len()))
            .then(|| keys.iter().map(|key| format!("{name} {key}\n")).collect())
    }

    /// Returns which key takes the place of each one that this host has had.
    pub(crate) fn changes(&self, theirs: &[HostKey]) -> Vec<KeyChange> {
        let files = self
            .pairs
            .iter()
            .flat_map(|pair| pair.public.original.iter().chain([&pair.public.current]));
        let change = |old: String| {
            Some(KeyChange {
                new: of_same_type(theirs, &old)?.public.clone(),
                old,
            })
        };
        files.map(public_key).filter_map(change).collect()
    }

    /// A dry run has no private keys.
    pub(crate) fn plan_sharing(&self, theirs: &[HostKey], is_dry_run: bool) -> Result<Plan> {
        ensure!(!theirs.is_empty(), NO_KEYS);
        ensure!(
            !self.has_certificates,
            "sshd has a HostCertificate, which would not fit other keys"
        );
        let [here, there] = [&self.export(false), theirs].map(types_of);
        // A client knows only one type, and any broker must offer that.
        ensure!(
            here == there,
            "sshd has host keys of the types {here} here, and {there} there; make the HostKey lines equal"
        );
        let mut changes = Vec::new();
        for pair @ KeyPair { private, public } in &self.pairs {
            let own = public_key(&public.current);
            let Some(key) = of_same_type(theirs, &own).filter(|key| key.public != own) else {
                continue;
            };
            ensure!(key.private.is_some() || is_dry_run, NO_KEYS);
            let is_own = !self.is_received(pair);
            changes.extend(
                key.private
                    .iter()
                    .flat_map(|content| private.replace(&content.0, is_own)),
            );
            // Last, since it tells a later run that this pair is done.
            changes.extend(public.replace(format!("{}\n", key.public).as_bytes(), is_own));
        }
        let received = self.pairs.iter().filter(|pair| self.is_received(pair));
        let received = received
            .filter(|pair| !pair.has_original_public_key())
            .map(|pair| public_key(&pair.public.current))
            .chain(theirs.iter().map(|key| key.public.clone()));
        let received = String::from_iter(BTreeSet::from_iter(received.map(|key| key + "\n")));
        let mut plan = Plan::default();
        if !changes.is_empty() || self.needs_reload {
            plan.say(ANNOUNCEMENT);
            changes.splice(
                ..0,
                [
                    Change::begin(RELOAD),
                    Change::write(SHARING_MARKER, self.marker.as_str(), PRIVATE),
                    Change::write(RECEIVED_KEYS, received, PRIVATE),
                ],
            );
            changes.push(Change::ReloadSshd { edited_at: None });
            plan.add(Transaction {
                changes,
                report: format!("Replaced the SSH host keys; the own ones are beside them, with the ending {ORIGINAL}\n"),
                summary: Some("Replace the SSH host keys, and reload sshd\n".to_owned()),
                ..Transaction::default()
            });
            // Brokers accept only the key that the agent has reported.
            let restart = self
                .has_agent
                .then(|| Change::units(UnitAction::TryRestart, &[AGENT_UNIT]));
            plan.apply(restart.into_iter().chain([Change::finish(RELOAD)]), "");
        }
        Ok(plan)
    }

    /// Notes that another broker gets the keys.
    pub(crate) fn plan_export(&self) -> Plan {
        let are_own = self.pairs.iter().any(|pair| !self.is_received(pair));
        let mut plan = Plan::default();
        plan.apply(
            are_own.then(|| Change::write(SHARING_MARKER, GAVE_OWN_KEYS, PRIVATE)),
            "",
        );
        plan
    }

    pub(crate) fn plan_restoring(&self) -> Plan {
        let mut plan = Plan::default();
        if self.marker == GAVE_OWN_KEYS {
            plan.warn("other brokers have got this host's own SSH host keys, which stay here; replace them here, or erase the disk");
        }
        let (received, own): (Vec<_>, Vec<_>) =
            self.pairs.iter().partition(|pair| self.is_received(pair));
        for pair in own.iter().filter(|pair| pair.private.original.is_some()) {
            plan.say(format!(
                "Kept the SSH host key {}, which is newer than the shared one; the key from before is beside it, with the \
                 ending {ORIGINAL}\n",
                pair.private.current.target.display()
            ));
        }
        let files = received
            .into_iter()
            .flat_map(|pair| [&pair.private, &pair.public]);
        let replaced =
            Vec::from_iter(files.filter_map(|file| Some((&file.current, file.original.as_ref()?))));
        if replaced.is_empty() {
            return plan;
        }
        let edits = replaced
            .iter()
            .filter_map(|(current, original)| Change::edit(current, original.content.to_vec()));
        let removals = replaced
            .iter()
            .map(|(_, original)| Change::Remove(original.target.clone()));
        plan.apply(edits.chain([Change::ReloadSshd { edited_at: None }]).chain(removals),
            "Restored this host's own SSH host keys; whoever knows it by the shared ones will see a changed key\n",
        );
        plan
    }
}

impl KeyPair {
    fn has_original_public_key(&self) -> bool {
        let (current, original) = (&self.public.current, self.public.original.as_ref());
        original.is_none_or(|old| public_key(old) == public_key(current))
    }
}

impl KeyFile {
    fn read(host: &Host, path: &str) -> Result<Self> {
        let current = host.file(path)?.with_context(|| {
            format!("{path} is missing; each SSH host key needs both of its files")
        })?;
        ensure_only_root_writes(&host.path(path))?;
        Ok(Self {
            original: host.file(path_of_original(&current))?,
            current,
        })
    }

    /// Saves the present file if it is this host's own key.
    fn replace(&self, content: &[u8], is_own: bool) -> impl Iterator<Item = Change> + use<> {
        let save = || {
            Change::write(
                path_of_original(&self.current),
                self.current.content.to_vec(),
                PRIVATE,
            )
        };
        // An interrupted run may have replaced it already.
        let is_new = is_own && *self.current.content != content;
        (self.original.is_none() || is_new)
            .then(save)
            .into_iter()
            .chain(Change::edit(&self.current, content))
    }
}

pub(crate) fn ensure_shareable(config: &Config) -> Result<()> {
    let node = &config.mesh.node;
    ensure!(
        !config.own_parts.contains(&OwnPart::SshHostKeys),
        "{node} shares no SSH host keys, because of keep-own in its x2gobroker.conf"
    );
    Ok(())
}

fn path_of_original(file: &FileFacts) -> String {
    format!("{}{ORIGINAL}", file.target.display())
}

fn public_key(file: &FileFacts) -> String {
    Vec::from_iter(
        String::from_utf8_lossy(&file.content)
            .split_whitespace()
            .take(2),
    )
    .join(" ")
}

fn of_same_type<'a>(keys: &'a [HostKey], public: &str) -> Option<&'a HostKey> {
    keys.iter()
        .find(|key| type_of(&key.public) == type_of(public))
}

fn types_of(keys: &[HostKey]) -> String {
    Vec::from_iter(BTreeSet::from_iter(
        keys.iter().map(|key| type_of(&key.public)),
    ))
    .join(", ")
}

fn type_of(public: &str) -> &str {
    public.split(' ').next().unwrap_or_default()
}

/// Exists on a host that has given or taken SSH host keys.
pub(crate) const SHARING_MARKER: &str = "/var/lib/x2gobroker-setup/shares-host-keys";
/// The public halves of the keys that this host has taken.
pub(crate) const RECEIVED_KEYS: &str = "/var/lib/x2gobroker-setup/received-host-keys";
const GAVE_OWN_KEYS: &str = "source\n";
const ORIGINAL: &str = ".before-x2gobroker";
/// The task of telling sshd and the agent.
const RELOAD: &str = "host-keys";
const NO_KEYS: &str = "the other broker has sent no SSH host keys; check sshd -T there, update it, or add --ssh-host-keys to --export";
const ANNOUNCEMENT: &str = "This host gets the SSH host keys of the other broker. Whoever knows its present ones will see a changed \
    key:\nadmins, scripts, and X2Go Clients that have used it as a server or as a broker over SSH.\n";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use provision::Host;

    use super::{GAVE_OWN_KEYS, SHARING_MARKER};

    #[test]
    fn released_marker_tells_which_broker_gave_its_keys() {
        let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/released");
        for (broker, expected) in [("broker1", GAVE_OWN_KEYS), ("broker2", "")] {
            let host = Host::below(&Path::new(data).join("46f98cf0/setup").join(broker));
            assert!(host.exists(SHARING_MARKER), "{broker}");
            assert_eq!(host.text(SHARING_MARKER).unwrap(), expected);
        }
    }
}
