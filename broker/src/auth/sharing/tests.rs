//! Tests of replicas that follow each other over the mesh.

use std::sync::Arc;
use std::time::Duration;

use pki::{ChannelLimits, Expect, IdentityPublisher, ListenerLimits, MeshListener, Role};
use proto::v1::replica_client::ReplicaClient;
use proto::v1::{self, FollowLoginsRequest, FollowSpentRequest, SpentAuthId, SpentAuthIds};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::transport::Channel;

use super::messages::authids_in;
use super::{UsedAuthIdServer, follow};
use crate::auth::Authenticator;
use crate::auth::WhyDenied;
use crate::auth::failures::{Failures, LoginNews};
use crate::auth::guard::FailureCounts as _;
use crate::auth::tabs::TabLogin;
use crate::auth::testing::Farm;
use crate::auth::tests::{Client, open};
use crate::auth::used_authids::Used;

fn used(n: u8) -> Used {
    let issued = crate::auth::testing::START * 1000;
    Used {
        issued,
        nonce: [n; 12],
        forget: issued + 1_000_000,
    }
}

/// A replica that others can follow.
struct Leader {
    authenticator: Authenticator,
    address: std::net::SocketAddr,
    stop: CancellationToken,
    _serving: JoinSet<()>,
}

impl Leader {
    fn start(farm: &Farm) -> Self {
        let (_, identity) = IdentityPublisher::new(farm.member(Role::Broker, "broker1"));
        let authenticator = farm.replica("broker1");
        let address = "127.0.0.1:0".parse().unwrap();
        let listener = MeshListener::bind(address, identity, ListenerLimits::default()).unwrap();
        let address = listener.local_addr();
        let stop = CancellationToken::new();
        let service =
            UsedAuthIdServer::into_server(Arc::clone(authenticator.shared()), stop.clone());
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let server = pki::mesh_server(ChannelLimits::default()).add_service(service);
            server
                .serve_with_incoming(listener.incoming())
                .await
                .unwrap();
        });
        Self {
            authenticator,
            address,
            stop,
            _serving: serving,
        }
    }

    /// Connects as a new member.
    fn channel(&self, farm: &Farm, role: Role, node: &str) -> Channel {
        let (_, identity) = IdentityPublisher::new(farm.member(role, node));
        let expect = Expect::AnyOf(&[Role::Broker]);
        let limits = ChannelLimits::default();
        pki::mesh_channel(self.address, expect, identity, limits)
    }

    fn client(&self, farm: &Farm, role: Role, node: &str) -> ReplicaClient<Channel> {
        ReplicaClient::new(self.channel(farm, role, node))
    }
}

#[tokio::test]
async fn follower_receives_old_authids_at_once_and_new_ones_after_a_second() {
    let farm = Farm::new("office");
    let leader = Leader::start(&farm);
    let shared = leader.authenticator.shared();
    shared.used_authids().learn(used(1), shared.now());
    let mut client = leader.client(&farm, Role::Broker, "broker2");
    let mut stream = client
        .follow_spent(FollowSpentRequest {})
        .await
        .unwrap()
        .into_inner();
    let received: Vec<Used> = authids_in(stream.message().await.unwrap().unwrap()).collect();
    assert_eq!(received, [used(1)]);
    let began = tokio::time::Instant::now();
    shared.used.send((used(2), began)).unwrap();
    let received: Vec<Used> = authids_in(stream.message().await.unwrap().unwrap()).collect();
    assert_eq!(received, [used(2)]);
    let after = began.elapsed();
    assert!(after >= Duration::from_secs(1), "{after:?}");
}

#[tokio::test]
async fn follower_learns_of_earlier_and_later_screen_locks() {
    let farm = Farm::new("office");
    let (leader, other) = (Leader::start(&farm), farm.replica("broker2"));
    let tabs = &leader.authenticator.shared().tabs;
    let login = TabLogin {
        browser: 1,
        first: 0,
    };
    let session = proto::SessionId::parse("ann-50-1_stDMATE_dp24").unwrap();
    let tab = tabs.begin(login).show(&session, true).unwrap();
    let channel = leader.channel(&farm, Role::Broker, "broker3");
    let node = proto::NodeId::parse("broker1").unwrap();
    let mut following = JoinSet::new();
    let shared = Arc::clone(other.shared());
    following.spawn(follow::follow(node, channel, shared, leader.stop.clone()));
    for is_locked in [true, false, true] {
        let is_known = async {
            while other.shared().tabs.is_restricted(login) != is_locked {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), is_known)
            .await
            .unwrap();
        tab.set_locked(!is_locked);
    }
}

#[tokio::test]
async fn stopping_replica_sends_recent_authids_at_once() {
    let farm = Farm::new("office");
    let leader = Leader::start(&farm);
    let shared = leader.authenticator.shared();
    shared.used_authids().learn(used(1), shared.now());
    let mut client = leader.client(&farm, Role::Broker, "broker2");
    let asked = client.follow_spent(FollowSpentRequest {}).await;
    let mut stream = asked.unwrap().into_inner();
    assert_eq!(
        authids_in(stream.message().await.unwrap().unwrap()).count(),
        1
    );
    // Due in an hour, so only the stop can cause them to be sent.
    let at = tokio::time::Instant::now() + Duration::from_secs(3600);
    for n in 2..10 {
        shared.used.send((used(n), at)).unwrap();
    }
    leader.stop.cancel();
    let mut received = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        received.extend(authids_in(message));
    }
    let expected: Vec<Used> = (2..10).map(used).collect();
    assert_eq!(received, expected);
}

