//! What the replicas of the farm say about themselves when this one asks them.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::join_all;
use logins::pam_stack::CODE_SEPARATOR_FILE;
use logins::sign_on::SETTINGS_FILE;
use pki::Role;
use proto::operator::{HealthRequest, HealthResponse};
use proto::{NodeId, PamPolicy};
use runtime::sha256;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::comparison::{CODE_SEPARATOR, PROFILES};
use super::events::ANSWER_TIMEOUT;
use super::overview::Overview;
use super::ssh_way;
use crate::auth::pam::Pam;
use crate::config::load::Origin;
use crate::config::{OwnPart, SshConfig, source_file};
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
        let mut answers = join_all(asked).await;
        answers.retain(|(_, answer)| {
            let is_older = answer
                .as_ref()
                .is_err_and(|status| status.code() == Code::Unimplemented);
            !is_older
        });
        answers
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
        let newest = self
            .profiles
            .0
            .iter()
            .map(|path| source_file(path))
            .max_by_key(|file| file.modified);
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
        let shares_keys = self
            .origin
            .read()
            .is_ok_and(|(config, _)| !config.own_parts.contains(&OwnPart::SshHostKeys));
        let states = self
            .settings
            .iter()
            .map(|settings| Arc::clone(&settings.borrow()))
            .map(|settings| settings.state());
        HealthResponse {
            profiles: self.profiles.digest(),
            settings: shared.digests,
            sources: shared.sources,
            ssh_host_keys: shares_keys
                .then(host_keys_digest)
                .flatten()
                .unwrap_or_default(),
            config_state: states.max().unwrap_or_default().into(),
            ..HealthResponse::default()
        }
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
