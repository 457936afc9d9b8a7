//! The X2Go session, started and resumed with the commands that X2Go Client uses.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use proto::screen::{ScreenRequest, ScreenSession};
use proto::{Secret, SessionId};
use tokio::process::{Child, Command};
use x11rb::rust_connection::RustConnection;

use super::commands::{command, run};
use super::vnc_server::{VncServer, last_words, set_layout};

/// A session whose x2goagent waits for nxproxy, or is connected to it.
pub(super) struct Session {
    pub(super) id: SessionId,
    display: u32,
    cookie: Secret,
    agent_pid: u32,
    graphics_port: u32,
    sound_port: u32,
}

impl Session {
    /// Starts x2goagent, or lets a suspended one listen again.
    pub(super) async fn prepare(request: &ScreenRequest) -> Result<Self> {
        match &request.session {
            ScreenSession::Start(program) => Self::start(request, program).await,
            ScreenSession::Resume(record) => Ok(Self {
                graphics_port: resume(request, &record.id).await?,
                id: record.id.clone(),
                display: record.display,
                cookie: record.cookie.clone(),
                agent_pid: record.session_agent_pid,
                sound_port: record.sound_port,
            }),
        }
    }

    async fn start(request: &ScreenRequest, program: &str) -> Result<Self> {
        let mut start = of_client("x2gostartagent", request);
        start.arg(request.size.to_string()).args(LINK);
        start.arg("unix-kde-depth_24").args(KEYBOARD);
        start.args(["D", name_of(program), request.clipboard.mode()]);
        let output = run(start, &[]).await?;
        if output.lines().any(|line| line.starts_with("LIMIT")) {
            bail!("you have as many sessions as this server allows");
        }
        let session = Self::parse(&output).context("x2gostartagent has started no session")?;
        allow_other_displays(&session.id);
        forget_sshd(&session.id);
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

    pub(super) fn connect_x(&self) -> Result<RustConnection> {
        let connected = x11rb::connect(Some(&self.display()));
        Ok(connected
            .context("the session's display can't be opened")?
            .0)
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

    /// Sets the keyboard layout, and starts the programs of a new session. Both need a connected x2goagent.
    pub(super) async fn begin(&self, request: &ScreenRequest) -> Result<()> {
        if let ScreenSession::Start(program) = &request.session {
            let mut start = of_client("setsid", request);
            start.args(["--fork", "x2goruncommand"]);
            start.args([self.display, self.agent_pid].map(|it| it.to_string()));
            start.args([self.id.to_string(), self.sound_port.to_string()]);
            start.args([&program.replace(' ', "X2GO_SPACE_CHAR"), "nosnd", "D"]);
            let started = start.env("DISPLAY", self.display()).status().await;
            started.context("x2goruncommand can't be started")?;
        }
        let mut setxkbmap = command("setxkbmap");
        setxkbmap.env("DISPLAY", self.display());
        set_layout(setxkbmap, &request.keyboard).await
    }

    /// Ends nxproxy, which suspends the session, and records that. x2goserver would need up to two seconds to notice,
    /// and a browser that reconnects must wait for the record.
    ///
    /// x2gosuspend-session won't do: a broker may run it at the same time, and a second signal resumes the session.
    pub(super) async fn suspend(&self, mut proxy: Child) -> Result<()> {
        proxy.kill().await?;
        let mut find = command("x2gopath");
        find.arg("libexec");
        let folder = run(find, &[]).await?;
        let mut record = command(&format!("{folder}/x2gochangestatus"));
        record.args(["S", self.id.as_str()]);
        run(record, &[]).await.map(drop)
    }

    /// Disconnects nxproxy, and lets x2goagent wait for a new one.
    pub(super) async fn suspend_and_resume(&mut self, request: &ScreenRequest) -> Result<()> {
        self.graphics_port = resume(request, &self.id).await?;
        Ok(())
    }
}

/// Returns why nxproxy has ended.
pub(super) fn proxy_error(vnc: &VncServer) -> String {
    last_words(&vnc.folder().join(PROXY_LOG))
}

/// Returns the port on which x2goagent listens. A running session is suspended first.
async fn resume(request: &ScreenRequest, id: &SessionId) -> Result<u32> {
    allow_other_displays(id);
    let mut resume = of_client("x2goresume-session", request);
    resume.args([id.to_string(), request.size.to_string()]);
    resume
        .args(LINK)
        .args(KEYBOARD)
        .arg(request.clipboard.mode());
    let output = run(resume, &[]).await?;
    forget_sshd(id);
    let mut ports = output.lines().filter_map(|it| it.strip_prefix("gr_port="));
    let port = ports.next().and_then(|port| port.parse().ok());
    port.context("x2goresume-session has not resumed the session")
}

/// By default, x2goagent refuses to resume on a display that lists other colour depths, as X servers of different
/// kinds do. It reads this option at each resume, so it also holds when X2Go Client takes the session back.
fn allow_other_displays(id: &SessionId) {
    let path = folder_of(id).join("options");
    let options = fs::read_to_string(&path).unwrap_or_default();
    // At the end, because x2goresume-session fails if the other options move.
    if let Some((list, display)) = options.rsplit_once(':')
        && !list.contains("tolerancechecks=")
    {
        // In place, a full disk would destroy the options. Without the change, similar displays still work.
        let new = path.with_extension("new");
        let written = fs::write(&new, format!("{list},tolerancechecks=risky:{display}"));
        let _unchanged = written.and_then(|()| fs::rename(new, path));
    }
}

/// The next resume kills the sshd process that this file names. To the browser, that would look like a fault of the
/// network, after which it takes the session back.
fn forget_sshd(id: &SessionId) {
    let _not_in_all_versions = fs::remove_file(folder_of(id).join("sshd.pid"));
}

fn folder_of(id: &SessionId) -> PathBuf {
    let home = std::env::home_dir().unwrap_or_default();
    home.join(format!(".x2go/C-{id}"))
}

/// Creates a command for which x2goserver records the browser's address, not the broker's.
fn of_client(program: &str, request: &ScreenRequest) -> Command {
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

#[cfg(test)]
mod tests {
    use super::{Session, name_of};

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
