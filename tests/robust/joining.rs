//! New hosts join a farm with a token, and keep their certificates valid.

mod lost_ca;
mod usage;

use std::fs::Permissions;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use tests::binaries::binary;
use tests::http::HttpClient;
use tests::plain::select_session;
use tests::process::{Process, command, run, run_with_input};
use tests::site::{BROKER, LoopbackSite};
use tests::wait::{Progress, TIMEOUT, now, wait_until};

use crate::small_farm::{Plan, SmallFarm, is_placed};

/// The CA service of a site.
struct Ca {
    folder: PathBuf,
    process: Process,
    address: SocketAddr,
}

impl Ca {
    fn start(site: &LoopbackSite, listen: &str, options: &[&str]) -> Self {
        let mut serve = command(binary("x2gobroker-ca").unwrap());
        serve.args(["serve", "--listen", listen, "--dir"]);
        serve.arg(site.path("ca")).args(options);
        let mut process = site.start("ca", &mut serve);
        let address = process.logged_address("the CA service is ready", "address");
        Self {
            folder: site.path(""),
            process,
            address: address.unwrap(),
        }
    }

    /// Runs a command of x2gobroker-ca, and returns its output.
    fn run(&self, name: &str, options: &[&str]) -> String {
        let mut ca = command(binary("x2gobroker-ca").unwrap());
        ca.args([name, "--dir"]).arg(self.folder.join("ca"));
        run(ca.args(options)).unwrap()
    }

    /// Creates a token and returns it.
    fn token(&self, options: &[&str]) -> String {
        let address = self.address.to_string();
        let text = self.run("token", &[&["--address", &address], options].concat());
        let is_piped = text.contains("x2gobroker-join -");
        assert_eq!(is_piped, options.contains(&"--uses"), "{text}");
        let token = text.split_whitespace().find(|word| word.contains('@'));
        token.unwrap().to_owned()
    }

    /// Returns the command that joins the host `node`, whose files are in a folder of its own.
    fn join(&self, node: &str, token: &str) -> Command {
        let mut join = command(binary("x2gobroker-join").unwrap());
        join.args([token, "--node", node, "--root"]);
        join.arg(self.folder.join(node));
        join
    }

    /// Starts the renewal of the certificates of a host. Its messages to systemd go to the socket
    /// `name` if that exists.
    fn renew(&self, node: &str, name: &str) -> Process {
        let mut renew = command(binary("x2gobroker-renew").unwrap());
        let pki = self.folder.join(node).join("etc/x2go/pki");
        renew.arg("--dir").arg(pki);
        let socket = self.folder.join(name);
        if socket.exists() {
            renew.env("NOTIFY_SOCKET", socket);
        }
        let log = self.folder.join(format!("{node}-{name}.log"));
        Process::start("renew", &mut renew, &log).unwrap()
    }

    fn refusal(&self, node: &str, token: &str) -> String {
        let output = self.join(node, token).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(!self.folder.join(node).join(AGENT_LEAF).exists());
        text
    }
}

/// Logs users in, one after the other.
struct Logins {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Result<(), String>>>,
}

impl Logins {
    fn start(broker: SocketAddr) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut results = Vec::new();
            while !is_stopped.load(Ordering::Relaxed) {
                let user = format!("user{}", results.len());
                let mut client = HttpClient::new(broker);
                let answer = select_session(&mut client, &user, "pw", "farm");
                results.push(match answer {
                    Ok(answer) if is_placed(&answer) => Ok(()),
                    other => Err(format!("{user}: {other:?}")),
                });
                std::thread::sleep(LOGIN_PAUSE);
            }
            results
        });
        Self { stop, thread }
    }

    /// Asserts that all users could log in.
    fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        let results = self.thread.join().unwrap();
        let failures: Vec<_> = results
            .iter()
            .filter_map(|done| done.as_ref().err())
            .collect();
        println!("{} logins, {} failures", results.len(), failures.len());
        assert!(!results.is_empty() && failures.is_empty(), "{failures:#?}");
    }
}

/// A farm whose hosts have joined with tokens, and renew their certificates.
struct JoinedFarm {
    // Dropped before the farm, whose files they use.
    renewals: Vec<Process>,
    ca: Ca,
    farm: SmallFarm,
}

