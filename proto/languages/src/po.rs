//! Reads a PO file of gettext.
//!
//! A mistake has a line, and costs only its entry. The crates for this format panic at malformed lines, drop them without a
//! word, or allocate as much as a number in the file says.

use std::collections::BTreeMap;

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
    texts: BTreeMap<Keyword, String>,
    /// What a line without a keyword continues.
    last: Option<Keyword>,
    has_translation: bool,
    is_fuzzy: bool,
    mistake: Option<Mistake>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Keyword {
    Context,
    Id,
    Plural,
    Form(u32),
}

impl Entry {
    pub(crate) fn is_translated(&self) -> bool {
        self.forms.iter().any(|form| !form.is_empty())
    }
}

pub(crate) fn parse(bytes: &[u8]) -> File {
    let mut file = File::default();
    let mut block = Block::default();
    let text = encoding::decode(bytes).replace("\r\n", "\n");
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
        if self.line == 0 {
            self.line = number;
        }
        self.has_translation |= line.starts_with("msgstr");
        if let Err(text) = self.read(line) {
            let text = text.to_owned();
            self.mistake.get_or_insert(Mistake { line: number, text });
        }
    }

    fn read(&mut self, line: &str) -> Result<(), &'static str> {
        if line.contains(char::REPLACEMENT_CHARACTER) {
            return Err("save this file as UTF-8");
        }
        let word = keyword_of(line);
        let keyword = match word {
            "" => self.last,
            "msgctxt" => Some(Keyword::Context),
            "msgid" => Some(Keyword::Id),
            "msgid_plural" => Some(Keyword::Plural),
            "msgstr" => Some(Keyword::Form(0)),
            _ => word
                .strip_circumfix("msgstr[", "]")
                .and_then(|index| index.parse().ok().map(Keyword::Form)),
        };
        // The escapes that editors write are those of JSON.
        let text = serde_json::from_str::<String>(line.trim_prefix(word)).ok();
        let (keyword, text) = keyword.zip(text).ok_or(
            "expected a keyword such as msgid or msgstr, and a text in straight quotes; write \\\" for a quote within it",
        )?;
        if !word.is_empty() && self.texts.contains_key(&keyword) {
            return Err(match keyword {
                Keyword::Form(_) => "the entry has this msgstr twice",
                _ => "the entry before this line has no msgstr",
            });
        }
        self.texts.entry(keyword).or_default().push_str(&text);
        self.last = Some(keyword);
        Ok(())
    }
}

impl File {
    fn add(&mut self, mut block: Block) {
        let line = block.line;
        let mistake = block.mistake.take().or_else(|| {
            let text = self.read(block).err()?;
            Some(Mistake { line, text })
        });
        self.mistakes.extend(mistake);
    }

    fn read(&mut self, mut block: Block) -> Result<(), String> {
        let id = block.texts.remove(&Keyword::Id);
        let id = id.ok_or("this entry has no msgid")?;
        let forms = (0..).map_while(|index| block.texts.remove(&Keyword::Form(index)));
        let forms = Vec::from_iter(forms);
        if forms.is_empty() {
            return Err("this entry has no msgstr".to_owned());
        }
        if id.is_empty() {
            let mut headers = forms.iter().flat_map(|it| it.lines());
            let rule = headers.find_map(|line| line.strip_prefix("Plural-Forms:"));
            // A template has no rule yet.
            let rule = rule.filter(|rule| !rule.contains("EXPRESSION"));
            self.plural = rule.map(PluralForms::parse).transpose()?;
        } else if !block.is_fuzzy {
            self.entries.push(Entry {
                line: block.line,
                id,
                plural: block.texts.remove(&Keyword::Plural),
                forms,
            });
        }
        Ok(())
    }
}

/// Empty for a line that continues a text.
fn keyword_of(line: &str) -> &str {
    line.split([' ', '\t', '"']).next().unwrap_or_default()
}
