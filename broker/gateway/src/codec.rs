//! The encodings of xpra packets: bencode, rencode and rencodeplus.
//!
//! A [`Value`] borrows its bytes. It is checked as a whole when it is parsed, but its parts are
//! decoded only when they are used, so a hello with a thousand values costs no tree, and values
//! that the gateway does not change are forwarded as they came.

mod bencode;
mod rencode;
mod token;
mod value;
mod writer;

pub use value::{Encoding, Value};
pub use writer::Writer;

#[cfg(test)]
mod tests;
