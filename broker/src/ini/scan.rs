//! Line scanner of the INI parser.

use std::borrow::Cow;
use std::path::Path;

use proto::Code;

use super::problem::Problem;
use super::prose::{Prose, before_comment, hash_color};
use super::sections::{DEFAULT_SECTION, Entry, Ini, Section};
use super::values::{with_plain_quotes, without_comments};

impl Ini {
    /// Parses what is valid, and returns all errors. The first of duplicate keys or sections
    /// wins. The caller decides whether to use a section that has errors. `file` is the name of the
    /// file in errors.
    pub fn parse(
        file: &(impl AsRef<Path> + ?Sized),
        text: &str,
        prose: Prose,
    ) -> (Self, Vec<Problem>) {
        Scan::run(file.as_ref(), text, Repeated::Error, prose)
    }

    /// Like [`Self::parse`], but merges repeated sections, removes comments after values, and replaces typographic
    /// quotes. Not for session profiles: in a value such as a display name or a command, `#`, `;` and quotes can be part of the text.
    pub fn parse_settings(
        file: &(impl AsRef<Path> + ?Sized),
        text: &str,
        prose: Prose,
    ) -> (Self, Vec<Problem>) {
        let (mut ini, mut problems) = Scan::run(file.as_ref(), text, Repeated::Merged, prose);
        problems.extend(ini.take_notes());
        ini.map_values(|entry| {
            let value = with_plain_quotes(&entry.value);
            if !prose.includes(&entry.key) {
                return without_comments(&value);
            }
            if let Some(color) = hash_color(&value).filter(|_| prose.is_color(&entry.key)) {
                return color.to_owned();
            }
            let cuts = value
                .lines()
                .filter_map(before_comment)
                .take(MAX_ERRORS_IN_SECTION);
            problems.extend(cuts.map(|kept| comment_note(file.as_ref(), entry, kept)));
            let lines = value
                .lines()
                .map(|line| before_comment(line).unwrap_or(line));
            Vec::from_iter(lines).join("\n")
        });
        (ini, problems)
    }
}

fn comment_note(file: &Path, entry: &Entry, kept: &str) -> Problem {
    let text = format!("users see a line only as {kept:?}, because the rest is a comment");
    Problem {
        line: Some(entry.line),
        key: Some(entry.key.clone()),
        ..Problem::new(Code::SettingIgnored, text)
            .in_file(file)
            .with_remedy("to show the rest, attach the # or ; to the word before it")
    }
}

/// Parser state between two lines.
struct Scan<'a> {
    file: &'a Path,
    repeated: Repeated,
    prose: Prose,
    ini: Ini,
    errors: Vec<Problem>,
    current: Current,
    /// The last line belongs to a value, so a deeper indented line can continue it.
    in_value: bool,
    /// The last key is a duplicate, so the lines that continue its value are dropped.
    is_duplicate_key: bool,
    /// Indentation of the last key or section header.
    indent: usize,
    line: u32,
    /// Number of errors since the last section header.
    n_errors_here: usize,
}

/// What a second section with the same name means.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repeated {
    /// Probably a copy that should have another name.
    Error,
    /// Lines that were appended to the file.
    Merged,
}

/// The section that receives the next key.
enum Current {
    /// There was no header yet.
    None,
    /// `[DEFAULT]`.
    Defaults,
    /// With its position in `Ini::sections`.
    Section(usize),
}

impl<'a> Scan<'a> {
    fn run(file: &'a Path, text: &str, repeated: Repeated, prose: Prose) -> (Ini, Vec<Problem>) {
        let mut scan = Self {
            file,
            repeated,
            prose,
            ini: Ini::default(),
            errors: Vec::new(),
            current: Current::None,
            in_value: false,
            is_duplicate_key: false,
            indent: 0,
            line: 0,
            n_errors_here: 0,
        };
        if text.len() > MAX_FILE_BYTES {
            scan.give_up("the file is larger than 4 MB; split it, or remove what is not needed");
            return (scan.ini, scan.errors);
        }
        // As in Python's text mode.
        for line in text.replace("\r\n", "\n").split(['\n', '\r']) {
            scan.line = scan.line.saturating_add(1);
            scan.parse_line(&without_invisible(line));
            if scan.errors.len() >= MAX_ERRORS {
                scan.give_up("too many lines can't be read; is this the right file?");
                break;
            }
            if scan.ini.sections.len() > MAX_SECTIONS {
                let text = "the file has more than 10000 sections; remove what is not needed";
                scan.give_up(text);
                break;
            }
        }
        scan.trim_values();
        (scan.ini, scan.errors)
    }

