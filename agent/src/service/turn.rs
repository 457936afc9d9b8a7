//! Handler of the RPC with which the logins of browsers take turns.

use std::sync::Mutex;
use std::time::Duration;

use proto::{Username, v1};
use runtime::locked;
use tokio::time::{Instant, timeout};
use tonic::Request;

use super::AgentService;
use super::status::ServiceError;
use crate::access::authorise::{Rpc, authorise};
use crate::host::{self, activity};
use crate::queue::{Needs, Queue};

impl AgentService {
    pub(super) async fn try_take_turn(
        &self,
        request: Request<v1::TakeTurnRequest>,
    ) -> Result<v1::TakeTurnResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::TakeTurn)?;
        let request = request.into_inner();
        let proof = request.proof.as_ref();
        let user = self
            .checked_user(&caller, &request.node, &request.user, proof)
            .await?;
        let needs = Needs::from(&request);
        let is_new = !locked(&self.queue).contains(&user, request.ticket);
        // sshd would hold the failure against the broker's address, and so against all users of browsers.
        if is_new
            && needs.sshd
            && let Some(refusal) = self.steps.refusal_of_sshd(&user).await
        {
            tracing::info!(%user, why = refusal.text, "a browser's login is not tried");
            return Ok(v1::TakeTurnResponse {
                position: 0,
                refusal: Some(refusal.into()),
            });
        }
        if !needs.sshd && !needs.x2goserver {
            // A new session takes its profile from the reservation, before the user's next turn changes that.
            self.inventory.refresh_user(&user).await;
        }
        let uid = if is_new && needs.x2goserver {
            look_up_uid(user.clone()).await
        } else {
            None
        };
        sample_starts(&self.queue).await;
        let now = Instant::now().into_std();
        let mut queue = locked(&self.queue);
        queue.set_max_startups(self.steps.max_startups());
        let position = queue.call(&user, request.ticket, needs, now)?;
        if let Some(uid) = uid {
            queue.set_uid(&user, request.ticket, uid);
        }
        self.inventory
            .extend_reservation(&user, queue.stage_of(&user));
        Ok(v1::TakeTurnResponse {
            position: position.try_into().unwrap_or(u32::MAX),
            refusal: None,
        })
    }
}

/// Tells the queue which starts need a processor, if a sample is due.
pub(super) async fn sample_starts(queue: &Mutex<Queue>) {
    let starts = locked(queue).begin_sample(Instant::now().into_std());
    if !starts.is_empty()
        && let Ok(Some(samples)) = timeout(STEP_TIMEOUT, activity::sample(starts.clone())).await
    {
        let (mut queue, now) = (locked(queue), Instant::now().into_std());
        for (start, sample) in starts.into_iter().zip(samples) {
            queue.record_sample(start, sample, now);
        }
    }
}

async fn look_up_uid(user: Username) -> Option<u32> {
    let uid = host::ask(move || host::uid_of(&user));
    timeout(STEP_TIMEOUT, uid).await.ok()??
}

/// For the lookup, and for a sample. Brokers wait five seconds for the answer.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);
