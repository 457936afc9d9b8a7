//! Handlers of the RPCs `SetDrain` and `PlanDrain`.

use std::time::Duration;

use pki::{Role, Subject};
use proto::{DeadlineError, Drain, Permission, PlannedDrain, v1};
use runtime::files::FileError;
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
        let (operator, drain) = self.ordered_drain(&caller, request.into_inner()).await?;
        if let Some(drain) = &drain {
            self.check_times(|now| drain.check(now))?;
        }
        let saved = self.inventory.set_drain(drain.clone()).await;
        self.answer_order(saved, &operator, drain.as_ref(), "drain changed")
    }

    pub(super) async fn try_plan_drain(
        &self,
        request: Request<v1::PlanDrainRequest>,
    ) -> Result<v1::SetDrainResponse, ServiceError> {
        let caller = authorise_with_own(request.extensions(), Rpc::SetDrain, &self.node)?;
        let v1::PlanDrainRequest { from, drain } = request.into_inner();
        let (operator, drain) = self
            .ordered_drain(&caller, drain.unwrap_or_default())
            .await?;
        let plan = drain.clone().map(|drain| PlannedDrain { from, drain });
        let mut change = "planned drain cancelled".to_owned();
        if let Some(plan) = &plan {
            self.check_times(|now| plan.check(now))?;
            change = format!("drain planned for {}", date(from));
        }
        let saved = self.inventory.set_plan(plan).await;
        self.answer_order(saved, &operator, drain.as_ref(), &change)
    }

    /// Returns who gives the order, and the drain unless the order ends one.
    async fn ordered_drain(
        &self,
        caller: &Subject,
        request: v1::SetDrainRequest,
    ) -> Result<(String, Option<Drain>), ServiceError> {
        let operator = match caller.role {
            Role::Agent => "this server".to_owned(),
            _ => {
                self.permit(Permission::Drain, caller, request.proof.as_ref())
                    .await?
            }
        };
        let by = operator.clone();
        let drain = Drain::from_wire(request)?.map(|drain| Drain { by, ..drain });
        Ok((operator, drain))
    }

    fn check_times(
        &self,
        check: impl FnOnce(Duration) -> Result<(), DeadlineError>,
    ) -> Result<(), ServiceError> {
        let now = self.clock.since_epoch();
        check(now).map_err(|source| ServiceError::Deadline {
            source,
            now: date(now.as_secs()),
        })
    }

    fn answer_order(
        &self,
        saved: Result<(), FileError>,
        operator: &str,
        drain: Option<&Drain>,
        change: &str,
    ) -> Result<v1::SetDrainResponse, ServiceError> {
        if let Err(error) = saved {
            // The log of this host may contain the path, but not the response.
            tracing::error!(error = runtime::chain_text(&error), "drain was not changed");
            return Err(ServiceError::DrainNotSaved);
        }
        let state = self.inventory.state();
        let deadline = drain.and_then(|drain| drain.deadline);
        tracing::info!(
            operator,
            drain = drain.is_some(),
            reason = drain.map(|drain| &drain.reason),
            deadline = deadline.map(|deadline| date(deadline.at)),
            at_deadline = deadline.map(|deadline| deadline.action.as_str()),
            until = drain.and_then(|drain| drain.until).map(date),
            readiness = %state.readiness,
            "{change}"
        );
        Ok(v1::SetDrainResponse {
            state: Some(state.into()),
        })
    }
}

fn date(seconds: u64) -> String {
    rfc3339(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
}
