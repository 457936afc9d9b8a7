use std::path::PathBuf;

use super::{Config, ConfigError, Expiry, HostDefaults, RawConfig, with_port};
use crate::keys::KeysMode;

fn host() -> HostDefaults {
    HostDefaults {
        node: Some(proto::NodeId::parse("s1").unwrap()),
        session_database: Some(PathBuf::from("/var/lib/x2go/x2go_sessions")),
    }
}

fn config(toml: &str) -> Result<Config, ConfigError> {
    toml::from_str::<RawConfig>(toml).unwrap().check(host())
}

#[test]
fn empty_file_gives_defaults() {
    let config = config("").unwrap();
    assert_eq!(config.node.as_str(), "s1");
    assert_eq!(config.listen, "[::]:7464".parse().unwrap());
    assert_eq!(config.advertise, None);
    assert_eq!(
        config.session_database,
        PathBuf::from("/var/lib/x2go/x2go_sessions")
    );
    assert_eq!(config.gossip, gossip::Settings::lan());
}

#[test]
fn advertise_is_optional() {
    for (toml, expected) in [
        ("node = ''\nadvertise = ''", ""),
        ("advertise = '192.0.2.1:7001'", "192.0.2.1:7001"),
    ] {
        assert_eq!(
            config(toml).unwrap().advertise,
            expected.parse().ok(),
            "{toml}"
        );
    }
}

#[test]
fn seeds_without_port_get_the_default_port() {
    let rows = [
        ("brokers.lab.test", Some("brokers.lab.test:7465")),
        ("b1:7000", Some("b1:7000")),
        ("10.0.0.9", Some("10.0.0.9:7465")),
        ("10.0.0.9:1", Some("10.0.0.9:1")),
        ("fd00::9", Some("[fd00::9]:7465")),
        ("[fd00::9]:1", Some("[fd00::9]:1")),
        ("b1:", None),
        ("b1:0", None),
        ("b1:70000", None),
        ("b 1", None),
        ("", None),
    ];
    for (seed, expected) in rows {
        assert_eq!(with_port(seed).ok().as_deref(), expected, "{seed}");
    }
}

#[test]
fn all_problems_are_reported_with_their_keys() {
    let toml = "node = 'a b'\nidentity = 'here'\nlisten = '7464'\nadvertise = '0.0.0.0:1'\n\
                seeds = ['b1', 'b:x']\nnames = ['/']\nstate_directory = 'there'\n\
                capacity_mhz = 2\ngossip = 'fast'\n";
    let error = config(toml).unwrap_err().to_string();
    let expected = "the configuration is wrong\n  \
        node: \"a b\" is not a host name\n  \
        listen: \"7464\" is not ADDRESS:PORT\n  \
        advertise: \"0.0.0.0:1\" is not ADDRESS:PORT of this host\n  \
        seeds: \"b:x\" is not HOST or HOST:PORT\n  \
        names: \"/\" is not a host name\n  \
        identity: \"here\" is not an absolute path\n  \
        state_directory: \"there\" is not an absolute path\n  \
        capacity_mhz: 2 is not between 100 and 20000\n  \
        gossip: \"fast\" is neither lan nor local";
    assert_eq!(error, expected);
}

#[test]
fn values_that_mean_something_else_than_they_seem_to_are_refused() {
    for (toml, expected) in [
        (
            "[logins]\nxpra_starters = 'staff'\n",
            "logins: xpra_starters does not belong here; move it above [logins]",
        ),
        (
            "[labels]\nkeys = 'off'\n",
            "labels: keys does not belong here; move it above [labels]",
        ),
        (
            "max_sessions = 0\n",
            "max_sessions: 0 would admit no session; without this key, there is no limit",
        ),
    ] {
        let error = config(toml).unwrap_err().to_string();
        assert_eq!(error, format!("the configuration is wrong\n  {expected}"));
    }
}

#[test]
fn keys_without_host_default_must_be_set() {
    let error = RawConfig::default()
        .check(HostDefaults::default())
        .unwrap_err()
        .to_string();
    for key in ["node", "session_database"] {
        assert!(error.contains(&format!("\n  {key}: ")), "{error}");
    }
}

#[test]
fn unknown_key_is_a_warning_with_its_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        file.path(),
        "node = 's1'\nlissten = 'x'\n[labels]\na = 'b'\n",
    )
    .unwrap();
    let (config, warnings) = RawConfig::read(file.path()).unwrap();
    assert_eq!(config.node.as_deref(), Some("s1"));
    let path = file.path().display();
    let expected = "lissten is not known, so it has no effect; did you mean listen?";
    let warnings: Vec<String> = warnings.iter().map(ToString::to_string).collect();
    assert_eq!(warnings, [format!("{path}:2: {expected}")]);
}

#[test]
fn released_configuration_with_every_key_is_accepted() {
    let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
    for version in ["a9e8612", "6c24205c", "94f91527"] {
        let path = PathBuf::from(format!("{released}/{version}/configuration/full.toml"));
        let (config, warnings) = RawConfig::read(&path).unwrap();
        assert_eq!(warnings, [], "{version}");
        config.check(HostDefaults::default()).unwrap();
    }
}

#[test]
fn printed_configuration_can_be_read_back() {
    let shown = toml::to_string(&RawConfig::default()).unwrap();
    assert_eq!(
        toml::from_str::<RawConfig>(&shown).unwrap(),
        RawConfig::default()
    );
}

#[test]
fn missing_file_is_reported_with_its_path() {
    let error = RawConfig::read(std::path::Path::new("/nowhere/agentd.toml")).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the configuration /nowhere/agentd.toml can't be read; x2gobroker-join creates it"
    );
}

#[test]
fn temporary_keys_are_written_to_files_by_default() {
    let default = config("").unwrap();
    assert_eq!(default.file.keys, KeysMode::Files);
    assert_eq!(default.file.keys_expiry, Expiry::Auto);
    assert!(!default.file.keys_from);
    for (word, mode) in [("command", KeysMode::Command), ("off", KeysMode::Off)] {
        assert_eq!(config(&format!("keys = '{word}'")).unwrap().file.keys, mode);
    }
    for wrong in ["keys = 'yes'", "keys_expiry = 'Z'"] {
        let error = toml::from_str::<RawConfig>(wrong).unwrap_err().to_string();
        assert!(error.contains(wrong) && error.contains("`off`"), "{error}");
    }
}

#[test]
fn only_utf_8_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "\u{feff}node =\u{a0}'s1'\r\n").unwrap();
    let (config, _) = RawConfig::read(file.path()).unwrap();
    assert_eq!(config.node.as_deref(), Some("s1"));
    std::fs::write(file.path(), b"# K\xf6ln\n").unwrap();
    let error = RawConfig::read(file.path()).unwrap_err().to_string();
    assert!(error.ends_with("is not UTF-8; save it as UTF-8"), "{error}");
}
