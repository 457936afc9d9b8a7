//! What became of a user's last attempt. It outranks the checks, which can't see every fault.

use proto::operator::{Event, EventKind};
use proto::{AttemptStage, Code, LoginClient, SessionState, Step, StepResult, Username};

use super::failed_starts::{ServerLogin, Shortfall};
use crate::farm::view::{FarmView, NodeView};

/// The outcome of the last attempt, according to the events of all brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LastAttempt {
    /// No broker remembers one, or the caller is a script.
    #[default]
    Unknown,
    /// A broker has refused the user, or found no server.
    Refused(String),
    /// The user was sent to this server, for a new session.
    Placed(String),
    /// The user was sent to this server to resume a session, at this time in seconds since 1970.
    Offered(String, u64),
    /// The user was sent to this server, and has got no desktop. With the event's text.
    Failed(String, String, AttemptStage),
}

impl LastAttempt {
    /// Takes the user's attempts and events, the oldest first.
    pub(super) fn from_timeline<'a>(timeline: impl IntoIterator<Item = &'a Event>) -> Self {
        timeline.into_iter().fold(Self::Unknown, Self::after)
    }

    fn after(self, event: &Event) -> Self {
        use EventKind::{Denial, Login, MissedStart, Placement, Refusal, Resume};
        let is_for_desktop = matches!(
            LoginClient::parse(&event.client_kind),
            Some(LoginClient::X2GoClient | LoginClient::Browser)
        );
        let node = event.node.clone();
        match (event.kind(), &self) {
            (Denial, _) if is_for_desktop => Self::Refused(event.text.clone()),
            (Login, Self::Refused(_)) if is_for_desktop => Self::Unknown,
            (Login | Denial, _) => self,
            (Refusal, _) if node.is_empty() => Self::Refused(event.text.clone()),
            (Resume, _) => Self::Offered(node, event.time / 1000),
            (Placement, _) => Self::Placed(node),
            // A missed start is noticed a minute late, when the user may have a desktop on another server.
            _ if self.server().is_some_and(|server| server != node) => self,
            (Refusal | MissedStart, _) => Self::Failed(node, event.text.clone(), event.stage()),
            // The session has started after all.
            (EventKind::Local, Self::Failed(.., stage)) if *stage < AttemptStage::Connected => {
                Self::Placed(node)
            }
            _ => self,
        }
    }

    fn server(&self) -> Option<&str> {
        match self {
            Self::Placed(server) | Self::Offered(server, _) | Self::Failed(server, ..) => {
                Some(server)
            }
            Self::Unknown | Self::Refused(_) => None,
        }
    }

    /// Returns the result of [`Step::Start`] on the broker, if the attempt has ended there.
    pub(crate) fn step_of_broker(&self) -> Option<StepResult> {
        let Self::Refused(event) = self else {
            return None;
        };
        Some(StepResult {
            remedy: "the password, second factors and hook scripts are not checked from here; if the cause is mended, let the user try again".to_owned(),
            ..Step::Start.warning(Code::StartFailed, format!("in the last attempt, the user {event}"))
        })
    }

    /// Returns the result of [`Step::Start`] on a server. It is a warning as long as no later attempt has worked.
    pub(crate) fn step_of_server(
        &self,
        view: &FarmView,
        server: &NodeView,
        user: &Username,
        login: ServerLogin,
    ) -> Option<StepResult> {
        if let Some(shortfall) = self.shortfall(view, server, user) {
            return Some(shortfall.into_step(&server.node, login));
        }
        let earlier = server.starts.failure_of(user)?;
        Some(Step::Start.unknown(format!(
            "in an earlier attempt here, {}; the user has made another one since",
            earlier.symptom()
        )))
    }

    /// Returns whether a recent attempt has led to this server, and has given no session there.
    pub(crate) fn gave_no_session(
        &self,
        view: &FarmView,
        server: &NodeView,
        user: &Username,
    ) -> bool {
        self.server().is_some()
            && self
                .shortfall(view, server, user)
                .is_some_and(|shortfall| shortfall.stage < AttemptStage::Started)
    }

    /// Returns None unless the attempt has led to this server, and has given no desktop so far.
    fn shortfall(&self, view: &FarmView, server: &NodeView, user: &Username) -> Option<Shortfall> {
        let failed = server.starts.failure_of(user);
        let reported = |start| Shortfall::of_failed_start(view, start);
        let under_way = server.starts.under_way.get(user).copied();
        let here = server.occupancy.get(user);
        match self {
            Self::Unknown | Self::Refused(_) => failed.map(reported),
            _ if self.server() != Some(server.node.as_str()) => None,
            // The broker sees a browser's login even if that is too short for the agent.
            Self::Failed(_, event, stage) => {
                let further = failed.filter(|failed| failed.stage >= *stage);
                Some(further.map(reported).unwrap_or_else(|| Shortfall {
                    // The text of the event has the stage.
                    symptom: format!("the user's last attempt gave no desktop ({event})"),
                    stage: *stage,
                    hint: "",
                }))
            }
            _ if under_way == Some(AttemptStage::Started) => Some(Shortfall::new(
                "the user's session here has no picture yet",
                AttemptStage::Started,
            )),
            Self::Placed(_) => here.reservation.is_some().then(|| {
                let symptom =
                    "the user was sent here within the last minute, and has no session yet";
                Shortfall::new(symptom, under_way.unwrap_or_default())
            }),
            Self::Offered(_, time) => {
                let mut sessions = view
                    .servers_with(user)
                    .flat_map(|(_, there)| there.sessions);
                // A takeover suspends the session just before the offer.
                let has_waited = sessions.all(|session| {
                    session.state == SessionState::Suspended && session.last_used <= time + 1
                });
                (has_waited && !here.sessions.is_empty()).then(|| {
                    let symptom = "the user was offered a session here, and has not resumed it";
                    Shortfall::new(symptom, under_way.unwrap_or_default())
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{AttemptStage, Event, LastAttempt};
    use crate::previous_release::with_kind;

    /// Each word is a kind of event, followed by its server or its kind of client.
    fn outcome(words: &str) -> LastAttempt {
        let event = |word: &str| {
            let (kind, rest) = word.split_once(':').unwrap();
            let is_login = kind.ends_with("login");
            let of_login = |text: &str| if is_login { text } else { "" }.to_owned();
            with_kind(Event {
                time: 7000,
                node: if is_login { "" } else { rest }.to_owned(),
                client: of_login("192.0.2.1"),
                client_kind: of_login(rest),
                is_refusal: kind.starts_with("no"),
                is_placement: matches!(kind, "placed" | "offered"),
                is_resume: kind == "offered",
                ..Event::default()
            })
        };
        LastAttempt::from_timeline(&Vec::from_iter(words.split_whitespace().map(event)))
    }

    #[test]
    fn last_attempt_counts_until_a_later_one_has_worked() {
        let refused = || LastAttempt::Refused(String::new());
        let placed = |server: &str| LastAttempt::Placed(server.to_owned());
        let failed = |server: &str| {
            LastAttempt::Failed(server.to_owned(), String::new(), AttemptStage::Unspecified)
        };
        for (words, expected) in [
            ("", LastAttempt::Unknown),
            ("nologin:x2goclient", refused()),
            ("nologin:browser login:browser", LastAttempt::Unknown),
            ("nologin:browser login:", refused()),
            ("placed:s1 nologin:xpra nologin:", placed("s1")),
            ("login:x2goclient noserver:", refused()),
            ("placed:s1 nostart:s1", failed("s1")),
            // X2Go Client lists the profiles again.
            ("placed:s1 nostart:s1 login:x2goclient", failed("s1")),
            ("placed:s1 nostart:s1 late:s1", placed("s1")),
            ("placed:s1 nostart:s1 placed:s2", placed("s2")),
            ("placed:s1 placed:s2 nostart:s1", placed("s2")),
            (
                "placed:s1 nostart:s1 offered:s2",
                LastAttempt::Offered("s2".to_owned(), 7),
            ),
            ("offered:s1 nodesktop:s1", failed("s1")),
            ("nostart:s1", failed("s1")),
        ] {
            assert_eq!(outcome(words), expected, "{words}");
        }
    }
}
