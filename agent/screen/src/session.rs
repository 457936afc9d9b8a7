//! The X2Go session, started and resumed with the commands that X2Go Client uses.

use std::fs;
use std::future::pending;
use std::path::Path;
use std::time::Duration;

use agent::host::programs;
use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use proto::screen::{Clipboard, ScreenRequest};
use proto::{SessionId, SessionKind, SessionRecord, program_name};
use tokio::time::{Instant, sleep, timeout};

use super::commands::{SYSTEM_PATH, command, internal_command, run};
use super::login::{self, quote};
use super::processes::{Process, is_running, own_processes};
use super::session_id::folder_of;
use super::sound;
use super::supervised_command::{supervised_program, with_supervisor};
use super::x11::Display;
use crate::workarounds::resume::{self, allow_other_displays, forget_sshd};
use crate::workarounds::{QUIET_PERL, WITH_SHORTCUTS, kdrive, spool};

/// A session of the user on this server.
pub(super) struct Session {
    pub(super) id: SessionId,
    /// With an authority file of its own, since login files can move the user's.
    pub(super) display: Display,
    agent_pid: u32,
    pub(super) graphics_port: u32,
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

#[derive(Debug, thiserror::Error)]
#[error("its program is not installed")]
pub(super) struct NotInstalled;

impl Session {
    /// Only the user may have access to `folder`, here and below.
    pub(super) fn from_record(record: &SessionRecord, folder: &Path) -> Result<Self> {
        let display = display_in(folder, record.display, record.cookie.expose());
        Ok(Self {
            id: record.id.clone(),
            display: display.context("the session's record has no cookie")?,
            agent_pid: record.session_agent_pid,
            graphics_port: record.graphics_port,
            sound_port: record.sound_port,
        })
    }

    /// Starts x2goagent, which then waits for nxproxy.
    pub(super) async fn start(
        request: &ScreenRequest,
        program: &str,
        folder: &Path,
    ) -> Result<Self> {
        let kind = request.session.kind();
        let for_kdrive = if kind.is_kdrive() {
            kdrive::QUICK_RESIZES
        } else {
            ""
        };
        // Without X2GO_CLIENT, x2goserver would record the broker's address.
        let line = format!(
            "PATH={SYSTEM_PATH}; {QUIET_PERL} {for_kdrive} X2GOBROKER_HAS_TURN=1 X2GO_CLIENT={} {WITH_SHORTCUTS} x2gostartagent {} {} unix-kde-depth_24 {KEYBOARD} {} {}",
            request.client,
            request.size,
            link_of(kind),
            kind.letter(),
            quote(&[program_name(program), request.clipboard.mode()]),
        );
        let output = login::run("x2gostartagent", &line, folder).await;
        if output
            .as_ref()
            .is_err_and(|error| error.to_string().contains(": LIMIT"))
        {
            bail!("you have as many sessions as this server allows");
        }
        let session =
            Self::parse(&output?, folder).context("x2gostartagent has started no session")?;
        allow_other_displays(&session.id);
        forget_sshd(&folder_of(&session.id));
        spool::create_folder(&folder_of(&session.id));
        Ok(session)
    }

