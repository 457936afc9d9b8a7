//! Decides whether a replica steps aside, so that clients use their next address.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use logins::pam_stack::{is_known_factor, weaker_factors};
use pki::IdentityWatch;
use proto::{Code, NodeId, PamFactor, Problem, Readiness};
use runtime::network::is_own_address;
use runtime::{Board, Clock};
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::auth::pam::Pam;
use crate::farm::peers::{PeerStatus, Peers};
use crate::farm::remembered::REMEMBERED_FOR;
use crate::farm::view::feed::FeedHandle;
use crate::farm::view::{FarmView, NodeView};
use crate::live_config::SettingsWatch;
use crate::process::Phase;

/// What the decision needs.
pub(super) struct CutOff {
    pub(super) feed: FeedHandle,
    pub(super) peers: Peers,
    /// The settings of all brokers.
    pub(super) settings: Vec<SettingsWatch>,
    pub(super) board: Board,
    pub(super) identity: IdentityWatch,
    pub(super) clock: Clock,
    pub(super) pam: Pam,
    /// Until when the farm counts as having other replicas. Gossip forgets them after some minutes.
    pub(super) has_peers_until: Instant,
}

impl CutOff {
    /// Returns the phase in which the replica has to be now.
    pub(super) fn phase(&mut self) -> Phase {
        let status = self.peers.status();
        let now = Instant::now();
        if status.is_some() {
            self.has_peers_until = now + REMEMBERED_FOR;
        }
        let others = status.or((now < self.has_peers_until).then_some(PeerStatus::Silent));
        let view = self.feed.view();
        if self.has_expired() {
            Phase::Expired
        } else if is_cut_off(&view, others, || self.has_hosts_outside(&view)) {
            Phase::CutOff
        } else if self.stronger_broker().is_some() {
            Phase::WithoutFactor
        } else {
            Phase::Ready
        }
    }

    /// Returns a serving broker that asks for all second factors of this one, and for more.
    fn stronger_broker(&self) -> Option<NodeId> {
        if !uses_pam(&self.settings) {
            return None;
        }
        let own = self.peers.own_logins().factors.clone();
        let mut serving = self.peers.serving().into_iter();
        serving.find_map(|(node, theirs)| is_weaker(&own, &theirs).then_some(node))
    }

    fn has_expired(&self) -> bool {
        // Problems with the certificates of other hosts name no file.
        let is_of_authservice = |problem: &Problem| {
            problem.code == Code::CertificateExpired && !problem.file.is_empty()
        };
        self.identity.borrow().not_after() < self.clock.now()
            || self.board.watch().borrow().iter().any(is_of_authservice)
    }

    /// Reports that this replica waits for its first contact with the farm.
    pub(super) fn report_lone_start(&self) {
        let text = "this new broker refuses clients until another member of the farm has answered";
        let remedy = "check its network and its firewall; if it is the only broker, revoke the others, and remove them from [mesh] seeds";
        let problem = Problem::new(Code::ReplicaCutOff, text).with_remedy(remedy);
        self.board.report("cut off", vec![problem]);
    }

    /// Keeps the phase current. Never returns.
    pub(super) async fn watch(self, phase: watch::Sender<Phase>, round: Duration) {
        let (result, checks_logins) = watch::channel(false);
        let (pam, settings, peers) = (self.pam.clone(), self.settings.clone(), self.peers.clone());
        let probing = async {
            loop {
                result.send_replace(probe_logins(&pam, &settings, &peers).await);
                sleep(PROBE_INTERVAL).await;
            }
        };
        tokio::join!(probing, self.decide(phase, checks_logins, round));
    }

    async fn decide(
        mut self,
        phase: watch::Sender<Phase>,
        checks_logins: watch::Receiver<bool>,
        round: Duration,
    ) {
        let mut ready_at = Instant::now();
        loop {
            let mut next = self.phase();
            let serves_logins = next == Phase::Ready && *checks_logins.borrow();
            // The others hear this before this replica steps aside, so two never rely on each other.
            self.peers.own_logins().are_served = serves_logins;
            if next == Phase::Ready && !serves_logins && self.has_substitute() {
                next = Phase::WithoutLogins;
            }
            if next == Phase::Ready {
                ready_at = Instant::now();
            }
            if matches!(next, Phase::Ready | Phase::Expired | Phase::WithoutFactor)
                || ready_at.elapsed() >= PATIENCE
            {
                phase.send_if_modified(|last| std::mem::replace(last, next) != next);
            }
            let problems = Vec::from_iter(problem(*phase.borrow()));
            self.board.report("cut off", problems);
            sleep(round).await;
        }
    }

    fn has_substitute(&self) -> bool {
        self.peers.status().is_some_and(PeerStatus::serves_logins)
    }

    /// Returns whether a profile has hosts without an agent of the mesh.
    fn has_hosts_outside(&self, view: &FarmView) -> bool {
        self.settings.iter().any(|settings| {
            let profiles = settings.borrow().profiles().cloned();
            let mut profiles = profiles.iter().flat_map(|all| all.iter());
            profiles.any(|profile| !view.unknown_hosts(profile).is_empty())
        })
    }
}

/// Returns whether this replica can check logins, and notes how it asks for second factors. No client's password has a part in that.
pub(super) async fn probe_logins(pam: &Pam, settings: &[SettingsWatch], peers: &Peers) -> bool {
    if !uses_pam(settings) {
        peers.own_logins().factors.clear();
        return true;
    }
    let Some((checks_logins, policy)) = pam.probe().await else {
        return false;
    };
    let mut own = peers.own_logins();
    own.factors = policy.factors;
    own.code_separator = policy.code_separator.chars().next();
    checks_logins
}

