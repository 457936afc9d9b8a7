//! Why a browser sees no desktop, or no longer, and what its user can do about it.

use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::screen::Report;
use proto::{
    Code, DesktopEnvironment, NodeId, SessionId, SessionKind, SessionState, Step, StepResult,
    program_name,
};

use super::choice::find_session;
use super::ssh::ScreenError;
use crate::farm::view::FarmView;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::{Disconnected, NextAction, OtherSession, ServerMessage, StuckSession};

/// The texts are for users.
#[derive(Debug, thiserror::Error)]
pub(super) enum EndReason {
    #[error("The connection was lost.")]
    BrowserGone,
    #[error(transparent)]
    NoDesktop(#[from] NoDesktop),
    #[error("Too many desktops are open in browsers; close one, or try again later.")]
    TooMany,
    #[error(
        "Too many of your logins to this server have failed or were cancelled. Try again in a minute."
    )]
    TooSoon,
    #[error("{}", .0.sentence())]
    Server(Box<ServerFailure>),
    #[error("You have opened this {} in another browser window or in X2Go Client.", .0.noun())]
    TakenOver(SessionKind),
    /// With the reason.
    #[error("{0}")]
    Suspended(String),
    /// The session has ended, for the reason in this sentence.
    #[error("{0}")]
    Finished(String),
    /// With the sessions in which the program may run. There is at least one.
    #[error("{}", handover_text(.0))]
    HandedOver(Vec<OtherSession>),
}

/// A failure on the selected server.
#[derive(Debug)]
pub(super) struct ServerFailure {
    node: NodeId,
    session: Option<SessionId>,
    kind: SessionKind,
    command: String,
    symptom: Symptom,
    /// The step of the login that explains it.
    cause: Option<StepResult>,
    /// What no step can check, but the symptom suggests.
    suspicion: Option<&'static str>,
}

/// What the broker has seen. The texts are for operators.
#[derive(Debug, thiserror::Error)]
pub(super) enum Symptom {
    #[error("the agent has not installed the key")]
    NoKey,
    #[error("the login has not got its turn")]
    NoTurn,
    #[error("sshd would refuse the login")]
    NotTried,
    #[error(transparent)]
    Screen(#[from] ScreenError),
    /// After the desktop was shown.
    #[error(transparent)]
    Interrupted(ScreenError),
    #[error("the desktop has ended right after its start")]
    EndedAtOnce,
    /// With the sessions to which it may have handed over, as the server claims.
    #[error("the application has ended without a window")]
    NoWindow(Vec<SessionId>),
}

/// How a desktop has left the page.
#[derive(Debug)]
pub(super) enum Observation {
    LoggedOut,
    BrowserGone,
    /// A newer connection has the screen.
    Replaced,
    ScreenEnded {
        shown_for: Duration,
        startup: Startup,
        failure: Option<ScreenError>,
        /// None if the session still runs, or its agent is silent.
        outcome: Option<SessionOutcome>,
    },
}

/// What the server has seen of a session's windows.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Startup {
    /// Servers of version 0.3.0 never report anything.
    Unknown,
    HasShownWindow,
    /// See [`Report::NoWindow`].
    NoWindow(Vec<SessionId>),
}

impl Startup {
    pub(super) fn from_reports(reports: &[Report]) -> Self {
        let no_window = reports.iter().find_map(|report| match report {
            Report::NoWindow(others) => Some(others.clone()),
            _ => None,
        });
        match no_window {
            // Its window may have been a splash screen.
            Some(others) => Self::NoWindow(others),
            None if reports.contains(&Report::Started) => Self::HasShownWindow,
            None => Self::Unknown,
        }
    }
}

/// What the agent reports about a session that has left the screen.
#[derive(Debug)]
pub(super) enum SessionOutcome {
    Notice {
        kind: Kind,
        cause: Cause,
        text: String,
    },
    Suspended,
    Ended,
}

impl SessionOutcome {
    /// Only notices after the one with the ID `known` count.
    pub(super) fn from_view(
        view: &FarmView,
        desktop: &Desktop,
        session: &SessionId,
        known: u64,
    ) -> Option<Self> {
        let server = view.node(&desktop.node)?;
        let mut notices = server.notices.values().filter(|notice| notice.id > known);
        if let Some(notice) =
            notices.rfind(|notice| notice.session == *session && notice.is_outcome())
        {
            return Some(Self::Notice {
                kind: notice.kind,
                cause: notice.cause,
                text: text_of(notice, desktop),
            });
        }
        match find_session(view, desktop, session) {
            _ if !server.reachability.is_streaming() => None,
            Some(session) => (session.state == SessionState::Suspended).then_some(Self::Suspended),
            None => Some(Self::Ended),
        }
    }

