//! Reads a PO file of gettext.
//!
//! polib gets one entry at a time, so that a mistake has a line and costs only its entry. It panics at malformed lines, and
//! skips unknown ones, so it gets none of these.

use polib::po_file::parse_from_reader;

use crate::plural::PluralForms;

#[derive(Debug, Default)]
pub(crate) struct File {
    /// Without those that are marked as fuzzy.
    pub(crate) entries: Vec<Entry>,
    pub(crate) plural: Option<PluralForms>,
    pub(crate) mistakes: Vec<Mistake>,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) line: u32,
    pub(crate) id: String,
    pub(crate) plural: Option<String>,
    pub(crate) forms: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Mistake {
    pub line: u32,
    pub text: String,
}

/// The lines of one entry.
#[derive(Default)]
struct Block {
    /// The first one that is no comment.
    line: u32,
    text: String,
    has_translation: bool,
    is_fuzzy: bool,
    mistake: Option<Mistake>,
}

impl Entry {
    pub(crate) fn is_translated(&self) -> bool {
        self.forms.iter().any(|form| !form.is_empty())
    }
}

pub(crate) fn parse(bytes: &[u8]) -> File {
    let mut file = File::default();
    let mut block = Block::default();
    let text = decode(bytes).replace("\r\n", "\n");
    for (number, line) in (1..).zip(text.split(['\n', '\r']).map(str::trim)) {
        let begins_entry = line.is_empty()
            || line.starts_with('#')
            || ["msgid", "msgctxt"].contains(&keyword_of(line));
        if begins_entry && block.has_translation {
            file.add(std::mem::take(&mut block));
        }
        if line.starts_with("#~") {
            block.is_fuzzy = false;
        } else if let Some(flags) = line.strip_prefix("#,") {
            block.is_fuzzy |= flags.split(',').any(|flag| flag.trim() == "fuzzy");
        } else if !line.is_empty() && !line.starts_with('#') {
            block.push(number, line);
        }
    }
    if block.line > 0 {
        file.add(block);
    }
    file
}

impl Block {
    fn push(&mut self, number: u32, line: &str) {
        let keyword = keyword_of(line);
        let quoted = line.strip_prefix(keyword).unwrap_or_default().trim_start();
        let is_first = self.line == 0;
        let is_form = matches!(
            keyword.as_bytes(),
            [b'm', b's', b'g', b's', b't', b'r', b'[', b'0'..=b'9', b']']
        );
        let is_known =
            is_form || ["", "msgctxt", "msgid", "msgid_plural", "msgstr"].contains(&keyword);
        // Without this, one entry that lacks its translation would join the next one.
        let is_repeated =
            keyword == "msgid" && self.text.lines().any(|it| keyword_of(it) == keyword);
        let mistake = if line.contains(char::REPLACEMENT_CHARACTER) {
            Some("save this file as UTF-8")
        } else if !is_known || !is_quoted(quoted) || (is_first && keyword.is_empty()) {
            Some(
                "expected a keyword such as msgid or msgstr, and a text in straight quotes; write \\\" for a quote within it",
            )
        } else {
            is_repeated.then_some("the entry before this line has no msgstr")
        };
        if is_first {
            self.line = number;
        }
        self.has_translation |= keyword.starts_with("msgstr");
        if let Some(text) = mistake.filter(|_| self.mistake.is_none()) {
            let text = text.to_owned();
            self.mistake = Some(Mistake { line: number, text });
        }
        self.text += format!("{keyword} {quoted}\n").trim_start();
    }
}

impl File {
    fn add(&mut self, mut block: Block) {
        let mistake = block.mistake.take().or_else(|| {
            let text = self.read(&block).err()?;
            Some(Mistake {
                line: block.line,
                text,
            })
        });
        self.mistakes.extend(mistake);
    }

    fn read(&mut self, block: &Block) -> Result<(), String> {
        if !block.has_translation {
            return Err("this entry has no msgstr".to_owned());
        }
        let parse = |text: &str| {
            parse_from_reader(text.as_bytes())
                .map_err(|error| runtime::printable(&error.to_string()))
        };
        let read = parse(&format!(
            "msgid \"\"\nmsgstr \"Language: en\"\n\n{}",
            block.text
        ))?;
        for message in read.messages() {
            let forms = match message.msgstr() {
                Ok(only) => vec![only.to_owned()],
                Err(_) => message.msgstr_plural().cloned().unwrap_or_default(),
            };
            if message.msgid().is_empty() {
                // polib would split this line wrongly if it has spaces, and assume one form without it.
                let mut headers = forms.iter().flat_map(|it| it.lines());
                let rule = headers.find_map(|line| line.strip_prefix("Plural-Forms:"));
                // A template has no rule yet.
                let rule = rule.filter(|rule| !rule.contains("EXPRESSION"));
                self.plural = rule.map(PluralForms::parse).transpose()?;
            } else if !block.is_fuzzy {
                self.entries.push(Entry {
                    line: block.line,
                    id: message.msgid().to_owned(),
                    plural: message.msgid_plural().ok().map(str::to_owned),
                    forms,
                });
            }
        }
        Ok(())
    }
}

/// Empty for a line that continues a text.
fn keyword_of(line: &str) -> &str {
    line.split([' ', '\t', '"']).next().unwrap_or_default()
}

fn is_quoted(text: &str) -> bool {
    let inner = text.strip_circumfix('"', '"');
    inner.is_some_and(|inner| {
        let plain = inner.replace("\\\\", "").replace("\\\"", "");
        !plain.contains('"') && !plain.ends_with('\\') && inner.len() <= MAX_LINE_BYTES
    })
}

/// Editors on Windows also save as UTF-16. Bytes in a code page become replacement characters, since nothing tells which it is.
fn decode(bytes: &[u8]) -> String {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&Vec::from_iter(
            rest.as_chunks().0.iter().copied().map(unit),
        ))
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    }
}

/// polib splits longer lines.
const MAX_LINE_BYTES: usize = 4096;
