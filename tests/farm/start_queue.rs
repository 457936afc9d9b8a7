//! The turns that starts take on a tuned server, beside neighbours in trouble.

use std::time::Duration;

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use tests::lab::farm_user;
use tests::process::Process;
use tests::wait::{Progress, now, wait_until};

use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::{PROFILES, SERVER, up_on_debian_12};
use crate::requests::give_passwords;
use crate::site::{BROKER, LabSite};
use crate::x2goserver_starts::{START, wait_for};

#[test]
#[ignore = "needs root and X2Go software"]
fn start_waits_only_for_busy_starts_and_only_with_its_client_and_an_agent() {
    let mut site = up_with_one_place();
    site.script(SERVER, SCRIPTED_STARTS);

    // bob and carol are logged in before alice has her turn, so that they enter the queue at once.
    let client = site
        .lab
        .start(SERVER, "root", "ssh", &[&SSH_AS_BOB[..], &[START]].concat());
    let mut client = client.unwrap();
    let _carol = begin_start(&site, "carol");
    wait_for(&site, "ls /tmp/arrived-bob /tmp/arrived-carol");
    let _alice = begin_start(&site, "alice");
    wait_for(&site, "pgrep -u bob -f 'hold-tur[n]'");
    client.kill().unwrap();
    // The pings of a live agent must not end this wait, which is longer than their timeout.
    assert!(turn_of(&site, "carol") - turn_of(&site, "alice") > 9.5);
    wait_for(&site, "! pgrep -u bob x2gostartagent");
    site.script(
        SERVER,
        "test ! -e /tmp/turn-bob; pkill -u alice; pkill -u carol",
    );

    // These starts sleep, so their turns last a second, however busy this machine is. Busy ones would last ten.
    let sleepers = [1, 2, 3, 4].map(farm_user);
    let _sleeping = sleepers.each_ref().map(|user| {
        let start = begin_start(&site, user);
        wait_for(&site, &format!("test -e /tmp/arrived-{user}"));
        start
    });
    site.script(SERVER, "touch /tmp/go");
    let mut turns = sleepers.map(|user| turn_of(&site, &user));
    turns.sort_by(f64::total_cmp);
    assert!(turns[3] - turns[0] < 20.0, "{turns:?}");

    site.agent(SERVER).signal("STOP").unwrap();
    time_start(&site, &farm_user(10));
    let waited = turn_of(&site, &farm_user(10)) - time_in(&site, "/tmp/arrived-user010");
    assert!(waited < 60.0, "{waited}");
    site.kill_agent(SERVER);
    time_start(&site, &farm_user(11));
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn troubled_neighbours_cost_a_start_at_most_15_seconds() {
    let site = up_with_one_place();
    give_passwords(&site, 60);
    site.script(SERVER, TROUBLES);
    let mut users = (1..).map(farm_user);
    let mut measure = |trouble: &str, client| {
        let neighbours = Vec::from_iter(users.by_ref().take(6));
        let healthy = users.next().unwrap();
        for user in &neighbours {
            let argv = ["sh", "-ec", &format!("cd; {trouble}")];
            site.lab.exec(SERVER, user, &argv).unwrap();
        }
        ["untune", "tune"].map(|command| {
            site.script(SERVER, command);
            // Without the tuning, simultaneous starts can pick the same display and fail. A start alone is the stricter measure.
            let took = if command == "tune" {
                time_start_beside(&site, &healthy, &neighbours, client)
            } else {
                time_start(&site, &healthy)
            };
            let all = format!("{},{healthy}", neighbours.join(","));
            wait_for(&site, &format!("! pkill -KILL -u {all}"));
            site.script(SERVER, FORGET_SESSIONS);
            took
        })
    };
    let mut rows = Vec::new();
    for (name, trouble, client) in [
        ("stale locks", STALE_LOCK, Client::X2Go),
        (
            "slow pre-start hooks",
            "echo 'sleep 60' >pre-start.d",
            Client::X2Go,
        ),
        (
            "slow post-start hooks",
            "echo 'sleep 60' >post-start.d",
            Client::X2Go,
        ),
        (
            "polling hooks",
            "echo 'while sleep 0.1; do :; done' >pre-start.d",
            Client::X2Go,
        ),
        ("stale locks of browsers", STALE_LOCK, Client::Browser),
        (
            "slow login files of browsers",
            "echo 'sleep 60' >.bash_profile",
            Client::Browser,
        ),
    ] {
        rows.push((name, measure(trouble, client)));
    }
    site.agent(SERVER).signal("STOP").unwrap();
    rows.push(("a stopped agent", measure(":", Client::X2Go)));
    for (name, [untuned, tuned]) in &rows {
        println!("FIGURE beside {name}: {tuned:.1?}, and {untuned:.1?} alone on an untuned server");
    }
    rows.retain(|(_, [untuned, tuned])| *tuned > *untuned + Duration::from_secs(15));
    assert_eq!(rows, []);
}

#[derive(Clone, Copy, Debug)]
enum Client {
    X2Go,
    Browser,
}

/// The agent inherits this thread's two cores.
fn up_with_one_place() -> LabSite {
    let allowed = sched_getaffinity(None).unwrap();
    let cores = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core));
    let mut two = CpuSet::new();
    cores.take(2).for_each(|core| two.set(core));
    sched_setaffinity(None, &two).unwrap();
    up_on_debian_12(1, PROFILES, |_| {})
}

