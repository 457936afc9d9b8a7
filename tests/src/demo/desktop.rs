//! The demo with desktops (`cargo xtask demo --desktop`): real X2Go servers, for the user's own browser.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::remove_at_the_end;
use crate::farm::mesh::operate_farm;
use crate::farm::site::{BROKER, LabSite, Setup};
use crate::lab::{CLIENT_HOST, Caller, HostName, Lab, System, password};
use crate::process::Process;
use crate::wait::{Progress, wait_until};

/// Runs until it is stopped. With `once`, it takes the part of the user, and exits.
pub(super) fn main(once: bool) -> ExitCode {
    println!("Starting two brokers and two X2Go servers, each in namespaces of its own …");
    let novnc = format!("{}/novnc", Lab::TOOLS);
    let setup = Setup {
        brokers: 2,
        servers: 2,
        settings: &[
            ("http", "browser-desktops", "yes"),
            ("http", "novnc-directory", &novnc),
            ("operators", "group", "x2gobroker-operators"),
            ("operators", "bind", "127.0.0.1"),
        ],
        // That is the system in which the demo runs, whatever its release.
        system: System::Debian12,
        profiles: PROFILES,
        agent: &|config, _| config.without("xpra_starters"),
        log: "info",
        ..Setup::default()
    };
    let lab = setup.hosts();
    let _cleaner = lab.shared().parent().map(remove_at_the_end);
    // With `once`, nothing outside the lab can reach the pages.
    let password = if once {
        password(USER)
    } else {
        random_password()
    };
    for host in lab.hosts() {
        lab.write(
            host,
            "root",
            "/run/password",
            &format!("{USER}:{password}\n"),
        )
        .unwrap();
        lab.exec(host, "root", &["sh", "-ec", ACCOUNTS]).unwrap();
    }
    println!("The hosts are up. Starting the brokers and the agents …");
    let mut site = LabSite::start(lab, setup);
    wait_until(|| {
        let status = operate_farm(&site.lab, &["status"]);
        let is_ready =
            |line: &&str| line.starts_with('s') && line.split_whitespace().nth(1) == Some("ready");
        Progress::when(status.lines().filter(is_ready).count() == 2, || status)
    });
    if once {
        let checked = check_failover(&mut site).and_then(|()| check_application(&site.lab));
        for line in failures(&site) {
            println!("{line}");
        }
        return runtime::process::finish("demo", checked.map(|()| String::new()));
    }
    let brokers = site.lab.brokers();
    let callers = Vec::from_iter(
        brokers
            .iter()
            .map(|broker| site.lab.caller(*broker).unwrap()),
    );
    let [users, operators] = [8080, 7469].map(|port| forward(port, callers.clone()));
    let logs = site.replica(BROKER).log_path().with_file_name("*");
    let logs = logs.display();
    println!(
        "
   your desktop:       http://{users}/sessions/
   the operator page:  http://{operators}/
   user:               {USER}
   password:           {password}
   logs:               {logs}

Open the desktop, and then press Enter here to kill its broker. Ctrl-C ends the demo, and removes all its data."
    );
    follow_user(&mut site)
}

/// Kills or starts a broker at each line of input, and reports the desktops that fail.
fn follow_user(site: &mut LabSite) -> ! {
    let (entered, lines) = mpsc::channel();
    // Keeps the channel open after the end of the input.
    let _entered = entered.clone();
    thread::spawn(move || {
        for _ in io::stdin().lines().map_while(Result::ok) {
            entered.send(()).unwrap();
        }
        let pid = std::process::id();
        println!("There is no input. The demo runs until you stop it with: kill {pid}");
    });
    let mut killed = None;
    let mut reported = BTreeSet::new();
    loop {
        if lines.recv_timeout(Duration::from_secs(1)).is_ok() {
            killed = kill_or_start(site, killed);
        }
        for line in failures(site) {
            if reported.insert(line.clone()) {
                println!("A desktop did not open. The broker says:\n   {line}");
            }
        }
    }
}

/// Returns the broker that is down afterwards.
fn kill_or_start(site: &mut LabSite, killed: Option<HostName>) -> Option<HostName> {
    if let Some(broker) = killed {
        site.start_replica(broker);
        println!("{broker} is starting. Enter kills the broker of your desktop again.");
        return None;
    }
    let broker = broker_of_desktop(site).unwrap_or(BROKER);
    site.replica(broker).kill().unwrap();
    println!(
        "{broker} was killed. The page reconnects to the other broker by itself. Enter starts {broker} again."
    );
    Some(broker)
}

