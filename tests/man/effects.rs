//! Loads each configuration example of the guides and man pages, and checks that all of it has an effect.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;

use agent::config::{CONFIG_KEYS, HostDefaults, RawConfig};
use broker::config::load::Origin;
use broker::config_keys::{SECTIONS, SETTINGS};
use broker::profiles::reference::BROKER_KEYS;
use broker::profiles::{SessionProfiles, client_keys};
use proto::{Code, Problem};

use super::documents::documents;
use super::examples::{paragraphs, settings};
use super::page_names;
use super::stored::examples;

/// The file to which an example belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum File {
    Broker,
    Defaults,
    Profiles,
    Agent,
}

/// The sorted lines of a parsed file's `Debug` form, or what is wrong with the file.
type Parsed = Result<Vec<String>, String>;

#[test]
fn each_value_in_an_example_block_has_an_effect() {
    let blocks = Vec::from_iter(blocks_in_guides().into_iter().chain(blocks_in_man_pages()));
    assert!(blocks.len() > 25, "only {} blocks were found", blocks.len());
    let failures = blocks.iter().filter_map(|(place, file, text)| {
        let why = check(*file, text, "").err()?;
        Some(format!("{place}: {why}"))
    });
    assert_eq!(Vec::from_iter(failures), [""; 0]);
}

#[test]
fn each_setting_in_running_text_has_an_effect() {
    let found = Vec::from_iter(
        settings_in_guides()
            .into_iter()
            .chain(settings_in_man_pages()),
    );
    assert!(found.len() > 80, "only {} settings were found", found.len());
    let failures = found.iter().filter_map(|(place, setting)| {
        let why = check_setting(setting).err()?;
        Some(format!("{place}: {setting}: {why}"))
    });
    assert_eq!(Vec::from_iter(failures), [""; 0]);
}

#[test]
fn examples_without_their_full_effect_are_found() {
    for (file, text, expected) in [
        (File::Broker, "[http]\npage-colour = 8c1515", "not known"),
        (File::Broker, "[http]\npage-title = #1", "is a comment"),
        (
            File::Broker,
            "[http]\nhelp-url = https://a/ #b",
            "parses the same",
        ),
        (File::Profiles, "[a]\nmonitor = 2", "unknown key"),
        (
            File::Profiles,
            "[a]\ncommand = MATE\nrootless = yes",
            "parses the same",
        ),
        (File::Agent, "max_session = 4", "not known"),
    ] {
        let why = check(file, text, "").unwrap_err();
        assert!(why.contains(expected), "{text}: {why}");
    }
}

/// Fails if a key is unknown or cut, or if a word of a value can change without an effect. `context` follows the example.
fn check(file: File, example: &str, context: &str) -> Result<(), String> {
    let parse = |example: &str| file.parse(&format!("{example}\n{context}"));
    let parsed = parse(example)?;
    assert_eq!(parse(example)?, parsed, "results can't be compared");
    let mut start = 0;
    for line in example.split_inclusive('\n') {
        let (key, value) = match line.split_once('=') {
            _ if line.starts_with(['#', '[']) => (line, ""),
            Some(setting) if !line.starts_with(' ') => setting,
            _ => ("", line),
        };
        let is_setting = !key.is_empty() && !value.is_empty();
        if file == File::Profiles && is_setting && !is_profile_key(key.trim()) {
            return Err(format!("unknown key {key}"));
        }
        start += line.len() - value.len();
        for word in value.split_inclusive([' ', ',']) {
            if let Some(other) = another_word(word) {
                let mut changed = example.to_owned();
                changed.replace_range(start..start + word.len(), &other);
                if parse(&changed).is_ok_and(|other| other == parsed) {
                    return Err(format!("{:?} parses the same with {other:?}", line.trim()));
                }
            }
            start += word.len();
        }
    }
    Ok(())
}

/// Returns a similar word, which is valid where possible: the other Boolean, or another digit or letter.
fn another_word(word: &str) -> Option<String> {
    for (value, other) in [
        ("yes", "no"),
        ("no", "yes"),
        ("true", "false"),
        ("false", "true"),
    ] {
        if word.trim() == value {
            return Some(word.replace(value, other));
        }
    }
    let at = word
        .rfind(|c: char| c.is_ascii_digit())
        .or_else(|| word.rfind(|c: char| c.is_ascii_alphabetic()))?;
    let mut bytes = word.as_bytes().to_vec();
    let byte = bytes.get_mut(at)?;
    *byte = match *byte {
        last @ (b'9' | b'z' | b'Z') => last - 1,
        other => other + 1,
    };
    String::from_utf8(bytes).ok()
}

