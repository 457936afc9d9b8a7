//! Gives the agent of a broker host an account of its own, or takes that back.
//!
//! The agent's account can act as every user, and the broker faces the internet. The agent is the one that moves,
//! because operators have files, scripts and groups for the broker's account. Each step can be repeated.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::options::SourceOptions;
use broker::cli::sources::origin;
use broker::cli::terminal::print;
use nix::unistd::User;
use runtime::AgentAccount::{self, Own, Shared};
use runtime::files::{PUBLIC, cannot, directory_of, read_optional, write_file};

use super::services::{AGENT, require, run};
use super::state::SetupState;

/// Separates the accounts, or leaves this host as it was.
pub(super) async fn separate(state: &SetupState) -> Result<()> {
    check_separable().await?;
    let before = AgentAccount::of_this_host();
    match switch(Own, state).await {
        Err(error) if before == Shared => {
            let undone = switch(Shared, state).await;
            undone.with_context(|| format!("{error:#}; the change can't be undone either"))?;
            Err(error.context("the change was undone; see journalctl -u x2gobroker-agentd"))
        }
        switched => switched,
    }
}

/// Fails if something on this host needs the shared account.
pub(super) async fn check_separable() -> Result<()> {
    require(AGENT, "x2gobroker-agent")?;
    let check = async {
        ensure!(
            !origin(&SourceOptions::default(), None, false)?.uses_local_agent(),
            "with the query mode LOCAL, the broker runs the setuid program itself; use MESH"
        );
        check_sshd().await?;
        check_paths().await?;
        let accounts = read_optional(SYSUSERS.as_ref())?;
        ensure!(
            accounts.is_empty() || accounts.starts_with(HEADER),
            "your file {SYSUSERS} would be replaced"
        );
        let existing = User::from_name(Own.name()).unwrap_or_default();
        ensure!(
            existing.is_none_or(|user| user.shell.ends_with("nologin")),
            "the user {} exists, and has a shell",
            Own.name()
        );
        Ok(())
    };
    check
        .await
        .context("the agent can't have an account of its own")
}

async fn check_sshd() -> Result<()> {
    let name = Shared.name();
    let user = User::from_name(name)?.with_context(|| format!("there is no user {name}"))?;
    let login = format!("user={name},host=localhost,addr=127.0.0.1");
    // An sshd that has never run can't tell.
    let settings = run("/usr/sbin/sshd", &["-T", "-C", &login])
        .await
        .unwrap_or_default();
    let value = |key: &str| {
        let mut lines = settings.lines().filter_map(|line| line.split_once(' '));
        lines.find_map(|(found, value)| found.eq_ignore_ascii_case(key).then_some(value))
    };
    ensure!(
        value("AuthorizedKeysCommandUser") != Some(name),
        "sshd asks for keys as {name}; set AuthorizedKeysCommandUser x2gobroker-keys"
    );
    let patterns = value("AuthorizedKeysFile").unwrap_or(".ssh/authorized_keys");
    for pattern in patterns.split(' ') {
        let file = pattern
            .replace("%h/", "")
            .replace("%u", name)
            .replace("%U", &user.uid.to_string());
        let file = user.dir.join(file);
        let is_key = |line: &str| !line.is_empty() && !line.starts_with('#');
        ensure!(
            !read_optional(&file)?.lines().map(str::trim).any(is_key),
            "a legacy broker may call this server over SSH, with a key in {}; if none does, remove the keys",
            file.display()
        );
    }
    Ok(())
}

/// Root can't give away other paths: the broker may use them too.
async fn check_paths() -> Result<()> {
    if !Path::new(CONFIG).exists() {
        return Ok(());
    }
    let settings = run(AGENT, &["--show-config"]).await?;
    for (key, usual) in [
        ("identity", IDENTITY),
        ("state_directory", STATE),
        ("postgres_password_file", PASSWORD),
        ("agent_program", HELPER),
        ("keys_socket", "/run/x2gobroker-agent/keys.sock"),
        ("sessions_socket", "/run/x2gobroker-agent/sessions.sock"),
    ] {
        if !settings.contains(&format!("{key} = {usual:?}")) {
            bail!("{key} in {CONFIG} is not {usual}");
        }
    }
    Ok(())
}

/// Makes the agent run as this account, and takes the agent's rights from the other one.
pub(super) async fn switch(to: AgentAccount, state: &SetupState) -> Result<()> {
    require(AGENT, "x2gobroker-agent")?;
    set_file(to, SYSUSERS.as_ref(), ACCOUNTS)?;
    run("systemd-sysusers", &["x2gobroker-agent.conf"]).await?;
    if to == Shared && !matches!(User::from_name(Own.name()), Ok(Some(_))) {
        return print("The broker and the agent already share an account\n");
    }
    // The state keeps these for the next run, if this one is interrupted.
    let mut running = Vec::new();
    for unit in RESTARTED {
        let active = run(
            "systemctl",
            &["show", "--value", "--property=ActiveState", unit],
        )
        .await?;
        if state.is_unfinished(unit)?
            || matches!(active.trim(), "active" | "activating" | "reloading")
        {
            state.begin(unit)?;
            running.push(unit);
        }
    }
    for unit in &running {
        run("systemctl", &["stop", unit]).await?;
    }
    let from = if to == Own { Shared } else { Own };
    move_groups(from.name(), to.name()).await?;
    move_files(from.name(), to.name()).await?;
    for (unit, settings) in DROP_INS {
        let path = format!(
            "/etc/systemd/system/x2gobroker-{unit}.d/{}",
            AgentAccount::DROP_IN
        );
        set_file(to, path.as_ref(), settings)?;
    }
    run("systemctl", &["daemon-reload"]).await?;
    if !running.is_empty() {
        run("systemctl", &[&["start"], &running[..]].concat()).await?;
    }
    for unit in running {
        state.finish(unit)?;
    }
    print(&format!(
        "The agent of this host runs as the user {}\n",
        to.name()
    ))
}

