//! What the replicas of the farm say about themselves when this one asks them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use logins::pam_stack::CODE_SEPARATOR_FILE;
use logins::sign_on::SETTINGS_FILE;
use pki::Role;
use proto::operator::{FileRevisions, HealthRequest, HealthResponse, SourceFile};
use proto::{Findings, NodeId, PamPolicy};
use runtime::sha256;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;

use super::comparison::{self, CODE_SEPARATOR, PROFILES};
use super::events::ANSWER_TIMEOUT;
use super::overview::Overview;
use super::{failover, ssh_way};
use crate::auth::pam::Pam;
use crate::config::load::Origin;
use crate::config::{
    OwnPart, OwnSettings, PublishedRevisions, REVISIONS_FILE, SshConfig, keepalived, source_file,
};
use crate::ini;
use crate::live_config::SettingsWatch;

impl Overview {
    /// Asks all other live replicas at once. Returns their answers, or why there is none. Those of a version
    /// without this call are left out.
    pub(crate) async fn ask_others(&self) -> Vec<(NodeId, Result<HealthResponse, Status>)> {
        let members = self.members();
        let others = members
            .live(Role::Broker)
            .filter(|member| member.node != self.replica);
        let asked = others.map(|member| async move {
            let mut client = self.clients.at(member.address);
            let answer = match timeout(ANSWER_TIMEOUT, client.health(HealthRequest {})).await {
                Ok(answer) => answer.map(tonic::Response::into_inner),
                Err(_elapsed) => Err(Status::deadline_exceeded("it does not answer")),
            };
            (member.node.clone(), answer)
        });
        join_all(asked).await
    }

    /// Returns what this replica and the others that answer say about themselves.
    pub(crate) async fn ask_all(&self, own: &OwnHealth) -> BTreeMap<NodeId, HealthResponse> {
        let (own, others) = tokio::join!(own.read(), self.ask_others());
        let others = others
            .into_iter()
            .filter_map(|(node, answer)| Some((node, answer.ok()?)));
        others.chain([(self.replica.clone(), own)]).collect()
    }

    /// Compares the files and the floating addresses in the result of [`Self::ask_all`].
    pub(crate) fn compare(&self, brokers: &BTreeMap<NodeId, HealthResponse>) -> Findings {
        let replicas = self.replicas();
        let silent = replicas.iter().map(|replica| (replica.node.as_str(), None));
        let answered = brokers
            .iter()
            .map(|(node, health)| (node.as_str(), health.keepalived.as_ref()));
        let mut found = comparison::compare_files(brokers);
        let floating = failover::compare(&silent.chain(answered).collect());
        found.problems.extend(floating.problems);
        found.notes.extend(floating.notes);
        found
    }
}

/// The sources of what this replica says about its configuration.
#[derive(Clone, Debug)]
pub(crate) struct OwnHealth {
    pub(crate) profiles: ProfileFiles,
    pub(crate) origin: Origin,
    pub(crate) ssh: SshConfig,
    /// The settings of all brokers of this daemon.
    pub(crate) settings: Vec<SettingsWatch>,
}

impl OwnHealth {
    /// Leaves out the problems and the time.
    pub(crate) async fn read(&self) -> HealthResponse {
        let this = self.clone();
        let reading = spawn_blocking(move || (this.read_files(), this.origin.authservice_socket()));
        // Like files that can't be read.
        let (health, authservice) = reading.await.unwrap_or_default();
        let (pam, admits_ssh_users) =
            tokio::join!(pam_policy(authservice), self.admits_ssh_users());
        HealthResponse {
            pam,
            admits_ssh_users,
            ..health
        }
    }

    /// See [`SshConfig::admits_anybody`].
    pub(crate) async fn admits_ssh_users(&self) -> Option<bool> {
        ssh_way::ask(&self.ssh, SshConfig::admits_anybody).await?
    }

