//! Suggestions for misspelled keys.

use strsim::damerau_levenshtein;

/// Returns the known word that is most similar to this one, if it is similar enough.
pub fn nearest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > MAX_WORD {
        return None;
    }
    // In short words, more edits would make another word.
    let max_edits = (word.chars().count() / 3).clamp(1, MAX_EDITS);
    let word = plain(word);
    let length = word.chars().count();
    let (edits, nearest) = known
        // Much cheaper than the distance, and a file may have thousands of unknown keys.
        .filter(|known| known.chars().count().abs_diff(length) <= max_edits)
        .map(|known| (damerau_levenshtein(&word, &plain(known)), known))
        .min()?;
    (edits <= max_edits).then_some(nearest)
}

/// Ignores case and differences between `-`, `_`, `.` and spaces, the most common mistakes.
fn plain(word: &str) -> String {
    word.to_lowercase().replace(['_', ' ', '.'], "-")
}

/// Longer words are not typing errors, and the cost grows with the square of the length.
const MAX_WORD: usize = 64;

/// Words with a larger distance are not similar.
const MAX_EDITS: usize = 3;

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn similar_words_are_suggested() {
        let known = ["require-password", "require-cookie", "verify-ip", "seeds"];
        for (word, expected) in [
            ("requir-password", Some("require-password")),
            ("Require_Password", Some("require-password")),
            ("require-pasword", Some("require-password")),
            ("require-cookei", Some("require-cookie")),
            ("verify_ip", Some("verify-ip")),
            ("seed", Some("seeds")),
            ("x", None),
            ("", None),
            ("listen", None),
            (&"x".repeat(100), None),
        ] {
            assert_eq!(nearest(word, known.into_iter()), expected, "{word}");
        }
    }
}
