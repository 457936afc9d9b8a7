//! Fuzz target: parsers of INI files and session profiles.
#![no_main]

use broker::ini::{Ini, Prose};
use broker::profiles::SessionProfiles;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let (ini, errors) = Ini::parse("file", text, Prose::NONE);
    // Like Python, the parser also treats a single CR as a line break.
    let n_lines = u32::try_from(text.split(['\n', '\r']).count()).unwrap_or(u32::MAX);
    assert!(errors.iter().all(|error| error.line <= Some(n_lines)));
    let n_bytes: usize = ini
        .sections()
        .flat_map(|section| section.entries())
        .map(|entry| entry.key.len() + entry.value.len())
        .sum();
    assert!(n_bytes <= text.len());
    if let Ok((profiles, _)) = SessionProfiles::parse("profiles", text) {
        for profile in profiles.iter() {
            assert!(profiles.get(profile.id.as_str()).is_some());
        }
    }
});
