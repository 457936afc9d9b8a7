//! Runs programs of x2goserver, xpra, and our own scripts, as the target user.
//!
//! The programs have fixed paths. Their environment holds only the user's name and home, for xpra
//! the folder of its sockets, and a fixed `PATH`, since they call each other by name.

use std::ffi::CString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::process::{Command, Stdio};

use nix::libc::{S_IFMT, S_IFSOCK};
use nix::sys::stat::{Mode, fstat, umask};
use nix::unistd::{dup2_stdin, execve};
use shim::Refusal;
use shim::answer::OK;
use shim::error::{IO_ERROR, UNAVAILABLE};
use shim::request::{Display, Message};
use shim::target::Target;
use shim::xpra::{LOGIN_PATH, folder_without_login, start_arguments};

use crate::privileges::Dropped;

/// A program that this one can run as the target user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    /// x2golistsessions(8)
    ListSessions,
    /// x2golistdesktops(8)
    ListDesktops,
    /// x2gogetservers(8)
    GetServers,
    /// x2gosuspend-session(8), which returns after the session is suspended.
    SuspendSession,
    /// Runs x2gosuspend-session(8), and also reaches a session with a private `/tmp`. It is installed with this
    /// program on X2Go servers.
    SuspendAnySession,
    /// x2goterminate-session(8)
    TerminateSession,
    /// Shows a text in a session. It is installed with this program.
    ShowMessage,
    /// Looks at the user's files. It is installed with this program.
    CheckFiles,
    /// Runs the user's login shell. It is installed with this program.
    CheckLogin,
    /// Asks an X display. It is installed with this program.
    Screen,
    /// chage(1)
    ShowAge,
    /// xpra(1)
    Xpra,
}

impl Program {
    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::ListSessions => "/usr/bin/x2golistsessions",
            Self::ListDesktops => "/usr/bin/x2golistdesktops",
            Self::GetServers => "/usr/bin/x2gogetservers",
            Self::SuspendSession => "/usr/bin/x2gosuspend-session",
            Self::SuspendAnySession => "/usr/lib/x2gobroker/suspend-session",
            Self::TerminateSession => "/usr/bin/x2goterminate-session",
            Self::ShowMessage => "/usr/lib/x2gobroker/show-message",
            Self::CheckFiles => "/usr/lib/x2gobroker/check-files",
            Self::CheckLogin => "/usr/lib/x2gobroker/check-login",
            Self::Screen => "/usr/lib/x2gobroker/x2gobroker-screen",
            Self::ShowAge => "/usr/bin/chage",
            Self::Xpra => shim::xpra::PROGRAM,
        }
    }

    /// Returns whether the program is installed.
    pub(crate) fn is_installed(self) -> bool {
        fs::metadata(self.path())
            .is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
    }
}

/// Prints OK and replaces this process with the program, whose output follows. Returns only if that
/// fails.
///
/// `no_new_privs` is not set: with SQLite, x2goserver accesses its database through its own
/// setgid program, which `no_new_privs` would break. The process has only the privileges that
/// the user gets by a login.
///
/// `HOME` is needed: without it x2gosuspend-session finds no session and still reports success.
pub(crate) fn replace(
    _: &Dropped,
    target: &Target,
    program: Program,
    args: &[&str],
) -> Result<(), Refusal> {
    if !program.is_installed() {
        return Err(failed(io::ErrorKind::NotFound));
    }
    let path = c_string(program.path())?;
    let mut argv = vec![path.clone()];
    for arg in args {
        argv.push(c_string(*arg)?);
    }
    let account = target.account();
    let mut home = b"HOME=".to_vec();
    home.extend_from_slice(account.home.as_os_str().as_bytes());
    let mut environment = vec![
        c_string(home)?,
        c_string(format!("LOGNAME={}", account.name))?,
        c_string(format!("USER={}", account.name))?,
    ];
    if program == Program::Xpra {
        // Programs that the user starts there need the environment of a login.
        environment.push(c_string(format!("PATH={LOGIN_PATH}"))?);
        if let Some(folder) = runtime_folder(account.user) {
            environment.push(c_string(format!("XDG_RUNTIME_DIR={folder}"))?);
        }
    } else {
        environment.push(c_string(format!("PATH={SEARCH_PATH}"))?);
    }
    // The agent passes a socket, on which a window with a message is confirmed.
    let is_socket = fstat(io::stdin()).is_ok_and(|input| input.st_mode & S_IFMT == S_IFSOCK);
    if !(program == Program::ShowMessage && is_socket) {
        let null = File::open("/dev/null").map_err(failed)?;
        dup2_stdin(&null).map_err(failed)?;
    }
    let mut out = io::stdout().lock();
    out.write_all(OK.as_bytes())
        .and_then(|()| out.flush())
        .map_err(Refusal::of_step(IO_ERROR, "can't write the answer"))?;
    match execve(&path, &argv, &environment) {
        Ok(never) => match never {},
        Err(error) => Err(failed(error)),
    }
}

/// Returns the folder for the sockets of xpra sessions, and creates it.
fn runtime_folder(user: u32) -> Option<String> {
    let own = folder_without_login(user);
    // Fails if the folder exists, perhaps because another user has created it.
    let _ = DirBuilder::new().mode(0o700).create(&own);
    fs::symlink_metadata(&own)
        .is_ok_and(|found| found.is_dir() && found.uid() == user && found.mode() & 0o077 == 0)
        .then_some(own)
}

/// Replaces this process with xpra, which continues in the background.
pub(crate) fn start_xpra(
    dropped: &Dropped,
    target: &Target,
    display: Display,
    commands: &[Message],
) -> Result<(), Refusal> {
    // The umask of a login, for the files that the user creates.
    umask(Mode::from_bits_truncate(0o022));
    let account = target.account();
    // xpra 6 also listens there, if the folder exists. The authservice does not see the sockets in /tmp.
    let _ = DirBuilder::new()
        .mode(0o700)
        .create(account.home.join(".xpra"));
    let arguments = start_arguments(account, display, commands);
    let args: Vec<&str> = arguments
        .iter()
        .map(String::as_str)
        .chain(["--daemon=yes"])
        .collect();
    replace(dropped, target, Program::Xpra, &args)
}

/// Runs the program and returns its output.
pub(crate) fn output(_: &Dropped, program: Program, args: &[&str]) -> Result<String, Refusal> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the shim exists to start these few programs"
    )]
    let mut command = Command::new(program.path());
    command.args(args).env_clear().env("PATH", SEARCH_PATH);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().map_err(failed)?;
    let mut bytes = Vec::new();
    if let Some(out) = child.stdout.take() {
        out.take(MAX_OUTPUT_BYTES)
            .read_to_end(&mut bytes)
            .map_err(failed)?;
    }
    let status = child.wait().map_err(failed)?;
    if status.success() {
        Ok(String::from_utf8_lossy_owned(bytes))
    } else {
        Err(failed(io::Error::other(status.to_string())))
    }
}

fn c_string(text: impl Into<Vec<u8>>) -> Result<CString, Refusal> {
    CString::new(text).map_err(failed)
}

fn failed(error: impl Into<io::Error>) -> Refusal {
    Refusal::of_step(UNAVAILABLE, "a program of x2goserver failed")(error)
}

const SEARCH_PATH: &str = "/usr/bin:/bin";

/// Enough for a thousand servers with long names.
const MAX_OUTPUT_BYTES: u64 = 256 * 1024;
