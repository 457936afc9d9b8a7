//! People who wait at the prompts of a broker keep nobody else out.

use tests::lab::{CLIENT_HOST, HostName, farm_user};
use tests::process::Process;
use tests::wait::{Progress, now, wait_until};

use super::{PUSH_SECONDS, ask_duo, start_duo};
use crate::requests::give_passwords;
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn class_waits_for_pushes_and_abandoned_logins_keep_nobody_out() {
    let site = LabSite::up(Setup {
        settings: &[("http", "user-page", "yes")],
        ..Setup::default()
    });
    give_passwords(&site, 30);
    let _duo = start_duo(&site.lab, BROKER, PUSH_SECONDS);
    ask_duo(&site, BROKER);
    let n_processes = || {
        let found = site.script(BROKER, "pgrep -cf '^/proc/self/exe --conversation' || true");
        found.trim().parse::<usize>().unwrap()
    };
    let wait_for_no_process = || wait_until(|| Progress::when(n_processes() == 0, String::new));

    let begun = now();
    let pupil = |number| {
        format!(
            "{}:{}",
            farm_user(number),
            if number <= 5 { "" } else { "1" }
        )
    };
    let class = come(&site, CLIENT_HOST, "class", (1..=30).map(pupil));
    wait_for(&class, "is asked", 30);
    assert_eq!(
        class.log_lines(&["is in"]),
        [""; 0],
        "they did not wait at the same time"
    );
    wait_for(&class, IS_IN, 25);
    println!("FIGURE 25 of 30 were in after {:.0?}", begun.elapsed());
    assert_eq!(n_processes(), 5);
    drop(class);
    wait_for_no_process();
    wait_until(|| {
        Progress::when(
            site.logged(BROKER, &["access denied", "a prompt got no answer"])
                .len()
                == 5,
            String::new,
        )
    });

    // With these, the address would have more failures than are free.
    for _ in 0..2 {
        let leaving = come(
            &site,
            CLIENT_HOST,
            "leaving",
            (1..=25).map(|number| format!("{}:", farm_user(number))),
        );
        wait_for(&leaving, "is asked", 25);
        drop(leaving);
        wait_for_no_process();
    }
    let newcomer = come(&site, CLIENT_HOST, "newcomer", ["alice:".to_owned()]);
    wait_for(&newcomer, "is asked", 1);
    drop(newcomer);
    wait_for_no_process();

    let idlers = (0..500).map(|number| format!("{}:", farm_user(number % 30 + 1)));
    let flood = come(&site, CLIENT_HOST, "flood", idlers);
    wait_for(&flood, "has come", 1);
    wait_for(&flood, "is asked", 48);
    let memory = "for id in $(pgrep -f '^/proc/self/exe --conversation'); do grep ^Pss: /proc/$id/smaps_rollup; done \
                  | awk '{ sum += $2 } END { print int(sum / NR) }'";
    println!(
        "FIGURE a waiting process needs {} kB",
        site.script(BROKER, memory).trim()
    );
    let begun = now();
    let other = come(&site, BROKER, "other", [format!("{}:1", farm_user(1))]);
    wait_for(&other, "is asked", 1);
    println!(
        "FIGURE during the flood, another address was asked after {:.1?}",
        begun.elapsed()
    );
    wait_for(&other, IS_IN, 1);
    assert_eq!(n_processes(), 48);
    drop(flood);
    wait_for_no_process();
}

fn come(
    site: &LabSite,
    host: HostName,
    name: &str,
    people: impl IntoIterator<Item = String>,
) -> Process {
    let people = Vec::from_iter(people);
    let mut argv = vec![
        "/usr/bin/python3",
        "-c",
        include_str!("crowd.py"),
        "broker1",
    ];
    argv.extend(people.iter().map(String::as_str));
    site.lab.start(host, "root", name, &argv).unwrap()
}

#[track_caller]
fn wait_for(crowd: &Process, event: &str, n_people: usize) {
    wait_until(|| {
        Progress::when(crowd.log_lines(&[event]).len() >= n_people, || {
            crowd.diagnostics()
        })
    });
}

const IS_IN: &str = "is in; the ticket gives 303 and 403";
