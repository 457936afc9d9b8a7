//! Handler of the RPC with which the logins of browsers take turns.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Mutex;
use std::time::Duration;

use proto::v1;
use runtime::locked;
use tokio::time::{Instant, timeout};
use tonic::Request;

use super::AgentService;
use super::status::ServiceError;
use crate::access::authorise::{Rpc, authorise};
use crate::host;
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
        update_script_count(&self.queue).await;
        let now = Instant::now().into_std();
        let mut queue = locked(&self.queue);
        queue.set_max_startups(self.steps.max_startups());
        let position = queue.call(&user, request.ticket, needs, now)?;
        self.inventory
            .extend_reservation(&user, queue.stage_of(&user));
        Ok(v1::TakeTurnResponse {
            position: position.try_into().unwrap_or(u32::MAX),
            refusal: None,
        })
    }
}

pub(super) async fn update_script_count(queue: &Mutex<Queue>) {
    if locked(queue).begin_count(Instant::now().into_std())
        && let Ok(Some(n_scripts)) = timeout(COUNT_TIMEOUT, host::look(count_scripts)).await
    {
        locked(queue).set_scripts(n_scripts);
    }
}

/// Counts the users for whom x2goserver starts or resumes a session. Blocks.
fn count_scripts() -> usize {
    // The kernel keeps 15 bytes of a name.
    let is_script = |name: Vec<u8>| name == b"x2gostartagent\n" || name == b"x2goresume-sess\n";
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let scripts =
        processes.filter(|process| fs::read(process.path().join("comm")).is_ok_and(is_script));
    BTreeSet::from_iter(scripts.filter_map(|process| Some(process.metadata().ok()?.uid()))).len()
}

/// Brokers wait five seconds for the answer.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);
