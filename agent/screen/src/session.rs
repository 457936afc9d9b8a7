//! The X2Go session, started and resumed with the commands that X2Go Client uses.

use std::fs;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use proto::screen::{Clipboard, Keyboard, ScreenRequest};
use proto::{Secret, SessionId, SessionRecord};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};
use x11rb::rust_connection::RustConnection;

use super::commands::{command, internal_command, run};
use super::processes::{Process, own_processes};
use super::vnc_server::{VncServer, last_log_line, set_layout};
use super::x11;
use crate::workarounds::resume::{add_keyboard, allow_other_displays, forget_sshd};

/// A session of the user on this server.
pub(super) struct Session {
    pub(super) id: SessionId,
    display: u32,
    cookie: Secret,
    agent_pid: u32,
    graphics_port: u32,
    sound_port: u32,
}

/// What x2goagent says about its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientState {
    /// It has none, or is closing the connection.
    Suspended,
    /// It has one or waits for one, or does not say.
    InUse,
}

#[derive(Debug, thiserror::Error)]
#[error("the session does not respond")]
pub(super) struct Hangs;

impl Session {
    pub(super) fn from_record(record: &SessionRecord) -> Self {
        Self {
            id: record.id.clone(),
            display: record.display,
            cookie: record.cookie.clone(),
            agent_pid: record.session_agent_pid,
            graphics_port: record.graphics_port,
            sound_port: record.sound_port,
        }
    }

    /// Starts x2goagent, which then waits for nxproxy.
    pub(super) async fn start(request: &ScreenRequest, program: &str) -> Result<Self> {
        let mut start = client_command("x2gostartagent", request);
        start.arg(request.size.to_string()).args(LINK);
        start.arg("unix-kde-depth_24").args(KEYBOARD);
        start.args(["D", name_of(program), request.clipboard.mode()]);
        let output = run(start, &[]).await?;
        if output.lines().any(|line| line.starts_with("LIMIT")) {
            bail!("you have as many sessions as this server allows");
        }
        let session = Self::parse(&output).context("x2gostartagent has started no session")?;
        allow_other_displays(&folder_of(&session.id));
        forget_sshd(&folder_of(&session.id));
        Ok(session)
    }

    /// Parses the output of x2gostartagent.
    fn parse(output: &str) -> Option<Self> {
        let lines: Vec<&str> = output.lines().collect();
        let [.., display, cookie, pid, id, graphics, sound, _files] = lines.as_slice() else {
            return None;
        };
        Some(Self {
            id: SessionId::parse(id).ok()?,
            display: display.parse().ok()?,
            cookie: Secret::new((*cookie).to_owned()),
            agent_pid: pid.parse().ok()?,
            graphics_port: graphics.parse().ok()?,
            sound_port: sound.parse().ok()?,
        })
    }

    /// Returns the name of the session's X display.
    pub(super) fn display(&self) -> String {
        format!(":{}", self.display)
    }

    pub(super) fn start_proxy(&self, vnc: &VncServer) -> Result<Child> {
        let Self {
            display,
            graphics_port: port,
            ..
        } = self;
        let folder = vnc.folder().display();
        let cookie = self.cookie.expose();
        // In a file, because all users can read arguments.
        let options = format!(
            "nx/nx,root={folder},connect=localhost,port={port},cookie={cookie},retry=30:{display}"
        );
        fs::write(vnc.folder().join("options"), options)?;
        let mut proxy = vnc.display.command("nxproxy");
        proxy.args(["-S", &format!("nx/nx,options={folder}/options:{display}")]);
        proxy.stderr(fs::File::create(vnc.folder().join(PROXY_LOG))?);
        proxy.spawn().context("nxproxy can't be started")
    }

    /// Returns false if x2goserver has no record of this session.
    pub(super) async fn is_listed(&self) -> bool {
        let listed = run(command("x2golistsessions"), &[]).await;
        listed.map_or(true, |lines| lines.contains(&format!("|{}|", self.id)))
    }