impl JoinedFarm {
    fn with_certificates(options: &[&str]) -> Self {
        Self::up(options, Plan::ONE_SERVER)
    }

    /// The farm has two servers, whatever the plan says.
    fn up(options: &[&str], plan: Plan) -> Self {
        let site = LoopbackSite::create();
        let ca = Ca::start(&site, "127.0.0.1:0", options);
        let mut renewals = Vec::new();
        let mut join = |role: &str, node: &str| {
            let token = ca.token(&["--role", role, "--node", node]);
            let joined = run_with_input(&mut ca.join(node, "-"), &(token + "\n")).unwrap();
            let text = String::from_utf8(joined.stdout).unwrap();
            let farm = LoopbackSite::FARM;
            let expected = format!("{node} joined the farm {farm} with the role {role}");
            assert!(text.contains(&expected), "{text}");
            renewals.push(ca.renew(node, "renew"));
            // Used instead of a certificate that the site issues.
            let identity = ca.folder.join(node).join("etc/x2go/pki").join(role);
            symlink(identity, ca.folder.join(format!("{role}-{node}"))).unwrap();
        };
        for (role, node) in MEMBERS {
            join(role, node);
        }
        let farm = SmallFarm::up_at(
            site,
            Plan {
                servers: &["s1", "s2"],
                ..plan
            },
        );
        Self { renewals, ca, farm }
    }
}

/// Replaces everything that certificates depend on, in a farm with short certificates.
#[test]
fn users_log_in_while_cas_and_servers_are_replaced() {
    let JoinedFarm {
        mut renewals,
        mut ca,
        mut farm,
    } = JoinedFarm::with_certificates(SHORT_LIFE);
    farm.wait_for_server("first", None);
    farm.wait_for_server("second", None);
    let logins = Logins::start(farm.http);

    // A new root and issuing CA. They sign when the present certificates have expired.
    ca.run("rotate", &[]);
    // The CA host is lost. Another one gets the backup, and has another address.
    let (dir, backup) = (farm.site.path("ca"), farm.site.path("backup"));
    ca.process.kill().unwrap();
    run(command("cp").arg("-a").arg(&dir).arg(&backup)).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    let failed = ["the certificate can't be renewed"];
    renewals[0].wait_for_log(&failed).unwrap();
    std::fs::rename(&backup, &dir).unwrap();
    let ca = Ca::start(&farm.site, "127.0.0.1:0", SHORT_LIFE);
    for (role, node) in MEMBERS {
        let token = ca.token(&["--role", role, "--any-node"]);
        let again = run(&mut ca.join(node, &token)).unwrap();
        assert!(again.contains("is already a member"), "{again}");
    }

    // A clone of s1, with its certificate, replaces it only after its end.
    let mut clone = start_clone(&farm);
    let report = ["several hosts use the name", "node=s1", "127.0.0.2:"];
    let line = farm.daemon.wait_for_log(&report).unwrap();
    assert!(line.contains("used=Some(127.0.0.1:"), "{line}");
    farm.agents.remove(0).kill().unwrap();
    let alone = ["only one host uses this name now", "node=s1"];
    farm.daemon.wait_for_log(&alone).unwrap();
    farm.wait_for_server("first", None);

    // A revoked server still runs, but nothing accepts its certificate. The host s1 is off, and learns it
    // before its other services start.
    renewals[1].kill().unwrap();
    let begun = now();
    let revoked = ca.run("revoke", &["s2"]);
    let (_, serial) = revoked
        .lines()
        .find_map(|line| line.split_once(", serial "))
        .unwrap();
    let ready = UnixDatagram::bind(ca.folder.join("notify")).unwrap();
    ready.set_read_timeout(Some(TIMEOUT)).unwrap();
    renewals[1] = ca.renew("s1", "notify");
    ready.recv(&mut [0; 64]).unwrap();
    let list = std::fs::read_to_string(ca.folder.join("s1").join(AGENT_REVOKED)).unwrap();
    assert!(
        list.lines().any(|known| known == serial),
        "{serial}: {list}"
    );
    for report in [
        ["member left", "node=s2"],
        ["connections refused", "its certificate was revoked"],
    ] {
        farm.daemon.wait_for_log(&report).unwrap();
    }
    assert!(begun.elapsed() < REVOCATION_TIMEOUT);
    // The broker forgets it, but must not take it for a host without an agent.
    let forgotten = ["has left the farm for good", "node=s2"];
    farm.daemon.wait_for_log(&forgotten).unwrap();
    assert!(farm.agents[0].is_running());
    let answer = farm.select("alice", "second");
    assert!(!is_placed(&answer), "{}", answer.text);

    let new_ca = std::fs::read_to_string(dir.join("ca-2/issuing.crt")).unwrap();
    let leaf = ca.folder.join("s1").join(AGENT_LEAF);
    wait_until(|| {
        let chain = std::fs::read_to_string(&leaf).unwrap();
        let signer = chain.split_inclusive(END).nth(1).unwrap_or_default();
        Progress::when(signer.trim() == new_ca.trim(), || chain)
    });
    logins.stop();
    // The first certificates have expired, so this needs new ones on both hosts.
    clone.kill().unwrap();
    farm.start_agent("s1");
    farm.wait_for_server("first", None);
}