    /// Parses the output of x2gostartagent. Hooks can print before it, and Telekinesis adds two ports.
    fn parse(output: &str, folder: &Path) -> Option<Self> {
        Vec::from_iter(output.lines()).windows(6).find_map(|lines| {
            let [display, cookie, pid, id, graphics, sound] = lines else {
                return None;
            };
            Some(Self {
                id: SessionId::parse(id).ok()?,
                display: display_in(folder, display.parse().ok()?, cookie)?,
                agent_pid: pid.parse().ok()?,
                graphics_port: graphics.parse().ok()?,
                sound_port: sound.parse().ok()?,
            })
        })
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
    pub(super) async fn run_program(
        &self,
        kind: SessionKind,
        program: &str,
        folder: &Path,
    ) -> Result<()> {
        let Self {
            agent_pid,
            sound_port,
            ..
        } = self;
        let display = self.display.number;
        let id = quote(&[self.id.as_str()]);
        let environment = sound::environment(&self.id, kind);
        // x2goruncommand does not care which X server runs.
        let kind = match kind {
            SessionKind::KDrive => SessionKind::Desktop,
            SessionKind::KDriveRootless if program == SessionKind::PUBLISHED => {
                SessionKind::Published
            }
            SessionKind::KDriveRootless => SessionKind::Rootless,
            other => other,
        };
        let (command, check) = match supervised_program(kind, program) {
            Some(program) if kind.is_rootless() => {
                (with_supervisor(&program), print_if_missing(&program))
            }
            Some(program) => (with_supervisor(&program), String::new()),
            None => (programs::desktop_command(program).to_owned(), String::new()),
        };
        let command = quote(&[&command.replace(' ', programs::SPACE)]);
        let line = format!(
            "{environment} DISPLAY=:{display} setsid --fork {WITH_SHORTCUTS} x2goruncommand {display} {agent_pid} {id} {sound_port} {command} nosnd {} &>/dev/null; {check}",
            kind.letter(),
        );
        if login::run("x2goruncommand", &line, folder).await?.trim() == MISSING {
            // So that the next attempt does not resume it.
            let _or_ends_later = timeout(ANSWER_TIMEOUT, self.wait_until_gone()).await;
            bail!(NotInstalled);
        }
        Ok(())
    }

    /// Returns when the X server has a client.
    pub(super) async fn wait_until_running(&self) {
        while read_state(&self.id) != "RUNNING" {
            sleep(START_PAUSE).await;
        }
    }

    /// Lets x2goagent listen again. A running session is suspended first.
    pub(super) async fn resume(&mut self, request: &ScreenRequest, folder: &Path) -> Result<()> {
        allow_other_displays(&self.id);
        // This command ignores X2GO_CLIENT.
        let line = format!(
            "PATH={SYSTEM_PATH}; {}; {QUIET_PERL} SSH_CLIENT='{} 0 0' {WITH_SHORTCUTS} x2goresume-session {} {} {} {} {}",
            resume::WITHOUT_SETXKBMAP,
            request.client,
            quote(&[self.id.as_str()]),
            request.size,
            link_of(request.session.kind()),
            resume::KEYBOARD,
            request.clipboard.mode(),
        );
        let output = login::run("x2goresume-session", &line, folder).await?;
        forget_sshd(&folder_of(&self.id));
        spool::create_folder(&folder_of(&self.id));
        let mut ports = output
            .lines()
            .filter_map(|line| line.strip_prefix("gr_port="));
        let port = ports.next().and_then(|port| port.parse().ok());
        self.graphics_port = port.context("x2goresume-session has not resumed the session")?;
        Ok(())
    }

    /// Records that the end of nxproxy has suspended the session. x2goserver would need up to two seconds to notice.
    ///
    /// x2gosuspend-session won't do: a broker may run it at the same time, and a second signal resumes the session.
    pub(super) async fn record_suspension(&self) -> Result<()> {
        let mut record = internal_command("x2gochangestatus").await?;
        record.args(["S", self.id.as_str()]);
        run(record, &[]).await.map(drop)
    }

    /// Returns when x2goagent no longer runs.
    pub(super) fn wait_until_gone(&self) -> impl Future<Output = ()> + use<> {
        let pid = self.agent_pid;
        async move {
            while is_running(pid) {
                sleep(END_PAUSE).await;
            }
        }
    }

    /// Greets the display, and returns only if it does not answer.
    pub(super) fn wait_until_hung(&self) -> impl Future<Output = Hangs> + use<> {
        let id = self.id.clone();
        let number = self.display.number;
        async move {
            let greeting = agent::host::display::greet(number);
            if is_answered(greeting, || read_state(&id) == "SUSPENDING").await {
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

/// The time for an answer counts from the end of a suspension, during which x2goagent answers nobody.
async fn is_answered(greeting: impl Future, is_suspending: impl Fn() -> bool) -> bool {
    let mut greeting = std::pin::pin!(greeting);
    let begun = Instant::now();
    let mut free_since = begun;
    while free_since.elapsed() < ANSWER_TIMEOUT {
        if timeout(END_PAUSE, &mut greeting).await.is_ok() {
            return true;
        }
        if is_suspending() {
            free_since = Instant::now().min(begun + SUSPENDING_TIMEOUT);
        }
    }
    false
}

/// Returns a line of bash that looks for the program of a command. Only a login shell knows the user's search path.
fn print_if_missing(command: &str) -> String {
    let program = command.split_whitespace().next().unwrap_or_default();
    // x2goruncommand expands patterns, too.
    format!(
        "_program={}; type -P -- $_program >/dev/null || echo {MISSING}",
        quote(&[program])
    )
}

fn display_in(folder: &Path, number: u32, cookie: &str) -> Option<Display> {
    Display::new(number, cookie, folder.join("session-xauth"))
}

/// Returns the state that x2goagent has last recorded; empty if the session has no folder.
pub(super) fn read_state(id: &SessionId) -> String {
    let state = fs::read_to_string(folder_of(id).join("state"));
    state.unwrap_or_default().trim().to_owned()
}

/// Returns whether x2goagent is about to exit. Its processes outlive the session's record by seconds.
pub(super) fn is_ending(id: &SessionId) -> bool {
    matches!(read_state(id).as_str(), "TERMINATING" | "TERMINATED")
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

/// Returns the x2goagent of a session.
pub(super) fn agent_of(id: &SessionId) -> Option<Process> {
    own_processes().find(|process| session_of(process).as_ref() == Some(id))
}

/// Returns the directions that both the profile and the server allow.
pub(super) fn allowed_clipboard(id: &SessionId, profile: Clipboard) -> Clipboard {
    agent_of(id).map_or_else(Clipboard::default, |agent| {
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

/// Returns the link type and the compression. Both ends are on one host, so compression only costs time.
fn link_of(kind: SessionKind) -> &'static str {
    if kind.is_kdrive() {
        // KDrive always compresses. Losses would add to those of VNC.
        "lan 16m-png-9"
    } else {
        // A resume needs `workarounds::defer` with this.
        "lan nopack"
    }
}

const MISSING: &str = "missing";
/// Layout, type, and whether x2goagent sets them. This program does that itself.
const KEYBOARD: &str = "us auto 0";
const LEAVING_TIMEOUT: Duration = Duration::from_secs(3);
const START_PAUSE: Duration = Duration::from_millis(20);
const END_PAUSE: Duration = Duration::from_millis(100);
/// x2goagent answers within milliseconds, and within seconds if its memory was swapped out.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// The further time for an x2goagent that waits for a client that has vanished.
const SUSPENDING_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::{
        Clipboard, Duration, Instant, Pid, Process, Session, is_answered, restrict_clipboard, sleep,
    };

    #[tokio::test(start_paused = true)]
    async fn session_that_has_just_finished_its_suspension_does_not_hang() {
        for (suspending, answer, expected) in [
            (0, 14, true),
            (0, 16, false),
            (14, 17, true),
            (29, 32, true),
            (14, 30, false),
            (99, 46, false),
        ] {
            let [suspending, answer] = [suspending, answer].map(Duration::from_secs);
            let begun = Instant::now();
            let found = is_answered(sleep(answer), || begun.elapsed() < suspending).await;
            assert_eq!(found, expected, "{suspending:?} {answer:?}");
        }
    }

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
                command_line: format!("x2goagent {options} :50 ").replace(' ', "\0"),
            };
            let allowed = restrict_clipboard(Clipboard::parse(profile).unwrap(), &agent);
            assert_eq!(allowed.mode(), expected, "{profile}, {options}");
        }
    }

    #[test]
    fn answer_of_x2gostartagent_is_read_between_other_output() {
        let answer = "50\n9b9c\n189\nann-50-1_stDMATE_dp24\n51214\n51215\n51216\n";
        let session = Session::parse(
            &format!("a hook prints this\n{answer}51217\n51218\n"),
            "/".as_ref(),
        )
        .unwrap();
        assert_eq!(session.id.as_str(), "ann-50-1_stDMATE_dp24");
        assert_eq!((session.display.number, session.graphics_port), (50, 51214));
        assert!(Session::parse("50\n9b9c\n", "/".as_ref()).is_none());
    }
}
