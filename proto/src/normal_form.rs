//! The form in which names are compared where no account decides.

use unicode_normalization::UnicodeNormalization as _;

/// Returns a name without the differences that people don't see or don't mean: case, composed or separate
/// accents, wide letters. Names in this form are compared only where no account decides who is meant.
pub fn normal_form(name: &str) -> String {
    in_normal_form(name).collect()
}

/// Returns whether `normal` is the [`normal_form`] of a name. Stops at the first difference.
pub fn has_normal_form(name: &str, normal: &str) -> bool {
    in_normal_form(name).eq(normal.chars())
}

fn in_normal_form(name: &str) -> impl Iterator<Item = char> {
    // By way of capitals, because some letters have two small ones, such as σ and ς.
    name.nfkc()
        .flat_map(char::to_uppercase)
        .flat_map(char::to_lowercase)
}

/// Returns whether two names differ at most in case. Faster than [`normal_form`] for many names.
pub fn is_same_in_any_case(one: &str, other: &str) -> bool {
    in_small_letters(one).eq(in_small_letters(other))
}

fn in_small_letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().flat_map(char::to_lowercase)
}

#[cfg(test)]
mod tests {
    use super::{is_same_in_any_case, normal_form};

    #[test]
    fn names_are_compared_as_people_read_them() {
        for (one, other) in [
            ("Ben", "ben"),
            ("JÖRG", "jörg"),
            ("Jo\u{308}rg", "jörg"),
            ("ΝΙΚΟΣ", "νικος"),
            ("Weiß", "WEISS"),
            ("ｂｅｎ", "ben"),
            ("CORP\\Ben", "corp\\ben"),
        ] {
            assert_eq!(normal_form(one), normal_form(other), "{one} {other}");
        }
        assert!(is_same_in_any_case("JÖRG", "jörg"));
        assert!(!is_same_in_any_case("jörg", "jörgen"));
        for (one, other) in [("jörg", "jorg"), ("ben", "benn"), ("a b", "ab")] {
            assert_ne!(normal_form(one), normal_form(other), "{one} {other}");
        }
    }
}