/// Starts another agent with the name, the certificate and the settings of s1.
fn start_clone(farm: &SmallFarm) -> Process {
    let site = &farm.site;
    let state = site.path("clone-state");
    std::fs::create_dir(&state).unwrap();
    let clone = farm
        .agent_config("s1")
        .set("listen", "127.0.0.2:0")
        .set("sessions_socket", state.join("sessions.sock"))
        .set("state_directory", state);
    site.start("clone", &mut site.agentd("clone", &clone))
}

#[test]
fn hosts_that_join_first_learn_which_brokers_come_and_go() {
    let site = LoopbackSite::create();
    let ca = Ca::start(&site, "127.0.0.1:0", &[]);
    let join =
        |role, node| run(&mut ca.join(node, &ca.token(&["--role", role, "--node", node]))).unwrap();
    let early = [("agent", "s1"), ("operator", "desk"), ("broker", "b1")];
    let _renewals = early.map(|(role, node)| {
        join(role, node);
        ca.renew(node, "renew")
    });
    let wait_for = |expected: [usize; 3]| {
        wait_until(|| {
            let known = early.map(|(role, node)| {
                pki::listed_brokers(&site.path(node).join("etc/x2go/pki").join(role)).len()
            });
            Progress::when(known == expected, || format!("{known:?}"))
        });
    };
    wait_for([1, 1, 0]);
    join("broker", "b2");
    wait_for([2, 2, 1]);
    ca.run("revoke", &["b2"]);
    wait_for([1, 1, 0]);
}

#[test]
fn revoked_broker_is_reported_as_down_only_if_it_has_started_again() {
    let farm = SmallFarm::up(Plan::ONE_SERVER);
    let mut second = farm.start_replica("broker2", &[]);
    let wait_for = |command: &str, text: &str, is_shown: bool| {
        wait_until(|| {
            let output = farm.site.ctl(&[farm.seed]).arg(command).output().unwrap();
            let printed = String::from_utf8(output.stdout).unwrap();
            let has_answered = !printed.is_empty();
            Progress::when(has_answered && printed.contains(text) == is_shown, || {
                printed
            })
        });
    };
    wait_for("status", "broker2", true);
    second.process.kill().unwrap();
    // As x2gobroker-renew stores the list of the CA.
    let list = farm.site.issue("broker", BROKER).join("revoked");
    std::fs::write(&list, "broker2@1000\n").unwrap();
    wait_for("doctor", "this broker is down", true);
    let time = runtime::Clock::system().since_epoch().as_secs();
    std::fs::write(&list, format!("broker2@{time}\n")).unwrap();
    wait_for("doctor", "this broker is down", false);
    wait_for("status", "broker2", false);
}

/// The brokers have ports of their own here, so the list of the CA is of no use.
#[test]
fn server_finds_the_farm_after_its_only_seed_was_replaced() {
    let mut farm = SmallFarm::up(Plan::ONE_SERVER);
    let second = farm.start_replica("broker2", &[]);
    let state = farm.site.path("s1-state");
    wait_until(|| {
        let seen = pki::seen_brokers(&state);
        Progress::when(seen.contains(&second.mesh), || format!("{seen:?}"))
    });
    farm.daemon.kill().unwrap();
    farm.agents.remove(0).kill().unwrap();
    // On another port, so that the broker can't find it by itself.
    let (_agent, address) = farm.site.start_agent("s1", &farm.agent_config("s1"));
    let mut status = farm.site.ctl(&[second.mesh]);
    status.args(["status", "--json"]);
    wait_until(|| {
        let status = run(&mut status).unwrap_or_default();
        Progress::when(status.contains(&format!("\"{address}\"")), || status)
    });
}

