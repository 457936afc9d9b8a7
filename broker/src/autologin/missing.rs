//! Recent logins that got no temporary key, for `doctor`.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::{Code, Problem, Username};
use runtime::locked;
use tokio::time::Instant;

use crate::telemetry::metrics::NO_KEY_REASONS;

/// Why a login with autologin ended without a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoKey {
    /// No key pair was ready.
    NoPair,
    /// The agent of this server or SSH proxy did not install the key.
    NotInstalled(String),
    /// The sshd of this server or SSH proxy asks for more than the user has given.
    Withheld(String),
    /// The sshd of this server or SSH proxy accepts only the other type of key.
    OtherType(String),
    /// The server or the SSH proxy has no agent that installs keys.
    NoAgent,
}

impl NoKey {
    /// Returns the label in the metrics.
    pub(crate) fn label(&self) -> &'static str {
        let [no_pair, not_installed, no_agent] = NO_KEY_REASONS;
        match self {
            Self::NoPair => no_pair,
            Self::NotInstalled(_) | Self::Withheld(_) | Self::OtherType(_) => not_installed,
            Self::NoAgent => no_agent,
        }
    }
}

/// Remembers logins without a key. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct MissingKeys(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    without_pair: Option<Series>,
    not_installed: Option<Series>,
    withheld: Option<Series>,
}

/// Logins that got no key for the same reason. A series ends after a time without such a login.
#[derive(Debug)]
struct Series {
    n_logins: u64,
    /// The user of the latest login, and the server if it matters.
    latest: String,
    end: Instant,
}

impl MissingKeys {
    /// Notes a login of `user` that got no key.
    pub(crate) fn add(&self, user: &Username, why: &NoKey, now: Instant) {
        let mut state = locked(&self.0);
        let (series, latest, kept) = match why {
            NoKey::NoPair => (&mut state.without_pair, user.to_string(), SHORTAGE_KEPT),
            NoKey::NotInstalled(server) | NoKey::OtherType(server) => {
                let latest = format!("{user} on {server}");
                (&mut state.not_installed, latest, FAILURE_KEPT)
            }
            NoKey::Withheld(server) => (
                &mut state.withheld,
                format!("{user} on {server}"),
                FAILURE_KEPT,
            ),
            // Either the profile is meant that way, or `doctor` reports the agent.
            NoKey::NoAgent => return,
        };
        let earlier = series.take().filter(|series| now < series.end);
        *series = Some(Series {
            n_logins: earlier.map_or(0, |series| series.n_logins) + 1,
            latest,
            end: now + kept,
        });
    }

    /// Returns a warning for each reason that has recently left a login without a key.
    pub(crate) fn problems(&self, now: Instant) -> Vec<Problem> {
        let state = locked(&self.0);
        let shortage = "this broker could not create RSA keys fast enough";
        let failure = "the agent did not install it";
        [
            (&state.without_pair, Code::KeysTooSlow, shortage),
            (&state.not_installed, Code::KeysNotInstalled, failure),
            (
                &state.withheld,
                Code::FactorSkipped,
                "sshd there takes no password alone from this user",
            ),
        ]
        .into_iter()
        .filter_map(|(series, code, why)| {
            let logins = series.as_ref().filter(|series| now < series.end)?;
            let text = format!("{logins} got no temporary key: {why}");
            Some(Problem::new(code, text))
        })
        .collect()
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.n_logins {
            1 => write!(f, "a recent login ({})", self.latest),
            n_logins => write!(f, "{n_logins} recent logins (latest: {})", self.latest),
        }
    }
}

/// A shortage returns with the next burst of logins, so operators should still see it after a lesson.
const SHORTAGE_KEPT: Duration = Duration::from_secs(3600);
/// Short, because the broker does not learn when a server or a home directory has been repaired.
const FAILURE_KEPT: Duration = Duration::from_secs(50);

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(missing: &MissingKeys, now: Instant) -> Vec<String> {
        let problems = missing.problems(now).into_iter();
        problems.map(|problem| problem.text).collect()
    }

    #[test]
    fn logins_are_counted_until_a_pause_ends_their_series() {
        let [ann, ben] = ["ann", "ben"].map(|name| Username::parse(name).unwrap());
        for (why, kept, first, second) in [
            (
                NoKey::NoPair,
                SHORTAGE_KEPT,
                "a recent login (ann) got no temporary key: this broker could not create RSA keys fast enough",
                "2 recent logins (latest: ben) got no temporary key: this broker could not create RSA keys fast enough",
            ),
            (
                NoKey::NotInstalled("s1".to_owned()),
                FAILURE_KEPT,
                "a recent login (ann on s1) got no temporary key: the agent did not install it",
                "2 recent logins (latest: ben on s1) got no temporary key: the agent did not install it",
            ),
        ] {
            let (missing, start) = (MissingKeys::default(), Instant::now());
            missing.add(&ann, &why, start);
            assert_eq!(texts(&missing, start), [first]);
            missing.add(&ben, &why, start + kept / 2);
            assert_eq!(texts(&missing, start + kept), [second]);
            let end = start + kept / 2 + kept;
            assert_eq!(texts(&missing, end), [""; 0]);
            missing.add(&ann, &why, end);
            assert_eq!(texts(&missing, end), [first]);
        }
    }
}
