//! A simulated agent and its gRPC services.

use std::collections::BTreeSet;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use gossip::Settings;
use pki::{ChannelLimits, IdentityWatch, ListenerLimits, MeshListener, mesh_server};
use proto::v1::admit_response::Verdict;
use proto::v1::agent_server::{Agent, AgentServer};
use proto::v1::gossip_server::GossipServer;
use proto::v1::watch_event::What;
use proto::v1::{self, Frame, WatchEvent};
use proto::{Generation, NodeState, Readiness, Session, SessionState, Version};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

use super::gossip_state::GossipState;
use super::servers::Server;

/// A simulated agent. Clones share the same server.
#[derive(Clone, Debug)]
pub(super) struct SimulatedAgent {
    server: Arc<Server>,
    pub(super) identity: IdentityWatch,
    pub(super) gossip_state: Arc<GossipState>,
    /// Users without a session who were admitted. They never start one.
    admitted: Arc<watch::Sender<BTreeSet<String>>>,
    generation: u64,
    /// Whether this generation ends.
    is_leaving: Arc<watch::Sender<bool>>,
    pub(super) is_silent: Arc<AtomicBool>,
    /// The tasks of the `Watch` streams.
    reports: Arc<Mutex<JoinSet<()>>>,
}

impl SimulatedAgent {
    pub(super) fn new(
        server: Server,
        identity: IdentityWatch,
        gossip_state: Arc<GossipState>,
    ) -> Self {
        Self {
            generation: server.generation,
            server: Arc::new(server),
            identity,
            gossip_state,
            admitted: Arc::default(),
            is_leaving: Arc::default(),
            is_silent: Arc::default(),
            reports: Arc::default(),
        }
    }

    /// Serves `Agent` and `Gossip` until the task is dropped. `restarts` has the time between the
    /// restarts of two servers.
    pub(super) async fn serve(
        mut self,
        mut listener: MeshListener,
        mut restarts: watch::Receiver<Duration>,
    ) {
        let address = listener.local_addr();
        loop {
            let restart = async {
                if restarts.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
                let every = *restarts.borrow_and_update();
                sleep(every * self.server.idx).await;
            };
            self.serve_until(listener, restart).await;
            sleep(START_TIME).await;
            self.generation += 1;
            self.is_leaving = Arc::default();
            self.gossip_state
                .restarted(&self.server, &self.identity, address, self.generation);
            let identity = self.identity.clone();
            let bound = MeshListener::bind(address, identity, ListenerLimits::default());
            // The bench notices a missing server.
            let Ok(bound) = bound else { return };
            listener = bound;
        }
    }

    async fn serve_until(&self, listener: MeshListener, end: impl Future<Output = ()>) {
        let mut is_leaving = self.is_leaving.subscribe();
        let left = async move {
            let _ = is_leaving.wait_for(|is_leaving| *is_leaving).await;
        };
        let served = mesh_server(ChannelLimits::of_agent())
            .add_service(AgentServer::new(self.clone()))
            .add_service(GossipServer::new(self.clone()))
            .serve_with_incoming_shutdown(listener.incoming(), left);
        let mut served = pin!(served);
        tokio::select! {
            // Only after an error.
            _ = &mut served => return,
            () = end => {}
        }
        self.is_leaving.send_replace(true);
        // Streams of gossip stay open.
        let _ = timeout(STOP_TIME, served).await;
    }

    /// Returns the number of the gossip cell that this agent belongs to.
    pub(super) fn cell(&self) -> u8 {
        Settings::lan().cell_of(&self.server.node)
    }

    async fn hang_if_silent(&self) {
        if self.is_silent.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    }

    fn state(&self) -> NodeState {
        let mut state = self.server.state(self.gossip_state.tick());
        state.generation = Generation(self.generation);
        state.version = Version(self.gossip_state.milliseconds());
        let n_admitted = self.admitted.borrow().len();
        for _ in 0..n_admitted {
            state.add_reservation(None);
        }
        if *self.is_leaving.borrow() {
            state.readiness = Readiness::Leaving;
        }
        state
    }

    /// Sends the sessions, then the state at intervals and after each admission.
    async fn report(self, to_replica: mpsc::Sender<Result<WatchEvent, Status>>) {
        let (mut admitted, mut is_leaving) =
            (self.admitted.subscribe(), self.is_leaving.subscribe());
        // Not all servers at the same moment.
        let first = REPORT_EVERY.mul_f64(f64::from(self.server.idx % 500) / 500.0);
        let mut reports = interval_at(Instant::now() + first, REPORT_EVERY);
        let mut n_reports = usize::try_from(self.server.idx).unwrap_or(0);
        let mut event = self.snapshot();
        while to_replica.send(Ok(event)).await.is_ok() && !*is_leaving.borrow_and_update() {
            event = tokio::select! {
                _ = reports.tick() => {
                    n_reports += 1;
                    self.change(n_reports)
                }
                // An error is impossible, since this task has the senders, too.
                _ = admitted.changed() => self.event(What::Changes(v1::Changes::default())),
                _ = is_leaving.changed() => self.event(What::Changes(v1::Changes::default())),
            };
            self.hang_if_silent().await;
        }
    }

