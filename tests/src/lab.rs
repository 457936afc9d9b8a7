//! A lab: a test farm of hosts in Linux namespaces, with real X2Go software.
//!
//! Each host has its own namespaces (network, mount, PID, UTS, IPC), name, address and accounts.
//! Its file system is the one in which the test runs, or Debian 13, with a private in-memory layer on top. A lab
//! writes only to its temporary folder and sends no packets outside, so several labs can run at the same time
//! with the same addresses.
//!
//! The test process holds a pipe to the first process of each host. When the test ends, even by
//! SIGKILL, the pipe closes, the first process exits, and the kernel ends the rest of the host.
//!
//! `X2GOBROKER_FARM_LOGS=DIR` keeps the logs of a lab in a new folder DIR.

mod accounts;
mod caller;
mod client_release;
pub mod debian;
mod files;
mod host;
mod network;
mod postgres;
mod pyhoca;
mod requirements;
mod root;
mod screen;
mod system;
mod systemd;
mod web_ca;
mod x2goclient;
mod x2goserver;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context as _;

pub use accounts::{
    ACCOUNTS, DIRECTORY_USERS, SERVICE, account_id, farm_user, password, write as write_accounts,
};
pub use caller::{Call, Caller};
pub use client_release::ClientRelease;
pub use host::{CLIENT_HOST, DATABASE_HOST, Entrance, HostName};
pub use pyhoca::Pyhoca;
pub use system::{System, prepared_system, with_swapped_systems};
pub use systemd::Booted;
pub use web_ca::{WebCa, WebCertificate};
pub use x2goclient::{Desktop, Login};

pub use x2goserver::{
    ListedSession, NO_PRIORITY_FOR_STARTS, PAUSE_IDLE_CLEANER, PERL_WITHOUT_CHECKS,
    PRIORITY_FOR_STARTS,
};

use crate::process::{Process, run};
use crate::wait::now;
use host::Host;
use root::LabRoot;

/// The hosts of a lab, in addition to the client host.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Broker hosts: `broker1`, `broker2`, …
    pub brokers: u8,
    /// X2Go servers: `s1`, `s2`, …
    pub servers: u8,
    /// The system of the X2Go servers. All other hosts have Debian 12.
    pub system: System,
}

/// A running lab. Dropping it stops all hosts.
#[derive(Debug)]
pub struct Lab {
    // Declared first: the hosts stop before the namespaces and files that they use are removed.
    hosts: BTreeMap<HostName, Host>,
    root: LabRoot,
    client: Mutex<ClientRelease>,
    n_screens: AtomicU32,
    took: Duration,
}

impl Plan {
    fn host_names(self) -> Vec<HostName> {
        let brokers = (1..=self.brokers).map(HostName::broker);
        let servers = (1..=self.servers).map(HostName::server);
        brokers.chain([CLIENT_HOST]).chain(servers).collect()
    }
}

impl Lab {
    /// Starts the hosts of `plan` and waits until all are ready.
    ///
    /// The folder `programs` is mounted in every host as [`Self::PROGRAMS`].
    pub fn up(plan: Plan, programs: &Path) -> anyhow::Result<Self> {
        Self::up_with_client(plan, System::Debian12, programs)
    }

    /// Like [`Self::up`], with this system on the client host.
    pub fn up_with_client(plan: Plan, client: System, programs: &Path) -> anyhow::Result<Self> {
        Self::build(&plan.host_names(), plan.system, client, programs)
    }

    /// Like [`Self::up`], with an additional host for a PostgreSQL session database that all X2Go
    /// servers share. Only [`ACCOUNTS`] can have sessions, not the farm users.
    pub fn up_with_shared_database(plan: Plan, programs: &Path) -> anyhow::Result<Self> {
        let mut names = plan.host_names();
        names.push(DATABASE_HOST);
        Self::build(&names, plan.system, System::Debian12, programs)
    }

    fn build(
        names: &[HostName],
        servers: System,
        client: System,
        programs: &Path,
    ) -> anyhow::Result<Self> {
        requirements::check()?;
        let begun = now();
        let root = LabRoot::create(names, servers, client)?;
        // The hosts start concurrently.
        let starting: anyhow::Result<Vec<Host>> = names
            .iter()
            .map(|name| Host::start(*name, &root, programs))
            .collect();
        let mut hosts = BTreeMap::new();
        for host in starting? {
            let host = host.wait_until_up(&root, names)?;
            hosts.insert(host.name(), host);
        }
        let mut lab = Self {
            hosts,
            root,
            client: Mutex::default(),
            n_screens: AtomicU32::new(0),
            took: Duration::ZERO,
        };
        lab.use_client(ClientRelease::default())?;
        let servers = names.iter().filter(|name| name.is_server());
        if let Some(first) = servers.clone().next().filter(|_| lab.has_shared_database()) {
            postgres::set_up(&mut lab, *first)?;
        }
        for name in servers {
            x2goserver::set_up(&mut lab, *name).with_context(|| format!("setting up {name}"))?;
        }
        lab.took = begun.elapsed();
        Ok(lab)
    }

