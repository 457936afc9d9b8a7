//! Tables of selections. A row has the farm, and each call with its answer, so it shows the whole login.
//! `testing.rs` lists the words for farms.

use super::presence::{Presence, Reply, UserPresence};
use super::testing::{check, with_facts};
use crate::farm::view::testing::node;

#[test]
fn user_gets_the_existing_desktop_or_reservation_first() {
    check(
        "",
        &[
            ("s1", "admit s1: slot => new on s1"),
            (
                "s1; s2 suspended",
                "admit s2 existing patiently: suspended => resume on s2",
            ),
            (
                "s1 running; s2 suspended",
                "admit s2 existing patiently: suspended => resume on s2",
            ),
            (
                "s1 running; s2 suspended",
                "admit s2 existing patiently: timeout, admit s1 existing patiently: suspended => resume on s1",
            ),
            ("s1; s2 reserved", "admit s2: slot => new on s2"),
            (
                "s1 suspended",
                "admit s1 existing patiently: ended, admit s1 patiently: slot => new on s1",
            ),
            (
                "s1 reserved; s2 reserved",
                "admit s2 existing: slot, admit s1 existing: suspended => resume on s1",
            ),
            ("s1; s2 legacy suspended", " => resume on s2"),
            (
                "s1 suspended",
                "admit s1 existing patiently: foreign => wait for s1",
            ),
        ],
    );
}

#[test]
fn both_clients_get_preferred_servers_unless_they_can_resume() {
    for client in ["choosing", "browser"] {
        check(
            &format!("{client} prefer=10.2.0.0/16 s1, 10.1.0.0/16 s3, s2"),
            &[
                ("s1; s2; s3; s4", "admit s3: slot => new on s3"),
                ("s1; s2; s3 draining; s4", "admit s2: slot => new on s2"),
                (
                    "s1; s2 down; s3",
                    "admit s3: timeout, admit s1: slot => new on s1",
                ),
                (
                    "s1 suspended; s2; s3",
                    "admit s1 existing patiently: suspended => resume on s1",
                ),
            ],
        );
    }
    check("prefer=s3", &[("s1; s2; s3 legacy", " => new on s3")]);
}

#[test]
fn login_pings_many_servers_after_three_have_timed_out() {
    let farm = "s1; s2; s3; s4; s5; s6; s7";
    let lost = "admit s3: timeout, admit s6: timeout, admit s4: timeout";
    check(
        "",
        &[
            (
                farm,
                &format!("{lost}, ping 4: s7, admit s7: slot => new on s7"),
            ),
            (
                farm,
                &format!("{lost}, ping 4: none, admit s5: slot => new on s5"),
            ),
        ],
    );
}

#[test]
fn running_session_is_taken_over_and_offered_even_if_that_fails() {
    let first = "admit s1 existing patiently: running";
    let again = "admit s1 existing patiently";
    check(
        "",
        &[
            (
                "s1 running",
                &format!("{first}, suspend s1: ok, {again}: suspended => resume on s1"),
            ),
            (
                "s1 running",
                &format!("{first}, suspend s1: failed, {again}: running => resume on s1"),
            ),
            (
                "s1 running",
                &format!("{first}, suspend s1: ok, {again}: timeout => resume on s1"),
            ),
            ("s1 legacy running", "suspend s1: suspended => resume on s1"),
            ("s1 legacy running", "suspend s1: failed => resume on s1"),
            ("s1 legacy running", "suspend s1: none => new on s1"),
        ],
    );
    // The limit shows that s2 is asked before the search for a new slot, which would compete.
    let both = "suspend s1: none, suspend s2: suspended => resume on s2";
    check(
        "user-limit=1",
        &[("s1 legacy running; s2 legacy running", both)],
    );
}

