//! Every way into a broker, against every gate.

mod ways;

use std::path::Path;
use std::thread;
use std::time::Duration;

use tests::config::Setting;
use tests::lab::{HostName, SERVICE, System, WebCa};
use tests::process::Process;
use tests::wait::{Progress, now, wait_for, wait_until};

use crate::mesh::operate_farm;
use crate::second_factor::ask_for_codes;
use crate::site::{BROKER, LabSite, Setup};
use crate::xpra_lab::{configure_gateway, start_gateway};
use ways::{Held, Sent, Way};

const IN: bool = true;
const OUT: bool = false;

/// Its name, settings, lines of the profile, what alice sends, and whether she gets in, for each of
/// [`Way::ALL`].
type Row = (
    &'static str,
    &'static [Setting<'static>],
    &'static str,
    Sent<'static>,
    [bool; Way::ALL.len()],
);

/// Only three kinds of ways are open in spite of a gate: sshd checks the password over SSH, operators need their group
/// instead of a profile, and all that can send the cookie get in with it.
#[rustfmt::skip]
const TABLE: [Row; 9] = [
    //                                                                    plain json uccs ssh users operators gateway
    ("no gate",       &[],         "",                               RIGHT,  [IN,  IN,  IN,  IN,  IN,  IN,  IN]),
    ("password",      &[],         "",                               WRONG,  [OUT, OUT, OUT, IN,  OUT, OUT, OUT]),
    ("no cookie",     COOKIE,      "",                               RIGHT,  [OUT, OUT, OUT, OUT, OUT, OUT, OUT]),
    ("with cookie",   COOKIE,      "",                               PRESET, [IN,  IN,  OUT, IN,  IN,  IN,  OUT]),
    ("user ACL",      &[],         "acl-users-allow = bob",          RIGHT,  [OUT, OUT, OUT, OUT, OUT, IN,  OUT]),
    ("group ACL",     &[],         NO_OPERATORS,                     RIGHT,  [OUT, OUT, OUT, OUT, OUT, IN,  OUT]),
    ("client ACL",    &[],         OTHER_NETWORK,                    RIGHT,  [OUT, OUT, OUT, OUT, OUT, IN,  OUT]),
    ("script before", PRE_SCRIPT,  "",                               RIGHT,  [OUT, OUT, OUT, OUT, OUT, OUT, OUT]),
    ("script after",  POST_SCRIPT, "",                               RIGHT,  [OUT, OUT, OUT, OUT, OUT, OUT, OUT]),
];

/// The last row: what is left after `passwd -l`.
const LOCKED: [bool; Way::ALL.len()] = [OUT; Way::ALL.len()];

const RIGHT: Sent<'_> = Sent {
    password: "pw-alice",
    authid: "",
};
const WRONG: Sent<'_> = Sent {
    password: "wrong",
    ..RIGHT
};
const PRESET: Sent<'_> = Sent {
    authid: "first-authid",
    ..RIGHT
};
const COOKIE: &[Setting<'_>] = &[
    ("global", "require-cookie", "yes"),
    ("global", "my-cookie", "first-authid"),
];
const NO_OPERATORS: &str = "acl-groups-allow = ALL\nacl-groups-deny = x2gobroker-operators";
/// With another profile, so that the user still gets onto the page.
const OTHER_NETWORK: &str = "acl-clients-allow = 192.0.2.0/24\n[other]\nname = Other\nhost = s9";
/// The server is only in a profile that has never been in use.
const NEW_AND_INVALID: &str =
    "[new]\nhost = s1\nsshport = x\nacl-users-allow = bob\n[other]\nname = Other\nhost = s9\n";
