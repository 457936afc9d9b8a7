//! Man pages of the configuration files, from the tables of keys in the code.

use agent::config::{CONFIG_KEYS, RawConfig};
use broker::config_keys::{AGENT_KEYS, KeyDoc, SECTIONS, SETTINGS};
use broker::profiles::reference::{BROKER_KEYS, CLIENT_KEYS};

use super::{limits, notes, roff};

/// Returns the pages with their file names.
pub(crate) fn pages() -> [(String, String); 3] {
    [
        page(
            "x2gobroker.conf.5",
            &[
                ("{keys}", broker_sections()),
                ("{settings}", entries(SETTINGS)),
                ("{limits}", size_limits()),
            ],
        ),
        page(
            "x2gobroker-sessionprofiles.conf.5",
            &[
                ("{broker keys}", entries(BROKER_KEYS)),
                ("{client keys}", entries(CLIENT_KEYS)),
            ],
        ),
        page("x2gobroker-agentd.toml.5", &[("{keys}", agent_keys())]),
    ]
}

/// Replaces the placeholders in the prose of a page with their tables.
fn page(name: &str, tables: &[(&str, String)]) -> (String, String) {
    let mut markup = notes::of(name);
    for (placeholder, table) in tables {
        assert!(markup.contains(placeholder), "{name} lacks {placeholder}");
        markup = markup.replace(placeholder, table);
    }
    (name.to_owned(), roff::page(name, &markup))
}

fn broker_sections() -> String {
    let sections = SECTIONS
        .iter()
        .map(|(name, keys)| format!("# [{name}]\n\n{}", entries(keys)));
    sections.collect::<Vec<_>>().join("\n\n")
}

fn entries(keys: &[KeyDoc]) -> String {
    let entries = keys.iter().map(|key| {
        let default = match key.default {
            "" => String::new(),
            default => format!(" Default: {default}."),
        };
        format!("- `{}` = <{}>\n{}{default}", key.name, key.kind, key.text)
    });
    entries.collect::<Vec<_>>().join("\n\n")
}

fn agent_keys() -> String {
    let defaults = toml::Table::try_from(RawConfig::default()).unwrap();
    let entries = CONFIG_KEYS.iter().map(|(key, lines)| {
        let default = defaults.get(*key);
        let default = default.map_or(String::new(), |value| format!(" = {value}"));
        let text: Vec<&str> = lines.iter().map(|line| line.trim()).collect();
        format!("- `{key}`{default}\n{}", text.join(" "))
    });
    entries.collect::<Vec<_>>().join("\n\n")
}

fn size_limits() -> String {
    let entries = limits::all()
        .into_iter()
        .map(|limit| format!("- {}: `{}`\n{}", limit.input, limit.most, limit.beyond));
    entries.collect::<Vec<_>>().join("\n\n")
}

/// The broker does not link the agent, so it has a list of its own.
#[test]
fn brokers_know_the_keys_of_the_agent() {
    // Keys about the host itself, and keys that the broker's files have, too.
    let others = "advertise agent_program capacity_mhz check_session_owners gossip identity keys keys_socket listen logins \
        max_sessions names node operators postgres_password_file require_login_proof seeds session_database sessions_socket \
        state_directory x2gosql";
    let mut known = Vec::from_iter(
        AGENT_KEYS
            .split_whitespace()
            .chain(others.split_whitespace()),
    );
    let mut real = Vec::from_iter(CONFIG_KEYS.iter().map(|(key, _)| *key));
    known.sort_unstable();
    real.sort_unstable();
    assert_eq!(known, real, "correct AGENT_KEYS, or the list in this test");
}