#[test]
fn user_gets_no_second_desktop_while_the_host_of_the_first_is_alive() {
    check(
        "",
        &[
            (
                "s1 suspended; s2",
                "admit s1 existing patiently: timeout => wait for s1",
            ),
            (
                "s1 suspended; s2",
                "admit s1 existing patiently: not-ready => wait for s1",
            ),
            (
                "s1 suspended; s2",
                "admit s1 existing patiently: no-account => wait for s1",
            ),
            (
                "s1 suspended; s2",
                "admit s1 existing patiently: denied => wait for s1",
            ),
            (
                "s1 relayed suspended; s2",
                "admit s1 existing patiently: failed => wait for s1",
            ),
            (
                "s1 disconnected suspended; s2",
                "admit s1 existing patiently: failed => wait for s1",
            ),
            ("s1 down suspended; s2", "probe s1: s1 => wait for s1"),
            (
                "s1 down suspended; s2",
                "probe s1: none, admit s2: slot => new on s2, second desktop",
            ),
            (
                "s1 down suspended; s2 reserved",
                "probe s1: s1 => wait for s1",
            ),
            ("s1 down reserved; s2", "probe s1: s1 => wait for s1"),
            (
                "s1 down reserved; s2",
                "probe s1: none, admit s2: slot => new on s2",
            ),
            ("s1 reserved; s2", "admit s1: timeout => wait for s1"),
            (
                "s1 draining reserved; s2",
                "admit s1: draining, admit s2: slot => new on s2",
            ),
            (
                "s1 closed suspended; s2",
                "admit s1 existing patiently: draining, admit s2: slot => new on s2, second desktop",
            ),
        ],
    );
    // The servers of these tests have been unavailable for 70 seconds.
    check(
        "after=71",
        &[("s1 down suspended; s2", "probe s1: s1 => wait for s1")],
    );
    check(
        "after=70",
        &[(
            "s1 down suspended; s2",
            "admit s2: slot => new on s2, second desktop",
        )],
    );
}

#[test]
fn user_waits_through_the_first_minute_of_silence_unless_the_server_has_shut_down() {
    let moves_on = "probe s1: none, admit s2: slot => new on s2, second desktop";
    check(
        "silent=59",
        &[
            ("s1 down suspended; s2", " => wait for s1"),
            ("s1 down reserved; s2", " => wait for s1"),
            ("s1 down bob; s2", "admit s2: slot => new on s2"),
            ("s1 down stopped suspended; s2", moves_on),
            (
                "s1 down stopped suspended; s2",
                "probe s1: s1 => wait for s1",
            ),
        ],
    );
    check("silent=63", &[("s1 down suspended; s2", moves_on)]);
    check(
        "silent=10 user-limit=1",
        &[("s1; s9 down suspended", "compete: none => limit")],
    );
    check(
        "silent=10 after=5",
        &[(
            "s1 down suspended; s2",
            "admit s2: slot => new on s2, second desktop",
        )],
    );
}

#[test]
fn limit_of_a_user_counts_all_servers_whose_hosts_are_alive() {
    check(
        "user-limit=1",
        &[
            ("s1 bob", "compete: none, admit s1: slot => new on s1"),
            ("s1", "compete: alice => contested"),
            ("s1", "compete: bob, admit s1: slot => new on s1"),
            ("s1; s9 suspended", "compete: none => limit"),
            ("s1; s9 reserved", "compete: none => limit"),
            ("s1 reserved", "compete: none, admit s1: slot => new on s1"),
            (
                "s1; s9 down suspended",
                "probe s9: s9, compete: none => limit",
            ),
            (
                "s1; s9 down suspended",
                "probe s9: none, compete: none, admit s1: slot => new on s1",
            ),
            (
                "s1; s9 closed suspended",
                "compete: none, admit s1: slot => new on s1",
            ),
            ("s1; s9 closed running", "compete: none => limit"),
            ("s1; s9 draining suspended", "compete: none => limit"),
            (
                "s1 suspended",
                "admit s1 existing patiently: ended, compete: none, admit s1 patiently: slot => new on s1",
            ),
            ("s1 capital", "compete: none, admit s1: slot => new on s1"),
        ],
    );
    check(
        "user-limit=2",
        &[
            (
                "s1; s9 suspended",
                "compete: none, admit s1: slot => new on s1",
            ),
            ("s1; s8 running; s9 suspended", "compete: none => limit"),
        ],
    );
    check(
        "user-limit=1 browser",
        &[(
            "s1 other-profile reserved; s2 reserved",
            "admit s2 existing: ended, admit s1 existing: suspended, compete: none => limit",
        )],
    );
    // Only the servers have accounts, and do not distinguish capitals.
    check(
        "user-limit=1 no-account",
        &[("s1 capital", "compete: none => limit")],
    );
    check(
        "user-limit=2 no-account",
        &[("s1 capital", "compete: none, admit s1: slot => new on s1")],
    );
}

