//! A host of a lab: its namespaces, file system and processes.

use std::fmt;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use super::root::LabRoot;
use super::{Lab, accounts, files, network};
use crate::binaries;
use crate::process::{Process, command};

/// The name of a host, which includes its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostName(Kind);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Kind {
    Broker(u8),
    Client,
    Database,
    Server(u8),
}

/// The host of the X2Go clients.
pub const CLIENT_HOST: HostName = HostName(Kind::Client);
/// The host of the shared session database, in labs that have one.
pub const DATABASE_HOST: HostName = HostName(Kind::Database);

/// A running or starting host.
#[derive(Debug)]
pub(crate) struct Host {
    name: HostName,
    services: Vec<Process>,
    // Declared last: when the first process exits, the kernel kills the remaining processes.
    first: Process,
}

/// Runs commands on a host, also while its lab is in use elsewhere. It has the ID of the first process.
#[derive(Clone, Copy, Debug)]
pub struct Entrance(u32);

impl HostName {
    /// Returns the name of a broker host, counted from 1.
    pub const fn broker(number: u8) -> Self {
        Self(Kind::Broker(number))
    }

    /// Returns the name of an X2Go server, counted from 1.
    pub const fn server(number: u8) -> Self {
        Self(Kind::Server(number))
    }

    /// Returns whether the host is an X2Go server.
    pub fn is_server(self) -> bool {
        matches!(self.0, Kind::Server(_))
    }

    /// Returns whether the host is for a broker.
    pub fn is_broker(self) -> bool {
        matches!(self.0, Kind::Broker(_))
    }

    /// Returns the last part of the host's address.
    pub fn number(self) -> u8 {
        match self.0 {
            Kind::Broker(number) => 10 + number,
            Kind::Client => 20,
            Kind::Database => 30,
            Kind::Server(number) => 100 + number,
        }
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Kind::Broker(number) => write!(f, "broker{number}"),
            Kind::Client => f.write_str("client"),
            Kind::Database => f.write_str("db"),
            Kind::Server(number) => write!(f, "s{number}"),
        }
    }
}

impl Host {
    /// Starts the first process of a host. It sets up the file system of the host.
    pub(crate) fn start(name: HostName, root: &LabRoot, programs: &Path) -> anyhow::Result<Self> {
        let tools = binaries::own_folder()?;
        let script = format!("{}{KEEP}", build_script(name, root, programs, &tools)?);
        let mut start = command("nsenter");
        // No --fork for nsenter: the child of this process must be the host's first process.
        start.args(["--target", &root.pid().to_string(), "--mount", "unshare"]);
        start.args([
            "--mount",
            "--uts",
            "--ipc",
            "--net",
            "--pid",
            "--fork",
            "--kill-child",
        ]);
        start.args(["bash", "-ec", &script]);
        let log = root.log(&format!("{name}-first"));
        let first = Process::start_tied(&format!("host {name}"), &mut start, &log)?;
        Ok(Self {
            name,
            services: Vec::new(),
            first,
        })
    }

    /// Waits until the first process is ready, and connects the host to the bridge.
    pub(crate) fn wait_until_up(
        mut self,
        root: &LabRoot,
        all: &[HostName],
    ) -> anyhow::Result<Self> {
        self.first = self.first.unwrap_child()?;
        self.first.wait_for_log(&["ready"])?;
        network::connect(root, self.name, self.first.pid(), all)?;
        Ok(self)
    }

    pub(crate) fn name(&self) -> HostName {
        self.name
    }

    /// Returns the ID of the first process.
    pub(crate) fn pid(&self) -> u32 {
        self.first.pid()
    }

    /// Keeps a service running until the host stops.
    pub(crate) fn add_service(&mut self, service: Process) {
        self.services.push(service);
    }

    pub(crate) fn entrance(&self) -> Entrance {
        Entrance(self.first.pid())
    }

    pub(crate) fn write(&self, user: &str, path: &str, text: &str) -> anyhow::Result<()> {
        let id = accounts::find(user)?.id;
        let outside = self.outside_path(path);
        files::write(&outside, text, 0o600, id)?;
        let parent = outside.parent().context("the path has no parent")?;
        chown(parent, Some(id), Some(id))
            .with_context(|| format!("changing the owner of the folder of {path}"))
    }

