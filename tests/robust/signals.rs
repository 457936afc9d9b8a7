//! Shutdown of daemon and agent on SIGTERM.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};

use tests::wait::{Progress, now, wait_until};

use crate::raw::{RawAnswer, connect, login_form, post};
use crate::small_farm::{Plan, SmallFarm};

#[test]
fn daemon_finishes_running_requests_on_sigterm() {
    let mut farm = SmallFarm::up(Plan::ONE_SERVER);
    let mut idle = farm.client();
    assert_eq!(idle.get("/").unwrap().status, 200);
    let mut half_sent = begin_login(&farm);
    let begun = now();
    farm.daemon.terminate().unwrap();
    farm.daemon.wait_for_log(&["stopping"]).unwrap();
    wait_until(|| {
        Progress::when(TcpStream::connect(farm.http).is_err(), || {
            "the daemon still listens".to_owned()
        })
    });
    assert!(idle.get("/").is_err(), "an idle connection is closed");

    half_sent.write_all(second_half().as_bytes()).unwrap();
    let got = RawAnswer::from(&mut half_sent);
    assert_eq!(got.status(), 200, "{}", got.text());
    assert!(
        got.text().contains("SERVER:127.0.0.1:22001\n"),
        "{}",
        got.text()
    );
    assert!(got.closed);
    let ended = farm.daemon.wait_exit().unwrap();
    println!(
        "ended {:.1?} after SIGTERM, the last request included",
        begun.elapsed()
    );
    assert_eq!(ended.code(), Some(0));
}

#[test]
fn daemon_stops_despite_an_unfinished_request() {
    let mut farm = SmallFarm::up(Plan {
        broker: |config, _| config.set("limits", "request-timeout", 600),
        ..Plan::ONE_SERVER
    });
    let half_sent = begin_login(&farm);
    let begun = now();
    farm.daemon.terminate().unwrap();
    let ended = farm.daemon.wait_exit().unwrap();
    println!("ended {:.1?} after SIGTERM", begun.elapsed());
    assert_eq!(ended.code(), Some(0));
    drop(half_sent);
}

#[test]
fn stopping_agent_announces_it_and_gets_no_new_sessions() {
    let mut farm = SmallFarm::up(Plan {
        servers: &["s1", "s2"],
        ..Plan::ONE_SERVER
    });
    farm.wait_for_server("first", None);
    farm.wait_for_server("second", None);
    let begun = now();
    farm.agents[0].terminate().unwrap();
    let leaving = ["readiness changed", "node=s1 ", "readiness=leaving"];
    farm.daemon.wait_for_log(&leaving).unwrap();
    let seen = begun.elapsed();
    // s1 gets no new sessions, although its agent still runs.
    for number in 0..4 {
        let answer = farm.select(&format!("user{number}"), "farm");
        assert_eq!(
            answer.server.map(|(_, port)| port),
            Some(22002),
            "{}",
            answer.text
        );
    }
    let ended = farm.agents[0].wait_exit().unwrap();
    println!(
        "the broker knew after {seen:.1?}, the agent ended after {:.1?}",
        begun.elapsed()
    );
    assert_eq!(ended.code(), Some(0));
    farm.daemon
        .wait_for_log(&["member left", "node=s1"])
        .unwrap();
    println!("the member left the mesh after {:.1?}", begun.elapsed());
    // Its agent is down, and so is its SSH port.
    let only_host = farm.select("alice", "first");
    assert!(
        only_host.text.contains("no-X2Go-Server-available"),
        "{}",
        only_host.text
    );
    let _ssh = TcpListener::bind("127.0.0.1:22001").unwrap();
    let only_host = farm.select("alice", "first");
    assert!(
        only_host.text.contains("SERVER:127.0.0.1:22001\n"),
        "{}",
        only_host.text
    );
}

/// Sends a login without the end of its body, and returns once the daemon is reading it.
fn begin_login(farm: &SmallFarm) -> TcpStream {
    let request = post("/plain/", "", login_form("alice").as_bytes());
    let cut = request.len() - second_half().len();
    let mut stream = connect(farm.http);
    stream.write_all(&request[..cut]).unwrap();
    // The daemon has answered a later request, so it is reading this one.
    farm.log_in("witness");
    stream
}

fn second_half() -> &'static str {
    "login=alice"
}
