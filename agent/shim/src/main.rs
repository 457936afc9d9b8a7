//! The setuid program `x2gobroker-agent`.
//!
//! It works in this order:
//!
//! 1. Reset everything inherited from the caller: descriptors, environment, signals, terminal,
//!    umask and working directory ([`sys`], [`process_state`]).
//! 2. Check that the program's file has the packaged owner and mode ([`shim::installation`]).
//! 3. Parse the request from argv, or from `SSH_ORIGINAL_COMMAND` if there are no operands
//!    ([`shim::request`]). Set the limits of the task; an xpra session keeps those of its unit.
//! 4. Check that the real user is root or the broker's account ([`shim::caller`]).
//! 5. Look up the target account by name and by user ID. Refuse root and system accounts
//!    ([`shim::target`]).
//!    Only for an xpra session that is a login, or to create a home: ask systemd for a login of the target user
//!    ([`login`]).
//! 6. Drop root privileges permanently, and verify that ([`privileges`]). For tasks without a
//!    target user, go back to the caller's own privileges, which may be root's.
//! 7. Do the task as the target user: run a program of x2goserver ([`exec`]), edit a key file
//!    ([`keys`]), kill a session that hangs ([`hung`]), or start an xpra session, connect to one or end it
//!    ([`connect`]).
//!
//! Apart from such a login, the program changes nothing on the system before step 6. The C library calls [`main`]
//! directly, since the runtime of Rust's standard library would open files and set signals
//! before step 1. This also saves a fifth of the memory.

#![no_main]

mod accounts;
mod connect;
mod exec;
mod hung;
mod keys;
mod login;
mod privileges;
mod process_state;
mod sys;

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::Write as _;

use nix::libc;
use shim::answer::{self, KernelFiles, OK};
use shim::error::{IO_ERROR, NO_PERMISSION};
use shim::folder_state::FolderState;
use shim::location::Location;
use shim::request::{KeyFile, Task};
use shim::target::Target;
use shim::{Refusal, Request, authorized_keys, caller};

use exec::Program;
use keys::Missing;
use privileges::Dropped;

/// Entry point, called by the C library without Rust's runtime. Returns the exit code.
///
/// Ignores its arguments: the standard library gets them from the GNU C library.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "the C library looks for this name")]
// SAFETY: no other function of the program has this name, and its type is the one that the C
// library expects.
#[unsafe(no_mangle)]
extern "C" fn main(_count: libc::c_int, _vector: *const *const libc::c_char) -> libc::c_int {
    match run() {
        Ok(()) => 0,
        Err(refusal) => {
            // There is no other way to report the error if this fails.
            let _ = writeln!(std::io::stderr(), "x2gobroker-agent: {}", refusal.text);
            refusal.code.into()
        }
    }
}

fn run() -> Result<(), Refusal> {
    let operands: Vec<OsString> = std::env::args_os().skip(1).collect();
    let ssh_command = std::env::var_os("SSH_ORIGINAL_COMMAND");
    process_state::reset()?;
    let real_user = privileges::real_user();
    let program = process_state::program_file()?;
    shim::installation::check(program, real_user, privileges::effective_user())?;
    let operands: Vec<&OsStr> = operands.iter().map(OsString::as_os_str).collect();
    let request = Request::read(&operands, ssh_command.as_deref())?;
    let starts_xpra = matches!(request, Request::AsUser(_, Task::StartXpra(..)));
    if !starts_xpra {
        process_state::limit()?;
    }
    let agent = accounts::of_agent();
    let broker_user = || accounts::by_name(agent).map(|account| account.user);
    let allowed = caller::authorise(real_user, broker_user).ok_or_else(|| {
        let denied = format!("only root and the account {agent} may run this");
        Refusal::new(NO_PERMISSION, &denied)
    })?;
    match request {
        Request::AsUser(name, task) => {
            let found = accounts::by_name(name.as_str());
            let first_uid = accounts::first_ordinary_uid();
            let target = Target::accept(found, first_uid, accounts::by_uid)
                .ok_or_else(|| Refusal::invalid("no ordinary user of that name"))?;
            match &task {
                Task::StartXpraLogin(display, commands) => {
                    login::start(allowed, &target, *display, commands)?;
                }
                Task::CreateHome => login::without_program(allowed, &target)?,
                _ => {}
            }
            let dropped = privileges::switch_to_target(allowed, &target)?;
            do_task(&dropped, &target, &task)
        }
        Request::Ping => {
            privileges::switch_to_caller(allowed)?;
            print(&[OK])
        }
        Request::AvailableTasks => {
            privileges::switch_to_caller(allowed)?;
            let tasks = answer::available_tasks(Program::ListSessions.is_installed());
            print(&[OK, &tasks])
        }
        Request::CheckFolders(folders) => {
            privileges::switch_to_caller(allowed)?;
            let states = folders.iter().map(|folder| FolderState::of(folder).line());
            print(&[OK, &String::from_iter(states)])
        }
        Request::CheckSound => {
            let dropped = privileges::switch_to_unprivileged_caller(allowed)?;
            exec::output(&dropped, Program::Screen, &["--check-sound"])?;
            print(&[OK])
        }
        Request::CheckLoad => {
            privileges::switch_to_caller(allowed)?;
            let read = |name| fs::read_to_string(name).unwrap_or_default();
            let files = KernelFiles {
                loadavg: &read("/proc/loadavg"),
                meminfo: &read("/proc/meminfo"),
                cpuinfo: &read("/proc/cpuinfo"),
            };
            print(&[OK, &answer::load(files)])
        }
    }
}

