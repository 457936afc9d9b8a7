//! Tests of the view after sequences of events.

mod bounds;
mod reservations;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::{Member, Members};
use proto::operator::EventsRequest;
use proto::{Advert, NodeId, Readiness, SessionId, SessionProfileId, Version};
use runtime::Clock;
use tokio::time::Instant;

use super::record::PLACED_FOR;
use super::{FarmState, NodeView};
use crate::farm::view::STILL_COUNTED;
use crate::farm::view::event::{Changes, RememberedServer, UpdateKind, WatchUpdate};
use crate::farm::view::occupancy::MAX_ENTRIES;
use crate::farm::view::reachability::{FAILURE_KEPT, RECONNECT_TIMEOUT, STREAM_CHECKED, SUSPICION};
use crate::farm::view::testing::{empty_farm, member, node, session, snapshot, state, user};
use crate::placement::CapacityBounds;
use crate::profiles::{ProfileHost, SessionProfiles};
use crate::telemetry::history::History;

/// An update of s1, which has seven sessions.
fn update(version: u64, changes: Changes) -> WatchUpdate {
    WatchUpdate {
        state: state(1, version, 7),
        profiles: [(cad(), 7)].into(),
        kind: UpdateKind::Changes,
        changes,
        ..snapshot(1, version, vec![])
    }
}

fn cad() -> SessionProfileId {
    SessionProfileId::parse("cad").unwrap()
}

fn host(name: &str) -> ProfileHost {
    ProfileHost::parse(name).unwrap()
}

/// A farm with one server, s1, whose stream is not open yet.
fn farm() -> (FarmState, Instant) {
    let now = Instant::now();
    let mut farm = empty_farm(now);
    let to_follow = gossip(&mut farm, true, now);
    assert_eq!(to_follow, [(node("s1"), "10.0.0.1:7464".parse().unwrap())]);
    (farm, now)
}

fn gossip(farm: &mut FarmState, live: bool, now: Instant) -> Vec<(NodeId, SocketAddr)> {
    farm.apply_members(&Members::from_iter([member("s1", live)]), now)
}

fn s1(farm: &FarmState) -> &NodeView {
    farm.view().node(&node("s1")).unwrap()
}

fn n_sessions(farm: &FarmState, name: &str) -> usize {
    farm.view().sessions_of(&user(name)).len()
}

#[test]
fn sessions_of_a_limited_profile_still_count_when_their_server_has_just_gone_down() {
    let (mut farm, now) = farm();
    farm.watched(&node("s1"), update(2, Changes::default()), now);
    assert_eq!(farm.view().n_sessions_of(&cad(), now), 7);
    farm.watch_broke(&node("s1"), now);
    let down = now + RECONNECT_TIMEOUT;
    farm.apply_members(&Members::default(), down);
    assert!(!s1(&farm).reachability.is_live());
    let almost = STILL_COUNTED - Duration::from_secs(1);
    assert_eq!(farm.view().n_sessions_of(&cad(), down + almost), 7);
    assert_eq!(farm.view().n_sessions_of(&cad(), down + STILL_COUNTED), 0);
}

#[test]
fn server_that_seems_dead_at_the_start_is_called() {
    let now = Instant::now();
    let mut farm = empty_farm(now);
    assert_eq!(gossip(&mut farm, false, now).len(), 1);
    assert!(!s1(&farm).reachability.is_live());
    assert!(!farm.view().never_had_agent(&host("s1")));
    farm.watched(&node("s1"), snapshot(1, 1, vec![]), now);
    assert!(s1(&farm).reachability.is_live(), "gossip was wrong");
    farm.watch_broke(&node("s1"), now);
    farm.tick(now + RECONNECT_TIMEOUT);
    assert!(!s1(&farm).reachability.is_live());
    assert_eq!(gossip(&mut farm, true, now).len(), 1);
    assert!(s1(&farm).reachability.is_live());
}

#[test]
fn server_with_an_advert_of_another_version_has_an_agent() {
    let now = Instant::now();
    let mut farm = empty_farm(now);
    let other = Member {
        advert: Advert::parse("0.0.9"),
        ..Member::clone(&member("s1", true))
    };
    farm.apply_members(&Members::from_iter([Arc::new(other)]), now);
    assert!(s1(&farm).reachability.is_live());
    assert!(!farm.view().never_had_agent(&host("s1")));
    farm.not_understood(&node("s1"), now);
    let shown = s1(&farm).state.readiness.to_string();
    assert_eq!(shown, "not ready: s1 has version 0.0.9: update it");
}

