//! Quotes, comments and Booleans in values.

/// Returns the text between quotation marks, or the whole text if it is not quoted.
pub fn unquoted(text: &str) -> &str {
    let between = |mark: char| text.strip_circumfix(mark, mark);
    between('"').or_else(|| between('\'')).unwrap_or(text)
}

/// Replaces the typographic quotes of word processors and web pages by plain ones. Without an opening
/// quote, `’` is an apostrophe, as in the group `amis d’Anna`.
pub(crate) fn with_plain_quotes(text: &str) -> String {
    let text = text.replace(['“', '”', '„'], "\"");
    if text.contains(['‘', '‚']) {
        return text.replace(['‘', '’', '‚'], "'");
    }
    text
}

/// Removes comments after a value: `;` or `#` after a space and outside of double quotes, and the rest
/// of the line.
pub(crate) fn without_comments(value: &str) -> String {
    value
        .split('\n')
        .map(without_comment)
        .collect::<Vec<&str>>()
        .join("\n")
}

fn without_comment(line: &str) -> &str {
    // A blank precedes the value.
    let mut last = ' ';
    let mut is_quoted = false;
    for (at, c) in line.char_indices() {
        if c == '"' && last != '\\' {
            is_quoted = !is_quoted;
        } else if matches!(c, ';' | '#') && matches!(last, ' ' | '\t') && !is_quoted {
            return line.get(..at).unwrap_or_default().trim_end();
        }
        last = c;
    }
    line
}

/// Parses a Boolean as Python's `configparser` does; case insensitive.
pub fn flag(text: &str) -> Option<bool> {
    let is = |words: &[&str]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is(&["1", "yes", "true", "on"]) {
        Some(true)
    } else if is(&["0", "no", "false", "off"]) {
        Some(false)
    } else {
        None
    }
}
