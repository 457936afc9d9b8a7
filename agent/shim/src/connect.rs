//! The xpra sessions of a user: lists them, connects the caller with one, or ends one.

use std::collections::BTreeSet;
use std::fs;
use std::io::IoSlice;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::prctl::set_no_new_privs;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::sockopt::{PeerCredentials, SendTimeout};
use nix::sys::socket::{
    self, AddressFamily, ControlMessage, MsgFlags, SockFlag, SockType, UnixAddr, UnixCredentials,
    getsockopt, sendmsg, setsockopt,
};
use nix::sys::time::TimeVal;
use nix::unistd::Pid;
use shim::Refusal;
use shim::error::{IO_ERROR, UNAVAILABLE};
use shim::request::Display;
use shim::target::Target;
use shim::xpra::{listening, sockets};

use crate::privileges::Dropped;
use crate::process_state::failed;

/// Returns the displays of the user's sessions, one in each line.
pub(crate) fn list(dropped: &Dropped, target: &Target) -> Result<String, Refusal> {
    let sockets = own_sockets(dropped, target)?;
    let displays = BTreeSet::from_iter(sockets.iter().map(|(display, _)| display.number()));
    Ok(displays
        .iter()
        .map(|display| format!("{display}\n"))
        .collect())
}

/// Returns whether a session of the user accepts connections.
pub(crate) fn is_listening(dropped: &Dropped, target: &Target, display: Display) -> bool {
    open(dropped, target, display, WhenFull::TryNext).is_ok()
}

/// Passes a connection through the Unix socket that is this program's standard input.
pub(crate) fn pass_connection(
    dropped: &Dropped,
    target: &Target,
    display: Display,
) -> Result<(), Refusal> {
    let (session, _) = open(dropped, target, display, WhenFull::GiveUp)?;
    let files = [session.as_raw_fd()];
    let message = [IoSlice::new(b"+")];
    let control = [ControlMessage::ScmRights(&files)];
    sendmsg::<UnixAddr>(STDIN, &message, &control, MsgFlags::MSG_NOSIGNAL, None)
        .map_err(Refusal::of_step(IO_ERROR, "can't write the answer"))?;
    Ok(())
}

/// Tells the process of a session to end, as a stop of the system would. Kills one that hangs, and ends
/// the programs that it has started. This works with each version of xpra, and with sessions that need a
/// password.
pub(crate) fn terminate(
    dropped: &Dropped,
    target: &Target,
    display: Display,
) -> Result<(), Refusal> {
    let (session, server) = open(dropped, target, display, WhenFull::TryNext)?;
    // Processes outside this PID namespace have the number 0, which would mean this process's group.
    if server.pid() <= 0 {
        return Err(no_session());
    }
    let process = Pid::from_raw(server.pid());
    kill(process, Signal::SIGTERM).map_err(|_gone| no_session())?;
    // The connection ends with the process. Without flags, `poll` waits only for that, and ignores what the
    // session sends.
    let mut end = [PollFd::new(session.as_fd(), PollFlags::empty())];
    let n_ended = poll(&mut end, END_TIMEOUT_MS).map_err(failed("waiting for the end of xpra"))?;
    if n_ended > 0 {
        return Ok(());
    }
    // Its X server is a child with its own process group, and would continue to run. After SIGTERM, it
    // also removes its files in /tmp, so that others can use the display.
    let children =
        fs::read_to_string(format!("/proc/{process}/task/{process}/children")).unwrap_or_default();
    for child in children.split_whitespace() {
        if let Ok(child) = child.parse() {
            // Fails only if the child has already ended.
            let _ = kill(Pid::from_raw(child), Signal::SIGTERM);
        }
    }
    kill(process, Signal::SIGKILL).map_err(|_gone| no_session())
}

/// What to do if a session does not accept a connection at one of its sockets, because too many others wait
/// there. A session can listen on several sockets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WhenFull {
    /// For clients, which must not fill the queues of all sockets of a session that hangs.
    GiveUp,
    /// To end a session, also one that hangs.
    TryNext,
}

/// Connects to a session. Returns the connection, and the process that listens.
fn open(
    dropped: &Dropped,
    target: &Target,
    display: Display,
    when_full: WhenFull,
) -> Result<(OwnedFd, UnixCredentials), Refusal> {
    set_no_new_privs().map_err(failed("no new privileges"))?;
    let mut problem = no_session();
    let sockets = own_sockets(dropped, target)?;
    for (_, path) in sockets.into_iter().filter(|(found, _)| *found == display) {
        match connect(&path) {
            // The process must belong to the user, too: users can give others write access to the folders.
            Ok((session, server)) if server.uid() == dropped.user() => {
                return Ok((session, server));
            }
            Err(Errno::EAGAIN) => {
                problem = unavailable("the xpra session does not respond");
                if when_full == WhenFull::GiveUp {
                    break;
                }
            }
            // No session of the user listens there.
            _ => {}
        }
    }
    Err(problem)
}

fn own_sockets(dropped: &Dropped, target: &Target) -> Result<Vec<(Display, PathBuf)>, Refusal> {
    let all = fs::read(SOCKETS).map_err(failed("reading the list of sockets"))?;
    let all = String::from_utf8_lossy(&all);
    let found = sockets(target.account(), &Vec::from_iter(listening(&all)));
    // Another user can listen at such a path below /tmp, or in another mount namespace.
    let is_own = |path: &Path| fs::metadata(path).is_ok_and(|file| file.uid() == dropped.user());
    let own = found.into_iter().filter(|(_, path)| is_own(path));
    Ok(own
        .map(|(display, path)| (display, path.to_owned()))
        .collect())
}

fn no_session() -> Refusal {
    unavailable("this user has no xpra session with this display")
}

fn unavailable(text: &str) -> Refusal {
    Refusal::new(UNAVAILABLE, text)
}

/// Connects to a socket. Fails with `EAGAIN` if the session accepts no connection for a while.
fn connect(path: &Path) -> nix::Result<(OwnedFd, UnixCredentials)> {
    let flags = SockFlag::SOCK_CLOEXEC;
    let session = socket::socket(AddressFamily::Unix, SockType::Stream, flags, None)?;
    setsockopt(&session, SendTimeout, &TimeVal::new(CONNECT_SECONDS, 0))?;
    socket::connect(session.as_raw_fd(), &UnixAddr::new(path)?)?;
    let server = getsockopt(&session, PeerCredentials)?;
    Ok((session, server))
}

/// Sessions accept connections within milliseconds, unless they hang.
const CONNECT_SECONDS: i64 = 2;
/// Sessions end within a second or two. The agent waits 16 s for this program.
const END_TIMEOUT_MS: u16 = 8000;
const STDIN: RawFd = 0;
/// All Unix sockets, see proc_net(5).
const SOCKETS: &str = "/proc/net/unix";
