//! Tests of the placement state machine: tables and properties.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proto::{Drain, ProfileDemand, Readiness};

use super::{Ask, Estimates, MAX_ASKS, NewSession, Outcome, Placement};
use crate::placement::candidates::SAMPLE_SIZE;
use crate::placement::testing::{
    Member, asked, begin, context, farm, servers, sized, user, with_demand,
};

/// Answers successive requests: `c` refused as crowded, `f` refused since the user's last session did not start,
/// `d` refused as draining, `t` timed out.
/// Returns the servers asked, including the next one.
fn talk(members: &[Member], answers: &str) -> String {
    let servers = servers(members);
    let mut placement = begin(&user("alice"), &servers);
    let mut asked_servers = Vec::new();
    for answer in answers.chars() {
        let Some(Ask { server_idx, .. }) = placement.step() else {
            break;
        };
        asked_servers.push(asked(&mut placement, &servers));
        answer_with(&mut placement, answer, &members[server_idx]);
    }
    asked_servers.push(asked(&mut placement, &servers));
    asked_servers.join(" ")
}

fn answer_with(placement: &mut Placement<'_>, answer: char, member: &Member) {
    let mut state = member.state.clone();
    match answer {
        'c' => {
            state.counts.reserved += 40;
            placement.refused(&state);
        }
        'f' => placement.start_failed_before(&state),
        'd' => {
            state.readiness = Readiness::Draining(Drain::default());
            placement.refused(&state);
        }
        _ => placement.failed("timed out"),
    }
}

/// Returns `n` servers with increasing load.
fn graded(n: u32) -> Vec<Member> {
    (0..n)
        .map(|i| Member::new(&format!("s{i}"), sized(16, f64::from(i))))
        .collect()
}

/// Returns the server that a user is sent to.
fn first_of(name: &str, members: &[Member]) -> String {
    let servers = servers(members);
    asked(&mut begin(&user(name), &servers), &servers)
}

#[test]
fn login_looks_at_a_sample_of_a_large_farm() {
    let members = farm(5000);
    let servers = servers(&members);
    let n_looks = Cell::new(0);
    let server_at = |idx: usize| {
        n_looks.set(n_looks.get() + 1);
        servers.get(idx).copied()
    };
    let session = NewSession {
        user: &user("alice"),
        profile: None,
        preferred: &[],
    };
    Placement::begin(session, 5000, server_at, context(&Estimates::default()));
    assert_eq!(n_looks.get(), SAMPLE_SIZE);
}

#[test]
fn crowded_server_is_preferred_to_one_where_sessions_do_not_start() {
    let mut members = farm(2);
    members[1].state.counts.failed_starts = 2;
    assert_eq!(talk(&members, "c"), "s0 s0!");
    assert_eq!(talk(&members, "t"), "s0 s1");
}

#[test]
fn only_ready_server_of_a_large_farm_is_found() {
    let mut members = farm(5000);
    for member in &mut members {
        member.suspect = member.node.as_str() != "s4711";
    }
    assert_eq!(talk(&members, ""), "s4711");
}

#[test]
fn ties_are_spread_over_servers() {
    let members = ["s1", "s2", "s3"].map(|name| Member::new(name, sized(4, 0.0)));
    let mut first = BTreeMap::<String, usize>::new();
    for n in 0..300 {
        *first
            .entry(first_of(&format!("user{n}"), &members))
            .or_default() += 1;
    }
    // Each server should come first for about a third of the users.
    assert!(
        first.len() == 3 && first.values().all(|&n| n > 50),
        "{first:?}"
    );
}

#[test]
fn servers_without_capacity_are_handled() {
    let mut members = ["none", "good"].map(|name| Member::new(name, sized(4, 0.0)));
    members[0].state.load = Some(proto::Load::default());
    for n in 0..50 {
        let first = first_of(&format!("user{n}"), &members);
        assert!(["none", "good"].contains(&first.as_str()), "{first}");
    }
    // If it is the only server, it is still used.
    assert_eq!(first_of("alice", &members[..1]), "none");
}

