//! The sound server of a session. It takes the place of the server that X2Go Client brings along.
//!
//! It runs for as long as the session's settings name it, also while the session is suspended. X2Go Client writes its own
//! server into these settings. Ours then ends, so that programs connect anew.

mod monitor;
mod server;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::host::browser_programs::{SoundSystem, missing_program};
use anyhow::{Context as _, Result, ensure};
use proto::screen::PROGRAM;
use proto::{SessionId, SessionKind};
use tokio::time::{Instant, sleep};

use crate::commands::command;
use crate::login::quote;
use crate::processes::{Process, folder_of_process};
use crate::runtime_dir::RuntimeDir;
use crate::session_id::folder_of;
pub(crate) use monitor::Monitor;
use server::{PIPEWIRE_SOCKET, PULSE_SOCKET, START_PAUSE, SoundServer, listens};

/// The place of a session's sound server.
pub(super) struct Sound {
    session: SessionId,
    /// Exists while the server starts or runs.
    folder: PathBuf,
}

impl Sound {
    pub(super) fn new(runtime_dir: &RuntimeDir, session: &SessionId) -> Self {
        Self {
            session: session.clone(),
            folder: runtime_dir.path_of("sound", session),
        }
    }

    /// Returns None if the desktop is silent.
    pub(super) fn socket(&self) -> Option<PathBuf> {
        (self.folder.exists() && is_named(&self.folder, &self.session))
            .then(|| self.folder.join(PULSE_SOCKET))
    }

    /// Starts or ends the server. A slow start goes on in the background.
    pub(super) async fn provide(&self, is_wanted: bool) {
        let is_wanted = is_wanted && SoundSystem::installed().next().is_some();
        let folder = if is_wanted {
            &self.folder
        } else {
            Path::new("/nonexistent")
        };
        if !is_named(folder, &self.session) {
            let _or_silent = fs::write(
                folder_of(&self.session).join(SOUND_SETTINGS),
                settings_for(folder),
            );
        }
        if !is_wanted || listens(folder) || fs::create_dir_all(folder).is_err() {
            return;
        }
        let mut start = command("setsid");
        start.args(["--fork", PROGRAM, "--serve-sound", self.session.as_str()]);
        let _or_silent = start.current_dir(folder).status().await;
        let until = Instant::now() + START_WAIT;
        while folder.exists() && !listens(folder) && Instant::now() < until {
            sleep(START_PAUSE).await;
        }
    }
}

/// In the session's folder. Programs read it whenever they connect to a sound server.
const SOUND_SETTINGS: &str = ".pulse-client.conf";

/// Runs a session's server in the current folder, unless another process does so. It ends with the session's `agent`.
pub(super) async fn serve(session: &SessionId, agent: Option<Process>) -> Result<()> {
    let folder = std::env::current_dir()?;
    // It is removed at the end.
    ensure!(
        is_named(&folder, session),
        "this is not the session's folder for sound"
    );
    let lock = File::open(&folder)?;
    lock.try_lock()?;
    let serving = async {
        let agent = folder_of_process(agent.context("the session has ended")?.pid);
        let mut server = SoundServer::start(&folder).await?;
        while server.runs() && agent.exists() && is_named(&folder, session) {
            sleep(WATCH_PAUSE).await;
        }
        anyhow::Ok(())
    };
    let served = serving.await;
    fs::remove_dir_all(folder)?;
    served
}

/// Starts a server and ends it. The error contains its log.
pub(super) async fn check() -> Result<()> {
    let folder = RuntimeDir::temporary()?;
    SoundServer::start(folder.path()).await.map(drop)
}

/// Returns the value of `PIPEWIRE_REMOTE` for a session; an empty one if no browser would get PipeWire.
pub(super) fn pipewire_remote(session: &SessionId) -> Result<String> {
    if missing_program().is_some() || SoundSystem::installed().next() != Some(SoundSystem::PipeWire)
    {
        return Ok(String::new());
    }
    let socket = Sound::new(&RuntimeDir::open()?, session)
        .folder
        .join(PIPEWIRE_SOCKET);
    Ok(socket.display().to_string())
}

/// Returns the assignments in bash with which a session's programs find their sound server.
pub(super) fn environment(session: &SessionId, kind: SessionKind) -> String {
    // Also without sound here: X2Go Client can only rewrite the file that this variable names.
    let pulse = format!(
        "PULSE_CLIENTCONFIG=$HOME/.x2go/C-{}/{SOUND_SETTINGS}",
        quote(&[session.as_str()])
    );
    // A desktop gets this from Xsession, which does not run for applications.
    let remote = kind
        .is_rootless()
        .then(|| pipewire_remote(session).ok())
        .flatten();
    match remote.filter(|remote| !remote.is_empty()) {
        Some(remote) => format!(
            "{pulse} PIPEWIRE_REMOTE=${{PIPEWIRE_REMOTE:-{}}}",
            quote(&[&remote])
        ),
        None => pulse,
    }
}

fn is_named(folder: &Path, session: &SessionId) -> bool {
    fs::read_to_string(folder_of(session).join(SOUND_SETTINGS))
        .is_ok_and(|settings| settings == settings_for(folder))
}

fn settings_for(folder: &Path) -> String {
    format!(
        "default-server=unix:{}/{PULSE_SOCKET}\nautospawn=no\n",
        folder.display()
    )
}

/// Enough to know on an idle host whether the server starts. nxproxy connects meanwhile.
const START_WAIT: Duration = Duration::from_millis(500);
const WATCH_PAUSE: Duration = Duration::from_secs(1);
