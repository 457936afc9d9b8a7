//! Shows messages and warnings in the running sessions of their users, also in those that are resumed later.
//! Closes a warning once it is withdrawn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use languages::SiteLanguages;
use proto::notice::{Cause, Kind, MAX_MESSAGE_BYTES, Notice};
use proto::{NodeId, Session, SessionId, SessionKind, SessionState, Text, Username};
use runtime::{Clock, locked};
use shim::request::Message;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::text_of;
use crate::host;
use crate::inventory::{Inventory, Snapshot};
use crate::shim_client::{ShimClient, ShimError};

/// Shows notices on desktops. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Desktops {
    node: NodeId,
    inventory: Inventory,
    shim: ShimClient,
    clock: Clock,
    attempts: Arc<Mutex<Attempts>>,
    open_warnings: Arc<Mutex<BTreeSet<Showing>>>,
    languages: SiteLanguages,
    /// The locales of each session, once they are known.
    locales: Arc<Mutex<BTreeMap<SessionId, Locales>>>,
}

/// The numbers of sessions in which a message was and was not shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    pub shown: u32,
    pub failed: u32,
}

type Locales = Arc<OnceCell<Vec<String>>>;

/// The attempts to show each notice in each session.
type Attempts = BTreeMap<(u64, SessionId), Tried>;

#[derive(Clone, Copy, Debug)]
struct Tried {
    n_times: u32,
    last: Instant,
}

/// A text for one session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Showing {
    user: Username,
    session: SessionId,
    text: Text,
}

impl Desktops {
    pub fn new(node: NodeId, inventory: Inventory, shim: ShimClient, clock: Clock) -> Self {
        Self {
            node,
            inventory,
            shim,
            clock,
            attempts: Arc::default(),
            open_warnings: Arc::default(),
            languages: SiteLanguages::new(languages::SITE_DIRECTORY),
            locales: Arc::default(),
        }
    }

    /// Takes over the warnings among the notices of an earlier agent process.
    pub(crate) fn restore(&self, notices: &[Notice]) {
        let warnings = notices
            .iter()
            .filter(|notice| notice.is_warning() && notice.is_shown);
        locked(&self.open_warnings)
            .extend(warnings.map(|notice| self.showing(notice, &notice.session)));
    }

