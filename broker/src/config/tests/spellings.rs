//! Tests that values may be empty, quoted, in capitals, or followed by a comment, for each key.

use std::collections::BTreeMap;

use super::{OPEN, parse, read, refused};
use crate::config::Mechanism;
use crate::config::load::Origin;
use crate::config_keys::{SECTIONS, has_free_names};

#[test]
fn empty_keys_have_defaults() {
    let default = format!("{:?}", parse("").0);
    let fixed = SECTIONS
        .iter()
        .filter(|(section, _)| !has_free_names(section));
    let keys = fixed.flat_map(|(section, keys)| keys.iter().map(move |key| (section, key.name)));
    for (section, key) in keys {
        for value in ["", " \"\""] {
            let (config, problems) = parse(&format!("[{section}]\n{key} ={value}\n"));
            assert_eq!(problems, Vec::<String>::new(), "[{section}] {key}");
            assert_eq!(format!("{config:?}"), default, "[{section}] {key}");
        }
    }
}

#[test]
fn empty_keys_remove_inherited_ones() {
    let text = "[DEFAULT]\nauth-mech=none\nenable=no\n[broker_inifile]\nauth-mech=\nenable=\n";
    let (config, _) = parse(text);
    assert_eq!(config.auth.inifile.mechanism, Mechanism::Pam);
    assert!(config.inifile.enabled);
    // An empty key of a backend leaves the choice to [global].
    let (config, _) = parse(&format!("{OPEN}[broker_inifile]\nauth-mech=\n"));
    assert_eq!(config.auth.inifile.mechanism, Mechanism::None);
}

#[test]
fn words_may_be_quoted_or_in_capitals() {
    for (section, key, value) in [
        ("global", "default-auth-mech", "none"),
        ("global", "default-agent-query-mode", "none"),
        ("global", "default-agent-hostkey-policy", "AutoAddPolicy"),
        ("global", "default-user-db", "libnss"),
        ("global", "require-password", "false"),
        ("global", "plain-values", "raw"),
        ("global", "audit-log", "off"),
        ("http", "refusal", "login-form"),
        ("http", "forwarded-header", "forwarded"),
        ("mesh", "gossip", "local"),
        ("status", "bind", "off"),
    ] {
        let config = |value: &str| {
            let (config, problems) = parse(&format!("[{section}]\n{key} = {value}\n"));
            assert_eq!(problems, Vec::<String>::new(), "{key} = {value}");
            format!("{config:?}")
        };
        let expected = config(value);
        let capitals = value.to_ascii_uppercase();
        let comment = format!("{value} # for now");
        for other in [
            format!("\"{value}\""),
            format!("'{value}'"),
            capitals,
            comment,
        ] {
            assert_eq!(config(&other), expected, "{key} = {other}");
        }
    }
    let (config, _) = parse("[global]\nmy-cookie = \"x\"\n");
    let preset = config.auth.inifile.authid.preset.unwrap();
    assert_eq!(
        preset.expose(),
        "\"x\"",
        "quotation marks may belong to an AUTHID"
    );
}

#[test]
fn old_keys_and_sections_still_work() {
    let text = "[global]\ncheck-credentials = false\nrequire-password = true\nrequire-cookie = true\n\
                [inifile]\nsession-profiles = /p\nauth-mech = none\n[zeroconf]\nenable = true\n";
    let (config, problems) = parse(text);
    let auth = &config.auth.inifile;
    assert!(!auth.require_password && !auth.require_authid);
    assert_eq!(auth.mechanism, Mechanism::Pam);
    assert_eq!(config.inifile.session_profiles.to_str(), Some("/p"));
    assert!(config.zeroconf.enabled);
    let expected = [
        "x2gobroker.conf:2: [global] check-credentials: this is an old key; write \
         require-password = false instead",
        "x2gobroker.conf:5: [inifile] this is an old name of [broker_inifile]; rename the section. \
         Until then, its auth-mech has no effect",
        "x2gobroker.conf:8: [zeroconf] this is an old name of [broker_zeroconf]; rename the section",
    ];
    assert_eq!(problems, expected);
    // The current name takes precedence.
    let both = "[inifile]\nenable = false\n[broker_inifile]\nenable = true\n";
    assert!(parse(both).0.inifile.enabled);
    // The old key can't weaken anything by being empty or invalid.
    assert!(
        parse("[global]\ncheck-credentials =\n")
            .0
            .auth
            .inifile
            .require_password
    );
    assert_eq!(refused("[global]\ncheck-credentials = maybe\n").len(), 2);
}

#[test]
fn misspelled_keys_in_old_sections_get_a_warning() {
    for section in ["inifile", "zeroconf"] {
        let (_, problems) = parse(&format!("[{section}]\nenabel = true\n"));
        let expected = format!(
            "x2gobroker.conf:2: [{section}] enabel: this key is not known and has no effect; \
             did you mean enable?"
        );
        assert!(problems.contains(&expected), "{problems:?}");
    }
}

#[test]
fn values_of_defaults_conf_may_be_quoted() {
    let defaults = "[common]\nX2GOBROKER_DEBUG=\"1\" ; for now\nX2GOBROKER_DAEMON_USER='broker'\n";
    let (config, problems) = read("", defaults, &[]).unwrap();
    assert_eq!(problems, Vec::<String>::new());
    assert!(config.process.debug);
    assert!(!config.frontends.allow_get, "GET puts passwords into URLs");
    assert_eq!(config.process.user, "broker");
    let here = tempfile::tempdir().unwrap();
    let file = here.path().join("defaults.conf");
    std::fs::write(&file, "[common]\nX2GOBROKER_CONFIG=\"/x.conf\"\n").unwrap();
    let found = Origin::config_file(None, &BTreeMap::new(), &file);
    assert_eq!(found.unwrap().to_str(), Some("/x.conf"));
}
