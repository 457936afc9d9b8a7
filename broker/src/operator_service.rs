//! What operators see of the farm, for the metrics, the operator page, and `x2gobrokerctl` through a
//! gRPC service.

pub(crate) mod capacity;
mod check_login;
pub(crate) mod comparison;
pub mod events;
pub(crate) mod failed_starts;
mod failover;
pub(crate) mod health;
mod last_attempt;
mod overview;
mod problems;
mod report;
mod server_state;
mod simulate;
pub(crate) mod ssh_way;
mod summary;
pub mod text;
pub mod usage;
mod verdicts;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use pki::{PeerIdentity, Role};
use proto::BrokerUser;
use proto::NodeId;
use proto::operator::operator_server::Operator;
use proto::operator::{
    CheckLoginRequest, CheckLoginResponse, CompareFilesRequest, CompareFilesResponse, ConfigState,
    EndLoginsRequest, EndLoginsResponse, EventsRequest, EventsResponse, ForgetRequest,
    ForgetResponse, HealthRequest, HealthResponse, SessionsRequest, SessionsResponse,
    SimulateRequest, SimulateResponse, StatusRequest, StatusResponse, StopWaitingRequest,
    StopWaitingResponse,
};
use proto::{Problem, Readiness};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::access::ended_logins::LoginEnds;
use crate::farm::maintenance::closed_profiles;
use crate::farm::view::FarmView;
use crate::farm::view::feed::FarmEvent;
use crate::farm::{authorise, check_started};
use crate::placement::PlacementKey;
use crate::previous_release;
use crate::process::Phase;
use crate::telemetry::audit::{Field, Record};
pub(crate) use check_login::Reader;
pub use check_login::{CheckError, LoginChecker, stopping_broker};
pub(crate) use failed_starts::ServerLogin;
use health::OwnHealth;
pub use last_attempt::LastAttempt;
pub use overview::Overview;
pub use problems::problems_in;
use report::UnknownServer;
pub use report::{live_state, planned_drain};
pub use server_state::ServerState;
pub use summary::summary;
pub use verdicts::{LoginReport, ProfileVerdict, StepRow, Verdict};
pub(crate) use verdicts::{NO_ACCOUNT, ONLY_RESUME};

/// Answers operators from the farm view, and removes servers from it that they say are gone.
#[derive(Debug)]
pub(crate) struct OperatorService {
    pub(crate) farm: Arc<Overview>,
    pub(crate) phase: watch::Receiver<Phase>,
    pub(crate) key: PlacementKey,
    pub(crate) health: OwnHealth,
    pub(crate) ended_logins: LoginEnds,
    pub(crate) logins: Arc<dyn LoginChecker>,
}

impl OperatorService {
    /// Refuses callers without one of these roles, and all until the farm is known.
    fn check<T>(&self, request: &Request<T>, roles: &[Role]) -> Result<(), Status> {
        authorise(request, roles)?;
        check_started(&self.phase)
    }

    async fn wait_for_view(&self, is_changed: impl Fn(&FarmView) -> bool) -> Result<(), Status> {
        let mut views = self.farm.feed.views();
        match timeout(CHANGE_TIMEOUT, views.wait_for(|view| is_changed(view))).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Status::unavailable("this broker is busy; try again")),
        }
    }
}

