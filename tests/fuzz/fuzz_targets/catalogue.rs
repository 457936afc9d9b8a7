//! Fuzz target: a site's PO file. Whatever it contains, a text keeps its values, and stays on one line.
#![no_main]

use languages::Languages;
use libfuzzer_sys::fuzz_target;
use proto::{plural, text};

fuzz_target!(|file: &[u8]| {
    let mut languages = Languages::clone(&Languages::shipped());
    languages.add("de", file);
    for catalogue in languages.iter() {
        let duration = plural!("{count} day", "{count} days", file.len() as u64);
        let text = text!(
            "Running for {duration} on {server}.",
            duration,
            server = "s1"
        );
        let shown = catalogue.render(&text);
        assert!(shown.contains("s1") && !shown.contains(char::is_control));
    }
});
