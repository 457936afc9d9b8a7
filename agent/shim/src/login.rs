//! Logins of a user: for an xpra session, or so that PAM creates the home.
//!
//! Only root can open a PAM session, and this program loads no PAM modules. So systemd starts xpra in a
//! transient unit with `User=` and `PAMName=`. There `pam_systemd` creates the session of logind, with
//! `/run/user/UID` and the user's slice.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use shim::Refusal;
use shim::caller::AllowedCaller;
use shim::error::UNAVAILABLE;
use shim::folder_state::FolderState;
use shim::request::{Display, Message};
use shim::target::{self, Target};
use shim::xpra::{LOGIN_PATH, start_arguments};

use crate::exec::Program;
use crate::privileges::Dropped;
use crate::{accounts, connect};

/// Asks systemd to start the session. Returns once its unit runs.
pub(crate) fn start(
    allowed: AllowedCaller,
    target: &Target,
    display: Display,
    commands: &[Message],
) -> Result<(), Refusal> {
    if !Program::Xpra.is_installed() {
        return Err(Refusal::new(UNAVAILABLE, "xpra is not installed"));
    }
    let account = target.account();
    let mut arguments = Vec::from(OPTIONS.map(str::to_owned));
    arguments.push(format!("--setenv=PATH={LOGIN_PATH}"));
    arguments.extend(["--", Program::Xpra.path()].map(str::to_owned));
    // systemd would replace variables.
    let of_xpra = start_arguments(account, display, commands).into_iter();
    arguments.extend(of_xpra.map(|argument| argument.replace('$', "$$")));
    arguments.push("--daemon=no".to_owned());
    run_unit(
        allowed,
        target,
        &unit_name(account.user, display),
        &arguments,
    )
}

/// Opens a session with the PAM service of sshd, and returns once it has ended. So the home is created only if, and
/// exactly as, the user's first login with a password would create it.
pub(crate) fn without_program(allowed: AllowedCaller, target: &Target) -> Result<(), Refusal> {
    let account = target.account();
    if !target::has_login_shell(account) || FolderState::of(&account.home) != FolderState::Missing {
        return Err(Refusal::invalid("the user has a home, or can't log in"));
    }
    let unit = format!("x2gobroker-home-{}.service", account.user);
    run_unit(allowed, target, &unit, &HOME_ARGUMENTS.map(str::to_owned))
}

fn run_unit(
    _: AllowedCaller,
    target: &Target,
    unit: &str,
    arguments: &[String],
) -> Result<(), Refusal> {
    let account = target.account();
    // systemd gets the user ID, because it would take a name of digits for one. It must find this account.
    if accounts::by_uid(account.user)
        .is_none_or(|found| found.group != account.group || found.home != account.home)
    {
        return Err(Refusal::new(
            UNAVAILABLE,
            "another account has the same user ID",
        ));
    }
    #[expect(
        clippy::disallowed_methods,
        reason = "the shim exists to start these few programs"
    )]
    let status = Command::new(SYSTEMD_RUN)
        .args(["--quiet", "--collect"])
        .arg(format!("--unit={unit}"))
        .arg(format!("--uid={}", account.user))
        .args(arguments)
        // Also the real IDs, so that the caller has no control over the process.
        .uid(0)
        .gid(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .map_err(Refusal::of_step(UNAVAILABLE, "can't run systemd-run"))?;
    if !status.success() {
        let text = format!("systemd has refused the session; see journalctl -u {unit}");
        return Err(Refusal::new(UNAVAILABLE, &text));
    }
    Ok(())
}

/// Waits until the session accepts connections. The alarm of this process limits the wait.
pub(crate) fn wait_for_session(
    dropped: &Dropped,
    target: &Target,
    display: Display,
) -> Result<(), Refusal> {
    let unit = unit_name(dropped.user(), display);
    while !connect::is_listening(dropped, target, display) {
        if !Path::new(TRANSIENT_UNITS).join(&unit).exists() {
            // Two commands, because pam_systemd moves xpra out of the unit.
            let text = format!(
                "PAM has refused the login (journalctl -u {unit}), or xpra has ended (journalctl -t x2gobroker-xpra)"
            );
            return Err(Refusal::new(UNAVAILABLE, &text));
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn unit_name(user: u32, display: Display) -> String {
    format!("x2gobroker-xpra-{user}-{}.service", display.number())
}

const SYSTEMD_RUN: &str = "/usr/bin/systemd-run";
/// Has a file for each unit of systemd-run until that has ended, see systemd.unit(5).
const TRANSIENT_UNITS: &str = "/run/systemd/transient";
/// Without `Type=exec`, which would report a refusal of PAM: with it, systemd 252 waits for the end of the session.
/// `OOMPolicy=` is in a drop-in of the package: systemd 239 ignores it there, but would refuse it here.
const OPTIONS: [&str; 6] = [
    // The default is the command line, which can contain secrets of the user.
    "--description=X2Go session broker: an xpra session",
    "--property=PAMName=x2gobroker-xpra",
    "--property=SyslogIdentifier=x2gobroker-xpra",
    // What logind shows, see pam_systemd(8). Without a class, this would be a background job.
    "--setenv=XDG_SESSION_CLASS=user",
    "--setenv=XDG_SESSION_TYPE=x11",
    "--setenv=XDG_SESSION_DESKTOP=xpra",
];
const HOME_ARGUMENTS: [&str; 6] = [
    "--description=X2Go session broker: the first login of a user",
    "--property=Type=oneshot",
    "--property=TimeoutStartSec=20",
    "--property=PAMName=sshd",
    "--",
    "/bin/true",
];
/// xpra needs seconds to start.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