    pub(crate) fn make_folder(&self, user: &str, path: &str) -> anyhow::Result<()> {
        files::folder(&self.outside_path(path), 0o700, accounts::find(user)?.id)
    }

    pub(crate) fn outside_path(&self, path: &str) -> PathBuf {
        let root = Path::new("/proc")
            .join(self.first.pid().to_string())
            .join("root");
        root.join(path.trim_start_matches('/'))
    }
}

impl Entrance {
    /// Returns the options with which nsenter(1) enters all namespaces of the host.
    pub(crate) fn nsenter_options(self) -> Vec<String> {
        let pid = self.0.to_string();
        let options = [
            "--target", &pid, "--mount", "--uts", "--ipc", "--net", "--pid",
        ];
        options.map(str::to_owned).to_vec()
    }

    /// Creates a command that runs as `user`, with this user's environment.
    pub fn command(self, user: &str, argv: &[&str]) -> anyhow::Result<Command> {
        let account = accounts::find(user)?;
        let (id, home) = (account.id.to_string(), account.home.as_str());
        let mut enter = command("nsenter");
        enter.args(self.nsenter_options());
        enter.args(["setpriv", "--reuid", &id, "--regid", &id, "--init-groups"]);
        enter.args(["env", "-C", home]).args(argv).env_clear();
        enter.envs([
            ("PATH", PATH),
            ("LANG", "C.UTF-8"),
            ("TERM", "dumb"),
            ("HOME", home),
        ]);
        enter.envs([("USER", user), ("LOGNAME", user)]);
        Ok(enter)
    }
}

/// Returns the script that sets up the file system and the name of a host.
fn build_script(
    name: HostName,
    root: &LabRoot,
    programs: &Path,
    tools: &Path,
) -> anyhow::Result<String> {
    let lab = root.folder().display();
    let base = root.system(name).name();
    let system = root.system(name).root()?;
    let system = system.display();
    let memory = format!("{lab}/memory");
    let root = format!("{memory}/{name}/root");
    let mut script = format!(
        "mount --make-rprivate /\n\
         hostname {name}\n\
         mkdir -p {memory}/{name}/upper {memory}/{name}/work {root}\n\
         mount -t overlay overlay -o lowerdir={memory}/{base}:{system},\
         upperdir={memory}/{name}/upper,workdir={memory}/{name}/work {root}\n\
         cd {root}\n\
         # A broker that ran on this machine may have left its state.\n\
         rm -rf var/lib/x2gobroker-*\n\
         find var/lib/x2gobroker -mindepth 1 -delete\n\
         mount -t proc proc proc\n\
         mount --rbind /sys sys\n\
         mount -t tmpfs -o mode=755 dev dev\n\
         mkdir -p dev/pts dev/shm .old\n\
         mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts dev/pts\n\
         mount -t tmpfs -o mode=1777 shm dev/shm\n\
         mount -t tmpfs -o mode=755 run run\n\
         mount -t tmpfs -o mode=1777 tmp tmp\n\
         mkdir run/lock run/sshd\n\
         mkdir -m 1777 tmp/.X11-unix tmp/.ICE-unix\n\
         echo {name} >etc/hostname\n"
    );
    let shared = format!("{lab}/shared");
    let folders = [
        (shared, Lab::SHARED),
        (programs.display().to_string(), Lab::PROGRAMS),
        (tools.display().to_string(), Lab::TOOLS),
    ];
    for (outside, inside) in folders {
        script += &format!("mkdir -p .{inside}; mount --bind '{outside}' .{inside}\n");
    }
    for device in ["null", "zero", "full", "random", "urandom", "tty"] {
        script += &format!("touch dev/{device}; mount --bind /dev/{device} dev/{device}\n");
    }
    for (link, target) in [
        ("ptmx", "pts/ptmx"),
        ("fd", "/proc/self/fd"),
        ("stdin", "/proc/self/fd/0"),
        ("stdout", "/proc/self/fd/1"),
        ("stderr", "/proc/self/fd/2"),
    ] {
        script += &format!("ln -s {target} dev/{link}\n");
    }
    Ok(script)
}

/// Switches to the new root and waits until the input ends. bash reaps orphaned processes.
const KEEP: &str = "\
pivot_root . .old
cd /
umount -l /.old
rmdir /.old
echo ready
while read -r _; do :; done
";

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