#[test]
fn watch_stream_updates_sessions() {
    let (mut farm, now) = farm();
    let alice = vec![session("alice", "alice-50")];
    farm.watched(&node("s1"), snapshot(1, 5, alice.clone()), now);
    let changes = Changes {
        upserted: vec![session("bob", "bob-51")],
        removed: vec![SessionId::parse("alice-50").unwrap()],
        ..Changes::default()
    };
    farm.watched(&node("s1"), update(6, changes), now);
    assert_eq!(
        [n_sessions(&farm, "alice"), n_sessions(&farm, "bob")],
        [0, 1]
    );
    assert_eq!(s1(&farm).state.counts.active, 7);
    // A new snapshot replaces all sessions.
    farm.watched(&node("s1"), snapshot(2, 1, alice), now);
    assert_eq!(
        [n_sessions(&farm, "alice"), n_sessions(&farm, "bob")],
        [1, 0]
    );
}

#[test]
fn sessions_of_a_lost_server_stay_known_until_its_agent_reports_again() {
    for readiness in [Readiness::Ready, Readiness::Leaving] {
        let (mut farm, now) = farm();
        let sessions = vec![session("alice", "alice-50")];
        farm.watched(&node("s1"), snapshot(1, 1, sessions), now);
        let known = |farm: &FarmState, name| farm.view().servers_with(&user(name)).count();
        let since = |farm: &FarmState| farm.view().unavailable_since(s1(farm));
        assert_eq!(since(&farm), None);
        let mut last = update(2, Changes::default());
        last.state.readiness = readiness;
        farm.watched(&node("s1"), last, now);
        farm.watch_broke(&node("s1"), now);
        let later = now + RECONNECT_TIMEOUT;
        // Gossip may hear the new agent before it has sent its sessions.
        for is_live in [false, true] {
            gossip(&mut farm, is_live, later);
            assert_eq!(s1(&farm).reachability.is_live(), is_live);
            assert_eq!((known(&farm, "alice"), known(&farm, "bob")), (1, 0));
            assert_eq!(since(&farm), Some(now));
        }
        farm.watched(&node("s1"), snapshot(2, 1, vec![]), later);
        assert_eq!((known(&farm, "alice"), since(&farm)), (0, None));
    }
}

#[test]
fn failed_logins_are_one_outage_until_an_answer_or_a_long_pause() {
    let (mut farm, now) = farm();
    farm.watched(&node("s1"), snapshot(1, 1, vec![]), now);
    let since = |farm: &FarmState| farm.view().unavailable_since(s1(farm));
    let second = now + FAILURE_KEPT / 2;
    for at in [now, second] {
        farm.no_answer(&node("s1"), at);
    }
    farm.tick(now + FAILURE_KEPT);
    assert_eq!(since(&farm), Some(now));
    let later = second + FAILURE_KEPT;
    farm.tick(later);
    assert_eq!(since(&farm), None);
    farm.no_answer(&node("s1"), later);
    assert_eq!(since(&farm), Some(later));
    farm.answered(&node("s1"), &state(1, 2, 0), None, later);
    assert_eq!(since(&farm), None);
}

#[test]
fn number_of_sessions_of_a_server_is_limited() {
    let (mut farm, now) = farm();
    let many = (0..MAX_ENTRIES).map(|n| session("alice", &format!("alice-{n}")));
    farm.watched(&node("s1"), snapshot(1, 5, many.collect()), now);
    assert_eq!(n_sessions(&farm, "alice"), MAX_ENTRIES);
    let changes = Changes {
        upserted: vec![session("bob", "bob-51")],
        ..Changes::default()
    };
    farm.watched(&node("s1"), update(6, changes), now);
    assert_eq!(n_sessions(&farm, "bob"), 0);
}

#[test]
fn host_without_an_agent_is_known_only_after_the_warm_up() {
    let warm_up = Duration::from_secs(10);
    let is_outside = |farm: &FarmState, name: &str, now: Instant| {
        farm.view().is_outside(&host(name), warm_up, now)
    };
    let (mut farm, now) = farm();
    let (soon, later) = (now + Duration::from_secs(9), now + warm_up);
    assert!(!is_outside(&farm, "s9", soon), "it may appear");
    assert!(is_outside(&farm, "s9", later));
    assert!(!is_outside(&farm, "s1", later));
    farm.apply_members(&Members::default(), now);
    assert!(!is_outside(&farm, "s1", later), "it had one");
    let without_agents = empty_farm(now);
    assert!(!is_outside(&without_agents, "s9", soon));
    assert!(is_outside(&without_agents, "s9", later));
}