fn failures(site: &LabSite) -> Vec<String> {
    let logged = |broker| site.logged(broker, &["a browser got no desktop"]);
    site.lab.brokers().into_iter().flat_map(logged).collect()
}

/// Opens a desktop as the page would, kills its broker, and expects the same session at the other one.
fn check_failover(site: &mut LabSite) -> Result<()> {
    let [first, second] = [1, 2].map(HostName::broker);
    let _first_tab = open_desktop(&site.lab, first)?;
    let before = session_ids(&site.lab)?;
    site.replica(first).kill()?;
    println!("   {first} is killed");
    let _second_tab = open_desktop(&site.lab, second)?;
    let after = session_ids(&site.lab)?;
    ensure!(
        after.len() == 1 && after == before,
        "{USER} had the sessions {before:?}, and now has {after:?}"
    );
    println!("   ✓ it is the same session, without a new login");
    Ok(())
}

fn check_application(lab: &Lab) -> Result<()> {
    let _tab = open(lab, HostName::broker(2), "editor")?;
    println!("   ✓ {USER} sees a text editor in another tab");
    Ok(())
}

fn open_desktop(lab: &Lab, broker: HostName) -> Result<Process> {
    let tab = open(lab, broker, "desktop")?;
    println!("   ✓ {USER} sees a MATE desktop through {broker}");
    Ok(tab)
}

fn open(lab: &Lab, broker: HostName, profile: &str) -> Result<Process> {
    let script = include_str!("../../farm/browser_desktop/tab.py");
    let (broker, query) = (broker.to_string(), format!("profile={profile}"));
    let argv = ["python3", "-Sc", script, &broker, USER, &query];
    let mut tab = lab.start(CLIENT_HOST, "root", "tab", &argv)?;
    tab.wait_for_log(&["picture "])?;
    Ok(tab)
}

fn session_ids(lab: &Lab) -> Result<Vec<String>> {
    let mut ids = Vec::new();
    for server in lab.servers() {
        ids.extend(
            lab.sessions(server, USER)?
                .into_iter()
                .map(|session| session.id),
        );
    }
    Ok(ids)
}

/// Returns the broker that has last shown a desktop.
fn broker_of_desktop(site: &LabSite) -> Option<HostName> {
    // Each line starts with its time.
    let last_line = |broker: &HostName| site.logged(*broker, &["a browser shows a desktop"]).pop();
    site.lab
        .brokers()
        .into_iter()
        .filter(|broker| last_line(broker).is_some())
        .max_by_key(last_line)
}

fn random_password() -> String {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")
        .unwrap()
        .read_exact(&mut bytes)
        .unwrap();
    runtime::hex(&bytes)
}

/// Passes connections on the loopback address to the first broker that takes them, as a name with several addresses
/// would. Uses another port if this one is taken.
fn forward(port: u16, brokers: Vec<Caller>) -> SocketAddr {
    let addresses = [port, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let listener = TcpListener::bind(addresses.as_slice()).unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for browser in listener.incoming().flatten() {
            if let Some(broker) = brokers
                .iter()
                .find_map(|broker| broker.connect_locally(port).ok())
            {
                let _or_closed = copy(&browser, &broker).and_then(|()| copy(&broker, &browser));
            }
        }
    });
    address
}

fn copy(from: &TcpStream, to: &TcpStream) -> io::Result<()> {
    let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
    to.set_nodelay(true)?;
    thread::spawn(move || {
        let _any_end = io::copy(&mut from, &mut to);
        to.shutdown(Shutdown::Both)
    });
    Ok(())
}

/// A member of the operators' group.
const USER: &str = "alice";
/// Other users of this machine can reach the pages, so the lab's well-known passwords must go.
const ACCOUNTS: &str = r"
sed -i 's/^\([^:]*\):[^:]*/\1:*/' /etc/shadow
chpasswd </run/password
rm /run/password
echo LANG=C.UTF-8 >/etc/default/locale
install -d -o alice -g alice /home/alice/Desktop";
const PROFILES: &str = "\
[DEFAULT]
host=EACH_SERVER
broker-browser-files=both
broker-browser-kinds=desktop,application,published
[desktop]
name=Desktop
description=A full MATE desktop
command=MATE
[editor]
name=Text editor
description=A single application
command=pluma
[menu]
name=Applications
description=Everything that the server publishes
published=true
";
