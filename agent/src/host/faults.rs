//! Recognises a process that is stuck in its handler for a fatal signal.
//!
//! An X server prints a backtrace there, which waits for ever if the fault has happened inside malloc(3).

use nix::sys::signal::Signal;
use runtime::procfs::{Process, Status};

/// Returns whether a thread of this process is handling a fault. That normally takes milliseconds.
pub fn is_handling_fault(pid: u32) -> bool {
    let threads = Process::new(pid).threads().take(MAX_THREADS);
    threads
        .filter_map(|thread| thread.status())
        .any(|status| shows_fault(&status))
}

/// The kernel blocks a signal while its handler runs. Worker threads block all signals, or nearly all.
fn shows_fault(status: &Status) -> bool {
    let blocked = status
        .field("SigBlk")
        .and_then(|mask| u64::from_str_radix(mask, 16).ok());
    let is_blocked =
        |signal: &Signal| blocked.is_some_and(|mask| mask & (1 << (*signal as u32 - 1)) != 0);
    let n_blocked = FAULTS.into_iter().filter(is_blocked).count();
    // The handler can cause a second fault.
    matches!(n_blocked, 1 | 2) && status.field("CoreDumping") != Some("1")
}

const FAULTS: [Signal; 5] = [
    Signal::SIGABRT,
    Signal::SIGBUS,
    Signal::SIGFPE,
    Signal::SIGILL,
    Signal::SIGSEGV,
];
/// KDrive has a few, and Mesa adds up to 64.
const MAX_THREADS: usize = 128;

#[cfg(test)]
mod tests {
    use super::{Status, is_handling_fault, shows_fault};

    #[test]
    fn only_a_handler_of_a_fault_blocks_its_signal_alone() {
        for (thread, mask, expected) in [
            ("an ordinary one", "0000000000000000", false),
            ("one in the handler of SIGHUP", "0000000000000001", false),
            ("the X server's input thread", "fffffffe7ffbfeff", false),
            ("a worker of Mesa", "fffffffe3ffbfaff", false),
            ("one after SIGSEGV", "0000000000000400", true),
            ("one after abort(3)", "0000000000000020", true),
            (
                "one after both, with the X server's own mask",
                "000000000a392420",
                true,
            ),
            ("one with a mask of another format", "?", false),
        ] {
            let status = format!("Name:\tx2gokdrive\nCoreDumping:\t0\nSigBlk:\t{mask}\n");
            assert_eq!(shows_fault(&Status(status.clone())), expected, "{thread}");
            assert!(!shows_fault(&Status(
                status.replace("Dumping:\t0", "Dumping:\t1")
            )));
        }
        assert!(!is_handling_fault(std::process::id()));
    }
}
