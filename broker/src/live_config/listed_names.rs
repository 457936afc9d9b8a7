//! Looks up whom the names in ACLs and in `x2gobroker.conf` mean.
//!
//! A background task does this when the profiles change, and again from time to time, so that no request
//! waits for other names than that of its user. Profiles are published together with the meanings of
//! their names.

mod stored_members;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use logins::{Lookup, LookupPauses, LookupSchedule};
use proto::Code;
use runtime::{Board, LogLimit};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::primary_groups;
use crate::access::acl::Acl;
use crate::access::names::{Entry, Identity, ListedNames, Meaning};
use crate::access::system::{self, Answer, Kind};
use crate::config::{AccountsConfig, AuthConfig, Config, Mechanism};
use crate::ini::Problem;
use crate::live_config::{Settings, SettingsWatch};
use crate::profiles::{NamesOfKey, SessionProfiles};
use stored_members::StoredMembers;

/// Publishes the settings with the meanings of all names.
#[derive(Debug)]
pub struct ListedNamesResolver {
    settings: SettingsWatch,
    published: watch::Sender<Arc<Settings>>,
    names: Names,
    stored: StoredMembers,
    board: Board,
    /// The name of the problems with these names on the board.
    check: String,
}

/// The names in the lists of the current profiles and settings.
#[derive(Debug)]
struct Names {
    wanted: BTreeSet<Name>,
    found: HashMap<Name, Meaning>,
    /// When the name service last answered.
    answered_at: HashMap<Name, Instant>,
    /// When the last lookup of all names began. Those without an answer since are looked up again soon.
    refreshed_at: Instant,
    /// Names for which a part of the name service did not answer, and known names that it no longer finds.
    uncertain: HashSet<Name>,
    /// Whom uncertain names meant before, by ID. They may be deleted and their IDs used again, or their part of
    /// the name service is down. So they count in deny lists only.
    former: HashMap<Name, HashMap<u32, Identity>>,
    /// The last known members of groups. They always count in deny lists, by name: a directory that is down no longer
    /// lists the groups of local accounts, and a user's lookup can notice that before the group's does.
    last_members: HashMap<Name, BTreeSet<String>>,
    /// While the directory is down, a group that is not found may have any member.
    is_directory_down: bool,
    /// Whether a lookup had another result than before.
    have_changed: bool,
    schedule: LookupSchedule,
    /// One for each running lookup, also after its time is over: each uses a thread, which a hanging name
    /// service can block forever.
    permits: Arc<Semaphore>,
}

type Name = (Kind, Entry);

impl ListedNamesResolver {
    /// Creates the task. Until it runs, lists deny everybody whom they may mean. `site` is the name of the
    /// broker. Names that mean nobody are reported to the board.
    pub fn new(
        settings: SettingsWatch,
        site: &str,
        state_directory: &Path,
        board: Board,
    ) -> (Self, SettingsWatch) {
        let stored = StoredMembers::read(state_directory, site);
        let (published, with_names) = watch::channel(Arc::clone(&settings.borrow()));
        let resolver = Self {
            settings,
            published,
            names: Names {
                last_members: stored.by_name(),
                ..Names::default()
            },
            stored,
            board,
            check: format!("names in ACLs {site}"),
        };
        (resolver, with_names)
    }

    /// Runs until `stop`.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let _stopped = stop.run_until_cancelled(self.follow()).await;
    }

    /// Returns when the settings end.
    async fn follow(&mut self) {
        let mut problems = self.board.watch();
        loop {
            let settings = Arc::clone(&self.settings.borrow_and_update());
            self.names
                .want(settings.profiles().map(Arc::as_ref), &settings.names);
            self.names.look_up_new().await;
            self.publish(&settings);
            if !settings.are_old {
                let n_profiles = settings.profiles().map_or(0, |profiles| profiles.len());
                info!(n_profiles, "configuration and session profiles read");
            }
            loop {
                tokio::select! {
                    changed = self.settings.changed() => match changed {
                        Ok(()) => break,
                        Err(_closed) => return,
                    },
                    Ok(is_down) = directory_changes(&mut problems, self.names.is_directory_down) => {
                        self.names.is_directory_down = is_down;
                        self.publish(&settings);
                    }
                    () = self.names.refresh() => {
                        if self.names.have_changed {
                            self.names.have_changed = false;
                            self.publish(&settings);
                        }
                    }
                }
            }
        }
    }

    fn publish(&mut self, settings: &Settings) {
        self.stored.save(&self.names.last_members);
        let mut problems = Vec::new();
        if let Some(backend) = settings.backend("inifile") {
            let lists = backend.profiles.name_lists();
            problems.extend(self.names.problems(lists, &backend.auth));
            problems.extend(
                self.names
                    .missed_users(&backend.accounts, &backend.profiles),
            );
        }
        if let Some(backend) = settings.backend("") {
            problems.extend(self.names.problems(&settings.names, &backend.auth));
        }
        let (notes, problems): (Vec<_>, Vec<_>) = problems.into_iter().partition(Problem::is_note);
        for note in notes {
            info!("{note}");
        }
        self.board.report(&self.check, problems);
        let names = Arc::new(self.names.listed());
        self.published
            .send_replace(Arc::new(settings.with_names(&names)));
    }
}

