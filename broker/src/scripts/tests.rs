use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;

use super::{Facts, MAX_AT_ONCE, MAX_OF_CLIENT, Refused, Scripts, ScriptsConfig, Stage, Values};

fn facts() -> Facts {
    Facts {
        stage: Stage::PreAuth,
        task: "selectsession".to_owned(),
        user: "alice".to_owned(),
        login: String::new(),
        profile: "farm".to_owned(),
        client: "10.0.0.1".parse().unwrap(),
        authenticated: None,
        server: None,
        port: None,
    }
}

/// Creates a directory with one script. Only scripts that belong to root are run.
fn script_dir(text: &str) -> (TempDir, ScriptsConfig) {
    let dir = tempfile::tempdir().unwrap();
    write(&dir.path().join("check"), text);
    let config = ScriptsConfig {
        directory: dir.path().to_owned(),
        deadline: Duration::from_secs(5),
        names: [(Stage::PreAuth, vec!["check".to_owned()])].into(),
    };
    (dir, config)
}

fn write(path: &Path, text: &str) {
    std::fs::write(path, text).unwrap();
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
}

async fn run(config: &ScriptsConfig, facts: &mut Facts) -> Result<(), Refused> {
    Scripts::default().run(config, facts).await
}

#[tokio::test]
#[ignore = "needs root"]
async fn script_reads_and_changes_the_request() {
    // Checks the request and changes two values.
    let echo = "#!/bin/sh\nread -r request\ncase $request in\n\
                *'\"stage\":\"pre_auth\"'*'\"user\":\"alice\"'*'\"client\":\"10.0.0.1\"'*)\n\
                echo '{\"user\": \"bob\", \"profile\": \"lab\"}';;\nesac\n";
    let (_dir, config) = script_dir(echo);
    let mut facts = facts();
    run(&config, &mut facts).await.unwrap();
    assert_eq!(
        (facts.user.as_str(), facts.profile.as_str()),
        ("bob", "lab")
    );
}

