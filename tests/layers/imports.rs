//! Reads which files of a crate import items of each other, and finds circles among them.
//!
//! This is no whole parser of Rust: it follows `use` and other paths to the file that defines the item.
//! It does not see calls of methods, nor paths in strings.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The names that files import, by importing and defining file.
type Imports = BTreeMap<PathBuf, BTreeMap<PathBuf, BTreeSet<String>>>;

/// The modules of a crate. The first one is its root.
#[derive(Default)]
struct Crate {
    modules: Vec<Module>,
}

#[derive(Default)]
struct Module {
    file: PathBuf,
    parent: usize,
    children: BTreeMap<String, usize>,
    items: BTreeSet<String>,
    uses: Vec<Use>,
    /// All paths in the code, also those of a single name.
    paths: Vec<Vec<String>>,
}

/// A name that a `use` declares. The last part of a glob import is `*`.
struct Use {
    name: String,
    path: Vec<String>,
    is_exported: bool,
}

/// Returns the imports between the files of the crate with this root file.
pub(crate) fn of_crate(root: &Path) -> Imports {
    let mut krate = Crate::default();
    krate.read_file(root, root.parent().unwrap(), 0);
    krate.imports()
}

/// Returns the imports that are part of a circle, as lines `importing file -> defining file: names`.
pub(crate) fn circles(root: &Path) -> Vec<String> {
    let folder = root.parent().unwrap();
    let imports = of_crate(root);
    let reached: BTreeMap<&Path, BTreeSet<&Path>> = imports
        .keys()
        .map(|file| (file.as_path(), reached(&imports, file)))
        .collect();
    let name = |file: &Path| file.strip_prefix(folder).unwrap().display().to_string();
    let mut lines = Vec::new();
    for (from, imported) in &imports {
        for (to, items) in imported {
            let leads_back = |reached: &BTreeSet<&Path>| reached.contains(from.as_path());
            if reached.get(to.as_path()).is_some_and(leads_back) {
                let items = Vec::from_iter(items.iter().map(String::as_str)).join(", ");
                lines.push(format!("{} -> {}: {items}", name(from), name(to)));
            }
        }
    }
    lines
}

/// Returns the files that a file imports, directly or through others.
fn reached<'a>(imports: &'a Imports, file: &'a Path) -> BTreeSet<&'a Path> {
    let mut found = BTreeSet::new();
    let mut left = vec![file];
    while let Some(file) = left.pop() {
        let next = imports.get(file).into_iter().flat_map(BTreeMap::keys);
        left.extend(
            next.map(PathBuf::as_path)
                .filter(|next| found.insert(*next)),
        );
    }
    found
}

impl Crate {
    /// Reads a module and its children, whose files are in `folder`. Returns its index.
    fn read_file(&mut self, file: &Path, folder: &Path, parent: usize) -> usize {
        let text = fs::read_to_string(file)
            .unwrap_or_else(|error| panic!("reading {}: {error}", file.display()));
        self.read(&without_tests(&tokens(&text)), file, folder, parent)
    }

    fn read(&mut self, code: &[&str], file: &Path, folder: &Path, parent: usize) -> usize {
        let own = self.modules.len();
        self.modules.push(Module {
            file: file.to_owned(),
            parent,
            ..Module::default()
        });
        let mut depth = 0;
        let mut at = 0;
        while let Some(token) = code.get(at) {
            let next = code.get(at + 1).copied().unwrap_or_default();
            let before = at.checked_sub(1).map_or("", |before| code[before]);
            let is_item = depth == 0 && ITEMS.contains(token) && is_name(next);
            at += 1;
            match *token {
                "{" | "(" | "[" => depth += 1,
                "}" | ")" | "]" => depth -= 1,
                "mod" if is_name(next) => {
                    let inside = folder.join(next);
                    let child = if code[at + 1] == ";" {
                        self.read_file(&inside.with_extension("rs"), &inside, own)
                    } else {
                        let length = item_length(&code[at + 1..]);
                        let block = &code[at + 2..at + length];
                        at += length + 1;
                        self.read(block, file, &inside, own)
                    };
                    self.modules[own].children.insert(next.to_owned(), child);
                }
                // Not the bound `use<'a>`.
                "use" if next != "<" => {
                    let end = code[at..].iter().position(|token| *token == ";").unwrap();
                    let is_exported = ["pub", ")"].contains(&before);
                    let names = used_names(&code[at..=at + end], is_exported);
                    self.modules[own].uses.extend(names);
                    at += end;
                }
                _ if is_item => {
                    self.modules[own].items.insert(next.to_owned());
                    at += 1;
                }
                // Not a field, a method, or the rest of a path.
                name if is_name(name) && ![".", "fn", "::"].contains(&before) => {
                    let mut path = vec![name.to_owned()];
                    while let Some(["::", name]) = code.get(at..at + 2)
                        && is_name(name)
                    {
                        path.push((*name).to_owned());
                        at += 2;
                    }
                    self.modules[own].paths.push(path);
                }
                _ => {}
            }
        }
        own
    }

