//! Start of an xpra session as a login of its user.
//!
//! Only root can open a PAM session, and this program loads no PAM modules. So systemd starts xpra in a
//! transient unit with `User=` and `PAMName=`. There `pam_systemd` creates the session of logind, with
//! `/run/user/UID` and the user's slice. The login ends with xpra.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use shim::Refusal;
use shim::caller::AllowedCaller;
use shim::error::UNAVAILABLE;
use shim::request::{Display, Message};
use shim::target::Target;
use shim::xpra::{LOGIN_PATH, login_unit, start_arguments};

use crate::connect;
use crate::exec::Program;
use crate::privileges::Dropped;

/// Asks systemd to start the session. Returns once its unit runs.
pub(crate) fn start(
    _: AllowedCaller,
    target: &Target,
    display: Display,
    commands: &[Message],
) -> Result<(), Refusal> {
    if !Program::Xpra.is_installed() {
        return Err(Refusal::new(UNAVAILABLE, "xpra is not installed"));
    }
    let account = target.account();
    let unit = login_unit(account.user, display);
    // systemd would replace variables.
    let arguments = start_arguments(account, display, commands)
        .into_iter()
        .map(|argument| argument.replace('$', "$$"));
    #[expect(
        clippy::disallowed_methods,
        reason = "the shim exists to start these few programs"
    )]
    let status = Command::new(SYSTEMD_RUN)
        .args(OPTIONS)
        .arg(format!("--unit={unit}"))
        // Not the name: systemd would take one of digits for an ID.
        .arg(format!("--uid={}", account.user))
        .arg(format!("--setenv=PATH={LOGIN_PATH}"))
        // For hosts without pam_systemd, which replaces the variable.
        .arg(format!("--property=RuntimeDirectory={unit}"))
        .arg(format!("--setenv=XDG_RUNTIME_DIR=/run/{unit}"))
        .args(["--", Program::Xpra.path()])
        .args(arguments)
        .arg("--daemon=no")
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
    let unit = login_unit(dropped.user(), display);
    while !connect::is_listening(dropped, target, display) {
        // systemd removes this folder at the end of the unit.
        if !Path::new("/run").join(&unit).exists() {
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

const SYSTEMD_RUN: &str = "/usr/bin/systemd-run";
const OPTIONS: [&str; 10] = [
    "--quiet",
    "--collect",
    // So that the folder of the unit exists when systemd-run ends. With Type=exec and PAMName=, systemd 252 waits
    // for the end of the session.
    "--property=ExecStartPre=+/bin/true",
    // The default is the command line, which can contain secrets of the user.
    "--description=X2Go session broker: an xpra session",
    "--property=PAMName=x2gobroker-xpra",
    "--property=RuntimeDirectoryMode=0700",
    "--property=SyslogIdentifier=x2gobroker-xpra",
    // What logind shows, see pam_systemd(8). Without a class, this would be a background job.
    "--setenv=XDG_SESSION_CLASS=user",
    "--setenv=XDG_SESSION_TYPE=x11",
    "--setenv=XDG_SESSION_DESKTOP=xpra",
];
/// xpra needs seconds to start.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
