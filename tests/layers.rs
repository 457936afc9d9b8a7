//! Checks which crates and modules may depend on which, that files do not import each other in circles, and
//! that pure modules do no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

#[path = "layers/imports.rs"]
mod imports;
#[path = "layers/modules.rs"]
mod modules;
#[path = "layers/shell.rs"]
mod shell;

/// The folders with crates, lowest first.
const FOLDERS: [&str; 6] = ["proto", "pki", "agent", "broker", "tests", "deploy"];

/// The crates of this workspace, and which other ones each may depend on.
const OURS: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("proto/encoding", &[]),
    (
        "proto/languages",
        &["encoding", "proto", "runtime", "times"],
    ),
    ("proto/runtime", &["proto"]),
    ("proto/times", &[]),
    ("pki", &["proto", "runtime"]),
    ("pki/provision", &["pki", "proto", "runtime", "times"]),
    (
        "pki/ca-cli",
        &["pki", "proto", "provision", "runtime", "times"],
    ),
    ("pki/logins", &["proto", "runtime"]),
    ("agent/gossip", &["pki", "proto", "runtime"]),
    ("agent/shim", &[]),
    (
        "agent",
        &[
            "gossip",
            "languages",
            "logins",
            "pki",
            "proto",
            "provision",
            "runtime",
            "shim",
            "times",
        ],
    ),
    ("agent/screen", &["agent", "proto", "runtime", "times"]),
    (
        "broker",
        &[
            "encoding",
            "gossip",
            "languages",
            "logins",
            "pki",
            "proto",
            "runtime",
            "times",
        ],
    ),
    (
        "broker/authservice",
        &["logins", "pki", "proto", "runtime", "shim"],
    ),
    ("broker/oidc", &["logins", "pki", "proto", "runtime"]),
    (
        "broker/ctl",
        &[
            "broker",
            "ca-cli",
            "gossip",
            "pki",
            "proto",
            "provision",
            "runtime",
            "setup",
            "times",
        ],
    ),
    ("broker/gateway", &["broker", "pki", "proto", "runtime"]),
    (
        "broker/setup",
        &[
            "broker",
            "encoding",
            "logins",
            "pki",
            "proto",
            "provision",
            "runtime",
        ],
    ),
    ("broker/tools", &["broker", "pki", "proto", "runtime"]),
    (
        "tests",
        &[
            "agent",
            "broker",
            "gossip",
            "languages",
            "pki",
            "proto",
            "runtime",
        ],
    ),
    (
        "tests/fuzz",
        &[
            "broker",
            "gateway",
            "languages",
            "pki",
            "proto",
            "runtime",
            "shim",
        ],
    ),
    ("deploy", &[]),
];

/// External crates that only some of our crates may use directly.
const OWNERS: &[(&str, &[&str])] = &[
    ("chitchat", &["agent/gossip"]),
    ("async-trait", &["agent/gossip"]),
    ("zstd", &["agent/gossip"]),
    ("aws-lc-rs", &["broker"]),
    ("rcgen", &["pki", "tests/fuzz"]),
    ("x509-parser", &["pki"]),
    ("rustls", &["pki"]),
    ("prost", &["proto"]),
    ("coset", &["proto"]),
    ("encoding_rs", &["proto/encoding"]),
    ("jiff", &["proto/times"]),
    // The broker needs it to look up the groups of users, which std does not support.
    (
        "nix",
        &[
            "agent",
            "agent/screen",
            "agent/shim",
            "broker",
            "broker/authservice",
            "broker/gateway",
            "pki/logins",
            "broker/oidc",
            "broker/setup",
            "broker/tools",
            "pki",
            "pki/provision",
            "proto/runtime",
        ],
    ),
    ("jsonwebtoken", &["broker/oidc"]),
    ("nonstick", &["broker/authservice"]),
    ("seccompiler", &["broker/authservice"]),
    ("rusqlite", &["agent", "broker/gateway", "tests"]),
    ("axum", &["broker", "broker/gateway", "tests"]),
    ("tokio-postgres", &["agent"]),
    ("russh", &["broker"]),
    ("ssh-key", &["broker"]),
    ("x11rb", &["agent/screen"]),
];

/// Modules with pure logic, which must not use I/O, the clock or the environment.
const PURE: &[&str] = &[
    "proto/src",
    "broker/src/access/acl.rs",
    "broker/src/access/acl",
    "broker/src/access/names.rs",
    "broker/src/access/names",
    "broker/src/legacy_agents/agent_key.rs",
    "broker/src/autologin/pair.rs",
    "broker/src/ini.rs",
    "broker/src/ini",
    "broker/src/farm/names.rs",
    "broker/src/farm/view/awaited.rs",
    "broker/src/farm/view/occupancy.rs",
    "broker/src/farm/view/reachability.rs",
    "broker/src/farm/view/refused_users.rs",
    "broker/src/farm/view/response_time.rs",
    "broker/src/farm/view/waiting.rs",
    "broker/src/requests/select_session/action.rs",
    "broker/src/requests/select_session/facts.rs",
    "broker/src/requests/select_session/guards.rs",
    "broker/src/requests/select_session/inquiry.rs",
    "broker/src/requests/select_session/presence.rs",
    "broker/src/requests/select_session/progress.rs",
    "broker/src/requests/select_session/search.rs",
    "broker/src/requests/select_session/selection.rs",
    "broker/src/placement.rs",
    "broker/src/placement",
    "broker/src/profiles.rs",
    "broker/src/profiles",
    "broker/src/frontend/form.rs",
    "broker/gateway/src/challenge.rs",
    "broker/gateway/src/codec.rs",
    "broker/gateway/src/codec",
    "broker/gateway/src/hello.rs",
    "broker/gateway/src/packet.rs",
    "broker/gateway/src/packet",
    "broker/src/cli/ssh/options.rs",
    "broker/src/cli/ssh/original_command.rs",
    "broker/src/frontend/plain.rs",
    "broker/src/web/desktop/choice.rs",
    "broker/src/web/desktop/ending.rs",
    "broker/src/requests/list_sessions.rs",
    "agent/src/host/load/meter.rs",
    "agent/src/host/load/needs.rs",
    "agent/src/host/load/prediction.rs",
    "agent/src/host/load/room.rs",
    "agent/src/host/load/shortage.rs",
    "agent/src/inventory/demand.rs",
    "agent/src/inventory/state.rs",
    "agent/src/inventory/state",
    "agent/src/keys/line.rs",
    "agent/src/provision/sshd.rs",
    "pki/provision/src/change.rs",
    "pki/provision/src/plan.rs",
    "agent/shim/src/answer.rs",
    "agent/shim/src/authorized_keys.rs",
    "agent/shim/src/caller.rs",
    "agent/shim/src/location.rs",
    "agent/shim/src/installation.rs",
    "agent/shim/src/request.rs",
    "agent/shim/src/request",
    "agent/shim/src/target.rs",
];

