//! Groups and folders that the configuration names, but this host lacks.

use std::path::Path;

use proto::{Code, Problem};

use crate::access::GroupName;
use crate::access::names::Meaning;
use crate::access::system::{self, Kind};
use crate::config::Config;

/// Returns the first group in the configuration that does not exist.
pub(super) fn groups(config: &Config, file: &Path) -> Option<Problem> {
    let operators = config.operators.as_ref().map(|page| &page.group);
    let operators = operators.map(GroupName::as_str);
    let help_desk = config.operators.iter().find_map(|it| it.help_desk.as_ref());
    let help_desk = help_desk.map(GroupName::as_str);
    let starters = config.gateway.starters.as_ref().map(GroupName::as_str);
    let ssh = &config.ssh;
    let of_ssh = (ssh.enabled && ssh.is_wanted).then_some(ssh.group.as_str());
    let named = [
        ("ssh", "group", of_ssh, "use the broker over SSH"),
        ("operators", "group", operators, "use the operator page"),
        (
            "operators",
            "help-desk-group",
            help_desk,
            "work at the help desk",
        ),
        ("gateway", "starters", starters, "start xpra sessions"),
    ];
    named.into_iter().find_map(|(section, key, group, right)| {
        let group = group?;
        let found = system::look_up(Kind::Group, group).ok()?;
        // While a part of the name service does not run, it may have this group.
        if !found.is_certain || matches!(found.meaning, Meaning::Known(_)) {
            return None;
        }
        let text = format!("there is no group {group:?}, so nobody can {right}");
        let problem = in_key(Problem::new(Code::GroupMissing, text), file, section, key);
        // Only directories have such names.
        if group.contains([' ', '@', '\\']) {
            return Some(problem.with_remedy("check the spelling with getent group"));
        }
        Some(problem.with_remedy(format!("run: groupadd --system {group}")))
    })
}

/// Returns the first socket in the configuration whose folder does not exist.
pub(super) fn socket_folders(config: &Config, file: &Path) -> Option<Problem> {
    let ssh = &config.ssh;
    let named = [
        (
            "http",
            "unix-socket",
            config.http.unix.as_ref().map(|unix| &unix.path),
        ),
        (
            "ssh",
            "socket",
            (ssh.enabled && ssh.is_wanted).then_some(&ssh.socket),
        ),
    ];
    named.into_iter().find_map(|(section, key, socket)| {
        let folder = socket?.parent()?;
        let is_of_unit = RUNTIME_DIRECTORIES.iter().any(|it| Path::new(it) == folder);
        if is_of_unit || folder.try_exists().unwrap_or(true) {
            return None;
        }
        let text = format!(
            "there is no folder {}, so the socket can't be opened",
            folder.display()
        );
        let problem = in_key(Problem::new(Code::FolderMissing, text), file, section, key);
        let remedy = format!("create it, or use {}", RUNTIME_DIRECTORIES.join(" or "));
        Some(problem.with_remedy(remedy))
    })
}

fn in_key(problem: Problem, file: &Path, section: &str, key: &str) -> Problem {
    Problem {
        section: Some(section.to_owned()),
        key: Some(key.to_owned()),
        ..problem.in_file(file)
    }
}

/// systemd creates them when it starts the daemon.
const RUNTIME_DIRECTORIES: [&str; 2] = ["/run/x2gobroker-http", "/run/x2gobroker-ssh"];
