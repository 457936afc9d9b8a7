//! Tests of placements with preferred servers.

use std::cell::Cell;

use proto::ProfileDemand;

use super::{NewSession, Placement};
use crate::placement::testing::{
    Member, asked, context, gb, profile, servers, sized, user, with_demand,
};
use crate::placement::{Estimates, Preferred};

/// Returns servers of 16 cores, of which so many are in use.
fn loaded(cores_in_use: &[u32]) -> Vec<Member> {
    let member =
        |(n, used): (usize, &u32)| Member::new(&format!("s{n}"), sized(16, (*used).into()));
    cores_in_use.iter().enumerate().map(member).collect()
}

#[test]
fn server_with_a_shutdown_gets_sessions_only_if_no_other_has_room() {
    for (cores_in_use, shutdowns, preferred, expected) in [
        (&[0, 8][..], &[0][..], &[][..], "s1"),
        (&[0, 8], &[0], &[0], "s1"),
        (&[0, 13], &[0], &[], "s1"),
        (&[0, 16], &[0], &[], "s0"),
        (&[0, 8], &[0, 1], &[], "s0"),
        (&[0, 8], &[0, 1], &[1], "s1"),
        // More servers than are candidates.
        (&[0, 0, 0, 0, 0, 0, 0, 8], &[0, 1, 2, 3, 4, 5, 6], &[], "s7"),
    ] {
        let mut members = loaded(cores_in_use);
        for idx in shutdowns {
            let member: &mut Member = &mut members[*idx];
            member.state.shutdown_at = Some(1);
        }
        let entries = Vec::from_iter((!preferred.is_empty()).then_some(preferred));
        let (asked, explanation, _) = talk(&members, &entries, "");
        assert_eq!(asked.trim_end_matches('!'), expected, "{explanation}");
    }
    let mut members = loaded(&[0, 8]);
    members[0].state.shutdown_at = Some(1);
    assert!(talk(&members, &[], "").1.ends_with("(shutdown scheduled)"));
    assert_eq!(talk(&members, &[], "t").0, "s1 s0");

    members[0].state.shutdown_at = None;
    members[0].state.closes_soon = true;
    assert!(talk(&members, &[], "").1.ends_with("(drain planned)"));
    assert_eq!(talk(&members, &[], "t").0, "s1 s0");
}

/// Answers successive requests: `c` refused as crowded, `w` since the login would fail, `o` as crowded with a state that has
/// no room, `t` timed out. The next server admits the session. Returns the servers asked, the explanation, and how many
/// servers were looked at.
fn talk(members: &[Member], entries: &[&[usize]], answers: &str) -> (String, String, usize) {
    let (servers, n_looks) = (servers(members), Cell::new(0));
    let server_at = |idx: usize| {
        n_looks.set(n_looks.get() + 1);
        servers.get(idx).copied()
    };
    let names = ["@first", "@second", "@third", "@fourth", "@fifth"];
    let preferred = names.iter().zip(entries).map(|(name, servers)| Preferred {
        name,
        servers: (*servers).into(),
    });
    let estimates = Estimates::from_states(&Vec::from_iter(members.iter().map(|it| &it.state)));
    let session = NewSession {
        user: &user("alice"),
        profile: Some(&profile("cad")),
        preferred: &Vec::from_iter(preferred),
    };
    let mut placement = Placement::begin(session, members.len(), server_at, context(&estimates));
    let mut asked_servers = Vec::new();
    for answer in answers.chars() {
        asked_servers.push(asked(&mut placement, &servers));
        let state = servers[placement.step().unwrap().server_idx].state;
        match answer {
            'c' => placement.refused(state),
            'o' => placement.refused(&sized(16, 14.0)),
            'w' => placement.would_fail(state),
            _ => placement.failed("timed out"),
        }
    }
    asked_servers.push(asked(&mut placement, &servers));
    placement.admitted();
    (
        asked_servers.join(" "),
        placement.to_string(),
        n_looks.get(),
    )
}

