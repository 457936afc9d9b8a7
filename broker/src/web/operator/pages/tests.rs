//! The pages of an example farm. With X2GOBROKER_PAGES=FOLDER, they are written there, for the picture
//! in docs/operate.md.

use askama::Template;
use proto::operator::{Event, Replica, Server, Session};
use proto::{Code, Problem, StaffRole};

use super::{Choice, DrainPage, FarmPage, Frame, ServerPage, SessionPage, UserPage, loads};
use crate::operator_service::events::{Events, ReplicaEvent};
use crate::operator_service::text::{DAY, HOUR, MINUTE};
use crate::web::common::STYLE;

const NOW: u64 = 1_795_885_200;

fn frame() -> Frame {
    Frame {
        user: "olga".to_owned(),
        role: StaffRole::Operator,
        root: String::new(),
        replica: "broker1".to_owned(),
        history_age: 7 * DAY,
        now: NOW,
    }
}

fn server(node: &str, state: &str, counts: (u32, u32), loads: (u32, u32), since: u64) -> Server {
    let loads = (state != "down").then_some(loads);
    Server {
        node: node.to_owned(),
        agent: "10.0.0.21:7464".to_owned(),
        state: state.to_owned(),
        since: NOW - since,
        running: counts.0,
        suspended: counts.1,
        cpu_percent: loads.map(|loads| loads.0),
        memory_percent: loads.map(|loads| loads.1),
        certificate_end: NOW + 29 * DAY,
        version: "0.5.0".to_owned(),
        labels: "gpu=yes rack=b".to_owned(),
        ..Server::default()
    }
}

fn farm() -> Vec<Server> {
    let draining = Server {
        reason: "new disks".to_owned(),
        deadline: NOW + 2 * HOUR + MINUTE,
        at_deadline: "suspend".to_owned(),
        ..server("s5", "draining", (4, 1), (11, 24), 40 * MINUTE)
    };
    vec![
        server("s1", "ready", (23, 4), (41, 52), 9 * DAY),
        server("s2", "ready", (21, 2), (38, 47), 9 * DAY),
        server("s3", "down", (8, 2), (0, 0), 16 * MINUTE),
        server("s4", "ready", (25, 6), (55, 61), 9 * DAY),
        draining,
        server("s6", "ready", (22, 3), (43, 58), 3 * DAY),
        server("s7", "full", (40, 0), (87, 91), 5 * MINUTE),
        server("s8", "ready", (19, 1), (36, 40), 3 * DAY),
    ]
}

fn events() -> Events {
    let event = |ago: u64, user: &str, node: &str, text: &str| ReplicaEvent {
        replica: format!("broker{}", 1 + ago % 2),
        event: Event {
            time: (NOW - ago) * 1000,
            user: user.to_owned(),
            node: node.to_owned(),
            text: text.to_owned(),
            ..Event::default()
        },
    };
    let down = "down, with 8 running and 2 suspended sessions";
    Events {
        events: vec![
            event(40 * MINUTE, "", "s5", "draining: new disks"),
            event(16 * MINUTE, "", "s3", down),
            event(
                15 * MINUTE + 1,
                "dora",
                "s8",
                "on s8, best of 5; s3 did not answer",
            ),
            event(5 * MINUTE, "", "s7", "full"),
            event(201, "carol", "s2", "on s2, best of 5"),
            event(75, "bob", "s6", "on s6, best of 5"),
            event(12, "alice", "s4", "on s4, which has a suspended session"),
        ],
        ..Events::default()
    }
}

fn session(user: &str, node: &str, state: &str) -> Session {
    Session {
        id: format!("{user}-50-1795886231_stDMATE_dp24"),
        user: user.to_owned(),
        node: node.to_owned(),
        state: state.to_owned(),
        since: NOW - 3 * HOUR,
        server_down: node == "s3",
        ..Session::default()
    }
}

/// Returns the text of a page without its tags.
fn text(name: &str, page: &impl Template) -> String {
    let html = page.render().unwrap();
    if let Some(folder) = std::env::var_os("X2GOBROKER_PAGES") {
        let link = r#"<link rel="stylesheet" href="/style.css">"#;
        let html = html.replace(link, &format!("<style>{STYLE}</style>"));
        std::fs::write(std::path::Path::new(&folder).join(name), html).unwrap();
    }
    let parts = html
        .split('<')
        .map(|part| part.split_once('>').map_or(part, |(_, text)| text));
    parts
        .flat_map(str::split_whitespace)
        .collect::<Vec<_>>()
        .join(" ")
}