const PRE_SCRIPT: &[Setting<'_>] = &[("global", "pre_auth_scripts", "refuse")];
const POST_SCRIPT: &[Setting<'_>] = &[("global", "post_auth_scripts", "refuse")];

const B2: HostName = HostName::broker(2);

#[test]
fn each_front_end_is_a_column_of_the_table() {
    let helpers = ["browser", "form", "golden", "https"];
    let without_users = ["load_checker", "status"];
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../broker/src/frontend");
    for entry in folder.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap();
        let is_column = Way::ALL.iter().any(|way| way.module() == Some(module));
        let is_known = is_column || helpers.contains(&module) || without_users.contains(&module);
        assert!(is_known, "add {module} to Way");
    }
}

#[test]
#[ignore = "needs root and X2Go software"]
fn every_way_in_passes_every_gate() {
    let ca = WebCa::new("web").unwrap();
    let (site, _session) = up(&ca, 1);
    let lab = &site.lab;
    site.script(BROKER, "mkdir -m 755 /opt/hooks");
    let script = "#!/bin/sh\ncat >/dev/null\necho '{\"refuse\": \"no\"}'\n";
    lab.write(BROKER, "root", "/opt/hooks/refuse", script)
        .unwrap();
    site.script(BROKER, "chmod 755 /opt/hooks/refuse");
    let _gateway = start_gateway(lab, BROKER, SERVICE, GATEWAY);
    for (gate, settings, rules, sent, expected) in TABLE {
        let all = [settings, SETTINGS].concat();
        let profiles = format!("[farm]\nname = Farm\nhost = s1\n{rules}\n");
        site.reconfigure(setup(&ca, &all, &profiles));
        configure_gateway(lab, BROKER, SERVICE, &[settings, GATEWAY].concat());
        // The profiles and the configuration can be read in two steps.
        let reloaded = || Way::Plain.log_in(lab, BROKER, sent).is_some() == expected[0];
        wait_until(|| Progress::when(reloaded(), || format!("{gate}: the old settings apply")));
        let found = each_way(|way| way.log_in(lab, BROKER, sent));
        assert_eq!(found.map(|held| held.is_some()), expected, "{gate}");
    }

    let apply = |profiles, is_open: bool| {
        site.reconfigure(setup(&ca, SETTINGS, profiles));
        let reloaded = || Way::Plain.log_in(lab, BROKER, RIGHT).is_some() == is_open;
        wait_until(|| Progress::when(reloaded(), || format!("not in use: {profiles}")));
    };
    apply(PROFILE, true);
    apply(NEW_AND_INVALID, false);
    let found = each_way(|way| way.log_in(lab, BROKER, RIGHT).is_some());
    assert_eq!(found, [OUT, OUT, OUT, OUT, OUT, IN, OUT], "invalid profile");
    let change = "curl -s -d 'task=setpass&user=alice&password=pw-alice&newpass=An0ther-one' broker1:8080/plain/";
    assert!(!site.script(BROKER, change).contains("Access granted"));

    apply(PROFILE, true);
    configure_gateway(lab, BROKER, SERVICE, GATEWAY);
    ask_for_codes(&site, BROKER);
    let found = each_way(|way| way.log_in(lab, BROKER, RIGHT).is_some());
    assert_eq!(found, [OUT, OUT, OUT, IN, OUT, OUT, OUT], "second factor");
    site.script(BROKER, "sed -i '/^ *auth/d' /etc/pam.d/x2gobroker");

    let mut held = each_way(|way| way.log_in(lab, BROKER, RIGHT)).map(Option::unwrap);
    site.script(BROKER, "passwd -l alice");
    let locked = now();
    for (way, held) in Way::ALL.into_iter().zip(&mut held) {
        // These send the password with each request.
        if let Way::Uccs | Way::Gateway = way {
            continue;
        }
        let left = Duration::from_secs(60).saturating_sub(locked.elapsed());
        let ended = wait_for(left, || {
            let next = way.resume(lab, BROKER, held);
            let has_ended = next.map(|next| *held = next).is_none();
            Progress::when(has_ended, || format!("{way:?} is still open"))
        });
        ended.unwrap();
    }
    println!("all ways were closed after {:.1?}", locked.elapsed());
    assert!(!site.logged(BROKER, &["the account is closed"]).is_empty());
    let found = each_way(|way| way.log_in(lab, BROKER, RIGHT));
    assert_eq!(found.map(|held| held.is_some()), LOCKED);
}

#[test]
#[ignore = "needs root and X2Go software"]
fn credentials_serve_one_purpose_until_an_operator_ends_them() {
    let ca = WebCa::new("web").unwrap();
    let (mut site, _session) = up(&ca, 2);
    let log_in = |site: &LabSite, way: Way| way.log_in(&site.lab, BROKER, RIGHT).unwrap();
    let works = |site: &LabSite, way: Way, broker, held: &Held| {
        way.resume(&site.lab, broker, held).is_some()
    };

    let cookie = log_in(&site, Way::UserPage);
    let (name, in_cookie) = cookie.0.split_once('.').unwrap();
    assert!(!works(
        &site,
        Way::Plain,
        BROKER,
        &Held(in_cookie.to_owned())
    ));
    let authid = log_in(&site, Way::Plain);
    assert!(!works(
        &site,
        Way::UserPage,
        BROKER,
        &Held(format!("{name}.{}", authid.0))
    ));
    assert!(works(&site, Way::UserPage, B2, &cookie));

    // From another address, where the cookie opens nothing.
    let left = log_in(&site, Way::UserPage);
    let post = "curl -s -X POST -H 'Sec-Fetch-Site: same-origin' broker1:8080/sessions/logout";
    let n_logouts = || site.logged(BROKER, &["user logged out"]).len();
    for _ in 0..3 {
        site.script(B2, &format!("{post} -b '{}'", left.0));
    }
    assert!(!works(&site, Way::UserPage, BROKER, &left));
    wait_until(|| Progress::when(!works(&site, Way::UserPage, B2, &left), String::new));
    wait_until(|| Progress::when(n_logouts() > 0, String::new));
    assert_eq!(n_logouts(), 1);
    let with_foreign = Held(format!("campus=Zürich; {}", cookie.0));
    assert!(works(&site, Way::UserPage, BROKER, &with_foreign));

    let operator = log_in(&site, Way::OperatorPage);
    let [unused, spare] = [(); 2].map(|()| log_in(&site, Way::Plain));
    assert!(works(&site, Way::Plain, B2, &spare));
    site.replica(B2).kill().unwrap();
    wait_until(|| {
        let status = operate_farm(&site.lab, &["status"]);
        Progress::when(
            status
                .lines()
                .any(|it| it.contains("broker2") && it.contains("down")),
            || status,
        )
    });
    let report = operate_farm(&site.lab, &["end-logins", "Alice"]);
    assert!(
        report.contains("have ended at broker1\nNot reached"),
        "{report}"
    );
    for (way, held) in [
        (Way::Plain, &authid),
        (Way::UserPage, &cookie),
        (Way::OperatorPage, &operator),
    ] {
        assert!(!works(&site, way, BROKER, held), "{way:?}");
    }
    // The second replica can learn it only from the first, and that only from its disk.
    site.replica(BROKER).signal("TERM").unwrap();
    site.replica(BROKER).wait_exit().unwrap();
    for broker in [BROKER, B2] {
        site.start_replica(broker);
    }
    for broker in [BROKER, B2] {
        site.replica(broker)
            .wait_for_log(&["listening for HTTP"])
            .unwrap();
    }
    wait_until(|| Progress::when(!works(&site, Way::UserPage, B2, &cookie), String::new));
    assert!(!works(&site, Way::Plain, B2, &unused));
    site.wait_until_logged(B2, &["an operator has ended this login"]);
    assert!(works(&site, Way::Plain, B2, &log_in(&site, Way::Plain)));
}

#[test]
#[ignore = "needs root and X2Go software"]
fn cookie_of_operators_needs_tls_or_its_own_path() {
    let site = LabSite::up(Setup {
        settings: &[("operators", "group", "x2gobroker-operators")],
        system: System::Debian12,
        ..Setup::default()
    });
    for (origin, is_secure) in [
        ("https://farm.example", true),
        ("http://localhost:7469", false),
    ] {
        let post = format!(
            "curl -si -H 'Sec-Fetch-Site: same-origin' -H 'Origin: {origin}' -H 'Accept: text/html' -c /run/jar \
             -d 'user=alice&password=pw-alice' http://localhost:7469/login | grep -i ^set-cookie"
        );
        let cookie = site.script(BROKER, &post);
        let found = ["; Secure", "; Path=/;"].map(|attribute| cookie.contains(attribute));
        assert_eq!(found, [is_secure; 2], "{cookie}");
    }
    let root = site.script(BROKER, "grep -o '/~[^/]*/' /run/jar");
    let root = root.trim();
    let get = |path: &str| {
        site.script(
            BROKER,
            &format!("curl -s -b /run/jar 'localhost:7469{path}'"),
        )
    };
    assert_eq!(get("/"), "");
    for path in ["", "sessions", "user?name=bob"] {
        let page = get(&format!("{root}{path}"));
        assert!(page.contains("Log out"), "{path}: {page}");
        let links = page.split("=\"/").skip(1);
        let mut outside = links.filter(|link| !format!("/{link}").starts_with(root));
        let is_static = |link: &str| link.starts_with("style.css") || link.starts_with("live.js");
        assert!(outside.all(is_static), "{page}");
    }
    let log_out = format!(
        "curl -si -b /run/jar -X POST -H 'Sec-Fetch-Site: same-origin' 'localhost:7469{root}logout'"
    );
    let answer = site.script(BROKER, &log_out);
    assert!(answer.contains(&format!("=; Path={root};")), "{answer}");
    assert_eq!(get(root), "");
}

/// Starts a farm in which alice has an xpra session on s1.
fn up(ca: &WebCa, brokers: u8) -> (LabSite, Process) {
    let site = LabSite::up(Setup {
        brokers,
        ..setup(ca, SETTINGS, PROFILE)
    });
    let argv = ["/usr/bin/python3", "-c", LISTEN_LIKE_XPRA];
    let session = site
        .lab
        .start(HostName::server(1), "alice", "session", &argv);
    for broker in site.lab.brokers() {
        wait_until(|| {
            Progress::when(
                Way::UserPage.log_in(&site.lab, broker, RIGHT).is_some(),
                String::new,
            )
        });
    }
    (site, session.unwrap())
}

fn setup<'a>(ca: &'a WebCa, settings: &'a [Setting<'a>], profiles: &'a str) -> Setup<'a> {
    Setup {
        servers: 1,
        settings,
        profiles,
        web: Some(ca),
        ssh: true,
        system: System::Debian12,
        ..Setup::default()
    }
}

