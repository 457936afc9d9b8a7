//! Carries this broker's policy to the agents: the limits of its profiles, and the groups of its operator page.
//!
//! Root signs it (`x2gobroker-setup --sign-policy`). The daemon faces the network, so it can only pass the file on.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use proto::policy::{LimitsByProfile, POLICY_LIFE, Policy, SignedPolicy};
use proto::{Code, Generation, NodeId, Problem, Stored as _};
use runtime::{Clock, locked, printable};
use tokio::time::{Instant, sleep};

use crate::farm::agents::AskError;
use crate::farm::view::NodeView;
use crate::farm::view::feed::FeedHandle;
use crate::live_config::SettingsWatch;
use crate::profiles::SessionProfile;

/// In the `RuntimeDirectory` of x2gobroker-policy.service.
pub const POLICY_FILE: &str = "/run/x2gobroker-policy/policy";

/// Returns None unless there is such a file.
pub fn read(path: &Path) -> Option<(SignedPolicy, Policy)> {
    let signed = SignedPolicy::from_bytes(&fs::read(path).ok()?)?;
    let policy = Policy::from_bytes(&signed.policy)?;
    Some((signed, policy))
}

/// Returns the limits of the profiles of all brokers in one daemon. Of several with the same ID, the longest ones count.
pub fn limits_of<'a>(profiles: impl Iterator<Item = &'a SessionProfile>) -> LimitsByProfile {
    let mut all = LimitsByProfile::new();
    for profile in profiles {
        let limits = all.entry(profile.id.clone()).or_insert(profile.limits);
        *limits = limits.longer(profile.limits);
    }
    all.retain(|_, limits| !limits.is_empty());
    all
}

#[derive(Debug)]
pub(crate) struct Courier {
    feed: FeedHandle,
    settings: Vec<SettingsWatch>,
    clock: Clock,
    receipts: Mutex<BTreeMap<NodeId, Receipt>>,
}

/// The last answer of an agent.
#[derive(Debug)]
struct Receipt {
    generation: Generation,
    /// That of the policy; None if this broker had none.
    issued: Option<u64>,
    answer: Answer,
}

#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Accepted,
    TooOld,
    /// With the reason, and the time of the next try.
    Refused(String, Instant),
}

impl Courier {
    pub(crate) fn new(feed: FeedHandle, settings: Vec<SettingsWatch>, clock: Clock) -> Arc<Self> {
        Arc::new(Self {
            feed,
            settings,
            clock,
            receipts: Mutex::default(),
        })
    }

