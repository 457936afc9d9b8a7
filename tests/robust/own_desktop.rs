//! Logins of a user whose session is on a server with a dead or stalled agent. The host stays alive.

use std::thread;

use tests::http::HttpClient;
use tests::plain::PlainAnswer;
use tests::process::run;
use tests::session_db::SessionDatabase;
use tests::wait::{Progress, wait_until};

use crate::small_farm::{FIRST_SSH_PORT, Plan, SmallFarm, is_placed};

const TWO_SERVERS: Plan = Plan {
    servers: &["s1", "s2"],
    ..Plan::ONE_SERVER
};

/// Starts a farm in which alice has a suspended session on s1, which lasts as long as the returned database.
fn up(plan: Plan) -> (SmallFarm, SessionDatabase) {
    let farm = SmallFarm::up(plan);
    farm.wait_for_server("second", None);
    let s1 = SessionDatabase::open(&farm.site.session_database("s1"), "s1").unwrap();
    let id = s1.run("alice", 50).unwrap();
    s1.suspend(&id).unwrap();
    wait_until_listed(&farm, &id, true);
    (farm, s1)
}

fn wait_until_listed(farm: &SmallFarm, id: &str, is_listed: bool) {
    wait_until(|| {
        let table = ctl(farm, &["sessions"]);
        Progress::when(table.contains(id) == is_listed, || table.clone())
    });
}

fn ctl(farm: &SmallFarm, args: &[&str]) -> String {
    run(farm.site.ctl(&[farm.seed]).args(args)).unwrap()
}

/// Kills the agent of s1, and waits until the replica counts s1 as down.
fn lose_agent(farm: &mut SmallFarm) {
    farm.agents[0].kill().unwrap();
    let down = ["member left without notice", "node=s1"];
    farm.daemon.wait_for_log(&down).unwrap();
}

fn is_told_to_wait(answer: &PlainAnswer) -> bool {
    answer.text.contains("SERVER:Your-desktop-is-on-s1.")
}

fn is_on_s2(answer: &PlainAnswer) -> bool {
    is_placed(answer) && answer.text.contains(&format!(":{}\n", FIRST_SSH_PORT + 1))
}

/// Logs alice in, and calls `repair` while the login waits. Like a user, tries again if told to.
fn assert_resumed_after(farm: &mut SmallFarm, repair: impl FnOnce(&mut SmallFarm)) {
    let mut client = farm.client();
    let login = thread::spawn(move || {
        wait_until(|| {
            let answer = tests::plain::select_session(&mut client, "alice", "pw", "farm").unwrap();
            if is_told_to_wait(&answer) {
                return Progress::NotYet(answer.text);
            }
            Progress::Ready(answer)
        })
    });
    wait_until(|| {
        let waits = farm.daemon.log_lines(&["waiting for the server with"]);
        Progress::when(login.is_finished() || !waits.is_empty(), String::new)
    });
    repair(farm);
    let answer = login.join().unwrap();
    let id = answer.session_field(2).unwrap_or_default();
    assert!(id.starts_with("alice-50-"), "{}", answer.text);
}

#[test]
fn login_waits_for_an_agent_that_was_killed() {
    let (mut farm, _s1) = up(TWO_SERVERS);
    farm.agents[0].kill().unwrap();
    assert_resumed_after(&mut farm, |farm| farm.start_agent("s1"));
}

#[test]
fn login_waits_for_an_agent_that_stalls() {
    let (mut farm, _s1) = up(TWO_SERVERS);
    farm.agents[0].signal("STOP").unwrap();
    assert_resumed_after(&mut farm, |farm| farm.agents[0].signal("CONT").unwrap());
}

#[test]
fn login_waits_for_an_agent_that_restarts() {
    let (mut farm, _s1) = up(TWO_SERVERS);
    farm.agents[0].terminate().unwrap();
    farm.agents[0].wait_exit().unwrap();
    assert_resumed_after(&mut farm, |farm| farm.start_agent("s1"));
}

#[test]
fn sessions_stay_known_until_a_new_agent_has_read_the_database() {
    let (mut farm, s1) = up(TWO_SERVERS);
    let of_bob = s1.run("bob", 51).unwrap();
    wait_until_listed(&farm, &of_bob, true);
    farm.agents[0].terminate().unwrap();
    farm.agents[0].wait_exit().unwrap();
    s1.delete(&of_bob).unwrap();
    s1.execute("ALTER TABLE sessions RENAME TO hidden").unwrap();
    farm.start_agent("s1");
    wait_until(|| {
        let found = ctl(&farm, &["status"]);
        Progress::when(found.contains("has no table sessions"), || found.clone())
    });
    assert_resumed_after(&mut farm, |_| {
        s1.execute("ALTER TABLE hidden RENAME TO sessions").unwrap();
    });
    wait_until_listed(&farm, &of_bob, false);
}

