//! The handle of the inventory, which all parts of the agent share.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::policy::Limits;
use proto::{
    Drain, FailedStart, Generation, NodeState, PlannedDrain, Session, SessionId, SessionProfileId,
    SessionRecord, Username,
};
use runtime::files::FileError;
use runtime::{Clock, locked};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::demand::{LiveSession, Measurement};
use super::logins::Host;
use super::reading::{Owner, Reading};
use super::shutdown::Shutdown;
use super::state::admission::{LoginStage, Request, Verdict};
use super::state::{Clients, KnownKinds, Now, Snapshot, State};
use super::{drain, profiles};

/// The sessions, reservations, load and drain of this server. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Inventory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    published: watch::Sender<Arc<Snapshot>>,
    clock: Clocks,
    /// Locked while the drain changes.
    drain_file: Mutex<DrainFile>,
    profiles_file: PathBuf,
    polls: SyncSender<PollRequest>,
}

#[derive(Debug)]
struct DrainFile {
    path: PathBuf,
    /// Whether the disk was too full for the current drain.
    is_outdated: bool,
}

/// A request for an immediate poll: the user whose sessions must be current, or None for all users,
/// and the caller who waits for it.
pub(super) type PollRequest = (Option<Username>, oneshot::Sender<()>);

/// The file of such a drain must go. After a downgrade, an agent would know only its deadline, and end all sessions.
fn is_over(drain: &Drain, now: Now) -> bool {
    drain.until.is_some() && drain.has_ended(now.since_epoch)
}

impl Inventory {
    /// `max_sessions` includes suspended sessions. Reads the drain from the state directory. Blocks
    /// briefly.
    pub(super) fn new(
        generation: Generation,
        state_directory: &Path,
        max_sessions: Option<u32>,
        clock: Clock,
        polls: SyncSender<PollRequest>,
    ) -> Self {
        let clock = Clocks::new(clock);
        let drain_file = state_directory.join(drain::FILE);
        let profiles_file = state_directory.join("profiles");
        let saved = profiles::load(&profiles_file);
        let drain = drain::load(&drain_file);
        let mut state = State::new(generation, max_sessions, saved, drain, clock.now());
        state.drained_at = drain::stored_at(&drain_file);
        state.plan = drain::load_plan(&drain_file).map(Arc::new);
        Self(Arc::new(Shared {
            published: watch::Sender::new(Arc::new(state.snapshot(clock.now()))),
            state: Mutex::new(state),
            clock,
            drain_file: Mutex::new(DrainFile {
                path: drain_file,
                is_outdated: false,
            }),
            profiles_file,
            polls,
        }))
    }

