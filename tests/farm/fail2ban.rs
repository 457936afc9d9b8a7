//! The shipped filter, in a real fail2ban.

use std::{fs, thread};

use broker::auth::WhyDenied;
use tests::lab::{CLIENT_HOST, HostName, Lab, Plan, System, farm_user, password};
use tests::process::{command, run};
use tests::wait::{Progress, wait_until};

use crate::units::{self, DAEMON, install_units, start};

const BROKER: HostName = HostName::broker(1);
const FILTER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../deploy/fail2ban/x2gobroker.conf"
);

#[test]
#[ignore = "needs root and X2Go software"]
fn jail_of_the_filter_bans_a_client_that_guesses_passwords_but_not_a_class() {
    let plan = Plan {
        brokers: 1,
        servers: 0,
        system: System::Debian12,
    };
    let lab = &Lab::up(plan, &tests::binaries::folder().unwrap()).unwrap();
    install_units(lab, BROKER);
    let filter = fs::read_to_string(FILTER).unwrap();
    let example = filter.lines().filter_map(|line| line.strip_prefix("#   "));
    let jail = String::from_iter(example.flat_map(|line| [line, "\n"])) + "banaction = nftables\n";
    for (path, text) in [
        ("/etc/fail2ban/filter.d/x2gobroker.conf", filter.as_str()),
        ("/etc/fail2ban/jail.d/x2gobroker.conf", &jail),
        (
            "/etc/pam.d/x2gobroker",
            include_str!("../../deploy/pam.d/x2gobroker"),
        ),
        (
            "/etc/x2go/x2gobroker.conf",
            "[broker_inifile]\nenable = true\n",
        ),
        (
            "/etc/x2go/broker/x2gobroker-sessionprofiles.conf",
            "[a]\nhost=s1\n",
        ),
        (
            "/etc/x2go/broker/defaults.conf",
            "[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8443\n",
        ),
    ] {
        lab.write(BROKER, "root", path, text).unwrap();
    }
    let broker = &lab.boot(BROKER).unwrap();
    units::run(
        broker,
        "chmod -R a+rX /etc/x2go; rm /etc/fail2ban/jail.d/defaults-debian.conf",
    );
    start(broker, &[DAEMON, "fail2ban"]);
    let post = |form: &str| {
        let curl = ["curl", "-sS", "-d", form, "http://broker1:8443/plain/"];
        lab.exec(CLIENT_HOST, "desk", &curl)
    };
    let log_in =
        |password: &str| post(&format!("task=listsessions&user=alice&password={password}"));
    assert!(
        log_in(&password("alice"))
            .unwrap()
            .contains("Access granted")
    );
    let mistype = |pupils: std::ops::RangeInclusive<u32>, banned: &str| {
        let counted = format!("Total failed:\t{}\n", pupils.end());
        thread::scope(|scope| {
            for pupil in pupils {
                let form = format!("task=listsessions&user={}&password=typo", farm_user(pupil));
                scope.spawn(move || assert!(post(&form).unwrap().contains("Access denied")));
            }
        });
        wait_until(|| {
            let status = units::run(broker, "fail2ban-client status x2gobroker 2>&1 || true");
            let is_done = status.contains(&counted) && status.contains(banned);
            Progress::when(is_done, || status.clone())
        });
    };
    mistype(1..=8, "Total banned:\t0\n");
    assert!(
        log_in(&password("alice"))
            .unwrap()
            .contains("Access granted")
    );
    assert_eq!(
        units::run(broker, "fail2ban-client get x2gobroker maxretry"),
        "50\n"
    );
    units::run(broker, "fail2ban-client set x2gobroker maxretry 9");
    mistype(9..=9, "Total banned:\t1\n");
    wait_until(|| Progress::when(log_in(&password("alice")).is_err(), String::new));
}

#[test]
#[ignore = "needs fail2ban"]
fn filter_finds_only_refused_passwords_in_any_order_of_keys() {
    let released = include_str!("../data/released/94f91527/broker-state/audit.log");
    let denied = released
        .lines()
        .find(|line| line.contains("denied"))
        .unwrap();
    let from = |client: &str| denied.replace("10.86.0.1", client);
    let fields = from("10.0.0.1");
    let reversed: Vec<&str> = fields
        .trim_matches(['{', '}'])
        .rsplit(",\"")
        .map(|it| it.trim_start_matches('"'))
        .collect();
    let innocent = from("10.9.9.9");
    let in_log = "2026-12-26T06:19:35.949123Z  INFO";
    let lines = [
        released.trim_end().to_owned(),
        format!("{{\"{}}}", reversed.join(",\"")),
        from("fd00::2"),
        format!("{in_log} audit: {}", from("10.0.0.3")),
        from("10.0.0.4").replace("\"bob\"", r#""a\",\"client\":\"10.9.9.9\",\"by\":\"x""#),
        // Of the xpra gateway.
        from("10.0.0.5").replace("\"by\":\"password\"", "\"frontend\":\"xpra\""),
        innocent.replace("\"password\"", "\"AUTHID\""),
        innocent.replace(
            "user or password is wrong, or the account is closed",
            &WhyDenied::Unavailable.to_string(),
        ),
        innocent.replace(
            "user or password is wrong, or the account is closed",
            &WhyDenied::Expired.to_string(),
        ),
        innocent.replace(
            "user or password is wrong, or the account is closed",
            &WhyDenied::Unanswered.to_string(),
        ),
        format!("{in_log} broker::auth: access denied user=x INFO audit: {innocent}"),
    ];
    let log = tempfile::NamedTempFile::new().unwrap();
    fs::write(&log, lines.join("\n") + "\n").unwrap();
    let mut search = command("fail2ban-regex");
    search
        .args(["--out", "<ip> <time>"])
        .arg(log.path())
        .arg(FILTER);
    let clients = [
        "10.86.0.1",
        "10.0.0.1",
        "fd00::2",
        "10.0.0.3",
        "10.0.0.4",
        "10.0.0.5",
    ];
    let expected = clients.map(|client| format!("{client} 1798265975\n"));
    assert_eq!(run(&mut search).unwrap(), expected.concat());
}