#[test]
fn server_leaves_and_takes_its_name_again_only_with_a_token_that_allows_it() {
    let joined = JoinedFarm::with_certificates(&[]);
    let ca = &joined.ca;
    let farm = &joined.farm;
    let plain = ca.token(&["--any-node", "--uses", "9"]);
    let image = ca.token(&["--any-node", "--uses", "9", "--reuse-names"]);
    symlink(
        farm.site.path("s3/etc/x2go/pki/agent"),
        farm.site.path("agent-s3"),
    )
    .unwrap();
    let wait_for_status = |expected: &str| {
        wait_until(|| {
            let answer = format!(
                "{:?}",
                run(farm.site.ctl(&[farm.seed]).args(["status", "s3"]))
            );
            Progress::when(answer.contains(expected), || answer)
        });
    };
    for _round in 0..3 {
        run(&mut ca.join("s3", &image)).unwrap();
        let refusal = ca.refusal("s3.example.org", &image);
        assert!(refusal.contains("is already a member"), "{refusal}");
        let config = farm.agent_config("s3");
        let server = farm.site.start_server("s3", &config);
        wait_for_status(" ready ");

        let config = config.set("listen", server.mesh.to_string());
        let said = run(farm.site.agentd("leave", &config).arg("--leave")).unwrap();
        assert!(said.ends_with("s3 has left the farm\n"), "{said}");
        drop(server);
        std::fs::remove_file(farm.site.session_database("s3")).unwrap();
        wait_for_status("no server is called s3");
        assert!(ca.refusal("s3", &plain).contains("--reuse-names"));
    }
    let revoked = ca.run("revoke", &["s3"]);
    assert_eq!(
        revoked.matches("Deleted the token for any agent").count(),
        2,
        "{revoked}"
    );
    assert!(ca.refusal("s3", &image).contains("the token is unknown"));
}

#[test]
fn server_names_the_gaps_in_its_usage_and_leaves_only_after_the_export() {
    let joined = JoinedFarm::with_certificates(&[]);
    let JoinedFarm { ca, farm, .. } = &joined;
    let site = &farm.site;
    run(&mut ca.join("s3", &ca.token(&["--any-node"]))).unwrap();
    symlink(site.path("s3/etc/x2go/pki/agent"), site.path("agent-s3")).unwrap();
    let config = farm.agent_config("s3");
    let server = site.start_server("s3", &config);
    let mut usage = site.ctl(&[farm.seed]);
    usage.args(["usage", "s3"]);
    wait_until(|| Progress::retry(run(&mut usage)));
    let note = String::from_utf8(usage.output().unwrap().stderr).unwrap();
    assert!(note.contains("The history of s3 begins later"), "{note}");

    let end = runtime::Clock::system().now().as_secs();
    let day = site.path(&format!("s3-state/usage-history/{}", end / 86_400));
    std::fs::create_dir(&day).unwrap();
    let mut leave = site.agentd("leave", &config.set("listen", server.mesh.to_string()));
    leave.arg("--leave");
    let failure = format!("{:#}", run(&mut leave).unwrap_err());
    assert!(failure.contains("was not exported"), "{failure}");
    assert!(site.path("s3").join(AGENT_LEAF).exists());

    std::fs::remove_dir(&day).unwrap();
    let period = serde_json::json!({"session": "a", "user": "ann", "start": end - 60, "end": end});
    std::fs::write(&day, format!("damaged\n{period}")).unwrap();
    // The report ends where the agent has last read the sessions.
    let failure = wait_until(|| match run(&mut usage) {
        Ok(report) => Progress::NotYet(report),
        Err(failure) => Progress::Ready(format!("{failure:#}")),
    });
    assert!(failure.contains("is incomplete (s3: from 2"), "{failure}");
    let mut export = || {
        let said = run(&mut leave).unwrap();
        assert!(said.contains("It is incomplete from"), "{said}");
        let file = said
            .split_whitespace()
            .find(|word| word.contains("x2go-usage-"))
            .unwrap();
        assert!(std::fs::read_to_string(file).unwrap().contains("ann"));
        std::fs::remove_file(file).unwrap();
    };
    export();
    drop(server);
    export();
}