impl Names {
    /// Sets the names to look up: those in the ACLs of profiles, and others.
    fn want(&mut self, profiles: Option<&SessionProfiles>, others: &[NamesOfKey]) {
        let others = others.iter().flat_map(|list| {
            let entries = list.entries.iter();
            entries.map(|entry| (list.kind, Arc::clone(entry)))
        });
        let in_acls = Acl::names_in(profiles.into_iter().flat_map(SessionProfiles::acls));
        let in_acls = in_acls.map(|(kind, name)| (kind, Arc::clone(name)));
        self.wanted = in_acls.chain(others).collect();
        self.found.retain(|name, _| self.wanted.contains(name));
        self.answered_at
            .retain(|name, _| self.wanted.contains(name));
        self.former.retain(|name, _| self.wanted.contains(name));
        self.last_members
            .retain(|name, _| self.wanted.contains(name));
        self.uncertain.retain(|name| self.wanted.contains(name));
    }

    /// Returns warnings about entries that mean nobody.
    fn problems(&self, lists: &[NamesOfKey], auth: &AuthConfig) -> Vec<Problem> {
        // If a web server checks the passwords, users need no account on this host.
        let has_accounts = !matches!(auth.mechanism, Mechanism::HttpsGet(_));
        lists
            .iter()
            .flat_map(|list| {
                let meaning_of = |kind, entry: &Entry| self.found.get(&(kind, Arc::clone(entry)));
                list.problems(meaning_of, has_accounts)
            })
            .collect()
    }

    fn missed_users(&self, accounts: &AccountsConfig, profiles: &SessionProfiles) -> Vec<Problem> {
        primary_groups::missed_users(accounts, profiles, |group| {
            let meaning = self.found.get(&(Kind::Group, Arc::clone(group)));
            matches!(meaning, Some(Meaning::Known(_)))
        })
    }

    /// Looks up the names that are new or uncertain.
    async fn look_up_new(&mut self) {
        let names = self.new_or_uncertain().cloned().collect();
        self.look_up(names).await;
    }

    /// Waits, then looks up all names again. If some are new or uncertain, looks up only those, and sooner.
    async fn refresh(&mut self) {
        let are_all_found = self.new_or_uncertain().next().is_none();
        let (due, lookup) = self.schedule.next(Instant::now(), are_all_found);
        sleep_until(due).await;
        if lookup == Lookup::Retry {
            return self.look_up_new().await;
        }
        let begun = Instant::now();
        self.refreshed_at = begun;
        self.look_up(self.wanted.iter().cloned().collect()).await;
        self.schedule.refreshed(Instant::now(), begun.elapsed());
    }

    fn new_or_uncertain(&self) -> impl Iterator<Item = &Name> {
        self.wanted.iter().filter(move |name| {
            let is_behind = self
                .answered_at
                .get(*name)
                .is_some_and(|at| *at < self.refreshed_at);
            !self.found.contains_key(*name) || self.uncertain.contains(*name) || is_behind
        })
    }

    /// Looks up these names. Earlier results stay in use until there are new ones, or they are too old.
    async fn look_up(&mut self, names: Vec<Name>) {
        let permits = Arc::clone(&self.permits);
        let mut answers = stream::iter(names)
            .map(|name| look_up_one(Arc::clone(&permits), name))
            .buffer_unordered(MAX_AT_ONCE);
        let recording = async {
            while let Some((name, answer)) = answers.next().await {
                self.record(name, answer);
            }
        };
        if timeout(TIMEOUT, recording).await.is_err() {
            log_error("the name service does not answer in time");
        }
        self.forget_old();
    }

    /// A meaning has the members of a group, who may have been removed since.
    fn forget_old(&mut self) {
        for (name, _) in self.answered_at.extract_if(|_, at| at.elapsed() > MAX_AGE) {
            self.have_changed |= self.found.remove(&name).is_some();
        }
    }

