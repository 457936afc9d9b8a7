//! Whom the names in the configuration mean on this server.

mod asked;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use logins::{LookupPauses, LookupSchedule};
use proto::logins::{KnownName, LoginRule, LoginRules};
use proto::policy::DEFAULT_OPERATORS;
use proto::{BrokerUser, Code, Problem, Username};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::config::{Config, RawConfig};
use crate::host;
use crate::rules::Rules;
use asked::AskedNames;

/// `[logins]`, with the accounts that it names. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Logins {
    rules: LoginRules,
    /// The names in the rules, with the IDs of their users.
    listed: watch::Receiver<Vec<KnownName>>,
    asked: AskedNames,
}

/// Looks up the names in `[logins]`.
#[derive(Debug)]
pub(crate) struct ListedNames {
    rules: LoginRules,
    published: watch::Sender<Vec<KnownName>>,
    last: Found,
    schedule: LookupSchedule,
}

/// The names in the rules, with the IDs of those that exist on this server.
type Found = BTreeMap<Arc<str>, Option<u32>>;

impl Logins {
    /// Returns whether a user may use exactly this account.
    pub(crate) async fn allow(&self, user: &BrokerUser, account: &Username) -> bool {
        // Most requests need no answer of the name service, which can take long.
        self.rules.allow(user, account)
            || self.knowing(user, Some(account)).await.allow(user, account)
    }

    /// Returns the account of a user who asks for no other one.
    pub(crate) async fn own_account(&self, user: &BrokerUser) -> Option<Username> {
        let login = self.knowing(user, None).await.login(user, "").ok()?;
        Some(login.account)
    }

    /// Returns the rules with all names that mean this user or this account.
    async fn knowing(&self, user: &BrokerUser, account: Option<&Username>) -> LoginRules {
        let Some(ids) = self.asked.ids((user.clone(), account.cloned())).await else {
            return self.rules.clone();
        };
        let names = [Some(user.as_str()), account.map(Username::as_str)];
        let asked = names
            .into_iter()
            .zip(ids)
            .filter_map(|(name, id)| Some((name?.into(), id?)));
        let listed = self.listed.borrow();
        let listed = listed.iter().filter(|(_, id)| ids.contains(&Some(*id)));
        self.rules.knowing(asked.chain(listed.cloned()).collect())
    }
}

impl ListedNames {
    /// Creates the task. Until it runs, the names in `[logins]` are compared as texts.
    pub(crate) fn new(config: &Config) -> (Self, Logins) {
        let (published, listed) = watch::channel(Vec::new());
        let logins = Logins {
            rules: config.logins.clone(),
            listed,
            asked: AskedNames::of_system(),
        };
        let names = Self {
            rules: config.logins.clone(),
            published,
            last: Found::new(),
            schedule: LookupSchedule::new(PAUSES, Instant::now()),
        };
        (names, logins)
    }

    /// Looks up all names again and again until `stop`, because accounts are added and removed.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let looking_up = async {
            loop {
                let rules = self.rules.clone();
                let found = spawn_blocking(move || look_up(&rules)).await;
                let pause = found.map_or(MAX_RETRY_PAUSE, |found| self.publish(found));
                sleep(pause).await;
            }
        };
        let _stopped = stop.run_until_cancelled(looking_up).await;
    }

    /// Publishes the result of a lookup, and returns the pause until the next one. While a directory service
    /// restarts, the name service does not find its names, so one counts as removed only after two lookups.
    fn publish(&mut self, found: Found) -> Duration {
        let known = found.iter().filter_map(|(name, id)| {
            let last = || self.last.get(name).copied().flatten();
            Some((Arc::clone(name), id.or_else(last)?))
        });
        self.published.send_replace(known.collect());
        let are_all_found = found.values().all(Option::is_some);
        self.last = found;
        // The lists are short, so each lookup includes all names.
        let now = Instant::now();
        self.schedule.refreshed(now, Duration::ZERO);
        let (due, _) = self.schedule.next(now, are_all_found);
        due - now
    }
}

/// Asks the name service for all names in the rules, so it may block.
fn look_up(rules: &LoginRules) -> Found {
    let rules = rules.rules().iter();
    rules
        .flat_map(|rule| rule.user().into_iter().chain(rule.accounts()))
        .map(|name| (name.into(), host::uid_in_any_spelling(name)))
        .collect()
}

