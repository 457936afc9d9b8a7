//! Tests of the rules that a running agent takes from its own file, and from what root on the brokers has signed.

use std::collections::BTreeMap;
use std::time::Duration;

use pki::Role;
use proto::policy::{Limits, Policy, SignedPolicy, StaffGroups};
use proto::{
    AtDeadline, Deadline, Drain, DrainCall, DrainOrder, PlannedDrain, Readiness, SessionProfileId,
    v1,
};
use runtime::{Clock, milliseconds};
use tests::config::AgentConfig;
use tests::site::{LoopbackSite, Server};
use tests::wait::{Progress, TIMEOUT, now, wait_until};

use crate::proofs::{proof, start_strict};
use crate::{admit, start, start_with, stop};

const HOUR: Duration = Duration::from_hours(1);

/// Returns a policy of this age with an idle limit for the profile `farm`, and `daemon` as the help desk.
fn policy(broker: &str, age: Duration, idle_hours: u32) -> Policy {
    let mut policy = Policy {
        broker: broker.to_owned(),
        issued: milliseconds(Clock::system().since_epoch().saturating_sub(age)),
        groups: Some(StaffGroups {
            operators: String::new(),
            help_desk: "daemon".to_owned(),
        }),
        ..Policy::default()
    };
    let farm = SessionProfileId::parse("farm").unwrap();
    policy.set_limits(&[(farm, Limits::new(Some(idle_hours * HOUR), None))].into());
    policy
}

fn signed(site: &LoopbackSite, role: Role, signer: &str, policy: &Policy) -> SignedPolicy {
    let identity = site.identity(role.as_str(), signer).borrow().clone();
    identity.sign_policy(policy).unwrap()
}

/// Delivers a policy as a daemon does. Returns why it is refused.
async fn deliver(server: &Server, policy: SignedPolicy) -> Result<(), String> {
    let request = v1::SetPolicyRequest {
        policy: Some(policy),
    };
    let answer = server.client(Role::Broker).set_policy(request).await;
    answer.map(drop).map_err(|it| it.message().to_owned())
}

async fn deliver_new(server: &Server, broker: &str, idle_hours: u32) {
    let policy = policy(broker, Duration::ZERO, idle_hours);
    let signed = signed(&server.site, Role::Auth, broker, &policy);
    deliver(server, signed).await.unwrap();
}

async fn status(server: &Server) -> v1::StatusResponse {
    let mut operator = server.client(Role::Operator);
    let answer = operator.status(v1::StatusRequest {}).await;
    answer.unwrap().into_inner()
}

