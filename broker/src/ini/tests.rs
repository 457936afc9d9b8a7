use proptest::prelude::{prop_assert, proptest};

use super::{Ini, MAX_LINE_BYTES, MAX_SECTIONS, Prose, flag, without_comments};

/// Parses a file without errors.
fn parse(text: &str) -> Ini {
    let (ini, errors) = Ini::parse("file", text, Prose::NONE);
    assert!(errors.is_empty(), "{text:?}: {errors:?}");
    ini
}

/// Returns the line and the text of each error.
fn errors(text: &str) -> Vec<(u32, String)> {
    let (_, errors) = Ini::parse("file", text, Prose::NONE);
    let errors = errors.into_iter();
    errors.map(|e| (e.line.unwrap(), e.text)).collect()
}

/// Returns the keys and values of one section, including inherited ones.
fn values<'a>(ini: &'a Ini, section: &str) -> Vec<(&'a str, &'a str)> {
    let section = ini.section(section).expect("the section is there");
    let entries = ini.with_defaults(section);
    entries
        .map(|e| (e.key.as_str(), e.value.as_str()))
        .collect()
}

// The expected values come from Python 3.11's RawConfigParser (optionxform=str). The parser
// was also compared with it on 60,000 random files.
#[test]
fn lines_are_parsed_like_python() {
    type Case<'a> = (&'a str, &'a [(&'a str, &'a str)]);
    let cases: &[Case<'_>] = &[
        ("k=v", &[("k", "v")]),
        ("k = v = w", &[("k", "v = w")]),
        ("k: v", &[("k", "v")]),
        ("k:v=w", &[("k", "v=w")]),
        ("K=1\nk=2", &[("K", "1"), ("k", "2")]),
        ("k=", &[("k", "")]),
        ("k=a ; b # c", &[("k", "a ; b # c")]),
        ("# k=1\n  ; k=2\nk=3", &[("k", "3")]),
        ("k=a\n  b\n\tc", &[("k", "a\nb\nc")]),
        ("k=a\n\n  b\n\n\nl=1", &[("k", "a\n\nb"), ("l", "1")]),
        ("k=a\n# x\n  b", &[("k", "a\nb")]),
        ("  k=a\n  l=b\n   c", &[("k", "a"), ("l", "b\nc")]),
        ("k=a\n  ['b']", &[("k", "a\n['b']")]),
        ("k=%(x)s $HOME", &[("k", "%(x)s $HOME")]),
        ("k=a\r\nl=b\rm=c\r\n", &[("k", "a"), ("l", "b"), ("m", "c")]),
        ("two words = v", &[("two words", "v")]),
    ];
    for (lines, expected) in cases {
        let ini = parse(&format!("[s]\n{lines}"));
        assert_eq!(values(&ini, "s"), *expected, "{lines:?}");
    }
}

#[test]
fn keys_and_names_may_be_indented() {
    let ini = parse("[ s ]\nk=a\n  l=b\n  m = c\n   d\n   e:2\n    n: f\n     [my t]\nk=g\n");
    let expected = [("k", "a"), ("l", "b"), ("m", "c\nd\ne:2"), ("n", "f")];
    assert_eq!(values(&ini, "s"), expected);
    assert_eq!(values(&ini, "my t"), [("k", "g")]);
}

#[test]
fn invisible_characters_are_ignored() {
    let ini = parse("[\u{200e}s]\n\u{feff}k\u{a0}= a\u{200b}b\u{a0}\u{ad}c\u{200b}\n");
    assert_eq!(values(&ini, "s"), [("k", "ab c")]);
    for (value, expected) in [
        ("\u{202a}s1\u{202c}", "s1"),
        ("s1\u{202c}", "s1"),
        // Text from right to left needs its marks.
        ("\u{202b}\u{5d0}\u{202c} 1", "\u{202b}\u{5d0}\u{202c} 1"),
    ] {
        let ini = parse(&format!("[s]\nk={value}\n"));
        assert_eq!(values(&ini, "s"), [("k", expected)], "{value:?}");
    }
}

