//! Two brokers, right after one has started or while one is slow.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gossip::Member;
use pki::{FarmName, Issuance, PeerIdentity, Role, Subject};
use proto::SessionProfileId;
use runtime::{Clock, UnixTime};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::{ServiceBuilder, ServiceExt as _};

use super::service::PeerService;
use super::{COMPETE_TIMEOUT, PeerStatus, Peers, SILENT_TIMEOUT};
use crate::farm::network::{Endpoint, Network, Transport};
use crate::farm::view::feed::Feed;
use crate::farm::view::testing::{member, node, user};
use crate::placement::CapacityBounds;
use crate::telemetry::history::History;

/// Leads from the broker `from` to the other one.
#[derive(Debug)]
struct Link {
    from: &'static str,
    to: OnceLock<Peers>,
    /// How long each call takes.
    delay: OnceLock<Duration>,
}

impl Network for Link {
    fn to_replica(&self, replica: &Endpoint) -> Transport {
        let time = UnixTime::since_unix_epoch(Duration::ZERO);
        let caller = PeerIdentity {
            subject: Subject {
                farm: FarmName::parse("test").unwrap(),
                role: Role::Broker,
                node: node(self.from),
            },
            serial: String::new(),
            not_before: time,
            not_after: time,
            issuance: Issuance::default(),
            address: replica.address,
        };
        let identify = move |mut request: http::Request<Body>| {
            request.extensions_mut().insert(caller.clone());
            request
        };
        let server = PeerService::server(self.to.get().unwrap().clone(), CancellationToken::new());
        let delay = self.delay.get().copied().unwrap_or_default();
        let service = ServiceBuilder::new()
            .then(move |answer| sleep(delay).map(|()| answer))
            .map_request(identify)
            .service(server);
        Transport::new(service.map_err(|never| match never {}))
    }

    fn to_agent(&self, _: &Endpoint) -> Transport {
        unreachable!("there are no servers")
    }

    fn to_agent_through(&self, agent: &Endpoint, _: &Endpoint) -> Transport {
        self.to_agent(agent)
    }

    fn probe(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<()>> {
        unreachable!("there are no servers")
    }
}

/// Gossip has just listed `other`, and does not call it live yet.
fn broker(name: &'static str, other: Option<&str>) -> (Peers, Arc<Link>) {
    let listed = other.map(|name| Member {
        role: Role::Broker,
        ..Member::clone(&member(name, false))
    });
    let (_, members) = watch::channel(Arc::new(listed.into_iter().map(Arc::new).collect()));
    let link = Arc::new(Link {
        from: name,
        to: OnceLock::new(),
        delay: OnceLock::new(),
    });
    let history = History::new(Clock::system());
    let (_, feed) = Feed::new(
        members.clone(),
        Arc::<Link>::clone(&link),
        CapacityBounds::default(),
        history,
        crate::telemetry::audit::Audit::off(),
    );
    (Peers::new(node(name), feed, members), link)
}

#[tokio::test(start_paused = true)]
async fn later_login_counts_the_earlier_one_if_either_broker_knows_the_other() {
    let cad = SessionProfileId::parse("cad").unwrap();
    for known in [[Some("a"), Some("b")], [Some("a"), None], [None, Some("b")]] {
        // With equal tickets, the name "a" would go first.
        let (first, from_first) = broker("b", known[0]);
        let (second, from_second) = broker("a", known[1]);
        from_first.to.set(second.clone()).unwrap();
        from_second.to.set(first.clone()).unwrap();
        let (_open, ahead_of_ann) = first.claim(&user("ann"), &cad, None).await;
        let (_, ahead_of_ben) = second.claim(&user("ben"), &cad, None).await;
        assert_eq!(
            [ahead_of_ann.claims.len(), ahead_of_ben.claims.len()],
            [0, 1],
            "{known:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn first_comparison_includes_a_broker_that_gossip_has_only_listed() {
    let (new, link) = broker("a", Some("b"));
    link.to.set(broker("b", None).0).unwrap();
    new.compare_with_all().await;
    assert_eq!(new.status(), Some(PeerStatus::WithoutServers));
}

/// Returns a broker whose first comparison has timed out, and the other one, which gossip hears.
async fn broker_with_slow_peer(delay: Duration) -> (Peers, Peers) {
    let (mut asking, link) = broker("a", None);
    let heard = Member {
        role: Role::Broker,
        ..Member::clone(&member("b", true))
    };
    asking.members = watch::channel(Arc::new([Arc::new(heard)].into_iter().collect())).1;
    let slow = broker("b", None).0;
    link.to.set(slow.clone()).unwrap();
    link.delay.set(delay).unwrap();
    asking.compare_with_all().await;
    assert_eq!(asking.status(), Some(PeerStatus::Silent));
    (asking, slow)
}

#[tokio::test(start_paused = true)]
async fn login_near_a_limit_waits_for_a_busy_broker_that_has_missed_a_comparison() {
    let cad = SessionProfileId::parse("cad").unwrap();
    let (asking, busy) = broker_with_slow_peer(Duration::from_secs(3)).await;
    let (_open, _) = busy.claim(&user("ann"), &cad, None).await;
    let (_, ahead) = asking.claim(&user("ben"), &cad, None).await;
    assert_eq!(ahead.claims.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn broker_that_stays_silent_delays_only_the_first_logins() {
    let cad = SessionProfileId::parse("cad").unwrap();
    let begun = Instant::now();
    let (asking, _) = broker_with_slow_peer(Duration::from_secs(3600)).await;
    for ends_after in [COMPETE_TIMEOUT, COMPETE_TIMEOUT + SILENT_TIMEOUT] {
        asking.claim(&user("ben"), &cad, None).await;
        assert_eq!(begun.elapsed(), ends_after);
    }
}
