//! Texts of other hosts and of clients, made safe for terminals and log lines.

use proto::controls_display;

/// Removes control characters and direction marks, so that a text can't control the terminal of its reader.
pub fn printable(text: &str) -> String {
    text.chars().filter(|c| !controls_display(*c)).collect()
}

/// Like [`printable`], but keeps line ends and tabs.
pub fn printable_lines(text: &str) -> String {
    let is_text = |c: &char| !controls_display(*c) || matches!(c, '\n' | '\t');
    text.chars().filter(is_text).collect()
}

/// Returns a name or address from a request, in quotes if it could imitate other fields of a log line.
pub fn log_name(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "_.:@+-\\".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("{text:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::log_name;

    #[test]
    fn only_plain_names_have_no_quotes() {
        for (name, expected) in [
            ("alice", "alice"),
            ("OFFICE\\jürgen", "OFFICE\\jürgen"),
            ("2001:db8::1", "2001:db8::1"),
            ("", "\"\""),
            ("a client=10.0.0.1", "\"a client=10.0.0.1\""),
            ("a\nERROR", "\"a\\nERROR\""),
        ] {
            assert_eq!(log_name(name), expected);
        }
    }
}
