//! The files of the workspace on which a long test depends.
//!
//! Most files count for every test. Documents and the files of tests count only for the tests whose code names them.
//! The search is textual, and takes everything that could be meant.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::git;

/// The files of a workspace by their relative paths, with changes that are not committed.
#[derive(Debug)]
pub(super) struct Sources(BTreeMap<String, File>);

#[derive(Debug)]
struct File {
    checksum: u64,
    is_shared: bool,
    program: Option<&'static str>,
    /// Empty except for the Rust code of tests and of their harness.
    code: Code,
}

/// What a Rust file says about other files.
#[derive(Debug, Default)]
struct Code {
    modules: BTreeSet<String>,
    files: BTreeSet<String>,
    folders: BTreeSet<String>,
    /// Callers of these methods need not name the module.
    extends_other_types: bool,
}

impl Sources {
    pub(super) fn read(workspace: &Path, paths: Vec<String>) -> Result<Self> {
        let mut files = BTreeMap::new();
        for path in paths {
            if workspace.join(&path).is_file() {
                let file = File::read(workspace, &path);
                files.insert(
                    path.clone(),
                    file.with_context(|| format!("can't read {path}"))?,
                );
            }
        }
        Ok(Self(files))
    }

    /// Returns the Rust files of the long test programs.
    pub(super) fn modules(&self) -> impl Iterator<Item = &str> {
        let paths = self.0.keys().map(String::as_str);
        paths.filter(|path| program(path).is_some())
    }

    /// Returns the files on which the tests in a module depend.
    pub(super) fn inputs(&self, module: &str) -> BTreeSet<&str> {
        let own_program = program(module);
        let mut inputs = BTreeSet::new();
        let [mut modules, mut files, mut folders] = [const { BTreeSet::<&str>::new() }; 3];
        let mut others = Vec::from_iter(self.0.iter().map(|(path, file)| (path.as_str(), file)));
        loop {
            let is_used_module = |path: &str| {
                let stem = path.trim_suffix(".rs");
                let (parent, name) = stem.rsplit_once('/').unwrap_or_default();
                let is_visible = || {
                    PROGRAMS.contains(&parent) || inputs.contains(format!("{parent}.rs").as_str())
                };
                path == module
                    || name == "main"
                    || is_below(module, stem)
                    || modules.contains(name) && is_visible()
            };
            let is_named = |path: &str| {
                // Whoever names `deploy` or `tests` goes on to name a folder in it.
                let rest = path.trim_prefix("deploy/").trim_prefix("tests/");
                let mut names = rest.rsplit('/');
                names.next().is_some_and(|name| files.contains(name))
                    || !path.ends_with(".rs") && names.any(|name| folders.contains(name))
            };
            let found = Vec::from_iter(others.extract_if(.., |(path, file)| {
                let is_own = file.program == own_program;
                file.is_shared
                    || is_named(path)
                    || is_own && (file.code.extends_other_types || is_used_module(path))
            }));
            if found.is_empty() {
                return inputs;
            }
            for (path, File { program, code, .. }) in found {
                inputs.insert(path);
                files.extend(code.files.iter().map(String::as_str));
                folders.extend(code.folders.iter().map(String::as_str));
                if *program == own_program {
                    modules.extend(code.modules.iter().map(String::as_str));
                }
            }
        }
    }

    /// Returns a hash of `context`, and of the names, modes and contents of these files.
    pub(super) fn checksum(&self, inputs: &BTreeSet<&str>, context: &impl Hash) -> u64 {
        let files = inputs.iter().filter_map(|path| self.0.get(*path));
        hash(&(context, Vec::from_iter(files.map(|file| file.checksum))))
    }
}

impl File {
    fn read(workspace: &Path, path: &str) -> std::io::Result<Self> {
        let mode = fs::metadata(workspace.join(path))?.permissions().mode();
        let mut content = fs::read(workspace.join(path))?;
        let mut code = Code::default();
        if path.starts_with("tests/") && path.ends_with(".rs") {
            let text = String::from_utf8_lossy_owned(content);
            code = Code::parse(&text);
            // So that a new file of tests changes nothing for the others.
            let is_declaration = |line: &str| line.starts_with("mod ") && line.ends_with(";\n");
            let lines = text
                .split_inclusive('\n')
                .filter(|line| !is_declaration(line));
            content = String::from_iter(lines).into_bytes();
        }
        Ok(Self {
            checksum: hash(&(path, mode, content)),
            is_shared: is_shared(path),
            program: program(path),
            code,
        })
    }
}

