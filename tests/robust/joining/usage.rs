//! Operator hosts keep the usage of servers that are gone.

use std::collections::BTreeMap;
use std::fs;
use std::io::BufRead as _;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::thread;

use broker::operator_service::usage::Archive;
use serde_json::{Value, json};
use tests::binaries::binary;
use tests::process::{command, run};
use tests::site::{BROKER, Server};
use tests::wait::{Progress, wait_until};

use super::JoinedFarm;

#[test]
fn totals_of_a_month_outlast_servers_and_the_first_operator_host() {
    let joined = JoinedFarm::with_certificates(&[]);
    let site = &joined.farm.site;
    for node in ["s3", "s4", "s5"] {
        write_month(&joined, node);
    }
    let [s3, s4, s5] = ["s3", "s4", "s5"].map(|node| add_server(&joined, node));
    // This one has no saved usage, so that only the timer fills that of the others.
    let from_agents = || report(site.ctl(&[joined.farm.seed]), &[]);
    wait_until(|| {
        let found = from_agents();
        Progress::when(found["rows"].as_array().unwrap().len() == 3, || {
            found.to_string()
        })
    });
    let first = operator(&joined, BROKER);
    let timer = || run(first().args(["usage", "--save"])).unwrap();
    timer();

    let session = s3.sessions.run("alice", 50).unwrap();
    wait_for_text(|| from_agents().to_string(), "alice");
    s3.sessions.delete(&session).unwrap();
    wait_for_text(
        || {
            run(command("grep")
                .args(["-r", "alice"])
                .arg(site.path("s3-state/usage-history")))
            .unwrap_or_default()
        },
        "alice",
    );
    let before = from_agents();
    assert_eq!(before["status"], 0, "{before}");

    let config = joined
        .farm
        .agent_config("s3")
        .set("listen", s3.mesh.to_string());
    let mut leave = site.agentd("leave", &config);
    let leaving = thread::spawn(move || run(leave.arg("--leave")).unwrap());
    wait_until(|| {
        timer();
        Progress::when(leaving.is_finished(), || "s3 has not left".to_owned())
    });
    let said = leaving.join().unwrap();
    assert!(
        said.contains(&format!("The usage is saved on {BROKER}\n")),
        "{said}"
    );
    drop(s3);
    wait_for_text(
        || format!("{:?}", run(first().args(["status", "s3"]))),
        "no server is called",
    );
    let assert_totals = |host: &dyn Fn() -> Command, lacking: &[&str]| {
        wait_until(|| {
            let after = report(host(), &[]);
            Progress::when(after["missing"] == json!({}), || after.to_string())
        });
        let after = report(host(), &[]);
        assert_eq!(after["rows"], before["rows"]);
        assert_eq!(
            Vec::from_iter(after["gaps"].as_object().unwrap().keys()),
            lacking
        );
        assert_eq!(after["status"], u8::from(!lacking.is_empty()), "{after}");
    };
    assert_totals(&first, &[]);
    for selection in [&["s3"][..], &["--label", "name=s3"]] {
        let rows = report(first(), selection)["rows"].take();
        assert_eq!(
            rows.as_array()
                .unwrap()
                .iter()
                .map(|row| &row["user"])
                .collect::<Vec<_>>(),
            ["alice", "on-s3"]
        );
    }
    let shown = page(&joined);
    assert!(shown.contains("The usage of s3 is incomplete"), "{shown}");

    // One server gets a new name, and another one a new disk.
    drop((s4, s5));
    let stopped_at = runtime::Clock::system().now().as_secs();
    fs::rename(site.path("s5-state"), site.path("s6-state")).unwrap();
    let _s6 = add_server(&joined, "s6");
    for folder in ["s4", "s4-state"] {
        fs::remove_dir_all(site.path(folder)).unwrap();
    }
    for file in [site.path("agent-s4"), site.session_database("s4")] {
        fs::remove_file(file).unwrap();
    }
    wait_until(|| {
        Progress::when(
            runtime::Clock::system().now().as_secs() > stopped_at,
            String::new,
        )
    });
    let _s4 = add_server(&joined, "s4");
    wait_for_text(|| report(first(), &[])["gaps"].to_string(), "s4");
    assert_totals(&first, &["s4"]);

    let second = operator(&joined, "broker2");
    let _renewal = joined.ca.renew("broker2", "renew");
    wait_for_text(|| report(second(), &[])["gaps"].to_string(), "s3");
    let [from, to] =
        [BROKER, "broker2"].map(|host| site.path(&format!("{host}{}", Archive::DIRECTORY)));
    let mut lines = Vec::new();
    Archive::export(&from, &mut lines).unwrap();
    fs::remove_dir_all(from).unwrap();
    fs::remove_dir_all(&to).unwrap();
    Archive::open(&to)
        .unwrap()
        .import(lines.lines(), stopped_at)
        .unwrap();
    assert_totals(&second, &["s4"]);
}

