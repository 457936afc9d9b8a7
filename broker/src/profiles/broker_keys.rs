//! Parser of the `acl-*` and `broker-*` keys of a profile.

use proto::BrokerUser;
use runtime::nearest;

use super::key_types::{client_keys, is_broker_key};
use super::literal::{is_plain_list, list_items};
use super::name_lists::shortened;
use super::open_access::close_if_emptied;
use super::query_mode::{AgentQueryMode, HostKeyPolicy};
use super::reference::BROKER_KEYS;
use super::section_reader::SectionReader;
use super::timing::meant_limit;
use crate::access::acl::{Acl, ClientPattern, NameList, NamePattern, Order, Rules};
use crate::access::system::Kind;
use crate::config_keys::place_of;
use crate::ini::{Entry, Prose, is_among};

/// Parses the ACL of a profile. Errors never grant access: an unknown key disables the profile, and
/// an invalid entry matches nothing in an allow list and everything in a deny list.
pub(super) fn acl(reader: &mut SectionReader<'_>) -> Acl {
    for entry in reader.entries() {
        reader.parse_once(entry, "unknown rule", |reader| {
            refuse_unknown_rule(reader, entry);
        });
    }
    let acl = Acl {
        clients: read_rules(reader, "clients", ClientPattern::parse, &ClientPattern::Any),
        users: name_rules(reader, Kind::User, "users", parse_user),
        groups: name_rules(reader, Kind::Group, "groups", parse_group),
    };
    close_if_emptied(reader, acl)
}

fn refuse_unknown_rule(reader: &mut SectionReader<'_>, entry: &Entry) {
    if looks_like_rule(&entry.key) && !is_known(&entry.key) {
        let with_prefix = did_you_mean(&format!("acl-{}", entry.key), "acl-");
        let meant = Some(did_you_mean(&entry.key, "acl-")).filter(|it| !it.is_empty());
        let meant = meant.unwrap_or(with_prefix);
        reader.error(
            entry,
            format!("unknown ACL key; the profile is left out{meant}"),
        );
    }
}

/// The text of a profile on the user page.
pub(super) const PROSE: Prose = Prose {
    keys: &["description"],
    colors: &[],
    is_key: |word| {
        let known = BROKER_KEYS
            .iter()
            .map(|known| known.name)
            .chain(client_keys());
        is_broker_key(word) || looks_like_rule(word) || is_among(word, known)
    },
};

/// Finds keys such as `ACL-users-deny`, `"acl_users_deny"`, `users-deny` and `DenyGroups`. Clients have none like these.
pub(super) fn looks_like_rule(key: &str) -> bool {
    let key = key
        .trim_matches(['"', '\'', '“', '”', '„', '‘', '’', '‚', ' '])
        .to_ascii_lowercase();
    let has_any = |words: &[&str]| words.iter().any(|word| key.contains(word));
    // Some people write comments like this.
    if key.starts_with("//") {
        return false;
    }
    key.starts_with("acl")
        || has_any(&["deny", "denied"])
        || key == "allow"
        || has_any(&["allow"]) && has_any(&["user", "group", "client", "host", "from"])
}

/// Warns about unknown and ignored `broker-*` keys.
pub(super) fn warn_about_keys_without_effect(reader: &mut SectionReader<'_>) {
    for entry in reader.entries() {
        let limit = meant_limit(&entry.key);
        let is_for_broker = entry.key.starts_with("broker-") || limit.is_some();
        if !is_for_broker || is_known(&entry.key) || looks_like_rule(&entry.key) {
            continue;
        }
        reader.parse_once(entry, "no effect", |reader| match entry.key.as_str() {
            "broker-portscan-x2goservers" | "broker-use-load-checker" => {
                reader.warning(entry, "this has no effect: the mesh asks its agents");
            }
            key => {
                let meant = match key.strip_prefix("broker-").and_then(place_of) {
                    _ if let Some(limit) = limit => format!("; did you mean {limit}?"),
                    Some(place) => format!("; without broker-, it belongs into {place}"),
                    None => did_you_mean(key, "broker-"),
                };
                let text = format!("this key is not known and has no effect{meant}");
                reader.warning(entry, text);
            }
        });
    }
}

fn is_known(key: &str) -> bool {
    BROKER_KEYS.iter().any(|known| known.name == key)
}

fn did_you_mean(key: &str, prefix: &str) -> String {
    let known = BROKER_KEYS
        .iter()
        .map(|known| known.name)
        .filter(|known| known.starts_with(prefix));
    nearest(key, known).map_or(String::new(), |near| format!("; did you mean {near}?"))
}

/// Parses the query mode of the profile.
pub(super) fn query_mode(reader: &mut SectionReader<'_>) -> Option<AgentQueryMode> {
    let entry = reader.entry("broker-agent-query-mode")?;
    let mode = AgentQueryMode::parse(&entry.value);
    if let Err(text) = mode {
        reader.warning(entry, format!("{text}; using the mode of the backend"));
    }
    mode.ok()
}

/// Parses the policy for unknown host keys. An invalid value counts as the strictest policy.
pub(super) fn host_key_policy(reader: &mut SectionReader<'_>) -> Option<HostKeyPolicy> {
    let entry = reader.entry("broker-agent-hostkey-policy")?;
    let policy = HostKeyPolicy::parse(&entry.value);
    if let Err(text) = policy {
        reader.warning(entry, format!("{text}; using RejectPolicy"));
    }
    Some(policy.unwrap_or_default())
}

