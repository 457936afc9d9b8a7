//! Calls about existing sessions, xpra sessions, desktops, temporary keys and drains. Most need a proof that
//! the user has logged in.

use std::collections::HashMap;
use std::time::Duration;

use proto::notice::Cause;
use proto::usage::MAX_ANSWER_BYTES;
use proto::v1::act_for_operator_request::Act;
use proto::v1::{
    ActForOperatorRequest, AddKeyRequest, CheckLoginRequest, EndLoginsRequest,
    ExplainStartsRequest, Limits, ListDesktopsRequest, ListSessionsRequest,
    ListXpraSessionsRequest, LoginProof, MissingProgramsRequest, MissingProgramsResponse,
    SetPolicyRequest, SignedPolicy, StatusRequest, SuspendRequest, TerminateRequest, UsageRequest,
    UsageResponse, XpraServer,
};
use proto::{
    ADD_KEY_TIMEOUT, Desktop, DrainCall, DrainOrder, FailedStart, KeyOutcome, NodeState, SessionId,
    SessionRecord, StepResult, Username, WireError,
};

use super::link::{AgentLink, AskError, LONGEST_TIMEOUT};

/// What a server says about a login.
#[derive(Debug, Default)]
pub(crate) struct CheckedLogin {
    pub(crate) steps: Vec<StepResult>,
    /// By profile.
    pub(crate) limits: HashMap<String, Limits>,
}

impl AgentLink {
    /// Returns when the session is suspended. `cause` is the user's order on the page, or a take-over.
    pub async fn suspend(
        &self,
        user: &Username,
        session: &SessionId,
        proof: Option<&LoginProof>,
        cause: Cause,
    ) -> Result<(), AskError> {
        let request = SuspendRequest {
            node: self.node.as_str().to_owned(),
            user: user.as_str().to_owned(),
            session_id: session.as_str().to_owned(),
            proof: proof.cloned(),
            on_page: cause == Cause::User,
        };
        self.answer(SUSPEND_TIMEOUT, self.client().suspend(request))
            .await
            .map(drop)
    }

    /// Returns when the session has ended. `proof` is that of its user.
    pub async fn terminate(
        &self,
        user: &Username,
        session: &SessionId,
        proof: Option<&LoginProof>,
    ) -> Result<(), AskError> {
        self.end_session(TerminateRequest {
            node: self.node.as_str().to_owned(),
            user: user.as_str().to_owned(),
            session_id: session.as_str().to_owned(),
            proof: proof.cloned(),
            by_operator: false,
        })
        .await
    }

    /// Ends a session of any user. `proof` is that of the operator, who has logged in.
    pub async fn terminate_by_operator(
        &self,
        user: &Username,
        session: &SessionId,
        proof: Option<&LoginProof>,
    ) -> Result<(), AskError> {
        self.end_session(TerminateRequest {
            node: self.node.as_str().to_owned(),
            user: user.as_str().to_owned(),
            session_id: session.as_str().to_owned(),
            proof: proof.cloned(),
            by_operator: true,
        })
        .await
    }

    /// Returns in how many sessions a message is shown. `proof` is that of the operator.
    pub(crate) async fn act_for_operator(
        &self,
        user: &Username,
        act: Act,
        proof: Option<&LoginProof>,
    ) -> Result<u32, AskError> {
        let request = ActForOperatorRequest {
            node: self.node.to_string(),
            user: user.to_string(),
            proof: proof.cloned(),
            act: Some(act),
        };
        Ok(self
            .answer(TERMINATE_TIMEOUT, self.client().act_for_operator(request))
            .await?
            .shown)
    }

    pub(crate) async fn usage(
        &self,
        request: UsageRequest,
        limit: Duration,
    ) -> Result<UsageResponse, AskError> {
        let mut client = self.client().max_decoding_message_size(MAX_ANSWER_BYTES);
        self.answer(limit, client.usage(request)).await
    }

    async fn end_session(&self, request: TerminateRequest) -> Result<(), AskError> {
        self.answer(TERMINATE_TIMEOUT, self.client().terminate(request))
            .await
            .map(drop)
    }

    /// `proof` is that of the operator, who has logged in. Returns the new state of the server.
    pub async fn change_drain(
        &self,
        order: DrainOrder,
        proof: Option<&LoginProof>,
    ) -> Result<NodeState, AskError> {
        let mut client = self.client();
        let call = async {
            match order.into_call(proof.cloned()) {
                DrainCall::Set(request) => client.set_drain(request).await,
                DrainCall::Plan(request) => client.plan_drain(request).await,
            }
        };
        let response = self.answer(DRAIN_TIMEOUT, call).await?;
        let state = response.state.ok_or(WireError {
            message: "SetDrainResponse",
            field: "state",
        });
        self.valid(state.and_then(TryInto::try_into))
    }

    /// Tells the agent what the profiles need. Returns the commands that can't be started there, and the profiles that
    /// its limits name.
    pub(crate) async fn missing_programs(
        &self,
        needs: MissingProgramsRequest,
    ) -> Result<MissingProgramsResponse, AskError> {
        self.answer(LONGEST_TIMEOUT, self.client().missing_programs(needs))
            .await
    }

