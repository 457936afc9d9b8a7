use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use proto::Text;

use crate::catalogue::{TEMPLATE, placeholders};
use crate::{Languages, MAX_FILES, SHIPPED_FILES};

/// The IDs in our sources, each with its plural and its files.
type Found = BTreeMap<String, (Option<String>, BTreeSet<String>)>;

fn search(root: &Path, folder: &Path, found: &mut Found) {
    for path in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
        let name = path.strip_prefix(root).unwrap().to_str().unwrap();
        let calls: &[&str] = match path.extension().and_then(|it| it.to_str()) {
            _ if name.ends_with("tests.rs") || name.ends_with("node_modules") => continue,
            _ if path.is_dir() => {
                search(root, &path, found);
                continue;
            }
            Some("rs") => &["text!(", "plural!("],
            Some("js" | "html") => &["tr(", "plural("],
            _ => continue,
        };
        let source = fs::read_to_string(&path).unwrap();
        let code = source
            .lines()
            .filter(|line| !line.trim_start().starts_with(['/', '*']));
        let code = Vec::from_iter(code).join("\n");
        for call in calls {
            for (at, _) in code.match_indices(call) {
                let is_call = !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
                let mut rest = &code[at + call.len()..];
                let Some(id) = literal(&mut rest).filter(|_| is_call) else {
                    continue;
                };
                let plural = call
                    .starts_with("plural")
                    .then(|| literal(&mut rest).unwrap());
                let entry = found.entry(id).or_insert((plural, BTreeSet::new()));
                entry.1.insert(name.to_owned());
            }
        }
    }
}

/// Takes a string of Rust or JavaScript. Ours have no escapes, except at the end of a line.
fn literal(rest: &mut &str) -> Option<String> {
    let (text, after) = rest
        .trim_start_matches([' ', '\n', ','])
        .strip_prefix('"')?
        .split_once('"')?;
    *rest = after;
    let text: String = text.split("\\\n").map(str::trim_start).collect();
    assert!(!text.contains(['\\', '\n']), "{text}");
    Some(text)
}

#[test]
fn template_has_the_texts_of_the_sources() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap();
    let mut found = Found::new();
    for folder in ["agent", "broker", "proto"] {
        search(root, &root.join(folder), &mut found);
    }
    let mut template = HEADER.to_owned();
    let mut found = Vec::from_iter(found);
    found.sort_by_key(|(_, (_, files))| files.first().cloned());
    for (id, (plural, files)) in found {
        template += &format!("\n#: {}\n", Vec::from_iter(files).join(" "));
        if id == "English" {
            template += "#. The name of your language, in that language.\n";
        }
        if id.contains('{') {
            template += "#, python-brace-format\n";
        }
        template += &format!("msgid \"{id}\"\n");
        template += &plural.map_or("msgstr \"\"\n".to_owned(), |plural| {
            format!("msgid_plural \"{plural}\"\nmsgstr[0] \"\"\nmsgstr[1] \"\"\n")
        });
    }
    expect_test::expect_file!["../../../deploy/examples/x2gobroker.pot"].assert_eq(&template);
}

const HEADER: &str = r#"# Written by: UPDATE_EXPECT=1 cargo xtask test template_has_the_texts
msgid ""
msgstr ""
"Project-Id-Version: x2gobroker\n"
"MIME-Version: 1.0\n"
"Content-Type: text/plain; charset=UTF-8\n"
"Content-Transfer-Encoding: 8bit\n"
"Plural-Forms: nplurals=INTEGER; plural=EXPRESSION;\n"
"#;

#[test]
fn shipped_catalogues_have_each_text_with_its_placeholders() {
    assert!(TEMPLATE.len() > 300);
    for (tag, file) in SHIPPED_FILES {
        let mut languages = Languages(BTreeMap::new());
        assert_eq!(languages.add(tag, file.as_bytes()), [], "{tag}");
        let entries = &languages.find(tag).unwrap().entries;
        let missing = Vec::from_iter(TEMPLATE.keys().filter(|id| !entries.contains_key(*id)));
        assert!(missing.is_empty(), "{tag}.po lacks {missing:#?}");
        for (id, forms) in entries {
            let expected = placeholders(TEMPLATE[id].as_ref().unwrap_or(id));
            assert_eq!(placeholders(forms.last().unwrap()), expected, "{tag}: {id}");
        }
    }
}