/// Does a task as the target user.
fn do_task(dropped: &Dropped, target: &Target, task: &Task) -> Result<(), Refusal> {
    let run = |program, operands: &[&str]| exec::replace(dropped, target, program, operands);
    match task {
        Task::ListSessions => run(Program::ListSessions, &["--all-servers"]),
        Task::ListDesktops => run(Program::ListDesktops, &[]),
        Task::GetServers => run(Program::GetServers, &[]),
        Task::SuspendSession(id) if Program::SuspendAnySession.is_installed() => {
            run(Program::SuspendAnySession, &[id.as_str()])
        }
        Task::SuspendSession(id) => run(Program::SuspendSession, &[id.as_str()]),
        Task::RecordSuspension(id) => run(Program::SuspendAnySession, &[id.as_str(), "record"]),
        Task::TerminateSession(id) => run(Program::TerminateSession, &[id.as_str()]),
        Task::KillSession(id) => {
            hung::kill_session(dropped, id)?;
            print(&[OK])
        }
        Task::CheckCrash(id) => run(Program::Screen, &["--check-crash", id.as_str()]),
        Task::IdleTime(display) => run(
            Program::Screen,
            &["--idle-time", &display.number().to_string()],
        ),
        Task::ListLocales(id) => run(Program::ShowMessage, &[id.as_str(), "", "locales"]),
        Task::CloseMessage(id, text) => {
            run(Program::ShowMessage, &[id.as_str(), text.as_str(), "close"])
        }
        Task::ShowMessage(id, text) => run(Program::ShowMessage, &[id.as_str(), text.as_str()]),
        Task::FindBusyServers => {
            let servers = exec::output(dropped, Program::GetServers, &[])?;
            print(&[OK, &answer::busy_servers(&servers)])
        }
        Task::AddKey(line, file) => {
            let edit = |content: &[u8]| authorized_keys::add(content, line);
            keys::edit(dropped, &location(file, target)?, Missing::Create, edit)?;
            print(&[OK])
        }
        Task::RemoveKey(line, file) => {
            let edit = |content: &[u8]| authorized_keys::remove(content, line);
            keys::edit(dropped, &location(file, target)?, Missing::Leave, edit)?;
            print(&[OK])
        }
        Task::TerminateXpra(display) => {
            connect::terminate(dropped, target, *display)?;
            print(&[OK])
        }
        Task::ListXpra => print(&[OK, &connect::list(dropped, target)?]),
        Task::ConnectXpra(display) => connect::pass_connection(dropped, target, *display),
        Task::StartXpra(display, commands) => exec::start_xpra(dropped, target, *display, commands),
        Task::StartXpraLogin(display, _) => {
            login::wait_for_session(dropped, target, *display)?;
            print(&[OK])
        }
        Task::CheckAccount => run(Program::ShowAge, &["--list", "--", &target.account().name]),
        Task::CheckHome | Task::CreateHome => {
            print(&[OK, FolderState::of_home(&target.account().home).line()])
        }
        Task::CheckFiles => run(Program::CheckFiles, &[]),
        Task::CheckLogin => run(Program::CheckLogin, &[]),
        Task::CheckPgsqlpass => {
            let file = target.account().home.join(".x2go/pgsqlpass");
            print(&[OK, FolderState::of(&file).line()])
        }
        // As x2gobroker 0.0.4.3 does.
        Task::Unknown => Ok(()),
    }
}

fn location(file: &KeyFile, target: &Target) -> Result<Location, Refusal> {
    Location::of(file, target.account())
        .ok_or_else(|| Refusal::invalid("the key file name gives no valid path for this user"))
}

fn print(texts: &[&str]) -> Result<(), Refusal> {
    let mut out = std::io::stdout().lock();
    out.write_all(texts.concat().as_bytes())
        .and_then(|()| out.flush())
        .map_err(Refusal::of_step(IO_ERROR, "can't write the answer"))
}
