//! The pages for browsers. Their HTML is in `broker/templates`, and their scripts and styles in `broker/static`.

mod common;
pub mod desktop;
pub mod operator;
pub mod user;
