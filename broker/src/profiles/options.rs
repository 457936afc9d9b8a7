//! Options of a profile that clients receive, with their types and order.

use proto::{DesktopEnvironment, SessionKind};
use runtime::nearest;
use std::collections::HashMap;
use std::sync::Arc;

use super::key_types::{CLIENT_FLAGS, FLAGS, NOT_SET, NUMBERS, client_keys, is_broker_key};
use super::literal::list_items;
use super::name_lists::shortened;
use super::qt::{PlainValues, is_sendable};
use super::reference::{BROKER_KEYS, default_of};
use super::section_reader::SectionReader;
use super::timing::meant_limit;
use super::written::qt_text;
use crate::config_keys::place_of;
use crate::ini::{Entry, Ini, flag};

/// A client option with its value.
#[derive(Debug)]
pub(super) struct ClientOption {
    /// The key as written. Case matters.
    pub(super) key: String,
    pub(super) value: OptionValue,
    /// `key=value` as in the plain list, or `key=` if the value depends on the request.
    pub(super) plain: String,
}

/// A value with the type of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionValue {
    Flag(bool),
    Number(i64),
    List(Vec<String>),
    /// A text. Keys that are not built in have this type.
    Text(String),
    User,
    /// The hosts that the user sees.
    Hosts,
}

/// Options that sections inherit. They are parsed once and shared by all profiles, so that long
/// values in `[DEFAULT]` are in memory only once.
pub(super) struct Inherited {
    /// The options of `[DEFAULT]` by key, or what is wrong with them.
    defaults: HashMap<String, Result<Arc<ClientOption>, &'static str>>,
    /// The options that each answer contains, with their default values.
    built_in: Vec<Arc<ClientOption>>,
}

impl Inherited {
    pub(super) fn of(ini: &Ini, values: PlainValues) -> Self {
        let mut defaults = HashMap::new();
        for entry in ini.defaults().entries() {
            if !is_omitted(&entry.key, &entry.value) {
                let option = ClientOption::read(values, &entry.key, &entry.value);
                defaults.insert(entry.key.clone(), option.map(Arc::new));
            }
        }
        let mut built_in = Vec::new();
        for key in BUILT_IN {
            // This can't fail: a test parses all built-in values.
            let value = value_of(key, default_of(key)).unwrap_or(OptionValue::Text(String::new()));
            built_in.push(Arc::new(ClientOption::new(values, key, value)));
        }
        Self { defaults, built_in }
    }
}

impl ClientOption {
    /// Parses the value of a key. Clients get a text in the form of Qt as it is written, if they can read it.
    fn read(values: PlainValues, key: &str, written: &str) -> Result<Self, &'static str> {
        let Some(text) = qt_text(written) else {
            return Ok(Self::new(values, key, value_of(key, written)?));
        };
        let mut option = Self::new(values, key, value_of(key, &text)?);
        let is_readable = values == PlainValues::Raw || is_sendable(written);
        if is_readable && option.value == OptionValue::Text(text) {
            option.plain.clear();
            values.write_name(&mut option.plain, key);
            option.plain.push('=');
            option.plain.push_str(written);
        }
        Ok(option)
    }

    fn new(values: PlainValues, key: &str, value: OptionValue) -> Self {
        let mut plain = String::new();
        values.write_name(&mut plain, key);
        plain.push('=');
        match &value {
            OptionValue::User | OptionValue::Hosts => {}
            OptionValue::Flag(flag) => plain.push(if *flag { '1' } else { '0' }),
            OptionValue::Number(number) => plain.push_str(&number.to_string()),
            OptionValue::List(items) => values.write_list(&mut plain, items),
            OptionValue::Text(text) => values.write_text(&mut plain, text),
        }
        let key = key.to_owned();
        Self { key, value, plain }
    }
}

pub(super) fn text_of<'o>(options: &'o [Arc<ClientOption>], key: &str) -> Option<&'o str> {
    options.iter().find_map(|option| match &option.value {
        OptionValue::Text(text) if option.key == key => Some(text.as_str()),
        _ => None,
    })
}

/// Returns whether a key is true, whether or not the broker knows it as a flag.
pub(super) fn flag_of(options: &[Arc<ClientOption>], key: &str) -> bool {
    let option = options.iter().find(|option| option.key == key);
    option.is_some_and(|option| match &option.value {
        OptionValue::Flag(is_on) => *is_on,
        OptionValue::Text(text) => flag(text) == Some(true),
        _ => false,
    })
}

