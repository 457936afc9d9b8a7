//! The crates in the shipped programs, as a bill of materials and as a collection of their licences.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::cargo::cargo;
use crate::steps::root;

/// A dependency from crates.io.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Crate {
    name: String,
    version: String,
    /// An SPDX expression.
    licence: String,
}

impl Crate {
    /// Parses `NAME vVERSION|LICENCE`. Our own crates and macros have more words, and give `None`.
    fn parse(line: &str) -> Option<Self> {
        let (package, licence) = line.split_once('|')?;
        let (name, version) = package.split_once(" v")?;
        (!version.contains(' ')).then(|| Self {
            name: name.to_owned(),
            version: version.to_owned(),
            licence: licence.trim_end_matches(" (*)").replace('/', " OR "),
        })
    }
}

/// Returns the crates that are compiled into the programs, without those that only the build needs.
pub(super) fn shipped_crates(cpus: &[&str]) -> Result<BTreeSet<Crate>> {
    let mut tree = cargo(&[
        "tree",
        "--locked",
        "--workspace",
        "--edges",
        "normal,no-proc-macro",
    ]);
    tree.args(["--exclude=tests", "--exclude=fuzz", "--exclude=xtask"]);
    tree.args(
        cpus.iter()
            .map(|cpu| format!("--target={cpu}-unknown-linux-gnu")),
    );
    tree.args(["--prefix", "none", "--format", "{p}|{l}"]);
    let done = tree
        .current_dir(root())
        .output()
        .context("can't start cargo")?;
    ensure!(
        done.status.success(),
        "cargo tree failed: {}",
        String::from_utf8_lossy(&done.stderr)
    );
    let lines = String::from_utf8_lossy(&done.stdout);
    Ok(lines.lines().filter_map(Crate::parse).collect())
}

/// Returns a document in the format CycloneDX 1.5. It has no time and no serial number, which would differ between builds.
pub(super) fn bill(version: &str, crates: &BTreeSet<Crate>, novnc: &str) -> String {
    let components = crates.iter().map(
        |Crate {
             name,
             version,
             licence,
         }| {
            json!({
                "type": "library",
                "name": name,
                "version": version,
                "purl": format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")),
                "licenses": [{ "expression": licence }],
            })
        },
    );
    let novnc = json!({
        "type": "library",
        "name": "@novnc/novnc",
        "version": novnc,
        "purl": format!("pkg:npm/%40novnc/novnc@{novnc}"),
        "licenses": [{ "expression": "MPL-2.0" }],
    });
    let product = json!({
        "type": "application",
        "name": "x2gobroker",
        "version": version,
        "licenses": [{ "expression": env!("CARGO_PKG_LICENSE") }],
    });
    let bill = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": product },
        "components": Vec::from_iter(components.chain([novnc])),
    });
    format!("{bill:#}\n")
}

/// Returns the licence files of the crates, whose sources `cargo vendor` has written to a folder.
pub(super) fn licences(vendor: &Path, crates: &BTreeSet<Crate>) -> Result<String> {
    let mut text = String::new();
    for Crate {
        name,
        version,
        licence,
    } in crates
    {
        text += &format!("==== {name} {version}: {licence} ====\n\n");
        let folder = vendor.join(format!("{name}-{version}"));
        let cannot_read = || format!("can't read the files in {}", folder.display());
        let entries = fs::read_dir(&folder).with_context(cannot_read)?;
        let files = entries.map(|entry| entry.map(|entry| entry.path()));
        let files: BTreeSet<_> = files.collect::<Result<_, _>>().with_context(cannot_read)?;
        for file in files.iter().filter(|file| is_licence(file)) {
            text += &String::from_utf8_lossy(&fs::read(file).with_context(cannot_read)?);
            text += "\n";
        }
    }
    Ok(text)
}

fn is_licence(file: &Path) -> bool {
    let name = file
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_uppercase();
    file.is_file()
        && ["LICEN", "COPY", "NOTICE"]
            .iter()
            .any(|start| name.starts_with(start))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::{bill, shipped_crates};

    #[test]
    fn bill_names_the_crates_of_the_programs_and_no_others() {
        let bill: Value =
            serde_json::from_str(&bill("1", &shipped_crates(&["x86_64"]).unwrap(), "1.7.0"))
                .unwrap();
        let components = bill["components"].as_array().unwrap();
        let find = |name: &str| {
            components
                .iter()
                .find(|component| component["name"] == name)
        };
        assert_eq!(
            find("chitchat").unwrap()["purl"],
            "pkg:cargo/chitchat@0.11.2"
        );
        assert!(
            find("zstd-sys").unwrap()["purl"]
                .as_str()
                .unwrap()
                .contains("%2Bzstd")
        );
        assert!(find("nonstick").is_some());
        for other in ["proptest", "protox", "serde_derive", "broker"] {
            assert_eq!(find(other), None);
        }
        for component in components {
            let licence = component["licenses"][0]["expression"].as_str().unwrap();
            assert!(
                !licence.is_empty() && !licence.contains(['/', '*']),
                "{component}"
            );
        }
    }
}
