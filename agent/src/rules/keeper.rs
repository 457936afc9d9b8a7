//! Publishes the rules whenever this server's file or the policies change, and reports what is odd about them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip::{Members, Mesh};
use pki::{IdentityWatch, Role};
use proto::policy::{POLICY_LIFE, Policy, SignedPolicy};
use proto::{Code, Problem};
use runtime::{Board, Clock, DAY, LogLimit, locked};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::policies::{Policies, PolicyError};
use super::{Rules, RulesWatch};
use crate::config::Config;

#[derive(Debug)]
pub(crate) struct RuleKeeper {
    policies: Mutex<Policies>,
    config: watch::Receiver<Arc<Config>>,
    published: watch::Sender<Arc<Rules>>,
    identity: IdentityWatch,
    members: watch::Receiver<Arc<Members>>,
    board: Board,
    clock: Clock,
}

impl RuleKeeper {
    /// Reads the stored policies. Blocks briefly.
    pub(crate) fn open(
        config: watch::Receiver<Arc<Config>>,
        mesh: &Mesh,
        board: Board,
        clock: Clock,
    ) -> Arc<Self> {
        let current = Arc::clone(&config.borrow());
        let policies = Policies::load(&current.file.state_directory);
        Arc::new(Self {
            published: watch::Sender::new(Arc::new(Rules::new(&current, &policies.all()))),
            policies: Mutex::new(policies),
            config,
            identity: mesh.identity.clone(),
            members: mesh.members.clone(),
            board,
            clock,
        })
    }

    pub(crate) fn watch(&self) -> RulesWatch {
        self.published.subscribe()
    }

    pub(crate) fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.published.borrow())
    }

    /// Returns when the policy is in force. Blocks.
    pub(crate) fn accept(&self, signed: SignedPolicy) -> Result<(), PolicyError> {
        let identity = Arc::clone(&self.identity.borrow());
        locked(&self.policies).accept(signed, &identity, &self.clock)?;
        self.refresh();
        Ok(())
    }

    /// Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut config = self.config.clone();
        loop {
            // Gossip has not heard the brokers right after the start.
            let _changed_or_due = timeout(PAUSE, config.changed()).await;
            let keeper = Arc::clone(&self);
            let _done = spawn_blocking(move || keeper.refresh()).await;
        }
    }

    fn refresh(&self) {
        static FAILURES: LogLimit<()> = LogLimit::new(DAY);
        let mut policies = locked(&self.policies);
        let config = Arc::clone(&self.config.borrow());
        let identity = Arc::clone(&self.identity.borrow());
        policies.drop_removed(&identity, &self.clock);
        let rules = Rules::new(&config, &policies.all());
        let stale = self.prevailing(&config, &policies.all(), &rules);
        let problems = rules.overrides().chain(stale).collect();
        self.board.report("rules", problems);
        if rules != *self.rules() {
            tracing::info!(
                rules = rules.describe().join("; "),
                "the rules have changed"
            );
            self.published.send_replace(Arc::new(rules));
        }
        if let Err(error) = policies.save()
            && FAILURES.record(()).is_some()
        {
            let error = runtime::chain_text(&error);
            tracing::warn!(
                error,
                "the policies of the brokers hold only in memory for now"
            );
        }
    }

    /// Returns a problem if the rules would be others without the silent brokers.
    fn prevailing(&self, config: &Config, policies: &[&Policy], rules: &Rules) -> Option<Problem> {
        let members = Arc::clone(&self.members.borrow());
        let is_heard = |policy: &&Policy| {
            let mut brokers = members
                .iter()
                .filter(|it| it.role == Role::Broker && it.live);
            policy.age(self.clock.since_epoch()) <= POLICY_LIFE
                && brokers.any(|broker| broker.node.as_str() == policy.broker)
        };
        let (heard, silent): (Vec<_>, Vec<_>) = policies.iter().copied().partition(is_heard);
        let names = Vec::from_iter(silent.iter().map(|policy| &*policy.broker)).join(", ");
        let text = format!(
            "the last limits and groups from {names} still decide here, but no current ones arrive from there"
        );
        let problem = Problem::new(Code::PolicyStale, text).with_cause(names);
        (!silent.is_empty() && Rules::new(config, &heard) != *rules).then_some(problem)
    }
}

const PAUSE: Duration = Duration::from_secs(10);
