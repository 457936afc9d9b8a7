//! Tables of events, and the comparison of all transitions with the diagram in the manual.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::{Code, Problem};
use tokio::time::Instant;

use super::{Event, Gossip, Reachability, Route, State};
use crate::farm::view::testing::problem;

const EVENTS: [&str; 16] = [
    "heard",
    "silent",
    "unlisted",
    "open",
    "open-relayed",
    "direct",
    "relay",
    "close",
    "connect-fails",
    "report",
    "answer",
    "no-answer",
    "peer",
    "tick",
    "check",
    "check-leaving",
];

fn event(word: &str) -> Event {
    match word {
        "heard" => Event::Gossip(Gossip::Heard),
        "silent" => Event::Gossip(Gossip::Silent),
        "unlisted" => Event::Gossip(Gossip::Unlisted),
        "open" => Event::Opened(Route::Direct),
        "open-relayed" => Event::Opened(Route::Relayed),
        "direct" => Event::Rerouted(Route::Direct),
        "relay" => Event::Rerouted(Route::Relayed),
        "close" => Event::Closed,
        "connect-fails" => Event::ConnectFailed(Box::new(problem())),
        "times-out" => Event::ConnectFailed(Box::new(Problem::new(Code::HostUnreachable, ""))),
        "report" => Event::Reported,
        "answer" => Event::Answered,
        "no-answer" => Event::NoAnswer,
        "peer" => Event::ReachedByPeer,
        "tick" => Event::Tick,
        "check" => Event::Check { is_leaving: false },
        "check-leaving" => Event::Check { is_leaving: true },
        _ => panic!("no event is called {word}"),
    }
}

/// Applies events to a server that gossip hears. A number sets the time, in seconds since `start`.
fn play(script: &str, start: Instant) -> Reachability {
    let mut server = Reachability::new(Gossip::Heard);
    let mut now = start;
    for word in script.split_whitespace() {
        match word.parse() {
            Ok(seconds) => now = start + Duration::from_secs(seconds),
            Err(_) => server.apply(event(word), now),
        }
    }
    server
}

#[test]
fn server_is_down_only_without_gossip_and_without_a_stream() {
    use State::{Direct, Disconnected, Down, Relayed};
    let start = Instant::now();
    for (script, state, changed_at) in [
        ("", Disconnected, None),
        ("open", Direct, None),
        ("relay", Disconnected, None),
        ("open relay", Relayed, None),
        ("open-relayed direct", Direct, None),
        ("open unlisted 600 check", Direct, None),
        ("open close 600 check", Disconnected, None),
        ("silent 1 check", Down, Some(1)),
        ("open silent close 1 check", Disconnected, None),
        ("open silent close 2 check", Down, Some(2)),
        ("open silent close 1 close 2 check", Down, Some(2)),
        ("open silent close check-leaving", Down, Some(0)),
        ("open close check-leaving", Disconnected, None),
        ("silent check 5 report answer peer", Down, Some(0)),
        ("silent check 5 heard", Disconnected, Some(5)),
        ("silent check 5 open-relayed", Relayed, Some(5)),
    ] {
        let server = play(script, start);
        let seconds = server.changed_at().map(|at| (at - start).as_secs());
        assert_eq!((server.state(), seconds), (state, changed_at), "{script}");
    }
}

#[test]
fn suspicion_and_silence_end_only_with_a_proof() {
    let start = Instant::now();
    for (script, is_suspect, silent_since) in [
        ("open", false, None),
        ("close", false, None),
        ("open 1 close", true, Some(1)),
        ("open 1 close 600 tick", true, Some(1)),
        ("open 1 close 6 answer", false, Some(1)),
        ("open close open 4 report", true, None),
        ("open close open 5 report", false, None),
        ("open close open 9 tick", true, None),
        ("open close open 10 tick", false, None),
        ("open 1 no-answer 2 answer", true, None),
        ("open 1 no-answer 2 open-relayed", true, Some(1)),
        ("open 1 no-answer 50 no-answer 139 tick", false, Some(1)),
        ("open 1 no-answer 50 no-answer 140 tick", false, None),
    ] {
        let server = play(script, start);
        let seconds = server.silent_since().map(|at| (at - start).as_secs());
        assert_eq!(
            (server.is_suspect(), seconds),
            (is_suspect, silent_since),
            "{script}"
        );
    }
}

#[test]
fn faults_of_the_link_are_dated_from_their_first_sign() {
    let start = Instant::now();
    for (script, unreachable, broken) in [
        ("1 connect-fails 2 connect-fails", Some(1), None),
        ("connect-fails 1 peer 2 peer", Some(0), Some(1)),
        ("connect-fails 1 peer open-relayed", None, Some(1)),
        ("connect-fails peer open", None, None),
        ("open peer", None, None),
        ("open relay 3 peer", None, Some(3)),
    ] {
        let server = play(script, start);
        let seconds = |at: Instant| (at - start).as_secs();
        let found = (
            server.unreachable().map(|fault| seconds(fault.since)),
            server.broken_link().map(|fault| seconds(fault.since)),
        );
        assert_eq!(found, (unreachable, broken), "{script}");
    }
}

#[test]
fn silence_counts_from_the_last_sign_of_life() {
    let start = Instant::now();
    let now = start + Duration::from_secs(600);
    for (script, last_alive, has_ended_with_its_agent) in [
        ("open silent", 600, false),
        ("open 1 close", 600, false),
        ("open 1 close 5 silent 9 check", 5, true),
        ("open 1 silent 5 close 9 times-out", 5, true),
        ("open close connect-fails silent 30 times-out", 30, true),
        ("open close connect-fails silent", 600, false),
        ("open close connect-fails silent 500 times-out", 500, false),
    ] {
        let server = play(script, start);
        let last = (server.last_alive(now).unwrap() - start).as_secs();
        assert_eq!(
            (last, server.has_ended_with_its_agent(now)),
            (last_alive, has_ended_with_its_agent),
            "{script}"
        );
    }
}

#[test]
fn diagram_in_the_manual_has_exactly_the_transitions_of_the_code() {
    let start = Instant::now();
    let mut of_code = BTreeSet::new();
    for first in EVENTS {
        for second in EVENTS {
            let before = format!("{first} {second}");
            for last in EVENTS {
                let from = play(&before, start).state();
                let to = play(&format!("{before} 60 {last}"), start).state();
                of_code.extend((from != to).then(|| format!("{from:?} --> {to:?}")));
            }
        }
    }
    let manual = include_str!("../../../../../docs/architecture.md");
    let (_, section) = manual.split_once("## States of a server").unwrap();
    let lines = section
        .lines()
        .filter(|line| line.contains(" --> ") && !line.contains("[*]"));
    let of_manual = lines.map(|line| line.split(':').next().unwrap().trim().to_owned());
    assert_eq!(BTreeSet::from_iter(of_manual), of_code);
}