const IMPURE: &[&str] = &[
    "tokio::",
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "std::process",
    "std::env",
    "SystemTime",
    "Instant::now",
    ".elapsed()",
    "async ",
    "Clock",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .to_owned()
}

/// Returns the dependencies in the manifest of a crate, by section.
fn dependencies(krate: &str) -> BTreeMap<String, BTreeSet<String>> {
    let path = root().join(krate).join("Cargo.toml");
    let text = fs::read_to_string(&path).expect("each crate has a manifest");
    let mut sections = BTreeMap::<String, BTreeSet<String>>::new();
    let mut section = String::new();
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_circumfix('[', ']') {
            name.clone_into(&mut section);
        } else if section.ends_with("dependencies") && !line.starts_with('#') {
            let name = line.split(['.', ' ', '=']).next().unwrap_or_default();
            if !name.is_empty() {
                sections
                    .entry(section.clone())
                    .or_default()
                    .insert(name.to_owned());
            }
        }
    }
    sections
}

#[test]
fn crates_depend_only_on_allowed_workspace_crates() {
    let names: BTreeSet<&str> = OURS
        .iter()
        .map(|(krate, _)| krate.rsplit('/').next().unwrap())
        .collect();
    for (krate, allowed) in OURS {
        let used: BTreeSet<String> = dependencies(krate)
            .remove("dependencies")
            .unwrap_or_default();
        let ours = used
            .iter()
            .map(String::as_str)
            .filter(|name| names.contains(name));
        let more: Vec<&str> = ours.filter(|name| !allowed.contains(name)).collect();
        assert!(more.is_empty(), "{krate} must not depend on {more:?}");
    }
}

#[test]
fn crates_use_none_in_a_higher_folder() {
    let level = |krate: &str| FOLDERS.iter().position(|it| krate.starts_with(it)).unwrap();
    for (krate, allowed) in OURS {
        for (other, _) in OURS {
            let is_allowed = allowed.contains(&other.rsplit('/').next().unwrap());
            assert!(
                !is_allowed || level(other) <= level(krate),
                "{krate} must not use {other}; move what they share into a lower folder"
            );
        }
    }
}

#[test]
fn restricted_dependencies_are_used_only_by_their_owners() {
    for (krate, _) in OURS {
        let used = dependencies(krate)
            .remove("dependencies")
            .unwrap_or_default();
        for (foreign, owners) in OWNERS {
            let named = used.contains(*foreign);
            assert!(
                !named || owners.contains(krate),
                "only {owners:?} may depend on {foreign}, not {krate}"
            );
        }
    }
}

#[test]
fn crates_inherit_lints_and_versions_from_the_workspace() {
    for (krate, _) in OURS {
        let text = fs::read_to_string(root().join(krate).join("Cargo.toml")).unwrap();
        assert!(
            text.contains("[lints]\nworkspace = true"),
            "{krate} must use the lints of the workspace"
        );
        for (_, names) in dependencies(krate) {
            for name in names {
                let inherits = [
                    format!("{name}.workspace = true"),
                    format!("{name} = {{ workspace = true"),
                ];
                assert!(
                    inherits.iter().any(|line| text.contains(line)),
                    "{krate}: {name} must take its version from the workspace"
                );
            }
        }
    }
}

#[test]
fn pure_modules_do_no_io() {
    for path in PURE {
        let files = rust_files(&root().join(path));
        assert!(!files.is_empty(), "{path} in the table PURE does not exist");
        for file in files {
            let text = fs::read_to_string(&file).unwrap();
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            let lines = code
                .lines()
                .filter(|line| !line.trim_start().starts_with("//"));
            // The caller passes the time in this type.
            for line in lines.filter(|line| *line != "use tokio::time::Instant;") {
                let found = IMPURE.iter().find(|word| line.contains(**word));
                assert!(found.is_none(), "{}: {line}", file.display());
            }
        }
    }
}

fn rust_files(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::new();
    };
    let paths = entries.map(|entry| entry.unwrap().path());
    let is_test = |path: &PathBuf| {
        path.file_stem()
            .is_some_and(|stem| stem == "tests" || stem == "testing")
    };
    let all = paths.filter(|path| !is_test(path)).flat_map(|path| {
        if path.is_dir() {
            rust_files(&path)
        } else {
            vec![path]
        }
    });
    all.filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect()
}
