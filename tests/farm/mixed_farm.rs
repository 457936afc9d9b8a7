//! A farm of mesh servers and one server with Debian's x2gobroker-agent 0.0.4.3.

use std::collections::BTreeMap;
use std::time::Duration;

use tests::lab::debian::{LEGACY_AGENT, fetch};
use tests::lab::{HostName, SERVICE, System, farm_user};
use tests::wait::{Progress, now, wait_until};

use crate::legacy::{check_temporary_key, wait_until_key_is_gone};
use crate::mesh::PROFILES_PATH;
use crate::site::{BROKER, LabSite, ServerSettings, Setup};

const LEGACY: HostName = HostName::server(1);
const MESH_SERVERS: [HostName; 2] = [HostName::server(2), HostName::server(3)];
const PROFILES: &str = terminal_profiles!(
    "\
[farm]
name=Farm
host=s1,s2,s3

[nat]
host=s1 (192.0.2.1:2201)

[old]
name=Old
host=s1

[auto]
name=Auto
host=s1
broker-session-autologin=true

[mesh]
name=Mesh
host=s1
broker-agent-query-mode=MESH

[reject]
name=Reject
host=s1,nowhere
broker-agent-hostkey-policy=RejectPolicy

[warn]
name=Warn
host=s1,nowhere
broker-agent-hostkey-policy=WarningPolicy
"
);
const ADD: &str = "
[add]
name=Add
host=s1,nowhere
broker-agent-hostkey-policy=AutoAddPolicy
";
const KNOWN_HOSTS: &str = "/var/lib/x2gobroker/.ssh/known_hosts";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sessions_and_keys_work_on_legacy_and_mesh_servers() {
    let packages = fetch(LEGACY_AGENT).unwrap();
    let setup = Setup {
        servers: 3,
        legacy: &[LEGACY],
        open: true,
        settings: &[
            ("global", "default-agent-query-mode", "SSH"),
            ("global", "autologin-key-type", "ecdsa"),
        ],
        profiles: PROFILES,
        system: System::Debian12,
        server_settings: ServerSettings::UntunedWithKeyFiles,
        ..Setup::default()
    };
    let lab = setup.hosts();
    lab.install_legacy_agent(LEGACY, &packages).unwrap();
    lab.authorise_broker(BROKER, &[LEGACY]).unwrap();
    let known_hosts = lab.exec(BROKER, SERVICE, &["cat", KNOWN_HOSTS]).unwrap();
    lab.write(BROKER, SERVICE, KNOWN_HOSTS, "").unwrap();
    let site = LabSite::start(lab, setup);
    check_host_key_policy(&site, &known_hosts);
    let answer = site.caller.list(BROKER, "bob").answer.unwrap();
    let autologin = answer.profile("auto").unwrap().option("autologin");
    assert_eq!(autologin, Some("1"));
    check_temporary_key(&site.lab, &[LEGACY], "ecdsa-sha2-nistp256");
    check_placement(&site);
    check_session(&site);
    wait_until_key_is_gone(&site.lab, &[LEGACY]);
    check_unreachable_server(&site);
}

/// `known_hosts` has the key of the legacy server, which the broker does not know yet.
fn check_host_key_policy(site: &LabSite, known_hosts: &str) {
    let known = || site.script(BROKER, &format!("cat {KNOWN_HOSTS}"));
    let server = |profile: &str| {
        let answer = site.caller.select(BROKER, "bob", profile).answer.unwrap();
        answer.server.map(|(server, _)| server).unwrap_or_default()
    };
    // Its SSH port is open, so the client gets it without the help of the agent.
    assert_eq!(server("reject"), "s1");
    let refused = site.logged(BROKER, &["Host key verification failed"]);
    assert!(!refused.is_empty());
    assert_eq!(server("warn"), "s1");
    assert_eq!(known(), "", "WarningPolicy does not store the key");
    let warned = site.logged(BROKER, &["Permanently added"]);
    assert_eq!(warned.len(), 1, "{warned:#?}");

    let profiles = format!("{PROFILES}{ADD}");
    let written = site.lab.write(BROKER, SERVICE, PROFILES_PATH, &profiles);
    written.unwrap();
    for profile in ["add", "reject"] {
        wait_until(|| {
            let found = server(profile);
            Progress::when(found == "s1", || found)
        });
        assert!(known_hosts.contains(known().trim()), "the key is stored");
    }
}