fn days(count: u64) -> Text {
    Text::new(
        "{count} day",
        Some(("{count} days", count)),
        [("count", count.into())],
    )
}

#[test]
fn browser_and_locale_select_the_language() {
    let mut languages = Languages::clone(&Languages::shipped());
    languages.add("pt-br", b"");
    languages.add("de-ch", b"");
    for tag in ["es-es", "zh-cn", "zh-tw"] {
        languages.add(tag, b"");
    }
    for (header, expected) in [
        ("es", Some("es-es")),
        ("zh", Some("zh-cn")),
        ("zh-HK", Some("zh-tw")),
        ("zh-Hant-HK", Some("zh-tw")),
        ("de-DE,de;q=0.9,en;q=0.8", Some("de")),
        ("de-CH", Some("de-ch")),
        ("pl, fr-CA;q=0.5, en;q=0.4", Some("fr")),
        ("en;q=0.2, es-419;q=0.9", Some("es")),
        ("en-GB,de", Some("en")),
        ("pt-PT,en", Some("pt-br")),
        ("de;q=0, *, ../x, fr;q=x", None),
        ("", None),
    ] {
        assert_eq!(
            languages.for_browser(header).map(|it| it.tag()),
            expected,
            "{header}"
        );
    }
    for (locale, expected) in [
        ("de_AT.UTF-8@euro", Some("de")),
        ("fr", Some("fr")),
        ("C.UTF-8", None),
    ] {
        assert_eq!(
            languages.find(locale).map(|it| it.tag()),
            expected,
            "{locale}"
        );
    }
    assert_eq!(languages.find("de_CH").unwrap().tr("Log out"), "Abmelden");
}

const POLISH: &str = r#"# As Poedit saves it.
#, fuzzy
msgid ""
msgstr ""
"Content-Type: text/plain; charset=UTF-8\n"
"Plural-Forms: nplurals=3; plural=(n==1 ? 0 : n%10>=2 && n%10<=4 && (n%100<12 "
"|| n%100>14) ? 1 : 2);\n"

#: a.rs
#, python-brace-format
msgid "{count} day"
msgid_plural "{count} days"
msgstr[0] "dzień"
msgstr[1] "{count} dni"
msgstr[2] "{count} dób"

#
#, fuzzy
#| msgid "Log on"
msgid "Log in"
msgstr "Guessed"

msgid ""
"Log "
"out"
msgstr "Wyloguj \"się\""

msgid "Cancel"
msgstr ""

#, fuzzy
#~ msgid "Gone"
#~ msgstr "Nie ma"
msgid "Close"
msgstr "Zamknij"
"#;