    /// Ends a session that x2goserver does not know, and frees its display.
    pub(super) async fn discard(self) {
        if let Ok(pid) = i32::try_from(self.agent_pid) {
            let _has_ended = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
        let until = Instant::now() + ANSWER_TIMEOUT;
        while own_sessions().contains(&self.id) && Instant::now() < until {
            sleep(END_PAUSE).await;
        }
        let link = folder_of(&self.id);
        let _or_left = fs::canonicalize(&link).and_then(fs::remove_dir_all);
        let _or_no_link = fs::remove_file(link);
    }

    /// Starts the programs of a new session, which need a connected x2goagent.
    pub(super) async fn run_program(&self, request: &ScreenRequest, program: &str) -> Result<()> {
        let mut start = client_command("setsid", request);
        start.args(["--fork", "x2goruncommand"]);
        start.args([self.display, self.agent_pid].map(|number| number.to_string()));
        start.args([self.id.to_string(), self.sound_port.to_string()]);
        start.args([&program.replace(' ', "X2GO_SPACE_CHAR"), "nosnd", "D"]);
        // Also without sound here: X2Go Client can only rewrite the file that this variable names.
        start.env("PULSE_CLIENTCONFIG", self.sound_settings());
        let started = start.env("DISPLAY", self.display()).status().await;
        started.map(drop).context("x2goruncommand can't be started")
    }

    pub(super) async fn set_layout(&self, keyboard: &Keyboard) -> Result<()> {
        set_layout_of(&self.display(), keyboard).await
    }

    /// Names the sound server for the programs of the session. They read this whenever they connect to one.
    pub(super) fn send_sound_to(&self, socket: &Path) {
        let settings = format!("default-server=unix:{}\nautospawn=no\n", socket.display());
        let _or_silent = fs::write(self.sound_settings(), settings);
    }

    fn sound_settings(&self) -> PathBuf {
        folder_of(&self.id).join(".pulse-client.conf")
    }

    /// Lets x2goagent listen again. A running session is suspended first.
    pub(super) async fn resume(&mut self, request: &ScreenRequest) -> Result<()> {
        allow_other_displays(&folder_of(&self.id));
        self.restore_cookie().await;
        let mut resume = client_command("x2goresume-session", request);
        resume.args([self.id.to_string(), request.size.to_string()]);
        add_keyboard(resume.args(LINK));
        resume.arg(request.clipboard.mode());
        // This command ignores X2GO_CLIENT.
        resume.env("SSH_CLIENT", format!("{} 0 0", request.client));
        let output = run(resume, &[]).await?;
        forget_sshd(&folder_of(&self.id));
        let mut ports = output
            .lines()
            .filter_map(|line| line.strip_prefix("gr_port="));
        let port = ports.next().and_then(|port| port.parse().ok());
        self.graphics_port = port.context("x2goresume-session has not resumed the session")?;
        Ok(())
    }

    /// x2goagent and the desktop's programs need the cookie in the authority file, which the user may have deleted.
    async fn restore_cookie(&self) {
        if x11::stored_cookie(self.display).is_none() {
            let _or_resume_fails =
                x11::store_cookie(command("xauth"), self.display, self.cookie.expose()).await;
        }
    }

    /// Records that the end of nxproxy has suspended the session. x2goserver would need up to two seconds to notice.
    ///
    /// x2gosuspend-session won't do: a broker may run it at the same time, and a second signal resumes the session.
    pub(super) async fn record_suspension(&self) -> Result<()> {
        let mut record = internal_command("x2gochangestatus").await?;
        record.args(["S", self.id.as_str()]);
        run(record, &[]).await.map(drop)
    }

    /// Greets the display, and returns only if it does not answer.
    pub(super) fn wait_until_hung(&self) -> impl Future<Output = Hangs> + use<> {
        let id = self.id.clone();
        let number = self.display;
        async move {
            let mut greeting = std::pin::pin!(async {
                let mut display = x11::open_socket(number).await?;
                // X11.0 without a cookie. A refusal is an answer, too.
                display.write_all(b"l\0\x0b\0\0\0\0\0\0\0\0\0").await?;
                display.read_u8().await
            });
            let mut answer = timeout(ANSWER_TIMEOUT, &mut greeting).await;
            if answer.is_err() && read_state(&id) == "SUSPENDING" {
                answer = timeout(SUSPENDING_TIMEOUT, greeting).await;
            }
            if answer.is_ok() {
                pending::<()>().await;
            }
            Hangs
        }
    }
}

impl ClientState {
    pub(super) fn read(id: &SessionId) -> Self {
        match read_state(id).as_str() {
            "SUSPENDED" | "SUSPENDING" => Self::Suspended,
            _ => Self::InUse,
        }
    }

