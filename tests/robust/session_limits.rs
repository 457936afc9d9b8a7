//! Each limit on sessions, with requests below, at and above its value.

use std::sync::Barrier;
use std::thread;

use tests::http::HttpClient;
use tests::plain::{PlainAnswer, list_sessions, select_session};
use tests::process::run;
use tests::session_db::SessionDatabase;
use tests::site::PROFILES_FILE;
use tests::wait::{Progress, wait_until};

use crate::small_farm::{ConfigureAgent, PROFILES, Plan, SmallFarm, is_placed};

/// The first user already has a reservation when the farm is up.
const USERS: [&str; 4] = ["probe", "alice", "bob", "carol"];

/// Asserts that the first `max` users get a server, also when they ask again, and that the next one does not.
/// Returns the answers to the admitted users.
fn fill(farm: &SmallFarm, max: usize) -> Vec<PlainAnswer> {
    let admit = |user: &&str| {
        let answer = farm.select(user, "farm");
        assert!(is_placed(&answer), "{user}, limit {max}: {}", answer.text);
        answer
    };
    let answers: Vec<_> = USERS[..max].iter().map(admit).collect();
    let over = farm.select(USERS[max], "farm");
    assert!(!is_placed(&over), "limit {max}: {}", over.text);
    for (user, first) in USERS.iter().zip(&answers) {
        assert_eq!(admit(user).server, first.server, "{user}, limit {max}");
    }
    answers
}

fn database(farm: &SmallFarm, node: &str) -> SessionDatabase {
    SessionDatabase::open(&farm.site.session_database(node), node).unwrap()
}

/// Starts a suspended session, and waits until the replica offers it.
fn suspended(farm: &SmallFarm, database: &SessionDatabase, user: &str, display: u16) -> String {
    let id = database.run(user, display).unwrap();
    database.suspend(&id).unwrap();
    wait_until(|| {
        let table = run(farm.site.ctl(&[farm.seed]).arg("sessions")).unwrap();
        Progress::when(table.contains(&id), || table.clone())
    });
    id
}

#[test]
fn server_gives_out_exactly_max_sessions_places() {
    let limits: [ConfigureAgent; 3] = [
        |config, _, _| config.set("max_sessions", 1),
        |config, _, _| config.set("max_sessions", 2),
        |config, _, _| config.set("max_sessions", 3),
    ];
    for (max, agent) in (1..).zip(limits) {
        let farm = SmallFarm::up(Plan {
            agent,
            ..Plan::ONE_SERVER
        });
        fill(&farm, max);
    }
}

#[test]
fn last_place_of_each_server_is_used() {
    let farm = SmallFarm::up(Plan {
        servers: &["s1", "s2"],
        agent: |config, _, _| config.set("max_sessions", 1),
        ..Plan::ONE_SERVER
    });
    // A server that has only just joined may not be ready yet.
    wait_until(|| {
        let answer = farm.select("alice", "farm");
        Progress::when(is_placed(&answer), || answer.text.clone())
    });
    let answers = fill(&farm, 2);
    assert_ne!(answers[0].server, answers[1].server);
}

#[test]
fn full_server_resumes_its_sessions_and_gives_out_a_freed_place() {
    let farm = SmallFarm::up(Plan {
        agent: |config, _, _| config.set("max_sessions", 2),
        ..Plan::ONE_SERVER
    });
    let s1 = database(&farm, "s1");
    let id = suspended(&farm, &s1, "alice", 50);
    assert!(!is_placed(&farm.select("bob", "farm")));
    let answer = farm.select("alice", "farm");
    assert_eq!(answer.session_field(2), Some(id.as_str()));
    assert!(!is_placed(&answer), "a second session: {}", answer.text);

    s1.delete(&id).unwrap();
    wait_until(|| {
        let answer = farm.select("bob", "farm");
        Progress::when(is_placed(&answer), || answer.text.clone())
    });
    assert!(!is_placed(&farm.select("carol", "farm")));
}

#[test]
fn profile_gives_out_exactly_broker_max_sessions_places() {
    let profiles = [
        "[farm]\nhost=s1 (127.0.0.1:22001)\nbroker-max-sessions=1\n",
        "[farm]\nhost=s1 (127.0.0.1:22001)\nbroker-max-sessions=2\n",
        "[farm]\nhost=s1 (127.0.0.1:22001)\nbroker-max-sessions=3\n",
    ];
    for (max, profiles) in (1..).zip(profiles) {
        let farm = SmallFarm::up(Plan {
            profiles: Some(profiles),
            ..Plan::ONE_SERVER
        });
        fill(&farm, max);
    }
}

#[test]
fn user_can_start_exactly_max_sessions_per_user_sessions() {
    let farm = SmallFarm::up(Plan {
        broker: |config, _| config.set("global", "max-sessions-per-user", 2),
        ..Plan::ONE_SERVER
    });
    let s1 = database(&farm, "s1");
    for (display, may_start_another) in [(50, true), (51, false), (52, false)] {
        suspended(&farm, &s1, "alice", display);
        let answer = farm.select("alice", "farm");
        assert!(answer.session_field(2).is_some(), "{}", answer.text);
        assert_eq!(is_placed(&answer), may_start_another, "{}", answer.text);
    }
}

