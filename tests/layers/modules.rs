//! The order of the modules in each crate, and the checks that imports follow it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{OURS, imports, root, rust_files};

/// Modules of a crate, lowest first. A module may import only those before it. A submodule that is
/// not listed has the place of its parent.
const MODULE_ORDER: &[(&str, &[&str])] = &[
    (
        "broker/src",
        &[
            "previous_release",
            "ini",
            "config_keys",
            "keyed_limiter",
            "access",
            "net",
            "telemetry",
            "process",
            "scripts",
            "profiles",
            "placement",
            "farm",
            "config",
            "live_config",
            "policy",
            "auth",
            "operator_service",
            "autologin",
            "legacy_agents",
            "requests",
            "frontend",
            "checks",
            "web",
            "web/common",
            "web/desktop",
            "web/user",
            "web/operator",
            "app",
            "cli",
        ],
    ),
    (
        "broker/gateway/src",
        &[
            "text",
            "codec",
            "packet",
            "hello",
            "challenge",
            "recorded",
            "origin",
            "stream",
            "refusal",
            "prompt",
            "users",
            "connections",
            "metrics",
            "patience",
            "local",
            "farm",
            "this_host",
            "shared_failures",
            "attempts",
            "session",
            "demands",
            "login",
            "choice",
            "relay",
            "client",
            "browser",
            "web_server",
            "web",
            "listen",
            "operators",
            "cli",
        ],
    ),
    (
        "broker/ctl/src",
        &[
            "when",
            "agent",
            "output",
            "farm",
            "members",
            "report",
            "server",
            "check_login",
            "desktops",
            "doctor",
            "drain",
            "end_logins",
            "events",
            "message",
            "operate",
            "simulate",
            "usage",
            "sudo",
            "tasks",
        ],
    ),
    (
        "broker/tools/src",
        &[
            "account",
            "keygen",
            "loadchecker",
            "pubkeyauthorizer",
            "testagent",
            "testauth",
        ],
    ),
    (
        "agent/src",
        &[
            "escapes",
            "inventory",
            "shim_client",
            "host",
            "host/cleaner",
            "host/local_socket",
            "host/sockets",
            "host/programs",
            "host/load",
            "keys",
            "keys/sshd_settings",
            "config",
            "rules",
            "access",
            "access/listed_names",
            "access/authorise",
            "access/login_proof",
            "steps/sshd_rules",
            "steps/ssh_methods",
            "steps/needs",
            "steps",
            "queue",
            "operations",
            "notices",
            "attempts",
            "expiry",
            "expiry/evacuation",
            "expiry/forgotten",
            "usage",
            "service/xpra",
            "service/tunnel",
            "service",
            "service/farm_sessions",
            "provision",
            "check",
            "app",
            "cli",
            "cli/authorized_keys",
            "cli/list_sessions",
            "cli/move_sessions",
            "cli/agentd",
        ],
    ),
    (
        "agent/gossip/src",
        &[
            "address",
            "advert",
            "cell",
            "member",
            "known_brokers",
            "config",
            "generation",
            "name",
            "frame",
            "filter",
            "transport",
            "mtls",
            "cluster",
            "reach",
            "mesh",
        ],
    ),
    (
        "agent/shim/src",
        &[
            "error",
            "answer",
            "caller",
            "request",
            "target",
            "authorized_keys",
            "folder_state",
            "installation",
            "location",
            "xpra",
            "sys",
            "process_state",
            "privileges",
            "accounts",
            "keys",
            "exec",
            "hung",
            "connect",
            "login",
        ],
    ),
    (
        "pki/src",
        &[
            "previous_release",
            "name",
            "store",
            "certificate",
            "revocation",
            "roster",
            "join_token",
            "contact",
            "renewal_schedule",
            "tls_config",
            "http_client",
            "identity",
            "signature",
            "tls",
            "exposed_keys",
            "shared_keys",
            "root_keys",
            "ca",
            "join",
            "renewal",
        ],
    ),
    (
        "proto/runtime/src",
        &[
            "agent_account",
            "clock",
            "digest",
            "error_chain",
            "random",
            "text",
            "near",
            "lock",
            "log_limit",
            "files",
            "owner",
            "disk",
            "distribution",
            "version",
            "units",
            "network",
            "frames",
            "socket",
            "procfs",
            "program",
            "process",
            "board",
            "checks",
        ],
    ),
    (
        "proto/src",
        &[
            "v1",
            "text",
            "spelling",
            "sshd",
            "normal_form",
            "reason",
            "secret",
            "labels",
            "environment",
            "icon",
            "user",
            "profile",
            "public_key",
            "remedies",
            "code",
            "problem",
            "drain",
            "planned_drain",
            "policy",
            "demand",
            "node",
            "advert",
            "key_grant",
            "login_client",
            "login_proof",
            "logins",
            "session",
            "notice",
            "screen",
            "desktop",
            "prompt",
            "authservice",
            "tunnel",
            "codec",
            "released",
            "staff",
            "start",
            "step",
            "usage",
            "xpra_start",
        ],
    ),
];

