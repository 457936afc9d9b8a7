//! Tests of a running agent over the network. The agent's other integration tests are modules, to save links.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod desktops;
mod drained;
mod postgres;
mod program;
mod proofs;
mod rules;
mod session_database;
mod tunnels;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use pki::Role;
use proto::v1::watch_event::What;
use proto::{Drain, NodeState, Readiness, SessionRecord, v1};
use tests::config::AgentConfig;
use tests::site::{LoopbackSite, Server};
use tests::wait::TIMEOUT;
use tonic::{Code, Streaming};

/// Starts the agent of s1, and waits until it accepts new sessions.
async fn start() -> Server {
    let site = LoopbackSite::create();
    start_with(&site, &site.agent("s1", &[])).await
}

/// Like [`start`], with this configuration.
async fn start_with(site: &LoopbackSite, config: &AgentConfig) -> Server {
    let server = site.start_server("s1", config);
    let is_up = |state: &NodeState| state.readiness.is_ready() && state.load.is_some();
    server.wait_for(is_up).await;
    server
}

/// Stops the agent of a server.
fn stop(server: &mut Server) {
    server.agent.terminate().unwrap();
    assert!(server.agent.wait_exit().unwrap().success());
}

/// Returns the configuration of the agent of s1 with this script as its setuid program.
fn with_program(site: &LoopbackSite, script: &str) -> AgentConfig {
    let program = site.write("program", script);
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    site.agent("s1", &[]).set("agent_program", program)
}

