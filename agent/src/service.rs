//! The gRPC service for brokers and operators.
//!
//! Each handler checks the caller's role, parses the request, calls the inventory or another
//! part of the agent, and converts the result to a response.
//!
//! The agent has three other interfaces: [`tunnel`] connects xpra gateways to the sessions that [`xpra`]
//! finds or starts, [`farm_sessions`] answers `x2golistsessions`, and [`local_starts`] paces `x2gostartagent`.

pub(crate) mod displays;
mod drain;
pub mod farm_sessions;
pub mod local_starts;
mod operate;
mod staff;
mod status;
mod steps;
pub mod tunnel;
mod turn;
pub mod watch;
pub mod xpra;

use std::num::NonZeroU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip::Members;
use pki::{Role, Subject};
use proto::screen::BrowserAccess;
use proto::{
    BrokerUser, FailedStart, NodeId, Permission, SessionProfileId, SessionRecord, Username, v1,
};
use tokio::sync::watch::Receiver;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status};

use crate::access::authorise::{Rpc, authorise, authorise_with_own};
use crate::access::login_proof::LoginProofs;
use crate::host::load::users::UserMeter;
use crate::inventory::{self, Inventory, Purpose, Refusal, Verdict};
use crate::keys::Keys;
use crate::notices::desktops::Desktops;
use crate::operations::Operations;
use crate::queue::Queue;
use crate::rules::keeper::RuleKeeper;
use crate::steps::{Steps, lacks_account};
use crate::usage::History;
use runtime::{Board, Clock, LogLimit};
use status::ServiceError;
use watch::{Sources, sessions_to_wire, users_to_wire};
use xpra::XpraStarter;

/// The gRPC service of one agent.
#[derive(Debug)]
pub struct AgentService {
    pub(crate) node: NodeId,
    pub(crate) inventory: Inventory,
    pub(crate) steps: Steps,
    pub(crate) queue: Arc<Mutex<Queue>>,
    pub(crate) operations: Operations,
    pub(crate) desktops: Desktops,
    pub(crate) rules: Arc<RuleKeeper>,
    /// Temporary keys.
    pub(crate) keys: Keys,
    /// Whether and how this server can show desktops in browsers.
    pub(crate) browser_sshd: Receiver<BrowserAccess>,
    /// The members of the farm.
    pub(crate) members: Receiver<Arc<Members>>,
    /// What is wrong with this server.
    pub(crate) board: Board,
    /// Verifies that users have logged in.
    pub(crate) proofs: Arc<LoginProofs>,
    pub(crate) xpra: XpraStarter,
    pub(crate) clock: Clock,
    pub(crate) history: Arc<History>,
    pub(crate) meter: UserMeter,
    /// By user and verdict, so that repeated requests do not push usage records out of the journal.
    pub(crate) admission_lines: LogLimit<(Username, String)>,
    /// Permits for Watch streams.
    pub(crate) watches: Arc<Semaphore>,
    /// Streams, and operations that finish even if the caller leaves.
    pub(crate) tasks: TaskTracker,
    /// Ends all streams.
    pub(crate) stop: CancellationToken,
}

impl AgentService {
    /// Returns the service for tonic's router, with a limit on request size.
    pub fn into_server(self) -> v1::agent_server::AgentServer<Self> {
        v1::agent_server::AgentServer::new(self).max_decoding_message_size(MAX_REQUEST_BYTES)
    }

