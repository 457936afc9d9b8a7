//! The steps [`Step::Home`] and [`Step::Room`].
//!
//! The state of this server depends only on folders that no user controls, and on runs of the setuid program that no
//! user can stop. So one user can't turn the others away.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use logins::pam_stack::{SERVICES, creates_homes};
use nix::unistd::User;
use proto::{Code, Step, StepResult, Username};
use runtime::locked;
use shim::folder_state::FolderState;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::homes::HomeMounts;
use super::limit::STEP_TIMEOUT;
use super::process_limit::count_tasks;
use crate::config::Config;
use crate::host;
use crate::inventory::Backend;
use crate::shim_client::{ShimClient, ShimError};

/// The folders that all logins need.
#[derive(Debug)]
pub(super) struct Folders {
    shim: ShimClient,
    x2gosql: PathBuf,
    /// That of the SQLite database.
    of_database: Option<String>,
    /// The homes of the last users.
    homes: Mutex<VecDeque<PathBuf>>,
    pub(super) mounts: HomeMounts,
    last_room: Mutex<StepResult>,
}

/// The result of a run of the setuid program.
#[derive(Clone, Debug)]
pub(super) enum Probed<T> {
    Answer(T),
    Hangs,
    /// Another check reports a program that does not work.
    Fails,
}

impl Folders {
    pub(super) fn new(config: &Config, shim: ShimClient) -> Self {
        let of_database = config.session_database.parent().and_then(Path::to_str);
        Self {
            shim,
            x2gosql: config.file.x2gosql.clone(),
            of_database: of_database
                .filter(|it| it.starts_with('/'))
                .map(str::to_owned),
            homes: Mutex::default(),
            mounts: HomeMounts::default(),
            last_room: Mutex::new(Step::Room.unknown("the agent has just started")),
        }
    }

    pub(super) fn note_home(&self, home: &Path) {
        let mut homes = locked(&self.homes);
        homes.retain(|other| other != home);
        homes.push_front(home.to_owned());
        homes.truncate(MAX_HOMES);
    }

    pub(super) fn last_room(&self) -> StepResult {
        locked(&self.last_room).clone()
    }

    pub(super) fn uses_sqlite(&self) -> bool {
        matches!(Backend::read(&self.x2gosql), Ok(Backend::Sqlite))
    }

    /// Returns the results for the homes and for the room.
    pub(super) async fn steps(&self) -> [StepResult; 2] {
        let mut folders = folders_of(&locked(&self.homes));
        let n_of_homes = folders.len();
        folders.push("/tmp".to_owned());
        if self.uses_sqlite() {
            folders.extend(self.of_database.clone());
        }
        let states = self.states(&folders).await;
        // After the look at the folders, which makes the automounter mount them.
        self.mounts.refresh().await;
        let mut found = folders.iter().map(String::as_str).zip(states);
        let of_homes: Vec<_> = found.by_ref().take(n_of_homes).collect();
        let room = of_room(&found.collect::<Vec<_>>());
        locked(&self.last_room).clone_from(&room);
        let unmounted = self.all_unmounted(&of_homes).await;
        [unmounted.unwrap_or_else(|| of_all_homes(&of_homes)), room]
    }

    /// Returns a failure if none of these folders with homes is mounted.
    async fn all_unmounted(&self, states: &[(&str, Probed<FolderState>)]) -> Option<StepResult> {
        let states = states.iter().map(|(folder, state)| {
            let state = state.answer().copied().unwrap_or(FolderState::Usable);
            (PathBuf::from(folder), state)
        });
        let (states, mounts) = (Vec::from_iter(states), self.mounts.clone());
        let faults = host::look(move || {
            let faults = states
                .iter()
                .map(|(folder, state)| mounts.fault(folder, *state));
            faults.collect::<Option<BTreeSet<String>>>()
        });
        let faults = timeout(STEP_TIMEOUT, faults).await.ok()???;
        Some(Step::Home.failed(Code::HomeNotMounted, Vec::from_iter(faults).join(", ")))
    }

