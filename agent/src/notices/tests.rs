use std::fs;
use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::{NodeId, Username};
use runtime::{Board, Clock};
use shim::request::Message;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::desktops::{Desktops, Shown};
use super::file::NoticeFile;
use super::program::NoticeProgram;
use crate::operations::Operations;
use crate::shim_client::Act;
use crate::testing::{Server, TIMEOUT, write_program};

/// The desktop of bob hangs, and that of carol opens a window, which stays.
const PROGRAM: &str = r#"echo "$1 $4" >>"${0%/*}/ran"
case $1 in
bob) exec sleep 30;;
carol) echo shown >&0; exec sleep 30;;
esac"#;

fn node() -> NodeId {
    NodeId::parse("s1").unwrap()
}

async fn server_with(sessions: &[(&str, &str)]) -> (Server, Desktops) {
    let server = Server::start(Clock::system(), PROGRAM).await;
    for (display, (user, state)) in (50..).zip(sessions) {
        server.session_on(display, user, state);
    }
    let mut snapshots = server.inventory.snapshots();
    let known = snapshots.wait_for(|now| now.sessions.len() == sessions.len());
    timeout(TIMEOUT, known).await.unwrap().unwrap();
    let desktops = Desktops::new(
        node(),
        server.inventory.clone(),
        server.shim.clone(),
        Clock::system(),
    );
    (server, desktops)
}

async fn send(desktops: &Desktops, only: Option<&str>) -> Shown {
    let only = only.map(|user| Username::parse(user).unwrap());
    let text = Message::parse("Grüße".as_bytes()).unwrap();
    desktops.show_message(&text, only.as_ref()).await
}

#[tokio::test]
async fn only_a_confirmed_message_counts_as_shown() {
    let (server, desktops) = server_with(&[("alice", "R"), ("bob", "R"), ("carol", "R")]).await;
    assert_eq!(
        send(&desktops, None).await,
        Shown {
            shown: 2,
            failed: 1
        }
    );
    let snapshot = server.inventory.snapshot();
    let unseen = snapshot.notices.values().filter(|it| !it.is_shown);
    assert_eq!(Vec::from_iter(unseen.map(|it| it.user.as_str())), ["bob"]);
}

#[tokio::test]
async fn each_session_of_a_user_shows_a_message_for_itself() {
    let running = ("carol", "R");
    let (server, desktops) = server_with(&[running, running, running, ("carol", "S")]).await;
    assert_eq!(
        send(&desktops, None).await,
        Shown {
            shown: 3,
            failed: 0
        }
    );
    let snapshot = server.inventory.snapshot();
    let unseen = snapshot.notices.values().filter(|it| !it.is_shown);
    assert_eq!(unseen.count(), 1);
}

#[tokio::test]
async fn message_reaches_a_user_in_any_case_and_waits_for_a_suspended_session() {
    let (server, desktops) = server_with(&[("ann.meier", "S"), ("dave", "R")]).await;
    let mut tasks = JoinSet::new();
    tasks.spawn(desktops.clone().run(server.stop.clone()));
    assert_eq!(send(&desktops, Some("Ann.Meier")).await, Shown::default());
    server.assert_ran(&[]).await;
    server.set("ann.meier", "R");
    server.wait_until_ran(&["ann.meier Grüße"]).await;
    server.assert_ran(&["ann.meier Grüße"]).await;
}

