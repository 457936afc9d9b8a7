//! Kills the processes of an X2Go session that hangs. x2goserver marks such a session as ended, but its
//! processes would keep their memory and their display.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use shim::Refusal;
use shim::request::SessionId;

use crate::privileges::Dropped;
use crate::process_state::failed;

/// Kills the user's processes that x2goserver has started for this session. Their command line names it.
pub(crate) fn kill_session(_: &Dropped, id: &SessionId) -> Result<(), Refusal> {
    let session = format!("X2GO-{}", id.as_str());
    for process in fs::read_dir("/proc").map_err(failed("reading /proc"))? {
        let process = process.map_err(failed("reading /proc"))?;
        let file_name = process.file_name();
        let Some(number) = file_name.to_str().and_then(|name| name.parse().ok()) else {
            // Not a process.
            continue;
        };
        let command_line = read_start(&process.path().join("cmdline"));
        let mut arguments = command_line.split('\0');
        if arguments.any(|argument| argument == session) {
            let display = arguments.find_map(|argument| argument.strip_prefix(':')?.parse().ok());
            if let Some(display) = display {
                free_display(&process.path(), number, display);
            }
            // Fails for processes of other users.
            let _ = kill(Pid::from_raw(number), Signal::SIGKILL);
        }
    }
    Ok(())
}

/// Removes the lock and the socket of a process's display. After a kill they would stay, and the next user's x2goagent
/// could not remove them. The process may have a `/tmp` of its own, which only its user can reach.
fn free_display(process: &Path, number: i32, display: u32) {
    let tmp = process.join("root/tmp");
    let lock = tmp.join(format!(".X{display}-lock"));
    if read_start(&lock).trim().parse() == Ok(number) {
        let _ = fs::remove_file(tmp.join(format!(".X11-unix/X{display}")));
        let _ = fs::remove_file(lock);
    }
}

/// Returns an empty text if the file can't be read, as that of a process that has just ended.
fn read_start(path: &Path) -> String {
    let mut bytes = Vec::new();
    if let Ok(file) = File::open(path) {
        let _ended = file.take(MAX_BYTES).read_to_end(&mut bytes);
    }
    String::from_utf8_lossy_owned(bytes)
}

/// Far longer than the command line of x2goagent. Users can make theirs some megabytes long.
const MAX_BYTES: u64 = 16 * 1024;