#[tonic::async_trait]
impl Operator for OperatorService {
    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        self.check(&request, &[Role::Operator])?;
        let farm = &self.farm;
        let request = request.get_ref();
        let servers = farm.servers(request)?;
        let mut problems = farm.problems();
        let in_own_files = problems
            .iter()
            .filter(|problem| problem.host == farm.replica.as_str() && !problem.file.is_empty());
        let warnings = in_own_files
            .take(MAX_WARNINGS)
            .map(Problem::to_string)
            .collect();
        if !request.servers.is_empty() || !request.labels.is_empty() {
            let selected: HashSet<&str> =
                servers.iter().map(|server| server.node.as_str()).collect();
            problems.retain(|problem| selected.contains(problem.host.as_str()));
        }
        let profiles = request
            .with_profiles
            .then(|| capacity::of_profiles(&farm.feed.view(), &self.logins.profiles()));
        let closed = request.drain_from.map(|from| {
            let drained =
                Vec::from_iter(servers.iter().filter_map(|it| NodeId::parse(&it.node).ok()));
            let (from, now) = ((from > 0).then_some(from), farm.clock.since_epoch());
            closed_profiles(
                &farm.feed.view(),
                &self.logins.profiles(),
                &drained,
                from,
                now,
            )
        });
        Ok(Response::new(StatusResponse {
            closed_profiles: closed.unwrap_or_default(),
            profiles: profiles.unwrap_or_default(),
            replica: farm.replica.to_string(),
            servers,
            replicas: farm.replicas(),
            warnings,
            problems: problems.into_iter().map(Into::into).collect(),
            knows_problems: previous_release::KNOWS_PROBLEMS,
            has_spare_ca: pki::SpareCa::of_this_host().exists(),
        }))
    }

    async fn sessions(
        &self,
        request: Request<SessionsRequest>,
    ) -> Result<Response<SessionsResponse>, Status> {
        self.check(&request, &[Role::Operator])?;
        let sessions = self.farm.find_sessions(request.into_inner()).await?;
        Ok(Response::new(SessionsResponse { sessions }))
    }

    async fn events(
        &self,
        request: Request<EventsRequest>,
    ) -> Result<Response<EventsResponse>, Status> {
        // Other replicas show them on their operator pages.
        self.check(&request, &[Role::Operator, Role::Broker])?;
        Ok(Response::new(
            self.farm.own_events(request.into_inner()).await,
        ))
    }

    async fn health(
        &self,
        request: Request<HealthRequest>,
    ) -> Result<Response<HealthResponse>, Status> {
        authorise(&request, &[Role::Broker])?;
        let mut health = self.health.read().await;
        if *self.phase.borrow() == Phase::Starting {
            health.set_config_state(ConfigState::Loading);
        }
        let problems = self.farm.board.watch().borrow().to_vec();
        Ok(Response::new(HealthResponse {
            problems: problems.into_iter().map(Into::into).collect(),
            time: runtime::milliseconds(self.farm.clock.since_epoch()),
            ..health
        }))
    }

    async fn compare_files(
        &self,
        request: Request<CompareFilesRequest>,
    ) -> Result<Response<CompareFilesResponse>, Status> {
        self.check(&request, &[Role::Operator])?;
        let brokers = self.farm.ask_all(&self.health).await;
        let proto::Findings {
            problems,
            mut notes,
        } = self.farm.compare(&brokers);
        if let Some(note) = comparison::note_on_host_keys(&brokers) {
            let origin = self.health.origin.clone();
            let is_in_use = spawn_blocking(move || {
                origin
                    .read()
                    .is_ok_and(|(config, _)| config.ssh.is_in_use())
            });
            notes.extend(is_in_use.await.unwrap_or(true).then_some(note));
        }
        let problems = problems.into_iter().map(Into::into).collect();
        Ok(Response::new(CompareFilesResponse {
            notes,
            problems,
            knows_problems: previous_release::KNOWS_PROBLEMS,
        }))
    }

    async fn simulate(
        &self,
        request: Request<SimulateRequest>,
    ) -> Result<Response<SimulateResponse>, Status> {
        self.check(&request, &[Role::Operator])?;
        let (view, profiles) = (self.farm.feed.view(), self.logins.profiles());
        let answer = simulate::simulate(&view, &profiles, request.get_ref(), self.key)?;
        Ok(Response::new(answer))
    }

    async fn end_logins(
        &self,
        request: Request<EndLoginsRequest>,
    ) -> Result<Response<EndLoginsResponse>, Status> {
        authorise(&request, &[Role::Operator])?;
        let user = BrokerUser::parse(&request.get_ref().user)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let now = runtime::milliseconds(self.farm.clock.since_epoch());
        let has_account = self.ended_logins.end(&user, now).await;
        info!(%user, "an operator has ended the logins of a user");
        if let Some(caller) = request.extensions().get::<PeerIdentity>() {
            let record = Record::new("decision", "", caller.address.ip().into())
                .with(Field::Task, "end logins")
                .with(Field::User, user.as_str())
                .with(Field::Operator, caller.subject.node.as_str());
            self.farm.audit.take(record.with(Field::Answer, "granted"));
        }
        // Logins count in whole seconds. One that follows this answer must not have ended.
        sleep(Duration::from_millis(1000 - now % 1000)).await;
        Ok(Response::new(EndLoginsResponse { has_account }))
    }

    async fn check_login(
        &self,
        request: Request<CheckLoginRequest>,
    ) -> Result<Response<CheckLoginResponse>, Status> {
        let checked = if request.get_ref().only_here {
            self.check(&request, &[Role::Operator, Role::Broker])?;
            self.logins
                .check_login(request.get_ref(), &LastAttempt::Unknown)
                .await
        } else {
            self.check(&request, &[Role::Operator])?;
            let reader = if request.get_ref().uses_last_attempt {
                Reader::Person
            } else {
                Reader::Script
            };
            self.farm
                .check_login(&*self.logins, request.get_ref(), reader)
                .await
        };
        checked
            .map(Response::new)
            .map_err(|error| Status::invalid_argument(error.to_string()))
    }

    async fn forget(
        &self,
        request: Request<ForgetRequest>,
    ) -> Result<Response<ForgetResponse>, Status> {
        self.check(&request, &[Role::Operator])?;
        let feed = &self.farm.feed;
        let view = feed.view();
        let name = request.into_inner().server;
        let node = match report::resolve(&view, &name) {
            // Scripts forget a server after its revocation, which may have done that already.
            Err(_) if self.farm.was_revoked(&name) => {
                return Ok(Response::new(ForgetResponse { node: name }));
            }
            found => found?,
        };
        if let Some(server) = view
            .node(node)
            .filter(|server| server.reachability.is_live())
        {
            let text = if server.state.readiness == Readiness::Leaving {
                format!("the agent of {node} has only just stopped; try again in half a minute")
            } else {
                format!("{node} is up; stop x2gobroker-agentd there first")
            };
            return Err(Status::failed_precondition(text));
        }
        info!(%node, "an operator has removed a server that is down");
        feed.report(FarmEvent::Forget(node.clone()));
        self.wait_for_view(|view| view.node(node).is_none()).await?;
        let node = node.to_string();
        Ok(Response::new(ForgetResponse { node }))
    }

    async fn stop_waiting(
        &self,
        request: Request<StopWaitingRequest>,
    ) -> Result<Response<StopWaitingResponse>, Status> {
        self.check(&request, &[Role::Operator])?;
        let feed = &self.farm.feed;
        let view = feed.view();
        let node = report::resolve(&view, &request.get_ref().server)?;
        feed.report(FarmEvent::StopWaiting(node.clone()));
        self.wait_for_view(|view| {
            let server = view.node(node);
            server.is_none_or(|server| server.waiting.has_ended(Instant::now()))
        })
        .await?;
        info!(%node, "an operator has ended the wait for a server");
        let text = "an operator has ended its users' wait".to_owned();
        feed.history().server_changed(node, text);
        Ok(Response::new(StopWaitingResponse {}))
    }
}

/// The view changes within milliseconds.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(2);

impl From<UnknownServer> for Status {
    fn from(error: UnknownServer) -> Self {
        Self::not_found(error.to_string())
    }
}

/// Operators with an older x2gobrokerctl see these with the state of the farm.
const MAX_WARNINGS: usize = 20;