#[test]
fn preferred_servers_come_first_while_they_have_room_and_work() {
    type Row = (
        &'static [u32],
        &'static [&'static [usize]],
        &'static str,
        &'static str,
    );
    let rows: [Row; 13] = [
        (&[0, 12], &[&[1]], "", "s1"),
        // With this session, it would be above 80 %.
        (&[0, 13], &[&[1]], "", "s0"),
        (&[0, 9, 5], &[&[1, 2]], "", "s2"),
        (&[0, 9, 5], &[&[1], &[2]], "", "s1"),
        (&[0, 13, 5], &[&[1], &[2]], "", "s2"),
        (
            &[0, 13, 13, 13, 13, 9],
            &[&[1], &[2], &[3], &[4], &[5]],
            "",
            "s5",
        ),
        // If none has room, the load decides.
        (&[15, 13, 14], &[&[2], &[1]], "", "s1"),
        (&[0, 9], &[&[]], "", "s0"),
        (&[0, 9, 5], &[&[1], &[2]], "tt", "s1 s2 s0"),
        (&[0, 9, 5], &[&[1], &[2]], "www", "s1 s2 s0 s1!"),
        // Too many logins at once are no reason to leave the site.
        (&[0, 9], &[&[1]], "c", "s1 s1!"),
        (&[0, 9], &[&[1]], "o", "s1 s0"),
        // A server is asked once, also if several entries have it.
        (&[0, 9], &[&[1], &[1]], "t", "s1 s0"),
    ];
    for (cores_in_use, entries, answers, expected) in rows {
        let (found, ..) = talk(&loaded(cores_in_use), entries, answers);
        assert_eq!(found, expected, "{cores_in_use:?} {entries:?} {answers}");
    }
}

#[test]
fn many_failing_preferred_servers_do_not_use_up_the_requests() {
    let entries = [1, 21, 41].map(|first| Vec::from_iter(first..first + 20));
    let entries = entries.each_ref().map(Vec::as_slice);
    for answer in ["t", "w"] {
        let (asked, ..) = talk(&loaded(&[5; 61]), &entries, &answer.repeat(12));
        assert!(asked.ends_with(" s0"), "{asked}");
    }
}

#[test]
fn preference_yields_to_the_first_class_of_a_profile() {
    // The server has 64 GB. Until they are measured, sessions count with 8 GB, unless no agent can measure them.
    for (measured_users, memory_gb, young, expected) in [
        (0, 0.5, 6, "s1"),
        (0, 0.5, 7, "s0"),
        (0, 0.0, 30, "s1"),
        (5, 0.5, 30, "s1"),
        (5, 16.0, 3, "s0"),
    ] {
        let row = ProfileDemand {
            profile: Some(profile("cad")),
            young,
            measured_users,
            typical: gb(memory_gb),
            largest: gb(memory_gb),
            ..ProfileDemand::default()
        };
        let mut members = loaded(&[0, 0]);
        members[1].state = with_demand(sized(16, 0.0), [row]);
        assert_eq!(
            talk(&members, &[&[1]], "").0,
            expected,
            "{young} of {memory_gb}"
        );
    }
}

#[test]
fn shares_count_within_one_entry() {
    let mut members = loaded(&[0, 0, 5, 9]);
    members[1].placed = 50;
    assert_eq!(talk(&members, &[&[1]], "").0, "s1");
    assert_eq!(talk(&members, &[&[1, 2]], "").0, "s2");
    // The sessions of a preferred server that is full raise nobody's share among the others.
    members[1].state = sized(16, 14.0);
    members[0].placed = 10;
    assert_eq!(talk(&members, &[&[1]], "").0, "s2");
}

#[test]
fn preferences_work_among_5000_servers() {
    let nearly_all = Vec::from_iter(0..4999);
    let mut members = loaded(&[5; 5000]);
    let (asked, _, n_looks) = talk(&members, &[&[4711]], "");
    assert_eq!((asked.as_str(), n_looks), ("s4711", 129));
    assert!(talk(&members, &[&nearly_all], "").2 <= 130);
    for member in &mut members[..4999] {
        member.state = sized(16, 14.0);
    }
    assert_eq!(talk(&members, &[&nearly_all], "").0, "s4999");
    members[4711].state = sized(16, 12.0);
    assert_eq!(talk(&members, &[&nearly_all], "").0, "s4711");
}

#[test]
fn explanation_names_the_entry() {
    let (_, text, _) = talk(&loaded(&[0, 13, 5]), &[&[1], &[2]], "");
    let expected = expect_test::expect![
        "on s2, preferred as @second, the only server: load 0.54 (cpu 0.33, memory 0.01, growth 0.22, logins 0.00); a session may need 0.7 GB and 0.20 cores, and there was room for 50; no room on the preferred @first; next best s0 0.18, s1 1.63"
    ];
    expected.assert_eq(&text);
}
