//! Makes faults on a farm of real hosts, and asks `x2gobrokerctl doctor` on another host what is wrong.

mod table;

use std::collections::BTreeMap;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use tests::lab::{Booted, HostName, Lab};
use tests::soak;
use tests::wait::{Progress, now, wait_for};

use crate::packaged_hosts::{
    ON_BROKER, ON_FURTHER_BROKER, ON_SERVER, boot_installed, form_farm, join_command, share, shell,
    up, wait_until_ready,
};
use crate::site::libfaketime;
use table::{B1, B2, FAULTS, Fault, Repair, S1, S2, S3};

/// The hosts of the farm. Their files and services are those of the packages.
type Hosts<'a> = BTreeMap<HostName, Booted<'a>>;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn doctor_names_host_cause_and_remedy_of_each_fault_and_nothing_else() {
    let lab = up(2, 3);
    let hosts = farm(&lab);
    // Each later wait would last until its limit, too.
    assert_eq!(until_healthy(&hosts), "");
    let mut failures = Vec::new();
    for faults in FAULTS {
        for fault in faults {
            println!("{}: {}", fault.on, fault.name);
            run(&hosts[&fault.on], fault.breaks);
        }
        let lines = until_reported(&hosts, faults, &mut failures);
        for (fault, line) in faults.iter().zip(&lines) {
            repair(&hosts, fault, line);
        }
        failures.push(until_healthy(&hosts));
    }
    failures.extend(revoked_server(&hosts));
    failures.push(stopped_socket(&hosts[&S2]));
    failures.push(until_healthy(&hosts));
    failures.push(false_alarms(&hosts));
    failures.retain(|failure| !failure.is_empty());
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

/// Sets up two brokers, of which the first has the CA, and three X2Go servers.
fn farm(lab: &Lab) -> Hosts<'_> {
    share(lab, "clock", &[libfaketime().into()]);
    let boot = |name, packages| (name, boot_installed(lab, name, "ready-12", packages));
    let mut hosts = BTreeMap::from([boot(B1, ON_BROKER), boot(B2, ON_FURTHER_BROKER)]);
    hosts.extend([S1, S2, S3].map(|name| boot(name, ON_SERVER)));
    shell(&hosts[&S3], USE_POSTGRESQL);
    form_farm(
        &[&hosts[&B1], &hosts[&B2]],
        &[&hosts[&S1], &hosts[&S2], &hosts[&S3]],
    );
    shell(
        &hosts[&S3],
        "chown x2gobroker /etc/x2go/x2gobroker-agentd.pgpass",
    );
    let join = join_command(&hosts[&B1], "--role operator --any-node --uses 2");
    for observer in OBSERVERS {
        shell(&hosts[&observer], &join);
    }
    for server in [S1, S2, S3] {
        run(&hosts[&server], NAME_OPERATORS_ON_SERVER);
    }
    for broker in [B1, B2] {
        run(&hosts[&broker], NAME_OPERATORS);
        run(&hosts[&broker], LOG_IN_WITH_KEYS);
    }
    hosts
}

/// Revokes a server, and lets it join again. The other hosts forget it, so only its own `doctor` can name the cause.
/// Returns the failures.
fn revoked_server(hosts: &Hosts<'_>) -> [String; 2] {
    shell(&hosts[&B1], "x2gobroker-ca revoke s1");
    let options = "--role agent --node s1";
    let named = wait_for(PATIENCE, || {
        let found = doctor(&hosts[&S1]);
        let is_named = |line: &str| line.contains("revoked") && line.ends_with(options);
        Progress::when(found.lines().any(is_named), || found.clone())
    });
    let unnamed = named
        .err()
        .map(|error| format!("the revocation is not named: {error}"));
    let alarms = until_healthy(hosts);
    shell(&hosts[&S1], &join_command(&hosts[&B1], options));
    wait_until_ready(&hosts[&B2], "s1");
    [unnamed.unwrap_or_default(), alarms]
}

