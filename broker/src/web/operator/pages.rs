//! The content of the pages. The templates are in `broker/templates/operator_page`.

use std::collections::BTreeMap;

use askama::Template;
use proto::operator::{CheckLoginResponse, ProfileCapacity, Replica, Server, Session};
use proto::{LoginClient, Permission, Problem, SessionId, StaffRole, Step, Username};

use super::farm_map::{Choice, Condition, FarmMap, count, load};
use super::orders::new_form_id;
use crate::operator_service::events::Events;
use crate::operator_service::text::{
    ago, client, details, each_host, hang, limits, plan, remaining, session_need, span, user_load,
};
use crate::operator_service::{LoginReport, ServerState, StepRow, summary};

/// What all pages show.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) user: String,
    pub(super) role: StaffRole,
    /// Precedes the path in each link.
    pub(super) root: String,
    pub(super) replica: String,
    /// How many seconds of history survive a restart of this broker.
    pub(super) history_age: u64,
    /// Unix time in seconds.
    pub(super) now: u64,
}

impl Frame {
    pub(super) fn sees_usage(&self) -> bool {
        self.role.allows(Permission::ReadUsage)
    }

    fn may(&self, permission: Permission) -> bool {
        self.role.allows(permission)
    }
}

/// A page that can't be shown, or an order that failed.
#[derive(Debug, Template)]
#[template(path = "operator_page/problem.html")]
pub(super) struct ProblemPage {
    pub(super) frame: Frame,
    pub(super) problem: String,
}

#[derive(Debug, Template)]
#[template(path = "operator_page/farm.html")]
pub(super) struct FarmPage {
    pub(super) frame: Frame,
    pub(super) servers: Vec<Server>,
    pub(super) choice: Choice,
    pub(super) replicas: Vec<Replica>,
    pub(super) profiles: Vec<ProfileCapacity>,
    pub(super) problems: Vec<Problem>,
    pub(super) events: Events,
}

#[derive(Debug, Template)]
#[template(path = "operator_page/all_problems.html")]
pub(super) struct AllProblemsPage {
    pub(super) frame: Frame,
    pub(super) problems: Vec<Problem>,
}

/// A server with its sessions.
#[derive(Debug, Template)]
#[template(path = "operator_page/server.html")]
pub(super) struct ServerPage {
    pub(super) frame: Frame,
    pub(super) server: Server,
    /// Its limits and groups, as its agent describes them.
    pub(super) rules: Vec<String>,
    pub(super) problems: Vec<Problem>,
    pub(super) sessions: Vec<Session>,
    pub(super) events: Events,
}

/// A user's sessions, and the reasons for their servers.
#[derive(Debug, Template)]
#[template(path = "operator_page/user.html")]
pub(super) struct UserPage {
    pub(super) frame: Frame,
    pub(super) name: String,
    /// Whether this host certainly has no such account.
    pub(super) lacks_account: bool,
    pub(super) sessions: Vec<Session>,
    pub(super) events: Events,
}

/// The steps of a login for one user.
#[derive(Debug, Template)]
#[template(path = "operator_page/check.html")]
pub(super) struct CheckPage {
    pub(super) frame: Frame,
    pub(super) check: CheckLoginResponse,
    pub(super) report: LoginReport,
    /// The only profile that was checked; empty for all.
    pub(super) profile: String,
}

impl CheckPage {
    fn is_for(&self, kind: LoginClient) -> bool {
        LoginClient::parse(&self.check.client_kind) == Some(kind)
    }

    fn broker_failures(&self) -> Vec<&StepRow> {
        Vec::from_iter(self.broker_problems().filter(|row| row.result.has_failed()))
    }

    /// These come after the verdicts, because most checks have one: the password is never tested.
    fn broker_remarks(&self) -> Vec<&StepRow> {
        Vec::from_iter(
            self.broker_problems()
                .filter(|row| !row.result.has_failed()),
        )
    }

    /// The verdicts already show where ACLs differ.
    fn broker_problems(&self) -> impl Iterator<Item = &StepRow> {
        let rows = self.report.broker_steps.iter();
        rows.filter(|row| !row.result.has_passed() && !row.result.is_of(Step::Acl))
    }
}

/// Asks for the details of a new drain, or whether to end the current one.
#[derive(Debug, Template)]
#[template(path = "operator_page/drain.html")]
pub(super) struct DrainPage {
    pub(super) frame: Frame,
    pub(super) server: Server,
    /// Identifies the drain that the page shows; 0 for none.
    pub(super) drained_at: u64,
    /// The names of the profiles that have no other server.
    pub(super) closed_profiles: String,
}

impl DrainPage {
    /// Identifies the plan that the page shows; 0 for none.
    fn planned_from(&self) -> u64 {
        self.server.planned.as_ref().map_or(0, |plan| plan.from)
    }

