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
        usage.contains("\"bob\",\"farm\",0.") && usage.ends_with(",1,1\n"),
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

#[test]
#[ignore = "needs root and X2Go software"]
fn page_lets_each_role_give_only_its_own_orders() {
    let site = LabSite::up(Setup {
        servers: 1,
        settings: &[
            ("operators", "group", "x2gobroker-operators"),
            ("operators", "help-desk-group", "users"),
        ],
        agent: &|config, _| config.set("help_desk", "users"),
        ..Setup::default()
    });
    for host in [BROKER, HostName::server(1)] {
        site.script(host, "gpasswd --members carol users");
    }
    let (_desktop, session) = site.start_session(BROKER, "bob", "Farm");
    let of_session = format!("server/s1/session/{}", session.id);
    let send = |user: &str, path: &str, form: Option<&str>| {
        let form = form.map(|it| format!("-d '{it}'")).unwrap_or_default();
        let curl =
            format!("curl -sS -b /run/{user} -c /run/{user} -H 'Sec-Fetch-Site: same-origin'");
        let answer = site.script(
            BROKER,
            &format!("{curl} {form} -w '%{{http_code}} %{{redirect_url}}' '127.0.0.1:7469/{path}'"),
        );
        let (page, status) = answer.rsplit_once('>').unwrap_or(("", &answer));
        let is_done = status.trim().starts_with(['2', '3']) && !status.contains("/login");
        assert!(
            is_done || status.trim().starts_with(['3', '4']),
            "{path}: {answer}"
        );
        is_done.then(|| page.to_owned())
    };
    let orders = [
        ("look", "user?name=bob", None),
        ("check", "check?name=bob", None),
        ("message", &of_session, Some("act=message&text=Hello")),
        ("suspend", &of_session, Some("act=suspend")),
        ("usage", "usage", None),
        (
            "drain",
            "server/s1/drain",
            Some("reason=&hours=&then=accept"),
        ),
        ("undrain", "server/s1/undrain", Some("")),
        ("terminate", &of_session, Some("")),
    ];
    for (user, expected) in [
        ("bob", ""),
        ("carol", "look check message suspend"),
        (
            "alice",
            "look check message suspend usage drain undrain terminate",
        ),
    ] {
        send(
            user,
            "login",
            Some(&format!("user={user}&password=pw-{user}")),
        );
        for (path, offer) in [
            ("", ">Usage<"),
            ("server/s1", "Drain…"),
            (&of_session, "End the session<"),
        ] {
            let is_offered = send(user, path, None).is_some_and(|page| page.contains(offer));
            assert_eq!(is_offered, user == "alice", "{user}: {offer}");
        }
        let done = orders.iter().filter_map(|(name, path, form)| {
            let page = send(user, path, *form)?;
            assert!(!page.contains("refuses the check"), "{page}");
            Some(*name)
        });
        assert_eq!(Vec::from_iter(done).join(" "), expected, "{user}");
    }
    let operate = |command: &str| operate_farm(&site.lab, &Vec::from_iter(command.split(' ')));
    let explained = operate("explain bob");
    let refusal = "at the operator page: the user is in no group";
    assert!(explained.contains(refusal), "{explained}");

    let drain = |id: u8| {
        let form = format!("form={id}&drained_at=0&reason=disks&hours=&then=accept");
        send("alice", "server/s1/drain", Some(&form)).is_some()
    };
    assert!(drain(1) && operate("status s1").contains("Drained by alice"));
    assert!(!drain(2), "an older form has replaced the drain");
    operate("undrain s1");
    wait_until(|| Progress::when(!operate("status s1").contains("draining"), String::new));
    assert!(
        drain(1) && !operate("status s1").contains("draining"),
        "a reload has repeated the order"
    );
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
