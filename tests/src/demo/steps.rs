//! The steps of the demo, in their order.

use std::fs;

use super::{Demo, REPLICAS, SERVERS, Selected};
use crate::process::field;
use crate::wait::Progress;

/// The text before the first step.
pub(super) const INTRODUCTION: &str = "
x2gobroker is a session broker for X2Go. When a user logs in with X2Go Client, the broker chooses
the X2Go server: the one with the user's existing session, or the best one for a new session.

An agent on each X2Go server reports its sessions and its load. Several brokers answer
the clients, and a client can use any of them. There is no central server and no extra database.

This demo runs the real programs on this machine, with real certificates, TLS connections and
SQLite session databases. It simulates only the users and x2goserver.";

/// Runs all steps.
pub(super) fn show(demo: &mut Demo) {
    start(demo);
    log_in_users(demo);
    suspend(demo);
    let killed = kill_agent(demo);
    drain(demo, killed);
    kill_replica(demo, killed);
    restart(demo, killed);
    check_logs(demo);
}

fn title(text: &str, explanation: &str) {
    println!("\n== {text}\n   {explanation}\n");
}

fn start(demo: &mut Demo) {
    title(
        "The farm has started",
        "Each program has a certificate from the farm's own CA. The agents join through the brokers.",
    );
    let [first, second] = [0, 1].map(|replica| &demo.replicas[replica]);
    let [s1, s2, s3] = [0, 1, 2].map(|server| demo.servers[server].mesh.port());
    println!(
        "            X2Go Client (simulated by this demo)
                    │                 │            a client can use any broker
            ┌───────┴───────┐ ┌───────┴───────┐
            │ broker1       │ │ broker2       │
            │ HTTP :{:<8}│ │ HTTP :{:<8}│
            │ mesh :{:<8}│ │ mesh :{:<8}│
            └───────┬───────┘ └───────┬───────┘
   ════════╤════════╧════════╤════════╧════════╤════════   gRPC and gossip over mutual TLS
   ┌───────┴───────┐ ┌───────┴───────┐ ┌───────┴───────┐
   │ s1            │ │ s2            │ │ s3            │   X2Go servers, each with an agent
   │ mesh :{s1:<8}│ │ mesh :{s2:<8}│ │ mesh :{s3:<8}│
   └───────────────┘ └───────────────┘ └───────────────┘
",
        first.http.port(),
        second.http.port(),
        first.mesh.port(),
        second.mesh.port(),
    );
    for (server, name) in SERVERS.iter().enumerate() {
        demo.check_soon(&format!("both brokers see {name}"), |demo| {
            demo.both_see(server, true)
        });
    }
}

fn log_in_users(demo: &mut Demo) {
    title(
        "Twelve users log in",
        "The broker ranks the servers by load and asks the best one to accept the session. Then it\n   \
         sends the client there. The reason ends with the score of the server: its expected load with\n   \
         the new session, where 1 is full. All servers here measure the real load of this machine.",
    );
    let mut times = Vec::new();
    for (number, user) in USERS.iter().enumerate() {
        let replica = number % 2;
        let Selected {
            server,
            took,
            answer,
        } = demo.log_in(replica, user);
        times.push(took);
        let log = &demo.replicas[replica].process;
        let placed = log.log_lines(&["session placed", &format!("user={user} ")]);
        let reason = placed.last().map_or(answer.text, |line| field(line, "why"));
        // The other servers follow.
        let reason = reason.split("; ").next().unwrap_or_default();
        let server = server.map_or("-", |server| SERVERS[server]);
        let replica = REPLICAS[replica];
        println!("   {user:<6} {replica} → {server}  {took:>7.1?}  {reason}");
    }
    times.sort();
    demo.usual = times[times.len() / 2];
    println!();
    demo.check(demo.sessions.len() == USERS.len(), "all users got a server");
    let is_full = |server| {
        let sessions = demo.sessions.iter();
        let found = sessions.filter(|session| session.server == server);
        found.count() > MOST_ON_ONE
    };
    let is_even = !(0..SERVERS.len()).any(is_full);
    demo.check(is_even, "the sessions are distributed over the servers");
    let users: Vec<String> = USERS.map(str::to_owned).to_vec();
    check_listed(demo, &users, "R");
    let sessions = demo.sessions.clone();
    let is_same = |(number, session): (usize, &super::Session)| {
        let other = demo.select((number + 1) % 2, &session.user);
        other.server == Some(session.server)
    };
    let all_same = sessions.iter().enumerate().all(is_same);
    demo.check(
        all_same,
        "the other broker sends each user to the same server",
    );
}

/// Checks that both replicas list sessions of these users with this state.
fn check_listed(demo: &mut Demo, users: &[String], state: &str) {
    let text = format!("both brokers list {} session(s) as {state}", users.len());
    demo.check_soon(&text, |demo| {
        let is_listed = |replica, user: &String| {
            let found = demo.listed_state(replica, user);
            found.is_some_and(|found| found == state)
        };
        let mut users = users.iter();
        let missing = users.find(|user| !(is_listed(0, user) && is_listed(1, user)));
        Progress::when(missing.is_none(), || format!("not that of {missing:?}"))
    });
}