fn check(text: &str, expected: &[&str]) {
    for expected in expected {
        assert!(text.contains(expected), "{expected}\n{text}");
    }
}

#[test]
fn farm_page_names_servers_that_are_not_ready() {
    let replica = |node: &str, live| Replica {
        node: node.to_owned(),
        live,
        certificate_end: NOW + 20 * DAY,
        version: "0.5.0".to_owned(),
        ..Replica::default()
    };
    let capacity = |profile: &str, sessions, memory_mb, room| proto::operator::ProfileCapacity {
        profile: profile.to_owned(),
        sessions,
        memory_mb,
        millicores: memory_mb / 10,
        is_measured: true,
        room,
    };
    let replicas = vec![replica("broker1", true), replica("broker2", true)];
    let page = FarmPage {
        frame: frame(),
        servers: farm(),
        choice: Choice::default(),
        replicas: replicas.clone(),
        profiles: vec![
            capacity("desktop", 142, 1400, 96),
            capacity("cad", 29, 15_800, 0),
        ],
        problems: vec![
            Problem::new(
                Code::HostUnreachable,
                "no connection to agent/s3 at 10.0.0.23:7464: timeout",
            )
            .with_remedy("check on s3 that x2gobroker-agentd runs")
            .on_host("s3"),
        ],
        events: events(),
    };
    check(
        &text("farm.html", &page),
        &[
            "1 down s3 1 draining s5 1 full s7 5 ready 154 running sessions 17 suspended",
            "error s3 no connection to agent/s3 at 10.0.0.23:7464: timeout What to do check on s3 that",
            "s1 ready 23 4 41 % 52 % 29 d 9 days 0.5.0",
            "s3 down had 8 running and 2 suspended sessions - - - - 29 d 16 minutes",
            "s5 draining &#34;new disks&#34;, suspends in 2 hours (2026-11-28 19:01 UTC) 4 1 11 % 24 %",
            "broker2 ready 20 d 0.5.0",
            "desktop 1.4 GB, 0.14 cores 142 96 more cad 15.8 GB, 1.58 cores 29 no more",
            "alice on s4, which has a suspended session Sat 2026-11-28 16:59 UTC broker1",
        ],
    );
    let mut servers = farm();
    servers.retain(|server| server.state == "ready");
    let events = Events {
        silent: vec!["broker2".to_owned()],
        ..Events::default()
    };
    let page = FarmPage {
        frame: frame(),
        servers,
        choice: Choice::default(),
        replicas,
        profiles: Vec::new(),
        problems: Vec::new(),
        events,
    };
    let healthy = text("healthy.html", &page);
    check(&healthy, &["5 ready 110 running", "broker2 did not answer"]);
}

/// Twelve racks in three sites. The rack r3 is heavily loaded.
fn large_farm(filter: &str, label: &str) -> FarmPage {
    let servers = (0..500_u32).map(|number| {
        let rack = number / 42 + 1;
        let state = match number {
            17 | 230 => "down",
            301 => "not ready",
            400..=407 => "draining",
            _ => "ready",
        };
        let load = number * 37 % 70 + if rack == 3 { 28 } else { 0 };
        let labels = format!("id={number} rack=r{rack} site=s{}", rack % 3);
        Server {
            labels: if number < 496 { labels } else { String::new() },
            ..server(
                &format!("x{number:03}"),
                state,
                (load / 3, 2),
                (load / 2, load),
                DAY,
            )
        }
    });
    let problem = |code, host: &str, text: &str| Problem::new(code, text).on_host(host);
    let mut problems = vec![
        problem(
            Code::ServerDown,
            "x017",
            "this server went down without notice",
        ),
        problem(
            Code::ServerDown,
            "x230",
            "this server went down without notice",
        ),
        problem(Code::ServerNotReady, "x301", "not ready: /tmp is full"),
        problem(
            Code::ProfilesDiffer,
            "broker2",
            "the session profiles of broker1 and broker2 differ",
        ),
    ];
    let differs = "this server names no group, but the operator page the group help-desk";
    problems.extend(
        (100..140).map(|number| problem(Code::GroupsDiffer, &format!("x{number}"), differs)),
    );
    FarmPage {
        frame: frame(),
        servers: servers.collect(),
        choice: Choice {
            filter: filter.to_owned(),
            label: label.to_owned(),
        },
        replicas: Vec::new(),
        profiles: Vec::new(),
        problems,
        events: events(),
    }
}