    /// Shows the notices that no desktop has shown yet, until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut snapshots = self.inventory.snapshots();
        let mut running = JoinSet::new();
        loop {
            self.start(&mut locked(&self.attempts), |_| true, &mut running);
            self.close_withdrawn(&mut running);
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(_shown_or_logged) = running.join_next() => {}
                changed = snapshots.changed() => if changed.is_err() {
                    return;
                },
                () = sleep(RETRY_PAUSE) => {}
            }
        }
    }

    /// Gives a message to all users with sessions, or to one. Returns in how many running sessions it is shown.
    pub async fn show_message(&self, text: &Message, only: Option<&Username>) -> Shown {
        let snapshot = self.inventory.snapshot();
        let mut users: BTreeSet<&Username> =
            snapshot.sessions.values().map(|it| &it.user).collect();
        if let Some(name) = only {
            users = meant_by(name, users).await;
        }
        let now = self.clock.since_epoch().as_secs();
        let sessions = snapshot.sessions.values();
        let notices = sessions
            .filter(|it| users.contains(&it.user))
            .map(|session| Notice {
                message: text.as_str().to_owned(),
                ..Notice::new(session, Kind::Message, Cause::Operator, now)
            });
        let mut running = JoinSet::new();
        {
            // Locked, so that `run` does not show them first.
            let mut attempts = locked(&self.attempts);
            let ids = BTreeSet::from_iter(self.inventory.issue(notices.collect()));
            self.start(
                &mut attempts,
                |notice| ids.contains(&notice.id),
                &mut running,
            );
        }
        let mut sum = Shown::default();
        for is_shown in running.join_all().await {
            if is_shown {
                sum.shown += 1;
            } else {
                sum.failed += 1;
            }
        }
        sum
    }

    /// Starts to show the selected notices wherever an attempt is due. A session shows equal texts only once.
    fn start(
        &self,
        attempts: &mut Attempts,
        is_selected: impl Fn(&Notice) -> bool,
        running: &mut JoinSet<bool>,
    ) {
        let snapshot = self.inventory.snapshot();
        attempts.retain(|(id, session), _| {
            snapshot.notices.contains_key(id)
                && snapshot.sessions.get(session).is_some_and(can_show)
        });
        locked(&self.locales).retain(|session, _| snapshot.sessions.contains_key(session));
        let now = Instant::now();
        let mut due = BTreeMap::<Showing, Vec<Notice>>::new();
        let unseen = snapshot
            .notices
            .values()
            .filter(|it| !it.is_shown && !it.is_outcome());
        for notice in unseen.filter(|notice| is_selected(notice)) {
            for session in desktops_for(&snapshot, notice) {
                let first = Tried {
                    n_times: 0,
                    last: now,
                };
                let tried = attempts
                    .entry((notice.id, session.id.clone()))
                    .or_insert(first);
                if tried.n_times >= MAX_ATTEMPTS
                    || (tried.n_times > 0 && now < tried.last + RETRY_PAUSE)
                {
                    continue;
                }
                tried.n_times += 1;
                tried.last = now;
                due.entry(self.showing(notice, &session.id))
                    .or_default()
                    .push(notice.clone());
            }
        }
        for (showing, notices) in due {
            running.spawn(self.clone().show(showing, notices));
        }
    }

    /// Returns the text of a notice. A message that has waited for its user begins with its date.
    fn dated_text(&self, notice: &Notice) -> Text {
        let text = text_of(notice, &self.node);
        let age = self
            .clock
            .since_epoch()
            .as_secs()
            .saturating_sub(notice.time);
        let dated = format!("{}: {text}", times::local_time(notice.time));
        let is_late = notice.kind == Kind::Message && age >= LATE.as_secs();
        if is_late && dated.len() <= MAX_MESSAGE_BYTES {
            dated.into()
        } else {
            text
        }
    }

    /// Returns whether the session has confirmed that it shows the text.
    async fn show(self, showing: Showing, notices: Vec<Notice>) -> bool {
        let Showing { user, session, .. } = &showing;
        let attempts = async {
            let mut shown = Ok(());
            for text in self.wordings(&showing).await {
                shown = self.shim.show_message(user, session, &text).await;
                if shown.is_ok() {
                    break;
                }
            }
            shown
        };
        let shown = timeout(LOCALE_TIMEOUT + SHOW_TIMEOUT, attempts).await;
        if let Err(error) = shown.unwrap_or(Err(ShimError::TimedOut)) {
            let error = runtime::chain_text(&error);
            tracing::warn!(%user, %session, error, "a message was not shown");
            return false;
        }
        self.inventory
            .set_shown(&Vec::from_iter(notices.iter().map(|notice| notice.id)));
        if notices.iter().any(Notice::is_warning) {
            locked(&self.open_warnings).insert(showing);
        }
        true
    }

    /// Starts to close the warnings that no longer apply.
    fn close_withdrawn(&self, running: &mut JoinSet<bool>) {
        let mut open = locked(&self.open_warnings);
        if open.is_empty() || !self.inventory.known_kinds().x2go {
            return;
        }
        let snapshot = self.inventory.snapshot();
        let mut current = BTreeSet::new();
        for notice in snapshot
            .notices
            .values()
            .filter(|notice| notice.is_warning())
        {
            current.insert(self.showing(notice, &notice.session));
            let sessions = desktops_for(&snapshot, notice);
            current.extend(sessions.map(|session| self.showing(notice, &session.id)));
        }
        open.retain(|showing| match snapshot.sessions.get(&showing.session) {
            Some(_) if !current.contains(showing) => {
                running.spawn(self.clone().close(showing.clone()));
                false
            }
            session => session.is_some(),
        });
    }

    /// Returns whether it has succeeded.
    async fn close(self, showing: Showing) -> bool {
        let Showing { user, session, .. } = &showing;
        for text in self.wordings(&showing).await {
            if let Err(error) = self.shim.close_message(user, session, &text).await {
                let error = runtime::chain_text(&error);
                tracing::warn!(%user, %session, error, "a withdrawn warning was not closed");
                return false;
            }
        }
        true
    }

    /// Returns the text in the language of its session, if possible, and then in English. A server can lack the means
    /// to show another script, and an open warning can have either wording.
    async fn wordings(
        &self,
        Showing {
            user,
            session,
            text,
        }: &Showing,
    ) -> Vec<String> {
        let translating = async {
            let known = Arc::clone(locked(&self.locales).entry(session.clone()).or_default());
            let locales = known.get_or_try_init(|| self.shim.locales(user, session));
            let locales = timeout(LOCALE_TIMEOUT, locales).await.ok()?.ok()?;
            let all = self.languages.current().await;
            let catalogue = locales
                .iter()
                .find_map(|it| all.find(it))
                .or(all.find("en"))?;
            Some(catalogue.render(text)).filter(|it| Message::parse(it.as_bytes()).is_ok())
        };
        let english = text.to_string();
        if text.is_verbatim() {
            return vec![english];
        }
        let translated = translating.await.filter(|it| *it != english);
        translated.into_iter().chain([english]).collect()
    }

    fn showing(&self, notice: &Notice, session: &SessionId) -> Showing {
        Showing {
            user: notice.user.clone(),
            session: session.clone(),
            text: self.dated_text(notice),
        }
    }
}

/// Each session has its own messages and warnings of drains. A limit applies to suspended sessions, so the user's others
/// show its warning.
fn desktops_for<'a>(
    snapshot: &'a Snapshot,
    notice: &'a Notice,
) -> impl Iterator<Item = &'a Session> {
    let candidates = if notice.is_of_limit() {
        snapshot.sessions.range::<SessionId, _>(..)
    } else {
        snapshot.sessions.range(&notice.session..=&notice.session)
    };
    candidates
        .map(|(_, session)| session)
        .filter(|it| it.user == notice.user && !it.id.is_xpra() && can_show(it))
}

fn can_show(session: &Session) -> bool {
    session.state == SessionState::Running && session.kind() != Some(SessionKind::Shadow)
}

/// Returns the users whom an operator means by a name: the account that it spells, or else those in another case.
async fn meant_by<'a>(
    name: &Username,
    mut users: BTreeSet<&'a Username>,
) -> BTreeSet<&'a Username> {
    let account = if users.contains(name) {
        Some(name.clone())
    } else {
        host::account_name(name).await
    };
    match account {
        Some(account) => users.retain(|user| **user == account),
        None => users.retain(|user| user.as_str().to_lowercase() == name.as_str().to_lowercase()),
    }
    users
}

/// With the lookup of a name, less than the limit of a request.
const SHOW_TIMEOUT: Duration = Duration::from_secs(15);
const LOCALE_TIMEOUT: Duration = Duration::from_secs(10);
/// By then, the window of an earlier message has closed.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
const MAX_ATTEMPTS: u32 = 5;
const LATE: Duration = Duration::from_secs(10 * 60);