/// Stops the socket for privileged tasks for a moment. Other hosts see only that the agent stops with it, but
/// `doctor` on the server must name it. Returns the failure.
fn stopped_socket(server: &Booted<'_>) -> String {
    shell(server, "systemctl stop x2gobroker-task.socket");
    let found = doctor(server);
    shell(server, "systemctl start x2gobroker-agentd");
    if found.contains("x2gobroker-task.socket does not run") {
        return String::new();
    }
    format!("the stopped socket is not named: {found}")
}

/// Does all checks many times, while members restart. Returns what they find.
fn false_alarms(hosts: &Hosts<'_>) -> String {
    let begun = now();
    let n_runs = soak::size(100, 1000);
    let found: String = thread::scope(|scope| {
        let runs = [(B2, RUNS_OF_DOCTOR), (S2, RUNS_OF_AGENT)];
        let runs = runs.map(|(host, script)| {
            scope.spawn(move || shell(&hosts[&host], &format!("n_runs={n_runs}{script}")))
        });
        for (host, unit) in [(S1, "agentd"), (B1, "daemon")].into_iter().cycle() {
            if runs.iter().all(ScopedJoinHandle::is_finished) {
                break;
            }
            shell(
                &hosts[&host],
                &format!("systemctl restart x2gobroker-{unit}; {PAUSE}"),
            );
        }
        runs.into_iter().map(|runs| runs.join().unwrap()).collect()
    });
    println!("{n_runs} runs took {:.0?}", begun.elapsed());
    if without_advice_on_spare(&found).trim() == format!("{n_runs} No problems found.") {
        return String::new();
    }
    format!("false alarms: {found}")
}

/// Waits until `doctor` has named each fault on a host that does not have it. Returns the lines, and adds a
/// failure for each missing one.
fn until_reported(
    hosts: &Hosts<'_>,
    faults: &[Fault],
    failures: &mut Vec<String>,
) -> Vec<Option<String>> {
    let begun = now();
    let mut lines = vec![None; faults.len()];
    let reported = wait_for(PATIENCE, || {
        let found = OBSERVERS.map(|observer| (observer, doctor(&hosts[&observer])));
        for (fault, line) in faults.iter().zip(&mut lines) {
            if line.is_none() {
                *line = line_about(fault, &found, begun);
            }
        }
        Progress::when(lines.iter().all(Option::is_some), || {
            found.map(|(_, found)| found).join("\n")
        })
    });
    if let Err(error) = reported {
        for (fault, line) in faults.iter().zip(&lines) {
            if line.is_none() {
                failures.push(format!("not reported: {}: {}", fault.host, fault.name));
            }
        }
        failures.push(error.to_string());
    }
    lines
}

/// Returns the line about a fault in the output of `doctor` on another host.
fn line_about(fault: &Fault, found: &[(HostName, String)], begun: Instant) -> Option<String> {
    let host = fault.host.to_string();
    let lines = found
        .iter()
        .filter(|(observer, _)| *observer != fault.host)
        .flat_map(|(_, found)| found.lines());
    for line in lines {
        let Some((named, text)) = line.split_once(": ") else {
            continue;
        };
        let is_about_host = named.split(", ").any(|name| name == host);
        if is_about_host && fault.words.iter().all(|word| text.contains(word)) {
            println!("after {:.0?}: {line}", begun.elapsed());
            return Some(line.to_owned());
        }
    }
    None
}

/// Repairs a host. Without a `line` that says how, the fault was not reported.
fn repair(hosts: &Hosts<'_>, fault: &Fault, line: &Option<String>) {
    let host = &hosts[&fault.on];
    match fault.repair {
        Repair::Command(command) => run(host, command),
        Repair::Printed(otherwise) => {
            let printed = line.as_ref().and_then(|line| line.split_once("run: "));
            run(host, printed.map_or(otherwise, |(_, command)| command));
        }
    }
}

