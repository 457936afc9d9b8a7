//! The private sound server of a desktop. It takes the place of the server that X2Go Client brings along.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use agent::host::browser_programs::{PIPEWIRE, PULSEAUDIO, SoundSystem, WIREPLUMBER};
use anyhow::{Result, ensure};
use proto::screen::ScreenRequest;
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use super::commands::command;

/// The place of a sound server. Dropping it ends the server.
pub(super) struct Sound {
    folder: PathBuf,
    /// None if this host has no sound server, or one that does not start.
    system: Option<SoundSystem>,
    processes: Vec<Child>,
}

impl Sound {
    /// Only the user may have access to `parent`.
    pub(super) fn new(parent: &Path) -> Self {
        Self {
            folder: parent.join("sound"),
            system: SoundSystem::installed(),
            processes: Vec::new(),
        }
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.folder.join("native")
    }

    pub(super) fn announce(&self, id: &proto::SessionId) {
        let settings = format!(
            "default-server=unix:{}\nautospawn=no\n",
            self.socket().display()
        );
        let _or_silent = fs::write(
            crate::session::folder_of(id).join(crate::session::SOUND_SETTINGS),
            settings,
        );
    }

    pub(super) fn runs(&self) -> bool {
        !self.processes.is_empty() && UnixStream::connect(self.socket()).is_ok()
    }

    /// Starts or ends the server, as the request says. If it does not start, the desktop is silent, and `sound.log` says why.
    pub(super) async fn provide(&mut self, request: &ScreenRequest) {
        if request.has_sound && self.runs() {
            return;
        }
        self.processes.clear();
        if let Some(system) = self.system.filter(|_| request.has_sound)
            && let Err(error) = self.start(system).await
        {
            let _or_unlogged = self.log().and_then(|mut log| writeln!(log, "{error:#}"));
            self.system = None;
            self.processes.clear();
        }
    }

    async fn start(&mut self, system: SoundSystem) -> Result<()> {
        fs::create_dir_all(&self.folder)?;
        match system {
            SoundSystem::PulseAudio => self.spawn(PULSEAUDIO, &PULSEAUDIO_OPTIONS)?,
            SoundSystem::PipeWire => {
                for (name, text) in PIPEWIRE_FILES {
                    let path = self.folder.join(name);
                    fs::create_dir_all(path.parent().unwrap_or(&self.folder))?;
                    fs::write(path, text)?;
                }
                let settings = self.folder.join("pipewire.conf");
                self.spawn(PIPEWIRE, &["-c", &settings.to_string_lossy()])?;
            }
        }
        let until = Instant::now() + START_TIMEOUT;
        while !self.runs() {
            ensure!(Instant::now() < until, "the sound server does not start");
            sleep(START_PAUSE).await;
        }
        if system == SoundSystem::PipeWire {
            self.spawn(WIREPLUMBER, &[])?;
        }
        Ok(())
    }

    fn log(&self) -> io::Result<File> {
        let path = self.folder.with_extension("log");
        File::options().create(true).append(true).open(path)
    }

    /// Starts a program that knows nothing of the user's other sound servers, settings and displays.
    fn spawn(&mut self, program: &str, options: &[&str]) -> Result<()> {
        let mut tether = command("/bin/sh");
        tether.args(["-c", TETHER, "sh", program]).args(options);
        tether.stdin(Stdio::piped()).kill_on_drop(false).env_clear();
        for variable in ["HOME", "XDG_RUNTIME_DIR", "PULSE_RUNTIME_PATH"] {
            tether.env(variable, &self.folder);
        }
        tether.stderr(self.log()?);
        tether.env("DBUS_SESSION_BUS_ADDRESS", "unix:path=/dev/null");
        self.processes.push(tether.spawn()?);
        Ok(())
    }
}

/// Runs a program until standard input ends, as it also does if the owner is killed.
const TETHER: &str = r#""$@" & read -r _; kill $!"#;
/// The last two keep WirePlumber 0.4 from looking for devices, for which it needs D-Bus and logind. Later versions do without.
const PIPEWIRE_FILES: [(&str, &str); 3] = [
    ("pipewire.conf", include_str!("pipewire.conf")),
    (".config/wireplumber/bluetooth.lua.d/90-enable-all.lua", ""),
    (
        ".config/wireplumber/main.lua.d/90-enable-all.lua",
        "load_module('metadata') device_defaults.enable()",
    ),
];
const PULSEAUDIO_OPTIONS: [&str; 9] = [
    "-n",
    "--daemonize=no",
    "--use-pid-file=no",
    "--exit-idle-time=-1",
    "--realtime=no",
    "--high-priority=no",
    // Otherwise, a desktop publishes this server on its display, which would override X2Go Client's server later.
    "--disallow-module-loading=yes",
    "--load=module-null-sink sink_name=browser sink_properties=device.description=Browser rate=48000 norewinds=1",
    "--load=module-native-protocol-unix",
];
/// A start takes a tenth of a second on an idle server.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_PAUSE: Duration = Duration::from_millis(20);