#[test]
fn catalogue_is_the_same_however_an_editor_saves_it() {
    let utf16 = |unit: fn(u16) -> [u8; 2]| {
        Vec::from_iter(format!("\u{feff}{POLISH}").encode_utf16().flat_map(unit))
    };
    for file in [
        POLISH.into(),
        format!("\u{feff}{}", POLISH.replace('\n', "\r\n")).into(),
        POLISH.replace('\n', "\r").into(),
        POLISH
            .replace("\n\n", "\n")
            .replace('\n', " \t\n  ")
            .trim_end()
            .into(),
        POLISH.replace("msgstr ", "msgstr\t").into(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        let mut languages = Languages::clone(&Languages::shipped());
        assert_eq!(languages.add("pl", &file), []);
        let polish = languages.find("pl").unwrap();
        let counted = [1, 2, 5, 112, 1022].map(|count| polish.render(&days(count)));
        assert_eq!(counted, ["dzień", "2 dni", "5 dób", "112 dób", "1022 dni"]);
        let plain = ["Log in", "Log out", "Cancel", "Close"].map(|id| polish.tr(id));
        assert_eq!(plain, ["Log in", "Wyloguj \"się\"", "Cancel", "Zamknij"]);
    }
}

#[test]
fn mistake_is_reported_with_its_line_and_costs_only_its_entry() {
    for (wrong, line, expected) in [
        (
            &b"msgid \"Log in\"\nmsgstr \"Rein"[..],
            5,
            "straight quotes",
        ),
        (
            b"msgid \"Log in\"\nmsgstr \"Ein \"Klick\"\"",
            5,
            "straight quotes",
        ),
        (
            "msgid \"Log in\"\nmsgstr „Rein“".as_bytes(),
            5,
            "straight quotes",
        ),
        (b"msgid \"Log in\"\nmsgstr \"", 5, "straight quotes"),
        (b"msgid \"Log in\"\nmsgstr[x] \"a\"", 5, "straight quotes"),
        (b"\"Log in\"\nmsgstr \"a\"", 4, "straight quotes"),
        (b"msgid \"Log in\"\nmsgstr \"\xd6ffnen\"", 5, "UTF-8"),
        (b"msgid \"Log in\"\nmsgstr \"a\\q\"", 5, "straight quotes"),
        (b"msgid \"Log in\"\nmsgstr \"a\"\nmsgstr \"b\"", 6, "twice"),
        (
            b"msgid \"Log in\"\nmsgstr[4000000000] \"a\"",
            4,
            "no msgstr",
        ),
        (
            b"msgid \"\"\nmsgstr \"Plural-Forms: nplurals=4000000000; plural=0;\"",
            4,
            "Plural-Forms",
        ),
        (
            b"msgid \"Log in\"\nmsgstr \"a\\nb\"",
            4,
            "control character",
        ),
        (b"msgid \"Login\"\nmsgstr \"Rein\"", 4, "no such text"),
        (
            b"msgid \"Log in\"\nmsgstr \"Rein {user}\"",
            4,
            "no value {user}",
        ),
        (
            "msgid \"Logging in to {server}…\"\nmsgstr \"Moment\"".as_bytes(),
            4,
            "lacks {server}",
        ),
        (
            b"msgid \"{count} day\"\nmsgstr \"Tage\"",
            4,
            "needs 2 forms",
        ),
        (
            b"msgid \"\"\nmsgstr \"Plural-Forms: nplurals=2; plural=n;\"",
            4,
            "Plural-Forms",
        ),
        (
            b"msgid \"\"\nmsgstr \"Plural-Forms: nplurals=2; plural=n%0;\"",
            4,
            "Plural-Forms",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let before = b"msgid \"Log out\"\nmsgstr \"Raus\"\n\n";
        let file = [before, wrong, b"\n\nmsgid \"Close\"\nmsgstr \"Zu\"\n"].concat();
        fs::write(folder.path().join("de.po"), file).unwrap();
        let (languages, problems) = Languages::load(folder.path());
        assert!(
            matches!(&problems[..], [only] if only.line == Some(line) && only.text.contains(expected)),
            "{expected}: {problems:?}"
        );
        let german = languages.find("de").unwrap();
        assert_eq!(
            ["Log in", "Log out", "Close"].map(|id| german.tr(id)),
            ["Anmelden", "Raus", "Zu"]
        );
        assert_eq!(german.render(&days(3)), "3 Tagen");
    }
}

#[test]
fn file_that_is_not_named_after_a_language_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["german.po", "de.mo", "de.po~", "._de.po", "pt_BR.po"] {
        fs::write(folder.path().join(name), "").unwrap();
    }
    let (languages, problems) = Languages::load(folder.path());
    assert!(
        matches!(&problems[..], [only] if only.file.ends_with("german.po")),
        "{problems:?}"
    );
    let names = Vec::from_iter(languages.iter().map(|it| it.name()));
    assert_eq!(
        names,
        ["Deutsch", "English", "Español", "Français", "pt-br"]
    );
}

#[test]
fn catalogues_beyond_the_limit_are_reported() {
    let folder = tempfile::tempdir().unwrap();
    for number in 0..=MAX_FILES {
        fs::write(folder.path().join(format!("de_{number:03}.po")), "").unwrap();
    }
    let (_, problems) = Languages::load(folder.path());
    assert!(
        matches!(&problems[..], [only] if only.file.ends_with("de_100.po")),
        "{problems:?}"
    );
}

#[test]
fn shipped_plurals_stay_if_a_site_has_another_rule() {
    let folder = tempfile::tempdir().unwrap();
    let rule = "nplurals=3; plural=n==1 ? 0 : n!=0 && n%1000000==0 ? 1 : 2;";
    fs::write(
        folder.path().join("es.po"),
        format!("msgid \"\"\nmsgstr \"Plural-Forms: {rule}\""),
    )
    .unwrap();
    let (languages, problems) = Languages::load(folder.path());
    assert!(problems.is_empty(), "{problems:?}");
    let days = |count| {
        languages
            .find("es")
            .unwrap()
            .lookup("{count} day", Some(count))
    };
    assert_eq!(
        [1, 3].map(days),
        [Some("{count} día"), Some("{count} días")]
    );
}
