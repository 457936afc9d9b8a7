//! Asks legacy agents (x2gobroker 0.0.4.3) in the background whether they answer, and for their load and
//! session counts, so that no login waits for these.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::agent::{LegacyAgent, legacy_hosts};
use super::agents::LegacyAgents;
use super::answer;
use super::call::Call;
use super::deadlines::LIST_TIMEOUT;
use super::responses::count_sessions;
use crate::farm::view::feed::FeedHandle;
use crate::live_config::{Settings, SettingsWatch};
use crate::profiles::AgentQueryMode;

/// Polls the legacy agents of the servers in the session profiles.
#[derive(Debug)]
pub struct Poller {
    agents: LegacyAgents,
    /// Settings of each broker in this daemon.
    settings: Vec<SettingsWatch>,
    feed: FeedHandle,
    /// Until this time has passed, no host counts as outside the mesh.
    warm_up: Duration,
}

impl Poller {
    /// The poller follows changes of the settings.
    pub fn new(
        settings: Vec<SettingsWatch>,
        agents: LegacyAgents,
        feed: FeedHandle,
        warm_up: Duration,
    ) -> Self {
        Self {
            agents,
            settings,
            feed,
            warm_up,
        }
    }

    /// Polls until `stop` is cancelled, then removes installed keys and closes the connections.
    pub async fn run(self, stop: CancellationToken) {
        self.warn_if_setuid_is_forbidden();
        stop.run_until_cancelled(self.keep_polling()).await;
        let shared = &self.agents.shared;
        shared.stopping.cancel();
        shared.tasks.close();
        let ended = tokio::time::timeout(END_TIMEOUT, shared.tasks.wait()).await;
        if ended.is_err() {
            debug!("some calls to legacy agents did not end in time and were abandoned");
        }
        self.agents.keep_only(&[]);
    }

    async fn keep_polling(&self) {
        tokio::time::sleep(self.warm_up).await;
        debug!("hosts unknown to the mesh count as legacy servers from now on");
        let mut tick = tokio::time::interval(CHECK_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let named = self.named_in_profiles();
            self.agents.keep_only(&named);
            for _ in 0..CHECKS_PER_LISTING {
                tick.tick().await;
                for agent in &named {
                    let is_due = self.agents.connection(agent).start_poll(Instant::now());
                    if is_due {
                        let agents = self.agents.clone();
                        let agent = agent.clone();
                        let polling = async move { poll(&agents, &agent).await };
                        self.agents.shared.tasks.spawn(polling);
                    }
                }
            }
        }
    }

    /// Returns the agents that the profiles name, without duplicates.
    fn named_in_profiles(&self) -> Vec<LegacyAgent> {
        let view = self.feed.view();
        let mut named: Vec<LegacyAgent> = Vec::new();
        for settings in &self.settings {
            let settings = Arc::clone(&settings.borrow());
            let Some(backend) = settings.backend("inifile") else {
                continue;
            };
            for profile in backend.profiles.iter() {
                let mode = profile.query_mode.unwrap_or(backend.query_mode);
                for host in legacy_hosts(profile, mode, &backend.legacy_agents, &view, self.warm_up)
                {
                    if !named.contains(&host.agent) {
                        named.push(host.agent);
                    }
                }
            }
        }
        named
    }

    /// The agent of this host is setuid. The packaged unit forbids setuid programs, and an example
    /// drop-in allows them.
    fn warn_if_setuid_is_forbidden(&self) {
        let asks_local = |settings: &Settings| {
            settings.backend("inifile").is_some_and(|backend| {
                backend
                    .profiles
                    .iter()
                    .map(|profile| profile.query_mode.unwrap_or(backend.query_mode))
                    .any(|mode| mode == AgentQueryMode::Local)
            })
        };
        let is_wanted = self
            .settings
            .iter()
            .any(|settings| asks_local(&settings.borrow()));
        if is_wanted && nix::sys::prctl::get_no_new_privs() == Ok(true) {
            warn!(
                "agent-query-mode is LOCAL, but the agent of this host is setuid and this process \
                 can't start such a program (NoNewPrivileges); see the example \
                 x2gobroker-daemon-local-agent.conf"
            );
        }
    }
}

/// Updates what is known about one agent. Errors are already logged.
async fn poll(agents: &LegacyAgents, agent: &LegacyAgent) {
    let Ok(output) = agents.call(agent, Call::CheckLoad, LIST_TIMEOUT).await else {
        return;
    };
    let connection = agents.connection(agent);
    match answer::check_load(&output) {
        Some(load) => connection.state().figures.set_load(load, Instant::now()),
        None => debug!(%agent, "can't parse the load reported by a legacy agent"),
    }
    let known_user = connection.state().known_user.clone();
    if let Some(user) = known_user {
        count_sessions(agents, agent, &user).await;
    }
}

/// How often this task checks which agents to poll. Those that have not answered are polled again soon.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The profiles are read for new agents as often as each agent is polled.
const CHECKS_PER_LISTING: u32 = 10;

/// Time to remove keys. The rest of a broker's shutdown timeout is for other tasks.
const END_TIMEOUT: Duration = Duration::from_millis(1800);