/// Returns the kind of session that X2Go Client starts with these options, unless the command is `SHADOW`.
pub(super) fn kind_of(options: &[Arc<ClientOption>]) -> SessionKind {
    match ["kdrive", "published", "rootless"].map(|key| flag_of(options, key)) {
        [false, false, false] => SessionKind::Desktop,
        [false, false, true] => SessionKind::Rootless,
        [false, true, _] => SessionKind::Published,
        [true, false, false] => SessionKind::KDrive,
        [true, ..] => SessionKind::KDriveRootless,
    }
}

pub(super) fn number_of(options: &[Arc<ClientOption>], key: &str) -> Option<i64> {
    options.iter().find_map(|option| match option.value {
        OptionValue::Number(number) if option.key == key => Some(number),
        _ => None,
    })
}

/// Returns all options for clients: the section's own in file order, then those of `[DEFAULT]`,
/// then the built-in ones. Keys for the broker and values of `not-set` are omitted.
pub(super) fn client_options(
    reader: &mut SectionReader<'_>,
    inherited: &Inherited,
) -> Vec<Arc<ClientOption>> {
    let mut options = Vec::new();
    for entry in reader.entries() {
        if is_omitted(&entry.key, &entry.value) {
            continue;
        }
        reader.parse_once(entry, "warnings for clients", |reader| {
            warn_about_misread_text(reader, entry);
            warn_about_mistyped_key(reader, entry);
        });
        let option = match inherited.defaults.get(&entry.key) {
            Some(option) if reader.section.get(&entry.key).is_none() => option.clone(),
            _ => ClientOption::read(reader.values, &entry.key, &entry.value).map(Arc::new),
        };
        match option {
            Ok(option) => options.push(option),
            Err(text) => reader.error(entry, text),
        }
    }
    for option in &inherited.built_in {
        if reader.ini.get(&reader.section.name, &option.key).is_none() {
            options.push(Arc::clone(option));
        }
    }
    if text_of(&options, "command").is_some_and(is_desktop) {
        let off = ClientOption::new(reader.values, "rootless", OptionValue::Flag(false));
        if let Some(rootless) = options.iter_mut().find(|option| option.key == "rootless") {
            *rootless = Arc::new(off);
        }
    }
    options
}

/// Warns about texts that clients misread. The lines of lists are joined.
fn warn_about_misread_text(reader: &mut SectionReader<'_>, entry: &Entry) {
    let is_list = ["applications", "host"].contains(&entry.key.as_str());
    if reader.values == PlainValues::Raw && entry.value.contains('\n') && !is_list {
        let text = "clients read each line of this value as a key; write it in one line";
        reader.warning(entry, text);
    }
    let decoded = qt_text(&entry.value);
    let value = decoded.as_deref().unwrap_or(&entry.value);
    if CLIENT_FLAGS.contains(&entry.key.as_str()) && !value.is_empty() && flag(value).is_none() {
        reader.warning(entry, "X2Go Client reads this as true; write true or false");
    }
    if entry.key == "user" && value != BROKER_USER && value.eq_ignore_ascii_case(BROKER_USER) {
        let text = "this is an account; write BROKER_USER for the user who logged in";
        reader.warning(entry, text);
    }
}

/// Warns about a key that resembles a known one, or belongs elsewhere. Other unknown keys are for clients.
fn warn_about_mistyped_key(reader: &mut SectionReader<'_>, entry: &Entry) {
    let key = entry.key.as_str();
    let of_broker = BROKER_KEYS.iter().map(|known| known.name);
    let known = client_keys().chain(of_broker.clone());
    // A limit gets its warning with the keys for the broker.
    if known.clone().any(|known| known == key) || meant_limit(key).is_some() {
        return;
    }
    let line = |key: &str| format!("{key}={}", shortened(&entry.value));
    let without_prefix = of_broker.filter_map(|known| known.strip_prefix("broker-"));
    let text = if let Some(place) = place_of(key) {
        format!("this has no effect here; it belongs into {place}")
    } else if let Some(near) = nearest(key, known) {
        if near.eq_ignore_ascii_case(key) {
            format!("capitals matter in keys; write {}", line(near))
        } else {
            format!(
                "clients may not know this key; did you mean {}?",
                line(near)
            )
        }
    } else if let Some(near) = nearest(key, without_prefix) {
        format!(
            "this only goes to clients; for the broker, write broker-{}",
            line(near)
        )
    } else {
        return;
    };
    reader.warning(entry, text);
}