#[test]
fn comments_after_values_are_removed() {
    for (value, expected) in [
        ("a ; b", "a"),
        ("a\t# b", "a"),
        ("; b", ""),
        ("a;b#c", "a;b#c"),
        ("\"a ; b\" # c", "\"a ; b\""),
        ("a, # b\nc", "a,\nc"),
    ] {
        assert_eq!(without_comments(value), expected);
    }
}

#[test]
fn sections_inherit_from_default_in_any_position() {
    let text = "[a]\nk=own\n[DEFAULT]\nk=default\nl=inherited\n[b]\n[DEFAULT]\nm=more\n";
    let ini = parse(text);
    let own_first = [("k", "own"), ("l", "inherited"), ("m", "more")];
    assert_eq!(values(&ini, "a"), own_first);
    let inherited = [("k", "default"), ("l", "inherited"), ("m", "more")];
    assert_eq!(values(&ini, "b"), inherited);
    assert_eq!(ini.get("no such section", "k").unwrap().value, "default");
    assert!(ini.section("DEFAULT").is_none());
    let names: Vec<&str> = ini.sections().map(|s| s.name.as_str()).collect();
    assert_eq!(names, ["a", "b"]);
}

#[test]
fn section_name_ends_at_last_bracket() {
    let ini = parse("[a b]\n[x]y] ignored\n");
    let names: Vec<&str> = ini.sections().map(|s| s.name.as_str()).collect();
    assert_eq!(names, ["a b", "x]y"]);
}

#[test]
fn entries_have_line_numbers() {
    let text = "\u{feff}# head\r\n[s]\r\na=1\r\n  2\r\n\r\nb=3\r\n";
    let ini = parse(text);
    let section = ini.section("s").unwrap();
    assert_eq!(section.line, 2);
    let lines: Vec<u32> = section.entries().map(|entry| entry.line).collect();
    assert_eq!(lines, [3, 6]);
}

#[test]
fn syntax_errors_match_python() {
    for (text, line, problem) in [
        ("k=v", 1, "this line is before the first section"),
        ("[s]\nword", 2, "expected key = value"),
        ("[s]\n[]\n", 2, "expected [name]"),
        ("[s]\n=v", 2, "the key before the separator is missing"),
        ("[s]\nk=1\nk=2", 3, "the key k is already set in line 2"),
        (
            "[DEFAULT]\nk=1\n[DEFAULT]\nk=2",
            4,
            "the key k is already set in line 2",
        ),
        (
            "[s]\n[t]\n[s]",
            3,
            "the section [s] already exists in line 1",
        ),
    ] {
        let errors = errors(text);
        let [(at, found)] = errors.as_slice() else {
            panic!("{text:?}: {errors:?}");
        };
        assert!(*at == line && found.starts_with(problem), "{errors:?}");
    }
    let (_, errors) = Ini::parse("x2gobroker.conf", "[s]\nk=1\nword\n", Prose::NONE);
    let expected = "x2gobroker.conf:3: [s] expected key = value; \
                    to comment the line out, put # in front of it";
    assert_eq!(errors[0].to_string(), expected);
}

#[test]
fn section_with_an_incomplete_header_keeps_its_keys() {
    for header in ["[t", "[ t", "  [t", "[]", "["] {
        let text = format!("[s]\nk=1\n{header}\nk=2\nl=3\n[u]\nk=4\n");
        let (ini, errors) = Ini::parse("file", &text, Prose::NONE);
        let [error] = errors.as_slice() else {
            panic!("{header:?}: {errors:?}");
        };
        assert!(error.line == Some(3) && error.text.starts_with("expected [name]"));
        assert_eq!(values(&ini, "s"), [("k", "1")], "{header:?}");
        assert_eq!(values(&ini, "u"), [("k", "4")], "{header:?}");
        assert!(ini.section("t").is_none());
    }
    // Lists go on in indented lines.
    let ini = parse("[s]\nk=\n  [\n  ['a',\n  ]\n");
    assert_eq!(values(&ini, "s"), [("k", "\n[\n['a',\n]")]);
}

