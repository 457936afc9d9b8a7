//! Users who log in all the time, while the hosts of a farm change.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use tests::http::{HttpResponse, encode_form};
use tests::lab::{Booted, CLIENT_HOST, Call, Caller, Desktop, Entrance, HostName, Lab, password};
use tests::plain::PlainAnswer;
use tests::process::run;
use tests::wait::{Progress, now, wait_until};

use crate::packaged_hosts::shell;
use crate::requests::{StopFlag, granted, list};

/// The client host, and the sessions that some of its users have.
pub(super) struct Users {
    caller: Caller,
    client_host: Entrance,
    brokers: Vec<HostName>,
    habits: Habits,
    /// The IDs of the suspended sessions.
    sessions: BTreeMap<&'static str, String>,
    n_logins: AtomicUsize,
}

struct Habits {
    /// They take turns.
    users: &'static [&'static str],
    /// Each turn has a login with each of these.
    protocols: &'static [Protocol],
    profile: &'static str,
}

#[derive(Clone, Copy, Debug)]
enum Protocol {
    Http,
    Https,
    Ssh,
}

/// What the users saw.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) n_logins: usize,
    pub(super) failures: Vec<String>,
    /// Logins of users who have a session, but got a server for a new one.
    pub(super) second_sessions: Vec<String>,
    /// The longest time from one login to the next.
    pub(super) longest_gap: Duration,
}

impl Seen {
    pub(super) fn assert_unnoticed(&self) {
        assert_eq!(self.failures, Vec::<String>::new());
        assert_eq!(self.second_sessions, Vec::<String>::new());
    }
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} logins, {} failures, {} second sessions, at most {:.1?} from one login to the next",
            self.n_logins,
            self.failures.len(),
            self.second_sessions.len(),
            self.longest_gap
        )
    }
}

impl Users {
    /// Starts sessions of alice on the first server, and of carol on the second one, with X2Go Client, and
    /// switches the client off. Bob has none.
    pub(super) fn with_sessions(lab: &Lab) -> Self {
        let habits = Habits {
            users: &["alice", "bob", "carol", "bob"],
            protocols: &[Protocol::Http],
            profile: "farm",
        };
        let mut users = Self::new(lab, habits);
        for (user, server) in [("alice", 1), ("carol", 2)] {
            let server = HostName::server(server);
            let mut desktop = Desktop::log_in_without_broker(lab, server, user).unwrap();
            desktop.wait_until_seen("XTerm").unwrap();
            drop(desktop);
            let (server, session) = wait_until(|| match users.log_in(user, Protocol::Http, 0) {
                Ok(PlainAnswer {
                    server: Some((server, _)),
                    session_info,
                    ..
                }) if !session_info.is_empty() => {
                    let id = session_info[0].split('|').nth(1);
                    Progress::Ready((server, id.unwrap().to_owned()))
                }
                other => Progress::NotYet(format!("{other:?}")),
            });
            println!("{user} has the session {session} on {server}");
            users.sessions.insert(user, session);
        }
        users
    }

