//! Planned maintenance and changed labels, as operators and X2Go Client see them.

use std::collections::BTreeMap;

use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm, is_placed};

const FARM: Plan = Plan {
    servers: &["s1", "s2"],
    ..Plan::ONE_SERVER
};

/// Returns both outputs of a command that succeeds.
fn ctl(farm: &SmallFarm, line: &str) -> String {
    let mut ctl = farm.site.ctl(&[farm.seed]);
    let output = ctl.args(line.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{text}");
    text
}

/// Waits until X2Go Client would show this name for the profile `farm`.
fn wait_for_name(farm: &SmallFarm, beginning: &str) {
    wait_until(|| {
        let list = farm.list("alice").text;
        Progress::when(list.contains(&format!("\nname={beginning}")), || list)
    });
}

#[test]
fn planned_drain_is_announced_and_closes_nothing_yet() {
    let farm = SmallFarm::up(FARM);
    farm.wait_for_server("second", None);
    let said = ctl(&farm, "drain --all --from 10d --until 11d --then terminate");
    for part in [
        "s1 is ready, drain planned from ",
        "will be terminated, and their unsaved work is lost",
        "no server takes new sessions of the profile farm, first, second during this drain",
    ] {
        assert!(said.contains(part), "{said}");
    }
    wait_for_name(&farm, "Farm (maintenance ");
    farm.log_in("alice");

    let said = ctl(&farm, "drain --all --until 2h --message Secret");
    assert!(said.contains("and then drain --from WHEN"), "{said}");
    wait_for_name(&farm, "Farm (closed until ");
    assert!(!farm.list("bob").text.contains("Secret"));
    assert!(!is_placed(&farm.select("bob", "farm")));
    assert!(ctl(&farm, "undrain --all").contains("s2 is ready, drain planned"));
    ctl(&farm, "undrain --all --planned");
    wait_for_name(&farm, "Farm\n");

    let said = ctl(&farm, "drain s1 --from 3h");
    assert!(said.contains("of the profile first during"), "{said}");
    wait_for_name(&farm, "Only s1 (maintenance ");
    assert!(is_placed(&farm.select("bob", "first")));
}

#[test]
fn new_label_takes_a_server_out_of_a_profile_without_a_restart() {
    let farm = SmallFarm::up(Plan {
        profiles: Some("[farm]\nhost=@all, !@class\nsshport=22001\n"),
        ..Plan::ONE_SERVER
    });
    let wait_for_server = |expected: &str| {
        wait_until(|| {
            let answer = farm.select("alice", "farm");
            let server = answer.server.as_ref().filter(|_| is_placed(&answer));
            Progress::when(server.map_or("", |it| &it.0) == expected, || {
                answer.text.clone()
            })
        });
    };
    wait_for_server("s1");
    let labels = BTreeMap::from([("class", "yes")]);
    let config = farm.agent_config("s1").set("labels", labels);
    farm.site.write("s1.toml", &config);
    wait_for_server("");
}
