//! The tests of a class and of take-overs, at full size.

use crate::browser_desktop::IMPATIENT_CLEANER;
use crate::browser_desktop::class::class_gets_its_desktops;
use crate::browser_desktop::take_overs::take_over_in_turns;

#[test]
#[ignore = "takes minutes"]
fn thirty_browsers_at_once_get_thirty_desktops() {
    class_gets_its_desktops(30, IMPATIENT_CLEANER);
}

#[test]
#[ignore = "takes minutes"]
fn fifty_take_overs_by_each_kind_of_client_succeed() {
    take_over_in_turns(50);
}