#[tokio::test]
#[ignore = "needs root"]
async fn rejecting_failing_and_invalid_scripts_reject_the_request() {
    let bad_scripts = [
        "#!/bin/sh\necho '{\"refuse\": \"closed\"}'\n",
        "#!/bin/sh\nexit 3\n",
        "#!/bin/sh\necho '{\"user\": \"bob\"'\n",
        "#!/bin/sh\necho '{\"uid\": 0}'\n",
        "#!/bin/sh\necho '{\"server\": \"s2\"}'\n",
        "#!/bin/sh\nexec cat /dev/zero\n",
        "#!/nonexistent\n",
    ];
    for text in bad_scripts {
        let (_dir, config) = script_dir(text);
        let mut asked = facts();
        assert!(run(&config, &mut asked).await.is_err(), "{text}");
        assert_eq!(asked, facts(), "{text}");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn hanging_script_is_killed_with_its_children() {
    // The shell waits for another program, as scripts that query a directory service do.
    let (dir, mut config) =
        script_dir("#!/bin/sh\nsleep 600 & echo $! > $0.new; mv $0.new $0.pid; wait\n");
    let written = dir.path().join("check.pid");
    config.deadline = Duration::from_millis(250);
    // On a busy machine, the script may be killed before it has started the other program.
    while !written.exists() {
        config.deadline *= 2;
        assert!(run(&config, &mut facts()).await.is_err());
    }
    let pid = std::fs::read_to_string(written).unwrap();
    let process = format!("/proc/{}", pid.trim());
    for _ in 0..200 {
        let state = std::fs::read_to_string(format!("{process}/stat")).unwrap_or_default();
        // A zombie has been killed; init reaps it later.
        if state.is_empty() || state.contains(") Z ") {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("{process} is still there");
}

#[tokio::test]
#[ignore = "needs root"]
async fn concurrent_scripts_are_limited_per_client() {
    // Scripts of this client create a marker file and hang.
    let (dir, config) = script_dir(
        "#!/bin/sh\nread -r request\ncase $request in *10.0.0.1*) \
                              : > $0.$$; sleep 600;; esac\n",
    );
    let scripts = Scripts::default();
    let mut requests = tokio::task::JoinSet::new();
    for _ in 0..40 {
        let (scripts, config) = (scripts.clone(), config.clone());
        requests.spawn(async move { scripts.run(&config, &mut facts()).await });
    }
    let started = || std::fs::read_dir(dir.path()).unwrap().count() - 1;
    while started() < MAX_OF_CLIENT {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut other = facts();
    other.client = "10.0.0.2".parse().unwrap();
    let asked = scripts.run(&config, &mut other);
    assert_eq!(asked.await, Ok(()));
    assert_eq!(started(), MAX_OF_CLIENT);
}

#[tokio::test]
#[ignore = "needs root"]
async fn cancelled_request_holds_its_permit_until_the_script_ends() {
    let (dir, mut config) =
        script_dir("#!/bin/sh\n: > $0.started; until [ -e $0.end ]; do sleep 0.01; done\n");
    config.deadline = Duration::from_secs(60);
    let scripts = Scripts::default();
    let started = dir.path().join("check.started");
    {
        let mut facts = facts();
        let mut asked = std::pin::pin!(scripts.run(&config, &mut facts));
        while !started.exists() {
            let pause = tokio::time::sleep(Duration::from_millis(10));
            tokio::select! { _ = &mut asked => panic!("it hangs"), () = pause => {} }
        }
    }
    assert_eq!(scripts.limiter.n_free(), MAX_AT_ONCE - 1);
    std::fs::write(dir.path().join("check.end"), "").unwrap();
    scripts.running.close();
    scripts.running.wait().await;
    assert_eq!(scripts.limiter.n_free(), MAX_AT_ONCE);
}

#[tokio::test]
#[ignore = "needs root"]
async fn group_writable_script_is_not_run() {
    let (dir, config) = script_dir("#!/bin/sh\n");
    run(&config, &mut facts()).await.unwrap();
    let script = dir.path().join("check");
    std::fs::set_permissions(script, PermissionsExt::from_mode(0o775)).unwrap();
    assert!(run(&config, &mut facts()).await.is_err());
}

#[test]
fn each_stage_allows_its_own_changes() {
    use Stage::{PostAuth, PreAuth, SelectSession};
    let check = |stage, output: &str| {
        let facts = Facts { stage, ..facts() };
        Values::parse(&facts, output.as_bytes()).is_ok()
    };
    for (field, stages) in [
        ("\"user\": \"bob\"", &[PreAuth][..]),
        ("\"login\": \"bob\"", &[PreAuth]),
        ("\"profile\": \"lab\"", &[PreAuth, PostAuth]),
        ("\"server\": \"s2.example.org\"", &[SelectSession]),
        ("\"port\": 2222", &[SelectSession]),
    ] {
        for stage in [PreAuth, PostAuth, SelectSession] {
            let output = format!("{{{field}}}");
            assert_eq!(
                check(stage, &output),
                stages.contains(&stage),
                "{stage} {field}"
            );
        }
    }
    assert!(check(SelectSession, "\n"));
    // A line feed would inject a line into the answer to the client.
    assert!(!check(
        SelectSession,
        "{\"server\": \"s2\\nSESSION_INFO:x\"}"
    ));
    assert!(!check(SelectSession, "{\"server\": \"2001:db8::1\"}"));
    assert!(!check(SelectSession, "{\"port\": 0}"));
}

/// The facts after the selection of a server.
fn selected() -> Facts {
    Facts {
        stage: Stage::SelectSession,
        authenticated: Some(true),
        server: Some("s1".to_owned()),
        port: Some(2222),
        ..facts()
    }
}

#[test]
fn script_may_print_the_request_with_its_changes() {
    let request = String::from_utf8(selected().to_json()).unwrap();
    for (from, to, expected) in [
        ("", "", Some(("s1", 2222))),
        ("\"s1\"", "\"s2\"", Some(("s2", 2222))),
        ("2222", "\"2222\"", Some(("s1", 2222))),
        ("2222", "\"22\"", Some(("s1", 22))),
        ("2222", "\"ssh\"", None),
        ("\"alice\"", "\"bob\"", None),
        ("10.0.0.1", "10.0.0.2", None),
    ] {
        let mut facts = selected();
        let output = request.replacen(from, to, 1);
        let found = Values::parse(&facts, output.as_bytes()).ok().map(|values| {
            facts.apply(values);
            (facts.server.unwrap(), facts.port.unwrap())
        });
        let expected = expected.map(|(server, port)| (server.to_owned(), port));
        assert_eq!(found, expected, "{output}");
    }
}

#[test]
fn only_a_reason_rejects_the_request() {
    for (output, expected) in [
        ("{\"refuse\": \"closed\"}", Some("closed")),
        ("{\"refuse\": \" \"}", None),
        ("{\"refuse\": \"\"}", None),
        ("{\"refuse\": null}", None),
    ] {
        let values = Values::parse(&facts(), output.as_bytes()).unwrap();
        assert_eq!(values.reason(), expected, "{output}");
    }
}

#[test]
fn changed_server_keeps_its_port() {
    let mut facts = selected();
    let values = Values::parse(&facts, b"{\"server\":\"s2\"}").unwrap();
    assert!(facts.apply(values));
    let json = String::from_utf8(facts.to_json()).unwrap();
    assert!(json.contains("\"server\":\"s2\",\"port\":2222"), "{json}");
}
