//! Second factors in Firefox, and a class at the prompts of sshd.

use std::time::Duration;

use tests::lab::{CLIENT_HOST, Lab, farm_user};
use tests::wait::now;

use crate::browser_desktop::SERVER;
use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::user::User;
use crate::packaged_hosts::{shell, system};
use crate::requests::give_passwords;
use crate::second_factor::at_sshd::{KEY_AND_CODE, set_sshd};
use crate::second_factor::{at_broker, at_sshd, start_duo};
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn firefox_carries_the_prompts_of_brokers_and_of_sshd() {
    std::thread::scope(|scope| {
        let system = system("browsers-13");
        let other = system.clone();
        scope.spawn(move || in_firefox(&at_broker::up(), &system, at_broker::log_in));
        scope.spawn(move || in_firefox(&at_sshd::up(), &other, at_sshd::log_in));
    });
}

fn in_firefox(site: &LabSite, system: &str, log_in: fn(&LabSite, &User<'_>)) {
    let client = site.lab.boot_system(CLIENT_HOST, system).unwrap();
    for broker in site.lab.brokers() {
        shell(
            &client,
            &format!("echo {} brokers >>/etc/hosts", Lab::address(broker)),
        );
    }
    log_in(
        site,
        &User::start(&site.lab, "firefox", |argv| client.command(argv).unwrap()),
    );
}

/// With sshd's defaults. The five who walk away are first in line.
#[test]
#[ignore = "needs root and X2Go software; all"]
fn class_waits_for_pushes_at_sshd_and_five_walk_away() {
    let site = at_sshd::up();
    give_passwords(&site, 30);
    let _duo = start_duo(&site.lab, SERVER, 5);
    set_sshd(&site, KEY_AND_CODE, "auth required pam_duo.so");
    let open = |number, query| Tab::open(&site.lab, BROKER, &farm_user(number), query);
    let begun = now();
    let idle = Vec::from_iter((1..=5).map(|number| open(number, "profile=code")));
    for tab in &idle {
        tab.wait_for("Logging in");
    }
    let busy = Vec::from_iter((6..=30).map(|number| open(number, "profile=code&answer=1")));
    for tab in &busy {
        tab.wait("picture", Duration::from_secs(15 * 60)).unwrap();
    }
    println!("FIGURE 25 desktops after {:.0?}", begun.elapsed());
    for tab in &idle {
        tab.wait_for("The login to s1 was not completed in time");
    }
    assert!(!busy.iter().any(Tab::is_closed));
    let waiting = site.script(SERVER, "ps -o args= -p $(cat /run/sshd.pid)");
    assert!(waiting.contains(" 0 of 10-100 startups"), "{waiting}");
}
