//! X2Go Client while the agent of the server with its session is dead, and when the host is.

use std::path::Path;

use tests::lab::{ClientRelease, Desktop, Login};
use tests::wait::{Progress, now, wait_until};

use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn user_gets_the_same_desktop_while_its_host_lives_and_another_one_afterwards() {
    let mut site = LabSite::up(Setup {
        servers: 2,
        ..Setup::default()
    });
    let (desktop, session) = site.start_session(BROKER, "alice", "Farm");
    drop(desktop);
    let server = session.server;

    site.kill_agent(server);
    for release in ClientRelease::ALL {
        site.lab.use_client(release).unwrap();
        let desktop = Desktop::log_in_with_texts(&site.lab, Login::new("alice", "Farm")).unwrap();
        let message = format!("desktop-is-on-{server}.");
        desktop.wait_for_text(&message).unwrap();
        if let Some(folder) = std::env::var_os("X2GOBROKER_PAGES") {
            desktop
                .save_picture(
                    &Path::new(&folder).join("try-again.png"),
                    [100, 200, 900, 420],
                )
                .unwrap();
        }
    }

    site.start_agent(server);
    let (desktop, resumed) = site.start_session(BROKER, "alice", "Farm");
    assert_eq!(resumed, session);
    drop(desktop);

    site.lab.cut_off(server).unwrap();
    let cut = now();
    let answer = wait_until(|| {
        let call = site.caller.select(BROKER, "alice", "farm");
        let answer = call.server().unwrap().to_owned();
        if answer.contains("desktop-is-on") {
            return Progress::NotYet(answer);
        }
        Progress::Ready(answer)
    });
    assert!(cut.elapsed().as_secs() >= 60, "{:?}", cut.elapsed());
    let mut others = site.lab.servers().into_iter();
    assert!(others.any(|other| other != server && other.to_string() == answer));
    let reported = site.logged(BROKER, &["second desktop", "is down"]);
    assert_eq!(reported.len(), 1);
}