fn suspend(demo: &mut Demo) {
    let first = demo.sessions[0].clone();
    title(
        "A user suspends a session and resumes it",
        "The user closes X2Go Client. x2goserver marks the session as suspended, and the agent informs\n   \
         all brokers. At the next login, the user can resume the session through any broker.",
    );
    let sessions = &demo.servers[first.server].sessions;
    sessions.suspend(&first.id).unwrap();
    check_listed(demo, std::slice::from_ref(&first.user), "S");
    for (replica, name) in REPLICAS.iter().enumerate() {
        let Selected { server, answer, .. } = demo.select(replica, &first.user);
        let is_resumed = server == Some(first.server) && answer.session_field(5) == Some("S");
        let (user, server) = (&first.user, SERVERS[first.server]);
        demo.check(is_resumed, &format!("{name} sends {user} to {server}"));
        if let (Some(line), Some(cookie)) = (answer.session_info.first(), answer.session_field(7)) {
            println!("     with: {}", line.replace(cookie, "(secret cookie)"));
        }
    }
}

/// Returns the index of the server whose agent was killed.
fn kill_agent(demo: &mut Demo) -> usize {
    // Later steps need the suspended session.
    let killed = (demo.sessions[0].server + 1) % SERVERS.len();
    let name = SERVERS[killed];
    title(
        &format!("The agent on {name} crashes (kill -9)"),
        "Its sessions keep running, but the brokers no longer know the state of this server.",
    );
    demo.servers[killed].agent.kill().unwrap();
    let mut logins = Vec::new();
    demo.check_soon(&format!("both brokers removed {name}"), |demo| {
        logins.push(demo.log_in_guest(logins.len() % 2));
        demo.both_see(killed, false)
    });
    demo.check_guests(&logins, killed);
    killed
}

fn drain(demo: &mut Demo, killed: usize) {
    let first = demo.sessions[0].clone();
    let name = SERVERS[first.server];
    title(
        &format!("An operator drains {name}"),
        "A drained server gets no new sessions. Existing sessions keep running.",
    );
    demo.operate(&["drain", name, "--reason", "repair"]);
    let logins: Vec<Selected> = (0..6).map(|n| demo.log_in_guest(n % 2)).collect();
    demo.check_guests(&logins, first.server);
    let resumed = [0, 1].map(|replica| demo.select(replica, &first.user).server);
    let text = format!("{} can still resume the session there", first.user);
    demo.check(resumed == [Some(first.server); 2], &text);
    demo.operate(&["status"]);
    demo.operate(&["undrain", name]);
    let mut logins = Vec::new();
    demo.check_soon(&format!("{name} gets new sessions again"), |demo| {
        let login = demo.log_in_guest(logins.len() % 2);
        let is_used = login.server == Some(first.server);
        logins.push(login);
        Progress::when(is_used, || format!("{} went to others", logins.len()))
    });
    demo.check_guests(&logins, killed);
}

fn kill_replica(demo: &mut Demo, killed: usize) {
    title(
        "broker1 crashes (kill -9)",
        "The other broker has the same information about the farm, so nothing is lost.",
    );
    demo.replicas[0].process.kill().unwrap();
    let first = demo.sessions[0].clone();
    let Selected { server, took, .. } = demo.select(0, &first.user);
    let text =
        format!("connections to broker1 fail in {took:.1?}, so a client can try the next one");
    demo.check(server.is_none() && took <= super::MAX_DELAY, &text);
    let server = demo.select(1, &first.user).server;
    let text = format!("broker2 sends {} to the session", first.user);
    demo.check(server == Some(first.server), &text);
    let logins: Vec<Selected> = (0..6).map(|_| demo.log_in_guest(1)).collect();
    demo.check_guests(&logins, killed);
}

fn restart(demo: &mut Demo, killed: usize) {
    let name = SERVERS[killed];
    title(
        &format!("broker1 and the agent on {name} restart"),
        "There is no state to restore: the broker gets all information from the other members, and the\n   \
         agent reads the session database.",
    );
    let replica = demo.start_replica(REPLICAS[0]);
    demo.replicas[0] = replica;
    let config = demo.site.agent(name, &demo.seeds());
    let (agent, mesh) = demo.site.start_agent(name, &config);
    let server = &mut demo.servers[killed];
    (server.agent, server.mesh) = (agent, mesh);
    for (server, name) in SERVERS.iter().enumerate() {
        demo.check_soon(&format!("both brokers see {name}"), |demo| {
            demo.both_see(server, true)
        });
    }
    let there = demo.sessions.iter();
    let there = there.filter(|session| session.server == killed);
    let users: Vec<String> = there.map(|session| session.user.clone()).collect();
    check_listed(demo, &users, "R");
}

/// Checks that the logs contain no session cookie, and prints the memory use of each program.
fn check_logs(demo: &mut Demo) {
    title("The end", "Session cookies are secrets.");
    let files = fs::read_dir(demo.site.path("")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let logs = files.filter(|path| path.extension().is_some_and(|end| end == "log"));
    let logs: Vec<Vec<u8>> = logs.map(|path| fs::read(path).unwrap()).collect();
    let has_cookie = |log: &Vec<u8>| String::from_utf8_lossy(log).contains(COOKIE);
    let text = format!("none of the {} logs contains a session cookie", logs.len());
    demo.check(!logs.iter().any(has_cookie), &text);
    for process in demo.processes() {
        let mb = process.rss_kb().unwrap() / 1000;
        println!("   {} uses {mb} MB of memory", process.name());
    }
}

/// Usually each server gets four. All servers measure the load of the same machine, but at
/// different times, so on a busy machine the distribution can be less even.
const MOST_ON_ONE: usize = 8;
const USERS: [&str; 12] = [
    "alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy", "ken",
    "laura",
];
/// Each cookie that [`SessionDatabase`](crate::session_db::SessionDatabase) writes contains this text.
const COOKIE: &str = "00000000c00c1e";
