//! Handler of the `SetDrain` RPC.

use std::time::Duration;

use pki::Role;
use proto::{Deadline, Drain, Permission, v1};
use runtime::{UnixTime, rfc3339};
use tonic::Request;

use super::AgentService;
use super::status::ServiceError;
use crate::access::authorise::{Rpc, authorise_with_own};

impl AgentService {
    pub(super) async fn try_set_drain(
        &self,
        request: Request<v1::SetDrainRequest>,
    ) -> Result<v1::SetDrainResponse, ServiceError> {
        let caller = authorise_with_own(request.extensions(), Rpc::SetDrain, &self.node)?;
        let request = request.into_inner();
        let operator = match caller.role {
            Role::Agent => "this server".to_owned(),
            _ => {
                self.permit(Permission::Drain, &caller, request.proof.as_ref())
                    .await?
            }
        };
        let drain = Drain::from_wire(request)?.map(|drain| Drain {
            by: operator.clone(),
            ..drain
        });
        let deadline = drain.as_ref().and_then(|drain| drain.deadline);
        if let Some(deadline) = deadline {
            self.check_deadline(deadline)?;
        }
        let reason = drain.as_ref().map(|drain| drain.reason.clone());
        if let Err(error) = self.inventory.set_drain(drain).await {
            // The log of this host may contain the path, but not the response.
            tracing::error!(error = runtime::chain_text(&error), "drain was not changed");
            return Err(ServiceError::DrainNotSaved);
        }
        let state = self.inventory.state();
        tracing::info!(
            operator,
            drain = reason.is_some(),
            reason,
            deadline = deadline.map(|deadline| date(Duration::from_secs(deadline.at))),
            at_deadline = deadline.map(|deadline| deadline.action.as_str()),
            readiness = %state.readiness,
            "drain changed"
        );
        Ok(v1::SetDrainResponse {
            state: Some(state.into()),
        })
    }

    fn check_deadline(&self, deadline: Deadline) -> Result<(), ServiceError> {
        let now = self.clock.since_epoch();
        deadline
            .check(now)
            .map_err(|source| ServiceError::Deadline {
                source,
                now: date(now),
            })?;
        Ok(())
    }
}

fn date(since_epoch: Duration) -> String {
    rfc3339(UnixTime::since_unix_epoch(since_epoch))
}
