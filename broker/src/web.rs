//! The pages for browsers. Their HTML is in `broker/templates`, and their scripts and styles in `broker/static`.

mod common;
pub mod desktop;
pub mod operator;
#[cfg(test)]
#[path = "../../tests/page/samples.rs"]
mod samples;
pub mod user;