fn is_omitted(key: &str, value: &str) -> bool {
    is_broker_key(key) || value == NOT_SET
}

fn value_of(key: &str, text: &str) -> Result<OptionValue, &'static str> {
    let is_flag = FLAGS.contains(&key);
    let is_number = NUMBERS.contains(&key);
    // An empty flag or number means the built-in default, even if [DEFAULT] has another value.
    let text = if text.is_empty() && (is_flag || is_number) {
        default_of(key)
    } else {
        text
    };
    match key {
        "host" => Ok(OptionValue::Hosts),
        "user" if text == BROKER_USER => Ok(OptionValue::User),
        "command" => Ok(OptionValue::Text(command_of(text))),
        "applications" => {
            let items = list_items(text)
                .into_iter()
                .map(|item| qt_text(&item).unwrap_or(item))
                .collect();
            Ok(OptionValue::List(items))
        }
        // X2Go Client writes true or false, and the original sends a number.
        "setdpi" if flag(text) == Some(true) => Ok(OptionValue::Number(1)),
        "setdpi" if flag(text) == Some(false) => Ok(OptionValue::Number(0)),
        _ if is_flag => flag(text)
            .map(OptionValue::Flag)
            .ok_or("this is neither true nor false; write true, false, or not-set"),
        _ if is_number => integer(text)
            .map(OptionValue::Number)
            .ok_or("this is not a number; write one, or not-set"),
        _ if is_off_in_words(key, text) => Ok(OptionValue::Text("false".to_owned())),
        _ => Ok(OptionValue::Text(text.to_owned())),
    }
}

/// Whether a boolean of X2Go Client is switched off by a word that the client takes as true: only
/// `0`, `false` and an empty text are false for Qt.
fn is_off_in_words(key: &str, text: &str) -> bool {
    CLIENT_FLAGS.contains(&key) && text != "0" && flag(text) == Some(false)
}

/// Writes the names of desktops as X2Go Client and x2goruncommand know them. Other commands stay unchanged.
fn command_of(written: &str) -> String {
    desktop_names()
        .find(|name| name.eq_ignore_ascii_case(written))
        .unwrap_or(written)
        .to_owned()
}

fn is_desktop(command: &str) -> bool {
    desktop_names().any(|name| name == command)
}

fn desktop_names() -> impl Iterator<Item = &'static str> {
    let environments = DesktopEnvironment::ALL.iter();
    environments.map(|desktop| desktop.name).chain(["XDMCP"])
}

/// Parses an integer as Python does, with an optional sign, leading zeros and single underscores.
fn integer(text: &str) -> Option<i64> {
    let text = text.trim();
    let digits = text.trim_prefix(['+', '-']);
    let is_number = digits
        .split('_')
        .all(|group| !group.is_empty() && group.bytes().all(|b| b.is_ascii_digit()));
    if !is_number {
        return None;
    }
    text.replace('_', "").parse().ok()
}

/// Placeholder for the user name.
const BROKER_USER: &str = "BROKER_USER";

/// The options that each answer contains, in this order. [`CLIENT_KEYS`](super::reference::CLIENT_KEYS) has their defaults.
#[rustfmt::skip]
pub(super) const BUILT_IN: &[&str] = &[
    "command", "kdrive", "defsndport", "useiconv", "iconvfrom", "height", "export", "quality", "fullscreen",
    "layout", "useexports", "width", "speed", "soundsystem", "print", "type", "sndport", "xinerama", "variant",
    "usekbd", "fstunnel", "applications", "multidisp", "sshproxyport", "sound", "rootless", "iconvto",
    "soundtunnel", "dpi", "sshport", "setdpi", "pack", "user", "host", "directrdp",
];

#[cfg(test)]
mod tests {
    use super::{BUILT_IN, default_of, value_of};

    #[test]
    fn built_in_values_are_valid() {
        for key in BUILT_IN {
            assert!(value_of(key, default_of(key)).is_ok(), "{key}");
        }
    }
}