fn uses_pam(settings: &[SettingsWatch]) -> bool {
    settings.iter().any(|settings| settings.borrow().uses_pam())
}

/// If each of two brokers lacks something, neither is weaker.
fn is_weaker(own: &[PamFactor], theirs: &[PamFactor]) -> bool {
    weaker_factors(own, theirs).into_iter().any(is_known_factor)
        && weaker_factors(theirs, own).is_empty()
}

/// Returns whether a seed is not this replica. A name that does not resolve is probably another host's.
pub(super) async fn names_other_broker(seeds: &[String], node: &NodeId, own: SocketAddr) -> bool {
    let is_own = |address: SocketAddr| {
        address == own || (address.port() == own.port() && is_own_address(address.ip()))
    };
    let own_name = format!("{node}:");
    for seed in seeds.iter().filter(|seed| !seed.starts_with(&own_name)) {
        let found = timeout(LOOKUP_TIMEOUT, lookup_host(seed)).await;
        if !found.is_ok_and(|found| found.is_ok_and(|mut addresses| addresses.all(is_own))) {
            return true;
        }
    }
    false
}

/// `others` is the best status of the other replicas; None if there are none.
fn is_cut_off(
    view: &FarmView,
    others: Option<PeerStatus>,
    has_hosts_outside: impl FnOnce() -> bool,
) -> bool {
    if view.nodes().next().is_none() || view.reaches_any() {
        return false;
    }
    match others {
        Some(PeerStatus::WithServers | PeerStatus::Serving) => true,
        // The others may be down. So this replica stays if its network works, or if it may still be of use.
        Some(PeerStatus::Silent) => {
            let has_stopped = |server: &Arc<NodeView>| server.state.readiness == Readiness::Leaving;
            !view.nodes().all(has_stopped)
                && !view.nodes().any(|server| host_answers(server))
                && !has_hosts_outside()
        }
        Some(PeerStatus::WithoutServers | PeerStatus::ServingWithoutServers) | None => false,
    }
}

fn host_answers(server: &NodeView) -> bool {
    let unreachable = server.reachability.unreachable();
    unreachable.is_some_and(|failure| failure.why.code.host_answered())
}

fn problem(phase: Phase) -> Option<Problem> {
    let (code, cause) = match phase {
        Phase::CutOff => (Code::ReplicaCutOff, "reaches no X2Go server"),
        Phase::Expired => (Code::CertificateExpired, "has an expired certificate"),
        Phase::WithoutLogins => (Code::ReplicaWithoutLogins, "can't check logins"),
        Phase::WithoutFactor => (
            Code::ReplicaWithoutLogins,
            "lacks a second factor that another broker asks for",
        ),
        Phase::Starting | Phase::Ready | Phase::Stopping => return None,
    };
    let problem = Problem::new(
        code,
        format!("this broker {cause}, so it refuses clients, and they use another one"),
    );
    Some(match phase {
        Phase::WithoutFactor => problem.with_remedy(Code::FactorMissing.remedy()),
        _ => problem,
    })
}

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Longer than the replicas need to reconnect to an agent that was restarted, and to hear that another one fails, too.
const PATIENCE: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use gossip::Members;
    use tokio::time::Instant;

    use super::{PamFactor, PeerStatus, is_cut_off, is_weaker};
    use crate::farm::view::FarmView;
    use crate::farm::view::testing::{member, view_after};

    #[test]
    fn broker_steps_aside_only_for_a_strictly_stronger_one() {
        // A star exempts some users from the factor.
        let factors = |words: &str| {
            Vec::from_iter(words.split_whitespace().map(|word| PamFactor {
                module: format!("pam_{}", word.trim_end_matches('*')),
                exemptions: Vec::from_iter(word.ends_with('*').then_some(1)),
                ..PamFactor::default()
            }))
        };
        for (own, theirs, expected) in [
            ("", "", false),
            ("", "oath", true),
            ("oath*", "oath", true),
            ("oath", "oath duo", true),
            ("oath", "oath", false),
            ("oath", "duo", false),
            ("oath* duo", "oath duo*", false),
            ("", "unknown", false),
        ] {
            let (own, theirs) = (factors(own), factors(theirs));
            assert_eq!(is_weaker(&own, &theirs), expected, "{own:?} {theirs:?}");
            assert!(!is_weaker(&theirs, &own));
        }
    }

    #[test]
    fn replica_without_servers_steps_aside_only_if_another_may_do_better() {
        let view = |is_live| {
            let gossip = [true, is_live].map(|live| Members::from_iter([member("s1", live)]));
            view_after(&gossip, vec![("s1", vec![])], Instant::now())
        };
        for (others, has_hosts_outside, expected) in [
            (Some(PeerStatus::WithServers), true, true),
            (Some(PeerStatus::Silent), false, true),
            (Some(PeerStatus::Silent), true, false),
            (Some(PeerStatus::WithoutServers), false, false),
            (None, false, false),
        ] {
            let decide = |view| is_cut_off(&view, others, || has_hosts_outside);
            assert_eq!(decide(view(false)), expected, "{others:?}");
            assert!(!decide(view(true)) && !decide(FarmView::default()));
        }
    }
}
