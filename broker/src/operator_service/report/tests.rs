//! What operators see of a farm with a server that is down.

use std::sync::Arc;

use gossip::{Member, Members};
use proto::operator::{Session, SessionsRequest, StatusRequest};
use proto::{Advert, Drain, Labels, NodeId, NodeState, Readiness};
use tokio::time::Instant;

use super::{Moment, UnknownServer, replicas, resolve, servers, sessions};
use crate::farm::view::FarmView;
use crate::farm::view::testing::{member, session, state, view_after, view_of};

/// s1 is ready, s2 went down with a session, and s3 is being drained.
fn farm() -> (FarmView, Members, Moment) {
    let draining = NodeState {
        readiness: Readiness::Draining(Drain::new("disks")),
        ..state(1, 1, 0)
    };
    let members = |s2_is_live| {
        Members::from_iter([
            member("s1", true),
            member("s2", s2_is_live),
            member("s3", true),
        ])
    };
    let moment = Moment {
        instant: Instant::now(),
        unix: 1_000_000,
    };
    let on_s1 = vec![session("bob", "bob-51"), session("alice", "alice-50")];
    let all = vec![
        ("s1", state(1, 1, 2), on_s1),
        ("s2", state(1, 1, 1), vec![session("alice", "alice-52")]),
        ("s3", draining, vec![]),
    ];
    let view = view_of(&[members(true), members(false)], all, moment.instant);
    (view, members(false), moment)
}

#[test]
fn servers_have_their_state_and_last_known_sessions() {
    let (view, members, now) = farm();
    let all = servers(&view, &members, &StatusRequest::default(), now).unwrap();
    let all = all.iter().map(|server| {
        let reason = server.reason.as_str();
        (
            server.node.as_str(),
            server.state.as_str(),
            reason,
            server.running,
        )
    });
    let expected = [
        ("s1", "ready", "", 2),
        ("s2", "down", "", 1),
        ("s3", "draining", "disks", 0),
    ];
    assert_eq!(all.collect::<Vec<_>>(), expected);
    assert!(replicas(&members, |_| false).is_empty());
}

#[test]
fn servers_are_found_by_each_of_their_names() {
    let (view, members, now) = farm();
    let find = |name: &str| {
        let request = StatusRequest {
            with_profiles: false,
            drain_from: None,
            servers: vec![name.to_owned()],
            labels: String::new(),
        };
        let found = servers(&view, &members, &request, now)?;
        Ok(found
            .into_iter()
            .map(|server| server.node)
            .collect::<Vec<_>>())
    };
    for name in ["s1", "S1", "s1.example.org"] {
        assert_eq!(find(name), Ok(vec!["s1".to_owned()]), "{name}");
    }
    for name in ["s9", "", "s1;"] {
        let unknown = UnknownServer::Unknown(name.to_owned());
        assert_eq!(find(name), Err(unknown), "{name}");
    }
}

#[test]
fn server_that_gossip_forgot_is_found_by_each_of_its_names() {
    let members = |live| Members::from_iter([member("s1", live)]);
    let gossip = [members(true), members(false), Members::default()];
    let view = view_after(&gossip, vec![], Instant::now());
    for name in ["s1", "S1", "s1.example.org"] {
        assert_eq!(resolve(&view, name).map(NodeId::as_str), Ok("s1"), "{name}");
    }
    resolve(&view, "s2").unwrap_err();
}

#[test]
fn sessions_are_found_by_user_server_and_id() {
    let (view, ..) = farm();
    let find = |user: &str, server: &str, id: &str| {
        let wanted = SessionsRequest {
            with_load: false,
            user: user.to_owned(),
            server: server.to_owned(),
            id: id.to_owned(),
        };
        let found = sessions(&view, &wanted).unwrap().into_iter();
        let found = found.map(
            |Session {
                 id, server_down, ..
             }| (id, server_down),
        );
        found.collect::<Vec<_>>()
    };
    let [alice, bob, lost] = [("alice-50", false), ("bob-51", false), ("alice-52", true)]
        .map(|(id, down)| (id.to_owned(), down));
    assert_eq!(find("", "", ""), [alice.clone(), bob, lost.clone()]);
    assert_eq!(find("alice", "", ""), [alice, lost.clone()]);
    assert_eq!(find("", "s2", ""), std::slice::from_ref(&lost));
    assert_eq!(find("", "", "alice-52"), [lost]);
    assert!(find("bob", "s2", "").is_empty());
}

#[test]
fn sessions_are_found_in_any_case_unless_the_exact_name_has_some() {
    let on_s1 = vec![
        session("ben", "ben-50"),
        session("ann", "ann-51"),
        session("Ann", "Ann-52"),
    ];
    let members = Members::from_iter([member("s1", true)]);
    let all = vec![("s1", state(1, 1, 3), on_s1)];
    let view = view_of(&[members], all, Instant::now());
    for (user, expected) in [("Ben", "ben-50"), ("ann", "ann-51"), ("Ann", "Ann-52")] {
        let wanted = SessionsRequest {
            user: user.to_owned(),
            ..SessionsRequest::default()
        };
        let found = sessions(&view, &wanted).unwrap();
        let ids: Vec<&str> = found.iter().map(|session| session.id.as_str()).collect();
        assert_eq!(ids, [expected], "{user}");
    }
}

#[test]
fn servers_are_selected_by_their_labels() {
    let labelled = |name: &str, labels: &str| {
        let member = member(name, true);
        let advert = Advert {
            labels: Labels::parse(labels).unwrap(),
            ..member.advert.clone()
        };
        Arc::new(Member {
            advert,
            ..Member::clone(&member)
        })
    };
    let members = Members::from_iter([labelled("s1", "rack=b gpu=yes"), labelled("s2", "rack=a")]);
    let (.., now) = farm();
    let view = view_after(std::slice::from_ref(&members), vec![], now.instant);
    // Gossip forgets servers that it does not hear, even if they are connected to this replica.
    let members = Members::default();
    let select = |labels: &str| {
        let request = StatusRequest {
            with_profiles: false,
            drain_from: None,
            servers: vec![],
            labels: labels.to_owned(),
        };
        let found = servers(&view, &members, &request, now)?;
        Ok(found
            .into_iter()
            .map(|server| server.node)
            .collect::<Vec<_>>())
    };
    assert_eq!(select("rack=b"), Ok(vec!["s1".to_owned()]));
    assert_eq!(select("rack gpu"), Ok(vec!["s1".to_owned()]));
    assert_eq!(select("rack=c"), Ok(vec![]));
    let invalid: Result<_, UnknownServer> = select("rack=");
    invalid.unwrap_err();
}