#[tokio::test]
async fn authid_used_at_one_replica_is_refused_at_another() {
    let farm = Farm::new("office");
    let leader = Leader::start(&farm);
    let other = farm.replica("broker2");
    let mut following = JoinSet::new();
    let node = proto::NodeId::parse("broker1").unwrap();
    let stop = CancellationToken::new();
    following.spawn(follow::follow(
        node,
        leader.channel(&farm, Role::Broker, "broker3"),
        Arc::clone(other.shared()),
        stop,
    ));
    let mut client = Client::new(open());
    client.ask(&leader.authenticator).await.unwrap();
    let first = client.authid.clone();
    client.ask(&leader.authenticator).await.unwrap();
    let replay = || client.try_with(&other, &first);
    let began = tokio::time::Instant::now();
    // `try_with` does not use up the AUTHID, so only the other replica's message can cause the
    // refusal.
    while replay().await != Some(WhyDenied::AuthIdUsed) {
        assert!(began.elapsed() < Duration::from_secs(20), "never heard of");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    client.ask(&other).await.unwrap();
}

#[tokio::test]
async fn wrong_and_right_passwords_count_at_other_replicas() {
    let farm = Farm::new("office");
    let leader = Leader::start(&farm);
    let other = farm.replica("broker2");
    let mut following = JoinSet::new();
    following.spawn(follow::follow(
        proto::NodeId::parse("broker1").unwrap(),
        leader.channel(&farm, Role::Broker, "broker2"),
        Arc::clone(other.shared()),
        CancellationToken::new(),
    ));
    let alice = proto::BrokerUser::parse("alice").unwrap();
    let desk = "10.77.0.20".parse().unwrap();
    let limits = open().failures;
    let counts = |wanted: bool| {
        let (other, alice) = (Arc::clone(other.shared()), alice.clone());
        async move {
            let began = tokio::time::Instant::now();
            loop {
                let now = other.now();
                let checked = other.failures().check(&limits, &alice, desk, now);
                if checked.is_err() == wanted {
                    return;
                }
                assert!(began.elapsed() < Duration::from_secs(20), "never heard of");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    let guess = async |answer: Result<(), WhyDenied>| {
        let asked = async { answer };
        let checks = &leader.authenticator.parts.checks;
        let counted = checks.counted(limits, &alice, desk, None, asked);
        let _ = counted.await;
        farm.hand.advance(Duration::from_secs(61));
    };
    // Repeats the failure, because logins from before the stream opened are not sent.
    let received = async {
        loop {
            guess(Err(WhyDenied::Password)).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        () = received => {}
        () = counts(true) => {}
    }
    guess(Ok(())).await;
    counts(false).await;
}

#[tokio::test]
async fn wrong_passwords_at_a_gateway_count_at_all_members() {
    let farm = Farm::new("office");
    let leader = Leader::start(&farm);
    let mut gateway = leader.client(&farm, Role::Gateway, "broker1");
    let mut other_gateway = gateway.clone();
    let asked = other_gateway.follow_logins(FollowLoginsRequest {});
    let mut followed = asked.await.unwrap().into_inner();
    let failures = Failures::of_farm(&farm.member(Role::Gateway, "broker1"));
    let (alice, desk) = (proto::BrokerUser::parse("alice").unwrap(), [10, 77, 0, 20]);
    let limits = open().failures;
    let is_delayed = || {
        let replica = leader.authenticator.shared();
        let now = replica.now();
        let checked = replica.failures().check(&limits, &alice, desk.into(), now);
        checked.is_err()
    };
    for _ in 0..=limits.free {
        assert!(!is_delayed());
        let news = LoginNews::Failed(failures.keys(&alice, desk.into()));
        gateway
            .report_logins(v1::LoginNews::from(news))
            .await
            .unwrap();
        let heard = followed.message().await.unwrap().unwrap();
        assert!(heard.failed.is_some());
    }
    let success = LoginNews::LetIn(failures.keys(&alice, desk.into()).user_at);
    gateway
        .report_logins(v1::LoginNews::from(success))
        .await
        .unwrap();
    assert!(is_delayed());
}

#[tokio::test]
async fn only_replicas_may_follow() {
    let farm = Farm::new("office");
    let leader = Leader::start(&farm);
    for role in [Role::Agent, Role::Operator] {
        let mut client = leader.client(&farm, role, "s1");
        let spent = client.follow_spent(FollowSpentRequest {}).await.err();
        let logins = client.follow_logins(FollowLoginsRequest {}).await.err();
        let news = v1::LoginNews::default();
        let reported = client.report_logins(news).await.err();
        for refused in [spent, logins, reported] {
            assert_eq!(refused.unwrap().code(), Code::PermissionDenied, "{role}");
        }
    }
}

#[test]
fn malformed_and_implausible_authids_are_ignored() {
    let of_length = |n_bytes| SpentAuthId {
        issued: 1,
        nonce: vec![7; n_bytes],
        forget: 2,
    };
    let message = SpentAuthIds {
        spent: [0, 11, 12, 13].map(of_length).to_vec(),
        ..SpentAuthIds::default()
    };
    assert_eq!(authids_in(message).count(), 1);
    let mut used_authids = crate::auth::used_authids::UsedAuthIds::default();
    let now = used(0).issued;
    for odd in [
        Used {
            issued: now + 10_000_000,
            ..used(1)
        },
        Used {
            forget: now - 1,
            ..used(1)
        },
    ] {
        used_authids.learn(odd, now);
    }
    assert_eq!(used_authids.all(), []);
    used_authids.learn(used(1), now);
    used_authids.learn(used(1), now);
    assert_eq!(used_authids.all(), [used(1)]);
}
