//! What operators see of the farm, as data. Labels and versions come from the adverts that members gossip.

use std::net::SocketAddr;

use gossip::{Member, Members};
use pki::{Identity, NodeName, Role};
use proto::operator::{PlannedDrain, Replica, Server, Session, SessionsRequest, StatusRequest};
use proto::v1::ClientKind;
use proto::{
    LabelCondition, LabelError, Load, NodeId, NodeState, Readiness, SessionState, is_same_user,
};
use tokio::time::Instant;

use super::server_state::ServerState;
use crate::access::names::{has_normal_form, normal_form};
use crate::farm::names::Resolved;
use crate::farm::view::{FarmView, NodeView};
use crate::profiles::ProfileHost;

/// A moment on both clocks, to convert between them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// On the monotonic clock.
    pub instant: Instant,
    /// Unix time in seconds.
    pub unix: u64,
}

/// Why it is unknown which servers a request means.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnknownServer {
    /// No server has this name or address.
    #[error("no server is called {0}; `x2gobrokerctl status` lists all")]
    Unknown(String),
    #[error("several servers are called {0}; use the name from `x2gobrokerctl status`")]
    Ambiguous(String),
    #[error(transparent)]
    Label(#[from] LabelError),
}

/// Returns the servers that the request selects.
pub(super) fn servers(
    view: &FarmView,
    members: &Members,
    request: &StatusRequest,
    now: Moment,
) -> Result<Vec<Server>, UnknownServer> {
    let conditions = request
        .labels
        .split_ascii_whitespace()
        .map(LabelCondition::parse)
        .collect::<Result<Vec<_>, _>>()?;
    let named = resolve_all(view, &request.servers)?;
    let mut selected = Vec::new();
    for node in view.nodes() {
        let is_named = named.is_empty() || named.contains(&&node.node);
        let labels = &node.member.advert.labels;
        let has_labels = conditions.iter().all(|condition| labels.fulfil(condition));
        if is_named && has_labels {
            let mut server = server(node, now);
            let hosts = members.hosts(Role::Agent, &node.node);
            if !hosts.is_empty() {
                server.reason = format!("several hosts use this name: {}", list(hosts));
            }
            selected.push(server);
        }
    }
    Ok(selected)
}

/// Returns the replicas, which are members of the same mesh.
pub(crate) fn replicas(members: &Members, is_retired: impl Fn(&Member) -> bool) -> Vec<Replica> {
    members
        .iter()
        .filter(|member| member.role == Role::Broker && (member.live || !is_retired(member)))
        .map(|member| Replica {
            node: member.node.to_string(),
            address: member.address.to_string(),
            live: member.live,
            certificate_end: certificate_end(member),
            version: member.advert.software.clone(),
        })
        .collect()
}

/// Returns whether a member has lost its role since its start. A generation is the time of a start.
pub(crate) fn is_retired(member: &Member, identity: &Identity) -> bool {
    let name = NodeName::parse(member.node.as_str()).ok();
    let revoked = name.and_then(|name| identity.revocation_of(&name, member.role));
    revoked.is_some_and(|time| time.as_secs() >= member.generation.0 / 1000)
}

/// Returns the sessions that fulfil all conditions, also those of servers that are down.
pub(crate) fn sessions(
    view: &FarmView,
    wanted: &SessionsRequest,
) -> Result<Vec<Session>, UnknownServer> {
    let server = match wanted.server.as_str() {
        "" => None,
        name => Some(resolve(view, name)?),
    };
    let user = normal_form(&wanted.user);
    let is_wanted = |session: &proto::Session| {
        (user.is_empty() || has_normal_form(session.user.as_str(), &user))
            && (wanted.id.is_empty() || session.id.as_str() == wanted.id)
    };
    let mut found: Vec<Session> = Vec::new();
    for node in view.nodes() {
        if server.is_some_and(|server| *server != node.node) {
            continue;
        }
        for known in node.occupancy.sessions() {
            if is_wanted(known) {
                found.push(session(node, known));
            }
        }
    }
    // On the servers, names that differ only in case can be those of two accounts.
    let is_exact = |session: &Session| is_same_user(&session.user, &wanted.user);
    if found.iter().any(is_exact) {
        found.retain(is_exact);
    }
    found.sort_by(|a, b| (&a.node, &a.user, &a.id).cmp(&(&b.node, &b.user, &b.id)));
    Ok(found)
}

/// Finds each of these servers.
pub(super) fn resolve_all<'a>(
    view: &'a FarmView,
    names: &[String],
) -> Result<Vec<&'a NodeId>, UnknownServer> {
    names.iter().map(|name| resolve(view, name)).collect()
}

/// Finds a server by its name, another name or an address.
pub(super) fn resolve<'a>(view: &'a FarmView, name: &str) -> Result<&'a NodeId, UnknownServer> {
    let unknown = || UnknownServer::Unknown(name.chars().take(MAX_NAME_CHARS).collect());
    let host = ProfileHost::parse(name).map_err(|_invalid| unknown())?;
    match view.hosts().look_up(&host) {
        Resolved::Node(node) => Ok(node),
        Resolved::Ambiguous(_) => Err(UnknownServer::Ambiguous(name.to_owned())),
        Resolved::Unknown => Err(unknown()),
    }
}