/// Gives a server a history in which one user has worked for an hour on each day.
fn write_month(joined: &JoinedFarm, node: &str) {
    let state = joined.farm.site.path(&format!("{node}-state"));
    fs::create_dir_all(state.join("usage-history")).unwrap();
    fs::write(state.join("usage"), "{}").unwrap();
    let today = runtime::Clock::system().now().as_secs() / 86_400;
    for day in today - 28..today {
        let start = day * 86_400;
        let period = json!({"session": day.to_string(), "user": format!("on-{node}"), "start": start, "end": start + 3600});
        fs::write(
            state.join(format!("usage-history/{day}")),
            period.to_string(),
        )
        .unwrap();
    }
}

fn add_server(JoinedFarm { ca, farm, .. }: &JoinedFarm, node: &str) -> Server {
    run(&mut ca.join(node, &ca.token(&["--node", node]))).unwrap();
    let identity = farm.site.path(&format!("{node}/etc/x2go/pki/agent"));
    symlink(identity, farm.site.path(&format!("agent-{node}"))).unwrap();
    let config = farm
        .agent_config(node)
        .set("labels", BTreeMap::from([("name", node)]));
    farm.site.start_server(node, &config)
}

/// Gives a host the role operator, and returns its `x2gobrokerctl`.
fn operator(JoinedFarm { ca, farm, .. }: &JoinedFarm, node: &str) -> impl Fn() -> Command + use<> {
    run(&mut ca.join(node, &ca.token(&["--role", "operator", "--node", node]))).unwrap();
    let identity = farm.site.path(&format!("{node}/etc/x2go/pki/operator"));
    let broker = farm.seed.to_string();
    move || {
        let mut ctl = command(binary("x2gobrokerctl").unwrap());
        ctl.arg("--identity")
            .arg(&identity)
            .args(["--broker", &broker]);
        ctl
    }
}

/// Returns the JSON of a report, with its exit status.
fn report(mut ctl: Command, selection: &[&str]) -> Value {
    let output = ctl
        .args(["usage", "--json", "--since", "30"])
        .args(selection)
        .output()
        .unwrap();
    let mut report: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    report["status"] = output.status.code().into();
    report
}

/// Returns the page of a further broker, which has the saved usage of the first host, but no list from the CA.
fn page(JoinedFarm { farm, .. }: &JoinedFarm) -> String {
    let site = &farm.site;
    let identity = site.path(&format!("{BROKER}/etc/x2go/pki/page"));
    symlink(site.issue("broker", "page"), &identity).unwrap();
    let config = site
        .replica("page", &[farm.seed])
        .set("mesh", "identity", identity.display())
        .set("operators", "group", "root")
        .set("operators", "bind", "127.0.0.1:0");
    let (_passwords, config) = site.start_password_server(config).unwrap();
    let mut broker =
        site.start_replica("page", &mut site.daemon(&site.write("page.conf", &config)));
    let address = broker
        .process
        .logged_address("listening for operators", "address")
        .unwrap();
    let cookies = site.path("cookies");
    let curl = |path: &str, options: &[&str]| {
        let mut curl = command("curl");
        curl.args(["-sSf", "-H", "Sec-Fetch-Site: same-origin"])
            .args(options);
        curl.arg("-b").arg(&cookies).arg("-c").arg(&cookies);
        run(curl.arg(format!("http://{address}/{path}"))).unwrap()
    };
    curl("login", &["-d", "user=root&password=any"]);
    curl("usage", &[])
}

fn wait_for_text(read: impl Fn() -> String, text: &str) {
    wait_until(|| {
        let found = read();
        Progress::when(found.contains(text), || found)
    });
}
