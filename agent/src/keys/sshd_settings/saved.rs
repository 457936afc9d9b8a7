//! The settings of sshd as root has saved them, for an agent that can't read all its files.
//!
//! The file has the output of `sshd -T`, and the lines that make settings depend on a condition. The output for
//! outside addresses follows, with a prefix for each port.

use std::fs;

use proto::sshd::{SshdSettings, value_of};
use provision::Host;
use provision::sshd::read_settings;
use runtime::files::write_file;

use super::printed::{OWN_FILE, Scope};
use super::written::Written;

/// Saves the settings. There is no file while sshd rejects them.
pub(crate) async fn store(host: &Host) -> anyhow::Result<()> {
    let Ok(general) = read_settings(host, &[]).await else {
        let _or_missing = fs::remove_file(host.path(FILE));
        return Ok(());
    };
    let written = Written::read(&host.path(OWN_FILE)).all_text();
    let is_condition = |line: &&str| has_blocks(line) || value_of(line, "include").is_some();
    let mut text = general.to_string();
    let conditions = written.lines().filter(is_condition);
    text.extend(conditions.flat_map(|line| [line, "\n"]));
    for port in general.ports() {
        let connection = Scope::Outside(port).connection().unwrap_or_default();
        let outside = read_settings(host, &["-C", &connection]).await;
        let (outside, prefix) = (
            outside.unwrap_or_default().to_string(),
            outside_prefix(port),
        );
        text.extend(outside.lines().flat_map(|line| [&prefix, line, "\n"]));
    }
    // The unit has the agent's group.
    Ok(write_file(&host.path(FILE), text, 0o640)?)
}

pub(super) fn read() -> Option<String> {
    fs::read_to_string(FILE).ok()
}

pub(super) fn settings(scope: Scope<'_>) -> Option<SshdSettings> {
    let text = match scope {
        Scope::General => read()?,
        Scope::User(_) => return None,
        Scope::Outside(port) => {
            let (text, prefix) = (read()?, outside_prefix(port));
            let lines = text.lines().filter_map(|line| line.strip_prefix(&prefix));
            lines.flat_map(|line| [line, "\n"]).collect()
        }
    };
    Some(SshdSettings::parse(&text))
}

fn outside_prefix(port: u16) -> String {
    format!("outside:{port} ")
}

/// Returns whether settings have a `Match` block.
pub(super) fn has_blocks(text: &str) -> bool {
    text.lines().any(|line| value_of(line, "match").is_some())
}

/// In the `RuntimeDirectory` of x2gobroker-sshd-settings.service.
const FILE: &str = "/run/x2gobroker-sshd-settings/settings";