#[test]
fn limit_of_a_profile_counts_sessions_reservations_and_logins_under_way() {
    check(
        "profile-limit=1 browser",
        &[
            ("s1 other-profile; s2 bob", "compete: none => limit"),
            (
                "s1 other-profile reserved; s2 bob",
                "compete: none, admit s1 existing: suspended, admit s1 new existing: slot => new on s1",
            ),
        ],
    );
    check("profile-limit=0", &[("s1", "compete: none => limit")]);
    check(
        "profile-limit=2",
        &[
            ("s1 bob", "compete: none, admit s1: slot => new on s1"),
            ("s1 bob", "compete: bob => contested"),
            ("s1 bob; s2 bob", "compete: none => limit"),
            ("s1 bob; s2 down bob", "compete: none => limit"),
            (
                "s1 bob reserved",
                "compete: none, admit s1 existing: slot => new on s1",
            ),
            (
                "s1 bob reserved",
                "compete: none, admit s1 existing: ended => limit",
            ),
            (
                "s1 bob reserved",
                "compete: none, admit s1 existing: start-failed => contested",
            ),
            ("s1 bob reserved; s2 bob", "compete: none => limit"),
            (
                "s1 bob suspended; s2 bob",
                "admit s1 existing patiently: suspended => resume on s1",
            ),
        ],
    );
}

#[test]
fn silent_servers_are_the_last_resort() {
    check(
        "",
        &[
            ("s1 disconnected; s2", "admit s2: slot => new on s2"),
            (
                "s1 disconnected; s2",
                "admit s2: failed, admit s1: slot => new on s1",
            ),
            (
                "s1; s2 down",
                "admit s1: timeout, admit s1 again: slot => new on s1",
            ),
            ("s1; s2 down", "admit s1: failed => no server"),
            (
                "s1; s2 down",
                "admit s1: crowded, admit s1 forced: slot => new on s1",
            ),
            ("s1 down", "find s1: s1, expect s1: ok => new on s1"),
            ("s1 down", "find s1: none => no server"),
            ("s1 draining", " => no server"),
            ("s1", "admit s1: draining => no server"),
            ("s1 legacy-silent; s2 down", "await: s1 => new on s1"),
            ("s1 legacy-silent; s2 down", "await: none => no server"),
            (
                "s1 legacy-silent",
                "await: none, expect s1: ok => new on s1",
            ),
        ],
    );
}

#[test]
fn browser_gets_only_desktops_of_its_profile_on_servers_that_can_show_them() {
    check(
        "browser",
        &[
            (
                "s1 no-browsers; s2 legacy; s3",
                "admit s3: slot => new on s3",
            ),
            (
                "s1 other-profile",
                "admit s1: suspended, admit s1 new: slot => new on s1",
            ),
            ("s1 no-browsers suspended; s2", " => unfit s1"),
            ("s1 legacy suspended; s2", " => unfit s1"),
            (
                "s1 no-browsers suspended; s2 suspended",
                "admit s2 existing patiently: suspended => resume on s2",
            ),
            ("s1 down", " => no server"),
        ],
    );
    check(
        "browser-only",
        &[
            (
                "s1 suspended",
                "admit s1 existing patiently: suspended => resume on s1",
            ),
            (
                "s1 suspended",
                "admit s1 existing patiently: ended => no server",
            ),
            ("s1", " => no server"),
        ],
    );
}