    fn event(&self, what: What) -> WatchEvent {
        WatchEvent {
            state: Some(self.state().into()),
            what: Some(what),
            ..WatchEvent::default()
        }
    }

    fn snapshot(&self) -> WatchEvent {
        self.event(What::Snapshot(v1::Snapshot {
            sessions: self
                .server
                .sessions
                .iter()
                .cloned()
                .map(Into::into)
                .collect(),
            reserved_users: Vec::new(),
            lacks_x2go_sessions: false,
        }))
    }

    /// Returns report number `n`. Some contain a changed session: the first round of changes suspends
    /// or resumes each session once, the next round restores the original states.
    fn change(&self, n: usize) -> WatchEvent {
        if !n.is_multiple_of(CHANGE_EVERY) {
            return self.event(What::Changes(v1::Changes::default()));
        }
        let n = n / CHANGE_EVERY;
        let n_sessions = self.server.sessions.len().max(1);
        let session = self.server.sessions.get(n % n_sessions).cloned();
        let flipped = session.map(|session| Session {
            state: match ((n / n_sessions).is_multiple_of(2), session.state) {
                (true, SessionState::Running) => SessionState::Suspended,
                (true, SessionState::Suspended) => SessionState::Running,
                (false, state) => state,
            },
            ..session
        });
        self.event(What::Changes(v1::Changes {
            upserted: flipped.into_iter().map(Into::into).collect(),
            ..v1::Changes::default()
        }))
    }

    fn records_of(&self, user: &str) -> Vec<String> {
        let sessions = self.server.sessions.iter();
        let sessions = sessions.filter(|session| session.user.as_str() == user);
        sessions.map(|session| self.record(session)).collect()
    }

    fn record(&self, session: &Session) -> String {
        let (id, state, user) = (&session.id, session.state.letter(), &session.user);
        let node = &self.server.node;
        format!(
            "2245|{id}|50|{node}|{state}|2026-11-22T04:58:23|7f6f58b8d2090b344f5dfddadaf20900|\
             10.77.0.20|30001|30002|2026-11-22T04:58:39|{user}|34|30003|-1|-1"
        )
    }
}

#[tonic::async_trait]
impl Agent for SimulatedAgent {
    type WatchStream = ReceiverStream<Result<WatchEvent, Status>>;

    async fn watch(
        &self,
        _request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (to_replica, events) = mpsc::channel(8);
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        while reports.try_join_next().is_some() {}
        reports.spawn(self.clone().report(to_replica));
        Ok(Response::new(ReceiverStream::new(events)))
    }

    async fn admit(
        &self,
        request: Request<v1::AdmitRequest>,
    ) -> Result<Response<v1::AdmitResponse>, Status> {
        self.hang_if_silent().await;
        let user = request.into_inner().user;
        let sessions = self.records_of(&user);
        let verdict = if *self.is_leaving.borrow() {
            let reason = v1::refused::Reason::Leaving.into();
            Verdict::Refused(v1::Refused {
                reason,
                exact_reason: reason,
            })
        } else if sessions.is_empty() {
            self.admitted
                .send_if_modified(|admitted| admitted.insert(user));
            Verdict::Admitted(v1::Admitted {})
        } else {
            Verdict::Resume(v1::Resume { sessions })
        };
        Ok(Response::new(v1::AdmitResponse {
            state: Some(self.state().into()),
            verdict: Some(verdict),
        }))
    }

    async fn set_drain(
        &self,
        _request: Request<v1::SetDrainRequest>,
    ) -> Result<Response<v1::SetDrainResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn suspend(
        &self,
        _request: Request<v1::SuspendRequest>,
    ) -> Result<Response<v1::SuspendResponse>, Status> {
        // The session continues.
        let state = Some(self.state().into());
        Ok(Response::new(v1::SuspendResponse { state }))
    }

    async fn terminate(
        &self,
        _request: Request<v1::TerminateRequest>,
    ) -> Result<Response<v1::TerminateResponse>, Status> {
        // The session continues.
        let state = Some(self.state().into());
        Ok(Response::new(v1::TerminateResponse { state }))
    }

    async fn add_key(
        &self,
        _request: Request<v1::AddKeyRequest>,
    ) -> Result<Response<v1::AddKeyResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn list_sessions(
        &self,
        request: Request<v1::ListSessionsRequest>,
    ) -> Result<Response<v1::ListSessionsResponse>, Status> {
        Ok(Response::new(v1::ListSessionsResponse {
            state: Some(self.state().into()),
            sessions: self.records_of(&request.get_ref().user),
        }))
    }

