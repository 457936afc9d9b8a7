//! An agent: the product's inventory and watch streams, behind the calls that a login makes.

use std::num::NonZeroU64;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use agent::inventory::{self, Inventory, Measurement, Refusal, SessionDatabase, Verdict};
use agent::keys::KeysState;
use agent::service::{verdict_to_wire, watch as stream};
use proto::screen::{BrowserAccess, BrowserSshd};
use proto::v1::agent_server::{Agent, AgentServer};
use proto::{
    Code, FailedStart, Generation, Load, Problem, SessionProfileId, SessionState, Username, v1,
};
use runtime::{Board, Clock, milliseconds};
use russh::keys::PrivateKey;
use russh::keys::ssh_key::private::Ed25519Keypair;
use tests::faults::{Account, Fault};
use tests::lab::HostName;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tower::util::BoxCloneSyncService;

use crate::farm::user_number;
use crate::network::{Program, Wires};

type Answer<T> = Result<Response<T>, Status>;

struct Service {
    host: HostName,
    inventory: Inventory,
    wires: Arc<Wires>,
    browser_sshd: BrowserAccess,
    keys: watch::Sender<KeysState>,
    board: Board,
    clock: Clock,
    end: CancellationToken,
}

/// Starts an agent with the files in `state`. The caller tells the inventory of the sessions.
pub(crate) fn start(
    host: HostName,
    state: &Path,
    clock: &Clock,
    wires: &Arc<Wires>,
) -> (Program, Inventory) {
    let Wires {
        tasks, schedule, ..
    } = &**wires;
    let generation = Generation(milliseconds(clock.since_epoch()));
    let database = SessionDatabase::new(state.join("unused"));
    let (inventory, _poller) = Inventory::build(
        generation,
        database,
        state,
        Some(schedule.max_of_server),
        clock.clone(),
    );
    let load = Load {
        cores: 8,
        mhz: 2400,
        memory_total_mb: 32_000,
        ..Load::default()
    };
    inventory.set_measurement(Measurement {
        load,
        ..Measurement::default()
    });
    let end = CancellationToken::new();
    tasks.spawn(inventory.clone().run(end.clone()));
    let board = Board::new(&host.to_string(), clock.clone());
    let reporting = report_problems(host, inventory.clone(), board.clone(), Arc::clone(wires));
    tasks.spawn(end.clone().run_until_cancelled_owned(reporting));
    let host_key = HOST_KEY.public_key().to_openssh().unwrap();
    let service = Service {
        host,
        inventory: inventory.clone(),
        wires: Arc::clone(wires),
        browser_sshd: schedule
            .serves_browsers(host)
            .then(|| BrowserSshd::with_host_key(proto::PublicKey::parse(&host_key).unwrap()))
            .ok_or_else(String::new),
        keys: watch::Sender::new(KeysState {
            installs: true,
            n_keys: 0,
        }),
        board,
        clock: clock.clone(),
        end: end.clone(),
    };
    let service = BoxCloneSyncService::new(AgentServer::new(service));
    (Program { service, end }, inventory)
}

/// Reports the problems of the inventory, and that of the login check for accounts. It polls, because several receivers of
/// the snapshots would be woken in a random order.
async fn report_problems(host: HostName, inventory: Inventory, board: Board, wires: Arc<Wires>) {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut problems = inventory.snapshot().problems();
        if wires.conditions.borrow().has(&Fault::NoAccounts(host)) {
            problems.push(Problem::new(Code::DirectoryDown, "sssd does not run"));
        }
        board.report("all", problems);
    }
}

impl Service {
    async fn be_busy(&self) {
        if self.wires.schedule.has_slow_agents && fastrand::u8(0..10) == 0 {
            tokio::time::sleep(Duration::from_millis(fastrand::u64(100..600))).await;
        }
    }
}

#[tonic::async_trait]
impl Agent for Service {
    type WatchStream = ReceiverStream<Result<v1::WatchEvent, Status>>;

    async fn watch(&self, _: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        let sources = stream::Sources {
            snapshots: self.inventory.snapshots(),
            keys: self.keys.subscribe(),
            browser_sshd: watch::channel(self.browser_sshd.clone()).1,
            problems: self.board.watch(),
            clock: self.clock.clone(),
        };
        let (sender, events) = mpsc::channel(16);
        self.wires
            .tasks
            .spawn(stream::run(sources, sender, self.end.clone()));
        Ok(Response::new(ReceiverStream::new(events)))
    }

    async fn admit(&self, request: Request<v1::AdmitRequest>) -> Answer<v1::AdmitResponse> {
        let request = request.into_inner();
        self.be_busy().await;
        let schedule = &self.wires.schedule;
        let account = schedule.account(user_number(&request.user));
        if account == Account::Unproven {
            return Err(Status::permission_denied(
                "no rule lets this user use the account",
            ));
        }
        if self
            .wires
            .conditions
            .borrow()
            .has(&Fault::NoAccounts(self.host))
        {
            return Ok(Response::new(v1::AdmitResponse {
                state: Some(self.inventory.state().into()),
                verdict: Some(verdict_to_wire(Verdict::Refused(Refusal::NoAccount))),
            }));
        }
        let has_failing_check = schedule
            .mix
            .as_ref()
            .is_some_and(|mix| mix.failing_check == Some(self.host));
        let verdict = self.inventory.decide(&inventory::Request {
            user: Username::parse(&request.user).unwrap(),
            forced: request.forced,
            purpose: (&request).into(),
            profile: SessionProfileId::parse(&request.profile).ok(),
            is_limited: request.limited,
            would_fail: has_failing_check || account == Account::Denied,
            call: NonZeroU64::new(request.call),
        });
        // The poller does this before the agent answers.
        self.inventory.save_profiles();
        self.be_busy().await;
        Ok(Response::new(v1::AdmitResponse {
            state: Some(self.inventory.state().into()),
            verdict: Some(verdict_to_wire(verdict)),
        }))
    }