    fn parse_line(&mut self, line: &str) {
        let content = line.trim_matches(is_blank);
        if line.len() > MAX_LINE_BYTES {
            self.in_value = false;
            return self.error("the line is longer than 64 KB; continue it on an indented line");
        }
        if content.is_empty() {
            // An empty line continues the value if a deeper indented line follows.
            return self.continue_value("");
        }
        let indent = line.chars().take_while(|&c| is_blank(c)).count();
        let is_indented = self.in_value && indent > self.indent;
        if content.starts_with(['#', ';']) {
            if is_indented {
                let remedy = "to show it, put a word before the # or ;";
                self.note_omitted_prose("is a comment", remedy);
            }
            return;
        }
        if is_indented {
            if !self.ends_value(content) {
                return self.continue_value(content);
            }
            let remedy =
                "to show it, begin it with two words; if it is a setting, remove its indentation";
            self.note_omitted_prose("is read as a key or a section, and ends the text", remedy);
        }
        self.indent = indent;
        match section_name(content) {
            Some(name) => self.start_section(name),
            None if content.starts_with('[') => self.start_section_with_incomplete_header(content),
            None => self.parse_key(content),
        }
    }

    /// Whether an indented line is `key = value`, `key: value` or a header, and not the next line of the value above.
    fn ends_value(&mut self, content: &str) -> bool {
        let prose = self.prose;
        let above = self
            .section_mut()
            .and_then(|section| section.entries.last());
        let has_key_and_colon = if above.is_some_and(|entry| prose.includes(&entry.key)) {
            word_before(content, ":").is_some_and(prose.is_key)
        } else {
            // Without a space after the colon, `s1:2222` is a host.
            word_before(content, ": ").is_some()
        };
        has_key_and_colon || word_before(content, "=").is_some() || is_header(content)
    }

    /// Adds a note if the current line stands below prose. The note omits the line, which may hold a secret.
    fn note_omitted_prose(&mut self, reason: &str, remedy: &str) {
        let prose = self.prose;
        let file = self.file;
        let line = self.line;
        let Some(section) = self.section_mut() else {
            return;
        };
        let above = section.entries.last();
        let Some(entry) =
            above.filter(|entry| prose.includes(&entry.key) && !prose.is_color(&entry.key))
        else {
            return;
        };
        let text = format!("users do not see this line, because it {reason}");
        let note = Problem {
            line: Some(line),
            ..entry.problem(file, &section.name, text)
        };
        if self.ini.notes.len() < MAX_NOTES {
            let note = note.with_code(Code::SettingIgnored).with_remedy(remedy);
            self.ini.notes.push(note);
        }
    }

    fn start_section(&mut self, name: &str) {
        self.in_value = false;
        self.n_errors_here = 0;
        if name == DEFAULT_SECTION {
            if self.ini.defaults.line == 0 {
                self.ini.defaults.line = self.line;
            }
            self.current = Current::Defaults;
            return;
        }
        if let Some(idx) = self
            .ini
            .index
            .get(name)
            .filter(|_| self.repeated == Repeated::Merged)
        {
            self.current = Current::Section(*idx);
            return;
        }
        let first_line = self.ini.section(name).map(|first| first.line);
        let idx = self.ini.sections.len();
        self.ini.index.entry(name.into()).or_insert(idx);
        let section = Section::new(name.to_owned(), self.line);
        self.ini.sections.push(section);
        self.current = Current::Section(idx);
        if let Some(line) = first_line {
            self.error(format!(
                "the section [{name}] already exists in line {line}; rename or remove one"
            ));
        }
    }

    /// Starts a section whose header is incomplete, such as `[name`, so that the keys below the header are not added
    /// to the previous section. The name is only a guess for messages: the section can't be looked up by name.
    fn start_section_with_incomplete_header(&mut self, content: &str) {
        self.in_value = false;
        self.n_errors_here = 0;
        let guessed_name = content.trim_matches(|c: char| is_blank(c) || matches!(c, '[' | ']'));
        self.current = Current::Section(self.ini.sections.len());
        self.ini.sections.push(Section {
            is_named: false,
            ..Section::new(guessed_name.to_owned(), self.line)
        });
        self.error("expected [name]; until this line is corrected, its section is not used");
    }

    fn parse_key(&mut self, content: &str) {
        if matches!(self.current, Current::None) {
            let text = "this line is before the first section; move it below a line like [section]";
            return self.error(text);
        }
        let Some((key, value)) = content.split_once(['=', ':']) else {
            self.in_value = false;
            let text = "expected key = value; to comment the line out, put # in front of it";
            return self.error(text);
        };
        let key = key.trim_end_matches(is_blank);
        if key.is_empty() {
            self.in_value = false;
            return self.error("the key before the separator is missing; write key = value");
        }
        let line = self.line;
        let Some(section) = self.section_mut() else {
            return;
        };
        if let Some(first) = section.get(key) {
            let first_line = first.line;
            self.in_value = true;
            self.is_duplicate_key = true;
            return self.error(format!(
                "the key {key} is already set in line {first_line}; remove one of them"
            ));
        }
        section.index.insert(key.into(), section.entries.len());
        section.entries.push(Entry {
            key: key.to_owned(),
            value: value.trim_matches(is_blank).to_owned(),
            line,
        });
        self.in_value = true;
        self.is_duplicate_key = false;
    }