/// Parses the maximum number of sessions. An invalid one disables the profile, since the limit may
/// be one of a licence.
pub(super) fn max_sessions(reader: &mut SectionReader<'_>) -> Option<u32> {
    let entry = reader.entry("broker-max-sessions")?;
    let max = entry.value.parse().ok();
    if max.is_none() {
        reader.error(entry, "this is not a number; write one, or remove the key");
    }
    if max == Some(0) {
        reader.warning(
            entry,
            "0 admits no new session; for no limit, remove the key",
        );
    }
    max
}

fn name_rules(
    reader: &mut SectionReader<'_>,
    kind: Kind,
    kind_in_keys: &str,
    parse: fn(&str) -> Result<NamePattern, String>,
) -> Option<Rules<NameList>> {
    let rules: Rules<NameList> = read_rules(reader, kind_in_keys, parse, &NamePattern::Any)?;
    for (which, list) in [("allow", &rules.allow), ("deny", &rules.deny)] {
        if let Some(entry) = reader.entry(&format!("acl-{kind_in_keys}-{which}")) {
            reader.parse_once(entry, "names", |reader| {
                reader.remember_names(&entry.key, kind, list);
            });
        }
    }
    Some(rules)
}

fn parse_user(text: &str) -> Result<NamePattern, String> {
    // No user with another name can log in. Word processors replace the apostrophe.
    match BrokerUser::parse(&text.replace('’', "'")) {
        Ok(user) => Ok(NamePattern::parse(user.as_str())),
        Err(_) if text == "*" => Err("write ALL for everybody".to_owned()),
        Err(error) if text.starts_with(['@', '%']) => {
            Err(format!("{error}; groups belong into acl-groups-…"))
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Nearly every text can be the name of a group. Whether one has it is only known after a lookup.
fn parse_group(text: &str) -> Result<NamePattern, String> {
    match text {
        "*" => Err("write ALL for everybody".to_owned()),
        name => Ok(NamePattern::parse(name)),
    }
}

/// Reads the lists and the order of one kind. `all` is the entry `ALL`.
fn read_rules<P: Clone, L: Clone + Default + FromIterator<P> + 'static, E: ToString>(
    reader: &mut SectionReader<'_>,
    kind: &str,
    parse: impl Fn(&str) -> Result<P, E>,
    all: &P,
) -> Option<Rules<L>> {
    let [allow, deny] = [("allow", None), ("deny", Some(all))].map(|(which, instead)| {
        let entry = reader.entry(&format!("acl-{kind}-{which}"))?;
        Some(reader.parse_once(entry, "list", |reader| {
            read_list(reader, entry, &parse, instead)
        }))
    });
    let order = order(reader, kind);
    if allow.is_none() && deny.is_none() {
        return None;
    }
    Some(Rules {
        allow: allow.unwrap_or_default(),
        deny: deny.unwrap_or_default(),
        order,
    })
}

/// Parses a list. `instead` replaces invalid entries; without it, they are left out.
fn read_list<P: Clone, L: FromIterator<P>, E: ToString>(
    reader: &mut SectionReader<'_>,
    entry: &Entry,
    parse: impl Fn(&str) -> Result<P, E>,
    instead: Option<&P>,
) -> L {
    let items = items_of(reader, entry);
    let counts_as = match instead {
        None => "it matches nobody",
        Some(_) => "it counts as ALL, so that no client gets access by mistake",
    };
    let mut patterns = Vec::new();
    for item in items {
        let parsed = if item.contains([';', '\t']) || item.contains(" # ") {
            Err(HOW_TO_SEPARATE.to_owned())
        } else {
            parse(&item).map_err(|error| error.to_string())
        };
        match parsed {
            Ok(pattern) => patterns.push(pattern),
            Err(error) => {
                let item = shortened(&item);
                reader.warning(entry, format!("{item:?}: {error}; {counts_as}"));
                patterns.extend(instead.cloned());
            }
        }
    }
    patterns.into_iter().collect()
}

fn items_of(reader: &mut SectionReader<'_>, entry: &Entry) -> Vec<String> {
    if !is_plain_list(&entry.value) {
        let text = "this is not a list; write names with commas between them, without brackets";
        reader.error(entry, format!("{text}; the profile is left out"));
    }
    let items = list_items(&entry.value);
    if items.is_empty() {
        let text = "a list of commas matches nobody; fill it, or remove the key";
        reader.warning(entry, text);
    }
    items
}

/// Returns the order for this kind, else `acl-any-order`, else deny-allow.
fn order(reader: &mut SectionReader<'_>, kind: &str) -> Order {
    let own = reader.entry(&format!("acl-{kind}-order"));
    let Some(entry) = own.or_else(|| reader.entry("acl-any-order")) else {
        return Order::default();
    };
    match entry.value.to_ascii_lowercase().as_str() {
        "deny-allow" => Order::DenyAllow,
        "allow-deny" => Order::AllowDeny,
        _ => {
            let text = "this is neither deny-allow nor allow-deny; using deny-allow";
            reader.warning(entry, text);
            Order::default()
        }
    }
}

const HOW_TO_SEPARATE: &str =
    "separate entries with commas, and write comments on lines of their own";
