//! pyhoca-cli through `/json/`: lists profiles, starts and suspends a session.

use tests::lab::{CLIENT_HOST, Pyhoca, System};
use tests::wait::{Progress, now, wait_until};

use crate::site::{BROKER, LabSite, Setup};
use crate::x2goclient::sessions;

#[test]
#[ignore = "needs root and X2Go software"]
fn pyhoca_lists_profiles_and_starts_a_session_on_the_chosen_server() {
    let site = LabSite::up(Setup {
        servers: 2,
        ..Setup::default()
    });
    let pyhoca = Pyhoca::new(&site.lab, "http://broker1:8080/json/", "alice").unwrap();
    // Debian 13 has a Python in which the program does not even start.
    let pyhoca = if site.lab.system(CLIENT_HOST) == System::Debian12 {
        pyhoca.unpatched()
    } else {
        pyhoca
    };
    let begun = now();
    let listed = pyhoca.run(&["--list-profiles"]).unwrap();
    println!("the profiles after {:.1?}", begun.elapsed());
    for shown in [
        "Profile ID: farm",
        "Profile Name: Farm",
        "'command': 'TERMINAL'",
    ] {
        assert!(listed.contains(shown), "{listed}");
    }

    let begun = now();
    let mut client = pyhoca.start(&["--session-profile", "farm"]).unwrap();
    let session = wait_until(|| {
        if !client.is_running() {
            return Progress::Failed("pyhoca-cli ended by itself".to_owned());
        }
        let all = sessions(&site);
        match all.iter().find(|one| one.started && one.state == "R") {
            Some(session) => Progress::Ready(session.clone()),
            None => Progress::NotYet(format!("listed: {all:?}")),
        }
    });
    println!(
        "{} runs on {} after {:.1?}",
        session.id,
        session.server,
        begun.elapsed()
    );
    let chosen = site.logged(BROKER, &["session placed", "user=alice"]);
    let node = format!("node={}", session.server);
    assert!(
        chosen.last().is_some_and(|line| line.contains(&node)),
        "{chosen:#?}"
    );

    let suspends = ["Press CTRL+C to suspend the running session"];
    client.wait_for_log(&suspends).unwrap();
    let begun = now();
    client.signal("INT").unwrap();
    wait_until(|| {
        // Python may deliver the signal to code that doesn't expect it. Then only a new try helps.
        if !client.log_lines(&["Exception in thread"]).is_empty() {
            return Progress::Failed("pyhoca-cli lost the signal".to_owned());
        }
        let listed = site.lab.sessions(session.server, "alice").unwrap();
        let mut listed = listed.iter().filter(|one| one.id == session.id);
        Progress::when(listed.any(|one| one.state == "S"), || "it runs".to_owned())
    });
    println!("suspended by SIGINT after {:.1?}", begun.elapsed());
    // One password check per run; later requests of a run use the AUTHID.
    assert_eq!(site.n_passwords_checked("alice"), 2);
}