#[test]
fn only_the_owner_of_a_desktop_is_told_to_wait_for_its_server() {
    let (mut farm, _s1) = up(TWO_SERVERS);
    lose_agent(&mut farm);
    for (user, profile) in [("bob", "farm"), ("alice", "second")] {
        let answer = farm.select(user, profile);
        assert!(is_on_s2(&answer), "{user}: {}", answer.text);
    }
    let waits = farm.daemon.log_lines(&["waiting for the server with"]);
    assert!(waits.is_empty(), "{waits:?}");

    // Her reservation on s2 makes no difference.
    let answer = farm.select("alice", "farm");
    assert!(is_told_to_wait(&answer), "{}", answer.text);
    let explained = ctl(&farm, &["explain", "alice"]);
    assert!(
        explained.contains("s1 has the user's desktop"),
        "{explained}"
    );
}

#[test]
fn doctor_names_waiting_users_and_one_command_releases_them_for_this_outage() {
    const LIMIT: (&str, &str, &str) = ("global", "max-sessions-per-user", "1");
    let (mut farm, s1) = up(Plan {
        broker: |config, _| config.set(LIMIT.0, LIMIT.1, LIMIT.2),
        ..TWO_SERVERS
    });
    let of_bob = s1.run("bob", 51).unwrap();
    wait_until_listed(&farm, &of_bob, true);
    let other = farm.start_replica("broker2", &[LIMIT]);
    let select_there = |user| {
        let mut client = HttpClient::new(other.http);
        tests::plain::select_session(&mut client, user, "pw", "farm")
    };
    wait_until(|| Progress::retry(select_there("carol")));
    lose_agent(&mut farm);
    assert!(is_told_to_wait(&select_there("alice").unwrap()));
    let wait_for_doctor = |farm: &SmallFarm, is_named: bool| {
        wait_until(|| {
            let problems = farm.doctor();
            let has = problems.contains("s1: users wait for their desktops here: alice")
                && problems.contains("x2gobrokerctl stop-waiting s1");
            Progress::when(has == is_named, || problems)
        });
    };
    wait_for_doctor(&farm, true);

    let said = ctl(&farm, &["stop-waiting", "s1"]);
    assert!(said.contains("broker2"), "{said}");
    for answer in [select_there("alice").unwrap(), farm.select("alice", "farm")] {
        assert!(is_on_s2(&answer), "{}", answer.text);
    }
    wait_for_doctor(&farm, false);
    let explained = ctl(&farm, &["explain", "alice"]);
    assert!(explained.contains("an operator has ended"), "{explained}");

    farm.start_agent("s1");
    wait_until(|| {
        let status = ctl(&farm, &["status"]);
        let is_back = status
            .lines()
            .any(|line| line.split_whitespace().take(2).eq(["s1", "ready"]));
        Progress::when(is_back, || status)
    });
    farm.agents.last_mut().unwrap().kill().unwrap();
    assert!(is_told_to_wait(&farm.select("bob", "farm")));
}

#[test]
fn session_that_starts_while_its_agent_is_dead_is_awaited() {
    let mut farm = SmallFarm::up(TWO_SERVERS);
    farm.wait_for_server("first", None);
    farm.wait_for_server("second", None);
    assert!(is_placed(&farm.select("alice", "first")));
    lose_agent(&mut farm);
    let s1 = SessionDatabase::open(&farm.site.session_database("s1"), "s1").unwrap();
    s1.suspend(&s1.run("alice", 50).unwrap()).unwrap();
    assert_resumed_after(&mut farm, |farm| farm.start_agent("s1"));
}

#[test]
fn second_desktop_is_given_after_the_set_time_and_reported() {
    let (mut farm, _s1) = up(Plan {
        broker: |config, _| config.set("global", "other-server-after", 3),
        ..TWO_SERVERS
    });
    let killed = tests::wait::now();
    farm.agents[0].kill().unwrap();
    let answer = wait_until(|| match farm.select("alice", "farm") {
        answer if is_told_to_wait(&answer) => Progress::NotYet(answer.text),
        answer => Progress::Ready(answer),
    });
    assert!(is_on_s2(&answer), "{}", answer.text);
    assert!(killed.elapsed().as_secs() >= 3, "{:?}", killed.elapsed());
    let reason = "got a second desktop: s1 has the first one";
    for command in [&["explain", "alice"][..], &["events"]] {
        let shown = ctl(&farm, command);
        assert!(shown.contains(reason), "{shown}");
    }
}

