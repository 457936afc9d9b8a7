//! Test with users who stop their own runs of the setuid program.
//!
//! A run is a process of its user, who may send it SIGSTOP. That must not block other users.

use std::time::Duration;

use proto::v1;
use tests::session_db::SessionDatabase;
use tests::wait::{Progress, now, wait_until};
use tokio::task::JoinSet;
use tonic::Code;

use crate::temporary_keys::Server;

/// Installs a fake x2gosuspend-session that stops itself until root continues it.
const STOPS: &str = r#"
touch /home/stops; chmod 644 /home/stops
cat >/usr/bin/x2gosuspend-session.new <<'END'
#!/bin/bash
if [ -e /home/stops ] && [ "$USER" != dora ]; then echo $$ >"$HOME/stopped-$$"; kill -STOP $$; fi
touch "$HOME/ran"
END
chmod 755 /usr/bin/x2gosuspend-session.new
mv /usr/bin/x2gosuspend-session.new /usr/bin/x2gosuspend-session"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn stopped_runs_block_other_users_only_briefly() {
    let server = Server::up();
    server.sandbox.root_script(STOPS);
    let database = SessionDatabase::open(&server.site.session_database("s1"), "s1").unwrap();
    let mut display = 50;
    let mut session = |user: &str| {
        display += 1;
        v1::SuspendRequest {
            on_page: false,
            node: "s1".to_owned(),
            user: user.to_owned(),
            session_id: database.run(user, display).unwrap(),
            proof: None,
        }
    };
    // Two runs for each of two users use all permits for sessions.
    let stopping = ["alice", "alice", "bob", "bob"].map(&mut session);
    let [of_dora, third] = ["dora", "alice"].map(session);
    // On a busy machine, a call does not wait until the agent has read the database.
    let mut updates = server.client().watch(v1::WatchRequest {}).await.unwrap();
    while let Some(update) = updates.get_mut().message().await.unwrap() {
        if update.state.unwrap().counts.unwrap().active == 6 {
            break;
        }
    }
    let mut requests = JoinSet::new();
    for request in stopping {
        let mut client = server.client();
        requests.spawn(async move { client.suspend(request).await.unwrap_err().code() });
    }
    let n_stopped = || server.sandbox.root_script("ls /home/*/stopped-* | wc -l");
    wait_until(|| {
        let n_stopped = n_stopped();
        Progress::when(n_stopped.trim() == "4", || n_stopped)
    });
    // Another user gets a permit after the stopped runs have timed out.
    run_suspend(&server, &of_dora).await;
    while let Some(code) = requests.join_next().await {
        assert_eq!(code.unwrap(), Code::DeadlineExceeded);
    }
    // A user with two stopped runs gets no third one.
    let refused = server.client().suspend(third.clone()).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
    assert!(refused.message().contains("have not ended"), "{refused:?}");
    assert_eq!(n_stopped().trim(), "4");
    server
        .sandbox
        .root_script("rm /home/stops; kill -CONT $(cat /home/*/stopped-*)");
    wait_until(|| {
        let have_run = has_run(&server, "alice") && has_run(&server, "bob");
        Progress::when(have_run, || "still stopped".to_owned())
    });
    server.sandbox.root_script("rm /home/alice/ran");
    run_suspend(&server, &third).await;
}

fn has_run(server: &Server, user: &str) -> bool {
    let script = format!("test -e /home/{user}/ran && echo yes || true");
    !server.sandbox.root_script(&script).is_empty()
}

/// Asks to suspend a session until the agent has a permit, and has run the program.
async fn run_suspend(server: &Server, request: &v1::SuspendRequest) {
    let begun = now();
    loop {
        // The session database never changes, so the call fails also if the program has run.
        let failed = server.client().suspend(request.clone()).await.unwrap_err();
        if has_run(server, &request.user) {
            return;
        }
        assert_eq!(failed.code(), Code::ResourceExhausted, "{failed:?}");
        assert!(begun.elapsed() < BLOCKED_TIMEOUT, "{failed:?}");
    }
}

/// Several times as long as the agent waits for a run.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(90);
