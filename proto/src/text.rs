//! What users read, as data: whole sentences with named values. The place that knows the user's language renders them.
//!
//! The English sentence is also its ID in the catalogues, as in gettext. A test finds all uses of the macros here.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

/// A sentence, such as `text!("Logging in to {server}…", server = node.short())`.
#[macro_export]
macro_rules! text {
    ($id:literal $(, $name:ident $(= $value:expr)?)* $(,)?) => {
        $crate::Text::new($id, None, [$((stringify!($name), $crate::text!(@ $name $($value)?))),*])
    };
    (@ $name:ident) => { $crate::Text::from($name) };
    (@ $name:ident $value:expr) => { $crate::Text::from($value) };
}

/// A sentence with the value `count`, in its singular and its plural.
#[macro_export]
macro_rules! plural {
    ($one:literal, $other:literal, $count:expr $(,)?) => {
        $crate::Text::new(
            $one,
            Some(($other, $count)),
            [("count", $crate::Text::from($count))],
        )
    };
}

/// `Display` gives English, for logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Text(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
enum Part {
    /// A name, or the words of an operator or of another program.
    Verbatim(String),
    Sentence {
        id: &'static str,
        #[serde(skip)]
        plural: Option<(&'static str, u64)>,
        values: BTreeMap<&'static str, Text>,
    },
}

/// Returns the translation of an ID, for a count if it has a plural.
pub type Lookup<'a> = &'a dyn Fn(&str, Option<u64>) -> Option<&'a str>;

impl Text {
    /// For the macros.
    pub fn new(
        id: &'static str,
        plural: Option<(&'static str, u64)>,
        values: impl IntoIterator<Item = (&'static str, Self)>,
    ) -> Self {
        let values = values.into_iter().collect();
        Self(vec![Part::Sentence { id, plural, values }])
    }

    /// Appends further sentences.
    #[must_use]
    pub fn then(mut self, next: impl Into<Option<Self>>) -> Self {
        self.0.extend(next.into().unwrap_or_default().0);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether it is the same in all languages.
    pub fn is_verbatim(&self) -> bool {
        self.0.iter().all(|part| matches!(part, Part::Verbatim(_)))
    }

    pub fn render(&self, lookup: Lookup<'_>) -> String {
        let parts = self.0.iter().map(|part| match part {
            Part::Verbatim(text) => text.clone(),
            Part::Sentence { id, plural, values } => {
                let english = plural
                    .filter(|(_, count)| *count != 1)
                    .map_or(*id, |it| it.0);
                let pattern = lookup(id, plural.map(|(_, count)| count)).unwrap_or(english);
                fill(pattern, |name| Some(values.get(name)?.render(lookup)))
            }
        });
        Vec::from_iter(parts).join(" ")
    }
}

/// Replaces each `{name}` that has a value. Braces in the values mean nothing.
pub fn fill(pattern: &str, mut value_of: impl FnMut(&str) -> Option<String>) -> String {
    let mut pieces = pattern.split('{');
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let placeholder = piece.split_once('}');
        filled += &match placeholder.and_then(|(name, rest)| Some(value_of(name)? + rest)) {
            Some(replaced) => replaced,
            None => format!("{{{piece}"),
        };
    }
    filled
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(&|_, _| None))
    }
}

impl std::error::Error for Text {}

impl From<String> for Text {
    fn from(verbatim: String) -> Self {
        let part = Some(verbatim).filter(|text| !text.is_empty());
        Self(Vec::from_iter(part.map(Part::Verbatim)))
    }
}

impl From<&str> for Text {
    fn from(verbatim: &str) -> Self {
        verbatim.to_owned().into()
    }
}

impl From<u64> for Text {
    fn from(number: u64) -> Self {
        number.to_string().into()
    }
}

#[cfg(test)]
mod tests {
    use super::Text;

    #[test]
    fn values_are_put_into_the_translation_and_stay_text() {
        let id = "{name} for {time}, {unknown} {";
        let time = |count: u64| {
            Text::new(
                "{count} day",
                Some(("{count} days", count)),
                [("count", count.into())],
            )
        };
        let text = |count| Text::new(id, None, [("name", "{time}".into()), ("time", time(count))]);
        assert_eq!(text(1).to_string(), "{time} for 1 day, {unknown} {");
        let translated = text(2)
            .then(Text::from("{name}"))
            .render(&|wanted, count| match count {
                Some(2) => Some("{count} Tagen"),
                _ => (wanted == id).then_some("Seit {time}: {name}."),
            });
        assert_eq!(translated, "Seit 2 Tagen: {time}. {name}");
    }
}