    pub(crate) async fn set_policy(&self, policy: Option<SignedPolicy>) -> Result<(), AskError> {
        let request = SetPolicyRequest { policy };
        self.answer(DRAIN_TIMEOUT, self.client().set_policy(request))
            .await
            .map(drop)
    }

    /// Returns lines about the limits and the groups in force.
    pub(crate) async fn rules(&self) -> Result<Vec<String>, AskError> {
        let mut client = self.client().max_decoding_message_size(MAX_ANSWER_BYTES);
        let status = self
            .answer(LONGEST_TIMEOUT, client.status(StatusRequest {}))
            .await?;
        Ok(status.rules)
    }

    /// Tells the agent how the users of its failed starts fare on other servers.
    pub(crate) async fn explain_starts(&self, starts: &[FailedStart]) -> Result<(), AskError> {
        let request = ExplainStartsRequest {
            starts: starts.iter().map(Into::into).collect(),
        };
        self.answer(LONGEST_TIMEOUT, self.client().explain_starts(request))
            .await
            .map(drop)
    }

    /// Tells the agent up to which time the logins of these users have ended.
    pub(crate) async fn end_logins(&self, ends: &[(String, u64)]) -> Result<(), AskError> {
        let request = EndLoginsRequest {
            until: ends.iter().cloned().collect(),
        };
        self.answer(LONGEST_TIMEOUT, self.client().end_logins(request))
            .await
            .map(drop)
    }

    /// Runs the steps of a login on this server.
    pub(crate) async fn check_login(
        &self,
        request: CheckLoginRequest,
        limit: Duration,
    ) -> Result<CheckedLogin, AskError> {
        let answer = self
            .answer(limit, self.client().check_login(request))
            .await?;
        let steps = answer.steps.into_iter().take(MAX_STEPS);
        Ok(CheckedLogin {
            steps: steps.map(StepResult::from_server).collect(),
            limits: answer.limits,
        })
    }

    /// Installs a temporary key for the user's account.
    pub(crate) async fn add_key(&self, request: AddKeyRequest) -> Result<KeyOutcome, AskError> {
        let response = self
            .answer(ADD_KEY_CALL_TIMEOUT, self.client().add_key(request))
            .await?;
        Ok(KeyOutcome::from_wire(response.key))
    }

    /// Returns the sessions of the user that can be resumed on this server, the best one first.
    /// Reserves nothing.
    pub async fn resumable(
        &self,
        user: &Username,
        proof: Option<&LoginProof>,
    ) -> Result<Vec<SessionRecord>, AskError> {
        let request = ListSessionsRequest {
            node: self.node.as_str().to_owned(),
            user: user.as_str().to_owned(),
            proof: proof.cloned(),
        };
        let response = self
            .answer(LONGEST_TIMEOUT, self.client().list_sessions(request))
            .await?;
        let sessions = response.sessions.into_iter();
        self.valid(sessions.map(TryInto::try_into).collect())
    }

    /// Returns the desktops on this server that the user may watch.
    pub async fn desktops(
        &self,
        user: &Username,
        proof: Option<LoginProof>,
    ) -> Result<Vec<Desktop>, AskError> {
        let request = ListDesktopsRequest {
            node: self.node.as_str().to_owned(),
            user: user.as_str().to_owned(),
            proof,
        };
        let response = self
            .answer(DESKTOPS_TIMEOUT, self.client().list_desktops(request))
            .await?;
        let desktops = response.desktops.into_iter();
        self.valid(desktops.map(TryInto::try_into).collect())
    }

    /// Returns this server with the displays of the user's xpra sessions, and whether the user may
    /// start one.
    pub async fn xpra_sessions(
        &self,
        user: &Username,
        limit: Duration,
    ) -> Result<XpraServer, AskError> {
        let request = ListXpraSessionsRequest {
            node: self.node.as_str().to_owned(),
            user: user.as_str().to_owned(),
        };
        let answer = self
            .answer(limit, self.client().list_xpra_sessions(request))
            .await?;
        Ok(XpraServer {
            node: self.node.as_str().to_owned(),
            agent: self.address.to_string(),
            displays: answer.displays,
            may_start: answer.may_start,
        })
    }
}

/// More than a login has.
const MAX_STEPS: usize = 20;

/// The agent's own limit, and some time for its answer.
const ADD_KEY_CALL_TIMEOUT: Duration = ADD_KEY_TIMEOUT.saturating_add(Duration::from_millis(500));

/// The agent writes the drain to its disk, and may look up the groups of the operator.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a takeover waits for a session to be suspended. x2gosuspend-session takes one or
/// two seconds, and ten on an overloaded server (measured: 10.5 s at a load of 7 per core).
/// Giving up sooner would not help: X2Go Client would then run the same program.
pub const SUSPEND_TIMEOUT: Duration = Duration::from_secs(15);

/// Longer than the agent's own limit.
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(20);

/// x2golistdesktops takes 0.2 to 0.4 s on an idle server. All servers are asked concurrently,
/// so this is also the longest time that a user waits.
pub const DESKTOPS_TIMEOUT: Duration = Duration::from_secs(2);