#[test]
fn choosing_client_also_gets_a_server_for_a_new_session() {
    let resume = "admit s1 existing patiently: suspended";
    check(
        "choosing",
        &[
            ("s1 suspended; s2", &format!("{resume} => resume on s1")),
            (
                "s1 draining suspended; s2",
                &format!("{resume}, admit s2 new: slot => resume on s1, or new on s2"),
            ),
            (
                "s1 draining suspended; s2",
                &format!("{resume}, admit s2 new: failed => resume on s1, nothing new"),
            ),
            (
                "s1 suspended; s2 running",
                &format!("{resume}, list s2: running => resume on s1 s2"),
            ),
            (
                "s1 running; s2 running",
                "admit s1 existing patiently: running, list s2: failed => resume on s1",
            ),
        ],
    );
    check(
        "choosing user-limit=1",
        &[(
            "s1 suspended",
            &format!("{resume} => resume on s1, nothing new"),
        )],
    );
    check(
        "all",
        &[(
            "s1 suspended; s2 legacy running",
            &format!("{resume}, list : none => resume on s1 s2"),
        )],
    );
}

#[test]
fn presence_follows_the_view_and_all_replies() {
    use Presence::{Desktop, Nothing, PossibleDesktop, Reservation, WithheldDesktop};
    for (farm, replies, expected) in [
        ("s1 bob", &[][..], Nothing),
        ("s1 suspended", &[], Desktop),
        ("s1 down running", &[], Desktop),
        ("s1 suspended", &[Reply::TimedOut, Reply::NotReady], Desktop),
        ("s1 suspended", &[Reply::Refused], WithheldDesktop),
        ("s1 suspended", &[Reply::NoSession], Nothing),
        ("s1 suspended reserved", &[Reply::NoSession], Reservation),
        (
            "s1 suspended reserved",
            &[Reply::NoSession, Reply::Failed],
            PossibleDesktop,
        ),
        ("s1 reserved", &[], Reservation),
        ("s1 relayed reserved", &[Reply::NotReady], Reservation),
        ("s1 reserved", &[Reply::TimedOut], PossibleDesktop),
        ("s1 disconnected reserved", &[], PossibleDesktop),
        ("s1 disconnected reserved", &[Reply::Refused], Reservation),
    ] {
        let s1 = node("s1");
        let found = with_facts("", farm, |facts, _| {
            let mut presence = UserPresence::new(&facts);
            for reply in replies {
                presence.record(&facts.view.node(&s1).unwrap().node, *reply);
            }
            presence.on(&s1)
        });
        assert_eq!(found, expected, "{farm} {replies:?}");
    }
}

#[test]
fn application_does_not_suspend_the_desktop_of_another_profile() {
    let asked = "admit s1 existing patiently: running";
    let taken = format!("{asked}, suspend s1: ok, {asked} => resume on s1");
    check("", &[("s1 other-running", &taken)]);
    for kind in ["rootless", "published"] {
        check(
            kind,
            &[
                ("s1 other-running", &format!("{asked} => resume on s1")),
                ("s1 running", &taken),
            ],
        );
    }
}

#[test]
fn session_that_is_kept_for_another_one_is_offered_only_with_its_own_profile() {
    check(
        "rootless",
        &[
            (
                "s1 other-profile kept",
                "admit s1: suspended, admit s1 new: slot => new on s1",
            ),
            (
                "s1 suspended kept",
                "admit s1 existing patiently: suspended => resume on s1",
            ),
        ],
    );
}

#[test]
fn desktop_of_another_profile_is_taken_over_unless_its_command_differs() {
    let asked = "admit s1 existing patiently: running";
    let taken = format!("{asked}, suspend s1: ok, {asked} => resume on s1");
    let spared = format!("{asked} => resume on s1");
    for (commands, expected) in [
        ("command=XFCE other=MATE", &spared),
        ("command=desk+xfce other=desk+mate", &spared),
        ("command=/opt/a/desk other=/opt/b/desk", &spared),
        ("command=MATE other=MATE", &taken),
        ("command=mate other=mate-session", &taken),
        ("command=/usr/bin/mate-session other=MATE", &taken),
        // The other profile has been deleted.
        ("command=XFCE", &taken),
    ] {
        check(
            commands,
            &[("s1 other-running", expected), ("s1 running", &taken)],
        );
    }
}
