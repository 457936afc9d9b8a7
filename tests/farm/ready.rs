//! Servers on which a login would fail: they say why before a user finds out, and are used only if no other one is left.

use tests::lab::{HostName, SERVICE};
use tests::wait::{Progress, wait_until};

use crate::mesh::{OPERATOR, program};
use crate::site::{BROKER, LabSite, Setup};

const S1: HostName = HostName::server(1);
const S2: HostName = HostName::server(2);

const PROFILES: &str = "\
[farm]
host=s1,s2
command=TERMINAL

[team]
host=s1
command=TERMINAL
acl-groups-allow=team-b

[other-port]
host=s1:2222,s2
command=TERMINAL
acl-users-allow=user009
";

#[test]
#[ignore = "needs root and X2Go software"]
fn servers_are_not_ready_while_a_login_would_fail_and_check_login_names_the_step() {
    let mut site = LabSite::up(Setup {
        servers: 2,
        open: true,
        profiles: PROFILES,
        ..Setup::default()
    });
    site.wait_until_placing(BROKER);
    let healthy = ctl(&site, "check-login alice --all");
    assert_has(
        &healthy,
        "[team] acl failed the user is not in acl-groups-allow in line 8",
    );
    assert_has(&healthy, "[farm] s2 home ok /home/alice");
    assert_has(&healthy, "alice can use farm.");
    assert!(healthy.ends_with("exit 0"), "{healthy}");
    assert_has(
        &ctl(&site, "check-login carol --all"),
        "[team] acl ok allowed by acl-groups-allow in line 8",
    );

    check_faults_of_users(&site);
    check_faults_of_servers(&site);
}

fn check_faults_of_users(site: &LabSite) {
    site.script(
        S1,
        "printf 'Match Group team-b\\nAllowTcpForwarding no\\n' >>/etc/ssh/sshd_config",
    );
    site.script(S2, "chage --expiredate 2020-01-01 carol");
    let stopped = wait_for_text(
        site,
        "check-login carol",
        "[farm] s1 sshd failed sshd has \"AllowTcpForwarding no\"",
    );
    assert_has(
        &stopped,
        "[farm] s2 account failed the account expired on 2020-01-01; extend",
    );
    assert_has(&stopped, "carol would get no desktop with farm, team.");
    assert!(stopped.ends_with("exit 1"), "{stopped}");
    let json = ctl(site, "check-login carol --profile team --json");
    let json = serde_json::Deserializer::from_str(&json)
        .into_iter::<serde_json::Value>()
        .next();
    let json = json.unwrap().unwrap();
    assert_eq!(json["would_work"], false);
    assert_eq!(
        json["profiles"][0]["servers"][0]["steps"][4]["code"],
        "sshd-forbids-sessions"
    );

    assert_eq!(server_of(site, "user009", "other-port"), "s2");
    assert_has(
        &ctl(site, "check-login user009"),
        "[other-port] s1:2222 port failed no sshd listens on port 2222",
    );
    // The only server of the profile is used all the same.
    assert_eq!(server_of(site, "carol", "team"), "s1");
    wait_for_text(site, "doctor", "can't log in here: carol (sshd has");
    assert_has(&ctl(site, "status"), "s1 ready");
}

fn check_faults_of_servers(site: &LabSite) {
    site.script(S1, "mount -t tmpfs -o size=64k,mode=1777 full /tmp");
    wait_for_text(site, "status", "s1 not ready \"/tmp is full\"");
    assert_has(&ctl(site, "doctor"), "s1: /tmp is full; free some space");
    for user in ["user001", "user002", "user003", "user004"] {
        assert_eq!(server_of(site, user, "farm"), "s2");
    }

    site.script(S2, "echo 'DisableForwarding yes' >>/etc/ssh/sshd_config");
    wait_for_text(
        site,
        "status",
        "s2 not ready \"sshd has \"DisableForwarding yes\"",
    );
    // A false alarm must not close the farm.
    assert!(["s1", "s2"].contains(&server_of(site, "user005", "farm").as_str()));

    site.script(S1, "umount /tmp");
    wait_for_text(site, "status", "s1 ready");
    assert_eq!(server_of(site, "user006", "farm"), "s1");
}

/// Returns the server in the answer, once there is one: on a busy machine, agents can answer too late.
fn server_of(site: &LabSite, user: &str, profile: &str) -> String {
    let fields = [
        ("task", "selectsession"),
        ("user", user),
        ("password", "any"),
        ("sid", profile),
    ];
    wait_until(|| {
        let answer = site.ask(BROKER, &fields).answer;
        match answer
            .as_ref()
            .ok()
            .and_then(|answer| answer.server.as_ref())
        {
            Some((server, _)) if server == "s1" || server == "s2" => {
                Progress::Ready(server.clone())
            }
            _ => Progress::NotYet(format!("{answer:?}")),
        }
    })
}

/// Returns the output of x2gobrokerctl and its exit code, with single spaces.
fn ctl(site: &LabSite, command: &str) -> String {
    let ctl = program("x2gobrokerctl");
    let script = format!("{ctl} --identity {OPERATOR} --replica broker1 {command}; echo exit $?");
    let text = site
        .lab
        .exec(BROKER, SERVICE, &["sh", "-c", &script])
        .unwrap();
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn wait_for_text(site: &LabSite, command: &str, part: &str) -> String {
    wait_until(|| match ctl(site, command) {
        text if text.contains(part) => Progress::Ready(text),
        text => Progress::NotYet(text),
    })
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in: {text}");
}