/// Checks `KEY = VALUE` in the places that know the key. It must have an effect in one of them.
fn check_setting(setting: &str) -> Result<(), String> {
    let key = key_in(setting);
    if LABELS.contains(&key) {
        return check(File::Agent, &format!("[labels]\n{setting}"), "");
    }
    let mut failures = Vec::new();
    for (file, header) in places_of(key) {
        let contexts = CONTEXTS.iter().filter(|(known, _)| *known == header);
        for context in contexts.map(|(_, lines)| *lines).chain([""]) {
            let others = Vec::from_iter(context.lines().filter(|line| key_in(line) != key));
            match check(file, &format!("{header}\n{setting}"), &others.join("\n")) {
                Ok(()) => return Ok(()),
                Err(why) => failures.push(format!("{header} {why}")),
            }
        }
    }
    Err(format!("no place accepts it: {failures:?}"))
}

fn key_in(setting: &str) -> &str {
    setting.split('=').next().unwrap().trim()
}

/// Returns the files and section headers that know a key.
fn places_of(key: &str) -> Vec<(File, String)> {
    let sections = SECTIONS
        .iter()
        .filter(|(_, keys)| keys.iter().any(|known| known.name == key));
    let mut places = Vec::from_iter(sections.map(|(name, _)| (File::Broker, format!("[{name}]"))));
    if SETTINGS.iter().any(|known| known.name == key) {
        places.push((File::Defaults, "[daemon]".to_owned()));
    }
    if is_profile_key(key) {
        places.push((File::Profiles, PROFILE.to_owned()));
    }
    if CONFIG_KEYS.iter().any(|(known, _)| *known == key) {
        places.push((File::Agent, String::new()));
    }
    places
}

/// The parser passes all other keys on to clients.
fn is_profile_key(key: &str) -> bool {
    let mut known = BROKER_KEYS
        .iter()
        .map(|known| known.name)
        .chain(client_keys());
    known.any(|known| known == key)
}

impl File {
    fn parse(self, text: &str) -> Parsed {
        let origin = Origin {
            config_file: "x2gobroker.conf".into(),
            needs_config_file: false,
            defaults_file: "defaults.conf".into(),
            environment: BTreeMap::new(),
            bind: None,
            host_name: "broker1".to_owned(),
        };
        match self {
            Self::Broker => comparable(origin.preview(text.as_bytes(), HTTPS.as_bytes())),
            Self::Defaults => comparable(origin.preview(b"", text.as_bytes())),
            Self::Profiles => comparable(SessionProfiles::parse("profiles", text)),
            Self::Agent => {
                let file = tempfile::NamedTempFile::new().unwrap();
                fs::write(file.path(), text).unwrap();
                let host = HostDefaults {
                    node: Some(proto::NodeId::localhost()),
                    session_database: Some("/sessions".into()),
                };
                let read = RawConfig::read(file.path())
                    .and_then(|(raw, warnings)| Ok((raw.check(host)?, warnings)));
                comparable(Ok(read.map_err(|error| format!("{error:?}"))?))
            }
        }
    }
}

/// Sorts the lines, since hash tables have no order. The manual may name risky settings.
fn comparable(parsed: Result<(impl Debug, Vec<Problem>), Vec<Problem>>) -> Parsed {
    let describe =
        |problems: &[Problem]| Vec::from_iter(problems.iter().map(ToString::to_string)).join("; ");
    let (parsed, mut problems) = parsed.map_err(|problems| describe(&problems))?;
    problems.retain(|problem| problem.code != Code::SettingRisky);
    if !problems.is_empty() {
        return Err(describe(&problems));
    }
    let mut lines = Vec::from_iter(format!("{parsed:#?}").lines().map(str::to_owned));
    lines.sort_unstable();
    Ok(lines)
}