#[test]
fn second_desktop_is_reported_if_the_server_refuses_to_resume_the_first() {
    let (farm, _s1) = up(TWO_SERVERS);
    ctl(&farm, &["drain", "s1", "--deadline=1s", "--then=suspend"]);
    wait_until(|| {
        let answer = farm.select("alice", "farm");
        Progress::when(is_on_s2(&answer), || answer.text.clone())
    });
    let reason = "got a second desktop: s1 has the first one, but refuses to resume it";
    let shown = ctl(&farm, &["explain", "alice"]);
    assert!(shown.contains(reason), "{shown}");
}

#[test]
fn session_without_an_agent_counts_for_the_limit_of_its_user() {
    let (mut farm, _s1) = up(Plan {
        broker: |config, _| {
            config
                .set("global", "other-server-after", 0)
                .set("global", "max-sessions-per-user", 1)
        },
        ..TWO_SERVERS
    });
    lose_agent(&mut farm);
    for profile in ["farm", "second"] {
        let answer = farm.select("alice", profile);
        assert!(!is_placed(&answer), "{profile}: {}", answer.text);
    }
    assert!(is_on_s2(&farm.select("bob", "farm")));
}

#[test]
fn user_with_a_second_desktop_is_offered_both_and_named_by_doctor() {
    let (mut farm, s1) = up(Plan {
        broker: |config, _| config.set("global", "other-server-after", 0),
        // Clients use one port for all sessions that they are offered.
        profiles: Some(
            "[DEFAULT]\nhost=s1 (127.0.0.2:22002),s2 (127.0.0.1:22002)\n[farm]\n[second]\n",
        ),
        ..TWO_SERVERS
    });
    lose_agent(&mut farm);
    wait_until(|| {
        let answer = farm.select("alice", "farm");
        Progress::when(is_on_s2(&answer), || answer.text.clone())
    });
    let s2 = SessionDatabase::open(&farm.site.session_database("s2"), "s2").unwrap();
    let second = s2.run("alice", 51).unwrap();
    s2.suspend(&second).unwrap();
    farm.start_agent("s1");
    let expect = |n_offered: usize, is_reported: bool| {
        wait_until(|| {
            let answer = farm.select("alice", "farm");
            Progress::when(answer.session_info.len() == n_offered, || answer.text)
        });
        let line = "s2: users have a second desktop here: alice (the first is on s1)";
        wait_until(|| {
            let problems = farm.doctor();
            Progress::when(problems.contains(line) == is_reported, || problems)
        });
    };
    expect(2, true);
    s2.delete(&second).unwrap();
    expect(1, false);
    drop(s1);
}

#[test]
fn new_replica_learns_from_another_one_of_a_session_whose_agent_is_dead() {
    let (mut farm, _s1) = up(TWO_SERVERS);
    lose_agent(&mut farm);
    let other = farm.start_replica("broker2", &[]);
    // On a busy machine, the replica can start before it knows any server. No answer may name another one.
    wait_until(|| {
        let mut client = HttpClient::new(other.http);
        match tests::plain::select_session(&mut client, "alice", "pw", "farm") {
            Ok(answer) if is_on_s2(&answer) => Progress::Failed(answer.text),
            Ok(answer) => Progress::when(is_told_to_wait(&answer), || answer.text.clone()),
            Err(refused) => Progress::NotYet(format!("{refused:#}")),
        }
    });
}

#[test]
fn broker_that_restarts_while_an_agent_is_down_still_knows_its_sessions() {
    let (mut farm, _s1) = up(TWO_SERVERS);
    farm.agents[0].kill().unwrap();
    farm.restart_daemon();
    farm.wait_for_server("second", None);
    let answer = farm.select("alice", "farm");
    assert!(is_told_to_wait(&answer), "{}", answer.text);
}

#[test]
fn remembered_server_stays_in_profiles_that_select_by_label() {
    let (mut farm, _s1) = up(Plan {
        profiles: Some("[DEFAULT]\nsshport=22002\n[farm]\nhost=@all\n[second]\nhost=s2\n"),
        ..TWO_SERVERS
    });
    // Gossip would tell the new broker about s1, as long as the agent of s2 has known it.
    for agent in &mut farm.agents {
        agent.kill().unwrap();
    }
    farm.restart_daemon();
    let answer = farm.select("alice", "farm");
    assert!(is_told_to_wait(&answer), "{}", answer.text);
}