/// Returns the state of a live server, its reason, and the deadline of a drain. The other fields are
/// empty.
pub fn live_state(readiness: &Readiness) -> Server {
    let (state, reason, deadline) = match readiness {
        Readiness::Ready => (ServerState::Ready, "", None),
        Readiness::Draining(drain) => {
            (ServerState::Draining, drain.reason.as_str(), drain.deadline)
        }
        Readiness::Full => (ServerState::Full, "", None),
        Readiness::NotReady { reason } => (ServerState::NotReady, reason.as_str(), None),
        Readiness::Leaving => (ServerState::Leaving, "", None),
    };
    let drain = match readiness {
        Readiness::Draining(drain) => drain.clone(),
        _ => proto::Drain::default(),
    };
    Server {
        state: state.name().to_owned(),
        reason: reason.to_owned(),
        until: drain.until.unwrap_or(0),
        drained_by: drain.by,
        message: drain.message,
        deadline: deadline.map_or(0, |deadline| deadline.at),
        at_deadline: deadline.map_or_else(String::new, |deadline| deadline.action.to_string()),
        ..Server::default()
    }
}

pub fn planned_drain(state: &NodeState) -> Option<PlannedDrain> {
    let plan = state.planned.as_ref()?;
    let fields = live_state(&Readiness::Draining(plan.drain.clone()));
    Some(PlannedDrain {
        from: plan.from,
        until: fields.until,
        deadline: fields.deadline,
        at_deadline: fields.at_deadline,
        reason: fields.reason,
        message: fields.message,
        by: fields.drained_by,
    })
}

fn server(node: &NodeView, now: Moment) -> Server {
    let member = &node.member;
    let state = &node.state;
    let avoided = node.why_avoided().filter(|_| state.readiness.is_ready());
    let with_state = if let Some(why) = avoided.filter(|_| node.reachability.is_live()) {
        live_state(&Readiness::NotReady {
            reason: why.to_owned(),
        })
    } else if node.reachability.is_live() {
        live_state(&state.readiness)
    } else {
        let gone = if node.is_stopped() {
            ServerState::Stopped
        } else {
            ServerState::Down
        };
        Server {
            state: gone.name().to_owned(),
            reason: String::from_iter(
                (node.is_stopped() && node.was_drained).then_some(ServerState::AFTER_DRAIN),
            ),
            ..Server::default()
        }
    };
    let load = if node.reachability.is_live() {
        state.load
    } else {
        None
    };
    Server {
        node: node.node.to_string(),
        agent: node.address.to_string(),
        since: since(node, now),
        running: state.counts.active,
        suspended: state.counts.suspended,
        cpu_percent: load.map(|load| cpu_percent(&load)),
        memory_percent: load.map(|load| memory_percent(&load)),
        certificate_end: certificate_end(member),
        version: member.advert.software.clone(),
        labels: member.advert.labels.to_string(),
        shutdown: state
            .shutdown_at
            .filter(|_| node.reachability.is_live())
            .unwrap_or_default(),
        planned: planned_drain(state),
        ..with_state
    }
}

/// Returns since when a server has its state, as Unix time; 0 if unknown. For a server that was ready
/// before this replica started, that is the start of its agent.
fn since(node: &NodeView, now: Moment) -> u64 {
    if let (Readiness::Draining(_), Some(time)) = (&node.state.readiness, node.state.drained_at)
        && node.reachability.is_live()
    {
        return time.min(now.unix);
    }
    if let Some(changed_at) = node.reachability.changed_at() {
        let ago = now.instant.saturating_duration_since(changed_at);
        return now.unix.saturating_sub(ago.as_secs());
    }
    // The generation is the time of the agent's start in milliseconds.
    let started = node.state.generation.0 / 1000;
    if node.reachability.is_live() && node.state.readiness.is_ready() && started <= now.unix {
        started
    } else {
        0
    }
}

fn session(node: &NodeView, session: &proto::Session) -> Session {
    let state = match session.state {
        SessionState::Running => "running",
        SessionState::Suspended => "suspended",
    };
    let client = match (session.state, session.client.kind) {
        _ if session.id.is_xpra() => "xpra",
        (_, ClientKind::OtherSession) => "other session",
        (SessionState::Suspended, _) | (_, ClientKind::Unspecified) => "",
        (_, ClientKind::X2go) => "X2Go Client",
        (_, ClientKind::Browser) => "browser",
    };
    Session {
        id: session.id.to_string(),
        user: session.user.to_string(),
        node: node.node.to_string(),
        agent: node.address.to_string(),
        state: state.to_owned(),
        since: session.last_used,
        server_down: !node.reachability.is_live(),
        memory_mb: None,
        cpu_percent: None,
        profile: session
            .profile
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        client: client.to_owned(),
        address: session
            .client
            .address
            .map(|address| address.to_string())
            .unwrap_or_default(),
        started: session.started().unwrap_or_default(),
        hangs: false,
        idle_limit: session.limits.idle_seconds,
        suspended_limit: session.limits.suspended_seconds,
    }
}

pub(super) fn list(addresses: &[SocketAddr]) -> String {
    let texts: Vec<_> = addresses
        .iter()
        .map(|address| address.ip().to_string())
        .collect();
    texts.join(", ")
}

fn certificate_end(member: &Member) -> u64 {
    member.certificate_end.map_or(0, |end| end.as_secs())
}

/// Legacy agents tell only the load average, which also counts processes that wait for a disk.
fn cpu_percent(load: &Load) -> u32 {
    let busy = load
        .busy
        .unwrap_or(load.load1 / f64::from(load.cores.max(1)));
    percent(busy.min(1.0), 1.0)
}

#[expect(clippy::cast_precision_loss, reason = "only a percentage is shown")]
fn memory_percent(load: &Load) -> u32 {
    percent(load.memory_used_mb as f64, load.memory_total_mb as f64)
}

/// Returns a share in percent. The numbers of agents are finite, but the whole may be zero.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the value is clamped before"
)]
fn percent(part: f64, whole: f64) -> u32 {
    (100.0 * part / whole.max(1.0)).round().clamp(0.0, 9999.0) as u32
}

/// The longest part of an unknown name in an error message.
const MAX_NAME_CHARS: usize = 64;

#[cfg(test)]
mod tests;
