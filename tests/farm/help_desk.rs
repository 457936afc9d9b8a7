//! The usual calls at a help desk, answered with the operator page alone.

use tests::lab::{HostName, Lab};
use tests::wait::{Progress, wait_until};

use crate::mesh::{PROFILES_PATH, operate_farm};
use crate::operator_page::{install_scripts, save_pictures};
use crate::site::{BROKER, LabSite, PROFILES, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn page_tells_why_users_are_refused_or_slow() {
    let site = LabSite::up(Setup {
        brokers: 2,
        servers: 3,
        settings: &[
            ("operators", "group", "x2gobroker-operators"),
            ("http", "browser-desktops", "yes"),
        ],
        profiles: &format!("{PROFILES}{FURTHER_PROFILES}"),
        ..Setup::default()
    });
    let second = HostName::broker(2);
    site.script(second, &format!("sed -i '/^.new.$/,$d' {PROFILES_PATH}"));
    let (_desktop, session) = site.start_session(BROKER, "bob", "Farm");
    let _busy = site
        .lab
        .start(
            session.server,
            "bob",
            "busy",
            &["nice", "sha256sum", "/dev/zero"],
        )
        .unwrap();
    let select = |user, password, sid| {
        site.ask(
            second,
            &[
                ("task", "selectsession"),
                ("user", user),
                ("password", password),
                ("sid", sid),
            ],
        );
    };
    select("bob", "pw-bob", "cad");
    select("bob", "wrong", "farm");
    select("s3cret", "bob", "farm");
    site.script(second, "chage --expiredate 1 carol");
    select("carol", "pw-carol", "farm");
    site.script(second, ASK_FOR_CODES);
    select("alice", "pw-alice", "farm");

    let script = "/run/help_desk.py";
    install_scripts(&site.lab, script, include_str!("help_desk.py"));
    site.lab
        .exec(BROKER, "root", &["/usr/bin/python3", script, Lab::SHARED])
        .unwrap();
    for page in [
        "user",
        "from-home",
        "in-browser",
        "brokers",
        "list",
        "manage",
        "usage",
    ] {
        save_pictures(
            &site.lab,
            &[&format!("{page}-1280"), &format!("{page}-390")],
        );
    }
    let operate = |command: &str| operate_farm(&site.lab, &Vec::from_iter(command.split(' ')));
    let (explained, usage) = (
        operate("explain bob"),
        operate("usage --by user,profile --csv"),
    );
    println!("{explained}{}", operate("usage --by day,server"));
    assert!(explained.contains("broker2: bob was refused from"));
    assert!(
        usage.contains("\"bob\",\"farm\",0.") && usage.ends_with(",1\n"),
        "{usage}"
    );

    site.script(session.server, "pkill -STOP x2goagent");
    let checked = operate("check-login bob --profile Farm");
    assert!(
        checked.starts_with("The desktop of bob") && checked.contains(&session.id),
        "{checked}"
    );

    operate("drain s3");
    wait_until(|| Progress::when(operate("status s3").contains("draining"), String::new));
    site.script(HostName::server(3), "pkill -x x2gobroker-agen");
    let status = || operate("status s3 --json");
    wait_until(|| Progress::when(status().contains("after a drain"), status));
}

const FURTHER_PROFILES: &str = "
[cad]
name=CAD
host=s1
acl-users-allow=alice
[hr]
name=Payroll
host=s1
acl-clients-allow=192.0.2.0/24
[lab]
name=Optics
host=s1
rootless=false
broker-session-autologin=no
[new]
name=Statistics
host=s1
";
const ASK_FOR_CODES: &str = "echo 'auth required pam_google_authenticator.so secret=/srv/codes/${USER} user=root' >>/etc/pam.d/x2gobroker";