    fn read_files(&self) -> HealthResponse {
        let mut shared = self.origin.shared_settings();
        let profile_files = self.profiles.0.iter();
        let newest = profile_files
            .clone()
            .max_by_key(|path| path.metadata().and_then(|file| file.modified()).ok())
            .map(|path| source_file(path));
        shared
            .sources
            .extend(newest.map(|file| (PROFILES.to_owned(), file)));
        for (name, path) in [
            (CODE_SEPARATOR, CODE_SEPARATOR_FILE),
            (SETTINGS_FILE, SETTINGS_FILE),
        ] {
            shared
                .sources
                .insert(name.to_owned(), source_file(path.as_ref()));
        }
        let own_parts = self.origin.read().ok().map(|(config, _)| config.own_parts);
        let shares = |part| own_parts.as_ref().is_some_and(|own| !own.contains(&part));
        let states = self
            .settings
            .iter()
            .map(|settings| Arc::clone(&settings.borrow()))
            .map(|settings| settings.state());
        HealthResponse {
            profiles: self.profiles.digest(),
            profile_files: Vec::from_iter(profile_files.map(|path| path.display().to_string())),
            revisions: self.revisions(own_parts.clone().unwrap_or_default(), &shared.sources),
            settings: shared.digests,
            sources: shared.sources,
            ssh_host_keys: shares(OwnPart::SshHostKeys)
                .then(host_keys_digest)
                .flatten()
                .unwrap_or_default(),
            keepalived: own_parts
                .as_ref()
                .map(|own| keepalived::read(Path::new("/"), own)),
            config_state: states.max().unwrap_or_default().into(),
            ..HealthResponse::default()
        }
    }

    fn revisions(
        &self,
        parts: Vec<OwnPart>,
        sources: &HashMap<String, SourceFile>,
    ) -> HashMap<String, FileRevisions> {
        let Some(published) = PublishedRevisions::read(REVISIONS_FILE.as_ref()) else {
            return HashMap::new();
        };
        let own = OwnSettings {
            config_file: self.origin.config_file.clone(),
            defaults_file: self.origin.defaults_file.clone(),
            parts,
            files: Vec::new(),
        };
        let paths = sources.values().map(|file| Path::new(&file.path));
        let paths = BTreeSet::from_iter(paths.chain(self.profiles.0.iter().map(PathBuf::as_path)));
        published.of_files(&own, paths.into_iter())
    }
}

/// Knows only sshd's default files, since its settings can be closed to this account.
fn host_keys_digest() -> Option<Vec<u8>> {
    let read = |kind| {
        let line = std::fs::read_to_string(format!("/etc/ssh/ssh_host_{kind}_key.pub")).ok()?;
        line.split_whitespace().nth(1).map(str::to_owned)
    };
    // Clients prefer them in this order.
    let key = ["ed25519", "ecdsa", "rsa"].into_iter().find_map(read)?;
    Some(sha256::<8>(key.as_bytes()).to_vec())
}

/// Returns what the authservice at this socket asks for. One that hangs must not make this broker seem down.
pub(crate) async fn pam_policy(socket: Option<PathBuf>) -> Option<PamPolicy> {
    timeout(ANSWER_TIMEOUT / 2, Pam::new(&socket?).policy())
        .await
        .ok()?
}

/// The files with the session profiles of all brokers of this daemon.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProfileFiles(pub(crate) Arc<Vec<PathBuf>>);

impl ProfileFiles {
    /// Returns a digest of all lines that are not empty or comments; nothing if a file can't be read. Blocks.
    pub(crate) fn digest(&self) -> Vec<u8> {
        let mut lines = String::new();
        for path in self.0.iter() {
            let Ok(bytes) = std::fs::read(path) else {
                return Vec::new();
            };
            for line in ini::decode(&bytes).lines().map(str::trim_end) {
                if !line.is_empty() && !line.starts_with(['#', ';']) {
                    lines += line;
                    lines.push('\n');
                }
            }
            lines.push('\0');
        }
        sha256::<16>(lines.as_bytes()).to_vec()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::ProfileFiles;

    #[test]
    fn comments_make_no_difference_between_profiles() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("profiles");
        let files = ProfileFiles(Arc::new(vec![path.clone()]));
        assert!(files.digest().is_empty());
        let digest = |text: &str| {
            std::fs::write(&path, text).unwrap();
            files.digest()
        };
        let first = digest("[a]\nhost=s1\n");
        assert_eq!(digest("# of b2\n\n[a]\nhost=s1 \n"), first);
        assert_ne!(digest("[a]\nhost=s2\n"), first);
    }

    #[test]
    fn profiles_in_latin_1_are_compared() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("profiles");
        let files = ProfileFiles(Arc::new(vec![path.clone()]));
        let digest = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            files.digest()
        };
        let first = digest(b"[a]\nname=B\xfcro\n");
        assert_eq!(digest("[a]\nname=Büro\n".as_bytes()), first);
        assert_ne!(digest(b"[a]\nname=B\xf6ro\n"), first);
    }
}
