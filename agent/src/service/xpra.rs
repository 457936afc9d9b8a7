//! The xpra sessions of users on this server, and the start of new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use logins::free_display;
use proto::{Session, SessionId, SessionState, Username};
use runtime::LogLimit;
use shim::xpra::{PROGRAM, display_at};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::host::{self, sockets};
use crate::inventory::{Inventory, Purpose, Refusal, Request, Verdict};
use crate::shim_client::{ShimClient, ShimError};

/// Starts xpra sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub struct XpraStarter {
    /// Decides whether this server takes a new session.
    pub inventory: Inventory,
    /// Runs xpra as the user.
    pub shim: ShimClient,
    /// The group whose members may start sessions. If it is empty, no user may.
    pub group: String,
}

/// Why no session was started. Gateways show the text to the user.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The user is not in the group.
    #[error("{0} may not start xpra sessions on this server")]
    Group(Username),
    /// sshd would refuse the user, too.
    #[error("{0} has no login shell on this server")]
    Shell(Username),
    /// The name service did not answer in time.
    #[error("this server can't find out whether {0} may start xpra sessions")]
    GroupsUnknown(Username),
    /// The user has enough sessions here.
    #[error("{0} has {MAX_STARTED} or more xpra sessions on this server")]
    TooMany(Username),
    /// The server takes no new sessions.
    #[error("this server takes no new sessions now ({0:?})")]
    Refused(Refusal),
    /// The display has an X server, or there is none left.
    #[error("the display is in use")]
    InUse,
    /// The setuid program or xpra failed.
    #[error("xpra can't be started: {0}")]
    Failed(#[from] ShimError),
    /// xpra accepts no connections.
    #[error("xpra did not start within {START_TIMEOUT:?}, see its log on the server")]
    TimedOut,
}

impl XpraStarter {
    /// Returns whether a user may start sessions here.
    pub(crate) async fn is_allowed(&self, user: &Username) -> Result<bool, StartError> {
        if self.group.is_empty() {
            return Ok(false);
        }
        host::is_member(user, &self.group)
            .await
            .ok_or_else(|| StartError::GroupsUnknown(user.clone()))
    }

    /// Starts a session with the wanted display, or any for [`ANY_DISPLAY`](proto::ANY_DISPLAY). Returns the display
    /// once it accepts connections. Until the session is reported, its reservation counts.
    pub(crate) async fn start(
        &self,
        user: &Username,
        wanted_display: u32,
        commands: Vec<String>,
    ) -> Result<u32, StartError> {
        if !self.is_allowed(user).await? {
            return Err(StartError::Group(user.clone()));
        }
        if !host::has_shell(user).await {
            return Err(StartError::Shell(user.clone()));
        }
        // Starts within the same few seconds can exceed the limit.
        if displays(user.clone()).await.len() >= MAX_STARTED {
            return Err(StartError::TooMany(user.clone()));
        }
        let request = Request {
            user: user.clone(),
            forced: false,
            purpose: Purpose::StartXpra,
            profile: None,
            is_limited: false,
            would_fail: false,
            call: None,
        };
        if let Verdict::Refused(why) = self.inventory.admit(&request).await {
            return Err(StartError::Refused(why));
        }
        let display = tokio::task::spawn_blocking(move || free_display(wanted_display))
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or(StartError::InUse)?;
        match self.shim.start_xpra(user, display, &commands).await {
            // A slow start continues. After an error, the gateway would start a second session on
            // another server.
            Ok(()) | Err(ShimError::TimedOut) => {}
            Err(error) => return Err(error.into()),
        }
        let started = timeout(START_TIMEOUT, async {
            while !displays(user.clone()).await.contains(&display) {
                sleep(POLL_INTERVAL).await;
            }
        });
        started.await.map_err(|_elapsed| StartError::TimedOut)?;
        Ok(display)
    }
}

/// Reports the xpra sessions of all users to the inventory until `stop`. Users can give their sockets
/// any path, but the kernel reports who has created a socket, so they can't report sessions of
/// others.
pub async fn report_sessions(inventory: Inventory, stop: CancellationToken) {
    let mut names = BTreeMap::new();
    loop {
        let reporting = async {
            report(&inventory, &mut names).await;
            sleep(LOOK_INTERVAL).await;
        };
        if stop.run_until_cancelled(reporting).await.is_none() {
            return;
        }
    }
}

/// `names` has the users of the last report, since the name service may fail for a moment.
async fn report(inventory: &Inventory, names: &mut BTreeMap<u32, Username>) {
    let Ok(Some(displays_by_uid)) = tokio::task::spawn_blocking(displays_by_uid).await else {
        return;
    };
    names.retain(|uid, _| displays_by_uid.contains_key(uid));
    let mut sessions = Vec::new();
    for (uid, displays) in displays_by_uid {
        if !names.contains_key(&uid)
            && let Some(name) = host::name_of(uid).await
        {
            names.insert(uid, name);
        }
        let Some(user) = names.get(&uid) else {
            continue;
        };
        for display in displays {
            sessions.push(Session {
                id: SessionId::of_xpra(display, uid),
                user: user.clone(),
                state: SessionState::Running,
                last_used: 0,
                limits: proto::policy::Limits::default(),
                profile: None,
                client: proto::Client::default(),
            });
        }
    }
    inventory.set_xpra_sessions(sessions);
}

/// Returns the displays of a user's xpra sessions.
pub(crate) async fn displays(user: Username) -> Vec<u32> {
    let look_up = move || {
        let uid = host::uid_of(&user)?;
        displays_by_uid()?.remove(&uid)
    };
    let found = host::ask(look_up).await.flatten();
    found.into_iter().flatten().collect()
}

/// Returns the displays of xpra sessions by the user ID: those in the paths of listening sockets. Finds
/// at most [`MAX_DISPLAYS`] of a user. Returns None after logging why they are unknown.
fn displays_by_uid() -> Option<BTreeMap<u32, BTreeSet<u32>>> {
    static WARNINGS: LogLimit<()> = LogLimit::new(Duration::from_secs(60 * 60));
    let mut found = BTreeMap::<u32, BTreeSet<u32>>::new();
    let listed = sockets::unix_listeners(|path, uid| {
        if let Some(display) = display_at(path) {
            let displays = found.entry(uid).or_default();
            if displays.len() < MAX_DISPLAYS {
                displays.insert(display.number());
            }
        }
    });
    if let Err(error) = &listed
        && Path::new(PROGRAM).exists()
        && WARNINGS.record(()).is_some()
    {
        let error = runtime::chain_text(error);
        tracing::warn!(error, "can't find xpra sessions");
    }
    listed.is_ok().then_some(found)
}

/// Most starts take seconds, but xpra itself allows this much.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// Each search asks the name service and lists all sockets, in one of the agent's few threads.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two searches for the sessions of all users, which take milliseconds.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// More than a user has.
const MAX_DISPLAYS: usize = 32;
/// The most sessions that a user gets through gateways. Each has an X server.
const MAX_STARTED: usize = 8;
