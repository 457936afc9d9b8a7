//! Why a browser sees no desktop, or no longer, and what its user can do about it.

use std::time::Duration;

use proto::v1::LoginTarget;
use proto::{Code, NodeId, SessionId, Step, StepResult};

use super::ssh::ScreenError;
use crate::farm::view::FarmView;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::{Gone, News, Next, Stuck};

/// The texts are for users.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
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
    Server(Box<Failure>),
    #[error("You have opened this desktop in another browser window or in X2Go Client.")]
    TakenOver,
    /// With the reason.
    #[error("{0}")]
    Suspended(String),
    /// The session has ended, for the reason in this sentence.
    #[error("{0}")]
    Finished(String),
}

/// A failure on the selected server.
#[derive(Debug)]
pub(super) struct Failure {
    node: NodeId,
    session: Option<SessionId>,
    symptom: Symptom,
    /// The step of the login that explains it.
    cause: Option<StepResult>,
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
}

impl End {
    pub(super) fn on_server(
        desktop: &Desktop,
        symptom: Symptom,
        cause: Option<StepResult>,
    ) -> Self {
        Self::Server(Box::new(Failure {
            node: desktop.node.clone(),
            session: desktop.resume.as_ref().map(|record| record.id.clone()),
            symptom,
            cause,
        }))
    }

    /// Asks the agent for the cause of a failure, with the steps of `x2gobrokerctl check-login`.
    pub(super) async fn find_cause(&mut self, view: &FarmView, desktop: &Desktop) {
        let (Self::Server(failure), Some(agent)) = (self, view.link(&desktop.node)) else {
            return;
        };
        let suspects = failure.symptom.possible_causes();
        if suspects.is_empty() {
            return;
        }
        let target = LoginTarget {
            port: 0,
            command: desktop.options.command.clone(),
        };
        let results = agent
            .check_login(
                &desktop.account,
                target,
                desktop.proof.as_ref(),
                CHECK_LIMIT,
            )
            .await;
        // A problem with keys is only a warning, since other clients can use a password.
        let stops = |result: &StepResult| {
            let is_about_keys = result.is_of(Step::Keys) && !result.has_code(&Code::FactorSkipped);
            result.has_failed() || (is_about_keys && result.outcome.code().is_some())
        };
        let mut results = results.unwrap_or_default().into_iter();
        failure.cause =
            results.find(|result| suspects.iter().any(|step| result.is_of(*step)) && stops(result));
    }

    /// Returns the last message for the page. `text` is that of this end.
    pub(super) fn news<'a>(&'a self, text: &'a str) -> News<'a> {
        let failure = match self {
            Self::Server(failure) => Some(failure),
            _ => None,
        };
        let next = match self {
            Self::NoDesktop(NoDesktop::LoggedOut) => Next::Login,
            Self::TakenOver | Self::Suspended(_) => Next::Open,
            Self::Finished(_) | Self::NoDesktop(NoDesktop::NoSuchSession) => Next::Start,
            _ => Next::Retry,
        };
        News::End {
            text,
            may_pass: self.may_pass(),
            next,
            needs_login: next == Next::Login,
            stuck: failure.and_then(|failure| failure.stuck()),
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
            | Self::TakenOver
            | Self::Suspended(_)
            | Self::Finished(_) => false,
            Self::Server(failure) if failure.cause.is_some() => false,
            Self::Server(failure) => match &failure.symptom {
                Symptom::NoKey | Symptom::NoTurn => true,
                Symptom::Screen(error) | Symptom::Interrupted(error) => {
                    matches!(error, ScreenError::Connection(_) | ScreenError::Program(_))
                }
                Symptom::NotTried | Symptom::EndedAtOnce => false,
            },
        }
    }
}

impl Failure {
    /// Returns the symptom and the cause, for operators.
    pub(super) fn details(&self) -> String {
        let symptom = runtime::chain_text(&self.symptom);
        match &self.cause {
            Some(cause) => format!("{symptom}: {}", cause.text),
            None => symptom,
        }
    }

    /// Returns the session if ending it can help.
    fn stuck(&self) -> Option<Stuck<'_>> {
        let is_stuck = match &self.symptom {
            Symptom::Screen(ScreenError::Hangs) | Symptom::Interrupted(ScreenError::Hangs) => true,
            _ => self.is_about_home(),
        };
        Some(Stuck {
            server: self.node.as_str(),
            session: self.session.as_ref().filter(|_| is_stuck)?.as_str(),
        })
    }

    fn is_about_home(&self) -> bool {
        self.cause
            .as_ref()
            .is_some_and(|cause| cause.is_of(Step::Home))
    }

    fn sentence(&self) -> String {
        let server = self.node.short();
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
            Symptom::NoKey => format!(
                "{server} could not prepare your login; if this happens again, tell your administrator."
            ),
            Symptom::NoTurn => format!("{server} is too busy to open your desktop, or does not answer."),
            Symptom::NotTried | Symptom::Screen(ScreenError::Refused) => {
                format!("{server} does not let your account log in{why}; ask your administrator.")
            }
            _ if self.cause.is_some() => {
                format!("{server} can't show your desktop{why}; tell your administrator.")
            }
            Symptom::EndedAtOnce => "Your desktop has ended right after its start. If you have changed a start \
                file, such as ~/.profile or ~/.xsessionrc-x2go, undo that; otherwise tell your administrator."
                .to_owned(),
            Symptom::Screen(error) | Symptom::Interrupted(error) => match error {
                ScreenError::HostKey => format!("{server} could not prove its identity; tell your administrator."),
                ScreenError::NeedsMore => format!(
                    "{server} asks for a password or a code, which this desktop is not set up for; tell your administrator."
                ),
                ScreenError::NeedsKey => format!(
                    "{server} asks for a key, which this desktop is not set up for; tell your administrator."
                ),
                ScreenError::Unanswered => format!("The login to {server} was not completed in time."),
                ScreenError::WrongAnswers => format!("{server} has not accepted your password or code."),
                ScreenError::Hangs => format!(
                    "Your desktop on {server} does not respond. Try again in a minute, or end the session. {LOSS}"
                ),
                ScreenError::Program(error) => format!("{server} can't show your desktop: {error}."),
                ScreenError::Connection(_) | ScreenError::Refused => format!("The connection to {server} failed."),
            },
        }
    }
}

impl Symptom {
    fn possible_causes(&self) -> &'static [Step] {
        match self {
            Self::NoKey => &[Step::Home],
            Self::Screen(ScreenError::Refused) => &[Step::Account, Step::Sshd, Step::Keys],
            Self::Screen(ScreenError::Program(_)) | Self::EndedAtOnce => {
                &[Step::Home, Step::Room, Step::Desktop]
            }
            Self::NoTurn | Self::NotTried | Self::Screen(_) | Self::Interrupted(_) => &[],
        }
    }
}

impl From<Gone> for End {
    fn from(Gone: Gone) -> Self {
        Self::BrowserGone
    }
}

const LOSS: &str = "Unsaved work is lost if you end it.";
/// The page waits for 15 s without a sign of life.
const CHECK_LIMIT: Duration = Duration::from_secs(8);
