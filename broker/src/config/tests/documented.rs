//! The parser and the list of keys agree.

use std::collections::BTreeSet;

use crate::config::Config;
use crate::config::load::Origin;
use crate::config::raw::RawConfig;
use crate::config_keys::{SECTIONS, SETTINGS, has_free_names};
use crate::ini::Ini;

#[test]
fn documented_keys_are_exactly_the_parsed_keys() {
    let (origin, empty) = (Origin::for_test(), Ini::default());
    let mut raw = RawConfig::new(&origin, &empty, &empty);
    // Without any key, the parser looks for all of them.
    let _defaults = Config::build(&mut raw);
    let sections = SECTIONS
        .iter()
        .filter(|(section, _)| !has_free_names(section));
    let keys = sections.flat_map(|(section, keys)| keys.iter().map(|key| (*section, key.name)));
    let settings = SETTINGS.iter().map(|setting| ("", setting.name));
    let documented: BTreeSet<_> = keys.chain(settings).collect();
    let mut read = raw.read.into_inner();
    // The command line reads this one before the others.
    read.insert(("", "X2GOBROKER_CONFIG"));
    assert_eq!(
        read.difference(&documented).collect::<Vec<_>>(),
        [&("", ""); 0]
    );
    assert_eq!(
        documented.difference(&read).collect::<Vec<_>>(),
        [&("", ""); 0]
    );
}

#[test]
fn each_key_has_a_type_and_a_sentence() {
    let keys = SECTIONS.iter().flat_map(|(_, keys)| keys.iter());
    for key in keys.chain(SETTINGS) {
        assert!(!key.kind.is_empty() && key.text.ends_with('.'), "{key:?}");
    }
}