#[test]
fn revoked_server_and_retired_broker_are_not_missed() {
    let mut joined = JoinedFarm::with_certificates(&[]);
    let JoinedFarm { ca, farm, .. } = &mut joined;
    run(&mut ca.join("other", &ca.token(&["--role", "broker", "--any-node"]))).unwrap();
    let host = farm.site.path("other");
    symlink(
        host.join("etc/x2go/pki/broker"),
        farm.site.path("broker-other"),
    )
    .unwrap();
    let config = farm
        .site
        .write("other.conf", &farm.site.replica("other", &[farm.seed]));
    let other = farm
        .site
        .start_replica("other", &mut farm.site.daemon(&config));
    let wait_until_listed = |expected| {
        wait_until(|| {
            let status = run(farm.site.ctl(&[farm.seed]).arg("status")).unwrap();
            let listed = ["s1 ", "s2 ", "other "]
                .map(|name| status.lines().any(|line| line.starts_with(name)));
            Progress::when(listed == expected, || status)
        });
    };
    wait_until_listed([true; 3]);
    drop(other);
    farm.agents.pop().unwrap().kill().unwrap();
    ca.run("revoke", &["s2"]);
    wait_until_listed([true, false, true]);
    run(command(binary("x2gobroker-retire").unwrap())
        .arg("--root")
        .arg(&host))
    .unwrap();
    wait_until_listed([true, false, false]);
    run(farm.site.ctl(&[farm.seed]).args(["forget", "s2"])).unwrap();
}

#[test]
fn revoked_server_gets_no_users_under_its_alias_after_a_restart() {
    let plan = Plan {
        profiles: Some(
            "[farm]\nhost=s1 (127.0.0.1:22001)\n[second]\nhost=s2-alias (127.0.0.1:22002)\n",
        ),
        agent: |config, _, name| config.set("names", [format!("{name}-alias")]),
        ..Plan::ONE_SERVER
    };
    let mut joined = JoinedFarm::up(&[], plan);
    let JoinedFarm { ca, farm, .. } = &mut joined;
    // It saves its servers at the stop.
    farm.wait_for_server("second", None);
    farm.restart_daemon();
    farm.agents.pop().unwrap().kill().unwrap();
    ca.run("revoke", &["s2"]);
    let forgotten = ["has left the farm for good", "node=s2"];
    farm.daemon.wait_for_log(&forgotten).unwrap();
    for _ in 0..2 {
        farm.restart_daemon();
        let answer = farm.select("alice", "second");
        assert!(!is_placed(&answer), "{}", answer.text);
    }
}

/// Gossip knows this broker as little as one that has been dead for ten minutes.
#[test]
fn dead_broker_stays_a_problem_until_it_is_revoked() {
    let joined = JoinedFarm::with_certificates(&[]);
    let JoinedFarm { ca, farm, .. } = &joined;
    run(&mut ca.join("dead", &ca.token(&["--role", "broker", "--any-node"]))).unwrap();
    let status = || run(farm.site.ctl(&[farm.seed]).arg("status")).unwrap();
    wait_until(|| Progress::when(status().contains("dead: this broker is down"), status));
    let found = farm.doctor();
    assert!(
        found.contains("dead: this broker is down") && !found.contains("seeds"),
        "{found}"
    );
    ca.run("revoke", &["dead"]);
    wait_until(|| Progress::when(!status().contains("dead"), status));
}

/// The host was off, so it does not know that its certificate was revoked.
#[test]
fn revoked_host_joins_again_with_a_new_token() {
    let site = LoopbackSite::create();
    let ca = Ca::start(&site, "127.0.0.1:0", &[]);
    run(&mut ca.join("s1", &ca.token(&["--node", "s1"]))).unwrap();
    ca.run("revoke", &["s1"]);
    let token = ca.token(&["--node", "s1"]);
    let joined = run(&mut ca.join("s1", &token)).unwrap();
    assert!(joined.contains("s1 joined the farm"), "{joined}");
}

