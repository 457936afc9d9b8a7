//! Parser of `broker-prefer`: the servers that get new sessions first.

use std::net::IpAddr;
use std::sync::Arc;

use proto::Labels;

use super::host::ProfileHost;
use super::literal::list_items;
use super::name_lists::shortened;
use super::section_reader::SectionReader;
use super::selector::Selector;
use crate::access::acl::ClientPattern;

/// One entry: `[NETWORK] SERVER` or `[NETWORK] @LABEL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Preference {
    /// As written, for explanations.
    pub(crate) text: String,
    /// The clients that it applies to; None for all.
    network: Option<ClientPattern>,
    target: Selector,
}

impl Preference {
    fn parse(text: &str) -> Result<Self, String> {
        let words = Vec::from_iter(text.split_whitespace());
        let (network, target) = match words[..] {
            [target] => (None, target),
            [network, target] => (Some(parse_network(network)?), target),
            _ => return Err(FORM.to_owned()),
        };
        if !target.starts_with('@') && target.contains(['/', '=']) {
            return Err(FORM.to_owned());
        }
        let target = Selector::parse(target)?;
        Ok(Self {
            text: words.join(" "),
            network,
            target,
        })
    }

    pub(crate) fn applies_to(&self, client: Option<IpAddr>) -> bool {
        let contains_client =
            |network: &ClientPattern| client.is_some_and(|client| network.contains(client));
        self.network.as_ref().is_none_or(contains_client)
    }

    pub(crate) fn applies_to_all(&self) -> bool {
        self.network.is_none()
    }

    /// Returns its server, unless it has a label.
    pub(crate) fn host(&self) -> Option<&ProfileHost> {
        match &self.target {
            Selector::Host(host) => Some(host),
            Selector::Label(_) => None,
        }
    }

    /// Returns whether it has the name or the address with which the profile lists a host.
    pub(crate) fn names(&self, listed: &ProfileHost) -> bool {
        self.target.names(listed)
    }

    /// Returns whether it selects a server by its labels.
    pub(crate) fn selects(&self, labels: &Labels) -> bool {
        matches!(&self.target, Selector::Label(condition) if labels.fulfil(condition))
    }

    /// Returns whether it has the same servers as a later entry, for all of that entry's clients.
    fn covers(&self, later: &Self) -> bool {
        let has_clients = match (&self.network, &later.network) {
            (None, _) => true,
            (Some(own), Some(ClientPattern::Range { first, last })) => {
                own.contains(*first) && own.contains(*last)
            }
            (Some(_), _) => false,
        };
        has_clients && self.target == later.target
    }
}

fn parse_network(text: &str) -> Result<ClientPattern, String> {
    match ClientPattern::parse(text) {
        Ok(network) if network.is_network() => Ok(network),
        Err(error) if text.contains('/') => Err(error.to_string()),
        Ok(_) | Err(_) => Err(FORM.to_owned()),
    }
}

/// Returns the entries of a profile. Invalid ones are skipped and reported.
pub(super) fn read_preferences(reader: &mut SectionReader<'_>) -> Arc<[Preference]> {
    let Some(entry) = reader.entry("broker-prefer") else {
        return Arc::default();
    };
    reader.parse_once(entry, "preferences", |reader| {
        let mut preferences = Vec::<Preference>::new();
        for item in list_items(&entry.value) {
            if preferences.len() == MAX_PREFERENCES {
                let text = format!("only the first {MAX_PREFERENCES} entries count; use labels");
                reader.warning(entry, text);
                break;
            }
            let parsed = Preference::parse(&item).and_then(|new| {
                match preferences.iter().find(|earlier| earlier.covers(&new)) {
                    Some(earlier) => Err(format!("{:?} already covers it", earlier.text)),
                    None => Ok(new),
                }
            });
            match parsed {
                Ok(preference) => preferences.push(preference),
                Err(error) => {
                    let item = shortened(&item);
                    reader.warning(entry, format!("{item:?}: {error}; this entry is left out"));
                }
            }
        }
        preferences.into()
    })
}

/// Each entry is compared with all servers of its profile whenever the farm changes.
const MAX_PREFERENCES: usize = 256;

const FORM: &str = "write SERVER or @LABEL, optionally after a network, as in 10.1.0.0/16 @site=a, \
    and separate entries with commas";

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::profiles::SessionProfiles;

    /// Returns the entries that count, and the warnings.
    fn parse(list: &str) -> (Vec<String>, String) {
        let text = format!("[p]\nhost = s1\nbroker-prefer = {list}\n");
        let (profiles, problems) = SessionProfiles::parse("profiles", &text).unwrap();
        let entries = profiles.get("p").unwrap().preferences.iter();
        let warnings = problems.iter().map(|problem| problem.text.clone() + "\n");
        let entries = entries.map(|entry| entry.text.clone());
        (entries.collect(), warnings.collect())
    }

    #[test]
    fn entries_are_servers_or_labels_with_an_optional_network() {
        let list =
            "10.1.0.0/16  @site=a,2001:db8::/32 @site=a,\n  10.0.0.1-10.0.0.9 S1, @owned, 10.0.0.5";
        let (entries, warnings) = parse(list);
        assert_eq!((entries.len(), warnings.as_str()), (5, ""));
        assert_eq!(entries[0], "10.1.0.0/16 @site=a");
    }

    #[test]
    fn entries_that_can_never_apply_are_named_and_left_out() {
        let list = "s1 s2, 10.1.0.0/16, site=a, 10.1.0.0/33 s1, @site=, s1 10.1.0.0/16, @a, 10.1.0.0/16 @a, \
                    10.0.0.0/8 s1, 10.1.0.0/16 s1";
        let (entries, warnings) = parse(list);
        assert_eq!(entries, ["@a", "10.0.0.0/8 s1"]);
        expect![[r#"
            "s1 s2": write SERVER or @LABEL, optionally after a network, as in 10.1.0.0/16 @site=a, and separate entries with commas; this entry is left out
            "10.1.0.0/16": write SERVER or @LABEL, optionally after a network, as in 10.1.0.0/16 @site=a, and separate entries with commas; this entry is left out
            "site=a": write SERVER or @LABEL, optionally after a network, as in 10.1.0.0/16 @site=a, and separate entries with commas; this entry is left out
            "10.1.0.0/33 s1": the prefix or mask is not valid for this network; this entry is left out
            "@site=": "site=" is not a label such as rack=b: use letters, digits, '-', '_' and '.', at most 32 on each side; this entry is left out
            "s1 10.1.0.0/16": write SERVER or @LABEL, optionally after a network, as in 10.1.0.0/16 @site=a, and separate entries with commas; this entry is left out
            "10.1.0.0/16 @a": "@a" already covers it; this entry is left out
            "10.1.0.0/16 s1": "10.0.0.0/8 s1" already covers it; this entry is left out
        "#]].assert_eq(&warnings);
    }

    #[test]
    fn list_is_bounded() {
        let list = |n: usize| Vec::from_iter((0..n).map(|n| format!("s{n}"))).join(",");
        assert_eq!(parse(&list(256)).1, "");
        let (entries, warnings) = parse(&list(257));
        assert_eq!(entries.len(), 256);
        assert!(warnings.contains("only the first 256"), "{warnings}");
    }
}
