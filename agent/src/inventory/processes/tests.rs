//! Rows of a session database, checked against real processes.

use std::time::{Duration, Instant};

use nix::unistd::{User, geteuid};
use proto::{SessionId, SessionRecord, Username};
use tests::session_process::SessionProcess;

use super::{CHECK_INTERVAL, RETRY_INTERVAL, SessionProcesses};
use crate::inventory::history::History;
use crate::inventory::reading::{Owner, Reading};

/// Returns the row of a suspended session of `user` on display 50.
fn row(user: &str, pid: u32) -> SessionRecord {
    let line = format!(
        "{pid}|{user}-50-1_stRTERMINAL_dp24|50|s1|S|2026-11-22T04:58:23|c0|10.77.0.20|1|2|\
         2026-11-22T04:58:39|{user}|34|3|-1|-1"
    );
    SessionRecord::parse(&line).unwrap()
}

fn reading(sessions: &[SessionRecord]) -> Reading {
    Reading {
        sessions: sessions.to_vec(),
        ..Reading::default()
    }
}

/// Returns the users whose sessions are confirmed. None if that has not changed.
fn confirmed(processes: &mut SessionProcesses, now: Instant) -> Option<Vec<String>> {
    let reading = processes.confirmed(now, &[]).unwrap()?;
    let sessions = reading.sessions.iter();
    let users = sessions.map(|record| record.user.to_string());
    Some(users.collect())
}

fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

#[test]
fn session_needs_a_process_of_its_user() {
    let own_name = User::from_uid(geteuid()).unwrap().unwrap().name;
    let id = |user: &str| format!("{user}-50-1_stRTERMINAL_dp24");
    let own = SessionProcess::start(&id(&own_name), 50).unwrap();
    // This process names the session of another user, like one that an attacker starts.
    let forged = SessionProcess::start(&id("alice"), 50).unwrap();
    let rows = [
        (row(&own_name, own.pid()), true),
        (row(&own_name, forged.pid()), false),
        (row(&own_name, std::process::id()), false),
        (row(&own_name, 1), false),
        (row(&own_name, u32::MAX), false),
        (row("alice", forged.pid()), false),
        (row("alice", own.pid()), false),
    ];
    for (record, expected) in rows {
        let mut processes = SessionProcesses::default();
        processes.replace(reading(std::slice::from_ref(&record)));
        let found = confirmed(&mut processes, now()).unwrap();
        assert_eq!(!found.is_empty(), expected, "{record:?}");
    }
}

#[test]
fn owner_that_an_earlier_agent_has_found_needs_no_name_service() {
    // The name service knows no such account.
    let process = SessionProcess::start("alice-50-1_stRTERMINAL_dp24", 50).unwrap();
    let record = row("alice", process.pid());
    let own = geteuid().as_raw();
    for (uid, user, expected) in [
        (own, "alice", true),
        (own + 1, "alice", false),
        (own, "bob", false),
    ] {
        let user = Username::parse(user).unwrap();
        let mut history = History::default();
        history.see([&record].into_iter(), Duration::ZERO);
        history.set_owners([(record.id.clone(), Owner { uid, user })].into());
        let mut stored = History::default();
        for line in history.lines() {
            stored.read_line(line.trim_end()).unwrap();
        }
        let mut processes = SessionProcesses::new(stored.owners());
        processes.replace(reading(std::slice::from_ref(&record)));
        let found = processes.confirmed(now(), &[]).unwrap().unwrap();
        assert_eq!(found.owners == history.owners(), expected, "{found:?}");
        assert_eq!(found.sessions.len(), usize::from(expected));
    }
}

#[test]
fn session_that_shows_a_desktop_needs_a_process_of_the_watched_user() {
    let own_name = User::from_uid(geteuid()).unwrap().unwrap().name;
    for (watched, expected) in [
        (own_name.as_str(), vec!["bob".to_owned()]),
        ("alice", vec![]),
    ] {
        let id = format!("bob-50-1_stS1XSHAD{watched}XSHADPP51_dp24");
        let process = SessionProcess::start(&id, 50).unwrap();
        let record = SessionRecord {
            id: SessionId::parse(&id).unwrap(),
            ..row("bob", process.pid())
        };
        let mut processes = SessionProcesses::default();
        processes.replace(reading(&[record]));
        assert_eq!(confirmed(&mut processes, now()), Some(expected), "{id}");
    }
}

#[test]
fn session_ends_with_its_process() {
    let process = SessionProcess::start("alice-50-1_stRTERMINAL_dp24", 50).unwrap();
    let mut processes = SessionProcesses::default();
    processes.ignore_owners();
    let began = now();
    processes.replace(reading(&[row("alice", process.pid())]));
    let found = confirmed(&mut processes, began);
    assert_eq!(found, Some(vec!["alice".to_owned()]));
    assert_eq!(confirmed(&mut processes, began + CHECK_INTERVAL), None);
    drop(process);
    // A login checks only the sessions of its user.
    for (user, is_news) in [("bob", false), ("alice", true)] {
        let user = Username::parse(user).unwrap();
        let found = processes.confirmed(began + CHECK_INTERVAL, &[Some(user)]);
        assert_eq!(found.unwrap().is_some(), is_news);
    }
    assert_eq!(confirmed(&mut processes, began + 2 * RETRY_INTERVAL), None);
}