#[test]
fn renamed_server_keeps_its_old_name() {
    let (mut farm, now) = farm();
    farm.watched(&node("s1"), snapshot(1, 5, vec![]), now);
    farm.watch_broke(&node("s1"), now);
    let renamed = Member {
        address: member("s1", true).address,
        ..Member::clone(&member("ts-berlin", true))
    };
    let members = Members::from_iter([member("s1", false), Arc::new(renamed)]);
    farm.apply_members(&members, now + RECONNECT_TIMEOUT);
    let server = |farm: &FarmState| farm.view().hosts().resolve(&host("s1")).cloned();
    assert_eq!(server(&farm), Some(node("s1")), "it may return");
    let new = node("ts-berlin");
    let sessions = vec![session("alice", "alice-50")];
    farm.watched(&new, snapshot(1, 1, sessions), now + RECONNECT_TIMEOUT);
    farm.tick(now + RECONNECT_TIMEOUT);
    assert_eq!(server(&farm), Some(new.clone()));
    // Gossip drops the old name.
    let members = Members::from_iter(members.iter().filter(|member| member.live).cloned());
    farm.apply_members(&members, now + RECONNECT_TIMEOUT);
    assert_eq!(server(&farm), Some(new));
}

#[test]
fn older_state_does_not_replace_a_newer_one() {
    let (mut farm, now) = farm();
    let active = |farm: &FarmState| s1(farm).state.counts.active;
    farm.watched(&node("s1"), snapshot(1, 50, vec![]), now);
    farm.answered(&node("s1"), &state(1, 60, 3), None, now);
    assert!(farm.watched(&node("s1"), update(55, Changes::default()), now));
    assert_eq!(active(&farm), 3);
    // After a copy with a higher generation, the server itself returns.
    farm.answered(&node("s1"), &state(9, 1, 5), None, now);
    assert_eq!(active(&farm), 5);
    farm.watched(&node("s1"), snapshot(1, 70, vec![]), now);
    assert_eq!(active(&farm), 0);
}

#[test]
fn report_of_the_load_alone_is_not_urgent() {
    let (mut farm, now) = farm();
    let cores = |farm: &FarmState| s1(farm).state.load.map(|load| load.cores);
    assert_eq!(cores(&farm), None);
    assert!(farm.watched(&node("s1"), snapshot(1, 5, vec![]), now));
    let mut update = update(6, Changes::default());
    assert!(farm.watched(&node("s1"), update.clone(), now), "new counts");
    update.state.version = Version(7);
    update.state.load.as_mut().unwrap().cores = 16;
    assert!(!farm.watched(&node("s1"), update, now));
    assert_eq!(cores(&farm), Some(16));
}

#[test]
fn server_without_gossip_is_down_only_when_its_stream_stays_closed() {
    let (mut farm, now) = farm();
    let sessions = vec![session("alice", "alice-50")];
    farm.watched(&node("s1"), snapshot(1, 5, sessions), now);
    let silent = gossip(&mut farm, false, now);
    let forgotten = farm.apply_members(&Members::default(), now);
    assert_eq!((silent, forgotten), Default::default());
    farm.watch_broke(&node("s1"), now);
    farm.tick(now + Duration::from_secs(1));
    let view = s1(&farm);
    assert!(
        view.reachability.is_live()
            && !view.reachability.is_streaming()
            && view.reachability.is_suspect()
    );
    assert_eq!(n_sessions(&farm, "alice"), 1);
    let later = now + RECONNECT_TIMEOUT;
    farm.tick(later);
    assert_eq!(n_sessions(&farm, "alice"), 0);
    assert!(!s1(&farm).reachability.is_live());
    // It is still called, and its restarted agent answers.
    assert!(farm.apply_members(&Members::default(), later).is_empty());
    assert_eq!(farm.view().installs_keys(&host("s1")), None);
    farm.watched(&node("s1"), snapshot(2, 1, vec![]), later);
    farm.apply_members(&Members::default(), later);
    assert!(s1(&farm).reachability.is_live());
    assert_eq!(farm.view().installs_keys(&host("s1")), Some(false));
}

