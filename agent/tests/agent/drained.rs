//! Tests of drain deadlines with a complete agent, also for a deadline that passes while the
//! agent is stopped.

use std::fs;
use std::time::Duration;

use pki::Role;
use proto::{AtDeadline, Deadline, Drain, NodeState, Readiness, v1};
use runtime::Clock;
use tests::site::{LoopbackSite, Server};
use tests::wait::{Progress, wait_until};
use tonic::Code;

use crate::{admit, start, start_with, stop, with_program};

/// A fake setuid program that only records the operations. The test changes the session database.
const PROGRAM: &str = "#!/bin/sh\n[ $2 = availabletasks ] || echo \"$1 $2\" >>\"${0%/*}/ran\"\n";

fn now() -> u64 {
    Clock::system().since_epoch().as_secs()
}

fn request(at: u64, action: AtDeadline) -> v1::SetDrainRequest {
    let deadline = Some(Deadline { at, action });
    let drain = Drain {
        deadline,
        ..Drain::new("new disks")
    };
    drain.into()
}

/// Leaves out the warnings, whose number depends on the timing.
fn wait_until_ran(site: &LoopbackSite, expected: &[&str]) {
    wait_until(|| {
        let text = fs::read_to_string(site.path("ran")).unwrap_or_default();
        let mut ran: Vec<&str> = text
            .lines()
            .filter(|line| !line.ends_with("message") && !line.ends_with(" listlocales"))
            .collect();
        ran.sort_unstable();
        Progress::when(ran == expected, || format!("{ran:?}"))
    });
}

async fn verdict(server: &Server, user: &str) -> String {
    let mut broker = server.client(Role::Broker);
    let answer = broker.admit(admit(user)).await.unwrap().into_inner();
    let verdict = format!("{:?}", answer.verdict.unwrap());
    verdict.split('(').next().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadline_takes_effect_immediately_and_after_a_restart() {
    let site = LoopbackSite::create();
    let config = with_program(&site, PROGRAM);
    let mut server = start_with(&site, &config).await;
    let alice = server.sessions.run("alice", 50).unwrap();
    let bob = server.sessions.run("bob", 51).unwrap();
    server.sessions.suspend(&bob).unwrap();
    server.wait_for(|state| state.counts.suspended == 1).await;
    let mut operator = server.client(Role::Operator);
    let suspend = request(now() + 3, AtDeadline::Suspend);
    let answer = operator.set_drain(suspend.clone()).await.unwrap();
    let readiness = answer.into_inner().state.unwrap().readiness.unwrap();
    assert_eq!(readiness.deadline_seconds, suspend.deadline_seconds);
    assert_eq!(readiness.at_deadline(), v1::AtDeadline::Suspend);
    assert_eq!(verdict(&server, "alice").await, "Resume");
    assert_eq!(verdict(&server, "carol").await, "Refused");

    wait_until_ran(&site, &["alice suspendsession"]);
    server.sessions.suspend(&alice).unwrap();
    server.wait_for(|state| state.counts.suspended == 2).await;
    assert_eq!(verdict(&server, "alice").await, "Refused");

    let at = now() + 3;
    let terminate = request(at, AtDeadline::Terminate);
    operator.set_drain(terminate).await.unwrap();
    stop(&mut server);
    fs::remove_file(site.path("ran")).unwrap();
    let until = Duration::from_secs(at).saturating_sub(Clock::system().since_epoch());
    tokio::time::sleep(until).await;
    (server.agent, server.mesh) = site.start_agent("s1", &config);
    wait_until_ran(&site, &["alice terminatesession", "bob terminatesession"]);
    for id in [alice, bob] {
        server.sessions.delete(&id).unwrap();
    }
    let is_empty = |state: &NodeState| {
        let is_drained = matches!(state.readiness, Readiness::Draining(_));
        is_drained && state.counts.active + state.counts.suspended == 0
    };
    server.wait_for(is_empty).await;
    let mut operator = server.client(Role::Operator);
    let undrain = v1::SetDrainRequest::default();
    operator.set_drain(undrain).await.unwrap();
    assert_eq!(verdict(&server, "carol").await, "Admitted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_drain_request_changes_nothing() {
    let server = start().await;
    let mut operator = server.client(Role::Operator);
    let in_a_minute = now() + 60;
    let unknown = v1::SetDrainRequest {
        at_deadline: 7,
        ..request(in_a_minute, AtDeadline::Accept)
    };
    let rows = [
        (
            request(now() - 5, AtDeadline::Accept),
            "the deadline is not in the future: the time on this server is 2",
        ),
        (
            request(now() + 40 * 24 * 3600, AtDeadline::Accept),
            "the deadline is more than 30 days ahead: the time on this server is 2",
        ),
        (
            request(0, AtDeadline::Suspend),
            "the request has an action for the deadline, but no deadline",
        ),
        (unknown, "this agent does not know the requested action"),
    ];
    for (request, expected) in rows {
        let status = operator.set_drain(request).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().starts_with(expected), "{status}");
        assert_eq!(verdict(&server, "alice").await, "Admitted");
    }
}