    /// Returns false while a look at a user's home could keep the login from mounting it, or if that is unknown.
    pub(super) async fn may_look_at_home(&self, account: &User) -> bool {
        self.mounts.refresh().await;
        let (account, mounts) = (account.clone(), self.mounts.clone());
        let is_safe = host::look(move || {
            !mounts.mounts_on_access(&account.dir) || count_tasks(account.uid.as_raw()) > 0
        });
        matches!(timeout(STEP_TIMEOUT, is_safe).await, Ok(Some(true)))
    }

    /// Returns a failure if a home that was not found is one for the automounter.
    pub(super) async fn unmountable(&self, home: &Path) -> Option<StepResult> {
        self.mounts.refresh().await;
        let (home, mounts) = (home.to_owned(), self.mounts.clone());
        let failure = host::look(move || mounts.check_missing_home(&home));
        timeout(STEP_TIMEOUT, failure).await.ok()??
    }

    /// Returns a failure if x2goserver uses PostgreSQL, and has no password for a user whose home works.
    pub(super) async fn missing_role(&self, user: &Username) -> Option<StepResult> {
        let Ok(Backend::Postgres(_)) = Backend::read(&self.x2gosql) else {
            return None;
        };
        let text = "~/.x2go/pgsqlpass is missing, so x2goserver can't log in to PostgreSQL";
        let file = probe(self.shim.pgsqlpass(user)).await;
        (file.answer() == Some(&FolderState::Missing))
            .then(|| Step::Home.failed(Code::DatabaseRoleMissing, text))
    }

    /// Usually one run is enough. If it hangs, one for each folder shows which one is at fault.
    async fn states(&self, folders: &[String]) -> Vec<Probed<FolderState>> {
        let all: Vec<&str> = folders.iter().map(String::as_str).collect();
        match probe(self.shim.folders(&all)).await {
            Probed::Answer(states) => return states.into_iter().map(Probed::Answer).collect(),
            Probed::Fails => return vec![Probed::Fails; folders.len()],
            Probed::Hangs => {}
        }
        let mut runs = JoinSet::new();
        // /proc never hangs. If its run does, this server is only overloaded.
        for (idx, folder) in folders
            .iter()
            .cloned()
            .chain(["/proc".to_owned()])
            .enumerate()
        {
            let shim = self.shim.clone();
            runs.spawn(async move {
                let state = async {
                    shim.folders(&[&folder])
                        .await?
                        .pop()
                        .ok_or(ShimError::InvalidAnswer)
                };
                (idx, probe(state).await)
            });
        }
        let mut states = runs.join_all().await;
        states.sort_by_key(|(idx, _)| *idx);
        match states.pop() {
            Some((_, Probed::Answer(_))) => states.into_iter().map(|(_, state)| state).collect(),
            _ => vec![Probed::Fails; folders.len()],
        }
    }
}

impl<T> Probed<T> {
    pub(super) fn answer(&self) -> Option<&T> {
        match self {
            Self::Answer(answer) => Some(answer),
            Self::Hangs | Self::Fails => None,
        }
    }

    pub(super) fn hangs(&self) -> bool {
        matches!(self, Self::Hangs)
    }
}

pub(super) async fn probe<T>(run: impl Future<Output = Result<T, ShimError>>) -> Probed<T> {
    match timeout(STEP_TIMEOUT, run).await {
        Ok(Ok(answer)) => Probed::Answer(answer),
        // The run of an earlier probe has not ended.
        Err(_) | Ok(Err(ShimError::AlreadyRunning)) => Probed::Hangs,
        Ok(Err(_)) => Probed::Fails,
    }
}

/// Returns the result for the home of one user. `others_answer` is whether other runs for this user end in time.
pub(super) fn of_home(home: &Path, state: &Probed<FolderState>, others_answer: bool) -> StepResult {
    let home = home.display();
    match (state, fault(state)) {
        (Probed::Hangs, _) if !others_answer => {
            Step::Home.unknown("this server answers too slowly")
        }
        (_, Some(fault)) => Step::Home.failed(Code::HomeUnusable, format!("{home} {fault}")),
        (Probed::Answer(FolderState::Usable), _) => Step::Home.passed(home.to_string()),
        (Probed::Answer(FolderState::Missing), _)
            if creates_homes(&SERVICES.map(PathBuf::from), "sshd") =>
        {
            Step::Home.passed(format!("PAM creates {home} at the first login"))
        }
        (Probed::Answer(FolderState::Missing), _) => {
            Step::Home.warning(Code::HomeMissing, format!("{home} does not exist yet"))
        }
        _ => Step::Home.unknown(format!("{home} can't be checked without a login")),
    }
}