    fn imports(&self) -> Imports {
        let mut imports = Imports::new();
        for (own, module) in self.modules.iter().enumerate() {
            // A file that only exports an item does not need it.
            let uses = module.uses.iter().filter(|name| !name.is_exported);
            let used = uses.map(|name| &name.path).chain(&module.paths);
            for path in used {
                let Some((definition, item)) = self.definition(own, path, MAX_STEPS) else {
                    continue;
                };
                let file = &self.modules[definition].file;
                if *file != module.file {
                    let of_file = imports.entry(module.file.clone()).or_default();
                    of_file.entry(file.clone()).or_default().insert(item);
                }
            }
        }
        imports
    }

    /// Returns the name of the item at `path`, as seen from a module, and the module that defines it.
    /// Returns none for items of other crates, and for modules.
    fn definition(&self, from: usize, path: &[String], steps: usize) -> Option<(usize, String)> {
        let (first, rest) = path.split_first()?;
        let steps = steps.checked_sub(1)?;
        let module = &self.modules[from];
        match first.as_str() {
            "crate" => return self.definition(0, rest, steps),
            "self" => return self.definition(from, rest, steps),
            "super" => return self.definition(module.parent, rest, steps),
            _ => {}
        }
        // A module can have the name of a function.
        if let Some(child) = module.children.get(first).filter(|_| !rest.is_empty()) {
            return self.definition(*child, rest, steps);
        }
        if module.items.contains(first) {
            return Some((from, first.clone()));
        }
        module.uses.iter().find_map(|used| {
            let target = match used.path.split_last()? {
                (last, folder) if last == "*" => [folder, path].concat(),
                _ if used.name == *first => [&used.path, rest].concat(),
                _ => return None,
            };
            self.definition(from, &target, steps)
        })
    }
}

/// Returns the names that `use` declares, from the tokens behind it up to the semicolon.
fn used_names(tokens: &[&str], is_exported: bool) -> Vec<Use> {
    let mut names = Vec::new();
    let mut path: Vec<String> = Vec::new();
    // The lengths of the path before each open brace.
    let mut groups = vec![0];
    let mut name = None;
    for token in tokens {
        match *token {
            "::" | "as" => {}
            "{" => {
                groups.push(path.len());
                name = None;
            }
            "," | "}" | ";" => {
                if let Some(name) = name.take() {
                    names.push(Use {
                        name,
                        path: path.clone(),
                        is_exported,
                    });
                }
                if *token == "}" {
                    groups.pop();
                }
                path.truncate(groups.last().copied().unwrap_or_default());
            }
            // `a::{self}` is `a`.
            "self" if !path.is_empty() => name = path.last().cloned(),
            part => {
                name = Some(part.to_owned());
                path.push(part.to_owned());
            }
        }
    }
    names
}

/// Removes all items, fields and statements with the attribute `#[cfg(test)]`.
fn without_tests<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut code = Vec::new();
    let mut rest = tokens;
    while let Some((first, others)) = rest.split_first() {
        if let Some(item) = rest.strip_prefix(&["#", "[", "cfg", "(", "test", ")", "]"]) {
            rest = &item[item_length(item)..];
        } else {
            code.push(*first);
            rest = others;
        }
    }
    code
}

