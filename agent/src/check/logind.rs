//! Whether logind lets desktops outlive their first connection.

use std::process::Stdio;
use std::time::Duration;

use proto::{Code, Problem};
use runtime::program::run;
use serde_json::Value;

/// Asks the running logind, since distributions build it with different defaults.
pub(super) async fn kills_desktops() -> Option<Problem> {
    let answer = run("busctl", &GET_SETTINGS, Stdio::null(), TIMEOUT)
        .await
        .ok()?;
    let settings: Value = serde_json::from_str(&answer).ok()?;
    let setting = |name| settings.pointer(&format!("/data/0/{name}/data"));
    // That list overrides the switch, and is a choice about single users.
    let is_for_all = setting("KillOnlyUsers")?.as_array()?.is_empty();
    (is_for_all && setting("KillUserProcesses")?.as_bool()?).then(|| {
        let text = "logind has KillUserProcesses=yes, so a suspension or a browser's reload ends the desktop";
        Problem::new(Code::LogoutKills, text)
    })
}

const GET_SETTINGS: [&str; 9] = [
    "call",
    "--json=short",
    "--auto-start=no",
    "org.freedesktop.login1",
    "/org/freedesktop/login1",
    "org.freedesktop.DBus.Properties",
    "GetAll",
    "s",
    "org.freedesktop.login1.Manager",
];
const TIMEOUT: Duration = Duration::from_secs(30);
