//! Users whose account or session is in trouble.

use super::tab::Tab;
use super::user::User;
use super::{FRONT_DOOR, PROFILES, SERVER, only_session, start, up, wait_until_nothing_is_left};
use crate::mesh::operate_farm;
use crate::site::{BROKER, ServerSettings, Setup};

const OFFICE: &str = "profile=office";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn hung_session_is_named_and_can_be_ended_without_a_trace() {
    let site = up(1, PROFILES);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(1000, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    user.does("click('Office'), desktop()");
    let hung = only_session(&site, "R");
    // It would tidy up for us.
    site.script(SERVER, "pkill -STOP x2gocleansessio");

    let offer = "see('Your desktop on s1 does not respond.'), see('End the session')";
    site.script(SERVER, "pkill -STOP -x x2goagent");
    user.does(&format!("js('location.reload()'), {offer}"));
    // Now without an owner.
    wait_until_nothing_is_left(&site);
    user.does(&format!("click('Try again'), see('Resuming'), {offer}"));
    user.picture("hung");
    let explained = operate_farm(&site.lab, &["explain", "alice"]);
    assert!(
        explained.contains("the session does not respond"),
        "{explained}"
    );

    // Keeps alice from replacing the files of her display herself.
    site.script(
        SERVER,
        "mv /home/alice/.bashrc /tmp 2>&- || true; echo ': && exit' >/home/alice/.bashrc",
    );
    user.does("click('End the session'), see('run programs there')");
    let left = site.script(
        SERVER,
        "set +e; pgrep -a x2goagent; n=$(tr -d : <~alice/display); ls /tmp/.X$n-lock /tmp/.X11-unix/X$n 2>&-; true",
    );
    assert_eq!(left, "");
    site.script(
        SERVER,
        "rm /home/alice/.bashrc; pkill -CONT x2gocleansessio",
    );
    user.does("click('Try again'), desktop()");
    let sessions = site.lab.sessions(SERVER, "alice").unwrap();
    assert!(
        sessions
            .iter()
            .any(|session| session.state == "R" && session.id != hung)
    );
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn users_learn_what_is_wrong_with_their_accounts() {
    // A full home stops a resume only if the key goes there.
    let setup = Setup {
        profiles: PROFILES,
        server_settings: ServerSettings::UntunedWithKeyFiles,
        ..Setup::default()
    };
    let site = start(setup, |lab| {
        lab.exec(SERVER, "root", &["sh", "-ec", ACCOUNTS]).unwrap();
    });
    let open = |user| Tab::open(&site.lab, BROKER, user, OFFICE);

    // A second tab that can't be served takes nothing from the first.
    let first = open("alice");
    first.wait_for("picture");
    let session = only_session(&site, "R");
    site.script(SERVER, "cat /dev/zero >/home/alice/film 2>&- || true");
    let told = open("alice").wait_for("Details: /home/alice is full");
    assert!(
        told.contains(&format!(
            r#""stuck":{{"server":"s1","session":"{session}"}}"#
        )),
        "{told}"
    );
    assert!(!first.is_closed());
    site.script(SERVER, "rm /home/alice/film");
    open("alice").wait_for("picture");

    open("bob").wait_for("Your desktop has ended right after its start.");

    let told = open("carol").wait_for("s1 does not let your account log in");
    assert!(
        told.contains("DenyUsers of sshd excludes the user"),
        "{told}"
    );
    // sshd would hold the attempt against the broker's address.
    assert_eq!(
        site.agent(SERVER)
            .log_lines(&["a browser's login is not tried"])
            .len(),
        1
    );
}

/// alice has a small home, bob a start file that ends his desktop, and carol no access.
const ACCOUNTS: &str = "
mount -t tmpfs -o size=2m,mode=700,uid=2001,gid=2001 home /home/alice
touch /home/bob/broken
echo 'DenyUsers carol' >>/etc/ssh/sshd_config";
