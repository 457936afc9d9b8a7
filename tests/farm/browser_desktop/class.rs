//! Many browsers at once.

use std::time::Duration;

use tests::lab::{NO_PRIORITY_FOR_STARTS, farm_user};
use tests::wait::now;

use super::tab::Tab;
use super::{PROFILES, SERVER, up_on_debian_12};
use crate::requests::give_passwords;
use crate::site::{BROKER, LabSite};

/// All click at once, on a server with sshd's defaults and a slow directory.
pub(crate) fn class_gets_its_desktops(n_pupils: u32) {
    let site = up_on_debian_12(2, PROFILES, |lab| {
        lab.exec(SERVER, "root", &["sh", "-ec", SLOW_DIRECTORY])
            .unwrap();
    });
    site.script(SERVER, NO_PRIORITY_FOR_STARTS);
    let (tabs, took) = open_at_once(&site, n_pupils);
    println!("FIGURE {n_pupils} desktops after {took:.0?}");
    assert!(tabs.iter().any(|tab| tab.has_seen("in line")));
    assert!(!tabs.iter().any(Tab::is_closed));
    for number in 1..=n_pupils {
        let sessions = site.lab.sessions(SERVER, &farm_user(number)).unwrap();
        let n_running = sessions
            .iter()
            .filter(|session| session.state == "R")
            .count();
        assert_eq!(n_running, 1, "{sessions:?}");
    }
    // No reservation has expired in the queue.
    let given_up = site
        .agent(SERVER)
        .log_lines(&["got no session that lasted"]);
    assert_eq!(given_up, [""; 0]);
    assert_eq!(site.logged(BROKER, &["a browser got no desktop"]), [""; 0]);
}

/// Returns the tabs, and the time until the last one had a picture.
pub(crate) fn open_at_once(site: &LabSite, n_pupils: u32) -> (Vec<Tab>, Duration) {
    give_passwords(site, n_pupils);
    let brokers = site.lab.brokers().into_iter().cycle();
    let begun = now();
    let open =
        |(number, broker)| Tab::open(&site.lab, broker, &farm_user(number), "profile=office");
    let tabs: Vec<Tab> = (1..=n_pupils).zip(brokers).map(open).collect();
    for tab in &tabs {
        tab.wait("picture", QUEUE_TIMEOUT).unwrap();
    }
    (tabs, begun.elapsed())
}

const SLOW_DIRECTORY: &str =
    "sed -i '1i account required pam_exec.so /bin/sleep 1' /etc/pam.d/sshd";
/// That of brokers.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15 * 60);
