//! Fuzz target: the names of languages in a browser's header and in our cookie.
#![no_main]

use languages::{Languages, tag_of};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let languages = Languages::shipped();
    let found = [languages.for_browser(text), languages.find(text)];
    for catalogue in found.into_iter().flatten() {
        assert!(text.to_ascii_lowercase().contains(catalogue.tag()));
    }
    // A tag is written into headers and pages.
    if let Some(tag) = tag_of(text) {
        assert!(tag.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'));
    }
});