/// Returns the groups in the configuration that do not exist on this server. May block.
pub(crate) fn missing_groups(file: &RawConfig, rules: &Rules) -> Vec<Problem> {
    let mut groups = Vec::new();
    // The default group need not exist.
    if rules.staff.operators != DEFAULT_OPERATORS {
        let effect = "nobody can drain this server on the page of a broker";
        groups.push((
            "operators".to_owned(),
            rules.staff.operators.clone(),
            effect,
        ));
    }
    let effect = "the help desk can do nothing on this server";
    groups.push((
        "help_desk".to_owned(),
        rules.staff.help_desk.clone(),
        effect,
    ));
    let effect = "nobody can start xpra sessions here";
    groups.push((
        "xpra_starters".to_owned(),
        file.xpra_starters.clone(),
        effect,
    ));
    for group in rules.suspended.groups() {
        let effect = "no suspended session ends";
        let key = format!("suspended_session_limits \"group {group}\"");
        groups.push((key, group, effect));
    }
    for group in rules.idle.groups() {
        let key = format!("idle_session_limits \"group {group}\"");
        groups.push((key, group, "no idle session is suspended"));
    }
    groups
        .into_iter()
        .filter(|(_, group, _)| !group.is_empty() && host::gid_of(group) == Ok(None))
        .map(|(key, group, effect)| {
            let text = format!("there is no group {group:?}, so {effect}");
            Problem {
                key: Some(key),
                ..Problem::new(Code::GroupMissing, text)
            }
        })
        .collect()
}

/// Returns the accounts in `[logins]` that do not exist on this server. May block.
pub(crate) fn missing_accounts(config: &Config) -> Vec<Problem> {
    let rules = config.logins.rules().iter();
    rules
        // Users of brokers need no account here.
        .flat_map(LoginRule::accounts)
        .filter(|name| host::uid_in_any_spelling(name).is_none())
        .map(|name| {
            let text = format!("logins: there is no user {name:?} on this server");
            Problem::new(Code::UserMissing, text)
        })
        .collect()
}

const PAUSES: LookupPauses = LookupPauses {
    retry: MIN_RETRY_PAUSE..=MAX_RETRY_PAUSE,
    refresh: REFRESH_INTERVAL..=REFRESH_INTERVAL,
};
/// For accounts that were added or removed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);
/// For a directory service that is starting.
const MIN_RETRY_PAUSE: Duration = Duration::from_secs(5);
/// For names that may never exist here.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use proto::{BrokerUser, Username};

    use super::{Found, ListedNames, look_up, missing_accounts, missing_groups};
    use crate::config::{Config, HostDefaults, RawConfig};
    use crate::rules::Rules;

    fn config(text: &str) -> Config {
        let file: RawConfig = toml::from_str(text).unwrap();
        let host = HostDefaults {
            node: proto::NodeId::parse("s1").ok(),
            session_database: Some("/x2go_sessions".into()),
        };
        let file = RawConfig {
            advertise: Some("10.0.0.1:7464".to_owned()),
            ..file
        };
        file.check(host).unwrap()
    }

    #[tokio::test]
    async fn rules_are_for_users_of_the_name_service() {
        // Users of every system.
        let (mut names, logins) = ListedNames::new(&config("logins = { Daemon = 'Bin' }\n"));
        names.publish(look_up(&names.rules));
        for (user, account, expected) in [
            ("daemon", "daemon", true),
            ("Daemon", "daemon", true),
            ("daemon", "bin", true),
            ("DAEMON", "bin", true),
            ("daemon", "root", false),
            ("bin", "daemon", false),
            ("no-such-user-here", "bin", false),
        ] {
            let user = BrokerUser::parse(user).unwrap();
            let account = Username::parse(account).unwrap();
            assert_eq!(
                logins.allow(&user, &account).await,
                expected,
                "{user} {account}"
            );
        }
    }

    #[test]
    fn names_stay_known_while_a_directory_service_restarts() {
        let (mut names, logins) = ListedNames::new(&config(""));
        let found = |bob| Found::from([("ann".into(), Some(1)), ("bob".into(), bob)]);
        for (bob, n_known, pause) in [
            (None, 1, 5),
            (None, 1, 10),
            (Some(2), 2, 600),
            (None, 2, 5),
            (Some(2), 2, 600),
            (None, 2, 5),
            (None, 1, 10),
            (None, 1, 20),
            (None, 1, 40),
            (None, 1, 60),
            (None, 1, 60),
        ] {
            assert_eq!(names.publish(found(bob)).as_secs(), pause);
            assert_eq!(logins.listed.borrow().len(), n_known);
        }
    }

    #[test]
    fn missing_names_are_reported_with_their_key() {
        let missing_groups = |it: &Config| missing_groups(&it.file, &Rules::new(it, &[]));
        let nothing = config("");
        assert!(missing_groups(&nothing).is_empty() && missing_accounts(&nothing).is_empty());
        let text = "operators = 'daemon'\nxpra_starters = 'nobody here'\n\
                    logins = { nobody-here = 'bin, kiosk here' }\n";
        let config = config(text);
        let found = (missing_groups(&config), missing_accounts(&config));
        let ([group], [user]) = (found.0.as_slice(), found.1.as_slice()) else {
            panic!("{found:?}");
        };
        assert!(
            group
                .to_string()
                .starts_with("xpra_starters: there is no group \"nobody here\"")
        );
        assert!(
            user.text
                .starts_with("logins: there is no user \"kiosk here\"")
        );
    }
}