#[test]
fn large_farm_is_a_picture_with_a_filter() {
    let page = large_farm("", "");
    let shown = text("large.html", &page);
    check(
        &shown,
        &[
            "3 down or not ready 8 near the limit 8 drained or stopped",
            "rack=r1 42 servers, 1 down or not ready rack=r2 42 servers rack=r3 42 servers, 8 near the limit",
            "rack=r12 34 servers no rack 4 servers",
        ],
    );
    assert_eq!(
        page.render().unwrap().matches("<a class=\"tile").count(),
        500
    );
    let first = Vec::from_iter(page.map().rows.iter().map(|it| it.node.as_str()));
    assert_eq!((first.len(), first[0]), (19, "x017"));
    let by_site = text("sites.html", &large_farm("", "site"));
    check(&by_site, &["site=s0 160 servers", "no site 4 servers"]);
    for (filter, expected) in [
        ("rack=r1", 42),
        ("R1 down", 1),
        ("x01", 10),
        ("Not ready", 1),
        ("near-limit", 8),
        ("failed site=s1", 1),
        ("rack=r", 0),
        ("x", 200),
    ] {
        let page = large_farm(filter, "");
        let map = page.map();
        assert_eq!(
            (map.rows.len(), map.groups.len()),
            (expected, 0),
            "{filter}"
        );
    }
    check(
        &text("filtered.html", &large_farm("rack=r3", "")),
        &["ready near the limit"],
    );
}

#[test]
fn help_desk_is_offered_no_suspension_of_kdrive() {
    for (kind, is_offered) in [("stD", true), ("stK", false), ("stA", false)] {
        let mut page = SessionPage {
            frame: frame(),
            session: session("bob", "s1", "running"),
        };
        page.frame.role = StaffRole::HelpDesk;
        page.session.id = page.session.id.replace("stD", kind);
        let shown = text("help-desk.html", &page);
        assert_eq!(shown.contains("Ask an operator"), !is_offered, "{shown}");
    }
}

#[test]
fn pages_of_servers_and_users_list_sessions() {
    let page = ServerPage {
        frame: frame(),
        server: farm().remove(2),
        rules: vec!["idle limit: 2 hours".to_owned()],
        problems: Vec::new(),
        sessions: vec![session("bob", "s3", "running")],
        events: events(),
    };
    let server = text("server.html", &page);
    check(
        &server,
        &[
            "bob s3 running, but the server is down 3 hours",
            "idle limit: 2 hours",
        ],
    );
    assert!(!server.contains("Drain"), "{server}");

    let page = UserPage {
        lacks_account: false,
        frame: frame(),
        name: "<script>".to_owned(),
        sessions: vec![session("<script>", "s1", "running")],
        events: Events::default(),
    };
    check(
        &text("user.html", &page),
        &[
            "&#60;script&#62;",
            "None. Brokers keep these for up to 7 days",
        ],
    );
}

#[test]
fn sessions_can_be_ended_on_servers_that_are_up() {
    let page = |node: &str| UserPage {
        lacks_account: false,
        frame: frame(),
        name: "bob".to_owned(),
        sessions: vec![session("bob", node, "running")],
        events: Events::default(),
    };
    let link = "href=\"/server/s1/session/bob-50-1795886231_stDMATE_dp24\"";
    assert!(page("s1").render().unwrap().contains(link));
    assert!(!page("s3").render().unwrap().contains("/session/"));
    let page = SessionPage {
        frame: frame(),
        session: session("bob", "s1", "running"),
    };
    check(
        &text("session.html", &page),
        &["End the session of bob on s1? It is running."],
    );
}

#[test]
fn bar_shows_which_of_several_overloaded_servers_has_room() {
    let servers = [213, 120].map(|cpu| server("s1", "ready", (9, 0), (cpu, 50), 0));
    let lengths = servers.map(|server| {
        let [cpu, memory] = loads(&server, 213);
        assert_eq!((memory.percent, memory.full), (Some(50), 100));
        (cpu.percent.unwrap(), cpu.full)
    });
    assert_eq!(lengths, [(213, 213), (120, 213)]);
}

#[test]
fn drain_is_ended_where_there_is_one() {
    let page = |idx: usize| DrainPage {
        drained_at: 0,
        closed_profiles: "Statistics".to_owned(),
        frame: frame(),
        server: farm().remove(idx),
    };
    let start = text("drain.html", &page(0));
    check(
        &start,
        &[
            "Drain s1?",
            "23 running and 4 suspended sessions continue",
            "Statistics",
        ],
    );
    let end = text("undrain.html", &page(4));
    check(&end, &["End the drain of s5?"]);
}
