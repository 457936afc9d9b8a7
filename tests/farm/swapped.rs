//! The tests that CI repeats with Debian 12 and 13 swapped. As tests of their own, they share the limit of farms at a time.

use tests::lab::with_swapped_systems;

use crate::{sshd_settings, units, xpra_logins};

#[test]
#[ignore = "needs root and X2Go software"]
fn sshd_finds_temporary_keys_on_debian_13() {
    with_swapped_systems(
        sshd_settings::sshd_finds_temporary_keys_after_the_set_up_and_keeps_those_of_a_directory,
    );
}

#[test]
#[ignore = "needs root and X2Go software"]
fn systemd_analyze_accepts_the_units_on_debian_13() {
    with_swapped_systems(units::systemd_analyze_accepts_the_units_and_the_drop_in);
}

#[test]
#[ignore = "needs root and X2Go software"]
fn xpra_logins_follow_pam_on_debian_13() {
    with_swapped_systems(xpra_logins::logins_follow_pam_and_report_why_they_fail);
}