impl Code {
    fn parse(text: &str) -> Self {
        let mut code = Self::default();
        let is_in_name = |c: char| c.is_alphanumeric() || c == '_';
        let is_defined = |name: &str| {
            let words = || text.split(|c| !is_in_name(c));
            let mut pairs = words().zip(words().skip(1));
            pairs.any(|pair| pair == ("struct", name) || pair == ("enum", name))
        };
        for line in text
            .lines()
            .map(str::trim)
            .filter(|line| !line.starts_with("//"))
        {
            for (end, _) in line.match_indices("::").chain(line.match_indices(" as ")) {
                let path = line.split_at(end).0;
                let before = path.trim_end_matches(is_in_name);
                // The harness has modules with the same names.
                if !before.ends_with("tests::") {
                    code.modules.insert(path.trim_prefix(before).to_owned());
                }
            }
            let line = line.replace("join(\"", "/");
            for word in line.split(|c| !is_in_name(c) && !"-./".contains(c)) {
                let name = word
                    .trim_end_matches('/')
                    .rsplit('/')
                    .next()
                    .unwrap_or_default();
                if name.contains('.') {
                    code.files.insert(name.to_owned());
                } else if word.contains('/') {
                    code.files.insert(name.to_owned());
                    code.folders.insert(name.to_owned());
                }
            }
            if line.starts_with("impl ") || line.starts_with("impl<") {
                let mut names = line
                    .split(|c| !is_in_name(c))
                    .filter(|name| !name.is_empty());
                code.extends_other_types |= !names.any(is_defined);
            }
        }
        code
    }
}

/// Returns whether a file counts for every test: as a part of the programs, of the packages, or of the harness.
fn is_shared(path: &str) -> bool {
    let is_in = |folders: &[&str]| folders.iter().any(|folder| is_below(path, folder));
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    let is_harness = is_in(&["tests/src", "tests/farm/systems"])
        || folder == "tests" && !name.ends_with(".rs")
        || folder == "tests/farm" && name.ends_with(".sh");
    is_harness || !(name.ends_with(".md") || is_in(&git::TESTS_AND_DOCUMENTS))
}

/// Returns the long test program of which a file is a module.
fn program(path: &str) -> Option<&'static str> {
    let is_module = |folder: &&str| is_below(path, folder) && path.ends_with(".rs");
    PROGRAMS.into_iter().find(is_module)
}

fn is_below(path: &str, folder: &str) -> bool {
    let rest = path.strip_prefix(folder);
    rest.is_some_and(|rest| rest.starts_with('/'))
}

fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// The farm tests and the seeded simulations. All other tests together take minutes, and always run.
const PROGRAMS: [&str; 2] = ["tests/farm", "tests/faults"];

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{PROGRAMS, Sources};
    use crate::steps::root;

    fn real_sources() -> Sources {
        let mut find = Command::new("find");
        find.args(["README.md", "docs", "deploy/man", "tests/src"])
            .args(PROGRAMS);
        let found = find.current_dir(root()).output().unwrap().stdout;
        let paths = String::from_utf8(found).unwrap();
        Sources::read(&root(), paths.lines().map(str::to_owned).collect()).unwrap()
    }

    #[test]
    fn long_tests_depend_on_the_documents_that_they_follow() {
        let sources = real_sources();
        for (module, document, is_input) in [
            ("farm/readme", "README.md", true),
            ("farm/before_release/ipv6", "README.md", true),
            ("farm/manual", "docs/troubleshooting.md", true),
            ("farm/before_release/spare_ca", "docs/certificates.md", true),
            (
                "farm/before_release/man_examples",
                "deploy/man/x2gobrokerctl.8",
                true,
            ),
            ("farm/readme", "deploy/man/x2gobrokerctl.8", false),
            ("farm/before_release/packages", "docs/browser.md", false),
            ("faults/main", "README.md", false),
        ] {
            let module = format!("tests/{module}.rs");
            assert!(sources.0.contains_key(&module), "{module} is missing");
            let inputs = sources.inputs(&module);
            assert_eq!(inputs.contains(document), is_input, "{module}: {document}");
        }
    }

    /// Otherwise, a test reads the file by a computed name, and would not run again after a change.
    #[test]
    fn each_file_beside_the_long_tests_is_an_input() {
        let sources = real_sources();
        let mut unused = Vec::from_iter(sources.0.keys().map(String::as_str));
        unused.retain(|path| PROGRAMS.iter().any(|folder| path.starts_with(folder)));
        for inputs in sources.modules().map(|module| sources.inputs(module)) {
            unused.retain(|path| !inputs.contains(path));
        }
        assert!(unused.is_empty(), "no test names {unused:?}");
    }
}