fn check_placement(site: &LabSite) {
    let mut placed = BTreeMap::<String, usize>::new();
    let mut place = |number| {
        let call = site.caller.select(BROKER, &farm_user(number), "farm");
        *placed.entry(call.server().unwrap().to_owned()).or_default() += 1;
    };
    (1..=40).for_each(&mut place);
    // The legacy agent reports the load of the whole test machine, so its server may never be
    // chosen. It must be ranked, though.
    let mut users = (41..=N_USERS).cycle();
    wait_until(|| {
        place(users.next().unwrap());
        let ranked = site.logged(BROKER, &["session placed", "of 3"]);
        Progress::when(!ranked.is_empty(), || "s1 is not ranked".to_owned())
    });
    println!("new sessions: {placed:?}");
    for server in MESH_SERVERS {
        assert!(placed.contains_key(&server.to_string()), "{placed:?}");
    }
}

/// A session on the legacy server is found, suspended and resumed.
fn check_session(site: &LabSite) {
    let (desktop, session) = site.start_session(BROKER, "alice", "Old");
    assert_eq!(session.server, LEGACY);
    // On a busy machine, the legacy agent can miss the deadline of a listing.
    wait_until(|| {
        let answer = site.caller.list(BROKER, "alice").answer.unwrap();
        let status = |profile: &str| answer.profile(profile).unwrap().option("status");
        assert_eq!(status("mesh"), None, "this profile uses the mesh only");
        // With the third profile, the agent is called by its name.
        let found = ["farm", "old", "nat"].map(status);
        Progress::when(found == [Some("R"); 3], || format!("{found:?}"))
    });

    // The broker gives x2gocleansessions a fixed time to suspend the session, so it must not wait for other tests.
    site.script(LEGACY, "renice -n -19 $(pgrep x2gocleansessio)");
    // The session is also found through a profile with more servers, and suspended.
    for attempt in ["with a takeover", "of the suspended session"] {
        let call = site.caller.select(BROKER, "alice", "farm");
        println!("selectsession {attempt} took {:.1?}", call.took);
        assert_eq!(call.server().unwrap(), "s1");
        let answer = call.answer.unwrap();
        assert_eq!(answer.session_field(2), Some(session.id.as_str()));
        assert_eq!(answer.session_field(5), Some("S"));
        // Later listings confirm the state, so the session really is suspended.
        for _ in 0..2 {
            let sessions = site.lab.x2golistsessions(LEGACY, "alice").unwrap();
            assert_eq!(sessions[0].state, "S");
        }
    }
    drop(desktop);
    let (_desktop, running) = site.start_session(BROKER, "alice", "Old");
    assert_eq!(running.id, session.id, "the session was resumed");
}

/// A missed listing may be due to the user's home directory, so the first logins wait as well.
fn check_unreachable_server(site: &LabSite) {
    site.lab.cut_off(LEGACY).unwrap();
    let mut users = (41..=N_USERS).cycle();
    let mut log_in = || {
        let user = farm_user(users.next().unwrap());
        let call = site.caller.select(BROKER, &user, "farm");
        assert_ne!(call.server().unwrap(), "s1");
        call.took
    };
    wait_until(|| {
        let took = log_in();
        Progress::when(took < LISTING, || format!("a login took {took:?}"))
    });

    site.lab.restore(LEGACY).unwrap();
    let begun = now();
    wait_until(|| {
        let call = site.caller.select(BROKER, "carol", "old");
        let placed = site.logged(BROKER, &["user=carol", "session placed"]);
        Progress::when(!placed.is_empty(), || format!("{:?}", call.server()))
    });
    println!("used again after {:.1?}", begun.elapsed());
}

const N_USERS: u32 = 400;
/// Half the timeout for listing sessions on a legacy server. Other logins are faster, even on a busy
/// machine.
const LISTING: Duration = Duration::from_secs(2);
