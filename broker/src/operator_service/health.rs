//! What the replicas of the farm say about themselves when this one asks them.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::join_all;
use pki::Role;
use proto::operator::{HealthRequest, HealthResponse};
use proto::{NodeId, PamPolicy, Problem};
use runtime::sha256;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::events::ANSWER_TIMEOUT;
use super::overview::Overview;
use crate::auth::pam::Pam;
use crate::config::SettingDigests;
use crate::ini;

impl Overview {
    /// Asks all other live replicas at once. Returns their answers, or why there is none. Those of a version
    /// without this call are left out.
    pub(crate) async fn ask_others(&self) -> Vec<(NodeId, Result<Health, Status>)> {
        let members = self.members();
        let others = members
            .live(Role::Broker)
            .filter(|member| member.node != self.replica);
        let asked = others.map(|member| async move {
            let mut client = self.clients.at(member.address);
            let answer = match timeout(ANSWER_TIMEOUT, client.health(HealthRequest {})).await {
                Ok(answer) => answer.map(|answer| answer.into_inner().into()),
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

/// What another broker says about itself.
#[derive(Debug)]
pub(crate) struct Health {
    /// Also those of other hosts.
    pub(crate) problems: Vec<Problem>,
    /// Its clock, in milliseconds since 1970.
    pub(crate) time: u64,
    /// A digest of its session profiles; empty if they can't be read.
    pub(crate) profiles: Vec<u8>,
    pub(crate) settings: SettingDigests,
    pub(crate) pam: Option<PamPolicy>,
}

/// Returns what the authservice at this socket asks for. One that hangs must not make this broker seem down.
pub(crate) async fn pam_policy(socket: Option<PathBuf>) -> Option<PamPolicy> {
    timeout(ANSWER_TIMEOUT / 2, Pam::new(&socket?).policy())
        .await
        .ok()?
}

/// Returns the names of the settings that both brokers know, and that differ.
pub(crate) fn differing<'a>(own: &'a SettingDigests, other: &SettingDigests) -> Vec<&'a str> {
    let differs = |(name, digest): &(&String, &Vec<u8>)| {
        other.get(*name).is_some_and(|theirs| theirs != *digest)
    };
    let mut names = Vec::from_iter(own.iter().filter(differs).map(|(name, _)| name.as_str()));
    names.sort_unstable();
    names
}

impl From<HealthResponse> for Health {
    fn from(wire: HealthResponse) -> Self {
        Self {
            problems: wire
                .problems
                .into_iter()
                .map(Problem::from_member)
                .collect(),
            time: wire.time,
            profiles: wire.profiles,
            settings: wire.settings,
            pam: wire.pam,
        }
    }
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