/// Returns the modules of this crate that a source text imports. Comments and the unit tests at
/// the end of a file do not count.
fn imported_modules(text: &str) -> BTreeSet<&str> {
    text.lines()
        .take_while(|line| !line.starts_with("mod tests {"))
        .filter(|line| !line.trim_start().starts_with("//"))
        .flat_map(|line| line.split("crate::").skip(1))
        .filter_map(|rest| {
            rest.split(|c: char| !c.is_ascii_lowercase() && !c.is_ascii_digit() && c != '_')
                .next()
        })
        .filter(|module| !module.is_empty())
        .collect()
}

#[test]
fn modules_import_only_lower_modules() {
    let mut problems = Vec::new();
    for (folder, order) in MODULE_ORDER {
        let level = |name: &str| order.iter().position(|module| *module == name);
        for file in rust_files(&root().join(folder)) {
            let relative = file.strip_prefix(root().join(folder)).unwrap();
            let path = relative.to_str().unwrap();
            let module = path.split('/').next().unwrap().trim_end_matches(".rs");
            if path.ends_with("golden.rs") || ["lib", "main", "bin"].contains(&module) {
                continue;
            }
            let Some(own) = level(module) else {
                problems.push(format!(
                    "{folder}/{path}: the module has no place in the order"
                ));
                continue;
            };
            let text = fs::read_to_string(&file).unwrap();
            for import in imported_modules(&text) {
                if import != module && level(import).is_none_or(|level| level >= own) {
                    problems.push(format!("{folder}/{path} must not import crate::{import}"));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Follows each path to the file that defines the item, so it also sees imports between submodules, and
/// through the exports of the crate.
#[test]
fn files_use_only_items_of_lower_modules() {
    let mut problems = Vec::new();
    for (folder, order) in MODULE_ORDER {
        let source = root().join(folder);
        let level = |file: &Path| {
            let module = file.strip_prefix(&source).unwrap().with_extension("");
            let mut parents = module.ancestors();
            parents.find_map(|name| order.iter().position(|listed| name == Path::new(listed)))
        };
        for (from, imported) in crate_roots(&source).flat_map(|file| imports::of_crate(&file)) {
            for (to, items) in imported {
                // The root of the crate has no place in the order.
                if level(&from).is_some_and(|own| level(&to) > Some(own)) {
                    let (from, to) = (from.display(), to.display());
                    problems.push(format!("{from} must not use {items:?} of {to}"));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

fn crate_roots(source: &Path) -> impl Iterator<Item = PathBuf> {
    let files = ["lib.rs", "main.rs"].map(|name| source.join(name));
    files.into_iter().filter(|file| file.exists())
}

#[test]
fn files_do_not_import_each_other_in_circles() {
    let mut circles = Vec::new();
    for (krate, _) in OURS.iter().filter(|(krate, _)| !krate.starts_with("tests")) {
        let source = root().join(krate).join("src");
        for file in crate_roots(&source) {
            let lines = imports::circles(&file);
            circles.extend(lines.iter().map(|line| format!("{krate}/src: {line}")));
        }
    }
    assert!(circles.is_empty(), "{}", circles.join("\n"));
}

/// Only `requests` authenticates, so a front end can't leave out hook scripts or other steps of a login.
#[test]
fn front_ends_have_no_way_around_the_gate() {
    let folders = ["broker/src/frontend", "broker/src/web"];
    for file in folders
        .iter()
        .flat_map(|folder| rust_files(&root().join(folder)))
    {
        let is_test = file
            .iter()
            .any(|part| part == "tests" || part == "tests.rs");
        let text = fs::read_to_string(&file).unwrap();
        for word in ["Authenticator", "password::Passwords"] {
            assert!(
                is_test || !text.contains(word),
                "{} uses {word}",
                file.display()
            );
        }
    }
}
