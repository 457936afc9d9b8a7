//! The state of the operator page, and what all its handlers need.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use proto::operator::{EventsRequest, Server, Session, SessionsRequest};
use proto::{NodeId, Problem};

use super::orders::Orders;
use super::pages::{Frame, ProblemPage};
use super::sessions::{Operator, Sessions};
use crate::access::groups::GroupsHandle;
use crate::config::OperatorsConfig;
use crate::farm::maintenance::closed_profiles;
use crate::farm::names::first_names;
use crate::frontend::form;
use crate::operator_service::events::Events;
use crate::operator_service::text::without_consequences;
use crate::operator_service::{LoginChecker, Overview};
use crate::requests::PageGate;
use crate::web::common::render;

/// What the page needs of the replica.
#[derive(Debug)]
pub struct PageSources {
    pub farm: Arc<Overview>,
    pub gate: PageGate,
    pub groups: GroupsHandle,
    pub logins: Arc<dyn LoginChecker>,
}

pub(super) struct Page {
    pub(super) sources: PageSources,
    pub(super) config: OperatorsConfig,
    pub(super) sessions: Sessions,
    pub(super) orders: Orders,
    /// Held while a report of the usage is made, which can take much memory.
    pub(super) reporting: tokio::sync::Semaphore,
    /// Whether the page is served with HTTPS.
    pub(super) is_encrypted: bool,
}

pub(super) type PageState = State<Arc<Page>>;

impl Page {
    pub(super) fn server(&self, node: &str) -> Option<Server> {
        let servers = self.sources.farm.all_servers();
        servers.into_iter().find(|server| server.node == node)
    }

    /// Returns when a server was drained, or 0.
    pub(super) fn drained_at(&self, node: &str) -> u64 {
        let view = self.sources.farm.feed.view();
        let server = NodeId::parse(node).ok().and_then(|node| view.node(&node));
        server
            .and_then(|server| server.state.drained_at)
            .unwrap_or(0)
    }

    /// Returns nothing unless the agent answers.
    pub(super) async fn rules_of(&self, node: &str) -> Vec<String> {
        let view = self.sources.farm.feed.view();
        match NodeId::parse(node).ok().and_then(|node| view.link(&node)) {
            Some(link) => link.rules().await.unwrap_or_default(),
            None => Vec::new(),
        }
    }

    /// Names the profiles that a drain of this server would close now.
    pub(super) fn profiles_only_on(&self, node: &str) -> String {
        let PageSources { farm, logins, .. } = &self.sources;
        let drained = Vec::from_iter(NodeId::parse(node));
        let now = farm.clock.since_epoch();
        let closed = closed_profiles(&farm.feed.view(), &logins.profiles(), &drained, None, now);
        first_names(closed.iter().map(String::as_str))
    }

    pub(super) fn sessions(&self, wanted: &SessionsRequest) -> Vec<Session> {
        self.sources.farm.sessions(wanted).unwrap_or_default()
    }

    /// Returns sessions with the load of their users, the one with most memory first.
    pub(super) async fn sessions_with_load(&self, wanted: &SessionsRequest) -> Vec<Session> {
        let wanted = SessionsRequest {
            with_load: true,
            ..wanted.clone()
        };
        let mut sessions = self
            .sources
            .farm
            .find_sessions(wanted)
            .await
            .unwrap_or_default();
        sessions.sort_by_key(|session| std::cmp::Reverse(session.memory_mb));
        sessions
    }

    /// Returns the session with this ID on a server, if that is up. xpra sessions on several servers can have
    /// the same ID.
    pub(super) fn session(&self, node: &str, id: &str) -> Option<Session> {
        let wanted = SessionsRequest {
            id: id.to_owned(),
            ..SessionsRequest::default()
        };
        // An empty ID would select all sessions.
        self.sessions(&wanted)
            .into_iter()
            .find(|session| session.node == node && session.id == id && !session.server_down)
    }

    /// Returns the last events that fulfil the conditions, from all replicas. The page's query can ask for more.
    pub(super) async fn events(&self, wanted: EventsRequest, query: &str) -> Events {
        let wanted = EventsRequest {
            limit: match &*form::field(query.as_bytes(), "events") {
                "all" => MAX_EVENTS,
                _ => USUAL_EVENTS,
            },
            ..wanted
        };
        self.sources.farm.events(&wanted).await
    }

    /// Returns what is wrong in the farm, as all replicas know it.
    pub(super) async fn problems(&self) -> Vec<Problem> {
        let farm = &self.sources.farm;
        let mut problems = farm.problems();
        // The checks of this replica report those that do not answer.
        for (_, answer) in farm.ask_others().await {
            problems.extend(
                answer
                    .unwrap_or_default()
                    .problems
                    .into_iter()
                    .map(Problem::from_member),
            );
        }
        without_consequences(problems, &farm.replicas())
    }

    pub(super) fn frame(&self, operator: &Operator) -> Frame {
        let farm = &self.sources.farm;
        Frame {
            user: operator.user.to_string(),
            role: operator.role,
            root: operator.root.clone(),
            replica: farm.replica.to_string(),
            history_age: farm.feed.history().max_age().as_secs(),
            now: farm.clock.since_epoch().as_secs(),
        }
    }

    pub(super) fn forbidden(&self, operator: &Operator) -> Response {
        let problem = "Only operators may do that, not the help desk.".to_owned();
        self.problem(operator, StatusCode::FORBIDDEN, problem)
    }

    pub(super) fn unknown_server(&self, operator: &Operator, node: &str) -> Response {
        let problem = format!("No server is called {node}.");
        self.problem(operator, StatusCode::NOT_FOUND, problem)
    }

    pub(super) fn unknown_session(&self, operator: &Operator, id: &str) -> Response {
        self.problem(operator, StatusCode::NOT_FOUND, no_session(id))
    }

    pub(super) fn problem(
        &self,
        operator: &Operator,
        status: StatusCode,
        problem: String,
    ) -> Response {
        let frame = self.frame(operator);
        (status, render(&ProblemPage { frame, problem })).into_response()
    }
}

pub(super) fn no_session(id: &str) -> String {
    format!("No session on a server that is up has the ID {id}.")
}

/// Events on a page, at first and after a click on "Earlier".
const USUAL_EVENTS: u32 = 20;
const MAX_EVENTS: u32 = 1000;
