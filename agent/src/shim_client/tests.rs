use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use proto::{KeyFile, SessionId, Username};
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::run::MAX_ERROR_CHARS;
use super::{
    Act, KeyEdit, MAX_CONNECTIONS_OF_USER, MAX_LISTINGS_RUNNING, MAX_MESSAGES_RUNNING, MAX_OF_USER,
    MAX_REMOVALS_RUNNING, MAX_RUNNING, MAX_STUCK_RUNNING, MAX_UNFINISHED, ShimClient, ShimError,
    run_task,
};
use crate::testing::write_program;

const SESSION: &str = "alice-50-1795323502_stRTERMINAL_dp24";

/// A script that replaces the setuid program.
struct Program {
    folder: TempDir,
}

impl Program {
    fn new(script: &str) -> Self {
        let program = Self {
            folder: tempfile::tempdir().unwrap(),
        };
        write_program(&program.path(), script);
        program
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join("x2gobroker-agent")
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn client(&self) -> ShimClient {
        ShimClient::new(&self.path())
    }
}

async fn suspend(client: &ShimClient, user: &str) -> Result<(), ShimError> {
    let user = Username::parse(user).unwrap();
    let session = SessionId::parse(SESSION).unwrap();
    let run = client.change_session(Act::Suspend, &user, &session);
    tokio::time::timeout(TIMEOUT, run).await.unwrap()
}

#[tokio::test]
async fn program_gets_recorded_arguments_and_only_path() {
    // agent-cli: x2gobroker-agent alice suspendsession SID
    let script = "printf '%s\\n' \"$@\" >\"${0%/*}/args\"\nenv >\"${0%/*}/env\"\npwd >>\"${0%/*}/env\"\nread -r line || echo 'no input' >>\"${0%/*}/env\"";
    let program = Program::new(script);
    let client = program.client();
    suspend(&client, "alice").await.unwrap();
    let args = fs::read_to_string(program.file("args")).unwrap();
    assert_eq!(args, format!("alice\nsuspendsession\n{SESSION}\n"));
    let environment = fs::read_to_string(program.file("env")).unwrap();
    // The shell itself adds these.
    let of_shell = ["PWD=", "OLDPWD=", "SHLVL=", "_="];
    let ours: Vec<&str> = environment
        .lines()
        .filter(|line| !of_shell.iter().any(|start| line.starts_with(start)))
        .collect();
    assert_eq!(
        ours,
        [&format!("PATH={}", super::child::PATH), "/", "no input"]
    );

    let user = Username::parse("alice").unwrap();
    let session = SessionId::parse(SESSION).unwrap();
    client
        .change_session(Act::Terminate, &user, &session)
        .await
        .unwrap();
    let args = fs::read_to_string(program.file("args")).unwrap();
    assert_eq!(args, format!("alice\nterminatesession\n{SESSION}\n"));
}

#[tokio::test]
async fn error_output_is_shortened_to_one_line() {
    let program = Program::new("echo OK; printf 'no \\033such session\\nmore\\n' >&2; exit 255");
    let error = suspend(&program.client(), "alice").await.unwrap_err();
    let text = error.to_string();
    assert!(
        text.ends_with("exit status: 255: \"no such session\""),
        "{text}"
    );

    // Long output is truncated, and the exit status is still reported.
    let program = Program::new("head -c 3000000 /dev/zero | tr '\\0' x >&2; exit 3");
    let error = suspend(&program.client(), "alice").await.unwrap_err();
    let ShimError::Failed { text, .. } = error else {
        panic!("{error:?}")
    };
    assert_eq!(text.len(), MAX_ERROR_CHARS);
}

#[tokio::test]
async fn missing_program_is_named_in_error() {
    let program = Program::new("");
    fs::remove_file(program.path()).unwrap();
    let (socket, _tasks) = serve_tasks(&program);
    for client in [program.client(), program.client().in_units(&socket)] {
        let error = suspend(&client, "alice").await.unwrap_err();
        let text = runtime::chain_text(&error);
        let expected = "can't start x2gobroker-agent: No such file or directory";
        assert!(text.starts_with(expected), "{text}");
        assert!(error.is_without_effect());
    }
}

#[tokio::test]
async fn open_output_of_background_process_does_not_block() {
    let program = Program::new("sleep 30 &\nexit 0");
    suspend(&program.client(), "alice").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn duplicate_and_excess_runs_are_rejected() {
    let program = Program::new("while [ ! -e \"${0%/*}/go\" ]; do sleep 0.05; done");
    let client = program.client();
    let mut runs = JoinSet::new();
    for number in 0..MAX_RUNNING {
        let client = client.clone();
        runs.spawn(async move { suspend(&client, &format!("user{number}")).await });
    }
    while client.sessions.available_permits() > 0 {
        tokio::task::yield_now().await;
    }
    let again = suspend(&client, "user0").await;
    assert!(matches!(again, Err(ShimError::AlreadyRunning)), "{again:?}");
    let too_many = suspend(&client, "late").await;
    assert!(matches!(too_many, Err(ShimError::Busy)), "{too_many:?}");
    tokio::time::resume();
    fs::write(program.file("go"), "").unwrap();
    for ended in runs.join_all().await {
        ended.unwrap();
    }
    suspend(&client, "late").await.unwrap();
    assert_eq!(client.running_jobs.lock().unwrap().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn task_that_has_ended_can_be_repeated_at_once() {
    let program = Program::new("");
    let client = program.client();
    for _ in 0..500 {
        suspend(&client, "alice").await.unwrap();
    }
}

#[tokio::test]
async fn desktops_are_parsed_after_ok_line() {
    let alice = Username::parse("alice").unwrap();
    let program = Program::new("printf 'OK\nalice@:51\nbob@:78\n'; echo \"$@\" >&2");
    let listing = program.client().desktops(&alice).await.unwrap();
    let found: Vec<String> = listing.desktops.iter().map(ToString::to_string).collect();
    assert_eq!(found, ["alice@:51", "bob@:78"]);

    // An empty list after OK is valid; no output at all is an error.
    let program = Program::new("printf 'OK\n'");
    let listing = program.client().desktops(&alice).await.unwrap();
    assert!(listing.desktops.is_empty());
    let program = Program::new("exit 0");
    let error = program.client().desktops(&alice).await.unwrap_err();
    assert!(matches!(error, ShimError::InvalidAnswer), "{error:?}");

    // Output beyond the limit is not read, so the last line is incomplete and invalid.
    let program = Program::new("echo OK; yes 'alice@:51' | head -n 100000; exit 0");
    let listing = program.client().desktops(&alice).await.unwrap();
    assert_eq!(listing.desktops.len(), proto::MAX_DESKTOPS);
    assert!(listing.n_left_out < 20_000, "{}", listing.n_left_out);
    assert_eq!(listing.n_invalid, 1);
}

#[tokio::test]
async fn hanging_listings_do_not_block_sessions() {
    let program = Program::new(
        "case $2 in listdesktops)
             while [ ! -e \"${0%/*}/go\" ]; do sleep 0.05; done; echo OK ;;
         esac",
    );
    let client = program.client();
    let mut runs = JoinSet::new();
    for number in 0..MAX_LISTINGS_RUNNING {
        let client = client.clone();
        let user = Username::parse(&format!("user{number}")).unwrap();
        runs.spawn(async move { client.desktops(&user).await.map(drop) });
    }
    while client.listings.available_permits() > 0 {
        tokio::task::yield_now().await;
    }
    suspend(&client, "alice").await.unwrap();
    // Each user can have only one listing at a time.
    let again = client.desktops(&Username::parse("user0").unwrap()).await;
    assert!(matches!(again, Err(ShimError::AlreadyRunning)), "{again:?}");
    fs::write(program.file("go"), "").unwrap();
    for ended in runs.join_all().await {
        ended.unwrap();
    }
}

#[tokio::test]
async fn runs_per_user_are_limited_across_all_kinds() {
    let program = Program::new("while [ ! -e \"${0%/*}/go\" ]; do sleep 0.05; done");
    let client = program.client();
    let mut runs = JoinSet::new();
    let alice = client.clone();
    runs.spawn(async move { suspend(&alice, "user1").await });
    let alice = client.clone();
    runs.spawn(async move { alice.remove_stuck_key(edit(1)).await });
    let running_jobs = |n| {
        let client = client.clone();
        async move {
            while client.running_jobs.lock().unwrap().len() < n {
                tokio::task::yield_now().await;
            }
        }
    };
    running_jobs(MAX_OF_USER).await;
    let user = Username::parse("user1").unwrap();
    let session = SessionId::parse(SESSION).unwrap();
    let refused = [
        client.change_session(Act::Terminate, &user, &session).await,
        client.add_key(edit(1)).await,
        client
            .remove_key(KeyEdit {
                line: "ssh-rsa BBBB me".into(),
                ..edit(1)
            })
            .await,
    ];
    for refused in refused {
        let error = refused.unwrap_err();
        assert!(matches!(error, ShimError::Unfinished), "{error:?}");
        assert!(error.is_without_effect() && !error.is_refusal());
    }
    let again = suspend(&client, "user1").await;
    assert!(matches!(again, Err(ShimError::AlreadyRunning)), "{again:?}");
    let bob = client.clone();
    runs.spawn(async move { bob.add_key(edit(2)).await });
    running_jobs(MAX_OF_USER + 1).await;
    fs::write(program.file("go"), "").unwrap();
    for ended in runs.join_all().await {
        ended.unwrap();
    }
    client.add_key(edit(1)).await.unwrap();
}

#[tokio::test]
async fn open_messages_and_starts_of_xpra_do_not_prevent_a_login() {
    let program = Program::new(
        "case $2 in showmessage|startxpra)
             while [ ! -e \"${0%/*}/go\" ]; do sleep 0.05; done ;;
         esac",
    );
    let client = program.client();
    let mut runs = JoinSet::new();
    for (display, text) in [(1000, "Update at 20:00"), (1001, "Update in five minutes")] {
        let user = Username::parse("user1").unwrap();
        let session = SessionId::parse(SESSION).unwrap();
        let (starting, owner) = (client.clone(), user.clone());
        runs.spawn(async move { starting.start_xpra(&owner, display, &[]).await });
        let showing = client.clone();
        runs.spawn(async move { showing.show_message(&user, &session, text).await });
    }
    while client.running_jobs.lock().unwrap().len() < 2 * MAX_OF_USER {
        tokio::task::yield_now().await;
    }
    client.add_key(edit(1)).await.unwrap();
    fs::write(program.file("go"), "").unwrap();
    for ended in runs.join_all().await {
        ended.unwrap();
    }
}

#[tokio::test]
async fn clients_connect_to_one_session_at_the_same_moment() {
    let program = Program::new("while [ ! -e \"${0%/*}/go\" ]; do sleep 0.05; done");
    let client = program.client();
    let alice = Username::parse("alice").unwrap();
    let mut runs = JoinSet::new();
    for _ in 0..MAX_CONNECTIONS_OF_USER {
        let (client, alice) = (client.clone(), alice.clone());
        runs.spawn(async move { client.connect_xpra(&alice, 50).await });
    }
    while client.running_jobs.lock().unwrap().len() < MAX_CONNECTIONS_OF_USER {
        tokio::task::yield_now().await;
    }
    let error = client.connect_xpra(&alice, 51).await.unwrap_err();
    assert!(matches!(error, ShimError::Unfinished), "{error:?}");
    fs::write(program.file("go"), "").unwrap();
    for ended in runs.join_all().await {
        // The program was run, but passes no connection.
        let error = ended.unwrap_err();
        assert!(matches!(error, ShimError::InvalidAnswer), "{error:?}");
    }
    assert_eq!(client.running_jobs.lock().unwrap().len(), 0);
}

fn edit(number: usize) -> KeyEdit {
    KeyEdit {
        user: Username::parse(&format!("user{number}")).unwrap(),
        line: "ssh-rsa AAAA me".into(),
        file: KeyFile::default(),
    }
}

#[tokio::test]
async fn hanging_removals_do_not_block_additions() {
    // Removals hang for users with a number below 100.
    let program = Program::new(
        "case $1.$2 in user?.del*|user??.del*)
             while [ ! -e \"${0%/*}/go\" ]; do sleep 0.05; done ;;
         esac",
    );
    let client = program.client();
    let mut runs = JoinSet::new();
    for number in 0..MAX_STUCK_RUNNING {
        let client = client.clone();
        runs.spawn(async move { client.remove_stuck_key(edit(number)).await });
    }
    while client.stuck.available_permits() > 0 {
        tokio::task::yield_now().await;
    }
    let removed = tokio::time::timeout(super::QUEUE_TIMEOUT, client.remove_key(edit(100)));
    removed.await.unwrap().unwrap();
    for number in 10..10 + MAX_REMOVALS_RUNNING {
        let client = client.clone();
        runs.spawn(async move { client.remove_key(edit(number)).await });
    }
    while client.removals.available_permits() > 0 {
        tokio::task::yield_now().await;
    }
    let added = tokio::time::timeout(super::QUEUE_TIMEOUT, client.add_key(edit(1)));
    added.await.unwrap().unwrap();
    fs::write(program.file("go"), "").unwrap();
    for ended in runs.join_all().await {
        ended.unwrap();
    }
}

#[tokio::test]
async fn exit_code_tells_whether_key_file_may_have_changed() {
    // Exit codes of deploy/man/x2gobroker-agent.8. x2gobroker 0.0.4.3 also uses 255.
    let rows = [
        (255, true, true),
        (71, true, false),
        (73, true, false),
        (75, true, false),
        (77, true, false),
        (78, true, false),
        (74, false, false),
        (69, false, false),
        (1, false, false),
    ];
    for (code, is_without_effect, is_refusal) in rows {
        let program = Program::new(&format!("exit {code}"));
        let error = program.client().add_key(edit(1)).await.unwrap_err();
        assert_eq!(error.is_without_effect(), is_without_effect, "{error}");
        assert_eq!(error.is_refusal(), is_refusal, "{error}");
    }
    let program = Program::new("kill -9 $$");
    let error = program.client().add_key(edit(1)).await.unwrap_err();
    assert!(!error.is_without_effect(), "{error}");
}

/// Longer than the module's own limits.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Accepts connections like systemd with `Accept=yes`, and runs each task like its unit.
fn serve_tasks(program: &Program) -> (PathBuf, JoinSet<()>) {
    let (socket, shim) = (program.file("task.socket"), program.path());
    let listener = UnixListener::bind(&socket).unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            run_task(&shim, stream.into_std().unwrap()).await.unwrap();
        }
    });
    (socket, tasks)
}

#[tokio::test]
async fn result_is_the_same_in_a_unit() {
    for script in [
        "printf 'OK\\n%s' \"$*\"",
        "echo no >&2; exit 75",
        "kill -9 $$",
        "sleep 60 & echo OK",
    ] {
        let program = Program::new(script);
        let (socket, _tasks) = serve_tasks(&program);
        let direct = program.client().available_tasks().await;
        let in_unit = program.client().in_units(&socket).available_tasks().await;
        assert_eq!(format!("{in_unit:?}"), format!("{direct:?}"), "{script}");
    }
}

#[tokio::test]
async fn missing_unit_is_reported() {
    let program = Program::new("echo OK");
    let socket = program.file("nowhere");
    let error = program.client().in_units(&socket).available_tasks().await;
    let error = error.unwrap_err();
    assert!(error.is_without_effect());
    let source = std::error::Error::source(&error).unwrap().to_string();
    assert!(source.contains("nowhere"), "{source}");
}

#[tokio::test(start_paused = true)]
async fn open_windows_leave_connections_for_other_tasks() {
    let program = Program::new("while [ ! -e \"${0%/*}/go\" ]; do sleep 0.05; done");
    let (socket, _tasks) = serve_tasks(&program);
    let client = program.client().in_units(&socket);
    let user = Username::parse("alice").unwrap();
    let session = SessionId::parse(SESSION).unwrap();
    let shown = client.show_message(&user, &session, "Update").await;
    assert!(matches!(shown, Err(ShimError::TimedOut)), "{shown:?}");
    // A task of the user, who may have stopped it, does not block those of others.
    let stopped = client.change_session(Act::Suspend, &user, &session).await;
    assert!(matches!(stopped, Err(ShimError::TimedOut)), "{stopped:?}");
    while client.sessions.available_permits() < MAX_RUNNING {
        tokio::task::yield_now().await;
    }
    let n_free = client.messages.available_permits();
    assert_eq!(n_free, MAX_MESSAGES_RUNNING - 1);
    // With many such runs, the next one keeps its permit.
    client.unfinished.forget_permits(MAX_UNFINISHED);
    let bob = Username::parse("bob").unwrap();
    let stopped = client.change_session(Act::Suspend, &bob, &session).await;
    assert!(matches!(stopped, Err(ShimError::TimedOut)), "{stopped:?}");
    let n_free = client.sessions.available_permits();
    assert_eq!(n_free, MAX_RUNNING - 1);
    fs::write(program.file("go"), "").unwrap();
    client.runs.close();
    client.runs.wait().await;
}
