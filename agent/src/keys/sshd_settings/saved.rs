//! The settings of sshd as root has saved them, for an agent that can't read all its files.
//!
//! The file has the output of `sshd -T`, and the lines that make settings depend on a condition. The output for
//! outside addresses follows, with a prefix for each port.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use provision::Host;
use provision::sshd::{listen_addresses, print_settings};
use runtime::files::write_file;

use super::printed::{OWN_FILE, Scope, value_of};
use super::written::Written;

/// Saves the settings. There is no file while sshd rejects them.
pub(crate) async fn store(host: &Host) -> anyhow::Result<()> {
    let Ok(mut text) = print_settings(host, &[]).await else {
        let _or_missing = fs::remove_file(host.path(FILE));
        return Ok(());
    };
    let written = Written::read(&host.path(OWN_FILE)).all_text();
    let is_condition = |line: &&str| has_blocks(line) || value_of(line, "include").is_some();
    text.extend(
        written
            .lines()
            .filter(is_condition)
            .flat_map(|line| ["\n", line]),
    );
    for port in BTreeSet::from_iter(listen_addresses(&text).iter().map(SocketAddr::port)) {
        let connection = Scope::Outside(port).connection().unwrap_or_default();
        let printed = print_settings(host, &["-C", &connection])
            .await
            .unwrap_or_default();
        let prefix = outside_prefix(port);
        text.extend(printed.lines().flat_map(|line| ["\n", &prefix, line]));
    }
    // The unit has the agent's group.
    Ok(write_file(&host.path(FILE), text + "\n", 0o640)?)
}

pub(super) fn read() -> Option<String> {
    fs::read_to_string(FILE).ok()
}

pub(super) fn settings(scope: Scope<'_>) -> Option<String> {
    match scope {
        Scope::General => read(),
        Scope::User(_) => None,
        Scope::Outside(port) => {
            let (text, prefix) = (read()?, outside_prefix(port));
            let lines = text.lines().filter_map(|line| line.strip_prefix(&prefix));
            Some(lines.flat_map(|line| [line, "\n"]).collect())
        }
    }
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
