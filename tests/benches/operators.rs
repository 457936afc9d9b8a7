//! Response times of `x2gobrokerctl` and the operator page with 500 servers and 10,000 sessions.
//!
//! `cargo bench -p tests --bench operators`. A real replica, and one real agent, whose server is drained;
//! the other servers are simulated in this process, and suspend and terminate sessions at once. The time of
//! a command includes its start. With X2GOBROKER_PAGES=FOLDER, the pages are written there.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use pki::Role;
use tests::bench::https::HttpsClient;
use tests::bench::load::Endpoint;
use tests::bench::performance_targets::{PerformanceTargets, headline, machine, mb, median, note};
use tests::bench::simulated_agents::{Server, SimulatedAgents, profile_of_all, request};
use tests::binaries::binary;
use tests::process::{command, run};
use tests::site::{ANY_PORT, BROKER, LoopbackSite};
use tests::wait::now;

const N_SERVERS: usize = 500;
const N_SESSIONS: usize = 10_000;

const COMMANDS: [&str; 14] = [
    "status",
    "sessions",
    "sessions --user user00001",
    "sessions --server srv0001",
    "sessions --idle 2h",
    "explain user20000",
    "events",
    "simulate --without srv0001",
    "simulate --logins 40",
    "drain real-server",
    "undrain real-server",
    "message hello real-server",
    "suspend user00001-51-1795323502_stDXFCE_dp24",
    "terminate user00001-51-1795323502_stDXFCE_dp24",
];

const PAGES: [&str; 6] = [
    "/",
    "/server/srv0001.farm.example",
    "/user?name=user00001",
    "/sessions",
    "/sessions?search=running+user0&sort=-Server&skip=500",
    "/usage",
];

fn main() -> anyhow::Result<ExitCode> {
    headline(format!(
        "{N_SERVERS} servers, {N_SESSIONS} sessions; {}",
        machine()
    ));
    let mut targets = PerformanceTargets::new("operator commands and page");
    let site = LoopbackSite::create();
    let config = site
        .replica(BROKER, &[])
        .in_lan()
        .set("operators", "group", "root")
        .set("operators", "bind", ANY_PORT);
    let (_passwords, config) = site.start_password_server(config)?;
    let servers = Server::many(N_SERVERS, N_SESSIONS / N_SERVERS)?;
    let mut replica = site.https_replica(BROKER, config, &profile_of_all(&servers));
    let mut simulated = SimulatedAgents::start(&site, servers)?;
    simulated.gossip_with(replica.mesh, Role::Broker);
    let config = site.agent("real-server", &[replica.mesh]).in_lan();
    let _server = site.fast_server("real-server", config);
    replica.wait_for_servers(N_SERVERS + 1);
    let endpoint = site.endpoint(&mut replica)?;
    HttpsClient::connect(&endpoint)?.send(&request("selectsession", "user20000"))?;

    for words in COMMANDS {
        let took = median(N_TIMES, || {
            let mut ctl = site.ctl(&[replica.mesh]);
            let begun = now();
            run(ctl.args(words.split(' ')))?;
            Ok(begun.elapsed())
        })?;
        targets.at_most(words, took, TARGET);
    }

    let page = &mut replica.process;
    let page = page.logged_address("listening for operators", "address")?;
    let page = format!("http://{page}");
    let cookies = site.path("cookies");
    let mut log_in = command("curl");
    log_in.args(["-sSf", "-H", "Sec-Fetch-Site: same-origin"]);
    log_in.args(["-d", "user=root&password=any", "-c"]);
    run(log_in.arg(&cookies).arg(format!("{page}/login")))?;
    let folder = std::env::var_os("X2GOBROKER_PAGES").map_or_else(|| site.path(""), Into::into);
    for (number, path) in PAGES.iter().enumerate() {
        let took = median(N_TIMES, || {
            let mut get = command("curl");
            get.arg("-o").arg(folder.join(format!("{number}.html")));
            get.args(["-sSf", "-w", "%{http_code} %{time_total}", "-b"]);
            let answer = run(get.arg(&cookies).arg(format!("{page}{path}")))?;
            let seconds = answer.strip_prefix("200 ").context("not logged in")?;
            Ok(Duration::from_secs_f64(seconds.trim().parse()?))
        })?;
        targets.at_most(&format!("page {path}"), took, TARGET);
    }
    measure_usage(&site, replica.mesh, &endpoint, &mut targets)?;
    Ok(targets.finish())
}

/// A month has 600,000 periods.
fn measure_usage(
    site: &LoopbackSite,
    broker: SocketAddr,
    endpoint: &Endpoint,
    targets: &mut PerformanceTargets,
) -> anyhow::Result<()> {
    // Only a certificate in its usual place saves the usage.
    let identity = site.path("ops/etc/x2go/pki/operator");
    std::fs::create_dir_all(site.path("ops/etc/x2go/pki"))?;
    std::os::unix::fs::symlink(site.issue("operator", "ops"), &identity)?;
    let usage = |option: &str| {
        let mut measured = command("python3");
        measured.args(["-Sc", PEAK_MEMORY]);
        measured
            .arg(binary("x2gobrokerctl")?)
            .arg("--identity")
            .arg(&identity);
        let begun = now();
        measured.args(["--broker", &broker.to_string(), "usage", option]);
        let kb: u64 = run(&mut measured)?.trim().parse()?;
        anyhow::Ok((begun.elapsed(), kb))
    };
    let show =
        |what: &str, (time, kb): (Duration, u64)| note(format!("{what}: {time:.2?}, {}", mb(kb)));
    show("the first save of 400 days", usage("--save")?);
    show("a save with no server due", usage("--save")?);
    let size = run(command("du").arg("-sk").arg(site.path("ops/var/lib")))?;
    let kb = size.split_whitespace().next().context("no size")?.parse()?;
    targets.at_most_mb("disk space of the saved usage", kb, 300);
    let month = median(3, || Ok(usage("--since=29")?.0))?;
    targets.at_most("usage of a month", month, Duration::from_secs(2));
    let ((_, month_kb), (all_days, kb)) = (usage("--since=29")?, usage("--since=399")?);
    targets.at_most_times("usage of 400 days", all_days, month, 14.0);
    note(format!("memory for a month: {}", mb(month_kb)));
    targets.at_most_mb("memory for 400 days", kb, 14 * month_kb / 1024);

    let mut client = HttpsClient::connect(endpoint)?;
    let mut log_in = || {
        median(25, || {
            let begun = now();
            client.send(&request("selectsession", "user20000"))?;
            Ok(begun.elapsed())
        })
    };
    let alone = log_in()?;
    let mut meanwhile = Vec::new();
    thread::scope(|scope| {
        let report = scope.spawn(|| usage("--since=399"));
        while !report.is_finished() {
            meanwhile.push(log_in()?);
        }
        anyhow::Ok(())
    })?;
    meanwhile.sort();
    // The report and the simulated agents take the processors from the broker, so this is no target.
    note(format!(
        "a login: {alone:.1?} alone, {:.1?} during a report",
        meanwhile.get(meanwhile.len() / 2).context("no login")?
    ));
    Ok(())
}

const PEAK_MEMORY: &str = "import resource, subprocess, sys
subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)";

const N_TIMES: usize = 7;
const TARGET: Duration = Duration::from_millis(200);
