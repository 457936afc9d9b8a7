//! Labels of an X2Go server, by which operators select servers.

use std::collections::BTreeMap;
use std::fmt;

/// The labels of a server: at most 16, each with a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Labels(BTreeMap<String, String>);

/// A condition on the labels of a server: `rack=b`, `gpu` for any value, or `all` for all servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelCondition {
    key: String,
    value: Option<String>,
}

/// An invalid label.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// The text has another form.
    #[error(
        "{0:?} is not a label such as rack=b: use letters, digits, '-', '_' and '.', at most {MAX_WORD_BYTES} on each side"
    )]
    Invalid(String),
    /// There are too many labels.
    #[error("more than {MAX_LABELS} labels")]
    TooMany,
}

impl Labels {
    /// Adds a label.
    pub fn add(&mut self, key: &str, value: &str) -> Result<(), LabelError> {
        if !is_word(key) || !is_word(value) {
            let text = format!("{key}={value}");
            return Err(LabelError::Invalid(text.chars().take(64).collect()));
        }
        if self.0.len() >= MAX_LABELS && !self.0.contains_key(key) {
            return Err(LabelError::TooMany);
        }
        self.0.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    /// Parses labels such as `gpu=yes rack=b`, as [`Display`](fmt::Display) writes them.
    pub fn parse(text: &str) -> Result<Self, LabelError> {
        let mut labels = Self::default();
        for label in text.split_ascii_whitespace() {
            let (key, value) = label.split_once('=').unwrap_or((label, ""));
            labels.add(key, value)?;
        }
        Ok(labels)
    }

    /// Returns whether the condition is fulfilled.
    pub fn fulfil(&self, condition: &LabelCondition) -> bool {
        let found = self.0.get(&condition.key);
        match &condition.value {
            Some(value) => found == Some(value),
            None => found.is_some() || condition.is_all(),
        }
    }

    /// Returns the label, if it fulfils a condition without a value although it says no, as `gpu=no` does for `gpu`.
    pub fn saying_no(&self, condition: &LabelCondition) -> Option<(&str, &str)> {
        let (key, value) = self.0.get_key_value(&condition.key)?;
        let is_no = ["no", "n", "false", "off", "none", "0"]
            .iter()
            .any(|no| value.eq_ignore_ascii_case(no));
        (is_no && condition.value.is_none()).then_some((key, value))
    }
}

impl LabelCondition {
    /// Returns whether this is `all`, which every server fulfils.
    pub fn is_all(&self) -> bool {
        self.key == "all" && self.value.is_none()
    }

    /// Parses `KEY=VALUE` or `KEY`.
    pub fn parse(text: &str) -> Result<Self, LabelError> {
        let (key, value) = match text.split_once('=') {
            Some((key, value)) => (key, Some(value)),
            None => (text, None),
        };
        let is_valid = is_word(key) && value.is_none_or(is_word);
        if !is_valid {
            return Err(LabelError::Invalid(text.chars().take(64).collect()));
        }
        Ok(Self {
            key: key.to_owned(),
            value: value.map(str::to_owned),
        })
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (idx, (key, value)) in self.0.iter().enumerate() {
            let space = if idx == 0 { "" } else { " " };
            write!(f, "{space}{key}={value}")?;
        }
        Ok(())
    }
}

fn is_word(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=MAX_WORD_BYTES).contains(&text.len()) && text.bytes().all(is_allowed)
}

pub const MAX_LABELS: usize = 16;
pub const MAX_WORD_BYTES: usize = 32;

/// The longest text: all labels with their equals signs and spaces.
pub(crate) const MAX_LABELS_BYTES: usize = MAX_LABELS * (2 * MAX_WORD_BYTES + 2);

#[cfg(test)]
mod tests {
    use super::{LabelCondition, LabelError, Labels, MAX_LABELS, MAX_LABELS_BYTES};

    #[test]
    fn labels_round_trip_and_fulfil_conditions() {
        let labels = Labels::parse("rack=b gpu=yes").unwrap();
        assert_eq!(labels.to_string(), "gpu=yes rack=b");
        for (text, expected) in [
            ("rack=b", true),
            ("rack", true),
            ("rack=a", false),
            ("room", false),
            ("b", false),
            ("all", true),
            ("all=b", false),
        ] {
            let condition = LabelCondition::parse(text).unwrap();
            assert_eq!(labels.fulfil(&condition), expected, "{text}");
        }
        for text in ["", "=b", "rack=", "a=b=c", "rack b"] {
            LabelCondition::parse(text).unwrap_err();
        }
    }

    #[test]
    fn invalid_labels_are_refused() {
        for text in ["rack", "rack=", "=b", "a=b=c", "rack=ä", &"x".repeat(33)] {
            let error = Labels::parse(text).unwrap_err();
            assert!(matches!(error, LabelError::Invalid(_)), "{text}");
        }
        let labels = |n| (0..n).map(|n| format!("{n:032}={n:032} "));
        let most: String = labels(MAX_LABELS).collect();
        assert!(Labels::parse(&most).unwrap().to_string().len() < MAX_LABELS_BYTES);
        let more: String = labels(MAX_LABELS + 1).collect();
        assert_eq!(Labels::parse(&more), Err(LabelError::TooMany));
    }
}