    /// For a farm in which only alice has a session, in this profile. Lets her and bob log in to its brokers with an SSH key.
    pub(super) fn over_https_and_ssh(
        lab: &Lab,
        brokers: &[&Booted<'_>],
        profile: &'static str,
        session: String,
    ) -> Self {
        let key = lab
            .exec(CLIENT_HOST, "root", &["sh", "-ec", CREATE_KEY])
            .unwrap();
        for broker in brokers {
            shell(broker, &format!("key='{key}'; {AUTHORIZE_KEY}"));
        }
        let habits = Habits {
            // An odd number, so that each begins at each broker.
            users: &["alice", "bob", "alice"],
            protocols: &[Protocol::Https, Protocol::Ssh],
            profile,
        };
        Self {
            sessions: BTreeMap::from([("alice", session)]),
            ..Self::new(lab, habits)
        }
    }

    fn new(lab: &Lab, habits: Habits) -> Self {
        Self {
            caller: lab.caller(CLIENT_HOST).unwrap(),
            client_host: lab.entrance(CLIENT_HOST).unwrap(),
            brokers: lab.brokers(),
            habits,
            sessions: BTreeMap::new(),
            n_logins: AtomicUsize::new(0),
        }
    }

    /// Logs the users in, one after the other, until `act` returns.
    pub(super) fn log_in_during(&self, act: impl FnOnce()) -> Seen {
        let done = StopFlag::default();
        thread::scope(|scope| {
            let logins = scope.spawn(|| self.log_in_until(&done));
            let guard = done.guard();
            act();
            drop(guard);
            logins.join().unwrap()
        })
    }

    /// Returns after this time, in which users have logged in.
    pub(super) fn work_for(&self, time: Duration) {
        let (begun, before) = (now(), self.n_logins.load(Ordering::Relaxed));
        wait_until(|| {
            let n_logins = self.n_logins.load(Ordering::Relaxed) - before;
            let is_over = begun.elapsed() >= time && n_logins > 0;
            Progress::when(is_over, || format!("{n_logins} logins"))
        });
    }

    fn log_in_until(&self, done: &StopFlag) -> Seen {
        let mut seen = Seen::default();
        let mut last = now();
        let Habits {
            users, protocols, ..
        } = self.habits;
        let turns = users
            .iter()
            .cycle()
            .flat_map(|user| protocols.iter().map(move |it| (user, *it)));
        for (turn, (user, protocol)) in turns.enumerate() {
            if done.is_set() {
                break;
            }
            let answer = match self.log_in(user, protocol, turn / protocols.len()) {
                Ok(answer) => answer,
                Err(error) => {
                    let after = last.elapsed();
                    seen.failures.push(format!(
                        "{user} over {protocol:?}, {after:.1?} after a login: {error}"
                    ));
                    thread::sleep(PAUSE);
                    continue;
                }
            };
            let offered = answer.session_info.iter();
            if let Some(session) = self.sessions.get(user)
                && !offered.clone().any(|offered| offered.contains(session))
            {
                seen.second_sessions
                    .push(format!("{user}: {}", answer.text));
            }
            seen.longest_gap = seen.longest_gap.max(last.elapsed());
            last = now();
            seen.n_logins += 1;
            self.n_logins.fetch_add(1, Ordering::Relaxed);
            thread::sleep(PAUSE);
        }
        seen
    }

    /// Gets the profiles and then a server, each from another replica, as X2Go Client does with a name that
    /// has several addresses.
    fn log_in(&self, user: &str, protocol: Protocol, first: usize) -> Result<PlainAnswer, String> {
        let password = password(user);
        let authid = granted(&self.ask(protocol, first, &list(user, &password, "")))?;
        let fields = [
            ("task", "selectsession"),
            ("sid", self.habits.profile),
            ("user", user),
            ("password", &password),
            ("authid", &authid),
            ("login", user),
        ];
        let selected = self.ask(protocol, first + 1, &fields);
        selected.server().map_err(|error| format!("{error:#}"))?;
        selected.answer
    }

    /// Sends a request to the first replica that accepts a connection.
    fn ask(&self, protocol: Protocol, first: usize, fields: &[(&str, &str)]) -> Call {
        let brokers = self.brokers.iter().cycle().skip(first % self.brokers.len());
        let mut calls = brokers
            .take(self.brokers.len())
            .map(|broker| self.send(protocol, *broker, fields));
        let is_refused = |call: &Call| {
            let is_refusal =
                |error: &str| error.contains("Connection refused") || error.contains("curl: (7)");
            matches!(&call.answer, Err(error) if is_refusal(error))
        };
        let mut call = calls.next().unwrap();
        while is_refused(&call)
            && let Some(next) = calls.next()
        {
            call = next;
        }
        call
    }

    fn send(&self, protocol: Protocol, broker: HostName, fields: &[(&str, &str)]) -> Call {
        let script = match protocol {
            Protocol::Http => return self.caller.post(broker, fields),
            Protocol::Https => format!(
                "curl -sS --fail-with-body --insecure -d '{}' https://{broker}:8443/plain/",
                encode_form(fields)
            ),
            Protocol::Ssh => {
                let is_option = |(name, _): &&(&str, &str)| *name != "password";
                let options = fields.iter().filter(is_option);
                let options = options.map(|(name, value)| format!(" --{name} '{value}'"));
                let (_, user) = fields.iter().find(|(name, _)| *name == "user").unwrap();
                format!(
                    "ssh {SSH_OPTIONS} {user}@{broker} \"x2gobroker-ssh{}\"",
                    String::from_iter(options)
                )
            }
        };
        let begun = now();
        let command = self.client_host.command("root", &["sh", "-c", &script]);
        let answer = run(&mut command.unwrap()).map(|body| {
            PlainAnswer::parse(&HttpResponse {
                status: 200,
                headers: Vec::new(),
                body: body.into(),
            })
        });
        Call {
            took: begun.elapsed(),
            answer: answer.map_err(|error| format!("{error:#}")),
        }
    }
}

const CREATE_KEY: &str = "ssh-keygen -q -t ed25519 -N '' -f /run/login-key; cat /run/login-key.pub";
const SSH_OPTIONS: &str =
    "-i /run/login-key -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=/run/login-hosts";
const AUTHORIZE_KEY: &str = r#"
    for user in alice bob carol; do
        usermod -aG x2gobroker-users $user
        echo "$key" | runuser -u $user -- sh -c "mkdir -p ~$user/.ssh; cat >>~$user/.ssh/authorized_keys"
    done"#;

/// Leaves CPU time for the hosts' changes, and is shorter than any restart.
const PAUSE: Duration = Duration::from_millis(200);