    /// Stores the result of a lookup, unless an earlier one is more reliable.
    fn record(&mut self, name: Name, answer: nix::Result<Answer>) {
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => return log_error(error.desc()),
        };
        self.answered_at.insert(name.clone(), Instant::now());
        // While a directory service restarts, the name service may know none of its names, without an error.
        // So a known name counts as removed only after a second lookup.
        let is_gone = matches!(answer.meaning, Meaning::Unknown(_))
            && matches!(self.found.get(&name), Some(Meaning::Known(_)));
        if is_gone && !self.uncertain.contains(&name) {
            self.uncertain.insert(name);
            return;
        }
        if answer.is_certain {
            self.uncertain.remove(&name);
            self.have_changed |= self.former.remove(&name).is_some();
        } else {
            self.uncertain.insert(name.clone());
        }
        if let Meaning::Known(group) = &answer.meaning {
            let last = self.last_members.entry(name.clone()).or_default();
            let mut members = BTreeSet::from_iter(group.members.iter().cloned());
            if !answer.is_certain {
                members.extend(last.iter().cloned());
            }
            self.have_changed |= *last != members;
            *last = members;
        }
        if self.found.get(&name) == Some(&answer.meaning) {
            return;
        }
        self.have_changed = true;
        if let Some(earlier) = self.found.insert(name.clone(), answer.meaning)
            && !answer.is_certain
        {
            let former = self.former.entry(name).or_default();
            for identity in earlier.into_identities() {
                former.insert(identity.id, identity);
            }
        }
    }

    /// Returns all names with their meanings, for the ACLs.
    fn listed(&self) -> ListedNames {
        let mut listed = ListedNames::default();
        for name in &self.wanted {
            let meaning = self.found.get(name);
            match name {
                (Kind::User, entry) => listed.users.add_user(entry, meaning),
                (Kind::Group, entry) => {
                    let is_reliable = |meaning: &&Meaning| {
                        !self.is_directory_down || matches!(meaning, Meaning::Known(_))
                    };
                    listed.groups.add_group(entry, meaning.filter(is_reliable));
                }
            }
        }
        for ((kind, entry), identities) in &self.former {
            match kind {
                Kind::User => listed.users.add_possible(entry, identities.values()),
                Kind::Group => listed.groups.add_possible(entry, identities.values()),
            }
        }
        for ((_, entry), members) in &self.last_members {
            listed.groups.add_last_members(entry, members);
        }
        listed
    }
}

impl Default for Names {
    fn default() -> Self {
        Self {
            wanted: BTreeSet::new(),
            found: HashMap::new(),
            answered_at: HashMap::new(),
            refreshed_at: Instant::now(),
            uncertain: HashSet::new(),
            former: HashMap::new(),
            last_members: HashMap::new(),
            is_directory_down: false,
            have_changed: false,
            schedule: LookupSchedule::new(PAUSES, Instant::now()),
            permits: Arc::new(Semaphore::new(MAX_AT_ONCE)),
        }
    }
}

/// Looks up all names in ACLs and in the configuration, and returns warnings about those that mean nobody.
pub async fn problems(config: &Config, profiles: &SessionProfiles) -> Vec<Problem> {
    let mut names = Names::default();
    names.want(Some(profiles), &config.names);
    names.look_up_new().await;
    let auth = &config.auth.inifile;
    let mut problems = names.problems(profiles.name_lists(), auth);
    problems.extend(names.problems(&config.names, auth));
    problems.extend(names.missed_users(&config.accounts, profiles));
    problems
}

/// Waits until the board's problems say something else about the directory than `is_down`, and returns that.
async fn directory_changes(
    problems: &mut watch::Receiver<Arc<[Problem]>>,
    is_down: bool,
) -> Result<bool, watch::error::RecvError> {
    let has_outage = |all: &Arc<[Problem]>| {
        all.iter()
            .any(|problem| problem.code == Code::DirectoryDown)
    };
    problems.wait_for(|all| has_outage(all) != is_down).await?;
    Ok(!is_down)
}

async fn look_up_one(permits: Arc<Semaphore>, name: Name) -> (Name, nix::Result<Answer>) {
    // The semaphore is never closed.
    let permit = permits.acquire_owned().await;
    let (kind, entry) = name.clone();
    let answer = tokio::task::spawn_blocking(move || {
        let answer = system::look_up(kind, &entry);
        drop(permit);
        answer
    });
    (name, answer.await.unwrap_or(Err(nix::Error::EIO)))
}

/// Logs why names are unknown, unless this was just logged.
fn log_error(error: &str) {
    static ERRORS: LogLimit<()> = LogLimit::new(Duration::from_secs(60));
    if ERRORS.record(()).is_some() {
        warn!(
            error,
            "some names in ACLs or in x2gobroker.conf can't be looked up; until then, they match nobody in \
             an allow list and everybody in a deny list"
        );
    }
}

/// Directory services answer within milliseconds, but there can be thousands of names.
const MAX_AT_ONCE: usize = 32;

/// After this time, profiles are used although some names are unknown.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than the time between two lookups of a name.
const MAX_AGE: Duration = Duration::from_secs(15 * 60);

/// How long a part of the name service may take to start.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

const PAUSES: LookupPauses = LookupPauses {
    retry: RETRY_INTERVAL..=RETRY_INTERVAL,
    refresh: Duration::from_secs(30)..=Duration::from_secs(600),
};

#[cfg(test)]
mod tests;