#[test]
fn member_keeps_its_certificate_while_a_proxy_finds_no_ca() {
    let site = LoopbackSite::create();
    let mut ca = Ca::start(&site, "127.0.0.1:0", &[]);
    let token = ca.token(&["--node", "s1"]);
    run(&mut ca.join("s1", &token)).unwrap();
    let leaf = ca.folder.join("s1").join(AGENT_LEAF);
    let before = std::fs::read(&leaf).unwrap();
    ca.process.kill().unwrap();
    let proxy = TcpListener::bind(ca.address).unwrap();
    // Ends with the test.
    std::thread::spawn(move || proxy.incoming().for_each(drop));
    let output = ca.join("s1", &token).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(std::fs::read(&leaf).unwrap(), before);
}

#[test]
fn unusable_tokens_are_refused_with_the_reason() {
    let site = LoopbackSite::create();
    let mut ca = Ca::start(&site, "127.0.0.1:0", &[]);
    let one = ca.token(&["--node", "s1"]);
    let any = ca.token(&["--any-node", "--uses", "2"]);
    let short = ca.token(&["--role", "broker", "--any-node", "--valid", "2s"]);
    let broker = ca.token(&["--role", "broker", "--any-node"]);

    assert!(
        ca.refusal("s2", &one)
            .contains("the token is for the host s1, and this is s2")
    );
    for node in ["s3", "s4"] {
        run(&mut ca.join(node, &any)).unwrap();
    }
    let used_up = ca.refusal("s5", &any);
    assert!(
        used_up.contains("the token is unknown, used up or expired"),
        "{used_up}"
    );
    let as_agent = broker.replace("broker@", "agent@");
    assert!(
        ca.refusal("s5", &as_agent)
            .contains("the token is for the role broker, not agent")
    );

    // The secret is sent only to the CA with the hash in the token.
    let (start, secret) = one.rsplit_once('/').unwrap();
    let (start, _hash) = start.rsplit_once('/').unwrap();
    let other_root = format!("{start}/{}/{secret}", "0".repeat(64));
    let untrusted = ca.refusal("s1", &other_root);
    assert!(
        untrusted.contains("is not the CA service of this token"),
        "{untrusted}"
    );

    // The wrong role is refused without using the token up, until it expires.
    let short = short.replace("broker@", "agent@");
    wait_until(|| {
        let refusal = ca.refusal("s6", &short);
        Progress::when(refusal.contains("used up or expired"), || refusal)
    });

    ca.process.kill().unwrap();
    let output = ca.join("s1", &one).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(
        text.contains("is x2gobroker-ca serve running there"),
        "{text}"
    );
    assert_eq!(output.status.code(), Some(75));
}

#[test]
#[ignore = "needs root"]
fn root_runs_commands_as_the_owner_of_the_ca() {
    let site = LoopbackSite::create();
    let (ca, secret) = (site.path("ca"), site.write("secret", "secret"));
    std::fs::set_permissions(&secret, Permissions::from_mode(0o600)).unwrap();
    std::fs::set_permissions(site.path(""), Permissions::from_mode(0o711)).unwrap();
    // The CA service could do this, and then read the copy of the secret.
    std::fs::remove_file(ca.join("root.crt")).unwrap();
    symlink(secret, ca.join("root.crt")).unwrap();
    run(command("chown").args(["-R", "12345"]).arg(&ca)).unwrap();
    let mut issue = command(binary("x2gobroker-ca").unwrap());
    issue.args(["issue", "--role", "agent", "--node", "s1", "--dir"]);
    let error = run(issue.arg(&ca)).unwrap_err().to_string();
    let expected = "root.crt as user id 12345: Permission denied";
    assert!(error.contains(expected), "{error}");
}

/// 10 s according to docs/guarantees.md; the rest is for a busy machine.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(60);
const LOGIN_PAUSE: Duration = Duration::from_millis(100);
/// Renewals are due at once, since the validity starts a minute early.
const SHORT_LIFE: &[&str] = &["--certificate-life", "10s"];
const MEMBERS: [(&str, &str); 3] = [("broker", BROKER), ("agent", "s1"), ("agent", "s2")];
const END: &str = "-----END CERTIFICATE-----\n";
const AGENT_LEAF: &str = "etc/x2go/pki/agent/leaf.crt";
const AGENT_REVOKED: &str = "etc/x2go/pki/agent/revoked";