/// Waits until the rules or the problems contain this text, and returns both.
async fn wait_for_status(server: &Server, text: &str) -> String {
    let begun = now();
    loop {
        let events = server.client(Role::Broker).watch(v1::WatchRequest {}).await;
        let first = events.unwrap().into_inner().message().await.unwrap();
        let status = format!(
            "{:?}",
            (first.unwrap().problems, status(server).await.rules)
        );
        if status.contains(text) {
            return status;
        }
        assert!(begun.elapsed() < TIMEOUT, "no {text:?} in {status}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn restart(server: &mut Server, config: &AgentConfig) {
    stop(server);
    (server.agent, server.mesh) = server.site.start_agent("s1", config);
    server.wait_for(|state| state.load.is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn daemon_can_neither_make_a_policy_nor_bring_an_old_one_back() {
    let mut server = start().await;
    let site = server.site.clone();
    let by_root = |policy: &Policy| signed(&site, Role::Auth, "b1", policy);
    let outdated = by_root(&policy("b1", 4 * HOUR, 1));
    let refusal = deliver(&server, outdated).await.unwrap_err();
    assert!(refusal.contains("differs by hours"), "{refusal}");

    let earlier = by_root(&policy("b1", HOUR, 1));
    deliver(&server, earlier.clone()).await.unwrap();
    deliver_new(&server, "b1", 8).await;
    let rules = [
        "help desk: daemon",
        "idle limit: 8h for profile farm, set by the brokers",
        "suspended limit: none",
    ];
    assert_eq!(status(&server).await.rules, rules);

    let short = policy("b1", Duration::ZERO, 1);
    let of_daemon = signed(&site, Role::Broker, "b1", &short);
    let changed = SignedPolicy {
        policy: of_daemon.policy.clone(),
        ..earlier.clone()
    };
    let other_farm = LoopbackSite::create();
    let rows = [
        (of_daemon, "not signed by root"),
        (changed, "not signed by root"),
        (signed(&site, Role::Agent, "b1", &short), "not signed by"),
        (signed(&site, Role::Auth, "b2", &short), "not signed by"),
        (signed(&other_farm, Role::Auth, "b1", &short), "not signed"),
        (SignedPolicy::default(), "not signed by root"),
        (earlier, "has a newer policy"),
    ];
    for has_restarted in [false, true] {
        if has_restarted {
            restart(&mut server, &site.agent("s1", &[])).await;
        }
        for (policy, expected) in rows.clone() {
            let refusal = deliver(&server, policy).await.unwrap_err();
            assert!(refusal.contains(expected), "{refusal}");
        }
        assert_eq!(status(&server).await.rules, rules);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn longer_limit_of_a_silent_broker_prevails_and_is_reported() {
    let server = start().await;
    deliver_new(&server, "b2", 8).await;
    deliver_new(&server, "b1", 1).await;
    let status = wait_for_status(&server, "still decide here").await;
    assert!(status.contains("idle limit: 8h for profile"), "{status}");
    assert!(status.contains("from b1, b2 still"), "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_takes_the_help_desk_of_the_brokers_unless_its_file_says_otherwise() {
    let server = start_strict(|config| config).await;
    let may_write = async |user: &str| {
        let request = v1::ActForOperatorRequest {
            node: "s1".to_owned(),
            user: "alice".to_owned(),
            proof: proof(&server.site, Role::Auth, user, 10),
            act: Some(v1::act_for_operator_request::Act::Message("Hi".to_owned())),
        };
        let answer = server.client(Role::Broker).act_for_operator(request).await;
        !answer.is_err_and(|status| status.code() == tonic::Code::PermissionDenied)
    };
    assert!(!may_write("daemon").await);
    deliver_new(&server, "b1", 1).await;
    assert!(may_write("daemon").await && !may_write("bin").await);

    let config = server.site.agent("s1", &[]);
    let config = config.set("require_login_proof", true);
    for (group, limit, expected) in [("bin", "2h", [false, true]), ("", "3h", [false, false])] {
        let config = config.clone().set("idle_session_limit", limit);
        server
            .site
            .write("s1.toml", &config.set("help_desk", group));
        wait_for_status(&server, &format!("{limit} for all profiles")).await;
        let found = [may_write("daemon").await, may_write("bin").await];
        assert_eq!(found, expected, "{group:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_file_takes_effect_and_a_wrong_one_changes_nothing() {
    let site = LoopbackSite::create();
    let config = site.agent("s1", &[]);
    let server = start_with(&site, &config).await;
    let changed = config
        .set("max_sessions", 1)
        .set("labels", BTreeMap::from([("rack", "b")]))
        .set("suspended_session_limit", "14d");
    site.write("s1.toml", &changed);
    wait_for_status(&server, "14d for all profiles, set by this server").await;
    let mut broker = server.client(Role::Broker);
    broker.admit(admit("alice")).await.unwrap();
    server.wait_for(|it| it.readiness == Readiness::Full).await;

    for wrong in [
        format!("max_sessions = 5\n{changed}"),
        changed
            .clone()
            .set("idle_session_limit", "soon")
            .to_string(),
    ] {
        site.write("s1.toml", &wrong);
        let status = wait_for_status(&server, "keeps its previous settings").await;
        assert!(status.contains("14d for all profiles"), "{status}");

        site.write("s1.toml", &changed.clone().set("capacity_mhz", 999));
        server.agent.signal("HUP").unwrap();
        let status = wait_for_status(&server, "needs a restart").await;
        assert!(status.contains("capacity_mhz") && !status.contains("previous settings"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planned_drain_outlasts_other_drains_and_restarts_and_ends_by_itself() {
    let mut server = start().await;
    let config = server.site.agent("s1", &[]);
    let order = async |server: &Server, order: DrainOrder| {
        let mut operator = server.client(Role::Operator);
        let answer = match order.into_call(None) {
            DrainCall::Set(request) => operator.set_drain(request).await,
            DrainCall::Plan(request) => operator.plan_drain(request).await,
        };
        let state = answer.unwrap().into_inner().state.unwrap();
        proto::NodeState::try_from(state).unwrap()
    };
    let plan = |ahead: Duration, length: Duration| {
        let from = (Clock::system().since_epoch() + ahead).as_secs();
        let drain = Drain {
            until: Some(from + length.as_secs()),
            ..Drain::new("disks")
        };
        DrainOrder::Plan(PlannedDrain { from, drain })
    };
    let far = order(&server, plan(25 * HOUR, HOUR)).await;
    assert!(far.readiness.is_ready() && !far.closes_soon);
    order(&server, DrainOrder::Start(Drain::new("night"))).await;
    order(&server, DrainOrder::End).await;
    restart(&mut server, &config).await;
    let is_as_before = |it: &proto::NodeState| it.readiness.is_ready() && it.planned == far.planned;
    server.wait_for(is_as_before).await;
    assert!(order(&server, plan(23 * HOUR, HOUR)).await.closes_soon);

    let is_drained = |it: &proto::NodeState| matches!(it.readiness, Readiness::Draining(_));
    order(&server, plan(Duration::from_secs(2), HOUR)).await;
    server.wait_for(is_drained).await;
    assert!(is_drained(&order(&server, DrainOrder::End).await));
    restart(&mut server, &config).await;
    server.wait_for(is_drained).await;

    order(&server, plan(Duration::ZERO, Duration::from_secs(5))).await;
    let is_over = |it: &proto::NodeState| it.readiness.is_ready() && it.planned.is_none();
    server.wait_for(is_over).await;

    // The released version would read only the deadline.
    let at = Clock::system().since_epoch().as_secs() + 5;
    let action = AtDeadline::Terminate;
    let drain = Drain {
        deadline: Some(Deadline { at, action }),
        until: Some(at + 1),
        ..Drain::default()
    };
    order(&server, DrainOrder::Start(drain)).await;
    let file = server.site.path("s1-state/drain");
    assert!(file.exists());
    wait_until(|| Progress::when(!file.exists(), String::new));
}
