//! The first farm on Debian testing, which shows early what newer systems will change.

use crate::packaged_hosts::up;
use crate::readme::{Mate, follow_the_readme};

#[test]
#[ignore = "needs root and X2Go software; preview"]
fn first_farm_works_on_the_next_debian() {
    follow_the_readme(&up(2, 1), "readme-testing", Mate::Small);
}
