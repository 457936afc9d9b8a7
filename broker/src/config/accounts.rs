//! Settings for group memberships and account mappings.

use std::time::Duration;

use super::raw::RawConfig;
use proto::logins::{LoginRule, LoginRules};

/// Settings for users and their accounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountsConfig {
    /// `ignore-primary-group-memberships`: a primary group counts only if it names the
    /// user as a member.
    pub ignore_primary_groups: bool,
    /// Whether the operator has written that key, and so knows of it.
    pub is_primary_rule_written: bool,
    /// `[logins]`: which users may use which accounts on the X2Go servers.
    pub logins: LoginRules,
    /// `max-sessions-per-user`: on all servers; None for no limit.
    pub max_sessions: Option<u32>,
    /// `other-server-after`: how long users wait for a server with their session. [`Duration::MAX`] for `never`.
    pub other_server_after: Duration,
}

impl AccountsConfig {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        for (section, key) in DATABASES {
            if let Some(key) = raw.entry(section, key)
                && !key.value().eq_ignore_ascii_case("libnss")
            {
                let text = "this is not libnss; users and groups are those of the system (NSS)";
                raw.warn(key, text);
            }
        }
        let max_sessions = raw.number("global", "max-sessions-per-user", 0..=1000);
        Self {
            ignore_primary_groups: raw.flag("global", "ignore-primary-group-memberships"),
            is_primary_rule_written: raw
                .entry("global", "ignore-primary-group-memberships")
                .is_some(),
            logins: logins(raw),
            max_sessions: (max_sessions > 0).then_some(max_sessions),
            other_server_after: raw.parse("global", "other-server-after", seconds_or_never),
        }
    }
}

fn seconds_or_never(text: &str) -> Result<Duration, &'static str> {
    if text.eq_ignore_ascii_case("never") {
        return Ok(Duration::MAX);
    }
    times::parse_seconds(text).ok_or("this is neither a duration such as 120 or 2m, nor never")
}

fn logins(raw: &mut RawConfig<'_>) -> LoginRules {
    let mut rules = LoginRules::default();
    let keys = raw.keys_of("logins");
    if keys.len() > MAX_RULES {
        raw.file_error("more than 10000 lines in [logins]; one line can allow a whole domain");
        return rules;
    }
    for key in keys {
        match LoginRule::parse(key.name(), key.value()) {
            Ok(rule) => rules.add(rule),
            Err(error) => raw.error(key, error.to_string()),
        }
    }
    rules
}

/// Keys with which x2gobroker 0.0.4.3 selects its user and group databases.
const DATABASES: [(&str, &str); 6] = [
    ("global", "default-user-db"),
    ("global", "default-group-db"),
    ("broker_inifile", "user-db"),
    ("broker_inifile", "group-db"),
    ("broker_zeroconf", "user-db"),
    ("broker_zeroconf", "group-db"),
];

/// Each request searches all rules.
pub const MAX_RULES: usize = 10_000;

#[cfg(test)]
mod tests {
    use proto::BrokerUser;
    use proto::logins::LoginRules;

    use crate::config::tests::{parse, refused};

    #[test]
    fn account_defaults_are_strict() {
        let accounts = parse("").0.accounts;
        assert!(accounts.ignore_primary_groups);
        assert_eq!(accounts.logins, LoginRules::default());
        let text = "[global]\nignore-primary-group-memberships = no\n\
            default-user-db = libnss\n[logins]\nalice = kiosk,\n  bob\nCORP\\* = %u\n";
        let (config, problems) = parse(text);
        assert_eq!(problems, Vec::<String>::new());
        let accounts = config.accounts;
        assert!(!accounts.ignore_primary_groups);
        for (user, login, account) in [("alice", "bob", "bob"), ("CORP\\zoe", "", "zoe")] {
            let user = BrokerUser::parse(user).unwrap();
            let login = accounts.logins.login(&user, login).unwrap();
            assert_eq!(login.account.as_str(), account);
        }
    }

    #[test]
    fn other_server_is_given_after_seconds_or_never() {
        let file = |value| format!("[global]\nother-server-after = {value}\n");
        assert_eq!(parse("").0.accounts.other_server_after.as_secs(), u64::MAX);
        for (value, seconds) in [("0", 0), ("45", 45), ("2m", 120), ("Never", u64::MAX)] {
            let accounts = parse(&file(value)).0.accounts;
            assert_eq!(accounts.other_server_after.as_secs(), seconds);
        }
        for value in ["-1", "2M", "no"] {
            assert_eq!(refused(&file(value)).len(), 1, "{value}");
        }
    }

    #[test]
    fn invalid_rules_are_reported() {
        let text =
            "[global]\ndefault-group-db = ldap\n[logins]\n* = *\na/b = c\nalice = -x\nbob =\n";
        let expected = [
            "x2gobroker.conf:2: [global] default-group-db: this is not libnss; users and groups are those of the system (NSS)",
            "x2gobroker.conf:4: [logins] *: this would give all users access to all sessions; name the users or the accounts",
            "x2gobroker.conf:5: [logins] a/b: \"a/b\" is not a user; write a user name, DOMAIN\\user, DOMAIN\\*, *@REALM or *",
            "x2gobroker.conf:6: [logins] alice: \"-x\" is not an account; write a user name, %u or *",
            "x2gobroker.conf:7: [logins] bob: no account is given; users may use their own account without a rule",
        ];
        assert_eq!(refused(text), expected);
    }
}