/// Returns the name of the guide, the file and the text of each code block with our settings.
fn blocks_in_guides() -> Vec<(String, File, String)> {
    let mut blocks = Vec::new();
    for (name, text) in guides() {
        for block in text.split("```").skip(1).step_by(2) {
            let (language, body) = block.split_once('\n').unwrap();
            // In a list, the closing fence has the indentation of the block.
            let indent = body.rsplit('\n').next().unwrap();
            let lines = body.lines().map(|line| line.trim_prefix(indent));
            let lines = Vec::from_iter(lines.filter(|line| !line.starts_with('#')));
            let (first, body) = (lines.first().copied().unwrap_or_default(), lines.join("\n"));
            let is_ini = language == "ini"
                || language.is_empty()
                    && (first.starts_with('[') || first.split(' ').nth(1) == Some("="));
            let (file, body) = match language {
                _ if OF_OTHER_PROGRAMS.contains(&key_in(first)) => continue,
                "toml" => (File::Agent, body),
                _ if !is_ini => continue,
                _ if SECTIONS
                    .iter()
                    .any(|(name, _)| first == format!("[{name}]")) =>
                {
                    (File::Broker, body)
                }
                _ if first.starts_with('[') => (File::Profiles, body),
                _ => (File::Profiles, format!("{PROFILE}\n{body}")),
            };
            blocks.push((name.clone(), file, body));
        }
    }
    blocks
}

/// `example_files_are_valid` fails for a block that names no known file.
fn blocks_in_man_pages() -> Vec<(String, File, String)> {
    let mut blocks = Vec::new();
    for page in page_names() {
        for example in examples(&page) {
            let file = match example.lines().next().unwrap() {
                "# /etc/x2go/x2gobroker.conf" => File::Broker,
                "# /etc/x2go/broker/defaults.conf" => File::Defaults,
                "# /etc/x2go/broker/x2gobroker-sessionprofiles.conf" => File::Profiles,
                "# /etc/x2go/x2gobroker-agentd.toml" => File::Agent,
                _ => continue,
            };
            blocks.push((page.clone(), file, example));
        }
    }
    blocks
}

/// Returns each `KEY = VALUE` between backticks. Without the spaces, only known keys count: commands have that form, too.
fn settings_in_guides() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (name, text) in guides() {
        let prose = text.split("```").step_by(2);
        for code in prose.flat_map(|part| part.split('`').skip(1).step_by(2)) {
            let key = key_in(code);
            let has_value = code
                .split_once('=')
                .is_some_and(|(_, value)| !value.is_empty());
            let is_setting = !places_of(key).is_empty() || code.split(' ').nth(1) == Some("=");
            if has_value && is_setting && !OF_OTHER_PROGRAMS.contains(&key) {
                found.push((name.clone(), code.to_owned()));
            }
        }
    }
    found
}

fn settings_in_man_pages() -> Vec<(String, String)> {
    let sections = SECTIONS.iter().flat_map(|(_, keys)| *keys);
    let names = sections
        .chain(SETTINGS)
        .chain(BROKER_KEYS)
        .map(|key| key.name);
    let keys = names
        .chain(client_keys())
        .chain(CONFIG_KEYS.iter().map(|(key, _)| *key));
    let mut found = Vec::new();
    for page in page_names() {
        let paragraphs = paragraphs(&page);
        let in_page = keys.clone().flat_map(|key| settings(&paragraphs, key));
        found.extend(in_page.map(|setting| (page.clone(), setting)));
    }
    found
}

fn guides() -> impl Iterator<Item = (String, String)> {
    documents()
        .map(|(path, text)| (path.file_name().unwrap().display().to_string(), text))
        .filter(|(name, _)| name != "CONTRIBUTING.md")
}

const PROFILE: &str = "[example]";
/// The `defaults.conf` of a broker after its setup.
const HTTPS: &str =
    "[daemon]\nX2GOBROKER_SSL_CERTFILE=/broker.crt\nX2GOBROKER_SSL_KEYFILE=/broker.key\n";
/// The lines that a single setting of a section may need for its effect.
const CONTEXTS: &[(&str, &str)] = &[
    (PROFILE, "acl-users-deny = visitor"),
    (
        "[gateway]",
        "login = broker\ncertificate = /broker.crt\nkey = /broker.key\nusers = /users.txt",
    ),
    (
        "[broker_inifile]",
        "[authmech_https_get]\nhost = login.example.org\npath = /check",
    ),
];
/// Entries of the agent's table `labels`, whose names the operator chooses.
const LABELS: &[&str] = &["gpu", "night"];
/// The keys and first lines of examples for systemd, SSSD, Duo, fail2ban and the like.
const OF_OTHER_PROGRAMS: &[&str] = &[
    "[Service]",
    "[Slice]",
    "ad_gpo_map_remote_interactive",
    "failmode",
    "id_provider",
    "maxretry",
    "pool_mode",
];
