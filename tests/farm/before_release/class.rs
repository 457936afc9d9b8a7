//! The tests of a class, of take-overs and of people under faults.

use tests::soak;

use crate::browser_desktop::class::class_gets_its_desktops;
use crate::browser_desktop::take_overs::take_over_in_turns;
use crate::faults::{plan, run};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn thirty_browsers_at_once_get_thirty_desktops() {
    class_gets_its_desktops(30);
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
