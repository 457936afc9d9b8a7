//! The crates in the shipped programs, as a bill of materials and as a collection of their licences.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::cargo::cargo;
use crate::steps::root;

/// A dependency from crates.io.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Crate {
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
pub(crate) fn shipped_crates(cpus: &[&str]) -> Result<BTreeSet<Crate>> {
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
    let lines = output(tree)?;
    Ok(lines.lines().filter_map(Crate::parse).collect())
}

fn output(mut cargo: Command) -> Result<String> {
    let done = cargo
        .current_dir(root())
        .output()
        .context("can't start cargo")?;
    ensure!(
        done.status.success(),
        "cargo can't list the crates: {}",
        String::from_utf8_lossy(&done.stderr)
    );
    Ok(String::from_utf8_lossy_owned(done.stdout))
}

/// Returns a document in the format CycloneDX 1.5. It has no time and no serial number, which would differ between builds.
pub(crate) fn bill(version: &str, crates: &BTreeSet<Crate>, novnc: &str) -> String {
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

/// Returns the notices that must accompany each copy of the programs for these processors.
pub(crate) fn licences(cpus: &[&str]) -> Result<String> {
    let sources = sources(cpus)?;
    let mut text = STANDARD_LIBRARY.to_owned();
    for Crate {
        name,
        version,
        licence,
    } in shipped_crates(cpus)?
    {
        text += &format!("==== {name} {version}: {licence} ====\n\n");
        let source = sources.get(&format!("{name} {version}"));
        let Source { folder, authors } =
            source.with_context(|| format!("cargo has no sources of {name}"))?;
        let cannot_read = || format!("can't read the files in {}", folder.display());
        let entries = fs::read_dir(folder).with_context(cannot_read)?;
        let files = entries.map(|entry| entry.map(|entry| entry.path()));
        let mut files: BTreeSet<_> = files.collect::<Result<_, _>>().with_context(cannot_read)?;
        files.retain(|file| is_licence(file));
        if files.is_empty() {
            text += &format!("The crate has no licence file. Its authors: {authors}\n\n");
        }
        for file in files {
            text += &String::from_utf8_lossy(&fs::read(file).with_context(cannot_read)?);
            text += "\n";
        }
    }
    Ok(text)
}

const STANDARD_LIBRARY: &str = "==== the standard library of Rust: MIT OR Apache-2.0 ====\n\n\
    Copyright (c) The Rust Project Contributors. The texts of both licences follow below.\n\n";

/// What cargo has downloaded of a crate.
struct Source {
    folder: PathBuf,
    authors: String,
}

/// Returns the sources of all dependencies, by `NAME VERSION`.
fn sources(cpus: &[&str]) -> Result<BTreeMap<String, Source>> {
    let mut metadata = cargo(&["metadata", "--locked", "--format-version=1"]);
    metadata.args(
        cpus.iter()
            .map(|cpu| format!("--filter-platform={cpu}-unknown-linux-gnu")),
    );
    let metadata: Value = serde_json::from_str(&output(metadata)?)
        .context("can't parse the output of cargo metadata")?;
    let source = |package: &Value| {
        let authors = package["authors"]
            .as_array()?
            .iter()
            .filter_map(Value::as_str);
        let authors = Vec::from_iter(authors).join(", ");
        let source = Source {
            folder: Path::new(package["manifest_path"].as_str()?)
                .parent()?
                .to_owned(),
            authors: if authors.is_empty() {
                format!(
                    "see {}",
                    package["repository"].as_str().unwrap_or("crates.io")
                )
            } else {
                authors
            },
        };
        Some((
            format!(
                "{} {}",
                package["name"].as_str()?,
                package["version"].as_str()?
            ),
            source,
        ))
    };
    let packages = metadata
        .get("packages")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    Ok(packages.filter_map(source).collect())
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

    use super::{bill, licences, shipped_crates};

    #[test]
    fn each_crate_has_its_notice() {
        let text = licences(&["x86_64"]).unwrap();
        let sections = Vec::from_iter(text.split("\n==== ").skip(1));
        assert_eq!(sections.len(), shipped_crates(&["x86_64"]).unwrap().len());
        for section in &sections {
            let (name, notice) = section.split_once('\n').unwrap();
            assert!(!notice.trim().is_empty(), "{name}");
        }
        let tokio = sections
            .iter()
            .find(|section| section.starts_with("tokio 1"));
        assert!(tokio.unwrap().contains("Tokio Contributors"));
    }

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
