//! Missing, unreadable and partly invalid session profiles.

use std::fs;

use tests::process::{command, run};
use tests::site::PROFILES_FILE;
use tests::wait::{Progress, wait_until};

use crate::small_farm::{PROFILES, Plan, SmallFarm};

#[test]
fn replica_works_with_the_profiles_that_it_could_read_last() {
    let mut farm = SmallFarm::up(Plan {
        profiles: None,
        ..Plan::ONE_SERVER
    });
    let file = farm.site.path(PROFILES_FILE);
    let name = file.display().to_string();
    let missing = [" ERROR ", &name, "this file can't be read: No such file"];
    farm.daemon.wait_for_log(&missing).unwrap();
    let answer = farm.list("alice");
    assert_eq!(
        (answer.granted, answer.profiles.len()),
        (true, 0),
        "{}",
        answer.text
    );
    let server = farm.select("alice", "farm").server.unwrap().0;
    assert_eq!(server, "no-server-available");

    farm.site.write(PROFILES_FILE, PROFILES);
    let read = ["configuration and session profiles read", "n_profiles=3"];
    farm.daemon.wait_for_log(&read).unwrap();
    assert_eq!(farm.list("alice").profiles.len(), 3);
    farm.wait_for_server("farm", None);

    let stay = [
        "ERROR",
        "can't be used; the old settings stay",
        "n_profiles=3",
    ];

    // Both invalid lines are reported.
    farm.site.write(
        PROFILES_FILE,
        &PROFILES.replace("user=BROKER_USER\n", "what is this\nand this\n"),
    );
    farm.daemon.wait_for_log(&stay).unwrap();
    let positions = [format!("{name}:3: "), format!("{name}:4: ")];
    for position in &positions {
        assert_eq!(farm.daemon.log_lines(&["ERROR", position]).len(), 1);
    }
    assert_eq!(farm.list("alice").profiles.len(), 3);
    farm.log_in("alice");

    // UTF-16, as some editors save it.
    fs::write(&file, b"\xff\xfe[\0f\0]\0\n\0").unwrap();
    let not_text = ["ERROR", &format!("{name}:1: ")];
    farm.daemon.wait_for_log(&not_text).unwrap();
    farm.log_in("bob");

    fs::remove_file(&file).unwrap();
    wait_until(|| {
        let n_kept = farm.daemon.log_lines(&stay).len();
        Progress::when(n_kept == 3, || format!("kept {n_kept} times"))
    });
    farm.log_in("carol");

    let broken = format!(
        "{PROFILES}\n[more]\nname=More\nhost=s1\n[broken]\nname=Broken\nhost=s1\nno separator\n"
    );
    let line = broken.lines().count();
    farm.site.write(PROFILES_FILE, &broken);
    let message = format!("{name}:{line}: [broken] expected key = value");
    farm.daemon.wait_for_log(&["ERROR", &message]).unwrap();
    let read = ["configuration and session profiles read", "n_profiles=4"];
    farm.daemon.wait_for_log(&read).unwrap();
    let listed = farm.list("alice");
    let ids: Vec<&str> = listed
        .profiles
        .iter()
        .map(|profile| profile.id.as_str())
        .collect();
    assert_eq!(ids, ["farm", "first", "more", "second"]);
    farm.log_in("dave");

    // The daemon stops although it can't read the profiles.
    fs::remove_file(&file).unwrap();
    // Opening a FIFO without a writer blocks, like a file on a dead file server.
    run(command("mkfifo").arg(&file)).unwrap();
    farm.daemon.signal("HUP").unwrap();
    let again = ["reloading the configuration"];
    farm.daemon.wait_for_log(&again).unwrap();
    farm.log_in("alice");
    farm.daemon.terminate().unwrap();
    let ended = farm.daemon.wait_exit().unwrap();
    assert_eq!(ended.code(), Some(0));
}