/// Returns the folders that contain these homes. The home of one user does not show where the others are.
fn folders_of(homes: &VecDeque<PathBuf>) -> Vec<String> {
    let folders: BTreeSet<&str> = homes
        .iter()
        .filter_map(|home| home.parent()?.to_str())
        .filter(|folder| folder.starts_with('/'))
        .collect();
    let usual = (homes.len() < 2 || folders.is_empty()).then_some("/home");
    let usual = usual.filter(|usual| !folders.contains(usual));
    folders
        .into_iter()
        .chain(usual)
        .map(str::to_owned)
        .collect()
}

/// Fails only if all folders with homes do. Otherwise the fault is one of some users.
fn of_all_homes(states: &[(&str, Probed<FolderState>)]) -> StepResult {
    let faults: Option<Vec<String>> = states
        .iter()
        .map(|(folder, state)| {
            // Homes may be mounted below such a folder.
            let is_read_only = state.answer() == Some(&FolderState::ReadOnly);
            Some(format!(
                "{folder} {}",
                fault(state).filter(|_| !is_read_only)?
            ))
        })
        .collect();
    match faults {
        Some(faults) => Step::Home.failed(Code::HomeUnusable, faults.join(", ")),
        None => Step::Home.passed("the homes answer"),
    }
}

fn of_room(states: &[(&str, Probed<FolderState>)]) -> StepResult {
    let with_fault = |(folder, state): &(&str, _)| Some(format!("{folder} {}", fault(state)?));
    let faults: Vec<String> = states.iter().filter_map(with_fault).collect();
    let folders = Vec::from_iter(states.iter().map(|(folder, _)| *folder)).join(" and ");
    if !faults.is_empty() {
        Step::Room.failed(Code::NoRoom, faults.join(", "))
    } else if states
        .iter()
        .all(|(_, state)| state.answer() == Some(&FolderState::Usable))
    {
        Step::Room.passed(format!("there is room in {folders}"))
    } else {
        Step::Room.unknown(format!("{folders} can't be checked"))
    }
}

fn fault(state: &Probed<FolderState>) -> Option<&'static str> {
    match state {
        Probed::Hangs => Some("does not answer"),
        Probed::Answer(FolderState::Full) => Some("is full"),
        Probed::Answer(FolderState::ReadOnly) => Some("is read-only"),
        Probed::Answer(FolderState::Broken) => Some("answers with an error"),
        Probed::Answer(FolderState::Usable | FolderState::Missing | FolderState::Hidden)
        | Probed::Fails => None,
    }
}

const MAX_HOMES: usize = 3;

#[cfg(test)]
mod tests {
    use super::FolderState::{Full, Hidden, ReadOnly, Usable};
    use super::Probed::{Answer, Fails, Hangs};
    use super::{folders_of, of_all_homes, of_room};

    #[test]
    fn folder_of_one_user_is_never_the_only_one() {
        for (homes, expected) in [
            ("", "/home"),
            ("/home/ann", "/home"),
            ("/nfs/ann", "/nfs /home"),
            ("/nfs/ann /nfs/ben", "/nfs"),
        ] {
            let homes = homes.split_whitespace().map(Into::into).collect();
            assert_eq!(folders_of(&homes).join(" "), expected);
        }
    }

    #[test]
    fn server_fails_only_if_a_fault_is_certain_and_concerns_all_users() {
        for (states, homes, room) in [
            ([Answer(Usable), Answer(Usable)], "ok", "ok"),
            ([Hangs, Answer(Full)], "failed", "failed"),
            ([Hangs, Answer(Usable)], "ok", "failed"),
            ([Answer(ReadOnly), Answer(ReadOnly)], "ok", "failed"),
            ([Fails, Answer(Hidden)], "ok", "unknown"),
        ] {
            let states: Vec<_> = ["/a", "/b"].into_iter().zip(states).collect();
            assert_eq!(of_all_homes(&states).outcome.name(), homes, "{states:?}");
            assert_eq!(of_room(&states).outcome.name(), room, "{states:?}");
        }
    }
}