    async fn list_desktops(
        &self,
        _request: Request<v1::ListDesktopsRequest>,
    ) -> Result<Response<v1::ListDesktopsResponse>, Status> {
        let shared = self
            .server
            .sessions
            .iter()
            .map(|session| format!("{}@:50", session.user));
        Ok(Response::new(v1::ListDesktopsResponse {
            desktops: shared.collect(),
        }))
    }

    async fn show_message(
        &self,
        _request: Request<v1::ShowMessageRequest>,
    ) -> Result<Response<v1::ShowMessageResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn list_xpra_sessions(
        &self,
        _request: Request<v1::ListXpraSessionsRequest>,
    ) -> Result<Response<v1::ListXpraSessionsResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn explain_starts(
        &self,
        _request: Request<v1::ExplainStartsRequest>,
    ) -> Result<Response<v1::ExplainStartsResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn withdraw(
        &self,
        _request: Request<v1::WithdrawRequest>,
    ) -> Result<Response<v1::WithdrawResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn plan_drain(
        &self,
        _request: Request<v1::PlanDrainRequest>,
    ) -> Result<Response<v1::SetDrainResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn set_policy(
        &self,
        _request: Request<v1::SetPolicyRequest>,
    ) -> Result<Response<v1::SetPolicyResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn end_logins(
        &self,
        _request: Request<v1::EndLoginsRequest>,
    ) -> Result<Response<v1::EndLoginsResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn act_for_operator(
        &self,
        _request: Request<v1::ActForOperatorRequest>,
    ) -> Result<Response<v1::ActForOperatorResponse>, Status> {
        Err(Status::unimplemented(NOT_SIMULATED))
    }

    async fn usage(
        &self,
        request: Request<v1::UsageRequest>,
    ) -> Result<Response<v1::UsageResponse>, Status> {
        // Each user works twice a day.
        let v1::UsageRequest { from, until, .. } = *request.get_ref();
        let sessions = self.server.sessions.clone();
        let reading = tokio::task::spawn_blocking(move || {
            // A real agent does this on its own server, and delays neither brokers nor other agents.
            runtime::process::lower_priority();
            let mut answer = proto::usage::Periods::new(from..until);
            for (number, session) in (0..).zip(&sessions) {
                for day in from / 86_400..=until / 86_400 {
                    for hour in [7, 12] {
                        let start = day * 86_400 + hour * 3600 + number * 400;
                        answer.add(session.user.as_str(), "farm", start..start + 4 * 3600);
                    }
                }
            }
            Response::new(answer.into())
        });
        reading
            .await
            .map_err(|error| Status::from_error(error.into()))
    }

    async fn measure_users(
        &self,
        _request: Request<v1::MeasureUsersRequest>,
    ) -> Result<Response<v1::MeasureUsersResponse>, Status> {
        Ok(Response::new(v1::MeasureUsersResponse::default()))
    }

    async fn ping(
        &self,
        _request: Request<v1::PingRequest>,
    ) -> Result<Response<v1::PingResponse>, Status> {
        self.hang_if_silent().await;
        Ok(Response::new(v1::PingResponse {}))
    }

    async fn take_turn(
        &self,
        _request: Request<v1::TakeTurnRequest>,
    ) -> Result<Response<v1::TakeTurnResponse>, Status> {
        Ok(Response::new(v1::TakeTurnResponse::default()))
    }

    async fn check_login(
        &self,
        _request: Request<v1::CheckLoginRequest>,
    ) -> Result<Response<v1::CheckLoginResponse>, Status> {
        Ok(Response::new(v1::CheckLoginResponse::default()))
    }

    async fn missing_programs(
        &self,
        _request: Request<v1::MissingProgramsRequest>,
    ) -> Result<Response<v1::MissingProgramsResponse>, Status> {
        Ok(Response::new(v1::MissingProgramsResponse::default()))
    }

    async fn status(
        &self,
        _request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let sessions = self.server.sessions.iter().cloned();
        Ok(Response::new(v1::StatusResponse {
            node: self.server.node.to_string(),
            state: Some(self.state().into()),
            sessions: sessions.map(Into::into).collect(),
            ..v1::StatusResponse::default()
        }))
    }
}

#[tonic::async_trait]
impl v1::gossip_server::Gossip for SimulatedAgent {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<Frame, Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let (gossip_state, cell) = (Arc::clone(&self.gossip_state), self.cell());
        let answers = request.into_inner().filter_map(move |frame| {
            let answer = gossip_state.answer(cell, &frame.ok()?.payload)?;
            Some(Ok(Frame {
                payload: answer.into(),
            }))
        });
        Ok(Response::new(Box::pin(answers)))
    }
}

/// How long a restarting agent stops, and then starts.
const STOP_TIME: Duration = Duration::from_millis(500);
const START_TIME: Duration = Duration::from_millis(500);
/// How often a server reports its load.
const REPORT_EVERY: Duration = Duration::from_secs(3);
/// A session is suspended or resumed with every tenth report.
const CHANGE_EVERY: usize = 10;
const NOT_SIMULATED: &str = "not supported by simulated agents";