#[tokio::test]
async fn reason_of_an_end_survives_a_restart_and_reaches_the_program_once() {
    let (server, desktops) = server_with(&[("alice", "S"), ("alice", "S")]).await;
    let path = server.path("mail");
    write_program(
        &path,
        r#"echo "$X2GO_USER $X2GO_NOTICE $X2GO_CAUSE $(cut -c 1-28)" >>"$0.out""#,
    );
    let folder = server.folder.path();
    let start = |server: &Server, stop: &CancellationToken| {
        let (file, passed_on) = NoticeFile::open(folder, server.inventory.clone(), &desktops);
        let program = NoticeProgram {
            path: Some(path.clone()),
            node: node(),
            inventory: server.inventory.clone(),
            board: Board::new("s1", Clock::system()),
            passed_on: passed_on.clone(),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(file.run(stop.clone()));
        tasks.spawn(program.run(stop.clone()));
        (tasks, passed_on.subscribe())
    };
    let all_passed_on =
        async |server: &Server, mut passed_on: tokio::sync::watch::Receiver<u64>| {
            let last = *server
                .inventory
                .snapshot()
                .notices
                .keys()
                .next_back()
                .unwrap();
            timeout(TIMEOUT, passed_on.wait_for(|id| *id == last))
                .await
                .unwrap()
                .unwrap();
        };
    let stop = CancellationToken::new();
    let (tasks, passed_on) = start(&server, &stop);
    send(&desktops, None).await;
    all_passed_on(&server, passed_on.clone()).await;

    let session = server
        .inventory
        .snapshot()
        .sessions
        .values()
        .next()
        .unwrap()
        .clone();
    let operations = Operations::new(server.inventory.clone(), server.shim.clone());
    let ending = operations.perform(
        Act::Terminate,
        &session.user,
        &session.id,
        Cause::Drain.into(),
    );
    let (ended, ()) = tokio::join!(ending, async {
        server.wait_until_ran(&["alice "]).await;
        server.end_all("alice");
    });
    ended.unwrap();
    all_passed_on(&server, passed_on).await;
    stop.cancel();
    tasks.join_all().await;

    let (restarted, _) = server_with(&[]).await;
    let (_tasks, passed_on) = start(&restarted, &restarted.stop);
    all_passed_on(&restarted, passed_on).await;
    let snapshot = restarted.inventory.snapshot();
    let kept = snapshot.notices.values().map(|it| (it.kind, it.cause));
    assert_eq!(Vec::from_iter(kept), [(Kind::Ended, Cause::Drain)]);
    let mails = fs::read_to_string(server.path("mail.out")).unwrap();
    assert_eq!(
        mails,
        "alice message operator Grüße\nalice ended drain Your session on s1 was ended\n"
    );
}

#[tokio::test]
async fn only_a_session_without_an_ordered_or_normal_end_has_crashed() {
    let script = r#"echo "$1 $2" >>"${0%/*}/ran"; echo OK; [ $1 = bob ] || echo crashed"#;
    let server = Server::start(Clock::system(), script).await;
    let mut tasks = JoinSet::new();
    tasks.spawn(super::crashes::report(
        server.inventory.clone(),
        server.shim.clone(),
    ));
    let [ordered, ..] = ["alice", "bob", "carol", "dora"].map(|user| server.session(user, "R"));
    let mut snapshots = server.inventory.snapshots();
    let known = snapshots.wait_for(|now| now.sessions.len() == 4);
    let ordered = timeout(TIMEOUT, known).await.unwrap().unwrap().sessions[&ordered].clone();
    server.inventory.expect(
        Notice::new(&ordered, Kind::Ended, Cause::Operator, 0),
        TIMEOUT,
    );
    server.assert_ran(&[]).await;

    for user in ["alice", "bob", "carol"] {
        server.set(user, "F");
    }
    let told = snapshots.wait_for(|now| now.notices.len() == 2);
    let notices = timeout(TIMEOUT, told)
        .await
        .unwrap()
        .unwrap()
        .notices
        .clone();
    let causes: Vec<_> = notices
        .values()
        .map(|notice| (notice.user.as_str(), notice.cause))
        .collect();
    assert_eq!(
        causes,
        [("alice", Cause::Operator), ("carol", Cause::Crash)]
    );
    assert_eq!(server.ran(), ["bob checkcrash", "carol checkcrash"]);
}

#[tokio::test]
async fn translation_that_cannot_be_shown_gives_way_to_english_and_both_are_closed() {
    let script = r#"[ "$2" != listlocales ] || exec printf 'OK\nde_DE.UTF-8\n'
        echo "$2 ${4%% *}" >>"${0%/*}/ran"
        [ "$2 ${4%% *}" != "showmessage Diese" ] && echo OK"#;
    let server = Server::start(Clock::system(), script).await;
    let inventory = &server.inventory;
    let id = server.session("alice", "R");
    inventory.refresh().await;
    let warning = Notice::new(
        &inventory.snapshot().sessions[&id],
        Kind::WillSuspend,
        Cause::Idle,
        600,
    );
    let desktops = Desktops::new(
        node(),
        inventory.clone(),
        server.shim.clone(),
        Clock::system(),
    );
    let mut tasks = JoinSet::new();
    tasks.spawn(desktops.run(server.stop.clone()));
    inventory.set_warnings(&[Cause::Idle], vec![warning], Duration::ZERO);
    let shown = ["showmessage Diese", "showmessage This"];
    server.wait_until_ran(&shown).await;
    server.assert_ran(&shown).await;
    inventory.set_warnings(&[Cause::Idle], vec![], Duration::ZERO);
    let closed = ["closemessage Diese", "closemessage This"];
    server.wait_until_ran(&[closed, shown].concat()).await;
}

#[tokio::test]
async fn warning_closes_with_its_cause_also_after_a_restart() {
    let server = Server::start(Clock::system(), r#"echo "$2" >>"${0%/*}/ran"; echo OK"#).await;
    let inventory = &server.inventory;
    let id = server.session("alice", "R");
    inventory.refresh().await;
    let warning = |time| {
        Notice::new(
            &inventory.snapshot().sessions[&id],
            Kind::WillSuspend,
            Cause::Idle,
            time,
        )
    };
    let set = |warnings| inventory.set_warnings(&[Cause::Idle], warnings, Duration::ZERO);
    let desktops = Desktops::new(
        node(),
        inventory.clone(),
        server.shim.clone(),
        Clock::system(),
    );
    desktops.restore(&[Notice {
        is_shown: true,
        ..warning(0)
    }]);
    let mut tasks = JoinSet::new();
    tasks.spawn(desktops.run(server.stop.clone()));
    let mut ran = vec!["closemessage", "listlocales"];
    server.wait_until_ran(&ran).await;

    for (warnings, task) in [
        (vec![warning(600)], "showmessage"),
        (vec![], "closemessage"),
        (vec![warning(1200)], "showmessage"),
    ] {
        set(warnings);
        ran.push(task);
        ran.sort_unstable();
        server.wait_until_ran(&ran).await;
        server.assert_ran(&ran).await;
    }
    server.set("alice", "S");
    ran.insert(0, "closemessage");
    server.wait_until_ran(&ran).await;
}