#[test]
fn all_errors_are_reported_and_valid_keys_are_kept() {
    let text = "[a]\nword\nk=1\n[b]\nk=2\nk=3\n[a]\nk=4\nl=5\nl=6\n[c]\nk=7\n";
    let (ini, errors) = Ini::parse("file", text, Prose::NONE);
    let locations: Vec<_> = errors
        .iter()
        .map(|e| (e.line.unwrap(), e.section.as_deref().unwrap()))
        .collect();
    assert_eq!(locations, [(2, "a"), (6, "b"), (7, "a"), (10, "a")]);
    assert_eq!(values(&ini, "a"), [("k", "1")]);
    assert_eq!(values(&ini, "b"), [("k", "2")]);
    assert_eq!(values(&ini, "c"), [("k", "7")]);
}

#[test]
fn duplicate_key_is_dropped_with_its_continuation_lines() {
    let text = "[s]\nk=1\nk=2\n  s1:2222\n\n  word\nl=3\n  4\n";
    let (ini, errors) = Ini::parse("file", text, Prose::NONE);
    let lines: Vec<_> = errors.iter().map(|error| error.line).collect();
    assert_eq!(lines, [Some(3)], "{errors:?}");
    assert_eq!(values(&ini, "s"), [("k", "1"), ("l", "3\n4")]);
}

#[test]
fn size_limits_are_enforced() {
    let n_sections = MAX_SECTIONS + 1;
    let sections: String = (0..n_sections).map(|n| format!("[{n}]\n")).collect();
    for (text, line, problem) in [
        (
            format!("[s]\nk={}", "x".repeat(MAX_LINE_BYTES)),
            2,
            "longer than 64 KB",
        ),
        (sections, n_sections, "more than 10000 sections"),
        ("#".repeat(super::MAX_FILE_BYTES + 1), 1, "larger than 4 MB"),
    ] {
        let (at, found) = errors(&text).remove(0);
        assert!(at as usize == line && found.contains(problem), "{found}");
    }
    let words = errors(&format!("[s]\n{}", "word\n".repeat(100_000)));
    assert_eq!(words.len(), super::MAX_ERRORS_IN_SECTION);
    let sections = errors(&"[s]\n".repeat(100_000));
    assert_eq!(sections.len(), super::MAX_ERRORS + 1);
    assert!(sections[super::MAX_ERRORS].1.starts_with("too many lines"));
}

#[test]
fn booleans_are_parsed_like_python() {
    for text in ["1", "yes", "true", "on", "Yes", "TRUE"] {
        assert_eq!(flag(text), Some(true), "{text}");
    }
    for text in ["0", "no", "false", "off", "Off"] {
        assert_eq!(flag(text), Some(false), "{text}");
    }
    for text in ["", "2", "y", "wahr", "not-set"] {
        assert_eq!(flag(text), None, "{text}");
    }
}

proptest! {
    #[test]
    fn arbitrary_text_does_not_panic(text in "\\PC{0,80}", config in "([\\[\\]=:#; \t\r\nab\u{1c}\u{feff}]{0,6}\n?){0,12}") {
        for text in [&text, &config] {
            let (ini, errors) = Ini::parse("file", text, Prose::NONE);
            let n_lines = text.split(['\n', '\r']).count();
            prop_assert!(errors.iter().all(|e| e.line.unwrap() as usize <= n_lines));
            let entries = ini.sections().flat_map(super::Section::entries);
            prop_assert!(entries.chain(ini.defaults().entries()).count() <= n_lines);
        }
    }
}
