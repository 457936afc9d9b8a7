//! Why a browser sees no desktop, or no longer, and what its user can do about it.

use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::screen::Report;
use proto::{
    Code, DesktopEnvironment, NodeId, SessionId, SessionKind, SessionState, Step, StepResult, Text,
    program_name, text,
};

use super::choice::find_session;
use super::ssh::ScreenError;
use crate::farm::view::FarmView;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::{Disconnected, NextAction, OtherSession, ServerMessage, StuckSession};

#[derive(Debug, thiserror::Error)]
#[error("{}", self.text())]
pub(super) enum EndReason {
    BrowserGone,
    NoDesktop(#[from] NoDesktop),
    TooMany,
    TooSoon,
    Server(Box<ServerFailure>),
    TakenOver(SessionKind),
    /// With the reason.
    Suspended(Text),
    /// The session has ended, for this reason.
    Finished(Text),
    /// The user has logged out inside the desktop.
    Quit,
    /// It was the browser's last session, so the login at the page has ended, too.
    QuitAndLoggedOut,
    /// With the sessions in which the program may run. There is at least one.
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
    #[error("the agent gives this user no key for a password alone")]
    KeyWithheld,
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
        text: Text,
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
    pub(super) fn text(&self) -> Text {
        match self {
            Self::BrowserGone => text!("The connection was lost."),
            Self::NoDesktop(why) => why.text(),
            Self::TooMany => {
                text!("Too many desktops are open in browsers; close one, or try again later.")
            }
            Self::TooSoon => text!(
                "Too many of your logins to this server have failed or were cancelled. Try again in a minute."
            ),
            Self::Server(failure) => failure.text(),
            Self::TakenOver(kind) => by_kind(
                *kind,
                text!("You have opened this desktop in another browser window or in X2Go Client."),
                text!(
                    "You have opened this application in another browser window or in X2Go Client."
                ),
            ),
            Self::Suspended(reason) | Self::Finished(reason) => reason.clone(),
            Self::Quit => text!("Your session has ended."),
            Self::QuitAndLoggedOut => text!("Your session has ended, and you are logged out."),
            Self::HandedOver(sessions) => {
                text!("The application has shown no window here.").then(match &sessions[..] {
                    [only] => text!(
                        "It may have opened in your other session, “{name}”.",
                        name = only.name.as_str()
                    ),
                    _ => text!("It may have opened in one of your other sessions."),
                })
            }
        }
    }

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
        let kind = desktop.options.kind;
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
            // A logout does not break the connection to sshd.
            (Some(SessionOutcome::Ended), None | Some(ScreenError::Program(_)))
                if !kind.is_rootless() =>
            {
                Self::Quit
            }
            (Some(SessionOutcome::Ended), _) => {
                Self::finished(desktop, text!("Your session has ended."))
            }
            (_, Some(error)) => Self::on_server(desktop, Symptom::Interrupted(error), None),
            (Some(SessionOutcome::Suspended), None) => Self::Suspended(by_kind(
                kind,
                text!("Your desktop was suspended."),
                text!("Your application was suspended."),
            )),
            (None, None) => Self::Suspended(by_kind(
                kind,
                text!("Your desktop was suspended, or has ended."),
                text!("Your application was suspended, or has ended."),
            )),
        }
    }

    /// The button "Files" goes with an application, just when its user wants the saved document.
    fn finished(desktop: &Desktop, reason: Text) -> Self {
        if !desktop.options.kind.is_rootless() {
            return Self::Finished(reason);
        }
        let server = desktop.node.short();
        let way = if desktop.options.files.allows_download {
            text!("To download them, start the application again, and click “Files”.")
        } else {
            text!("To open them, start the application again.")
        };
        Self::Finished(
            reason
                .then(text!(
                    "The files that you have saved are still on {server}.",
                    server
                ))
                .then(way),
        )
    }

    /// Returns the last message for the page. `text` is that of this end.
    pub(super) fn message<'a>(&'a self, text: &'a str) -> ServerMessage<'a> {
        let failure = match self {
            Self::Server(failure) => Some(failure),
            _ => None,
        };
        let next = match self {
            Self::NoDesktop(NoDesktop::LoggedOut | NoDesktop::Locked) | Self::QuitAndLoggedOut => {
                NextAction::Login
            }
            Self::TakenOver(_) | Self::Suspended(_) => NextAction::Open,
            Self::Finished(_) | Self::Quit | Self::NoDesktop(NoDesktop::NoSuchSession) => {
                NextAction::Start
            }
            Self::Server(failure) if failure.symptom.is_crash() => NextAction::Start,
            _ => NextAction::Retry,
        };
        ServerMessage::End {
            text,
            may_pass: self.may_pass(),
            next,
            needs_login: crate::previous_release::needs_login(next == NextAction::Login),
            has_logged_out: matches!(self, Self::QuitAndLoggedOut),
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
            | Self::Quit
            | Self::QuitAndLoggedOut
            | Self::HandedOver(_) => false,
            Self::Server(failure) if failure.cause.is_some() => false,
            Self::Server(failure) => match &failure.symptom {
                Symptom::NoKey | Symptom::NoTurn => true,
                Symptom::Screen(error) | Symptom::Interrupted(error) => {
                    matches!(error, ScreenError::Connection(_) | ScreenError::Program(_))
                }
                Symptom::KeyWithheld
                | Symptom::NotTried
                | Symptom::EndedAtOnce
                | Symptom::NoWindow(_) => false,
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

    fn advice_after_early_end(&self) -> Text {
        match DesktopEnvironment::warning(&self.command) {
            Some(_) if !self.kind.is_kdrive() => {
                text!("Tell your administrator that this desktop needs KDrive.")
            }
            // Applications read no files of Xsession.
            _ if self.kind.is_rootless() => {
                text!("If this happens again, tell your administrator.")
            }
            _ => text!(
                "If you have changed a start file, such as ~/.profile or ~/.xsessionrc-x2go, undo that; otherwise tell \
                 your administrator."
            ),
        }
    }

    /// What the server says is meant for operators, so it stays as it is.
    fn text(&self) -> Text {
        let details = match (&self.cause, &self.symptom) {
            (Some(cause), _) => Some(cause.text.as_str()),
            (
                None,
                Symptom::Screen(ScreenError::Program(why))
                | Symptom::Interrupted(ScreenError::Program(why)),
            ) => Some(why.as_str()),
            _ => None,
        };
        self.explanation()
            .then(details.map(|details| text!("Details: {details}.", details)))
    }

    fn explanation(&self) -> Text {
        let server = self.node.short();
        let by_kind = |of_desktop, of_application| by_kind(self.kind, of_desktop, of_application);
        let loss = || text!("Unsaved work is lost if you end it.");
        let if_stuck = |offer: Text| self.stuck().map(|_| offer.then(loss()));
        let if_again = || text!("If this happens again, tell your administrator.");
        let cannot_show = || {
            by_kind(
                text!(
                    "{server} can't show your desktop; tell your administrator.",
                    server
                ),
                text!(
                    "{server} can't show your application; tell your administrator.",
                    server
                ),
            )
        };
        match &self.symptom {
            _ if self.is_about_home() => text!(
                "{server} can't write to your home folder. If it is full or over quota, delete some files, for \
                 example over SSH with your password; otherwise ask your administrator.",
                server
            )
            .then(if_stuck(text!("Ending your session may free some space."))),
            _ if self.is_at_process_limit() => text!(
                "You have reached your limit of processes on {server}. Wait until some have ended, or ask your \
                 administrator.",
                server
            )
            .then(if_stuck(text!("Ending your session frees its processes."))),
            Symptom::NoKey => text!("{server} could not prepare your login.", server).then(if_again()),
            Symptom::KeyWithheld => text!("{server} does not let your account in with a password alone. Ask your administrator to change that.", server),
            Symptom::NoTurn => by_kind(
                text!("{server} is too busy to open your desktop, or does not answer.", server),
                text!("{server} is too busy to open your application, or does not answer.", server),
            ),
            Symptom::NotTried | Symptom::Screen(ScreenError::Refused) => {
                text!("{server} does not let your account log in; ask your administrator.", server)
            }
            _ if self.cause.is_some() => cannot_show(),
            Symptom::EndedAtOnce => by_kind(
                text!("Your desktop has ended right after its start."),
                text!("Your application has ended right after its start."),
            )
            .then(self.advice_after_early_end()),
            Symptom::NoWindow(_) => text!("Your application has ended without showing a window.").then(if_again()),
            Symptom::Screen(error) | Symptom::Interrupted(error) => match error {
                ScreenError::HostKey => text!("{server} could not prove its identity; tell your administrator.", server),
                ScreenError::NeedsMore => text!(
                    "{server} asks for a password or a code, which this session is not set up for; tell your administrator.",
                    server
                ),
                ScreenError::NeedsKey => text!(
                    "{server} asks for a key, which this session is not set up for; tell your administrator.",
                    server
                ),
                ScreenError::Unanswered => text!("The login to {server} was not completed in time.", server),
                ScreenError::WrongAnswers => text!("{server} has not accepted your password or code.", server),
                ScreenError::Hangs => by_kind(
                    text!("Your desktop on {server} does not respond.", server),
                    text!("Your application on {server} does not respond.", server),
                )
                .then(text!("Try again in a minute, or end the session."))
                .then(loss()),
                ScreenError::Crashed => by_kind(
                    text!("Your desktop on {server} has crashed, and its programs have ended.", server),
                    text!("Your application on {server} has crashed, and its programs have ended.", server),
                )
                .then(if_again()),
                ScreenError::NotInstalled => text!(
                    "The program {program} is not installed on {server}. Tell your administrator.",
                    program = program_name(&self.command),
                    server
                ),
                ScreenError::Program(_) => cannot_show(),
                ScreenError::Connection(_) | ScreenError::Refused => text!("The connection to {server} failed.", server),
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
            Self::KeyWithheld
            | Self::NoTurn
            | Self::NotTried
            | Self::Screen(_)
            | Self::Interrupted(_) => &[],
        }
    }
}

impl From<Disconnected> for EndReason {
    fn from(Disconnected: Disconnected) -> Self {
        Self::BrowserGone
    }
}

/// Many languages need other words around each noun.
pub(super) fn by_kind(kind: SessionKind, of_desktop: Text, of_application: Text) -> Text {
    if kind.is_rootless() {
        of_application
    } else {
        of_desktop
    }
}

pub(super) fn text_of(notice: &Notice, desktop: &Desktop) -> Text {
    notice.text(desktop.node.short(), languages::local_time(notice.time))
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
/// A desktop that is missing or crashes has gone from the page before this time. On a busy server, x2goserver's scripts
/// alone take 15 s to end its session. An agent waits less, because it draws conclusions about the whole server.
const SETTLED: Duration = Duration::from_secs(45);