#[test]
fn next_server_depends_on_the_answers() {
    for (n_servers, answers, expected) in [
        (4, "", "s0"),
        (4, "t", "s0 s1"),
        (4, "td", "s0 s1 s2"),
        (4, "d", "s0 s1"),
        (4, "dddd", "s0 s1 s2 s3 none"),
        (4, "tttt", "s0 s1 s2 s3 none"),
        // The third request is forced after two refusals.
        (4, "cc", "s0 s1 s2!"),
        (4, "ctc", "s0 s1 s2 s3!"),
        (4, "dcc", "s0 s1 s2 s3!"),
        // The least crowded server is forced after all have refused.
        (1, "c", "s0 s0!"),
        (2, "cc", "s0 s1 s0!"),
        (2, "ct", "s0 s1 s0!"),
        // One where the last session did not start is the last choice.
        (2, "f", "s0 s1"),
        (2, "ff", "s0 s1 s0!"),
        (2, "fc", "s0 s1 s1!"),
        (3, "ffc", "s0 s1 s2! s0!"),
        // Servers that refuse a forced request are not asked again.
        (2, "cccc", "s0 s1 s0! s1! none"),
        (3, "ccd", "s0 s1 s2! s0!"),
    ] {
        let found = talk(&graded(n_servers), answers);
        assert_eq!(found, expected, "{n_servers} {answers}");
    }
}

#[test]
fn state_from_a_refusal_updates_the_score() {
    let members = graded(2);
    let servers = servers(&members);
    let mut placement = begin(&user("alice"), &servers);
    placement.step();
    let mut state = members[0].state.clone();
    state.counts.recently_started = 99;
    placement.refused(&state);
    let s0 = placement.in_order()[0];
    assert_eq!(s0.outcome, Outcome::Crowded);
    assert!((s0.score.logins - 0.5 * 99.0 / 16.0).abs() < 1e-9);
}

#[test]
fn all_servers_are_considered_if_the_best_candidate_is_full() {
    let same = |used| (0..40).map(move |i| Member::new(&format!("s{i}"), sized(16, used)));
    let n_asking_s7 = |members: &[Member]| {
        let asks = |i: &u32| first_of(&format!("u{i}"), members) == "s7";
        (0..100).filter(asks).count()
    };
    let mut members: Vec<Member> = same(17.0).collect();
    members[7].state = sized(16, 16.5);
    assert_eq!(n_asking_s7(&members), 100);
    // While other servers have capacity, only users with this candidate choose it.
    let mut members: Vec<Member> = same(12.0).collect();
    members[7].state = sized(16, 0.0);
    let n = n_asking_s7(&members);
    assert!(
        (5..=40).contains(&n),
        "{n} of 100, but 8 of 40 are expected"
    );
}

#[test]
fn servers_on_which_sessions_do_not_start_are_the_last_choice() {
    let mut members = graded(3);
    members[0].state.counts.failed_starts = 2;
    members[1].state.load.as_mut().unwrap().pressure_cpu = Some(0.9);
    assert_eq!(talk(&members, "tt"), "s2 s1 s0");
    // If there are only such servers, they are equal.
    for member in &mut members {
        member.state.counts.failed_starts = 2;
    }
    assert_eq!(talk(&members, "tt"), "s0 s2 s1");
}

#[test]
fn lack_of_memory_is_worse_than_lack_of_cores() {
    let mut members = graded(3);
    members[0].state.load.as_mut().unwrap().memory_used_mb = 63_000;
    members[1].state = sized(16, 40.0);
    members[2].state = sized(16, 14.0);
    assert_eq!(talk(&members, "tt"), "s2 s1 s0");
}

#[test]
fn server_that_does_not_report_its_young_sessions_is_not_taken_for_empty() {
    let class = ProfileDemand {
        young: 10,
        ..ProfileDemand::default()
    };
    let mut members = graded(2);
    members[0].state = with_demand(sized(16, 0.0), [class]);
    assert_eq!(talk(&members, ""), "s1");
    members[1].state.demand = None;
    assert_eq!(talk(&members, ""), "s0");
}

#[test]
fn servers_without_load_are_the_last_choice() {
    let mut members = graded(3);
    members[0].state.load = None;
    assert_eq!(talk(&members, "tt"), "s1 s2 none");
    for (member, reserved) in members.iter_mut().zip([2, 1, 0]) {
        member.state.load = None;
        member.state.counts.reserved = reserved;
    }
    assert_eq!(talk(&members, "tt"), "s2 s1 s0");
}

