//! Parser of list values such as `a, b` or `['a', 'b']`.

use crate::ini::unquoted;

/// Splits a list. Items are separated by commas or line breaks, trimmed, and without quotes. Empty ones
/// are omitted. If the list has double quotes or is in square brackets, quoted items can contain commas. (The
/// original evaluates text in brackets as Python code; this function only splits it.)
pub(super) fn list_items(text: &str) -> Vec<String> {
    let text = text.trim();
    let items: Vec<&str> = if let Some(inner) = in_brackets(text) {
        quotable_items(inner).iter().map(|item| item.text).collect()
    } else if text.contains('"') {
        quotable_items(text).iter().map(|item| item.text).collect()
    } else {
        let items = text.split([',', '\n']);
        items.map(|item| unquoted(item.trim())).collect()
    };
    let filled = items.into_iter().filter(|item| !item.is_empty());
    filled.map(str::to_owned).collect()
}

/// Whether the text is a plain list. In brackets, only words and quoted texts without backslashes
/// are allowed; Python would interpret anything else.
pub(super) fn is_plain_list(text: &str) -> bool {
    let text = text.trim();
    match in_brackets(text) {
        Some(inner) => quotable_items(inner).iter().all(|item| item.is_plain),
        None => !text.starts_with('[') && !text.ends_with(']'),
    }
}

fn in_brackets(text: &str) -> Option<&str> {
    text.strip_circumfix('[', ']')
}

/// An item of a list in which items can be quoted.
struct Item<'a> {
    /// Without the quotes.
    text: &'a str,
    /// Whether it is a word, or a quoted text without backslashes.
    is_plain: bool,
}

fn quotable_items(list: &str) -> Vec<Item<'_>> {
    let mut items = Vec::new();
    let mut rest = list.trim();
    while !rest.is_empty() {
        let quoted = ['\'', '"']
            .into_iter()
            .find_map(|quote| split_quoted(rest, quote));
        let (text, after) = quoted.unwrap_or_else(|| first_word(rest));
        let after = after.trim_start();
        let is_plain = if quoted.is_some() {
            (after.is_empty() || after.starts_with(',')) && !text.contains('\\')
        } else {
            !text.contains(['\\', '\'', '"', '[', ']', '(', ')', '{', '}'])
        };
        items.push(Item { text, is_plain });
        // The comma after a word is already consumed.
        rest = after.trim_prefix(',').trim_start();
    }
    items
}

/// Splits off the text before the first comma or line break, which it removes.
fn first_word(text: &str) -> (&str, &str) {
    match text.split_once([',', '\n']) {
        Some((item, rest)) => (item.trim_end(), rest),
        None => (text, ""),
    }
}

/// Splits off a string in quotes of this kind. A quote after a backslash belongs to the string.
pub(super) fn split_quoted(text: &str, quote: char) -> Option<(&str, &str)> {
    let text = text.strip_prefix(quote)?;
    let mut is_escaped = false;
    for (idx, c) in text.char_indices() {
        if c == quote && !is_escaped {
            let (inner, rest) = text.split_at_checked(idx)?;
            return Some((inner, rest.strip_prefix(quote)?));
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::{is_plain_list, list_items};

    #[test]
    fn lists_are_split_as_in_the_original() {
        let cases: &[(&str, &[&str])] = &[
            // golden/json-listprofiles: `applications=` is an empty list.
            ("", &[]),
            ("s1", &["s1"]),
            ("s1, s2,s3", &["s1", "s2", "s3"]),
            ("s1,\ns2", &["s1", "s2"]),
            ("s1\ns2, s3", &["s1", "s2", "s3"]),
            ("\"s1\"\ns2\ns3", &["s1", "s2", "s3"]),
            ("'s1', 's2'", &["s1", "s2"]),
            ("a,,b,", &["a", "b"]),
            ("[]", &[]),
            ("['A','B']", &["A", "B"]),
            ("[ \"A, B\" , 'C', ]", &["A, B", "C"]),
            ("[1, 2]", &["1", "2"]),
            ("['open", &["['open"]),
            ("['open]", &["'open"]),
            ("[,]", &[]),
            ("\"A, B\", C", &["A, B", "C"]),
            (r#""A \"B, C\"", D"#, &[r#"A \"B, C\""#, "D"]),
            ("'t Hooft, D'Arcy", &["'t Hooft", "D'Arcy"]),
        ];
        for (text, items) in cases {
            assert_eq!(list_items(text), *items, "{text:?}");
        }
    }

    #[test]
    fn lists_with_other_syntax_are_not_plain() {
        for text in ["a, b", "[]", "['a', \"b\"]", "[a, 'b c',]", "'t Hooft"] {
            assert!(is_plain_list(text), "{text}");
        }
        for text in [
            "['open,]",
            "[\"open]",
            "['a' 'b']",
            "['a\\'b']",
            "[f(x)]",
            "['a'",
            "a]",
        ] {
            assert!(!is_plain_list(text), "{text}");
        }
    }

    proptest! {
        #[test]
        fn splitting_never_panics(text in "\\PC{0,60}", odd in "[\\[\\]'\", ab]{0,30}") {
            for text in [&text, &odd] {
                let items = list_items(text);
                prop_assert!(items.len() <= text.len() + 1);
            }
        }
    }
}
