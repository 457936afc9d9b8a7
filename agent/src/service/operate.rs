//! Handlers of the RPCs for users and their sessions.

use std::time::Duration;

use pki::{Role, Subject};
use proto::notice::Cause;
use proto::v1::act_for_operator_request::Act as Order;
use proto::{KeyGrant, KeyOutcome, NodeId, Permission, SessionId, Username, v1};
use shim::request::Message;
use tokio::time::timeout;
use tonic::Request;

use super::AgentService;
use super::status::ServiceError;
use super::xpra;
use crate::access::authorise::{Rpc, authorise};
use crate::host;
use crate::keys::Holder;
use crate::notices::desktops::Shown;
use crate::operations::Reason;
use crate::shim_client::Act;

impl AgentService {
    pub(super) async fn try_suspend(
        &self,
        request: Request<v1::SuspendRequest>,
    ) -> Result<v1::SuspendResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::Suspend)?;
        let request = request.into_inner();
        let proof = request.proof.as_ref();
        let user = self
            .checked_user(&caller, &request.node, &request.user, proof)
            .await?;
        let session = SessionId::parse(&request.session_id)?;
        let cause = if request.on_page {
            Cause::User
        } else {
            Cause::TakeOver
        };
        let reason = reason_of(&caller, cause);
        let state = self
            .perform(Act::Suspend, &caller, user, session, reason)
            .await?;
        Ok(v1::SuspendResponse { state: Some(state) })
    }

    pub(super) async fn try_terminate(
        &self,
        request: Request<v1::TerminateRequest>,
    ) -> Result<v1::TerminateResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::Terminate)?;
        let request = request.into_inner();
        let proof = request.proof.as_ref();
        let mut reason = reason_of(&caller, Cause::User);
        let user = if request.by_operator {
            self.check_node(&NodeId::parse(&request.node)?)?;
            let operator = self.permit(Permission::Terminate, &caller, proof).await?;
            tracing::info!(
                operator,
                session = request.session_id,
                "an operator ends a session"
            );
            reason = Reason {
                cause: Cause::Operator,
                by: operator,
            };
            Username::parse(&request.user)?
        } else {
            self.checked_user(&caller, &request.node, &request.user, proof)
                .await?
        };
        let session = SessionId::parse(&request.session_id)?;
        let state = self
            .perform(Act::Terminate, &caller, user, session, reason)
            .await?;
        Ok(v1::TerminateResponse { state: Some(state) })
    }

    pub(super) async fn try_list_sessions(
        &self,
        request: Request<v1::ListSessionsRequest>,
    ) -> Result<v1::ListSessionsResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::ListSessions)?;
        let v1::ListSessionsRequest { node, user, proof } = request.into_inner();
        let user = self
            .checked_user(&caller, &node, &user, proof.as_ref())
            .await?;
        let sessions = self.inventory.resumable(&user).await;
        Ok(v1::ListSessionsResponse {
            state: Some(self.inventory.state().into()),
            sessions: sessions.into_iter().map(Into::into).collect(),
        })
    }

    pub(super) async fn try_list_desktops(
        &self,
        request: Request<v1::ListDesktopsRequest>,
    ) -> Result<v1::ListDesktopsResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::ListDesktops)?;
        let v1::ListDesktopsRequest { node, user, proof } = request.into_inner();
        let user = self
            .checked_user(&caller, &node, &user, proof.as_ref())
            .await?;
        // Operators type the name.
        let user = match caller.role {
            Role::Operator => host::account_name(&user).await.unwrap_or(user),
            _ => user,
        };
        let desktops = self.operations.desktops(&user).await?;
        let by = caller.node;
        tracing::debug!(%user, %by, n_desktops = desktops.len(), "desktops listed");
        Ok(v1::ListDesktopsResponse {
            desktops: desktops.into_iter().map(Into::into).collect(),
        })
    }

    /// Installs a temporary key. Refuses keys that this agent can't parse, for example of a type
    /// that only newer brokers support. The user can then log in with a password.
    pub(super) async fn try_add_key(
        &self,
        request: Request<v1::AddKeyRequest>,
    ) -> Result<v1::AddKeyResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::AddKey)?;
        let v1::AddKeyRequest {
            node,
            user,
            key,
            proof,
            is_for_password_alone,
            has_other_type,
        } = request.into_inner();
        let user = self
            .checked_user(&caller, &node, &user, proof.as_ref())
            .await?;
        if is_for_password_alone && let Some(why) = self.steps.against_password(&user).await {
            tracing::warn!(%user, by = %caller.node, why, "a login with a password alone gets no temporary key");
            return Ok(v1::AddKeyResponse {
                key: KeyOutcome::Withheld.into(),
            });
        }
        let outcome = match KeyGrant::try_from(key.unwrap_or_default()) {
            Ok(grant) if has_other_type && self.steps.needs_other_type(&grant.key) => {
                KeyOutcome::OtherType
            }
            Ok(grant) => {
                let holder = Holder {
                    account: user.clone(),
                    login: self.proofs.login_of(&caller, &user, proof.as_ref()),
                    may_get_home: !self.steps.is_excluded_by_sshd(&user).await,
                };
                self.keys.grant(holder, grant).await
            }
            Err(error) => {
                tracing::warn!(%user, %error, "temporary key not added: can't parse it");
                KeyOutcome::Refused
            }
        };
        tracing::info!(
            %user,
            by = %caller.node,
            key = ?outcome,
            "a broker asked for a temporary key"
        );
        Ok(v1::AddKeyResponse {
            key: outcome.into(),
        })
    }

    pub(super) async fn try_show_message(
        &self,
        request: Request<v1::ShowMessageRequest>,
    ) -> Result<v1::ShowMessageResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::ShowMessage)?;
        let v1::ShowMessageRequest { node, text, user } = request.into_inner();
        self.check_node(&NodeId::parse(&node)?)?;
        let text = Message::parse(text.as_bytes()).map_err(|_invalid| ServiceError::Message)?;
        let only = match user.as_str() {
            "" => None,
            user => Some(Username::parse(user)?),
        };
        let Shown { shown, failed } = self.desktops.show_message(&text, only.as_ref()).await;
        let by = caller.node;
        tracing::info!(%by, shown, failed, "an operator sent a message to users");
        Ok(v1::ShowMessageResponse { shown, failed })
    }

    pub(super) async fn try_act_for_operator(
        &self,
        request: Request<v1::ActForOperatorRequest>,
    ) -> Result<v1::ActForOperatorResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::ActForOperator)?;
        let request = request.into_inner();
        self.check_node(&NodeId::parse(&request.node)?)?;
        let proof = request.proof.as_ref();
        let user = Username::parse(&request.user)?;
        match request.act.ok_or(ServiceError::UnknownAct)? {
            Order::Suspend(session) => {
                let session = SessionId::parse(&session)?;
                let permission = Permission::to_suspend(session.kind(&user));
                let reason = Reason {
                    cause: Cause::Operator,
                    by: self.permit(permission, &caller, proof).await?,
                };
                self.perform(Act::Suspend, &caller, user, session, reason)
                    .await?;
                Ok(v1::ActForOperatorResponse::default())
            }
            Order::Message(text) => {
                let by = self.permit(Permission::SendMessage, &caller, proof).await?;
                let text =
                    Message::parse(text.as_bytes()).map_err(|_invalid| ServiceError::Message)?;
                let Shown { shown, failed } = self.desktops.show_message(&text, Some(&user)).await;
                tracing::info!(by, %user, shown, failed, "an operator sent a message to a user");
                Ok(v1::ActForOperatorResponse { shown })
            }
        }
    }

    pub(super) async fn try_list_xpra_sessions(
        &self,
        request: Request<v1::ListXpraSessionsRequest>,
    ) -> Result<v1::ListXpraSessionsResponse, ServiceError> {
        authorise(request.extensions(), Rpc::ListXpraSessions)?;
        let v1::ListXpraSessionsRequest { node, user } = request.into_inner();
        self.check_node(&NodeId::parse(&node)?)?;
        let user = Username::parse(&user)?;
        let (allowed, displays) = tokio::join!(
            timeout(GROUP_TIMEOUT, self.xpra.is_allowed(&user)),
            xpra::displays(user.clone()),
        );
        Ok(v1::ListXpraSessionsResponse {
            may_start: matches!(allowed, Ok(Ok(true))),
            displays,
        })
    }

    async fn perform(
        &self,
        act: Act,
        caller: &Subject,
        user: Username,
        session: SessionId,
        reason: Reason,
    ) -> Result<v1::NodeState, ServiceError> {
        let by = caller.node.clone();
        let operations = self.operations.clone();
        // A separate task finishes the operation and logs the result, even if the caller leaves.
        let task = self.tasks.spawn(async move {
            let done = operations.perform(act, &user, &session, reason).await;
            match &done {
                Ok(()) => tracing::info!(%user, %session, %by, %act, "session operation done"),
                Err(error) => {
                    let error = runtime::chain_text(error);
                    tracing::warn!(%user, %session, %by, %act, error, "session operation failed");
                }
            }
            done
        });
        task.await.map_err(|_ended| ServiceError::Stopping)??;
        Ok(self.inventory.state().into())
    }

    /// Returns the user of a request, if the request is for this server, and the user has logged in.
    pub(super) async fn checked_user(
        &self,
        caller: &Subject,
        node: &str,
        user: &str,
        proof: Option<&v1::LoginProof>,
    ) -> Result<Username, ServiceError> {
        self.check_node(&NodeId::parse(node)?)?;
        let user = Username::parse(user)?;
        self.check_proof(caller, &user, proof).await?;
        Ok(user)
    }

    fn check_node(&self, node: &NodeId) -> Result<(), ServiceError> {
        if *node == self.node {
            Ok(())
        } else {
            Err(ServiceError::WrongNode {
                here: self.node.clone(),
            })
        }
    }
}

/// Returns why a caller suspends or terminates a session. A broker does so for the user, with the cause `of_broker`.
fn reason_of(caller: &Subject, of_broker: Cause) -> Reason {
    if caller.role != Role::Operator {
        return of_broker.into();
    }
    Reason {
        cause: Cause::Operator,
        by: caller.node.to_string(),
    }
}

/// Brokers wait 250 ms for the answer. A slow lookup of groups must not hide the running sessions.
const GROUP_TIMEOUT: Duration = Duration::from_millis(100);
