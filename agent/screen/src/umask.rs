//! The umask of a desktop. Login files such as /etc/profile set it, so this program has another one.

use std::fs;

use nix::sys::stat::Mode;
use proto::{SessionId, SessionKind};

use super::processes::{
    Process, folder_of_process, has_variable, own_processes, parent_of, status_field,
};

/// Returns the umask of the session's first X client, usually its session manager. The shells above that client may
/// not have read the login files, and the programs below it may have chosen their own umask.
pub(super) fn desktop_umask(session: &SessionId) -> Mode {
    let processes = Vec::from_iter(own_processes());
    let is_launcher = |process: &&Process| {
        let mut arguments = process.arguments();
        arguments.any(|argument| argument.ends_with("x2goruncommand"))
            && arguments.any(|argument| argument == session.as_str())
    };
    let of_launcher = first_umask(&processes, processes.iter().filter(is_launcher).collect());
    // Published applications are not started by the launcher.
    let variable = format!("X2GO_SESSION={session}");
    let is_published = |process: &&Process| {
        session.as_str().contains(SessionKind::PUBLISHED) && has_variable(process.pid, &variable)
    };
    let of_published = || first_umask(&processes, processes.iter().filter(is_published).collect());
    of_launcher.or_else(of_published).unwrap_or(PRIVATE)
}

/// Returns the strictest umask in the first generation of these processes and their descendants that has X clients.
fn first_umask<'a>(processes: &'a [Process], mut generation: Vec<&'a Process>) -> Option<Mode> {
    for _ in 0..MAX_GENERATIONS {
        let clients = generation.iter().filter(|process| is_x_client(process));
        if let Some(strictest) = clients.copied().filter_map(umask_of).reduce(Mode::union) {
            return Some(strictest);
        }
        let is_child = |process: &&Process| {
            let parent = parent_of(process.pid);
            generation.iter().any(|older| Some(older.pid) == parent)
        };
        generation = processes.iter().filter(is_child).collect();
    }
    None
}

fn is_x_client(process: &Process) -> bool {
    let maps = fs::read(folder_of_process(process.pid).join("maps"));
    String::from_utf8_lossy(&maps.unwrap_or_default()).contains("/libxcb.so")
}

fn umask_of(process: &Process) -> Option<Mode> {
    Mode::from_bits(u32::from_str_radix(&status_field(process.pid, "Umask")?, 8).ok()?)
}

/// For a desktop that is still starting.
const PRIVATE: Mode = Mode::S_IRWXG.union(Mode::S_IRWXO);
/// Xsession and its wrappers take up to four.
const MAX_GENERATIONS: usize = 10;