    async fn try_admit(
        &self,
        request: Request<v1::AdmitRequest>,
    ) -> Result<v1::AdmitResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::Admit)?;
        let purpose = Purpose::from(request.get_ref());
        let v1::AdmitRequest {
            node,
            user,
            profile,
            forced,
            proof,
            limited,
            only_new,
            only_existing: _,
            target,
            call,
        } = request.into_inner();
        let node = NodeId::parse(&node)?;
        let user = Username::parse(&user)?;
        self.check_proof(&caller, &user, proof.as_ref()).await?;
        // The profile is only for the log and for limits, so an invalid one is not an error.
        let profile = SessionProfileId::parse(&profile).ok();
        let mut stopped_by = None;
        let verdict = if node == self.node {
            (stopped_by, ()) = tokio::join!(
                self.steps.at_admission(&user, target.into()),
                self.inventory.refresh_user(&user)
            );
            let request = inventory::Request {
                user: user.clone(),
                forced,
                purpose,
                profile: profile.clone(),
                is_limited: limited,
                would_fail: stopped_by.is_some(),
                call: NonZeroU64::new(call),
            };
            if stopped_by.as_ref().is_some_and(lacks_account) {
                Verdict::Refused(Refusal::NoAccount)
            } else {
                self.inventory.decide(&request)
            }
        } else {
            Verdict::Refused(Refusal::WrongNode)
        };
        self.inventory.wait_until_saved(&user).await;
        let state = self.inventory.state();
        let label = label(&verdict);
        if let Some(n_times) = self.admission_lines.record((user.clone(), label.clone())) {
            tracing::info!(
                %user,
                profile = profile.as_ref().map(SessionProfileId::as_str),
                forced,
                only_new,
                by = %caller.node,
                verdict = %label,
                why = stopped_by.as_ref().map(|step| step.text.as_str()),
                n_times,
                "admission decided"
            );
        }
        Ok(v1::AdmitResponse {
            state: Some(state.into()),
            verdict: Some(verdict_to_wire(verdict)),
        })
    }

    /// Needs no proof: only the caller of `Admit` knows the ID.
    fn try_withdraw(&self, request: &Request<v1::WithdrawRequest>) -> Result<(), ServiceError> {
        let caller = authorise(request.extensions(), Rpc::Withdraw)?;
        let user = Username::parse(&request.get_ref().user)?;
        if let Some(call) = NonZeroU64::new(request.get_ref().call) {
            tracing::info!(%user, by = %caller.node, "admission withdrawn: the broker got no answer in time");
            self.inventory.withdraw(&user, call);
        }
        Ok(())
    }

    /// Checks that the user has logged in, if the caller is a broker.
    async fn check_proof(
        &self,
        caller: &Subject,
        user: &Username,
        proof: Option<&v1::LoginProof>,
    ) -> Result<(), ServiceError> {
        self.proofs
            .check(caller, user, proof)
            .await
            .inspect_err(|error| {
                let error = runtime::chain_text(error);
                tracing::warn!(%user, by = %caller.node, error, "refused to act for a user");
            })?;
        Ok(())
    }

    fn try_watch(
        &self,
        request: &Request<v1::WatchRequest>,
    ) -> Result<ReceiverStream<Result<v1::WatchEvent, Status>>, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::Watch)?;
        let permit = Arc::clone(&self.watches)
            .try_acquire_owned()
            .map_err(|_full| ServiceError::TooManyWatches)?;
        let (to_subscriber, events) = mpsc::channel(MAX_QUEUED_EVENTS);
        let watching = watch::run(
            Sources {
                snapshots: self.inventory.snapshots(),
                keys: self.keys.watch_state(),
                browser_sshd: self.browser_sshd.clone(),
                problems: self.board.watch(),
                clock: self.clock.clone(),
            },
            to_subscriber,
            self.stop.clone(),
        );
        tracing::debug!(peer = %caller, "Watch stream opened");
        self.tasks.spawn(async move {
            watching.await;
            drop(permit);
        });
        Ok(ReceiverStream::new(events))
    }

    async fn try_usage(
        &self,
        request: Request<v1::UsageRequest>,
    ) -> Result<v1::UsageResponse, ServiceError> {
        // One at a time, since logins need threads, too. The semaphore is never closed.
        static READING: Semaphore = Semaphore::const_new(1);
        let caller = authorise_with_own(request.extensions(), Rpc::Usage, &self.node)?;
        let v1::UsageRequest {
            from,
            until,
            proof,
            saved_until,
        } = request.into_inner();
        if caller.role != Role::Agent {
            self.permit(Permission::ReadUsage, &caller, proof.as_ref())
                .await?;
        }
        let (permit, history) = (READING.acquire().await, Arc::clone(&self.history));
        let now = self.clock.since_epoch().as_secs();
        let read = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            if let Some(time) = saved_until.filter(|_| caller.role == Role::Operator) {
                history.note_keeper(caller.node.as_str(), time, now);
            }
            history.read(from..until)
        });
        read.await
            .map_err(|_ended| ServiceError::Stopping)?
            .map_err(ServiceError::Usage)
    }

    async fn try_set_policy(
        &self,
        request: Request<v1::SetPolicyRequest>,
    ) -> Result<(), ServiceError> {
        // One at a time, since logins need threads, too. The semaphore is never closed.
        static SAVING: Semaphore = Semaphore::const_new(1);
        authorise(request.extensions(), Rpc::SetPolicy)?;
        let Some(signed) = request.into_inner().policy else {
            return Ok(());
        };
        let (permit, rules) = (SAVING.acquire().await, Arc::clone(&self.rules));
        let accepting = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            rules.accept(signed)
        });
        Ok(accepting.await.map_err(|_ended| ServiceError::Stopping)??)
    }

    async fn try_status(
        &self,
        request: &Request<v1::StatusRequest>,
    ) -> Result<v1::StatusResponse, ServiceError> {
        authorise_with_own(request.extensions(), Rpc::Status, &self.node)?;
        // Operators expect to see the effect of changes they just made.
        self.inventory.refresh().await;
        let snapshot = self.inventory.snapshot();
        let keys = self.keys.state();
        let gossip_percent = self.members.borrow().list_percent();
        Ok(v1::StatusResponse {
            node: self.node.to_string(),
            software_version: runtime::version().to_owned(),
            state: Some(snapshot.state.clone().into()),
            sessions: sessions_to_wire(snapshot.sessions.values()),
            reserved_users: users_to_wire(&snapshot.reserved),
            installs_keys: keys.installs,
            temporary_keys: keys.n_keys,
            rules: self.rules.rules().describe(),
            gossip_percent: u32::try_from(gossip_percent).unwrap_or(u32::MAX),
        })
    }
}

