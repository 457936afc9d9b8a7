//! Which user and which account the names in a request mean.

use std::sync::{Arc, Mutex};

use proto::{PamAnswer, PamRefusal, PamVerdict};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::site::FrontendSite;
use crate::auth::testing::{Farm, serve_verdicts};

/// The users whose passwords the authservice was asked to check.
type Asked = Arc<Mutex<Vec<String>>>;

/// Starts an authservice that accepts the password `pw` of the users for whom `exists` is true.
fn serve(farm: &Farm, exists: impl Fn(&str) -> bool + Send + 'static) -> (Asked, JoinSet<()>) {
    let asked = Asked::default();
    let record = Arc::clone(&asked);
    let listener = UnixListener::bind(farm.socket()).unwrap();
    let service = serve_verdicts(listener, move |question| {
        record.lock().unwrap().push(question.user.clone());
        if *question.password == b"pw" && exists(&question.user) {
            PamVerdict::Granted
        } else {
            PamVerdict::Refused
        }
    });
    (asked, service)
}

const PROFILE: &str = "[a]\nname=A\nhost=s1\n";

#[tokio::test]
async fn accounts_are_looked_up_only_after_the_password_was_checked() {
    let farm = Farm::new("lab");
    let (asked, _service) = serve(&farm, |_| true);
    let site = FrontendSite::in_farm(&farm, "[http]\nrefusal = 401\n", PROFILE);
    // An account of every system.
    for (user, login, password, status) in [
        ("alice", "daemon", "wrong", "401 "),
        ("alice", "no-such-user-here", "wrong", "401 "),
        ("alice", "daemon", "pw", "401 "),
        ("alice", "alice", "pw", "200 "),
        ("Daemon", "daemon", "pw", "200 "),
    ] {
        let form = format!("task=listsessions&user={user}&login={login}&password={password}");
        let got = site.post("/plain/", &form).await;
        assert!(got.head.starts_with(status), "{form}: {}", got.head);
        let asked = std::mem::take(&mut *asked.lock().unwrap());
        assert_eq!(asked, [user], "{form}");
    }
}

#[tokio::test]
async fn email_address_can_be_the_user_name() {
    let address = "daemon@example.org";
    for (config, user, expected) in [
        ("", address, &["daemon", address][..]),
        (
            "[logins]\n*@example.org = %u\n",
            "daemon",
            &[address, "daemon"],
        ),
        ("default-auth-mech = none\n", address, &[]),
    ] {
        let farm = Farm::new("lab");
        let (asked, _service) = serve(&farm, move |name| name == user);
        let config = format!("[global]\nenable-uccs-output = true\n{config}");
        let site = FrontendSite::in_farm(&farm, &config, PROFILE);
        // printf 'daemon@example.org:pw' | base64
        let sent = "Basic ZGFlbW9uQGV4YW1wbGUub3JnOnB3";
        let got = site.ask("GET", "/uccs/inifile/api/5/", sent, "").await;
        let shown = format!("\"Username\": \"{user}\"");
        assert!(got.body.contains(&shown), "{config}{}", got.body);
        assert_eq!(*asked.lock().unwrap(), expected, "{config}");
    }
}

#[tokio::test]
async fn both_names_of_an_email_address_are_tried_whatever_the_cause_of_a_refusal() {
    for refusal in [
        PamRefusal::Unspecified,
        PamRefusal::AccountStep,
        PamRefusal::DirectoryDown,
        PamRefusal::NotEnrolled,
    ] {
        let farm = Farm::new("lab");
        let asked = Asked::default();
        let record = Arc::clone(&asked);
        let listener = UnixListener::bind(farm.socket()).unwrap();
        let _service = serve_verdicts(listener, move |question| {
            record.lock().unwrap().push(question.user.clone());
            PamAnswer {
                refusal,
                ..PamVerdict::Refused.into()
            }
        });
        let site = FrontendSite::in_farm(&farm, "[global]\nenable-uccs-output = true\n", PROFILE);
        // printf 'daemon@example.org:pw' | base64
        let sent = "Basic ZGFlbW9uQGV4YW1wbGUub3JnOnB3";
        site.ask("GET", "/uccs/inifile/api/5/", sent, "").await;
        let expected = ["daemon", "daemon@example.org"];
        assert_eq!(*asked.lock().unwrap(), expected, "{refusal:?}");
    }
}
