//! A private PipeWire or PulseAudio with one output, which browsers hear.

use std::fs::{self, File};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::host::browser_programs::{PIPEWIRE, PULSEAUDIO, SoundSystem, WIREPLUMBER};
use anyhow::{Result, anyhow, ensure};
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use crate::commands::tethered;

/// Dropping it ends the server.
pub(super) struct SoundServer {
    folder: PathBuf,
    processes: Vec<Child>,
}

impl SoundServer {
    /// Starts the first installed system that works. Only the user may have access to `folder`.
    pub(super) async fn start(folder: &Path) -> Result<Self> {
        let mut failure = anyhow!("no sound server is installed");
        for system in SoundSystem::installed() {
            match Self::start_system(system, folder).await {
                Ok(server) => return Ok(server),
                Err(error) => failure = error,
            }
        }
        let log = fs::read_to_string(folder.join(LOG)).unwrap_or_default();
        Err(anyhow!("{failure:#}\n{log}"))
    }

    pub(super) fn runs(&mut self) -> bool {
        self.processes
            .iter_mut()
            .all(|process| matches!(process.try_wait(), Ok(None)))
    }

    async fn start_system(system: SoundSystem, folder: &Path) -> Result<Self> {
        let mut server = Self {
            folder: folder.to_owned(),
            processes: Vec::new(),
        };
        match system {
            SoundSystem::PulseAudio => server.spawn(PULSEAUDIO, &PULSEAUDIO_OPTIONS)?,
            SoundSystem::PipeWire => {
                for (name, text) in PIPEWIRE_FILES {
                    let path = folder.join(name);
                    fs::create_dir_all(path.parent().unwrap_or(folder))?;
                    fs::write(path, text)?;
                }
                let settings = folder.join("pipewire.conf");
                server.spawn(PIPEWIRE, &["-c", &settings.to_string_lossy()])?;
            }
        }
        let until = Instant::now() + START_TIMEOUT;
        while !listens(folder) {
            ensure!(
                server.runs() && Instant::now() < until,
                "{system:?} does not start"
            );
            sleep(START_PAUSE).await;
        }
        if system == SoundSystem::PipeWire {
            server.spawn(WIREPLUMBER, &[])?;
        }
        Ok(server)
    }

    /// Starts a program that knows nothing of the user's other sound servers, settings and displays.
    fn spawn(&mut self, program: &str, options: &[&str]) -> Result<()> {
        let mut command = tethered(program);
        command.args(options).env_clear();
        for variable in ["HOME", "XDG_RUNTIME_DIR", "PULSE_RUNTIME_PATH"] {
            command.env(variable, &self.folder);
        }
        command.env("DBUS_SESSION_BUS_ADDRESS", "unix:path=/dev/null");
        command.stderr(
            File::options()
                .create(true)
                .append(true)
                .open(self.folder.join(LOG))?,
        );
        self.processes.push(command.spawn()?);
        Ok(())
    }
}

pub(super) fn listens(folder: &Path) -> bool {
    UnixStream::connect(folder.join(PULSE_SOCKET)).is_ok()
}

pub(super) const PULSE_SOCKET: &str = "native";
pub(super) const PIPEWIRE_SOCKET: &str = "pipewire-0";
const LOG: &str = "log";
/// The last two keep WirePlumber 0.4 from looking for devices, for which it needs D-Bus and logind. Later versions do without.
const PIPEWIRE_FILES: [(&str, &str); 3] = [
    ("pipewire.conf", include_str!("pipewire.conf")),
    (".config/wireplumber/bluetooth.lua.d/90-enable-all.lua", ""),
    (
        ".config/wireplumber/main.lua.d/90-enable-all.lua",
        "load_module('metadata') device_defaults.enable()",
    ),
];
const PULSEAUDIO_OPTIONS: [&str; 10] = [
    "-n",
    "--daemonize=no",
    "--use-pid-file=no",
    "--exit-idle-time=-1",
    "--realtime=no",
    "--high-priority=no",
    // Otherwise, a desktop publishes this server on its display, which would override X2Go Client's server later.
    "--disallow-module-loading=yes",
    "--load=module-null-sink sink_name=browser sink_properties=device.description=Browser rate=48000 norewinds=1",
    "--load=module-suspend-on-idle",
    "--load=module-native-protocol-unix",
];
/// A start takes a tenth of a second on an idle server.
const START_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const START_PAUSE: Duration = Duration::from_millis(20);
