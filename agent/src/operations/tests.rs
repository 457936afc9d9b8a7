use std::fs;
use std::time::Duration;

use proto::notice::Cause;
use proto::{SessionId, Username};
use runtime::Clock;
use tokio::task::JoinSet;

use super::{OperationError, Operations};
use crate::shim_client::{Act, ShimError};
use crate::testing::{Server, TIMEOUT};

struct Fixture {
    server: Server,
    operations: Operations,
}

impl Fixture {
    async fn new(script: &str) -> Self {
        let server = Server::start(Clock::system(), script).await;
        let operations = Operations::new(server.inventory.clone(), server.shim.clone());
        Self { server, operations }
    }

    /// Starts an operation, and returns once the program has run.
    async fn begin(&self, act: Act, session: &SessionId) -> RunningOperation {
        let (operations, session) = (self.operations.clone(), session.clone());
        let mut task = JoinSet::new();
        task.spawn(async move {
            operations
                .perform(act, &user("alice"), &session, Cause::Drain.into())
                .await
        });
        let ran = self.server.folder.path().join("ran");
        let until = tokio::time::Instant::now() + TIMEOUT;
        while !ran.exists() {
            assert!(
                tokio::time::Instant::now() < until,
                "the program was not run"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        RunningOperation(task)
    }

    /// Adds a running session of alice, and returns once the inventory shows it.
    async fn session(&self) -> SessionId {
        let id = self.server.session("alice", "R");
        let mut snapshots = self.server.inventory.snapshots();
        let shown = snapshots.wait_for(|now| now.sessions.contains_key(&id));
        tokio::time::timeout(TIMEOUT, shown).await.unwrap().unwrap();
        id
    }
}

/// A running operation.
struct RunningOperation(JoinSet<Result<(), OperationError>>);

impl RunningOperation {
    async fn ended(mut self) -> Result<(), OperationError> {
        let ended = tokio::time::timeout(TIMEOUT, self.0.join_next()).await;
        ended.unwrap().unwrap().unwrap()
    }

    fn is_over(&mut self) -> bool {
        self.0.try_join_next().is_some()
    }
}

fn user(name: &str) -> Username {
    Username::parse(name).unwrap()
}

const RECORD_RUN: &str = "touch \"${0%/*}/ran\"";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspend_waits_for_the_session_database() {
    let fixture = Fixture::new(RECORD_RUN).await;
    let session = fixture.session().await;
    let mut operation = fixture.begin(Act::Suspend, &session).await;
    // The program has succeeded, but the database is unchanged.
    for _ in 0..4 {
        fixture.server.inventory.refresh().await;
    }
    assert!(!operation.is_over());
    fixture.server.set("alice", "S");
    operation.ended().await.unwrap();
    // The program is not run for a session that is already suspended.
    fs::remove_file(fixture.server.folder.path().join("ran")).unwrap();
    let again = fixture
        .operations
        .perform(Act::Suspend, &user("alice"), &session, Cause::Drain.into())
        .await;
    again.unwrap();
    assert!(!fixture.server.folder.path().join("ran").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminate_waits_until_the_session_is_gone() {
    for status in ["T", "F"] {
        let fixture = Fixture::new(RECORD_RUN).await;
        let session = fixture.session().await;
        let operation = fixture.begin(Act::Terminate, &session).await;
        fixture.server.set("alice", status);
        operation.ended().await.unwrap();
    }
    // Suspending fails if the session ends meanwhile.
    let fixture = Fixture::new(RECORD_RUN).await;
    let session = fixture.session().await;
    let operation = fixture.begin(Act::Suspend, &session).await;
    fixture.server.set("alice", "F");
    let ended = operation.ended().await;
    assert!(
        matches!(ended, Err(OperationError::Ended { .. })),
        "{ended:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_that_hangs_is_killed() {
    let fixture = Fixture::new("echo \"$2\" >>\"${0%/*}/ran\"\n").await;
    let session = fixture.session().await;
    let operation = fixture.begin(Act::Terminate, &session).await;
    // x2goserver marks the session as ended, but its process continues.
    fixture.server.set_state("alice", "F");
    operation.ended().await.unwrap();
    assert_eq!(fixture.server.ran(), ["killsession", "terminatesession"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_of_others_are_refused() {
    let fixture = Fixture::new(RECORD_RUN).await;
    let session = fixture.session().await;
    let of_bob = fixture
        .operations
        .perform(Act::Suspend, &user("bob"), &session, Cause::Drain.into())
        .await;
    assert!(
        matches!(of_bob, Err(OperationError::NoSuchSession { .. })),
        "{of_bob:?}"
    );
    assert!(!fixture.server.folder.path().join("ran").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn program_failure_is_returned_at_once() {
    let fixture = Fixture::new("echo 'not allowed' >&2; exit 77").await;
    let session = fixture.session().await;
    let failed = fixture
        .operations
        .perform(Act::Suspend, &user("alice"), &session, Cause::Drain.into())
        .await;
    let Err(OperationError::Failed(ShimError::Failed { text, .. })) = failed else {
        panic!("{failed:?}")
    };
    assert_eq!(text, "not allowed");
}
