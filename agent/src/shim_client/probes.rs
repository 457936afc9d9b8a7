//! Tasks that look at what a login needs. The agent's sandbox hides the homes and the real `/tmp` from it.

use proto::Username;
use shim::folder_state::FolderState;

use super::job::Kind;
use super::{ShimClient, ShimError};

impl ShimClient {
    /// Returns the state of each folder.
    pub(crate) async fn folders(&self, folders: &[&str]) -> Result<Vec<FolderState>, ShimError> {
        // The program ignores the user here.
        let operands = [&["x2gobroker", "checkfolders"], folders].concat();
        let answer = self.probe(&operands).await?;
        let states: Option<Vec<_>> = answer
            .split_inclusive('\n')
            .map(FolderState::parse)
            .collect();
        states
            .filter(|states| states.len() == folders.len())
            .ok_or(ShimError::InvalidAnswer)
    }

    /// Fails if no sound server for browsers starts. In the agent's sandbox, PulseAudio would abort.
    pub(crate) async fn check_sound(&self) -> Result<(), ShimError> {
        self.probe(&["x2gobroker", "checksound"]).await.map(drop)
    }

    pub(crate) async fn home(&self, user: &Username) -> Result<FolderState, ShimError> {
        let answer = self.probe(&[user.as_str(), "checkhome"]).await?;
        FolderState::parse(&answer).ok_or(ShimError::InvalidAnswer)
    }

    pub(crate) async fn pgsqlpass(&self, user: &Username) -> Result<FolderState, ShimError> {
        let answer = self.probe(&[user.as_str(), "checkpgsqlpass"]).await?;
        FolderState::parse(&answer).ok_or(ShimError::InvalidAnswer)
    }

    /// Returns what `deploy/x2goserver/check-files` prints.
    pub(crate) async fn user_files(&self, user: &Username) -> Result<String, ShimError> {
        self.probe(&[user.as_str(), "checkfiles"]).await
    }

    /// Returns what `deploy/x2goserver/check-login` prints.
    pub(crate) async fn run_login(&self, user: &Username) -> Result<String, ShimError> {
        self.probe(&[user.as_str(), "checklogin"]).await
    }

    /// Returns what `chage --list` prints.
    pub(crate) async fn account_ages(&self, user: &Username) -> Result<String, ShimError> {
        self.probe(&[user.as_str(), "checkaccount"]).await
    }

    /// Returns whether the user had no home, and PAM has now created one.
    pub(super) async fn creates_home(&self, user: &Username) -> bool {
        // The steps of a login look at the same home at about this time.
        if !matches!(
            self.home(user).await,
            Ok(FolderState::Missing) | Err(ShimError::AlreadyRunning)
        ) {
            return false;
        }
        let operands = [user.as_str(), "createhome"];
        match self.run(&self.additions, Kind::Task, &operands).await {
            Ok(answer) => answer.ends_with(FolderState::Usable.line().as_bytes()),
            Err(error) => {
                let error = runtime::chain_text(&error);
                tracing::warn!(%user, error, "the user has no home, and PAM has created none");
                false
            }
        }
    }

    /// Returns the answer without its first line.
    async fn probe(&self, operands: &[&str]) -> Result<String, ShimError> {
        let answer = self.run(&self.probes, Kind::Probe, operands).await?;
        let answer = answer
            .strip_prefix(b"OK\n")
            .ok_or(ShimError::InvalidAnswer)?;
        Ok(String::from_utf8_lossy(answer).into_owned())
    }
}
