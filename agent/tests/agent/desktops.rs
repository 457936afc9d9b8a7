//! Tests of the `ListDesktops` RPC.

use std::fs;

use pki::Role;
use proto::{Desktop, SessionRecord, v1};
use tests::site::{LoopbackSite, Server};
use tonic::Code;

use crate::{admit, start, start_with, with_program};

/// A fake setuid program. It appends its arguments to the file `asked`, and prints the file
/// `desktops`.
const PROGRAM: &str = "#!/bin/sh\n\
    cd \"${0%/*}\" && echo \"$@\" >>asked && cat desktops\n";

fn ask(node: &str, user: &str) -> v1::ListDesktopsRequest {
    v1::ListDesktopsRequest {
        node: node.to_owned(),
        user: user.to_owned(),
        proof: None,
    }
}

/// Adds a session in which the user watches bob's display 78.
fn watch_bob(server: &Server, user: &str, display: u16) {
    let kind = "S1XSHADbobXSHADPP78";
    server.sessions.run_kind(kind, user, display).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shadow_sessions_are_reported_but_not_resumable() {
    use v1::admit_response::Verdict;
    let server = start().await;
    server.sessions.run("alice", 51).unwrap();
    watch_bob(&server, "alice", 52);
    watch_bob(&server, "carol", 53);
    server.wait_for(|state| state.counts.active == 3).await;
    let mut broker = server.client(Role::Broker);
    let answer = broker.admit(admit("alice")).await.unwrap();
    let Some(Verdict::Resume(resume)) = answer.into_inner().verdict else {
        panic!("alice has a session")
    };
    let records = resume
        .sessions
        .iter()
        .map(|line| SessionRecord::parse(line));
    let displays: Vec<u32> = records.map(|record| record.unwrap().display).collect();
    assert_eq!(displays, [51]);
    // For a server with one core, three new sessions are too many logins at a time.
    let carol = v1::AdmitRequest {
        forced: true,
        ..admit("carol")
    };
    let answer = broker.admit(carol).await.unwrap();
    let admitted = Verdict::Admitted(v1::Admitted {});
    assert_eq!(answer.into_inner().verdict, Some(admitted));
    let list = v1::ListSessionsRequest {
        node: "s1".to_owned(),
        user: "carol".to_owned(),
        proof: None,
    };
    let listed = broker.list_sessions(list).await.unwrap().into_inner();
    assert!(listed.sessions.is_empty(), "{listed:?}");
    let status = broker.status(v1::StatusRequest {}).await.unwrap();
    assert_eq!(status.into_inner().sessions.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn brokers_and_operators_can_list_desktops() {
    let site = LoopbackSite::create();
    let listing = "OK\nalice@:51\nbob@:52\n$(id)@:97\nbob@:78.0\n";
    site.write("desktops", listing);
    let server = start_with(&site, &with_program(&site, PROGRAM)).await;
    // Alice already watches a desktop of bob, in a session on display 52, whose process belongs to him.
    server.sessions.run("alice", 51).unwrap();
    watch_bob(&server, "alice", 52);
    server.wait_for(|state| state.counts.active == 2).await;

    for role in [Role::Broker, Role::Operator] {
        let mut client = server.client(role);
        let answer = client.list_desktops(ask("s1", "alice")).await.unwrap();
        let desktops = answer.into_inner().desktops.into_iter();
        let desktops: Vec<Desktop> = desktops.map(|one| one.try_into().unwrap()).collect();
        let names: Vec<String> = desktops.iter().map(Desktop::to_string).collect();
        assert_eq!(names, ["alice@:51", "bob@:78.0"], "{role}");
    }
    let asked = fs::read_to_string(site.path("asked")).unwrap();
    let asked: Vec<&str> = asked.lines().filter(|line| line.contains("desk")).collect();
    assert_eq!(asked, ["alice listdesktops"; 2]);

    let mut other = server.client(Role::Agent);
    let mut broker = server.client(Role::Broker);
    let denied = other.list_desktops(ask("s1", "alice")).await.unwrap_err();
    assert_eq!(denied.code(), Code::PermissionDenied);
    let rows = [
        (ask("s2", "alice"), Code::FailedPrecondition),
        (ask("s1", "../x"), Code::InvalidArgument),
        (ask("", "alice"), Code::InvalidArgument),
    ];
    for (request, code) in rows {
        let status = broker.list_desktops(request.clone()).await.unwrap_err();
        assert_eq!(status.code(), code, "{request:?}");
    }

    // Listing still works during a drain, since watching starts no new desktop.
    let drain = v1::SetDrainRequest {
        drain: true,
        reason: String::new(),
        ..v1::SetDrainRequest::default()
    };
    let mut operator = server.client(Role::Operator);
    operator.set_drain(drain).await.unwrap();
    let answer = broker.list_desktops(ask("s1", "alice")).await.unwrap();
    assert_eq!(answer.into_inner().desktops.len(), 2);

    // An older setuid program does not support this command and prints nothing.
    site.write("desktops", "");
    let status = broker.list_desktops(ask("s1", "alice")).await.unwrap_err();
    assert_eq!(status.code(), Code::Aborted, "{status}");
}
