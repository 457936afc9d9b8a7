//! Joins our JavaScript modules into one script, so that a browser never mixes those of two versions.
//!
//! Each module becomes a function that returns its exports. That is enough for the only forms that they use:
//! `import { NAMES } from "PATH";` in one line, and `export` before a constant, a function or a class.

use std::collections::BTreeSet;

macro_rules! modules {
    ($($path:literal),*) => {
        &[$(($path, include_str!(concat!("../../../static/", $path)))),*]
    };
}

/// The path and the text of each module.
const MODULES: &[(&str, &str)] = modules![
    "desktop/applications.js",
    "desktop/catalog.js",
    "desktop/clipboard.js",
    "desktop/connection.js",
    "desktop/files.js",
    "desktop/frames.js",
    "desktop/interruption.js",
    "desktop/jobs.js",
    "desktop/keyboard.js",
    "desktop/main.js",
    "desktop/page.js",
    "desktop/picture.js",
    "desktop/pipeline.js",
    "desktop/progress.js",
    "desktop/quality.js",
    "desktop/saving.js",
    "desktop/selection.js",
    "desktop/sound.js",
    "desktop/toolbar.js",
    "desktop/transfers.js",
    "desktop/typing.js",
    "desktop/warning.js",
    "desktop/wording.js",
    "login.js",
    "prompts.js",
    "texts.js"
];

/// Finds a module by the last part of a path.
fn module(path: &str) -> Option<&'static str> {
    let found = MODULES
        .iter()
        .find(|(known, _)| name_of(known) == name_of(path));
    found.map(|(_, text)| *text)
}

/// Returns a script that runs this module, after all that it imports.
pub(in crate::web) fn join_modules(entry: &'static str) -> String {
    let mut script = "const exportsOf = {};\n".to_owned();
    append(name_of(entry), &mut BTreeSet::new(), &mut script);
    script
}

fn append(name: &'static str, appended: &mut BTreeSet<&'static str>, script: &mut String) {
    let Some(text) = module(name).filter(|_| appended.insert(name)) else {
        return;
    };
    let mut body = String::new();
    let mut exports = Vec::new();
    for line in text.lines() {
        if let Some((names, path)) = parse_import(line) {
            let imported = name_of(path);
            append(imported, appended, script);
            body += &format!("const {names} = exportsOf[{imported:?}];");
        } else if let Some(declaration) = line.strip_prefix("export ") {
            exports.extend(
                declaration
                    .trim_start_matches("async ")
                    .split([' ', '('])
                    .nth(1),
            );
            body += declaration;
        } else {
            body += line;
        }
        body.push('\n');
    }
    let exports = exports.join(", ");
    *script += &format!(
        "exportsOf[{name:?}] = await (async () => {{\n{body}return {{ {exports} }};\n}})();\n"
    );
}

/// Returns the names in their braces, and the path.
fn parse_import(line: &str) -> Option<(&str, &str)> {
    line.strip_circumfix("import ", "\";")?
        .split_once(" from \"")
}

fn name_of(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::{MODULES, join_modules, module, name_of, parse_import};

    #[test]
    fn modules_use_only_forms_that_can_be_joined() {
        for (path, text) in MODULES {
            assert!(
                module(path) == Some(text),
                "two modules have the name of {path}"
            );
            assert!(
                !text.contains("</script") && !text.contains("<!--"),
                "{path}"
            );
            let script = join_modules(path);
            let place = |path| {
                script
                    .find(&format!("\nexportsOf[{:?}]", name_of(path)))
                    .unwrap()
            };
            for line in text.lines() {
                if line.starts_with("import") {
                    let (names, imported) = parse_import(line).expect(line);
                    assert!(names.starts_with('{') && !names.contains(" as "), "{line}");
                    assert!(place(imported) < place(path));
                } else if let Some(declaration) = line.strip_prefix("export ") {
                    let kinds = ["const ", "class ", "function ", "async function "];
                    assert!(
                        kinds.iter().any(|kind| declaration.starts_with(kind)),
                        "{line}"
                    );
                }
            }
            let uses_itself = script.contains(&format!("= exportsOf[{:?}]", name_of(path)));
            assert!(!uses_itself, "{path} is in a cycle of imports");
        }
    }
}