    /// The folder with the programs under test, inside the hosts.
    pub const PROGRAMS: &str = "/opt/under-test";
    /// The folder with the programs of this crate, inside the hosts.
    pub const TOOLS: &str = "/opt/tools";
    /// The path of [`Self::shared`] inside the hosts.
    pub const SHARED: &str = "/lab";

    /// Returns the system of a host.
    pub fn system(&self, host: HostName) -> System {
        self.root.system(host)
    }

    /// Returns how long the lab took to start.
    pub fn took(&self) -> Duration {
        self.took
    }

    /// Returns the names of all hosts.
    pub fn hosts(&self) -> Vec<HostName> {
        self.hosts.keys().copied().collect()
    }

    /// Returns a command line that opens a shell in a host.
    pub fn shell_command(&self, host: HostName) -> anyhow::Result<String> {
        Ok(format!(
            "nsenter {} bash",
            self.entrance(host)?.nsenter_options().join(" ")
        ))
    }

    /// Returns the names of the X2Go servers.
    pub fn servers(&self) -> Vec<HostName> {
        self.hosts
            .keys()
            .copied()
            .filter(|name| name.is_server())
            .collect()
    }

    /// Returns the names of the broker hosts.
    pub fn brokers(&self) -> Vec<HostName> {
        self.hosts
            .keys()
            .copied()
            .filter(|name| name.is_broker())
            .collect()
    }

    /// Returns the folder that is mounted in all hosts as [`Self::SHARED`].
    pub fn shared(&self) -> PathBuf {
        self.root.shared()
    }

    /// Creates a command that runs in a host as `user`, with this user's environment.
    pub fn command(&self, host: HostName, user: &str, argv: &[&str]) -> anyhow::Result<Command> {
        self.entrance(host)?.command(user, argv)
    }

    /// Returns the way into a host.
    pub fn entrance(&self, host: HostName) -> anyhow::Result<Entrance> {
        Ok(self.host(host)?.entrance())
    }

    /// Runs a program in a host and returns its standard output. The error contains all output.
    pub fn exec(&self, host: HostName, user: &str, argv: &[&str]) -> anyhow::Result<String> {
        run(&mut self.command(host, user, argv)?).with_context(|| format!("on {host}"))
    }

    /// Starts a program in a host. It runs until the returned value is dropped. The log file is
    /// named after the host and `name`.
    pub fn start(
        &self,
        host: HostName,
        user: &str,
        name: &str,
        argv: &[&str],
    ) -> anyhow::Result<Process> {
        self.start_command(host, name, &mut self.command(host, user, argv)?)
    }

    /// Like [`Self::start`], for a command from [`Self::command`] with further settings, such as
    /// environment variables.
    pub fn start_command(
        &self,
        host: HostName,
        name: &str,
        command: &mut Command,
    ) -> anyhow::Result<Process> {
        // A restarted program gets a new log file.
        let log_names = (1..).map(|run| format!("{host}-{name}.{run}"));
        let mut logs = log_names.map(|log_name| self.root.log(&log_name));
        let log = logs.find(|log| !log.exists()).context("no free log name")?;
        Process::start(&format!("{name} on {host}"), command, &log)?.unwrap_child()
    }

    /// Writes a file in a host, owned by `user`. Creates missing parent folders.
    pub fn write(&self, host: HostName, user: &str, path: &str, text: &str) -> anyhow::Result<()> {
        self.host(host)?.write(user, path, text)
    }

    /// Creates a folder in a host, owned by `user` and not accessible to others.
    pub fn make_folder(&self, host: HostName, user: &str, path: &str) -> anyhow::Result<()> {
        self.host(host)?.make_folder(user, path)
    }

    /// Returns a client on a host. It sends requests to brokers.
    pub fn caller(&self, host: HostName) -> anyhow::Result<Caller> {
        let pid = self.host(host)?.pid();
        Ok(Caller { pid })
    }

    /// Returns a new number for a virtual screen, counted from 1.
    fn next_screen(&self) -> u32 {
        1 + self.n_screens.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the path by which this process can open a file of a host.
    pub fn outside_path(&self, host: HostName, path: &str) -> anyhow::Result<PathBuf> {
        Ok(self.host(host)?.outside_path(path))
    }

    /// Disconnects a host from the network. Its packets are dropped silently.
    pub fn cut_off(&self, host: HostName) -> anyhow::Result<()> {
        network::detach(&self.root, host)
    }

    /// Reconnects a host after [`Self::cut_off`].
    pub fn restore(&self, host: HostName) -> anyhow::Result<()> {
        network::attach(&self.root, host)
    }

    /// Returns the address of a host.
    pub fn address(host: HostName) -> Ipv4Addr {
        network::address(host)
    }

    fn host(&self, name: HostName) -> anyhow::Result<&Host> {
        self.hosts
            .get(&name)
            .with_context(|| format!("there is no host {name} in this lab"))
    }

    fn add_service(&mut self, name: HostName, service: Process) -> anyhow::Result<()> {
        let host = self
            .hosts
            .get_mut(&name)
            .with_context(|| format!("there is no host {name}"))?;
        host.add_service(service);
        Ok(())
    }
}