/// At the same time, since each wrong password takes seconds.
fn each_way<T: Send>(try_way: impl Fn(Way) -> T + Sync) -> [T; Way::ALL.len()] {
    let try_way = &try_way;
    thread::scope(|scope| {
        let threads = Way::ALL.map(|way| scope.spawn(move || try_way(way)));
        threads.map(|thread| thread.join().unwrap())
    })
}

const SETTINGS: &[Setting<'_>] = &[
    ("global", "enable-uccs-output", "yes"),
    ("http", "https-bind", "0.0.0.0:8443"),
    ("http", "user-page", "yes"),
    ("http", "refusal", "401"),
    ("limits", "free-login-failures", "1000"),
    ("scripts", "directory", "/opt/hooks"),
    ("operators", "group", "x2gobroker-operators"),
    ("operators", "bind", "0.0.0.0"),
];

const GATEWAY: &[Setting<'_>] = &[
    ("gateway", "login", "broker"),
    ("gateway", "brokers", "broker1"),
    ("gateway", "web-directory", "/usr/share/xpra/www"),
    ("limits", "free-login-failures", "1000"),
    ("scripts", "directory", "/opt/hooks"),
];

const PROFILE: &str = "[farm]\nname = Farm\nhost = s1\n";

const LISTEN_LIKE_XPRA: &str = "\
import os, socket, time
os.makedirs('/home/alice/.xpra', exist_ok=True)
session = socket.socket(socket.AF_UNIX)
session.bind('/home/alice/.xpra/s1-50')
session.listen()
time.sleep(3600)";