    /// Publishes changes that come with time, such as the end of a reservation, until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        while stop.run_until_cancelled(sleep(TICK)).await.is_some() {
            let has_ended =
                self.change(|state, now| state.drain.as_ref().is_some_and(|it| is_over(it, now)));
            // If it is locked, the drain is being saved.
            if self
                .0
                .drain_file
                .try_lock()
                .is_ok_and(|file| file.is_outdated || has_ended)
            {
                let inventory = self.clone();
                let _saved_or_not =
                    tokio::task::spawn_blocking(move || inventory.save_drain()).await;
            }
        }
    }

    /// Blocks if the inventory is deadlocked.
    pub(crate) fn wait_for_lock(&self) {
        drop(self.lock());
    }

    /// Saves the current drain, or removes one that is over. Blocks.
    fn save_drain(&self) {
        let mut file = locked(&self.0.drain_file);
        self.change(|state, now| drop(state.drain.take_if(|drain| is_over(drain, now))));
        let drain = self.lock().0.drain.clone();
        let has_failed = drain::store(&file.path, drain.as_ref()).is_err();
        if std::mem::replace(&mut file.is_outdated, has_failed) && !has_failed {
            tracing::info!("the drain is saved now");
        }
    }

    /// Decides whether a user may start or resume a session here, and makes the reservation.
    /// Polls the session database first.
    pub async fn admit(&self, request: &Request) -> Verdict {
        self.refresh_user(&request.user).await;
        self.decide(request)
    }

    /// Polls the session database now, for the sessions of a user. Returns after at most 200 ms.
    pub async fn refresh_user(&self, user: &Username) {
        self.poll(Some(user.clone())).await;
    }

    /// Like [`Self::admit`], with the sessions of the last poll.
    pub fn decide(&self, request: &Request) -> Verdict {
        let (mut state, now) = self.lock();
        let before = state.reservations.get(&request.user).cloned();
        let verdict = state.admit(request, now);
        // Most logins change nothing, and a snapshot has copies of all sessions.
        if state.reservations.get(&request.user) != before.as_ref() {
            self.publish(&state, now);
        }
        verdict
    }

    /// Undoes an admission whose answer has not reached the broker.
    pub fn withdraw(&self, user: &Username, call: NonZeroU64) {
        self.change(|state, now| state.withdraw(user, call, now.instant));
    }

    /// Keeps the reservation of a user whose login is known to be under way.
    pub fn extend_reservation(&self, user: &Username, stage: LoginStage) {
        let (mut state, now) = self.lock();
        let profile_in = |state: &State| {
            state
                .reservations
                .get(user)
                .map(|kept| kept.profile.clone())
        };
        let before = profile_in(&state);
        state.extend_reservation(user, stage, now.instant);
        if profile_in(&state) != before {
            self.publish(&state, now);
        }
    }

    /// Adds the time that the user's x2gostartagent has waited for its turn.
    pub(crate) fn postpone_reservation(&self, user: &Username, waited: Duration) {
        let (mut state, now) = self.lock();
        state.postpone_reservation(user, waited, now.instant);
    }

    /// Waits briefly until a new reservation of the user is saved, if it counts for a limit.
    pub async fn wait_until_saved(&self, user: &Username) {
        if self.lock().0.has_unsaved {
            let _or_late = timeout(SAVE_TIMEOUT, self.refresh_user(user)).await;
        }
    }

    /// Returns the user's sessions that can be resumed, the preferred one first. Polls the
    /// session database first.
    pub async fn resumable(&self, user: &Username) -> Vec<SessionRecord> {
        self.refresh_user(user).await;
        let (state, now) = self.lock();
        state.resumable(user, now)
    }

    /// Polls the session database now. Returns after at most 200 ms.
    pub async fn refresh(&self) {
        self.poll(None).await;
    }

    /// Waits for a new poll of the database, at most [`POLL_TIMEOUT`].
    async fn poll(&self, user: Option<Username>) {
        let (caller, polled) = oneshot::channel();
        // If the queue is full, polls are slow already, so the caller uses the last result.
        if self.0.polls.try_send((user, caller)).is_ok() {
            let _late_or_gone = timeout(POLL_TIMEOUT, polled).await;
        }
    }

    /// Starts, changes or ends a drain. It survives a restart; on a full disk, only once there is space again. An
    /// operator who ends one says that the server works, so earlier failures no longer count.
    pub async fn set_drain(&self, drain: Option<Drain>) -> Result<(), FileError> {
        let inventory = self.clone();
        let saving = tokio::task::spawn_blocking(move || {
            // Locked until the state has changed, too, so that the file and the state have the same drain.
            let mut file = locked(&inventory.0.drain_file);
            file.is_outdated = match drain::store(&file.path, drain.as_ref()) {
                Ok(()) => false,
                Err(error) if runtime::is_disk_full(&error) => {
                    let error = runtime::chain_text(&error);
                    tracing::warn!(
                        error,
                        "the drain holds only in memory until the disk has space"
                    );
                    true
                }
                Err(error) => return Err(error),
            };
            inventory.change(|state, now| {
                if drain.is_none() {
                    state.starts.forgive();
                }
                state.drained_at = drain.as_ref().map(|_| now.since_epoch.as_secs());
                state.drain = drain;
            });
            Ok(())
        });
        saving
            .await
            .unwrap_or_else(|panic| Err(FileError::because("the drain can't be saved", panic)))
    }

    /// Replaces or cancels the planned drain. It survives a restart.
    pub(crate) async fn set_plan(&self, plan: Option<PlannedDrain>) -> Result<(), FileError> {
        let inventory = self.clone();
        let saving = tokio::task::spawn_blocking(move || {
            let file = locked(&inventory.0.drain_file);
            drain::store_plan(&file.path, plan.as_ref())?;
            inventory.change(|state, _| state.plan = plan.map(Arc::new));
            Ok(())
        });
        saving
            .await
            .unwrap_or_else(|panic| Err(FileError::because("the plan can't be saved", panic)))
    }

    pub(crate) fn set_max_sessions(&self, max_sessions: Option<u32>) {
        self.change(|state, _| state.max_sessions = max_sessions);
    }

    /// Sets the limits that apply to sessions.
    pub(crate) fn set_limits(&self, limits: BTreeMap<SessionId, Limits>) {
        self.change(|state, _| state.limits = limits);
    }

    /// Returns the sessions, also the suspended ones.
    pub fn live_sessions(&self) -> Vec<LiveSession> {
        let (state, now) = self.lock();
        state.live_sessions(now.instant)
    }

    /// Returns the kinds of sessions that are known.
    pub(crate) fn known_kinds(&self) -> KnownKinds {
        locked(&self.0.state).known_kinds()
    }

    /// Sets the sessions that have another client than X2Go Client. None if that can't be found out.
    pub(crate) fn set_clients(&self, kinds: Option<BTreeMap<SessionId, proto::v1::ClientKind>>) {
        self.change(|state, _| state.clients = kinds.map_or(Clients::Unknown, Clients::Known));
    }

    /// Sets the xpra sessions that run on this server.
    pub fn set_xpra_sessions(&self, sessions: Vec<Session>) {
        self.change(|state, now| state.set_xpra_sessions(sessions, now.instant));
    }

    /// Returns a session with all its data.
    pub(crate) fn record(&self, session: &SessionId) -> Option<SessionRecord> {
        let (state, _) = self.lock();
        state.record(session)
    }

    /// Returns the profile of a session, if it has used a reservation.
    pub fn profile_of(&self, session: &SessionId) -> Option<SessionProfileId> {
        let (state, _) = self.lock();
        state.profiles.get(session).cloned()
    }

    /// Returns [`Self::profile_of`], and the others that a session may have, because its user had asked for them before it started.
    pub(crate) fn possible_profiles(&self, session: &SessionId) -> Vec<Option<SessionProfileId>> {
        let others = self.lock().0.history.possible_profiles(session);
        let others = others.into_iter().map(Some);
        others.chain([self.profile_of(session)]).collect()
    }

    /// Returns the accounts with which sessions were last confirmed, also by an earlier agent process.
    pub(super) fn owners(&self) -> BTreeMap<SessionId, Owner> {
        self.lock().0.history.owners()
    }

    /// Returns the users who have sessions here, with their user IDs.
    pub(crate) fn users(&self) -> BTreeMap<Username, u32> {
        let owners = self.owners().into_values();
        let snapshot = self.snapshot();
        let sessions = snapshot.sessions.values();
        let of_xpra =
            sessions.filter_map(|session| Some((session.user.clone(), session.id.xpra_uid()?)));
        owners
            .map(|Owner { uid, user }| (user, uid))
            .chain(of_xpra)
            .collect()
    }

    /// Returns for how long this agent, or an earlier one, has seen that a session is suspended.
    pub(crate) fn suspended_for(&self, session: &SessionId) -> Option<Duration> {
        let (state, now) = self.lock();
        state.history.suspended_for(session, now.uptime)
    }

    /// Returns whether a user has lately been offered a session to resume.
    pub(crate) fn was_offered(&self, user: &Username) -> bool {
        self.lock().0.was_offered(user)
    }

    /// Takes the notices of an earlier agent process. New ones get IDs above `last_id`.
    pub(crate) fn restore_notices(&self, notices: impl Iterator<Item = Notice>, last_id: u64) {
        self.change(|state, _| state.notices.restore(notices, last_id));
    }

    /// Issues notices, and returns their IDs.
    pub(crate) fn issue(&self, notices: Vec<Notice>) -> Vec<u64> {
        self.change(|state, now| {
            let issue = |notice| state.notices.issue(notice, now.since_epoch);
            notices.into_iter().map(issue).collect()
        })
    }

    /// Replaces the warnings with these causes. Those that were issued before `renew_before` are issued again.
    pub(crate) fn set_warnings(
        &self,
        causes: &[Cause],
        wanted: Vec<Notice>,
        renew_before: Duration,
    ) {
        let renew_below = runtime::milliseconds(renew_before);
        self.change(|state, now| {
            state
                .notices
                .set_warnings(causes, wanted, renew_below, now.since_epoch);
        });
    }

    /// Notes that a desktop has shown these notices.
    pub(crate) fn set_shown(&self, ids: &[u64]) {
        self.change(|state, _| state.notices.set_shown(ids));
    }

    /// Issues the outcome of an operation as soon as it is true, if that is `within` this time. Returns whether no other
    /// operation waits for the same.
    pub(crate) fn expect(&self, outcome: Notice, within: Duration) -> bool {
        self.change(|state, now| state.notices.expect(outcome, now.instant + within))
    }

    /// Reverts [`Self::expect`] for an operation that has failed.
    pub(crate) fn cancel(&self, session: &SessionId, kind: Kind) {
        self.lock().0.notices.cancel(session, kind);
    }

    /// Makes this server the last choice for new sessions, or ends that.
    pub(crate) fn set_logins_would_fail(&self, would_fail: bool) {
        let (mut state, now) = self.lock();
        if std::mem::replace(&mut state.logins_would_fail, would_fail) != would_fail {
            self.publish(&state, now);
        }
    }

    /// Returns whether somebody has not logged in since they were sent here.
    pub(crate) fn awaits_login(&self) -> bool {
        self.lock().0.awaits_login()
    }

    /// Returns whether x2goagent waits for the client of this session.
    pub(crate) fn awaits_picture(&self, session: &SessionId) -> bool {
        self.lock().0.awaits_picture(session)
    }

    /// Notes whether logins at sshd are reported.
    pub(crate) fn set_sees_logins(&self, sees_logins: bool) {
        self.lock().0.set_sees_logins(sees_logins);
    }

    /// Notes that sshd has let a user in.
    pub(crate) fn see_login(&self, user: &Username) {
        self.change(|state, _| state.see_login(user));
    }

    /// Takes the local ports of all TCP connections.
    pub(crate) fn see_connections(&self, ports: &BTreeSet<u16>) {
        self.change(|state, now| state.see_connections(ports, now.instant));
    }

    /// Notes that a login check fails for a user, so that their failed start is not held against this server.
    pub(crate) fn excuse(&self, user: &Username) {
        self.change(|state, now| state.starts.excuse(user, now.instant));
    }

    /// See [`proto::StartReport::obstacles`].
    pub(crate) fn set_obstacles(&self, obstacles: BTreeMap<Username, proto::Code>) {
        if self.snapshot().starts.obstacles != obstacles {
            self.change(|state, _| state.starts.obstacles = obstacles);
        }
    }

    /// Adds what a broker has seen of the users of failed starts on other servers.
    pub fn explain_starts(&self, starts: impl Iterator<Item = FailedStart>) {
        self.change(|state, _| starts.for_each(|start| state.starts.explain(&start)));
    }

    /// Sets the current load, and what sessions need.
    pub fn set_measurement(&self, measurement: Measurement) {
        self.change(|state, _| state.measurement = Some(measurement));
    }

    /// Changes the readiness of this server to [`Readiness::Leaving`](proto::Readiness::Leaving).
    pub fn leave(&self) {
        self.change(|state, _| state.is_leaving = true);
    }

    /// Returns the current state.
    pub fn state(&self) -> NodeState {
        self.0.published.borrow().state.clone()
    }

    /// Returns the current state, sessions and reservations.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.0.published.borrow())
    }

    /// Returns a receiver for each change of the snapshot.
    pub fn snapshots(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.0.published.subscribe()
    }

    /// Applies the current content of the session database, and saves the profiles of the sessions.
    /// Blocks.
    pub fn apply_reading(&self, reading: Reading) {
        self.change(|state, now| state.apply_reading(reading, now));
        self.save_profiles();
    }

    /// Saves the profiles of sessions and reservations if they have changed. Blocks. Only the poller calls it.
    pub fn save_profiles(&self) {
        let unsaved = self.lock().0.take_unsaved();
        if let Some(unsaved) = unsaved {
            profiles::store(&self.0.profiles_file, &unsaved);
        }
    }

    /// Records why the session database can't be read. Keeps the sessions that were read last.
    pub(super) fn set_read_error(&self, reason: String) {
        self.change(|state, _| state.read_error = Some(reason));
    }

    /// Notes what concerns logins on this server, apart from its sessions.
    pub(super) fn set_host(&self, host: &Host) {
        self.change(|state, now| {
            state
                .starts
                .set_software(host.software_changed, now.instant);
            state.barrier = host.barrier;
            // The file stays if an inhibitor has prevented the shutdown.
            let is_ahead = |shutdown: &Shutdown| shutdown.at > now.since_epoch.as_secs();
            state.shutdown = host.shutdown.clone().filter(is_ahead);
        });
    }

    /// Changes the state, and publishes it.
    fn change<T>(&self, change: impl FnOnce(&mut State, Now) -> T) -> T {
        let (mut state, now) = self.lock();
        let result = change(&mut state, now);
        state.settle_notices(now);
        self.publish(&state, now);
        result
    }

    /// Locks the state, and removes reservations that have expired.
    fn lock(&self) -> (MutexGuard<'_, State>, Now) {
        let mut state = locked(&self.0.state);
        let now = self.0.clock.now();
        state.expire(now);
        (state, now)
    }

    /// Publishes the state if it has changed.
    fn publish(&self, state: &State, now: Now) {
        let mut next = state.snapshot(now);
        self.0.published.send_if_modified(|last| {
            // The version counts changes, and is not one itself.
            next.state.version = last.state.version;
            if next == **last {
                return false;
            }
            next.state.version.0 += 1;
            log_failed_starts(last, &next);
            *last = Arc::new(next);
            true
        });
    }
}