#[tonic::async_trait]
impl v1::agent_server::Agent for AgentService {
    type WatchStream = ReceiverStream<Result<v1::WatchEvent, Status>>;

    async fn admit(
        &self,
        request: Request<v1::AdmitRequest>,
    ) -> Result<Response<v1::AdmitResponse>, Status> {
        Ok(Response::new(self.try_admit(request).await?))
    }

    async fn withdraw(
        &self,
        request: Request<v1::WithdrawRequest>,
    ) -> Result<Response<v1::WithdrawResponse>, Status> {
        self.try_withdraw(&request)?;
        Ok(Response::new(v1::WithdrawResponse {}))
    }

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(self.try_watch(&request)?))
    }

    async fn take_turn(
        &self,
        request: Request<v1::TakeTurnRequest>,
    ) -> Result<Response<v1::TakeTurnResponse>, Status> {
        Ok(Response::new(self.try_take_turn(request).await?))
    }

    async fn set_drain(
        &self,
        request: Request<v1::SetDrainRequest>,
    ) -> Result<Response<v1::SetDrainResponse>, Status> {
        Ok(Response::new(self.try_set_drain(request).await?))
    }

    async fn plan_drain(
        &self,
        request: Request<v1::PlanDrainRequest>,
    ) -> Result<Response<v1::SetDrainResponse>, Status> {
        Ok(Response::new(self.try_plan_drain(request).await?))
    }

    async fn set_policy(
        &self,
        request: Request<v1::SetPolicyRequest>,
    ) -> Result<Response<v1::SetPolicyResponse>, Status> {
        self.try_set_policy(request).await?;
        Ok(Response::new(v1::SetPolicyResponse {}))
    }

    async fn suspend(
        &self,
        request: Request<v1::SuspendRequest>,
    ) -> Result<Response<v1::SuspendResponse>, Status> {
        Ok(Response::new(self.try_suspend(request).await?))
    }

    async fn terminate(
        &self,
        request: Request<v1::TerminateRequest>,
    ) -> Result<Response<v1::TerminateResponse>, Status> {
        Ok(Response::new(self.try_terminate(request).await?))
    }

    async fn add_key(
        &self,
        request: Request<v1::AddKeyRequest>,
    ) -> Result<Response<v1::AddKeyResponse>, Status> {
        Ok(Response::new(self.try_add_key(request).await?))
    }

    async fn list_sessions(
        &self,
        request: Request<v1::ListSessionsRequest>,
    ) -> Result<Response<v1::ListSessionsResponse>, Status> {
        Ok(Response::new(self.try_list_sessions(request).await?))
    }

    async fn list_desktops(
        &self,
        request: Request<v1::ListDesktopsRequest>,
    ) -> Result<Response<v1::ListDesktopsResponse>, Status> {
        Ok(Response::new(self.try_list_desktops(request).await?))
    }

    async fn show_message(
        &self,
        request: Request<v1::ShowMessageRequest>,
    ) -> Result<Response<v1::ShowMessageResponse>, Status> {
        Ok(Response::new(self.try_show_message(request).await?))
    }

    async fn act_for_operator(
        &self,
        request: Request<v1::ActForOperatorRequest>,
    ) -> Result<Response<v1::ActForOperatorResponse>, Status> {
        Ok(Response::new(self.try_act_for_operator(request).await?))
    }

    async fn usage(
        &self,
        request: Request<v1::UsageRequest>,
    ) -> Result<Response<v1::UsageResponse>, Status> {
        Ok(Response::new(self.try_usage(request).await?))
    }

    async fn list_xpra_sessions(
        &self,
        request: Request<v1::ListXpraSessionsRequest>,
    ) -> Result<Response<v1::ListXpraSessionsResponse>, Status> {
        Ok(Response::new(self.try_list_xpra_sessions(request).await?))
    }

    async fn missing_programs(
        &self,
        request: Request<v1::MissingProgramsRequest>,
    ) -> Result<Response<v1::MissingProgramsResponse>, Status> {
        Ok(Response::new(self.try_missing_programs(request).await?))
    }

    async fn check_login(
        &self,
        request: Request<v1::CheckLoginRequest>,
    ) -> Result<Response<v1::CheckLoginResponse>, Status> {
        Ok(Response::new(self.try_check_login(request).await?))
    }

    async fn explain_starts(
        &self,
        request: Request<v1::ExplainStartsRequest>,
    ) -> Result<Response<v1::ExplainStartsResponse>, Status> {
        authorise(request.extensions(), Rpc::ExplainStarts).map_err(ServiceError::from)?;
        let starts = request.get_ref().starts.iter();
        self.inventory
            .explain_starts(starts.filter_map(FailedStart::from_wire));
        Ok(Response::new(v1::ExplainStartsResponse {}))
    }

    async fn end_logins(
        &self,
        request: Request<v1::EndLoginsRequest>,
    ) -> Result<Response<v1::EndLoginsResponse>, Status> {
        authorise(request.extensions(), Rpc::EndLogins).map_err(ServiceError::from)?;
        for (name, until) in &request.get_ref().until {
            if let Ok(user) = BrokerUser::parse(name) {
                self.proofs.end(&user, *until);
            }
        }
        Ok(Response::new(v1::EndLoginsResponse {}))
    }

    async fn ping(
        &self,
        request: Request<v1::PingRequest>,
    ) -> Result<Response<v1::PingResponse>, Status> {
        authorise(request.extensions(), Rpc::Ping).map_err(ServiceError::from)?;
        Ok(Response::new(v1::PingResponse {}))
    }

    async fn measure_users(
        &self,
        request: Request<v1::MeasureUsersRequest>,
    ) -> Result<Response<v1::MeasureUsersResponse>, Status> {
        authorise(request.extensions(), Rpc::MeasureUsers).map_err(ServiceError::from)?;
        let testing = displays::hung(&self.inventory, &request.get_ref().tested_sessions);
        let (by_uid, hung_sessions) = tokio::join!(self.meter.measure(), testing);
        let users = self
            .inventory
            .users()
            .into_iter()
            .filter_map(|(user, uid)| {
                let load = by_uid.get(&uid)?;
                Some(v1::UserLoad {
                    user: user.to_string(),
                    memory_mb: load.memory_mb,
                    cpu_percent: load.cpu_percent,
                })
            });
        let users = users.collect();
        Ok(Response::new(v1::MeasureUsersResponse {
            users,
            hung_sessions,
        }))
    }

    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        Ok(Response::new(self.try_status(&request).await?))
    }
}