    /// Never returns. An agent that was down, or has missed a call, gets the policy as soon as it is connected.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            sleep(ROUND).await;
            let (signed, policy) = read(POLICY_FILE.as_ref()).unzip();
            let issued = policy.map(|policy| policy.issued);
            let view = self.feed.view();
            // The call also shows which agents can't plan a drain.
            if signed.is_none() && view.nodes().all(|it| it.state.planned.is_none()) {
                continue;
            }
            locked(&self.receipts).retain(|node, receipt| {
                let generation = view.node(node).map(|server| server.state.generation);
                generation == Some(receipt.generation)
            });
            let due = view.nodes().filter(|server| self.is_due(server, issued));
            let calls =
                Vec::from_iter(due.map(|server| self.deliver(server, signed.as_ref(), issued)));
            stream::iter(calls)
                .buffer_unordered(MAX_CALLS)
                .count()
                .await;
        }
    }

    fn is_due(&self, server: &NodeView, issued: Option<u64>) -> bool {
        let is_outdated = |receipt: &Receipt| match receipt.answer {
            Answer::TooOld => false,
            Answer::Refused(_, next) if next <= Instant::now() => true,
            Answer::Accepted | Answer::Refused(..) => receipt.issued != issued,
        };
        server.reachability.is_streaming()
            && locked(&self.receipts)
                .get(&server.node)
                .is_none_or(is_outdated)
    }

    async fn deliver(&self, server: &NodeView, signed: Option<&SignedPolicy>, issued: Option<u64>) {
        let Some(link) = &server.link else {
            return;
        };
        let answer = match link.set_policy(signed.cloned()).await {
            Ok(()) => Answer::Accepted,
            Err(AskError::Failed { status, .. }) if status.code() == tonic::Code::Unimplemented => {
                Answer::TooOld
            }
            Err(AskError::Failed { status, .. }) => {
                Answer::Refused(printable(status.message()), Instant::now() + RETRY)
            }
            Err(_) => return,
        };
        let receipt = Receipt {
            generation: server.state.generation,
            issued,
            answer,
        };
        locked(&self.receipts).insert(server.node.clone(), receipt);
    }

    /// Returns a problem if the signed limits are not those of the profiles. Blocks briefly.
    pub(crate) fn unsigned(&self) -> Option<Problem> {
        let all = Vec::from_iter(self.settings.iter().map(|it| Arc::clone(&it.borrow())));
        let profiles = all.iter().filter_map(|settings| settings.profiles());
        let wanted = limits_of(profiles.flat_map(|profiles| profiles.iter()));
        let policy = read(POLICY_FILE.as_ref()).map(|(_, policy)| policy);
        let is_current = policy.map_or(wanted.is_empty(), |policy| {
            policy.by_profile() == wanted && policy.age(self.clock.since_epoch()) < POLICY_LIFE
        });
        let text = "the servers do not get the current limits of the session profiles, because these are not signed";
        // Another check reports files with errors.
        let are_usable = all.iter().all(|settings| !settings.are_old);
        (are_usable && !is_current).then(|| Problem::new(Code::PolicyUnsigned, text))
    }

    /// Returns a problem for each server on which a limit or a planned drain does not hold.
    pub(crate) fn refusals(&self) -> Vec<Problem> {
        let (view, now) = (self.feed.view(), self.clock.since_epoch());
        let receipts = locked(&self.receipts);
        let mut others = receipts
            .iter()
            .filter(|(_, it)| it.answer != Answer::Accepted)
            .peekable();
        if others.peek().is_none() {
            return Vec::new();
        }
        let all = Vec::from_iter(self.settings.iter().map(|it| Arc::clone(&it.borrow())));
        let profiles = all
            .iter()
            .filter_map(|it| it.profiles())
            .flat_map(|it| it.iter());
        let mut seen = BTreeSet::new();
        let limited = profiles.filter(|it| !it.limits.is_empty() && seen.insert(it.hosts.as_ptr()));
        let limited = Vec::from_iter(limited.map(|profile| view.servers_of(profile)));
        let mut plans = view
            .nodes()
            .filter_map(|server| server.state.planned.as_ref());
        let has_plans = plans.any(|plan| !plan.drain.has_ended(now));
        let problems = others.filter_map(|(node, receipt)| {
            let has_limits = limited.iter().any(|servers| servers.position(node).is_some());
            let text = match (&receipt.answer, has_limits, has_plans) {
                (Answer::Refused(why, _), ..) => format!("this server refuses the limits and groups of the brokers: {why}"),
                (_, true, true) => format!("{TOO_OLD} the limits of the profiles and for planned drains, so neither holds here"),
                (_, true, false) => format!("{TOO_OLD} the limits of the profiles, so they do not hold here"),
                (_, false, true) => format!("{TOO_OLD} planned drains, so none holds here"),
                (_, false, false) => return None,
            };
            let problem = Problem::new(Code::PolicyRefused, &text).with_cause(text);
            Some(problem.with_remedy(Code::PolicyRefused.remedy()).on_host(node.as_str()))
        });
        problems.collect()
    }
}

const TOO_OLD: &str = "this server's agent is too old for";
const ROUND: Duration = Duration::from_secs(2);
/// After a refusal, which a new certificate or a corrected clock can end.
const RETRY: Duration = Duration::from_secs(20);
const MAX_CALLS: usize = 64;
