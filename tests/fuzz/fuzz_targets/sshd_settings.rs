//! Fuzz target: the output of `sshd -T`. Saving the settings does not change what they mean.
#![no_main]

use libfuzzer_sys::fuzz_target;
use proto::sshd::SshdSettings;

fuzz_target!(|text: &str| {
    let meaning = |settings: &SshdSettings| {
        (
            settings.listen_addresses(),
            settings.ports(),
            settings.max_startups(),
            settings.refusal("alice", &["staff".to_owned()]),
        )
    };
    // sshd prints none, and the parser takes one before a line feed for part of the line's end.
    let settings = SshdSettings::parse(&text.replace('\r', ""));
    let saved = SshdSettings::parse(&settings.to_string());
    assert_eq!(meaning(&saved), meaning(&settings));
});