#[test]
fn kinds_of_the_hosts_of_a_profile_follow_the_servers() {
    let (mut farm, now) = farm();
    let members = ["s1", "s2", "s3"].map(|name| member(name, name != "s3"));
    farm.apply_members(&Members::from_iter(members), now);
    let (profiles, _) = SessionProfiles::parse("p", "[a]\nhost=s1,s2,s3,s8,s9\n").unwrap();
    let kinds = |farm: &FarmState| {
        let hosts = farm.view().host_of_each_kind(profiles.get("a").unwrap());
        Vec::from_iter(hosts.iter().map(|host| host.name.as_str())).join(" ")
    };
    assert_eq!(kinds(&farm), "s1 s3 s8");
    let with_keys = WatchUpdate {
        installs_keys: true,
        browser_sshd: Err(String::new()),
        ..snapshot(1, 1, vec![])
    };
    farm.watched(&node("s2"), with_keys, now);
    assert_eq!(kinds(&farm), "s1 s2 s3 s8");
}

#[test]
fn preferred_servers_follow_their_labels() {
    let (mut farm, now) = farm();
    let text = "[p]\nhost=s1\nbroker-prefer=@site=a\n";
    let (profiles, _) = SessionProfiles::parse("profiles", text).unwrap();
    for (labels, n_preferred) in [("site=a", 1), ("site=b", 0)] {
        let mut labelled = Member::clone(&member("s1", true));
        labelled.advert.labels = proto::Labels::parse(labels).unwrap();
        farm.apply_members(&Members::from_iter([Arc::new(labelled)]), now);
        let servers = farm.view().servers_of(profiles.get("p").unwrap());
        let (_, preferred) = servers.preferences().next().unwrap();
        assert_eq!(preferred.servers.len(), n_preferred, "{labels}");
    }
}

#[test]
fn only_a_server_that_is_gone_loses_its_name() {
    let (mut farm, now) = farm();
    let mut other = Member::clone(&member("s2", true));
    other.advert.names.names.push(node("s1"));
    let gossip = Members::from_iter([Arc::new(other)]);
    let named_s1 = |farm: &FarmState| farm.view().hosts().resolve(&host("s1")).cloned();
    farm.watched(&node("s1"), snapshot(1, 1, vec![]), now);
    farm.apply_members(&gossip, now);
    assert_eq!(named_s1(&farm), Some(node("s1")), "it is connected");
    farm.watch_broke(&node("s1"), now);
    let later = now + RECONNECT_TIMEOUT;
    farm.tick(later);
    assert_eq!(named_s1(&farm), Some(node("s2")));
    farm.watched(&node("s1"), snapshot(2, 1, vec![]), later);
    farm.reindex();
    assert_eq!(named_s1(&farm), Some(node("s1")), "it is back");
}

#[test]
fn restarted_agent_is_called_at_its_new_address() {
    let (mut farm, now) = farm();
    farm.watched(&node("s1"), snapshot(1, 5, vec![]), now);
    farm.watch_broke(&node("s1"), now);
    let address = "10.0.0.1:7000".parse().unwrap();
    let restarted = |live| {
        let mut member = Member::clone(&member("s1", live));
        member.address = address;
        Members::from_iter([Arc::new(member)])
    };
    assert!(farm.apply_members(&restarted(false), now).is_empty());
    let to_follow = farm.apply_members(&restarted(true), now);
    assert_eq!(to_follow, [(node("s1"), address)]);
    // The old address may be forged, and does not end a working stream.
    farm.watched(&node("s1"), snapshot(2, 1, vec![]), now);
    assert!(gossip(&mut farm, true, now).is_empty());
    assert!(s1(&farm).reachability.is_streaming());
}

#[test]
fn server_that_went_down_stays_visible_for_a_week() {
    let (mut farm, now) = farm();
    let sessions = vec![session("alice", "alice-50"), session("bob", "bob-51")];
    farm.watched(&node("s1"), snapshot(1, 5, sessions), now);
    farm.watch_broke(&node("s1"), now);
    let down = now + Duration::from_secs(60);
    gossip(&mut farm, false, down);
    farm.apply_members(&Members::default(), down + Duration::from_secs(600));
    assert_eq!(
        (
            s1(&farm).reachability.is_live(),
            s1(&farm).reachability.changed_at()
        ),
        (false, Some(down))
    );
    assert_eq!(s1(&farm).occupancy.users().count(), 2);
    let week = Duration::from_secs(7 * 24 * 3600);
    farm.apply_members(&Members::default(), down + week);
    assert_eq!(farm.view().nodes().count(), 0);
    assert!(farm.nodes.is_empty(), "the server is still followed");
    let index = &farm.view().user_index;
    assert_eq!(index.servers(&user("alice")).next(), None);
    gossip(&mut farm, true, down);
    assert!(s1(&farm).reachability.is_live() && s1(&farm).occupancy.users().next().is_none());
}

