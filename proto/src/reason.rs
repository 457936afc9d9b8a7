//! Reasons for the state of a server, as operators see them.

/// Converts a reason to a single line of at most 160 characters. One that was cut ends with `…`.
pub fn reason_line(text: &str) -> String {
    let is_cut = text.chars().count() > MAX_REASON_CHARS;
    let kept = text.chars().take(MAX_REASON_CHARS - usize::from(is_cut));
    let line = kept.map(|c| if controls_display(c) { ' ' } else { c });
    line.chain(is_cut.then_some('…')).collect()
}

/// Returns whether a character changes how a terminal or a page shows the text after it: control characters, and
/// marks of the writing direction.
pub fn controls_display(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Longer texts belong in the agent's log.
pub const MAX_REASON_CHARS: usize = 160;

#[cfg(test)]
mod tests {
    use super::reason_line;

    #[test]
    fn reason_is_cut_to_one_short_line() {
        assert_eq!(reason_line("a\nb"), "a b");
        assert_eq!(reason_line(&"x".repeat(1000)).chars().count(), 160);
    }

    #[test]
    fn reason_keeps_its_direction_and_shows_a_cut() {
        assert_eq!(reason_line("disk\u{202e}!"), "disk !");
        let cut = reason_line(&"x".repeat(161));
        assert_eq!(cut, "x".repeat(159) + "…");
        assert_eq!(reason_line(&cut), cut);
    }
}