    /// A notice or the end of the session may follow a suspension.
    pub(super) fn is_final(&self) -> bool {
        !matches!(self, Self::Suspended)
    }
}

impl EndReason {
    pub(super) fn on_server(
        desktop: &Desktop,
        symptom: Symptom,
        cause: Option<StepResult>,
    ) -> Self {
        Self::Server(Box::new(ServerFailure {
            node: desktop.node.clone(),
            session: desktop.resume.as_ref().map(|record| record.id.clone()),
            kind: desktop.options.kind,
            command: desktop.options.command.clone(),
            symptom,
            cause,
            suspicion: None,
        }))
    }

    /// Returns why a desktop that was shown has ended.
    pub(super) fn from_observation(desktop: &Desktop, observation: Observation) -> Self {
        let (was_starting, failure, outcome) = match observation {
            Observation::LoggedOut => return NoDesktop::LoggedOut.into(),
            Observation::BrowserGone => return Self::BrowserGone,
            Observation::Replaced => return Self::TakenOver(desktop.options.kind),
            Observation::ScreenEnded {
                startup: Startup::NoWindow(others),
                ..
            } => return Self::on_server(desktop, Symptom::NoWindow(others), None),
            Observation::ScreenEnded {
                shown_for,
                startup,
                failure,
                outcome,
            } => (
                startup == Startup::Unknown && shown_for < SETTLED,
                failure,
                outcome,
            ),
        };
        let noun = desktop.options.kind.noun();
        match (outcome, failure) {
            (
                Some(SessionOutcome::Notice {
                    cause: Cause::Crash,
                    ..
                }),
                _,
            )
            | (
                None | Some(SessionOutcome::Ended | SessionOutcome::Suspended),
                Some(ScreenError::Crashed),
            ) => Self::on_server(desktop, Symptom::Interrupted(ScreenError::Crashed), None),
            (Some(SessionOutcome::Notice { kind, cause, text }), _) => match (kind, cause) {
                (Kind::Suspended, Cause::TakeOver) => Self::TakenOver(desktop.options.kind),
                (Kind::Suspended, _) => Self::Suspended(text),
                _ => Self::finished(desktop, text),
            },
            (Some(SessionOutcome::Ended), _) if desktop.resume.is_none() && was_starting => {
                Self::on_server(desktop, Symptom::EndedAtOnce, None)
            }
            (Some(SessionOutcome::Ended), _) => {
                Self::finished(desktop, "Your session has ended.".to_owned())
            }
            (_, Some(error)) => Self::on_server(desktop, Symptom::Interrupted(error), None),
            (Some(SessionOutcome::Suspended), None) => {
                Self::Suspended(format!("Your {noun} was suspended."))
            }
            (None, None) => Self::Suspended(format!("Your {noun} was suspended, or has ended.")),
        }
    }

    /// The button "Files" goes with an application, just when its user wants the saved document.
    fn finished(desktop: &Desktop, reason: String) -> Self {
        if !desktop.options.kind.is_rootless() {
            return Self::Finished(reason);
        }
        let server = desktop.node.short();
        let way = if desktop.options.files.allows_download {
            "To download them, start the application again, and click “Files”."
        } else {
            "To open them, start the application again."
        };
        Self::Finished(format!(
            "{reason} The files that you have saved are still on {server}. {way}"
        ))
    }

    /// Returns the last message for the page. `text` is that of this end.
    pub(super) fn message<'a>(&'a self, text: &'a str) -> ServerMessage<'a> {
        let failure = match self {
            Self::Server(failure) => Some(failure),
            _ => None,
        };
        let next = match self {
            Self::NoDesktop(NoDesktop::LoggedOut) => NextAction::Login,
            Self::TakenOver(_) | Self::Suspended(_) => NextAction::Open,
            Self::Finished(_) | Self::NoDesktop(NoDesktop::NoSuchSession) => NextAction::Start,
            Self::Server(failure) if failure.symptom.is_crash() => NextAction::Start,
            _ => NextAction::Retry,
        };
        ServerMessage::End {
            text,
            may_pass: self.may_pass(),
            next,
            needs_login: next == NextAction::Login,
            stuck: failure.and_then(|failure| failure.stuck()),
            others: match self {
                Self::HandedOver(sessions) => sessions,
                _ => &[],
            },
        }
    }

