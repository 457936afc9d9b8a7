//! The only unsafe code of this program but the entry point: system calls without a safe wrapper
//! in nix.

#![expect(unsafe_code, reason = "there are no safe functions for these calls")]

use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::{fs, io};

use nix::errno::Errno;
use nix::libc;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::Pid;

/// Closes all descriptors but the first three. Does not use close_range(2), which needs Linux 5.9.
pub(crate) fn close_other_descriptors() -> io::Result<()> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir("/proc/self/fd")? {
        let name = entry?.file_name();
        let number: RawFd = name.to_string_lossy().parse().map_err(io::Error::other)?;
        numbers.push(number);
    }
    for number in numbers.into_iter().filter(|number| *number > 2) {
        // SAFETY: no object in this process owns a descriptor. The one for the list above is closed
        // already. Linux releases a descriptor even if this call reports an error.
        unsafe { libc::close(number) };
    }
    Ok(())
}

/// Resets every signal to its default action.
pub(crate) fn reset_signals() {
    // In the kernel's struct sigaction, all zeros mean default action, no flags and an empty
    // mask. No architecture has a larger struct.
    let default = [0_u64; 8];
    let nothing = std::ptr::null_mut::<u64>();
    for number in 1..=LAST_SIGNAL {
        // SAFETY: the kernel only reads from `default`, no handler is installed, and no other
        // thread runs. signal(3) can't be used, since it rejects two signals that the C library
        // reserves. The errors for KILL and STOP are ignored.
        unsafe {
            libc::syscall(
                libc::SYS_rt_sigaction,
                number,
                default.as_ptr(),
                nothing,
                MASK_BYTES,
            )
        };
    }
}

/// Detaches this process from `terminal`, its controlling terminal.
pub(crate) fn give_up_terminal(terminal: &OwnedFd) -> io::Result<()> {
    // SAFETY: the descriptor is open, and this request takes no argument.
    let result = unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCNOTTY) };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Forks, and returns in the child. The parent waits for the child and exits with its exit code.
/// It stays root, so that the target user can't control it.
pub(crate) fn continue_in_child() -> io::Result<()> {
    // SAFETY: no other thread runs, so the child can't inherit a lock that is held.
    let child = unsafe { libc::fork() };
    match child {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(()),
        child => {
            let code = wait_for_exit(Pid::from_raw(child));
            // SAFETY: ends the process. No buffered output can be lost.
            unsafe { libc::_exit(code) }
        }
    }
}

/// Waits for a child and returns its exit code, or 128 plus the signal number, as a shell does.
fn wait_for_exit(child: Pid) -> libc::c_int {
    loop {
        match waitpid(child, None) {
            Ok(WaitStatus::Exited(_, code)) => return code,
            Ok(WaitStatus::Signaled(_, signal, _)) => return 128 + signal as libc::c_int,
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => return libc::EXIT_FAILURE,
        }
    }
}

/// Clears the environment, so that the C library and name service modules can't read the
/// caller's variables.
pub(crate) fn clear_environment() -> io::Result<()> {
    // SAFETY: no other thread runs, and no pointer into the environment is in use: the variables
    // read so far were copied.
    let result = unsafe { libc::clearenv() };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::other("clearenv(3) failed"))
    }
}

/// The largest signal number on all Linux architectures but MIPS.
const LAST_SIGNAL: libc::c_int = 64;
/// The size of a signal mask, with one bit for each signal.
const MASK_BYTES: usize = 8;