    /// Returns whether it has a drain apart from the planned one.
    fn is_drained(&self) -> bool {
        let plan_has_begun = (1..=self.frame.now).contains(&self.planned_from());
        ServerState::of(&self.server) == ServerState::Draining
            && (self.drained_at > 0 || !plan_has_begun)
    }
}

/// An order that may still take effect.
#[derive(Debug, Template)]
#[template(path = "operator_page/unconfirmed.html")]
pub(super) struct UnconfirmedPage {
    pub(super) frame: Frame,
    pub(super) node: String,
    pub(super) why: String,
}

/// The result of an order about a session.
#[derive(Debug, Template)]
#[template(path = "operator_page/done.html")]
pub(super) struct DonePage {
    pub(super) frame: Frame,
    pub(super) user: String,
    pub(super) text: &'static str,
}

/// A session, and what an operator can do with it.
#[derive(Debug, Template)]
#[template(path = "operator_page/session.html")]
pub(super) struct SessionPage {
    pub(super) frame: Frame,
    pub(super) session: Session,
}

impl SessionPage {
    fn may_suspend(&self) -> bool {
        let (id, user) = (&self.session.id, &self.session.user);
        let parsed = SessionId::parse(id).ok().zip(Username::parse(user).ok());
        let kind = parsed.and_then(|(id, user)| id.kind(&user));
        self.frame.may(Permission::to_suspend(kind))
    }
}

/// The servers in one state.
struct StateCount<'a> {
    state: &'a str,
    n_servers: usize,
    /// Names of the first of them, if an operator may have to do something.
    named: Vec<&'a str>,
}

impl FarmPage {
    fn map(&self) -> FarmMap<'_> {
        FarmMap::new(&self.servers, &self.choice)
    }

    /// Returns the conditions that some server is in, with the numbers of these servers.
    fn legend(&self) -> Vec<(Condition, usize)> {
        let counts = Condition::ALL.map(|condition| (condition, count(&self.servers, condition)));
        counts.into_iter().filter(|(_, count)| *count > 0).collect()
    }

    /// Returns the states of the servers, by name.
    fn states(&self) -> Vec<StateCount<'_>> {
        let mut by_state = BTreeMap::new();
        for server in &self.servers {
            let state = server.state.as_str();
            let count = by_state.entry(state).or_insert(StateCount {
                state,
                n_servers: 0,
                named: Vec::new(),
            });
            count.n_servers += 1;
            if ServerState::of(server) != ServerState::Ready && count.named.len() < MAX_NAMED {
                count.named.push(&server.node);
            }
        }
        by_state.into_values().collect()
    }

    /// Returns the highest CPU load of a server, in percent of its cores: more than 100 if processes wait.
    fn busiest(&self) -> u32 {
        let loads = self.servers.iter().filter_map(|server| server.cpu_percent);
        loads.max().unwrap_or(0)
    }

    /// Returns the numbers of running and suspended sessions on live servers.
    fn counts(&self) -> [(&str, u64); 2] {
        let live = || {
            self.servers
                .iter()
                .filter(|server| ServerState::of(server).is_live())
        };
        let running = live().map(|server| u64::from(server.running)).sum();
        let suspended = live().map(|server| u64::from(server.suspended)).sum();
        [("running sessions", running), ("suspended", suspended)]
    }
}

/// The use of a resource, in percent.
struct Utilisation {
    name: &'static str,
    percent: Option<u32>,
    /// What the full length of the bar stands for.
    full: u32,
}

impl Utilisation {
    fn condition(&self) -> Condition {
        Condition::of_load(self.percent.unwrap_or(0))
    }
}

/// Such as `Fri 2027-01-08 09:00 UTC+1`.
fn moment(seconds: u64) -> String {
    let weekday = times::local_date_time(seconds).map(|time| time.strftime("%a ").to_string());
    weekday.unwrap_or_default() + &times::local_time(seconds)
}

/// Such as `2 errors, 1 warning`.
fn severities(lines: &[(String, &Problem)]) -> String {
    let n_errors = lines.iter().filter(|(_, it)| it.is_error()).count();
    let counts = [(n_errors, "error"), (lines.len() - n_errors, "warning")];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let words =
        counts.map(|(count, word)| format!("{count} {word}{}", if count == 1 { "" } else { "s" }));
    Vec::from_iter(words).join(", ")
}

/// Returns the use of the resources. So that CPU bars in a table can be compared, all have the same scale:
/// up to `busiest`, but at least to 100 %.
fn loads(server: &Server, busiest: u32) -> [Utilisation; 2] {
    [
        Utilisation {
            name: "CPU",
            percent: server.cpu_percent,
            full: busiest.max(100),
        },
        Utilisation {
            name: "Memory",
            percent: server.memory_percent,
            full: 100,
        },
    ]
}

/// Maximum number of servers of a state that are named above the table.
const MAX_NAMED: usize = 5;
/// So that the servers stay on the first screen.
const MAX_PROBLEMS: usize = 5;

#[cfg(test)]
mod tests;