    /// Returns whether a page that has lost its desktop should try again by itself.
    fn may_pass(&self) -> bool {
        match self {
            Self::BrowserGone
            | Self::TooMany
            | Self::NoDesktop(NoDesktop::Unchecked | NoDesktop::Waiting(_)) => true,
            Self::NoDesktop(_)
            | Self::TooSoon
            | Self::TakenOver(_)
            | Self::Suspended(_)
            | Self::Finished(_)
            | Self::HandedOver(_) => false,
            Self::Server(failure) if failure.cause.is_some() => false,
            Self::Server(failure) => match &failure.symptom {
                Symptom::NoKey | Symptom::NoTurn => true,
                Symptom::Screen(error) | Symptom::Interrupted(error) => {
                    matches!(error, ScreenError::Connection(_) | ScreenError::Program(_))
                }
                Symptom::NotTried | Symptom::EndedAtOnce | Symptom::NoWindow(_) => false,
            },
        }
    }
}

impl ServerFailure {
    /// Returns whether the steps of a login can explain it.
    pub(super) fn needs_check(&self) -> bool {
        !self.symptom.possible_causes().is_empty()
    }

    /// Returns the sessions to which the program may have handed over.
    pub(super) fn handover_candidates(&self) -> &[SessionId] {
        match &self.symptom {
            Symptom::NoWindow(sessions) => sessions,
            _ => &[],
        }
    }

    /// Notes that the agent is reachable, and has found sshd listening.
    pub(super) fn note_listening_sshd(&mut self) {
        let is_blocked = matches!(
            self.symptom,
            Symptom::Screen(ScreenError::Connection(
                russh::Error::IO(_) | russh::Error::Elapsed(_) | russh::Error::Disconnect
            ))
        );
        self.suspicion = is_blocked.then_some(BLOCKED);
    }

    /// Takes the cause from the results of these steps.
    pub(super) fn explain(&mut self, results: Vec<StepResult>) {
        let suspects = self.symptom.possible_causes();
        // A problem with keys is only a warning, since other clients can use a password.
        let stops = |result: &StepResult| {
            let is_about_keys = result.is_of(Step::Keys) && !result.has_code(&Code::FactorSkipped);
            result.has_failed() || (is_about_keys && result.outcome.code().is_some())
        };
        let mut results = results.into_iter();
        self.cause =
            results.find(|result| suspects.iter().any(|step| result.is_of(*step)) && stops(result));
    }

    /// Returns the symptom and the cause, for operators.
    pub(super) fn details(&self) -> String {
        let symptom = runtime::chain_text(&self.symptom);
        match (&self.cause, self.suspicion) {
            (Some(cause), _) => format!("{symptom}: {}", cause.text),
            (None, Some(suspicion)) => format!("{symptom}; {suspicion}"),
            (None, None) => symptom,
        }
    }