/// Writes or removes a file that only separate accounts need.
fn set_file(account: AgentAccount, path: &Path, text: &str) -> Result<()> {
    let folder = directory_of(path);
    if account == Own {
        fs::create_dir_all(folder).map_err(cannot("create", folder))?;
        fs::set_permissions(folder, Permissions::from_mode(0o755))
            .map_err(cannot("change", folder))?;
        write_file(path, format!("{HEADER}{text}"), PUBLIC)?;
    } else if read_optional(path)?.starts_with(HEADER) {
        fs::remove_file(path).map_err(cannot("remove", path))?;
        let _unless_used = fs::remove_dir(folder);
    }
    Ok(())
}

/// Passes on the group for `hidepid`, and takes away that of the session database.
async fn move_groups(from: &str, to: &str) -> Result<()> {
    let options = run("findmnt", &["--noheadings", "--output=OPTIONS", "/proc"]).await?;
    let of_proc = options
        .split([',', '\n'])
        .find_map(|option| option.strip_prefix("gid="));
    let ids = run("id", &["--groups", from]).await?;
    if let Some(group) = ids.split_whitespace().find(|id| Some(*id) == of_proc) {
        run("/usr/sbin/usermod", &["--append", "--groups", group, to]).await?;
    }
    let names = run("id", &["--groups", "--name", from]).await?;
    if names.split_whitespace().any(|name| name == "x2gouser") {
        run("gpasswd", &["--delete", from, "x2gouser"]).await?;
    }
    Ok(())
}

async fn move_files(from: &str, to: &str) -> Result<()> {
    // Only root can replace these paths. Below them, chown follows no link, and skips the files of other owners.
    for path in [CONFIG, PASSWORD, IDENTITY, STATE]
        .into_iter()
        .flat_map(fs::canonicalize)
    {
        let path = path.to_string_lossy();
        run("chown", &["-R", "--from", from, to, &path]).await?;
        run(
            "chown",
            &["-R", &format!("--from=:{from}"), &format!(":{to}"), &path],
        )
        .await?;
    }
    // For updates. The RPM package has a script for that.
    if run("dpkg-statoverride", &["--list", HELPER]).await.is_ok() {
        run(
            "dpkg-statoverride",
            &["--force-all", "--add", "root", to, "4750", HELPER],
        )
        .await?;
    }
    run("chgrp", &[to, HELPER]).await?;
    run("chmod", &["4750", HELPER]).await.map(drop)
}

const HEADER: &str =
    "# Written by x2gobroker-setup --separate-accounts. To undo that, use --share-account.\n";

/// Overrides the packaged file, with which each update would add the broker to x2gouser again.
const SYSUSERS: &str = "/etc/sysusers.d/x2gobroker-agent.conf";
const ACCOUNTS: &str = r#"u x2gobroker-agent - "X2Go session broker, agent"
m x2gobroker-agent x2gouser
u x2gobroker-keys - "X2Go session broker, keys for sshd"
m x2gobroker-keys x2gobroker-agent
"#;

/// The last one decides [`AgentAccount::of_this_host`].
const DROP_INS: [(&str, &str); 6] = [
    (
        "sshd-settings.service",
        "[Service]\nGroup=x2gobroker-agent\n",
    ),
    ("task.socket", SOCKET),
    ("xpra.socket", SOCKET),
    ("agentd.service", SERVICE),
    ("xpra@.service", SERVICE),
    ("task@.service", SERVICE),
];
const SERVICE: &str = "[Service]\nUser=x2gobroker-agent\nGroup=x2gobroker-agent\n";
const SOCKET: &str = "[Socket]\nSocketUser=x2gobroker-agent\n";

/// In the order in which they stop. Processes keep their groups until they end, and sockets would start them again.
const RESTARTED: [&str; 7] = [
    "x2gobroker-daemon.socket",
    "x2gobroker-loadchecker.socket",
    "x2gobroker-daemon.service",
    "x2gobroker-loadchecker.service",
    "x2gobroker-agentd.service",
    "x2gobroker-task.socket",
    "x2gobroker-xpra.socket",
];

const CONFIG: &str = "/etc/x2go/x2gobroker-agentd.toml";
const PASSWORD: &str = "/etc/x2go/x2gobroker-agentd.pgpass";
const IDENTITY: &str = "/etc/x2go/pki/agent";
const STATE: &str = "/var/lib/x2gobroker-agent";
const HELPER: &str = "/usr/lib/x2go/x2gobroker-agent";
