//! All calls of `systemctl`. Other modules can only ask; the executor also acts.

use std::net::SocketAddr;

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};

use crate::host::Host;
use pki::Role;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnitAction {
    Enable,
    Start,
    Restart,
    /// Restarts the units that run.
    TryRestart,
    Stop,
    /// Also stops the units.
    Disable,
}

/// The output of `systemctl show`. Empty without systemd.
#[derive(Clone, Debug, Default)]
pub struct UnitState(String);

impl UnitState {
    pub async fn read(host: &Host, unit: &str) -> Result<Self> {
        if !is_booted(host) {
            return Ok(Self::default());
        }
        let properties = "--property=LoadState,ActiveState,UnitFileState,MainPID,Listen";
        systemctl(host, &["show", properties, unit]).await.map(Self)
    }

    pub fn is_loaded(&self) -> bool {
        self.has("LoadState", &["loaded"])
    }

    pub fn is_enabled(&self) -> bool {
        self.has("UnitFileState", &["enabled"])
    }

    pub fn is_disabled(&self) -> bool {
        self.has("UnitFileState", &["disabled", "masked"])
    }

    pub fn is_active(&self) -> bool {
        self.has("ActiveState", &["active", "reloading"])
    }

    /// Also true while the unit starts, or waits for its restart.
    pub fn is_started(&self) -> bool {
        self.is_active() || self.has("ActiveState", &["activating"])
    }

    pub fn active_state(&self) -> &str {
        self.values("ActiveState").next().unwrap_or_default()
    }

    /// Returns the network addresses of a socket unit.
    pub(crate) fn listen_addresses(&self) -> Vec<SocketAddr> {
        let words = self.values("Listen").flat_map(str::split_whitespace);
        words.flat_map(str::parse).collect()
    }

    pub(crate) fn has(&self, property: &str, wanted: &[&str]) -> bool {
        self.values(property).any(|value| wanted.contains(&value))
    }

    pub(crate) fn values<'a>(&'a self, property: &'a str) -> impl Iterator<Item = &'a str> {
        self.0
            .lines()
            .filter_map(move |line| line.strip_prefix(property)?.strip_prefix('='))
    }
}

/// Returns whether systemd runs on the host (`sd_booted(3)`).
pub fn is_booted(host: &Host) -> bool {
    host.exists("/run/systemd/system")
}

pub async fn is_active(host: &Host, unit: &str) -> bool {
    UnitState::read(host, unit)
        .await
        .is_ok_and(|state| state.is_active())
}

/// Returns the units that are enabled or started.
pub async fn in_use(host: &Host, units: &[&'static str]) -> Result<Vec<&'static str>> {
    let mut used = Vec::new();
    for &unit in units {
        let state = UnitState::read(host, unit).await?;
        used.extend((state.is_enabled() || state.is_started()).then_some(unit));
    }
    Ok(used)
}

/// Returns our services that start at boot.
pub async fn enabled_services(host: &Host) -> Result<Vec<String>> {
    if !is_booted(host) {
        return Ok(Vec::new());
    }
    // systemctl fails if nothing matches, so it is also asked for a unit that always exists.
    let arguments = [
        "list-unit-files",
        "--no-legend",
        "x2gobroker-*.service",
        "basic.target",
    ];
    let if_enabled = |line: &str| {
        let mut words = line.split_whitespace();
        words
            .next()
            .filter(|_| words.next() == Some("enabled"))
            .map(str::to_owned)
    };
    Ok(systemctl(host, &arguments)
        .await?
        .lines()
        .filter_map(if_enabled)
        .collect())
}

/// Returns the units that a join starts.
pub(crate) fn units_for(role: Role) -> &'static [&'static str] {
    const AUTHSERVICE: &str = "x2gobroker-authservice.service";
    match role {
        Role::Agent => &[RENEW_UNIT, "x2gobroker-task.socket", AGENT_UNIT],
        Role::Broker => &[RENEW_UNIT, AUTHSERVICE, BROKER_UNIT],
        Role::Auth => &[RENEW_UNIT, AUTHSERVICE],
        Role::Gateway => &[RENEW_UNIT, "x2gobroker-gateway.service"],
        Role::Operator => &[RENEW_UNIT],
        Role::Ca => &[],
    }
}

pub(crate) async fn apply(
    host: &Host,
    action: UnitAction,
    units: &[impl AsRef<str>],
) -> Result<()> {
    let Some(last) = units.last() else {
        return Ok(());
    };
    let mut arguments = match action {
        UnitAction::Enable => vec!["enable", "--quiet"],
        UnitAction::Start => vec!["start"],
        UnitAction::Restart => vec!["restart"],
        UnitAction::TryRestart => vec!["try-restart"],
        UnitAction::Stop => vec!["stop"],
        UnitAction::Disable => vec!["disable", "--quiet", "--now"],
    };
    arguments.extend(units.iter().map(AsRef::as_ref));
    systemctl(host, &arguments)
        .await
        .map(drop)
        .map_err(|error| {
            let reason = format!("{error:#}").replace('\n', " ");
            anyhow!("{reason}; see: journalctl -u {}", last.as_ref())
        })
}

pub(crate) async fn systemctl(host: &Host, arguments: &[&str]) -> Result<String> {
    host.run("systemctl", arguments).await
}

pub const AGENT_UNIT: &str = "x2gobroker-agentd.service";
pub const BROKER_UNIT: &str = "x2gobroker-daemon.service";
pub const CA_UNIT: &str = "x2gobroker-ca.service";
pub const RENEW_UNIT: &str = "x2gobroker-renew.service";