    /// Returns the session if ending it can help.
    fn stuck(&self) -> Option<StuckSession<'_>> {
        let is_stuck = match &self.symptom {
            Symptom::Screen(ScreenError::Hangs) | Symptom::Interrupted(ScreenError::Hangs) => true,
            _ => self.is_about_home() || self.is_at_process_limit(),
        };
        Some(StuckSession {
            server: self.node.as_str(),
            session: self.session.as_ref().filter(|_| is_stuck)?.as_str(),
        })
    }

    fn is_about_home(&self) -> bool {
        self.cause.as_ref().is_some_and(|cause| {
            cause.is_of(Step::Home)
                && !cause.has_code(&Code::UserFileWrong)
                && !cause.has_code(&Code::DatabaseRoleMissing)
                && !cause.has_code(&Code::HomeNotMounted)
        })
    }

    fn is_at_process_limit(&self) -> bool {
        self.cause
            .as_ref()
            .is_some_and(|cause| cause.has_code(&Code::ProcessLimit))
    }

    fn advice_after_early_end(&self) -> String {
        match DesktopEnvironment::warning(&self.command) {
            Some(warning) if !self.kind.is_kdrive() => format!("Tell your administrator that {warning}."),
            // Applications read no files of Xsession.
            _ if self.kind.is_rootless() => "If this happens again, tell your administrator.".to_owned(),
            _ => "If you have changed a start file, such as ~/.profile or ~/.xsessionrc-x2go, undo that; otherwise tell \
                your administrator."
                .to_owned(),
        }
    }

    fn sentence(&self) -> String {
        let server = self.node.short();
        let noun = self.kind.noun();
        let why = self
            .cause
            .as_ref()
            .map(|cause| format!(" ({})", cause.text));
        let why = why.unwrap_or_default();
        if self.is_about_home() {
            let offer = self
                .stuck()
                .map(|_| format!(" Ending your session may free some space. {LOSS}"));
            return format!(
                "{server} can't write to your home folder{why}. If it is full or over quota, delete some files, for \
                 example over SSH with your password; otherwise ask your administrator.{}",
                offer.unwrap_or_default()
            );
        }
        match &self.symptom {
            _ if self.is_at_process_limit() => {
                let offer = self.stuck().map(|_| format!(" Ending your session frees its processes. {LOSS}"));
                format!(
                    "You have reached your limit of processes on {server}{why}. Wait until some have ended, or ask your \
                     administrator.{}",
                    offer.unwrap_or_default()
                )
            }
            Symptom::NoKey => format!(
                "{server} could not prepare your login{why}; if this happens again, tell your administrator."
            ),
            Symptom::NoTurn => {
                format!("{server} is too busy to open your {noun}, or does not answer.")
            }
            Symptom::NotTried | Symptom::Screen(ScreenError::Refused) => {
                format!("{server} does not let your account log in{why}; ask your administrator.")
            }
            _ if self.cause.is_some() => {
                format!("{server} can't show your {noun}{why}; tell your administrator.")
            }
            Symptom::EndedAtOnce => format!(
                "Your {noun} has ended right after its start. {}",
                self.advice_after_early_end()
            ),
            Symptom::NoWindow(_) => "Your application has ended without showing a window. If this happens again, tell your \
                administrator."
                .to_owned(),
            Symptom::Screen(error) | Symptom::Interrupted(error) => match error {
                ScreenError::HostKey => {
                    format!("{server} could not prove its identity; tell your administrator.")
                }
                ScreenError::NeedsMore => format!(
                    "{server} asks for a password or a code, which this {noun} is not set up for; tell your administrator."
                ),
                ScreenError::NeedsKey => format!(
                    "{server} asks for a key, which this {noun} is not set up for; tell your administrator."
                ),
                ScreenError::Unanswered => {
                    format!("The login to {server} was not completed in time.")
                }
                ScreenError::WrongAnswers => {
                    format!("{server} has not accepted your password or code.")
                }
                ScreenError::Hangs => format!(
                    "Your {noun} on {server} does not respond. Try again in a minute, or end the session. {LOSS}"
                ),
                ScreenError::Crashed => format!(
                    "Your {noun} on {server} has crashed, and its programs have ended. If this happens again, tell your \
                     administrator."
                ),
                ScreenError::NotInstalled => format!(
                    "The program {} is not installed on {server}. Tell your administrator.",
                    program_name(&self.command)
                ),
                ScreenError::Program(error) => format!("{server} can't show your {noun}: {error}."),
                ScreenError::Connection(_) | ScreenError::Refused => {
                    format!("The connection to {server} failed.")
                }
            },
        }
    }
}

impl Symptom {
    fn is_crash(&self) -> bool {
        matches!(
            self,
            Self::Screen(ScreenError::Crashed) | Self::Interrupted(ScreenError::Crashed)
        )
    }

    fn possible_causes(&self) -> &'static [Step] {
        match self {
            Self::NoKey => &[Step::Home, Step::Keys],
            Self::Screen(ScreenError::Refused) => &[Step::Account, Step::Sshd, Step::Keys],
            Self::Screen(ScreenError::Program(_)) | Self::EndedAtOnce | Self::NoWindow(_) => {
                &[Step::Account, Step::Home, Step::Room, Step::Desktop]
            }
            Self::NoTurn | Self::NotTried | Self::Screen(_) | Self::Interrupted(_) => &[],
        }
    }
}

impl From<Disconnected> for EndReason {
    fn from(Disconnected: Disconnected) -> Self {
        Self::BrowserGone
    }
}

fn handover_text(sessions: &[OtherSession]) -> String {
    let place = match sessions {
        [only] => format!("It may have opened in your other session, “{}”.", only.name),
        _ => "It may have opened in one of your other sessions.".to_owned(),
    };
    format!("The application has shown no window here. {place}")
}

pub(super) fn text_of(notice: &Notice, desktop: &Desktop) -> String {
    notice.text(desktop.node.short(), &runtime::local_time(notice.time))
}

/// Returns the ID of a server's latest notice.
pub(super) fn last_notice(view: &FarmView, node: &NodeId) -> u64 {
    let last = view
        .node(node)
        .and_then(|server| server.notices.keys().next_back());
    last.copied().unwrap_or_default()
}

/// All logins of browsers come from the few addresses of the brokers.
const BLOCKED: &str = "sshd is listening, so a firewall, its rate limit or fail2ban may block the address of this broker";
const LOSS: &str = "Unsaved work is lost if you end it.";
/// A desktop that is missing or crashes has gone from the page before this time. On a busy server, x2goserver's scripts
/// alone take 15 s to end its session. An agent waits less, because it draws conclusions about the whole server.
const SETTLED: Duration = Duration::from_secs(45);
