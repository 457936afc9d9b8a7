//! Tests of the options of `x2gobroker-agentd`.

use std::fmt::Display;
use std::fs::{File, Permissions};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::UnixListener;
use std::process::Output;

use agent::shim_client::ShimClient;
use proto::{Code, Findings, Problem};
use tests::site::{LoopbackSite, PROFILES_FILE};

fn with_config(site: &LoopbackSite, config: &(impl Display + ?Sized), option: &str) -> Output {
    let mut agentd = site.agentd("agentd", config);
    agentd.arg(option).output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[test]
fn version_and_configuration_are_printed() {
    let site = LoopbackSite::create();
    let output = with_config(&site, "", "--version");
    let version = format!("x2gobroker-agentd {}\n", runtime::version());
    assert_eq!(text(&output.stdout), version);
    let output = with_config(&site, "seeds = ['b1']", "--show-config");
    assert!(output.status.success());
    let shown = text(&output.stdout);
    for line in [
        "seeds = [\"b1\"]",
        "listen = \"[::]:7464\"",
        "gossip = \"lan\"",
    ] {
        assert!(shown.lines().any(|shown| shown == line), "{shown}");
    }
}

#[test]
fn errors_have_their_priority_in_the_journal() {
    let site = LoopbackSite::create();
    let path = site.path("journal");
    let journal = File::create(&path).unwrap();
    let found = journal.metadata().unwrap();
    let stream = format!("{}:{}", found.dev(), found.ino());
    let mut agentd = site.agentd("agentd", "listen =\n");
    agentd.env("JOURNAL_STREAM", stream).stderr(journal);
    assert!(!agentd.status().unwrap().success());
    let lines = std::fs::read_to_string(path).unwrap();
    assert!(
        lines.starts_with("<3>x2gobroker-agentd: the configuration "),
        "{lines}"
    );
}

#[tokio::test]
async fn tasks_of_a_running_agent_work_with_a_wrong_configuration() {
    let site = LoopbackSite::create();
    let program = site.write("program", "#!/bin/sh\necho \"OK $2\"\n");
    std::fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    let socket = site.path("task.socket");
    let listener = UnixListener::bind(&socket).unwrap();
    let client = ShimClient::new(&program).in_units(&socket);
    for mistake in ["max_session = 20", "max_sessions = twenty", "seeds = ["] {
        let config = format!("{mistake}\nagent_program = {program:?}\n");
        let mut task = site.agentd("agentd", &config);
        let listener = listener.try_clone().unwrap();
        // Like systemd with Accept=yes.
        let unit = std::thread::spawn(move || {
            let (connection, _) = listener.accept().unwrap();
            task.arg("--run-task").stdin(OwnedFd::from(connection));
            task.status().unwrap()
        });
        let tasks = client.available_tasks().await;
        assert_eq!(tasks.unwrap(), "OK availabletasks\n", "{mistake}");
        assert!(unit.join().unwrap().success());
    }
}

#[test]
fn check_reports_all_problems_and_fails() {
    let site = LoopbackSite::create();
    let settings = site.write("sql", "backend=sqlite\n");
    std::fs::write(site.session_database("s1"), "").unwrap();
    site.write(PROFILES_FILE, "[a]\nhost=s1\n");
    let config = site.write("broker.conf", &site.replica("broker1", &[]));
    let broker = site.start_replica("broker", &mut site.daemon(&config));
    let tasks = "#!/bin/sh\nprintf 'OK\\naddauthkey\\ndelauthkey\\n'\n";
    let program = site.write("program", tasks);
    let set_mode = |mode| {
        std::fs::set_permissions(&program, Permissions::from_mode(mode)).unwrap();
    };
    set_mode(0o755);
    let database = &site
        .agent("s1", &[broker.mesh])
        .set("advertise", "10.0.0.1:1")
        .set("x2gosql", &settings)
        .set("agent_program", &program);
    let output = with_config(&site, database, "--check");
    assert!(output.status.success(), "{output:?}");
    set_mode(0o777);
    let output = with_config(&site, database, "--check");
    let message = text(&output.stderr);
    assert!(message.contains("can change it; run: chown"), "{message}");
    set_mode(0o755);
    let alone = database.clone().without("seeds");
    let output = with_config(&site, &alone, "--check");
    let message = text(&output.stderr);
    assert!(message.contains("no broker is known"), "{message}");
    let incomplete = database
        .clone()
        .set("agent_program", "/nowhere")
        .set("identity", "/nowhere/agent-s1");
    let output = with_config(&site, &incomplete, "--check");
    assert_eq!(output.status.code(), Some(1));
    let message = text(&output.stderr);
    let lines: Vec<&str> = message.lines().collect();
    assert!(
        matches!(lines[..], [certificate, program]
            if certificate.contains("x2gobrokerctl token --role agent --node s1")
                && program.contains("not ready for take-over and autologin: /nowhere: ")),
        "{message}"
    );
    site.write("sql", "backend=mysql\n");
    let output = with_config(&site, database, "--check");
    assert_eq!(output.status.code(), Some(1));
    let message = text(&output.stderr);
    assert!(
        message.contains("backend=mysql") && message.lines().count() == 1,
        "{message}"
    );
    site.write("sql", "backend=postgres\n");
    let postgres = database
        .clone()
        .set("postgres_password_file", "/nowhere/pgpass");
    let output = with_config(&site, &postgres, "--check");
    assert_eq!(output.status.code(), Some(1));
    let message = text(&output.stderr);
    assert!(
        message.contains("backend=postgres") && message.contains("/nowhere/pgpass"),
        "{message}"
    );
    let bad = database.clone().set("listen", "x").set("gossip", "y");
    let output = with_config(&site, &bad, "--check");
    assert_eq!(output.status.code(), Some(1));
    let expected = format!(
        "x2gobroker-agentd: {}: the configuration is wrong\n  \
         listen: \"x\" is not ADDRESS:PORT\n  gossip: \"y\" is neither lan nor local\n",
        site.path("agentd.toml").display()
    );
    assert_eq!(text(&output.stderr), expected);
    let output = with_config(&site, &format!("lissten = 'x'\n{database}"), "--check");
    let message = text(&output.stderr);
    assert!(
        message.contains("agentd.toml:1: lissten is not known"),
        "{message}"
    );
}

#[test]
fn check_prints_each_problem_as_fields() {
    let site = LoopbackSite::create();
    let check = |first_line: &str| {
        let config = format!("{first_line}\n{}", site.agent("s1", &[]));
        let mut agentd = site.agentd("agentd", &config);
        let agentd = agentd.args(["--check", "--files-only", "--json"]);
        let output = agentd.output().unwrap();
        let findings: Findings = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(output.status.success(), findings.problems.is_empty());
        findings.problems
    };
    assert_eq!(check(""), []);
    let [unknown]: [Problem; 1] = check("lissten = 'x'").try_into().unwrap();
    assert_eq!(
        (unknown.host.as_str(), unknown.code, unknown.line),
        ("s1", Code::SettingUnknown, Some(1))
    );
    // The error message of each has several lines.
    for (mistake, words) in [("max_sessions = ?", "line 1"), ("names = ['a b']", "names")] {
        let [wrong]: [Problem; 1] = check(mistake).try_into().unwrap();
        assert_eq!(wrong.code, Code::SettingWrong);
        assert!(
            wrong.text.contains(words) && !wrong.text.contains('\n'),
            "{wrong}"
        );
    }
}
