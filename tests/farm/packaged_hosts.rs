//! Hosts with a Debian system and a systemd of their own, on which packages are installed.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use tests::binaries;
use tests::lab::{
    Booted, HostName, Lab, PAUSE_IDLE_CLEANER, Plan, System, password, prepared_system,
};
use tests::process::{command, run};
use tests::wait::{Progress, wait_until};

use crate::repository;

pub(crate) const ON_BROKER: &[&str] = &["common", "ca", "daemon"];
pub(crate) const ON_SERVER: &[&str] = &["common", "agent"];
pub(crate) const ON_FURTHER_BROKER: &[&str] = &["common", "daemon"];
pub(crate) const ON_BROWSER_SERVER: &[&str] = &["common", "agent", "browser"];
pub(crate) const ON_SINGLE_HOST: &[&str] = &["common", "ca", "daemon", "agent", "browser"];

/// Starts a lab for hosts with a system of their own.
pub(crate) fn up(brokers: u8, servers: u8) -> Lab {
    up_with_system(brokers, servers, System::Debian12)
}

pub(crate) fn up_with_system(brokers: u8, servers: u8, system: System) -> Lab {
    Lab::up(
        Plan {
            brokers,
            servers,
            system,
        },
        &binaries::folder().unwrap(),
    )
    .unwrap()
}

/// Copies package files to a new folder that all hosts see. Returns its path there.
pub(crate) fn share(lab: &Lab, name: &str, packages: &[PathBuf]) -> String {
    let folder = lab.shared().join(name);
    fs::create_dir(&folder).unwrap();
    run(command("cp").args(packages).arg(folder)).unwrap();
    format!("{}/{name}", Lab::SHARED)
}

/// Returns where the hosts of a lab find a system that has a recipe in `systems`.
pub(crate) fn system(name: &str) -> String {
    prepared_system(name).unwrap();
    format!("{}/{name}", Lab::TOOLS)
}

/// Starts a host with the system in this folder.
pub(crate) fn boot<'a>(lab: &'a Lab, name: HostName, system: &str) -> Booted<'a> {
    // That of the lab uses the same port.
    let _none = lab.exec(name, "root", &["pkill", "sshd"]);
    let host = lab.boot_system(name, system).unwrap();
    shell(&host, ADD_USERS);
    start_installed(&host, "ssh sshd");
    if name.is_server() {
        start_x2goserver(&host);
        shell(&host, PAUSE_IDLE_CLEANER);
    }
    host
}

/// Starts a host that has these packages under test, as [`boot`] and [`install`] do. The packages are in a layer that
/// all tests share, so tests of the installation itself must not use this.
pub(crate) fn boot_installed<'a>(
    lab: &'a Lab,
    name: HostName,
    system_name: &str,
    packages: &[&str],
) -> Booted<'a> {
    let layer = layer(system_name, packages);
    let lock = format!("exec 9<{layer}; flock --shared 9; sleep infinity >/dev/null 2>&1 &");
    lab.exec(name, "root", &["sh", "-ec", &lock]).unwrap();
    let host = boot(lab, name, &format!("{layer}:{}", system(system_name)));
    shell(&host, START_ENABLED_UNITS);
    host
}

/// Builds the layer with these packages, unless it is up to date. Returns where the hosts of a lab find it.
fn layer(system_name: &str, packages: &[&str]) -> String {
    let tools = binaries::own_folder().unwrap();
    let folder = repository::under_test().join("apt");
    let mut build = command("sh");
    build.arg("-e");
    build.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("farm/build-layer.sh"));
    build.arg(prepared_system(system_name).unwrap());
    build.arg(tools.join(format!("layers/{system_name}-{}", packages.join("-"))));
    let layer = run(build.arg(folder).args(packages)).unwrap();
    let below_tools = Path::new(layer.trim()).strip_prefix(tools).unwrap();
    format!("{}/{}", Lab::TOOLS, below_tools.display())
}

/// Starts the service of x2goserver, if it is installed. [`boot`] does not do so on broker hosts, which have it only
/// because all hosts share a system: it needs up to a fifth of a core, also without sessions.
pub(crate) fn start_x2goserver(host: &Booted<'_>) {
    start_installed(host, "x2goserver x2gocleansessions");
}

/// Starts a service by those of its names that the distribution uses.
fn start_installed(host: &Booted<'_>, names: &str) {
    let script = format!(
        "for unit in {names}; do
            if [ -e /lib/systemd/system/$unit.service ]; then systemctl start $unit; fi
        done"
    );
    shell(host, &script);
}

/// Installs the packages in a folder on new hosts, and calls [`form_farm`].
pub(crate) fn set_up(packages: &str, brokers: &[&Booted<'_>], servers: &[&Booted<'_>]) {
    let (first, others) = brokers.split_first().unwrap();
    install(first, packages, ON_BROKER);
    on_all(others, |host| install(host, packages, ON_FURTHER_BROKER));
    on_all(servers, |host| install(host, packages, ON_SERVER));
    form_farm(brokers, servers);
}

