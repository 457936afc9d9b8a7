//! The farm of the README in a network without IPv4.

use crate::addresses::use_only_ipv6;
use crate::packaged_hosts::up;
use crate::readme::{Mate, follow_the_readme};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn commands_of_the_readme_give_a_user_a_desktop_without_ipv4() {
    let lab = up(1, 1);
    use_only_ipv6(&lab);
    follow_the_readme(&lab, "readme-13", Mate::Complete);
}
