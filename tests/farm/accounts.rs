//! Sessions in accounts with other names than the user typed for the broker: those of a directory
//! service, named `DOMAIN\user`, and those that a saved session names.

use tests::lab::{CLIENT_HOST, DIRECTORY_USERS, Desktop, HostName, Login, password};
use tests::wait::{Progress, wait_until};

use crate::site::{BROKER, LabSite, Setup};

/// The profile `closed` names only one of the user's two spellings.
const PROFILES: &str = terminal_profiles!(
    "\
[farm]
name=Farm
host=s1

[closed]
name=Closed
host=s1
acl-users-allow=ALL
acl-users-deny=EXAMPLE\\ann
"
);
/// Saved by X2Go Client 4.1.2.2 with the account alice, a command and a shared folder.
const SAVED: &str = include_str!("../../broker/tests/data/sessions/saved.conf");

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sessions_start_in_accounts_of_a_directory_and_of_a_saved_session() {
    let setup = Setup {
        servers: 1,
        profiles: PROFILES,
        ..Setup::default()
    };
    let site = LabSite::up(setup);
    check_directory_user(&site);
    site.reconfigure(Setup {
        profiles: SAVED,
        ..setup
    });
    check_saved_session(&site);
}

/// A directory user starts a session, loses the connection, and is denied in every spelling.
fn check_directory_user(site: &LabSite) {
    for (user, sees_closed) in [
        (DIRECTORY_USERS[0], false),
        (DIRECTORY_USERS[1], false),
        ("alice", true),
    ] {
        let answer = site.caller.list(BROKER, user).answer.unwrap();
        let sees = |id| answer.profile(id).is_some();
        let seen = (sees("farm"), sees("closed"));
        assert_eq!(seen, (true, sees_closed), "{user}: {answer:?}");
    }

    let user = DIRECTORY_USERS[0];
    let login = Login::new(user, "Farm");
    let mut desktop = Desktop::log_in(&site.lab, login).unwrap();
    let session = desktop.wait_until_running(STORED_NAME).unwrap();
    println!("{user} has the session {}", session.id);
    assert_eq!(session.server, HostName::server(1));
    desktop.wait_until_seen("XTerm").unwrap();

    // The broker finds the session by the full name.
    let wait_for_status = |expected| {
        wait_until(|| {
            let answer = site.caller.list(BROKER, user).answer.unwrap();
            let farm = answer.profile("farm");
            let status = farm.and_then(|farm| farm.option("status"));
            Progress::when(status == Some(expected), || format!("status {status:?}"))
        });
    };
    wait_for_status("R");
    // x2gocleansessions does not find the state of this session.
    site.script(CLIENT_HOST, "pkill -KILL -x 'x2goclient|nxproxy'");
    wait_for_status("S");
}

/// A session file of X2Go Client is the session profile of the broker.
fn check_saved_session(site: &LabSite) {
    // X2Go Client shares only folders that exist.
    let folder = "/home/desk/Müller";
    site.lab.make_folder(CLIENT_HOST, "desk", folder).unwrap();
    let login = Login::new("bob", r#"Büro; 1st floor, "West""#);
    let mut desktop = Desktop::log_in_with_texts(&site.lab, login).unwrap();
    let command = "xterm -title tea,coffee on s1";
    desktop.wait_for_text(command).unwrap();
    desktop.type_server_password(&password("alice")).unwrap();
    let session = desktop.wait_until_running("alice").unwrap();
    assert_eq!(session.server, HostName::server(1));
    desktop.wait_until_seen("tea,coffee").unwrap();
    wait_until(|| {
        let lines = desktop.log_lines(&["x2gomountdirs dir", folder]);
        Progress::when(!lines.is_empty(), || "no folder was shared".to_owned())
    });
}

/// The name in the session database, where x2goserver drops the backslash.
const STORED_NAME: &str = "EXAMPLEann";