#[test]
fn new_data_clears_a_suspicion_after_some_seconds() {
    let (mut farm, now) = farm();
    farm.no_answer(&node("s1"), now);
    farm.tick(now + SUSPICION + STREAM_CHECKED);
    assert!(
        s1(&farm).reachability.is_suspect(),
        "time alone is no proof"
    );
    let soon = now + Duration::from_secs(1);
    farm.watched(&node("s1"), snapshot(1, 2, vec![]), soon);
    assert!(s1(&farm).reachability.is_suspect());
    farm.watched(&node("s1"), update(3, Changes::default()), now + SUSPICION);
    assert!(!s1(&farm).reachability.is_suspect());
}

#[test]
fn restarted_idle_server_gets_sessions_again() {
    let (mut farm, now) = farm();
    farm.watched(&node("s1"), snapshot(1, 5, vec![]), now);
    farm.watch_broke(&node("s1"), now);
    farm.watched(&node("s1"), snapshot(2, 1, vec![]), now);
    // Nothing changes on this server, so there is no further update.
    farm.tick(now + SUSPICION);
    assert!(s1(&farm).reachability.is_suspect());
    farm.tick(now + SUSPICION + STREAM_CHECKED);
    assert!(!s1(&farm).reachability.is_suspect());
    // Without a stream there is no proof.
    farm.watch_broke(&node("s1"), now);
    farm.tick(now + Duration::from_secs(60));
    assert!(s1(&farm).reachability.is_suspect());
}

#[test]
fn hosts_of_remembered_servers_are_not_outside_the_mesh() {
    let now = Instant::now();
    let mut farm = empty_farm(now);
    let remembered = ["s1", "s2"].map(|name| RememberedServer {
        member: member(name, false),
        silent_for: Duration::ZERO,
        is_stopped: false,
        was_drained: false,
    });
    farm.restore(remembered.into(), now);
    // No other member can be reached.
    let to_follow = farm.apply_members(&Members::default(), now);
    assert_eq!(to_follow.len(), 2);
    let later = now + Duration::from_secs(3600);
    let is_outside = |farm: &FarmState, name| {
        farm.view()
            .is_outside(&host(name), Duration::from_secs(10), later)
    };
    assert!(!is_outside(&farm, "s1") && is_outside(&farm, "s3"));
    farm.watched(&node("s2"), snapshot(1, 1, vec![]), now);
    assert!(
        farm.view()
            .node(&node("s2"))
            .unwrap()
            .reachability
            .is_live()
    );

    // An operator has removed s1, which gossip may still list for some minutes.
    for name in ["s1", "s2"] {
        farm.forget(&node(name));
    }
    assert!(is_outside(&farm, "s1") && !is_outside(&farm, "s2"));
    farm.apply_members(&Members::from_iter([member("s1", false)]), now);
    assert!(farm.view().node(&node("s1")).is_none());
    farm.apply_members(&Members::from_iter([member("s1", true)]), now);
    assert!(!is_outside(&farm, "s1"));
}

#[test]
fn start_of_the_broker_is_no_change_of_a_server_that_reports_in_time() {
    for (is_stopped, delay, has_changed) in [(false, 2, false), (false, 60, true), (true, 2, true)]
    {
        let start = Instant::now();
        let mut farm = empty_farm(start);
        let remembered = RememberedServer {
            member: member("s1", false),
            silent_for: Duration::ZERO,
            is_stopped,
            was_drained: false,
        };
        farm.restore(vec![remembered], start);
        let now = start + Duration::from_secs(delay);
        gossip(&mut farm, true, now);
        farm.watched(&node("s1"), snapshot(1, 1, vec![]), now);
        let changed_at = s1(&farm).reachability.changed_at();
        assert_eq!(changed_at.is_some(), has_changed, "{is_stopped}, {delay} s");
        assert_eq!(farm.history.len(), usize::from(has_changed));
    }
}