/// Waits until no host reports a problem. Returns the rest.
fn until_healthy(hosts: &Hosts<'_>) -> String {
    let begun = now();
    let healthy = wait_for(PATIENCE, || {
        let found: Vec<String> = OBSERVERS.map(|host| doctor(&hosts[&host])).into();
        let is_healthy = found.iter().all(|found| found == "No problems found.\n");
        Progress::when(is_healthy, || found.join("\n"))
    });
    println!("healthy after {:.0?}", begun.elapsed());
    healthy.err().map_or(String::new(), |error| {
        format!("not solved by the repairs: {error}")
    })
}

fn doctor(host: &Booted<'_>) -> String {
    without_advice_on_spare(&shell(host, "x2gobrokerctl doctor || :"))
}

/// This farm has two brokers and no spare CA, which is worth a note.
fn without_advice_on_spare(printed: &str) -> String {
    let lines = printed.split_inclusive('\n');
    lines
        .filter(|line| !line.contains("note: no broker has a spare CA"))
        .collect()
}

fn run(host: &Booted<'_>, script: &str) {
    shell(host, &format!("{NAMES}\n{script}"));
}

/// The hosts on which `doctor` runs. Each fault is on another host than one of them.
const OBSERVERS: [HostName; 2] = [B2, S2];

/// Brokers may have different profiles for ten minutes. All other problems are reported earlier.
const PATIENCE: Duration = Duration::from_secs(800);

const RUNS_OF_DOCTOR: &str = "
    for run in $(seq $n_runs); do
        x2gobrokerctl doctor 2>/run/errors || { echo exit status $?; cat /run/errors; }
    done | sort | uniq --count";

const RUNS_OF_AGENT: &str = "
    { x2gobroker-agentd --check --times $n_runs 2>&1 || echo exit status $?; } | sort | uniq --count";

/// Members that restart more often are ignored for a while.
const PAUSE: &str = "sleep 20";

/// For the scripts in the table.
const NAMES: &str = r#"
    settings=/etc/x2go/x2gobroker.conf
    profiles=/etc/x2go/broker/x2gobroker-sessionprofiles.conf
    restart='systemctl --no-block restart'
    # For s2, where operators can drain the other servers.
    log_in_here() {
        x2gobrokerctl drain s1 s3
        curl -sS -d "task=selectsession&sid=farm&user=$1&password=pw-$1" http://broker1:8080/plain/
        x2gobrokerctl undrain s1 s3
    }"#;

const NAME_OPERATORS: &str = "
    groupadd wardens
    printf '\\n[operators]\\ngroup = wardens\\n' >>$settings
    systemctl restart x2gobroker-daemon";

const NAME_OPERATORS_ON_SERVER: &str = r#"
    groupadd wardens
    sed -i '1i operators = "wardens"' /etc/x2go/x2gobroker-agentd.toml
    systemctl restart x2gobroker-agentd"#;

const LOG_IN_WITH_KEYS: &str = "
    sed -i 's/^usebrokerpass=.*/broker-session-autologin=true/' $profiles
    cp $settings $profiles /root
    until curl -sS -d 'task=selectsession&sid=farm&user=alice&password=pw-alice' \\
        http://127.0.0.1:8080/plain/ | grep --quiet 'BEGIN RSA PRIVATE KEY'; do sleep 1; done";

/// The steps of docs/migration.md, with a database on the same host.
const USE_POSTGRESQL: &str = r#"
    systemctl start postgresql
    cd /etc/x2go/x2gosql
    sed -i 's/^backend=.*/backend=postgres/' sql
    echo of-pgadmin >passwords/pgadmin
    runuser -u postgres -- psql -c "ALTER ROLE postgres PASSWORD 'of-pgadmin'"
    x2godbadmin --createdb
    x2godbadmin --adduser alice
    runuser -u postgres -- psql x2go_sessions -c "
        CREATE ROLE x2gobroker LOGIN PASSWORD 'secret' CONNECTION LIMIT 80;
        GRANT SELECT ON sessions TO x2gobroker"
    echo secret >/etc/x2go/x2gobroker-agentd.pgpass
    chmod 600 /etc/x2go/x2gobroker-agentd.pgpass"#;