/// Converts a verdict for the answer to `Admit`.
pub fn verdict_to_wire(verdict: Verdict) -> v1::admit_response::Verdict {
    use v1::admit_response::Verdict as Wire;
    match verdict {
        Verdict::Resume(records) => Wire::Resume(v1::Resume {
            sessions: records
                .into_iter()
                .map(|record: SessionRecord| record.into())
                .collect(),
        }),
        Verdict::Reserve => Wire::Admitted(v1::Admitted {}),
        Verdict::Refused(why) => Wire::Refused(v1::Refused {
            reason: why.into(),
            exact_reason: why.into(),
        }),
    }
}

/// Returns the verdict without its sessions, for the log.
fn label(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Resume(_) => "resume".to_owned(),
        Verdict::Reserve => "reserved".to_owned(),
        Verdict::Refused(why) => format!("refused: {why:?}"),
    }
}

/// Shorter than the time between two logins of a person.
pub(crate) const ADMISSION_LOG_PERIOD: Duration = Duration::from_secs(1);
/// One per broker replica, and some for operators.
pub(crate) const MAX_WATCHES: usize = 64;
/// Events queued for a slow subscriber. Further changes are merged into one event.
const MAX_QUEUED_EVENTS: usize = 16;
/// The largest valid request has the commands of all session profiles.
const MAX_REQUEST_BYTES: usize = 64 * 1024;
