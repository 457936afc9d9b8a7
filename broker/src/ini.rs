//! Parser for the INI dialect of Python's `configparser`, with line numbers.
//!
//! It follows `RawConfigParser` with default settings: `=` or `:` separates key and value.
//! Comments start with `#` or `;` and take a whole line. A line that is indented deeper than
//! its key continues the value. All sections inherit the keys of `[DEFAULT]`. There is no
//! interpolation. Keys are case sensitive.
//!
//! Differences to Python: an indented line that looks like a key or a section starts a new one, except in [`Prose`].
//! `[ name ]` means `[name]`. Invisible characters are ignored. The size of the input is limited.

mod encoding;
mod key_doc;
mod problem;
mod prose;
mod scan;
mod sections;
mod values;

pub(crate) use encoding::decode;
pub use key_doc::KeyDoc;
pub(crate) use key_doc::key;
pub use problem::Problem;
pub use prose::Prose;
pub(crate) use prose::is_among;
pub use scan::{MAX_ERRORS, MAX_ERRORS_IN_SECTION, MAX_FILE_BYTES, MAX_LINE_BYTES, MAX_SECTIONS};
pub use sections::{DEFAULT_SECTION, Entry, Ini, Section};
pub use values::{flag, unquoted};
pub(crate) use values::{with_plain_quotes, without_comments};

#[cfg(test)]
mod tests;
