//! Conversion of the markup of man pages to roff.
//!
//! Blank lines separate blocks. The start of a block selects its kind:
//!
//! | start | block |
//! |---|---|
//! | `# ` | section heading |
//! | `## ` | subsection heading |
//! | `- ` | list entry: the first line is its tag, the others are its text |
//! | `+ ` | list entry inside the previous entry |
//! | four spaces | example, copied verbatim |
//! | anything else | paragraph |
//!
//! Outside of examples, backticks select bold and angle brackets italics. References to man pages
//! are bold without markup.

/// Returns the roff source of a page. `file_name` is its name and section, such as `x2gobroker.1`.
pub(crate) fn page(file_name: &str, markup: &str) -> String {
    let (name, section) = file_name.rsplit_once('.').unwrap();
    let title = escaped(&name.to_uppercase());
    let source = concat!("x2gobroker ", env!("CARGO_PKG_VERSION"));
    // No hyphenation or justification, which would break up keys and paths. groff 1.23 restores both
    // from HY and AD.
    let mut roff = format!(
        ".nr HY 0\n.ds AD l\n.TH {title} {section} \"\" \"{source}\" \"X2Go Session Broker\"\n.nh\n.ad l\n"
    );
    let mut separator = "";
    let blocks = markup.split("\n\n").map(|block| block.trim_matches('\n'));
    for block in blocks.filter(|block| !block.is_empty()) {
        roff += &converted(block, separator);
        // A heading already starts a paragraph.
        let is_heading = block.starts_with('#');
        separator = if is_heading { "" } else { ".PP\n" };
    }
    // Adjacent examples are one example with a blank line.
    roff.replace(".EE\n.RE\n.PP\n.RS 4\n.EX\n", "\n")
}

fn converted(block: &str, separator: &str) -> String {
    if let Some(heading) = block.strip_prefix("# ") {
        format!(".SH {}\n", escaped(heading))
    } else if let Some(heading) = block.strip_prefix("## ") {
        format!(".SS {}\n", escaped(heading))
    } else if let Some(entry) = block.strip_prefix("- ") {
        list_entry(entry)
    } else if let Some(entry) = block.strip_prefix("+ ") {
        format!(".RS\n{}.RE\n", list_entry(entry))
    } else if block.starts_with(INDENT) {
        let lines = block.lines().map(|it| it.strip_prefix(INDENT).unwrap());
        let lines: String = lines.map(|it| line(&escaped(it))).collect();
        format!("{separator}.RS 4\n.EX\n{lines}.EE\n.RE\n")
    } else {
        format!("{separator}{}", running_text(block))
    }
}

fn list_entry(entry: &str) -> String {
    let (tag, text) = entry.split_once('\n').unwrap();
    format!(".TP\n{}{}", running_text(tag), running_text(text))
}

/// Returns a text as one line of roff, with its fonts.
fn running_text(text: &str) -> String {
    let words: Vec<String> = text.split([' ', '\n']).map(with_bold_reference).collect();
    let text = escaped(&words.join(" "));
    let text = text.replace('<', "\\fI").replace('>', "\\fR");
    let parts = text.split('`').zip(["\\fB", "\\fR"].into_iter().cycle());
    let text: String = parts.flat_map(|(part, font)| [part, font]).collect();
    // The last part is outside of backticks, so the switch to bold after it is unwanted.
    assert!(text.ends_with("\\fB"), "a backtick is missing: {text}");
    line(text.strip_suffix("\\fB").unwrap())
}

/// Adds backticks to a word such as `ssh(1),`.
fn with_bold_reference(word: &str) -> String {
    match ["(1)", "(5)", "(8)"].iter().find_map(|it| word.find(it)) {
        Some(end) => {
            let (name, rest) = word.split_at(end);
            format!("`{name}`{rest}")
        }
        None => word.to_owned(),
    }
}

/// Ends a line, and keeps roff from reading it as a request.
fn line(text: &str) -> String {
    let guard = if text.starts_with('.') { "\\&" } else { "" };
    format!("{guard}{text}\n")
}

/// Escapes the characters that roff would interpret, or replace with typographic ones.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\e")
        .replace('-', "\\-")
        .replace('\'', "\\(aq")
        .replace('~', "\\(ti")
        .replace('\u{a0}', "\\ ")
}

const INDENT: &str = "    ";
