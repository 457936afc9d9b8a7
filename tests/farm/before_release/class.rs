//! The tests of a class, of take-overs and of people under faults.

use tests::soak;

use crate::browser_desktop::class::class_gets_its_desktops;
use crate::browser_desktop::take_overs::take_over_in_turns;
use crate::browser_desktop::{PROFILES, SERVER, up_on_debian_12};
use crate::faults::{plan, run};
use crate::x2goserver_starts::start_and_resume_at_once;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn thirty_browsers_at_once_get_thirty_desktops() {
    class_gets_its_desktops(30);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn thirty_x2go_clients_at_once_lose_no_desktop() {
    let took = start_and_resume_at_once(&up_on_debian_12(1, PROFILES, |_| {}), 30);
    println!("FIGURE 30 desktops after {took:.0?}");
}

/// Each start gives up its place before it has done its work, and x2gocleansessions allows ten seconds for that work.
#[test]
#[ignore = "needs root and X2Go software; all"]
fn thirty_x2go_clients_lose_no_desktop_behind_a_slow_service() {
    let site = up_on_debian_12(1, PROFILES, |_| {});
    let wait =
        r#"echo '[ "${0##*/}" != x2gostartagent ] || sleep 8' >>/etc/x2go/x2goagent.options"#;
    site.script(SERVER, wait);
    let took = start_and_resume_at_once(&site, 30);
    println!("FIGURE 30 desktops after {took:.0?}");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn many_take_overs_by_each_kind_of_client_succeed() {
    take_over_in_turns(soak::size(5, 50));
}

#[test]
#[ignore = "needs both cores, or its agents miss their deadlines; all"]
fn promises_hold_whatever_people_do() {
    run(&plan(4).with_people());
}