    async fn withdraw(
        &self,
        request: Request<v1::WithdrawRequest>,
    ) -> Answer<v1::WithdrawResponse> {
        let v1::WithdrawRequest { user, call } = request.into_inner();
        let user = Username::parse(&user).unwrap();
        self.inventory
            .withdraw(&user, NonZeroU64::new(call).unwrap());
        Ok(Response::new(v1::WithdrawResponse {}))
    }

    async fn list_sessions(
        &self,
        request: Request<v1::ListSessionsRequest>,
    ) -> Answer<v1::ListSessionsResponse> {
        let user = Username::parse(&request.get_ref().user).unwrap();
        let records = self.inventory.resumable(&user).await;
        Ok(Response::new(v1::ListSessionsResponse {
            state: Some(self.inventory.state().into()),
            sessions: records.into_iter().map(Into::into).collect(),
        }))
    }

    async fn explain_starts(
        &self,
        request: Request<v1::ExplainStartsRequest>,
    ) -> Answer<v1::ExplainStartsResponse> {
        let starts = request.get_ref().starts.iter();
        self.inventory
            .explain_starts(starts.filter_map(FailedStart::from_wire));
        Ok(Response::new(v1::ExplainStartsResponse {}))
    }

    async fn plan_drain(&self, _: Request<v1::PlanDrainRequest>) -> Answer<v1::SetDrainResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn set_policy(&self, _: Request<v1::SetPolicyRequest>) -> Answer<v1::SetPolicyResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn end_logins(&self, _: Request<v1::EndLoginsRequest>) -> Answer<v1::EndLoginsResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn act_for_operator(
        &self,
        _: Request<v1::ActForOperatorRequest>,
    ) -> Answer<v1::ActForOperatorResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn usage(&self, _: Request<v1::UsageRequest>) -> Answer<v1::UsageResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn measure_users(
        &self,
        _: Request<v1::MeasureUsersRequest>,
    ) -> Answer<v1::MeasureUsersResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn ping(&self, _: Request<v1::PingRequest>) -> Answer<v1::PingResponse> {
        Ok(Response::new(v1::PingResponse {}))
    }

    async fn set_drain(&self, _: Request<v1::SetDrainRequest>) -> Answer<v1::SetDrainResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn suspend(&self, request: Request<v1::SuspendRequest>) -> Answer<v1::SuspendResponse> {
        tokio::time::sleep(Duration::from_millis(fastrand::u64(200..1500))).await;
        if fastrand::u8(0..10) == 0 {
            return Err(Status::internal("x2gosuspend-session failed"));
        }
        self.wires.databases.set_state(
            self.host,
            &request.get_ref().session_id,
            SessionState::Suspended,
        );
        self.inventory
            .apply_reading(self.wires.databases.read(self.host));
        Ok(Response::new(v1::SuspendResponse::default()))
    }

    async fn terminate(&self, _: Request<v1::TerminateRequest>) -> Answer<v1::TerminateResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn add_key(&self, _: Request<v1::AddKeyRequest>) -> Answer<v1::AddKeyResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn list_desktops(
        &self,
        _: Request<v1::ListDesktopsRequest>,
    ) -> Answer<v1::ListDesktopsResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn show_message(
        &self,
        _: Request<v1::ShowMessageRequest>,
    ) -> Answer<v1::ShowMessageResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn list_xpra_sessions(
        &self,
        _: Request<v1::ListXpraSessionsRequest>,
    ) -> Answer<v1::ListXpraSessionsResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn take_turn(
        &self,
        request: Request<v1::TakeTurnRequest>,
    ) -> Answer<v1::TakeTurnResponse> {
        let request = request.get_ref();
        let mut queues = self.wires.queues.lock().unwrap();
        let queue = queues.get_mut(&self.host).unwrap();
        let user = Username::parse(&request.user).unwrap();
        let now = tokio::time::Instant::now().into_std();
        let position = queue
            .call(&user, request.ticket, request.into(), now)
            .unwrap();
        self.inventory
            .extend_reservation(&user, queue.stage_of(&user));
        self.wires
            .tickets
            .lock()
            .unwrap()
            .insert((self.host, user, request.ticket));
        Ok(Response::new(v1::TakeTurnResponse {
            position: position.try_into().unwrap(),
            refusal: None,
        }))
    }

    async fn check_login(
        &self,
        _: Request<v1::CheckLoginRequest>,
    ) -> Answer<v1::CheckLoginResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn missing_programs(
        &self,
        _: Request<v1::MissingProgramsRequest>,
    ) -> Answer<v1::MissingProgramsResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Answer<v1::StatusResponse> {
        Err(Status::unimplemented("logins do not call this"))
    }
}

pub(crate) static HOST_KEY: LazyLock<PrivateKey> =
    LazyLock::new(|| Ed25519Keypair::from_seed(&[7; 32]).into());
