//! Starts the services of a joined host with systemd.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::bail;
use runtime::program::run;

use crate::name::Role;

/// Returns the units for a role.
pub(super) fn units_of(role: Role) -> &'static [&'static str] {
    match role {
        Role::Agent => &[
            "x2gobroker-renew.service",
            "x2gobroker-task.socket",
            "x2gobroker-agentd.service",
        ],
        Role::Broker => &[
            "x2gobroker-renew.service",
            "x2gobroker-authservice.service",
            "x2gobroker-daemon.service",
        ],
        Role::Auth => &["x2gobroker-renew.service", "x2gobroker-authservice.service"],
        Role::Gateway => &["x2gobroker-renew.service", "x2gobroker-gateway.service"],
        Role::Operator => &["x2gobroker-renew.service"],
        Role::Ca => &[],
    }
}

/// Returns whether systemd runs on this host (`sd_booted(3)`).
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Enables and starts units. With `has_new_files`, running ones start again to use these.
pub(crate) async fn start(units: &[&str], has_new_files: bool) -> anyhow::Result<()> {
    let start_or_restart = if has_new_files { "restart" } else { "start" };
    for command in [&["enable", "--quiet"][..], &[start_or_restart]] {
        let arguments = [command, units].concat();
        if let Err(error) = run("systemctl", &arguments, Stdio::null(), START_TIMEOUT).await {
            bail!(
                "\"systemctl {}\" failed: {}; see: journalctl -u {}",
                arguments.join(" "),
                error.to_string().replace('\n', " "),
                units.last().copied().unwrap_or_default()
            );
        }
    }
    Ok(())
}

/// Has the agent's program prepare a part of an X2Go server. Returns what was done.
pub(super) async fn prepare_server(option: &str) -> io::Result<String> {
    run(AGENT, &[option], Stdio::null(), START_TIMEOUT).await
}

const AGENT: &str = "/usr/sbin/x2gobroker-agentd";
/// Longer than systemd waits for the services of a host.
const START_TIMEOUT: Duration = Duration::from_secs(300);
