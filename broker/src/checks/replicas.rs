//! Whether this replica can reach the others, and whether they agree about the time, the settings, the session profiles
//! and the floating addresses.

use std::sync::Arc;

use logins::pam_stack::weaker_factors;
use pki::ConnectError;
use proto::{Code, MAX_SKEW, NodeId, PamPolicy, Problem};
use runtime::{Checks, Schedule, milliseconds};
use tokio::runtime::Handle;
use tonic::Status;

use crate::operator_service::Overview;
use crate::operator_service::comparison::{
    differing_settings, have_other_profiles, is_push_missed,
};
use crate::operator_service::health::{OwnHealth, pam_policy};
use crate::operator_service::text::span;

/// What the checks need to know.
#[derive(Debug)]
pub(crate) struct Replicas {
    pub(crate) farm: Arc<Overview>,
    pub(crate) own: OwnHealth,
}

impl Replicas {
    /// Adds the checks, which call the other replicas.
    pub(crate) fn add_to(self: &Arc<Self>, checks: &mut Checks) {
        let runtime = Handle::current();
        let replicas = Arc::clone(self);
        checks.add("brokers", Schedule::NORMAL, move || {
            runtime.block_on(replicas.faults())
        });
        let runtime = Handle::current();
        let replicas = Arc::clone(self);
        checks.add(
            "files of brokers",
            Schedule::NORMAL.report_after(ROLLOUT),
            move || runtime.block_on(replicas.differences()),
        );
        let runtime = Handle::current();
        let replicas = Arc::clone(self);
        checks.add("pushes and failover", Schedule::NORMAL, move || {
            let Self { farm, own } = &*replicas;
            farm.compare(&runtime.block_on(farm.ask_all(own))).problems
        });
    }

    /// Returns the replicas that are down or can't be reached, and those with another time or fewer factors.
    async fn faults(&self) -> Vec<Problem> {
        let farm = &self.farm;
        let down = farm.replicas().into_iter().filter(|replica| !replica.live);
        let mut problems: Vec<Problem> = down
            .map(|replica| {
                let node = replica.node.as_str();
                Problem::new(Code::ReplicaDown, "this broker is down")
                    .with_remedy(format!(
                        "if it is gone for good, revoke it; otherwise, on {node}, run: systemctl restart x2gobroker-daemon"
                    ))
                    .on_host(node)
            })
            .collect();
        let pam = pam_policy(self.own.origin.authservice_socket()).await;
        let has_ssh_users = self.own.admits_ssh_users().await == Some(true);
        for (node, answer) in farm.ask_others().await {
            let found = match answer {
                Ok(answer) => {
                    if has_ssh_users && answer.admits_ssh_users == Some(false) {
                        let text = "this broker lets nobody in over SSH, but other brokers do";
                        problems.push(
                            Problem::new(Code::SshAccessDiffers, text).on_host(node.as_str()),
                        );
                    }
                    if let Some((own, theirs)) = pam.as_ref().zip(answer.pam.as_ref()) {
                        problems.extend(missing_factors((&node, theirs), (&farm.replica, own)));
                    }
                    let now = milliseconds(farm.clock.since_epoch());
                    clock_problem(&farm.replica, &node, answer.time.abs_diff(now))
                }
                Err(status) => Some(silence(node.as_str(), &status)),
            };
            problems.extend(found.map(|problem| problem.on_host(node.as_str())));
        }
        problems
    }

    /// Returns a warning for each replica with other session profiles, and for each with other settings.
    async fn differences(&self) -> Vec<Problem> {
        let own = self.own.read().await;
        let mut problems = Vec::new();
        for (node, answer) in self.farm.ask_others().await {
            let Ok(answer) = answer else { continue };
            let [first, second] = sorted(&self.farm.replica, &node);
            if have_other_profiles(&own, &answer) && !is_push_missed(&own, &answer) {
                let text = format!("the session profiles of {first} and {second} differ");
                problems.push(Problem::new(Code::ProfilesDiffer, text).on_host(node.as_str()));
            }
            let names = differing_settings(&own, &answer).join(", ");
            if !names.is_empty() {
                let text = format!("these settings of {first} and {second} differ: {names}");
                problems.push(Problem::new(Code::SettingsDiffer, text).on_host(node.as_str()));
            }
        }
        problems
    }
}

/// Returns a problem if the first broker asks for less than the second.
fn missing_factors(
    (node, policy): (&NodeId, &PamPolicy),
    (other, stricter): (&NodeId, &PamPolicy),
) -> Option<Problem> {
    let modules = weaker_factors(&policy.factors, &stricter.factors).join(", ");
    let text = format!("{node} lacks a second factor that {other} asks for: {modules}");
    (!modules.is_empty()).then(|| Problem::new(Code::FactorMissing, text).on_host(node.as_str()))
}

/// Describes why a live replica does not answer. Gossip hears it, so it runs.
fn silence(node: &str, status: &Status) -> Problem {
    match ConnectError::find_in(status) {
        Some(error) => error.problem(node),
        None => Problem::new(Code::ReplicaFails, runtime::printable(status.message())),
    }
}

/// Returns a problem if the clocks of two hosts differ too much. Each of them reports the other, since neither
/// knows which one is wrong.
fn clock_problem(own: &NodeId, other: &NodeId, difference_ms: u64) -> Option<Problem> {
    if difference_ms <= MAX_SKEW {
        return None;
    }
    let [first, second] = sorted(own, other);
    let difference = span(difference_ms / 1000);
    let text = format!("the clocks of {first} and {second} differ by {difference}");
    Some(Problem::new(Code::TimeWrong, text).with_remedy("see on both hosts: timedatectl"))
}

fn sorted<'a>(one: &'a NodeId, other: &'a NodeId) -> [&'a NodeId; 2] {
    if one < other {
        [one, other]
    } else {
        [other, one]
    }
}

/// Operators copy new files to one host after the other. In rounds of gossip: ten minutes.
const ROLLOUT: u32 = 600;

#[cfg(test)]
mod tests {
    use proto::NodeId;

    use super::clock_problem;

    #[test]
    fn both_replicas_describe_different_clocks_equally() {
        let [b1, b2] = ["b1", "b2"].map(|name| NodeId::parse(name).unwrap());
        assert_eq!(clock_problem(&b1, &b2, 119_000), None);
        let problem = clock_problem(&b1, &b2, 3_600_000).unwrap();
        assert_eq!(problem.text, "the clocks of b1 and b2 differ by 60 minutes");
        assert_eq!(clock_problem(&b2, &b1, 3_600_500), Some(problem));
    }
}