fn begin_start(site: &LabSite, user: &str) -> Process {
    let argv = ["sh", "-c", START];
    site.lab.start(SERVER, user, "start", &argv).unwrap()
}

fn time_start(site: &LabSite, user: &str) -> Duration {
    let begun = now();
    let started = site.lab.exec(SERVER, user, &["sh", "-c", START]).unwrap();
    assert!(started.contains("_stDdesk"), "{started}");
    begun.elapsed()
}

/// Times a start that begins when all neighbours are under way or in line.
fn time_start_beside(
    site: &LabSite,
    user: &str,
    neighbours: &[String],
    client: Client,
) -> Duration {
    let (mut starts, mut tabs) = (Vec::new(), Vec::new());
    for user in neighbours {
        match client {
            Client::X2Go => starts.push(begin_start(site, user)),
            Client::Browser => tabs.push(Tab::open(&site.lab, BROKER, user, "profile=office")),
        }
    }
    for tab in &tabs {
        wait_until(|| {
            let is_queued = tab.has_seen("in line") || tab.has_seen("Starting your");
            Progress::when(is_queued, || tab.diagnostics())
        });
    }
    for user in neighbours.iter().take(starts.len()) {
        wait_for(site, &format!("rm /tmp/arrived-{user}"));
    }
    time_start(site, user)
}

/// Waits for the user's turn, and returns its time in seconds.
fn turn_of(site: &LabSite, user: &str) -> f64 {
    time_in(site, &format!("/tmp/turn-{user}"))
}

fn time_in(site: &LabSite, file: &str) -> f64 {
    let time = wait_for(site, &format!("stat --printf %.3Y {file}"));
    time.parse().unwrap()
}

const SSH_AS_BOB: [&str; 7] = [
    "ssh",
    "-ni/run/key",
    "-oStrictHostKeyChecking=no",
    "-oUserKnownHostsFile=/dev/null",
    "-oBatchMode=yes",
    "-lbob",
    "s1",
];

/// Adds steps before and after the tuning. alice keeps a core busy, but leaves it to any other process.
const SCRIPTED_STARTS: &str = r#"
    ssh-keygen -q -t ed25519 -N '' -f /run/key
    install -D -o bob -m 600 /run/key.pub ~bob/.ssh/authorized_keys
    cat >/etc/x2go/before-turn <<'END'
touch /tmp/arrived-$USER
case $USER in
bob | carol) until [ -e /tmp/turn-alice ]; do sleep 0.1; done ;;
user00?) until [ -e /tmp/go ]; do sleep 0.1; done ;;
esac
END
    cat >/etc/x2go/in-turn <<'END'
touch /tmp/turn-$USER
case $USER in
alice) chrt --idle 0 sh -c 'while :; do :; done' ;;
carol | user00?) sleep infinity ;;
esac
END
    chmod 644 /etc/x2go/*-turn
    sed -i -e '1i . /etc/x2go/before-turn' -e '1a . /etc/x2go/in-turn' /etc/x2go/x2goagent.options"#;

/// Installs hooks that run files in the user's home, and commands that switch the tuning.
const TROUBLES: &str = r#"
    for event in pre-start.d post-start.d; do
        printf '#!/bin/sh\n[ ! -e ~/%s ] || . ~/%s\n' $event $event | install /dev/stdin /usr/lib/x2go/extensions/$event/100_site
    done
    cd /etc/x2go
    sed -i '1i touch /tmp/arrived-$USER' x2goagent.options
    cp x2goagent.options tune.options
    grep -v x2gobroker/tuning x2goagent.options >untune.options
    for name in tune untune; do
        printf '#!/bin/sh\ncat /etc/x2go/%s.options >/etc/x2go/x2goagent.options\n' $name | install /dev/stdin /usr/local/bin/$name
    done"#;
const STALE_LOCK: &str = "touch .Xauthority-c; ln .Xauthority-c .Xauthority-l";
const FORGET_SESSIONS: &str = "sqlite3 -cmd '.timeout 9000' /var/lib/x2go/x2go_sessions 'DELETE FROM sessions; DELETE FROM used_ports'";