    /// Waits a moment, in which x2goagent notices a client that has just left.
    pub(super) async fn becomes_suspended(id: &SessionId) -> bool {
        let until = Instant::now() + LEAVING_TIMEOUT;
        while Self::read(id) != Self::Suspended && Instant::now() < until {
            sleep(END_PAUSE).await;
        }
        Self::read(id) == Self::Suspended
    }
}

/// Sets the keyboard layout of a session's display.
pub(super) async fn set_layout_of(display: &str, keyboard: &Keyboard) -> Result<()> {
    let setxkbmap = || {
        let mut setxkbmap = command("setxkbmap");
        setxkbmap.env("DISPLAY", display);
        setxkbmap
    };
    set_layout(setxkbmap, keyboard).await
}

fn read_state(id: &SessionId) -> String {
    let state = fs::read_to_string(folder_of(id).join("state"));
    state.unwrap_or_default().trim().to_owned()
}

/// Returns the sessions for which the user has an x2goagent, except those that show the desktop to others.
pub(super) fn own_sessions() -> Vec<SessionId> {
    let sessions = own_processes().filter_map(|process| session_of(&process));
    sessions
        .filter(|id| !id.as_str().contains("XSHAD"))
        .collect()
}

/// Returns the session of an x2goagent.
fn session_of(process: &Process) -> Option<SessionId> {
    let (_, rest) = process.command_line.split_once("\0-name\0X2GO-")?;
    SessionId::parse(rest.split('\0').next()?).ok()
}

/// Returns the directions that both the profile and the server allow.
pub(super) fn allowed_clipboard(id: &SessionId, profile: Clipboard) -> Clipboard {
    let agent = own_processes().find(|process| session_of(process).as_ref() == Some(id));
    agent.map_or_else(Clipboard::default, |agent| {
        restrict_clipboard(profile, &agent)
    })
}

/// The server's rule in /etc/x2go/x2goagent.options becomes an option of x2goagent. An unknown rule allows nothing.
fn restrict_clipboard(profile: Clipboard, agent: &Process) -> Clipboard {
    let server = Clipboard::parse(agent.option("-clipboard").unwrap_or("both")).unwrap_or_default();
    Clipboard {
        allows_paste: profile.allows_paste && server.allows_paste,
        allows_copy: profile.allows_copy && server.allows_copy,
    }
}

/// Opens the display of a session.
pub(super) fn connect_x(display: &str) -> Result<RustConnection> {
    let number = display.trim_start_matches(':').parse()?;
    x11::connect(number, x11::stored_cookie(number).unwrap_or_default())
        .context("the session's display can't be opened")
}

/// Returns why nxproxy has ended.
pub(super) fn proxy_error(vnc: &VncServer) -> String {
    last_log_line(&vnc.folder().join(PROXY_LOG))
}

pub(super) fn folder_of(id: &SessionId) -> PathBuf {
    let home = std::env::home_dir().unwrap_or_default();
    home.join(format!(".x2go/C-{id}"))
}

/// Creates a command for which x2goserver records the browser's address, not the broker's.
fn client_command(program: &str, request: &ScreenRequest) -> Command {
    let mut command = command(program);
    command.env("X2GO_CLIENT", request.client.to_string());
    command
}

/// Returns the name of a command's program, which becomes part of the session ID.
fn name_of(command: &str) -> &str {
    let program = command.split(' ').next().unwrap_or_default();
    program.rsplit('/').next().unwrap_or_default()
}

/// Both ends are on one host, so compression would only cost time.
const LINK: [&str; 2] = ["lan", "nopack"];
/// Layout, type, and whether x2goagent sets them. This program does that itself.
const KEYBOARD: [&str; 3] = ["us", "auto", "0"];
const PROXY_LOG: &str = "nxproxy.log";
const LEAVING_TIMEOUT: Duration = Duration::from_secs(3);
const END_PAUSE: Duration = Duration::from_millis(100);
/// x2goagent answers within milliseconds, and within seconds if its memory was swapped out.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// The further time for an x2goagent that waits for a client that has vanished.
const SUSPENDING_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::{Clipboard, Pid, Process, Session, name_of, restrict_clipboard};

    #[test]
    fn stricter_clipboard_rule_wins() {
        for (profile, options, expected) in [
            ("both", "-D", "both"),
            ("both", "-clipboard none", "none"),
            ("both", "-clipboard client", "client"),
            ("server", "-clipboard both", "server"),
            ("server", "-clipboard client", "none"),
            ("both", "-clipboard none -clipboard server", "server"),
            ("both", "-clipboard off", "none"),
        ] {
            let agent = Process {
                pid: Pid::this(),
                uid: 0,
                command_line: format!("x2goagent {options} :50 ").replace(' ', "\0"),
            };
            let allowed = restrict_clipboard(Clipboard::parse(profile).unwrap(), &agent);
            assert_eq!(allowed.mode(), expected, "{profile}, {options}");
        }
    }

    #[test]
    fn answer_of_x2gostartagent_is_read_after_other_output() {
        let answer = "50\n9b9c\n189\nann-50-1_stDMATE_dp24\n51214\n51215\n51216\n";
        let session = Session::parse(&format!("a hook prints this\n{answer}")).unwrap();
        assert_eq!(session.id.as_str(), "ann-50-1_stDMATE_dp24");
        assert_eq!((session.display, session.graphics_port), (50, 51214));
        assert!(Session::parse("50\n9b9c\n").is_none());
    }

    #[test]
    fn session_is_named_after_its_program() {
        assert_eq!(name_of("MATE"), "MATE");
        assert_eq!(name_of("/usr/bin/i3 -c /etc/i3/farm"), "i3");
    }
}