/// Returns the number of tokens up to the end of an item, field or statement.
fn item_length(tokens: &[&str]) -> usize {
    let mut depth = 0;
    let mut before = "";
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "(" | "[" | "{" | "<" => depth += 1,
            // An arrow closes nothing.
            ">" if ["-", "="].contains(&before) => {}
            ")" | "]" | "}" | ">" => depth -= 1,
            _ => {}
        }
        if depth == 0 && ["}", ";", ","].contains(token) {
            return at + 1;
        }
        before = token;
    }
    tokens.len()
}

/// Splits source code into names, `::` and other single characters, without comments, literals and
/// lifetimes.
fn tokens(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let is_part = |c: char| c.is_alphanumeric() || c == '_';
        let word = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        let length = match first {
            '/' if rest.starts_with("//") => rest.find('\n').unwrap_or(rest.len()),
            '/' if rest.starts_with("/*") => rest.find("*/").unwrap() + 2,
            '"' => string_length(rest),
            '\'' => quote_length(rest),
            'r' | 'b' if raw_string_length(rest).is_some() => raw_string_length(rest).unwrap(),
            '0'..='9' => word,
            _ if first.is_whitespace() => first.len_utf8(),
            _ => {
                let length = match first {
                    ':' if rest.starts_with("::") => 2,
                    _ => word.max(first.len_utf8()),
                };
                tokens.push(&rest[..length]);
                length
            }
        };
        rest = &rest[length..];
    }
    tokens
}

fn string_length(text: &str) -> usize {
    let mut is_escaped = true;
    let end = text.find(|c| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    });
    end.unwrap() + 1
}

/// Returns the length of a raw string such as `r#"…"#`, with its prefix.
fn raw_string_length(text: &str) -> Option<usize> {
    let quoted = text.trim_start_matches('b').strip_prefix('r')?;
    let inner = quoted.trim_start_matches('#').strip_prefix('"')?;
    let n_hashes = quoted.len() - inner.len() - 1;
    let end = format!("\"{}", "#".repeat(n_hashes));
    Some(text.len() - inner.len() + inner.find(&end)? + end.len())
}

/// Returns the length of a character literal, or of the quote of a lifetime and its name.
fn quote_length(text: &str) -> usize {
    let mut inner = text.char_indices().skip(1);
    match (inner.next(), inner.next()) {
        // The character behind the backslash can be a quote.
        (Some((_, '\\')), _) => 3 + text[3..].find('\'').unwrap() + 1,
        (_, Some((end, '\''))) => end + 1,
        _ => {
            1 + text[1..]
                .find(|c: char| !c.is_alphanumeric() && c != '_')
                .unwrap()
        }
    }
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// Keywords before the name of an item.
const ITEMS: &[&str] = &["const", "enum", "fn", "static", "struct", "trait", "type"];
/// More than any path needs. Glob imports can refer to each other.
const MAX_STEPS: usize = 16;

#[test]
fn circles_are_found_through_exports_and_not_in_tests() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
    fs::create_dir(folder.path().join("parent")).unwrap();
    write(
        "lib.rs",
        "mod parent;\npub use parent::{child::{self, Item}, Thing as Other};\n",
    );
    write(
        "parent.rs",
        "pub mod child;\npub use child::Item;\npub struct Thing;\nconst fn run() {}\n\
         #[cfg(test)]\nmod tests { use super::child::function; }\n",
    );
    let child = "//! super::run\nuse crate::Other;\npub struct Item<'a>(&'a Other, char);\n\
                 pub fn function() -> Item { Item('\\'', \"super::run()\") }\n";
    write("parent/child.rs", child);
    let found = || circles(&folder.path().join("lib.rs"));
    assert_eq!(found(), [""; 0]);

    write(
        "parent.rs",
        "pub mod child;\npub struct Thing;\nfn run() { child::function(); }\n",
    );
    let expected = [
        "parent/child.rs -> parent.rs: Thing",
        "parent.rs -> parent/child.rs: function",
    ];
    assert_eq!(found(), expected);
}