    fn continue_value(&mut self, content: &str) {
        if !self.in_value || self.is_duplicate_key {
            return;
        }
        if let Some(entry) = self.section_mut().and_then(|s| s.entries.last_mut()) {
            entry.value.push('\n');
            entry.value.push_str(content);
        }
    }

    fn section_mut(&mut self) -> Option<&mut Section> {
        match self.current {
            Current::None => None,
            Current::Defaults => Some(&mut self.ini.defaults),
            Current::Section(idx) => self.ini.sections.get_mut(idx),
        }
    }

    /// Reports that parsing stops here.
    fn give_up(&mut self, text: &str) {
        let problem = self.problem(None, text);
        self.errors.push(problem);
    }

    fn error(&mut self, text: impl Into<String>) {
        self.n_errors_here += 1;
        if self.n_errors_here <= MAX_ERRORS_IN_SECTION {
            let section = self.section_mut().map(|section| section.name.clone());
            let problem = self.problem(section, text);
            self.errors.push(problem);
        }
    }

    fn problem(&self, section: Option<String>, text: impl Into<String>) -> Problem {
        Problem {
            line: Some(self.line.max(1)),
            section,
            ..Problem::new(Code::SettingUnreadable, text).in_file(self.file)
        }
    }

    /// Removes empty lines after a value, which were parsed as its continuation.
    fn trim_values(&mut self) {
        let defaults = [&mut self.ini.defaults];
        for section in self.ini.sections.iter_mut().chain(defaults) {
            for entry in &mut section.entries {
                let length = entry.value.trim_end_matches(is_blank).len();
                entry.value.truncate(length);
            }
        }
    }
}

/// Parses `[name]`. Like Python, ignores text after the last bracket.
fn section_name(content: &str) -> Option<&str> {
    let (name, _) = content.strip_prefix('[')?.rsplit_once(']')?;
    let name = name.trim_matches(is_blank);
    (!name.is_empty()).then_some(name)
}

/// Whether an indented line is `[section]` or `[section`.
fn is_header(content: &str) -> bool {
    let in_brackets = match content.strip_prefix('[') {
        Some(after_bracket) if !after_bracket.contains(']') => Some(after_bracket),
        Some(_) if content.ends_with(']') => section_name(content),
        Some(_) | None => None,
    };
    // `['a', 'b']` is a list, and `[fd00::1]` an address, so neither is a header.
    in_brackets.is_some_and(|text| !text.is_empty() && !text.contains(['\'', '"', ',', ':']))
}

/// Returns the text before a separator, if it can be a key.
fn word_before<'a>(content: &'a str, separator: &str) -> Option<&'a str> {
    let word = content.split_once(separator)?.0.trim_end_matches(is_blank);
    let may_contain = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    (!word.is_empty() && word.chars().all(may_contain)).then_some(word)
}

/// Removes invisible characters, and replaces no-break spaces by normal ones. Texts that were copied
/// from web pages or Windows have both.
fn without_invisible(line: &str) -> Cow<'_, str> {
    if line.is_ascii() {
        return line.into();
    }
    // U+202C ends a run of text with a set direction. It stays only if the line has a start mark that stays, too.
    let keeps_end_mark = line.contains(['\u{202b}', '\u{202d}', '\u{202e}']);
    line.chars()
        .filter(|c| !INVISIBLE.contains(c))
        .filter(|&c| c != '\u{202c}' || keeps_end_mark)
        .map(|c| match c {
            '\u{a0}' | '\u{202f}' => ' ',
            c => c,
        })
        .collect()
}

/// Maximum file size. 4 MB hold 10,000 long profiles.
pub const MAX_FILE_BYTES: usize = 4 << 20;

/// Maximum number of sections: clients can't show more profiles.
pub const MAX_SECTIONS: usize = 10_000;

/// Maximum line length. A list of a thousand hosts with addresses fits.
pub const MAX_LINE_BYTES: usize = 64 << 10;

/// Maximum number of errors reported for one section.
pub const MAX_ERRORS_IN_SECTION: usize = 10;

/// Maximum number of errors reported for a file; parsing stops there.
pub const MAX_ERRORS: usize = 10_000;

/// Maximum number of notes about omitted lines. More would only repeat the same advice.
const MAX_NOTES: usize = 100;

/// The characters that are removed: soft hyphen, zero-width space, left-to-right mark, left-to-right embedding, word
/// joiner, and byte order mark. Other invisible characters stay, because emojis and some languages need them.
const INVISIBLE: [char; 6] = [
    '\u{ad}', '\u{200b}', '\u{200e}', '\u{202a}', '\u{2060}', '\u{feff}',
];

/// Returns true for characters that Python's `str.strip` removes.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || ('\u{1c}'..='\u{1f}').contains(&c)
}