fn members() -> impl Strategy<Value = Vec<Member>> {
    let readiness = prop_oneof![
        6 => Just(Readiness::Ready),
        1 => Just(Readiness::Draining(Drain::default())),
        1 => Just(Readiness::NotReady { reason: String::new() }),
        1 => Just(Readiness::Leaving),
    ];
    let numbers = (1u32..64, 0u32..80, 0u32..4);
    let member = (
        readiness,
        numbers,
        proptest::bool::weighted(0.2),
        any::<[bool; 2]>(),
    );
    vec(member, 0..40).prop_map(|members| {
        let numbered = members.into_iter().enumerate();
        numbered
            .map(
                |(i, (readiness, (cores, used, reserved), suspect, [a, b]))| {
                    let mut member = Member::new(&format!("s{i}"), sized(cores, f64::from(used)));
                    member.state.readiness = readiness;
                    member.state.load = member.state.load.filter(|_| a || b || i % 3 != 0);
                    member.state.counts.reserved = reserved;
                    member.suspect = suspect;
                    member
                },
            )
            .collect()
    })
}

/// Returns the names of all servers asked, and whether each request was forced.
fn conversation(members: &[Member], who: &str, answers: &[u8]) -> Vec<(String, bool)> {
    let servers = servers(members);
    let mut placement = begin(&user(who), &servers);
    let mut asked_servers = Vec::new();
    for answer in answers.iter().cycle() {
        let Some(Ask { server_idx, forced }) = placement.step() else {
            return asked_servers;
        };
        let member = &members[server_idx];
        asked_servers.push((member.node.to_string(), forced));
        answer_with(&mut placement, char::from(*answer), member);
    }
    asked_servers
}

fn answers() -> impl Strategy<Value = Vec<u8>> {
    vec(
        prop_oneof![Just(b'c'), Just(b'd'), Just(b't'), Just(b'f')],
        1..15,
    )
}

proptest! {
    #[test]
    fn only_eligible_servers_are_asked(members in members(), answers in answers()) {
        let is_usable = |m: &&Member| m.state.readiness.is_ready() && !m.suspect;
        let some_load_is_known = members.iter().filter(is_usable).any(|m| m.state.load.is_some());
        let asked = conversation(&members, "alice", &answers);
        prop_assert_eq!(asked.is_empty(), !members.iter().any(|m| is_usable(&m)));
        for (name, _) in asked {
            let member = members.iter().find(|m| m.node.as_str() == name).unwrap();
            prop_assert!(is_usable(&member), "{} is not ready or suspect", name);
            prop_assert!(member.state.load.is_some() || !some_load_is_known, "{} has no load", name);
        }
    }

    #[test]
    fn replicas_with_the_same_view_agree(
        members in members(), answers in answers(), turn in 0usize..40, reverse in any::<bool>(),
    ) {
        // Replicas may know the servers in a different order.
        let mut permuted = members.clone();
        if reverse {
            permuted.reverse();
        }
        let turn = turn % permuted.len().max(1);
        permuted.rotate_left(turn);
        for who in ["alice", "bob"] {
            prop_assert_eq!(conversation(&members, who, &answers), conversation(&permuted, who, &answers));
        }
    }

    #[test]
    fn requests_are_bounded_and_not_repeated(members in members(), answers in answers()) {
        let asks = conversation(&members, "alice", &answers);
        prop_assert!(asks.len() <= MAX_ASKS as usize);
        let mut n_refusals = 0;
        let mut gone: BTreeSet<&String> = BTreeSet::new();
        let mut refused: BTreeSet<&String> = BTreeSet::new();
        for ((name, forced), answer) in asks.iter().zip(answers.iter().cycle()) {
            prop_assert!(!gone.contains(name), "{} was asked again", name);
            prop_assert!(*forced || !refused.contains(name), "{} would refuse again", name);
            prop_assert!(*forced || n_refusals < 2, "the ask after two refusals is forced");
            if matches!(answer, b'c' | b'f') && !forced {
                n_refusals += 1;
                refused.insert(name);
            } else {
                gone.insert(name);
            }
        }
    }
}