fn admit(user: &str) -> v1::AdmitRequest {
    v1::AdmitRequest {
        call: 0,
        only_existing: false,
        target: None,
        node: "s1".to_owned(),
        user: user.to_owned(),
        profile: "farm".to_owned(),
        forced: false,
        proof: None,
        limited: false,
        only_new: false,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_can_reserve_and_resume() {
    use v1::admit_response::Verdict;
    let server = start().await;
    let mut broker = server.client(Role::Broker);

    for _ in 0..2 {
        let answer = broker.admit(admit("alice")).await.unwrap().into_inner();
        assert_eq!(answer.verdict, Some(Verdict::Admitted(v1::Admitted {})));
        let state = NodeState::try_from(answer.state.unwrap()).unwrap();
        assert_eq!(state.counts.reserved, 1);
    }

    let id = server.sessions.run("alice", 50).unwrap();
    server.sessions.suspend(&id).unwrap();
    server.wait_for(|state| state.counts.suspended == 1).await;
    let answer = broker.admit(admit("alice")).await.unwrap().into_inner();
    let Some(Verdict::Resume(resume)) = answer.verdict else {
        panic!("{answer:?}")
    };
    let record = SessionRecord::try_from(resume.sessions[0].clone()).unwrap();
    let line = record.line_for("10.0.0.1").to_string();
    let fields: Vec<&str> = line.split('|').collect();
    assert_eq!(fields[1..5], [&*id, "50", "10.0.0.1", "S"]);
    let cookie = "000000000000000000000000c00c1e32";
    assert_eq!(fields[6..10], [cookie, "10.77.0.20", "30150", "30151"]);
    assert_eq!(fields[13..], ["30152", "-1", "-1"]);

    let elsewhere = v1::AdmitRequest {
        node: "s2".to_owned(),
        ..admit("alice")
    };
    let answer = broker.admit(elsewhere).await.unwrap().into_inner();
    let reason = v1::refused::Reason::WrongNode.into();
    assert_eq!(
        answer.verdict,
        Some(Verdict::Refused(v1::Refused {
            reason,
            exact_reason: reason
        }))
    );

    for user in ["", "../etc", "a:b"] {
        let status = broker.admit(admit(user)).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{user:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_depends_on_the_role_in_the_certificate() {
    let mut server = start().await;
    let drain = || v1::SetDrainRequest {
        drain: true,
        reason: "disks".to_owned(),
        ..v1::SetDrainRequest::default()
    };
    let denied = Some(Code::PermissionDenied);

    let mut broker = server.client(Role::Broker);
    let code = |result: Result<_, tonic::Status>| result.err().map(|status| status.code());
    assert_eq!(code(broker.set_drain(drain()).await.map(drop)), denied);
    assert_eq!(
        code(broker.status(v1::StatusRequest {}).await.map(drop)),
        None
    );

    let mut operator = server.client(Role::Operator);
    assert_eq!(code(operator.admit(admit("alice")).await.map(drop)), denied);
    assert_eq!(code(operator.set_drain(drain()).await.map(drop)), None);

    let mut other = server.client(Role::Agent);
    assert_eq!(
        code(other.status(v1::StatusRequest {}).await.map(drop)),
        denied
    );
    assert_eq!(
        code(other.watch(v1::WatchRequest {}).await.map(drop)),
        denied
    );

    // During the drain, users can resume sessions but not start new ones.
    server.sessions.run("bob", 51).unwrap();
    server.wait_for(|state| state.counts.active == 1).await;
    for (user, expected) in [("alice", "Refused"), ("bob", "Resume")] {
        let verdict = broker
            .admit(admit(user))
            .await
            .unwrap()
            .into_inner()
            .verdict
            .unwrap();
        assert!(
            format!("{verdict:?}").starts_with(expected),
            "{user}: {verdict:?}"
        );
    }
    // The drain survives a restart.
    stop(&mut server);
    let config = server.site.agent("s1", &[]);
    (server.agent, server.mesh) = server.site.start_agent("s1", &config);
    let draining = Readiness::Draining(Drain {
        by: "b1".to_owned(),
        ..Drain::new("disks")
    });
    server.wait_for(|state| state.readiness == draining).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_sends_a_snapshot_and_then_each_change_within_250_ms() {
    let mut server = start().await;
    server.sessions.run("alice", 50).unwrap();
    server.wait_for(|state| state.counts.active == 1).await;
    let mut broker = server.client(Role::Broker);
    let mut events = broker
        .watch(v1::WatchRequest {})
        .await
        .unwrap()
        .into_inner();
    let event = events.message().await.unwrap().unwrap();
    let Some(What::Snapshot(snapshot)) = event.what else {
        panic!("{event:?}")
    };
    assert_eq!(snapshot.sessions.len(), 1);
    assert!(
        !format!("{snapshot:?}").contains("c00c1e"),
        "the Watch event contains a cookie"
    );

    let mut times = Vec::new();
    for n in 0..10 {
        let user = format!("user{n}");
        server.sessions.run(&user, 60 + n).unwrap();
        let waited_before = server.agent.time_without_cpu();
        let began = tokio::time::Instant::now();
        let changes = changed_sessions(&mut events).await;
        let took = began.elapsed();
        let waited = server.agent.time_without_cpu();
        times.push(took.saturating_sub(waited.saturating_sub(waited_before)));
        assert_eq!(changes.upserted[0].user, user);
    }
    let limit = Duration::from_millis(250);
    assert!(times.iter().all(|time| *time < limit), "{times:?}");

    server.agent.signal("INT").unwrap();
    let mut last = None;
    while let Ok(Some(event)) = events.message().await {
        last = event.state;
    }
    let last = NodeState::try_from(last.unwrap()).unwrap();
    assert_eq!(last.readiness, Readiness::Leaving);
    assert!(server.agent.wait_exit().unwrap().success());
    let late = server.agent.log_lines(&["did not end in time"]);
    assert!(late.is_empty(), "{late:?}");
}

/// Returns the next change of sessions. Events without one report the load.
async fn changed_sessions(events: &mut Streaming<v1::WatchEvent>) -> v1::Changes {
    loop {
        let event = events.message().await.unwrap().unwrap();
        if let Some(What::Changes(changes)) = event.what
            && !changes.upserted.is_empty()
        {
            return changes;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn number_of_watch_streams_is_limited() {
    let server = start().await;
    let mut broker = server.client(Role::Broker);
    let mut streams = Vec::new();
    for _ in 0..64 {
        streams.push(broker.watch(v1::WatchRequest {}).await.unwrap());
    }
    let status = broker.watch(v1::WatchRequest {}).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    drop(streams);
    let began = tokio::time::Instant::now();
    while broker.watch(v1::WatchRequest {}).await.is_err() {
        assert!(began.elapsed() < TIMEOUT, "no permit was released");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_is_not_ready_while_x2goserver_uses_another_session_database() {
    let site = LoopbackSite::create();
    let settings = site.write("sql", "backend=mysql\n");
    let config = site.agent("s1", &[]).set("x2gosql", &settings);
    let server = site.start_server("s1", &config);
    server.sessions.run("alice", 50).unwrap();
    let is_expected = |state: &NodeState| match &state.readiness {
        Readiness::NotReady { reason } => reason.contains("backend=mysql"),
        _ => false,
    };
    server.wait_for(is_expected).await;
    // The server moves to SQLite while the agent runs.
    site.write("sql", "backend=sqlite\n");
    let is_ready = |state: &NodeState| state.readiness.is_ready() && state.counts.active == 1;
    server.wait_for(is_ready).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_event_of_a_slow_server_says_that_it_installs_keys() {
    let site = LoopbackSite::create();
    let slow = "#!/bin/sh\nsleep 1\nprintf 'OK\\naddauthkey\\ndelauthkey\\n'\n";
    let server = site.start_server("s1", &with_program(&site, slow).set("keys", "files"));
    let events = server.client(Role::Broker).watch(v1::WatchRequest {}).await;
    let first = events.unwrap().into_inner().message().await.unwrap();
    assert!(first.unwrap().installs_keys);
}
