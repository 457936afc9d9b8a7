//! Man pages of the configuration files, from the tables of keys in the code.

use std::fmt::Write as _;

use agent::config::{CONFIG_KEYS, RawConfig};
use broker::config::reference::{KeyDoc, SECTIONS, SETTINGS};
use broker::profiles::reference::{BROKER_KEYS, CLIENT_KEYS};

use super::limits::{self, Limit};
use super::notes::{self, Note};

/// Returns the pages with their file names.
pub(crate) fn pages() -> impl Iterator<Item = (String, Vec<u8>)> {
    let pages = [
        ("x2gobroker.conf.5", broker_page()),
        ("x2gobroker-sessionprofiles.conf.5", profiles_page()),
        ("x2gobroker-agentd.toml.5", agent_page()),
    ];
    pages
        .into_iter()
        .map(|(name, page)| (name.to_owned(), page.into_bytes()))
}

fn broker_page() -> String {
    let mut page = head(
        "x2gobroker.conf",
        "configuration of the X2Go session broker",
        "/etc/x2go/x2gobroker.conf has sections with lines KEY = VALUE. Lists have commas between \
         their items. An empty value stands for the default. x2gobroker check-config reports errors. \
         Changes take effect within a second, but those of addresses, proxies, audit-log, [mesh], [limits], \
         [brokers], [ssh], [status] and [operators] need a restart of x2gobroker-daemon, as the log then says.",
    );
    for (section, keys) in SECTIONS {
        let _ = writeln!(page, ".SH [{}]", escaped(section));
        keys.iter().for_each(|key| add_key(&mut page, key));
    }
    page += ".SH DEFAULTS.CONF AND ENVIRONMENT\n/etc/x2go/broker/defaults.conf sets these in its \
             section [daemon] or [common]. Environment variables of the same names come first.\n";
    SETTINGS.iter().for_each(|key| add_key(&mut page, key));
    add_notes(&mut page, notes::BROKER);
    page += ".SH SIZE LIMITS\nEach input has a maximum size. The second line says what happens beyond it.\n";
    for Limit {
        input,
        most,
        beyond,
    } in limits::all()
    {
        let _ = writeln!(
            page,
            ".TP\n{}: \\fB{most}\\fR\n{}",
            escaped(input),
            escaped(beyond)
        );
    }
    page
}

fn profiles_page() -> String {
    let mut page = head(
        "x2gobroker-sessionprofiles.conf",
        "session profiles of the X2Go session broker",
        "Each section is a session profile, and has lines KEY = VALUE. Profiles inherit the keys of \
         the section [DEFAULT]; the value not-set removes one. x2gobroker.conf(5) lists the size limits.",
    );
    page += ".SH KEYS FOR THE BROKER\nClients do not get these keys.\n";
    BROKER_KEYS.iter().for_each(|key| add_key(&mut page, key));
    page += ".SH KEYS FOR CLIENTS\nClients also get all keys that are not listed here.\n";
    CLIENT_KEYS.iter().for_each(|key| add_key(&mut page, key));
    add_notes(&mut page, notes::PROFILES);
    page
}

fn agent_page() -> String {
    let mut page = head(
        "x2gobroker-agentd.toml",
        "configuration of the agent on an X2Go server",
        "/etc/x2go/x2gobroker-agentd.toml is a TOML file. Every key is optional. x2gobroker-agentd \
         --check reports errors, and keys that it does not know. Restart x2gobroker-agentd after a change. \
         x2gobroker.conf(5) lists the size limits.",
    );
    page += ".SH KEYS\n";
    let defaults = toml::Table::try_from(RawConfig::default()).unwrap();
    for (key, lines) in CONFIG_KEYS {
        let text: Vec<&str> = lines.iter().map(|line| line.trim()).collect();
        let text = text.join(" ").replace('`', "");
        let default = defaults.get(*key).map(ToString::to_string);
        let default = default.map_or(String::new(), |value| format!(" = {value}"));
        let (key, default) = (escaped(key), escaped(&default));
        let _ = writeln!(page, ".TP\n\\fB{key}\\fR{default}\n{}", escaped(&text));
    }
    add_notes(&mut page, notes::AGENT);
    page
}

fn head(name: &str, what: &str, description: &str) -> String {
    let (name, what, description) = (escaped(name), escaped(what), escaped(description));
    format!(".TH {name} 5\n.SH NAME\n{name} \\- {what}\n.SH DESCRIPTION\n{description}\n")
}

fn add_key(page: &mut String, key: &KeyDoc) {
    let default = match key.default {
        "" => String::new(),
        default => format!(" Default: {default}."),
    };
    let text = escaped(&format!("{}{default}", key.text));
    let _ = writeln!(
        page,
        ".TP\n\\fB{}\\fR = {}\n{text}",
        escaped(key.name),
        escaped(key.kind)
    );
}

fn add_notes(page: &mut String, notes: &[Note]) {
    for (heading, text) in notes {
        let text = escaped(text).replace('\n', "\n.PP\n");
        let _ = writeln!(page, ".SH {}\n{text}", escaped(heading));
    }
}

/// Escapes a text for roff. No text starts with a dot or an apostrophe, which would be a request.
fn escaped(text: &str) -> String {
    assert!(!text.starts_with(['.', '\'']), "{text}");
    text.replace('\\', "\\e").replace('-', "\\-")
}