/// Makes hosts with our packages a farm, with commands that all versions know. The first broker host also has the CA.
pub(crate) fn form_farm(brokers: &[&Booted<'_>], servers: &[&Booted<'_>]) {
    let (first, others) = brokers.split_first().unwrap();
    let answer = list_sessions(first).unwrap();
    assert!(answer.contains("name=Desktop\n"), "{answer}");
    shell(first, CONFIGURE_BROKER);
    shell(first, "x2gobroker-ca init --farm office");
    shell(first, "systemctl enable --now x2gobroker-ca");
    let join = |role| join_command(first, &format!("--role {role} --any-node --uses 30"));
    shell(first, &join("broker"));
    for host in others {
        shell(host, CONFIGURE_BROKER);
        shell(host, &join("broker"));
    }
    let join = join("agent");
    on_all(servers, |host| drop(shell(host, &join)));
    on_all(brokers, wait_until_placing);
}

/// Does the same on several hosts at once.
pub(crate) fn on_all(hosts: &[&Booted<'_>], act: impl Fn(&Booted<'_>) + Sync) {
    thread::scope(|scope| {
        for host in hosts {
            scope.spawn(|| act(host));
        }
    });
}

/// Waits until a replica sends users to an X2Go server.
pub(crate) fn wait_until_placing(broker: &Booted<'_>) {
    wait_until(|| match request(broker, SELECT_SESSION) {
        Ok(answer) => Progress::when(answer.contains("SERVER:s"), || answer.clone()),
        Err(error) => Progress::NotYet(format!("{error:#}")),
    });
}

/// Waits until an operator on this host sees that a server is ready.
pub(crate) fn wait_until_ready(operator: &Booted<'_>, server: &str) {
    // A broker on the same host has the line "NAME ready, sees ...".
    let status =
        format!("x2gobrokerctl status >status; cat status >&2; grep '^{server} *ready ' status");
    wait_until(|| Progress::retry(operator.exec(&["sh", "-ec", &status])));
}

/// Runs a script until it prints this text. Returns that output.
pub(crate) fn wait_for_text(host: &Booted<'_>, script: &str, expected: &str) -> String {
    wait_until(|| match shell(host, script) {
        printed if printed.contains(expected) => Progress::Ready(printed),
        printed => Progress::NotYet(printed),
    })
}

/// Creates a token. Returns the command for the new host.
pub(crate) fn join_command(ca: &Booted<'_>, options: &str) -> String {
    let printed = shell(ca, &format!("x2gobroker-ca token {options}"));
    let mut lines = printed.lines();
    let command = lines.find(|line| line.contains("x2gobroker-join"));
    command.unwrap().to_owned()
}

/// Installs some of the packages in a folder.
pub(crate) fn install(host: &Booted<'_>, folder: &str, packages: &[&str]) {
    let files = packages
        .iter()
        .map(|package| format!(" {folder}/x2gobroker-{package}_*.deb"));
    shell(
        host,
        &format!("apt-get install --yes{}", String::from_iter(files)),
    );
}

/// Replaces all installed packages of ours with the newer or older ones in a folder.
pub(crate) fn update(host: &Booted<'_>, folder: &str) {
    shell(host, &format!("cd {folder}; {UPDATE}"));
}

/// Lets root log in from one host to another.
pub(crate) fn allow_ssh(from: &Booted<'_>, to: &Booted<'_>) {
    let key = shell(from, CREATE_KEY);
    shell(
        to,
        &format!("mkdir -p /root/.ssh; echo '{key}' >/root/.ssh/authorized_keys"),
    );
}

/// Runs a script as root, and returns its output.
pub(crate) fn shell(host: &Booted<'_>, script: &str) -> String {
    let script = format!("export DEBIAN_FRONTEND=noninteractive; {script}");
    host.exec(&["sh", "-ec", &script]).unwrap()
}

/// Requests the session profiles of alice, as X2Go Client does.
pub(crate) fn list_sessions(host: &Booted<'_>) -> anyhow::Result<String> {
    request(host, "task=listsessions")
}

fn request(host: &Booted<'_>, task: &str) -> anyhow::Result<String> {
    let form = format!("{task}&user=alice&password={}", password("alice"));
    host.exec(&["curl", "-sS", "-d", &form, "http://127.0.0.1:8080/plain/"])
}

/// An installation does so under a running systemd. Test hosts boot only up to `basic.target`.
const START_ENABLED_UNITS: &str = "
    find /etc/systemd/system/*.wants -name 'x2gobroker-*' -printf '%f\n' | xargs --no-run-if-empty systemctl start";

/// dpkg-query also lists other packages that ours replace.
const UPDATE: &str = r#"
    format='${db:Status-Status} ./${Package}_*.deb\n'
    files=$(dpkg-query --show --showformat="$format" 'x2gobroker*' | sed -n 's/^installed //p')
    apt-get install --yes --allow-downgrades $files"#;

const CREATE_KEY: &str = "
    mkdir -p /root/.ssh
    echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config
    ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
    cat /root/.ssh/id_ed25519.pub";

const SELECT_SESSION: &str = "task=selectsession&sid=farm";

/// Sets the address for clients, and the command of the profile.
const CONFIGURE_BROKER: &str = "
    cd /etc/x2go/broker
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    sed -i 's/^command=MATE/command=TERMINAL/' x2gobroker-sessionprofiles.conf";

/// The service lets users log in.
const ADD_USERS: &str = "
    for user in alice bob carol; do
        useradd --create-home --shell /bin/bash $user
        echo $user:pw-$user | chpasswd
    done
    systemctl start systemd-user-sessions";
