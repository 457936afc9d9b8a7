//! Desktop sharing (`SHADOW` profiles) with the real x2golistdesktops, run by the setuid program.

use tests::lab::{ClientRelease, DIRECTORY_USERS, Desktop, HostName, Login};
use tests::wait::{Progress, wait_until};

use crate::forged_sessions::{start_session_process, write};
use crate::mesh::{operate, operate_farm};
use crate::site::{BROKER, LabSite, Setup};

/// Alice's desktop runs on s2, the second host of the `SHADOW` profile.
const PROFILES: &str = "\
[DEFAULT]
user=BROKER_USER
usebrokerpass=true
sound=false
print=false
fstunnel=false

[work]
name=Work
host=s2
command=lxqt

[watch]
name=Watch
host=s1,s2
command=SHADOW
";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn a_shadow_profile_leads_to_the_server_that_has_a_desktop() {
    let mut site = LabSite::up(Setup {
        servers: 2,
        profiles: PROFILES,
        ..Setup::default()
    });
    let (s1, s2) = (HostName::server(1), HostName::server(2));
    // Without any desktop the first host is chosen.
    assert_eq!(watch(&site, "alice"), "s1");
    let desktops = ["desktops", "--user", "alice"];
    let none = operate(&site.lab, s2, &desktops);
    assert_eq!(none, "s2 has no desktop that alice may view\n");

    site.script(s2, "ln -s /usr/bin/xterm /usr/bin/startlxqt");
    let [(_desk, _), (_other_desk, session)] = [
        (ClientRelease::Installed, "carol"),
        (ClientRelease::Debian13, "alice"),
    ]
    .map(|(release, user)| {
        site.lab.use_client(release).unwrap();
        let mut desk = Desktop::log_in(&site.lab, Login::new(user, "Work")).unwrap();
        let session = desk.wait_until_running(user).unwrap();
        assert_eq!(session.server, s2);
        assert!(session.id.contains("_stDLXQt"), "{session:?}");
        (desk, session)
    });
    wait_until(|| {
        let listed = operate(&site.lab, s2, &desktops);
        Progress::when(listed.starts_with("alice@:"), || listed)
    });

    assert_eq!(watch(&site, "alice"), "s2");
    // Other users don't see alice's desktop.
    assert_eq!(watch(&site, "bob"), "s1");
    // A drained server still accepts viewers, because they start no new desktop.
    operate(&site.lab, s2, &["drain"]);
    assert_eq!(watch(&site, "alice"), "s2");
    let status = operate(&site.lab, s2, &["status"]);
    assert!(
        status.contains(&format!("R alice {}\n", session.id)),
        "{status}"
    );

    // A server without an agent is skipped.
    site.kill_agent(s2);
    assert_eq!(watch(&site, "alice"), "s1");
    let none = operate(&site.lab, s1, &desktops);
    assert_eq!(none, "s1 has no desktop that alice may view\n");
}

/// The rows and processes are those of x2goserver 4.1.0.3 for users who watch a desktop.
#[test]
#[ignore = "needs root and X2Go software"]
fn sessions_that_show_a_desktop_are_listed_and_not_offered() {
    let site = LabSite::up(Setup {
        servers: 1,
        ..Setup::default()
    });
    let lab = &site.lab;
    let server = HostName::server(1);
    let mut processes = Vec::new();
    let mut add = |user: &str, display: u16, kind: &str, owner: &str| {
        let id = format!("{user}-{display}-1795323502_st{kind}_dp24");
        let (pid, process) = start_session_process(lab, server, owner, &id, display);
        processes.push(process);
        let row = format!(
            "INSERT INTO sessions VALUES ('{id}', {display}, '{user}', '{server}', '10.0.0.1', 'S', \
             datetime('now', 'localtime'), datetime('now', 'localtime'), 'c0ffee', {pid}, \
             400{display}, 401{display}, 402{display}, -1, -1)",
        );
        write(lab, server, &row);
        id
    };
    // A process of alice proves nothing about the desktop of carol.
    let forged = add("bob", 61, "S1XSHADcarolXSHADPP50", "alice");
    let watching = add("bob", 62, "S1XSHADaliceXSHADPP50", "alice");
    wait_until(|| {
        let found = operate_farm(lab, &["sessions", "--user", "bob"]);
        Progress::when(found.contains(&watching), || found)
    });
    let found = operate_farm(lab, &["sessions"]);
    assert!(!found.contains(&forged), "{found}");

    // Users who watch their own desktop get that one. x2goserver leaves out the backslash.
    let ann = DIRECTORY_USERS[0];
    let desktop = add("EXAMPLEann", 63, "DXFCE", ann);
    let own = add("EXAMPLEann", 64, "S1XSHADEXAMPLEannXSHADPP63", ann);
    wait_until(|| {
        let found = operate_farm(lab, &["sessions"]);
        Progress::when(found.contains(&desktop) && found.contains(&own), || found)
    });
    let answer = site.caller.select(BROKER, ann, "farm").answer.unwrap();
    assert_eq!(answer.session_field(2), Some(desktop.as_str()));
}

/// Selects the `SHADOW` profile and returns the server.
fn watch(site: &LabSite, user: &str) -> String {
    let call = site.caller.select(BROKER, user, "watch");
    call.server().unwrap().to_owned()
}