/// Logs each start that has failed since the last snapshot.
fn log_failed_starts(last: &Snapshot, next: &Snapshot) {
    for failed in next.starts.failed_since(&last.starts) {
        let profile = failed.profile.as_ref().map(SessionProfileId::as_str);
        tracing::warn!(user = %failed.user, profile, lasted = failed.lasted, stage = ?failed.stage, "an admitted user got no session that lasted");
    }
}

/// The sources of [`Now`].
#[derive(Debug)]
struct Clocks {
    dates: Clock,
    /// A moment, and the time from the start of the host until then.
    origin: (Instant, Duration),
}

impl Clocks {
    fn new(dates: Clock) -> Self {
        let uptime = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        let origin = (Instant::now(), uptime.try_into().unwrap_or_default());
        Self { dates, origin }
    }

    fn now(&self) -> Now {
        let (instant, (origin, uptime)) = (Instant::now(), self.origin);
        Now {
            instant: instant.into_std(),
            since_epoch: self.dates.since_epoch(),
            uptime: uptime + (instant - origin),
        }
    }
}

/// Maximum time that a login waits for current data. A poll with a check of all sessions takes some
/// 20 ms, and several times as long on a busy server.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);
/// Saving takes less than a millisecond. A slow disk must not delay logins.
const SAVE_TIMEOUT: Duration = Duration::from_millis(20);
/// Maximum delay of changes that come with time.
const TICK: Duration = Duration::from_secs(1);