#[test]
fn simultaneous_logins_at_three_replicas_take_exactly_the_free_places() {
    let profiles = "[farm]\nhost=s1 (127.0.0.1:22001),s2 (127.0.0.1:22002)\n\
                    [cad]\nhost=s1 (127.0.0.1:22001),s2 (127.0.0.1:22002)\nbroker-max-sessions=5\n";
    let farm = SmallFarm::up(Plan {
        servers: &["s1", "s2"],
        profiles: Some(profiles),
        ..Plan::ONE_SERVER
    });
    let mut others = ["broker2", "broker3"].map(|node| farm.start_replica(node, &[]));
    // On a busy machine, a new replica serves clients before it has heard of any server.
    for replica in &mut others {
        for server in ["node=s1 ", "node=s2 "] {
            let joined = ["member joined", server];
            replica.process.wait_for_log(&joined).unwrap();
        }
        // It may have closed its port meanwhile.
        let mut client = HttpClient::new(replica.http);
        wait_until(|| Progress::retry(list_sessions(&mut client, "probe", "pw")));
    }
    let addresses = [farm.http, others[0].http, others[1].http];
    let together = Barrier::new(20);
    let log_in = |number: usize| {
        let mut client = HttpClient::new(addresses[number % 3]);
        together.wait();
        select_session(&mut client, &format!("user{number}"), "pw", "cad").unwrap()
    };
    let n_placed = thread::scope(|scope| {
        let logins: Vec<_> = (0..20).map(|n| scope.spawn(move || log_in(n))).collect();
        let answers = logins.into_iter().map(|login| login.join().unwrap());
        answers.filter(is_placed).count()
    });
    assert_eq!(n_placed, 5);
}

#[test]
fn reservation_of_another_profile_is_no_way_around_a_limit() {
    let profiles = "[farm]\nhost=s1 (127.0.0.1:22001)\n\
                    [cad]\nhost=s1 (127.0.0.1:22001)\nbroker-max-sessions=1\n";
    let farm = SmallFarm::up(Plan {
        profiles: Some(profiles),
        ..Plan::ONE_SERVER
    });
    assert!(is_placed(&farm.select("alice", "cad")));
    assert!(is_placed(&farm.select("bob", "farm")));
    assert!(!is_placed(&farm.select("bob", "cad")));
}

#[test]
fn doctor_reports_more_sessions_than_a_limit_allows() {
    let farm = SmallFarm::up(Plan {
        broker: |config, _| config.set("global", "max-sessions-per-user", 1),
        ..Plan::ONE_SERVER
    });
    let s1 = database(&farm, "s1");
    for display in [50, 51] {
        suspended(&farm, &s1, "alice", display);
    }
    assert!(is_placed(&farm.select("bob", "first")));
    suspended(&farm, &s1, "bob", 52);
    let lowered = PROFILES.replace("[first]\n", "[first]\nbroker-max-sessions=0\n");
    farm.site.write(PROFILES_FILE, &lowered);
    wait_until(|| {
        let problems = farm.doctor();
        let expected = [
            "max-sessions-per-user: the limit of 1 is exceeded by alice",
            "[first] broker-max-sessions: the limit of 0 is exceeded by 1",
        ];
        Progress::when(expected.iter().all(|line| problems.contains(line)), || {
            problems.clone()
        })
    });
}

#[test]
fn operators_see_limits_and_profiles_in_simulate_and_check_login() {
    let farm = SmallFarm::up(Plan {
        servers: &["s1", "s2"],
        // The start of the farm leaves a reservation in the first profile.
        profiles: Some("[farm]\nhost=s1 (127.0.0.1:22001)\n[second]\nhost=s2 (127.0.0.1:22002)\n"),
        agent: |config, _, _| config.set("max_sessions", 2),
        broker: |config, _| config.set("global", "max-sessions-per-user", 1),
        ..Plan::ONE_SERVER
    });
    let ctl = |args: &[&str]| {
        let output = farm.site.ctl(&[farm.seed]).args(args).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let s2 = database(&farm, "s2");
    wait_until(|| Progress::when(is_placed(&farm.select("alice", "second")), String::new));
    let id = s2.run("alice", 50).unwrap();
    wait_until(|| Progress::when(ctl(&["sessions"]).contains(&id), String::new));

    let text = ctl(&["simulate", "--without", "s2"]);
    assert!(
        text.ends_with("profiles without a server: second\n1 of the logins would find no server\n"),
        "{text}"
    );
    let text = ctl(&["simulate", "--without", "s1", "--logins", "50"]);
    assert!(
        text.ends_with("49 of the logins would find no server\n"),
        "{text}"
    );
    for (user, is_limited) in [("alice", true), ("bob", false)] {
        let text = ctl(&["check-login", user]);
        assert_eq!(
            text.contains("max-sessions-per-user is reached"),
            is_limited,
            "{text}"
        );
    }
}

#[test]
fn only_server_keeps_its_limit_while_its_agent_is_down() {
    let sshd = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = sshd.local_addr().unwrap().port();
    let mut farm = SmallFarm::up(Plan {
        agent: |config, _, _| config.set("max_sessions", 3),
        profiles: Some("[farm]\nhost=s1 (127.0.0.1:22001)\n"),
        ..Plan::ONE_SERVER
    });
    let profiles = format!("[only]\nhost=s1 (127.0.0.1:{port})\n");
    farm.site.write(PROFILES_FILE, &profiles);
    let is_sent = |farm: &SmallFarm, user| {
        farm.select(user, "only")
            .server
            .is_some_and(|server| server.1 == port)
    };
    wait_until(|| Progress::when(is_sent(&farm, USERS[0]), String::new));
    farm.agents[0].kill().unwrap();
    farm.daemon
        .wait_for_log(&["member left without notice"])
        .unwrap();
    let sent = [1, 2, 3].map(|number| is_sent(&farm, USERS[number]));
    assert_eq!(sent, [true, true, false]);
}
