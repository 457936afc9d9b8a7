//! Values that hold text for people, in which `Phone: 4711` is no key, and `room #214` has no comment.

/// The keys of a file that hold prose.
#[derive(Clone, Copy, Debug)]
pub struct Prose {
    pub keys: &'static [&'static str],
    /// Those of `keys` that hold a colour, whose `#` begins no comment.
    pub colors: &'static [&'static str],
    /// Whether a word before a colon is meant as a key of the file. Such a line ends the prose, so that no setting is
    /// published, or loses its effect.
    pub is_key: fn(&str) -> bool,
}

impl Prose {
    pub const NONE: Self = Self {
        keys: &[],
        colors: &[],
        is_key: |_| true,
    };

    pub(super) fn includes(self, key: &str) -> bool {
        self.keys.contains(&key)
    }

    pub(super) fn is_color(self, key: &str) -> bool {
        self.colors.contains(&key)
    }
}

/// Returns whether a word is one of these keys. Only a compound key may be misspelt, since `Name` is an ordinary word.
pub(crate) fn is_among<'a>(word: &str, mut keys: impl Iterator<Item = &'a str>) -> bool {
    if word.contains(['-', '_']) {
        runtime::nearest(word, keys.filter(|key| key.contains(['-', '_']))).is_some()
    } else {
        keys.any(|key| key == word)
    }
}

/// Returns a colour such as `#8c1515` without the comment that may follow it.
pub(super) fn hash_color(value: &str) -> Option<&str> {
    let color = value.split([' ', '\t']).next()?;
    let is_word = color.strip_prefix('#')?.starts_with(char::is_alphanumeric);
    let comment = value.strip_prefix(color)?.trim_start();
    (is_word && (comment.is_empty() || comment.starts_with(MARKS))).then_some(color)
}

/// Returns the text before the comment, if a line has one. A comment begins at the start of the line, or with `#` or `;`
/// between blanks and outside a pair of double quotes.
pub(super) fn before_comment(line: &str) -> Option<&str> {
    if line.starts_with(MARKS) {
        return Some("");
    }
    let mut quote_end = 0;
    let mut start = 0;
    for word in line.split([' ', '\t']) {
        if start >= quote_end {
            if !word.is_empty() && word.trim_matches(MARKS).is_empty() {
                return line.get(..start).map(str::trim_end);
            }
            // A quote after a number stands for inches.
            if let Some(length) = line
                .get(start..)?
                .strip_prefix('"')
                .and_then(|rest| rest.find('"'))
            {
                quote_end = start + length + 2;
            }
        }
        start += word.len() + 1;
    }
    None
}

const MARKS: [char; 2] = ['#', ';'];
