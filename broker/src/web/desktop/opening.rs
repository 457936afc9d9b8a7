//! The stages from a browser's request to the picture of its desktop. Each owns the key, turn and connection that it
//! needs, so leaving a stage in any way releases them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use proto::notice::Cause;
use proto::screen::{GO_ON, Report, ScreenRequest, ScreenSession};
use proto::{AttemptStage, PublicKey, SessionId, Text, text};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::choice::{Choice, Validity, Wait, find_session, sshd_settings};
use super::ending::{EndReason, Symptom, by_kind};
use super::gate::{DesktopGate, DesktopRequest, DesktopServices, PromptOutcome};
use super::relay::Shown;
use super::ssh::{LoginKeys, Screen, ScreenError, SshLogin};
use crate::auth::Person;
use crate::farm::agents::{Part, Position, Purpose, Turn};
use crate::farm::routes::Routes;
use crate::farm::view::FarmView;
use crate::requests::GivenKey;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::BrowserSocket;

/// The opening of one desktop.
pub(super) struct Opening<'a, G, S> {
    services: &'a DesktopServices<G>,
    browser: &'a mut BrowserSocket<S>,
    request: &'a DesktopRequest,
    /// The latest selection.
    pub(super) choice: Arc<Choice>,
    /// How far the attempt with that selection has got.
    pub(super) stage: AttemptStage,
    /// The sessions that screens have reported. Processes that only look like sessions would be found each time.
    found: Vec<SessionId>,
}

/// The server has installed a key.
pub(super) struct Selected {
    keys: Box<LoginKeys>,
}

/// The login has its turn at sshd.
struct Admitted {
    keys: Box<LoginKeys>,
    turn: Turn,
}

/// sshd has accepted the user, and the desktop has its turn at x2goserver.
struct LoggedIn {
    login: SshLogin,
    turn: Turn,
}

/// `x2gobroker-screen` runs, and waits for its request.
struct Starting {
    screen: Screen,
    turn: Turn,
}

/// Why a stage does not lead to the next one.
enum Interruption {
    Ended(EndReason),
    /// The turn keeps the user's reservation until the next selection.
    Outdated(Turn),
    /// A stale choice was replaced by one that needs another turn.
    Reselected(Selected),
}

impl<E: Into<EndReason>> From<E> for Interruption {
    fn from(reason: E) -> Self {
        Self::Ended(reason.into())
    }
}

impl<'a, G: DesktopGate, S: AsyncRead + AsyncWrite + Unpin> Opening<'a, G, S> {
    /// Makes the first selection.
    pub(super) async fn begin(
        services: &'a DesktopServices<G>,
        browser: &'a mut BrowserSocket<S>,
        request: &'a DesktopRequest,
    ) -> Result<(Self, Selected), EndReason> {
        let (choice, selected) = select(services, browser, request).await?;
        let found = Vec::new();
        Ok((
            Self {
                services,
                browser,
                request,
                choice,
                stage: AttemptStage::Sent,
                found,
            },
            selected,
        ))
    }

    /// Returns the session once it is on the screen.
    pub(super) async fn open(
        &mut self,
        mut selected: Selected,
        logout: &CancellationToken,
    ) -> Result<Shown, EndReason> {
        for _ in 0..MAX_ATTEMPTS {
            selected = match self.attempt(selected, logout).await {
                Ok(shown) => return Ok(shown),
                Err(Interruption::Ended(reason)) => return Err(reason),
                Err(Interruption::Reselected(selected)) => selected,
                Err(Interruption::Outdated(_turn)) => {
                    let selection = logout.run_until_cancelled(self.reselect());
                    selection.await.ok_or(NoDesktop::LoggedOut)??
                }
            };
        }
        Err(self.failure(Symptom::NoTurn))
    }

    async fn attempt(
        &mut self,
        selected: Selected,
        logout: &CancellationToken,
    ) -> Result<Shown, Interruption> {
        let connecting = Box::pin(async {
            let admitted = self.wait_for_turn(selected).await?;
            let logged_in = self.log_in(admitted).await?;
            self.run_screen(logged_in).await
        });
        let starting = logout.run_until_cancelled(connecting).await;
        let Starting { mut screen, turn } = starting.ok_or(NoDesktop::LoggedOut)??;
        let Some(shown) = logout
            .run_until_cancelled(self.show(&mut screen, turn))
            .await
        else {
            screen.suspend().await;
            return Err(NoDesktop::LoggedOut.into());
        };
        let session = shown?;
        self.stage = AttemptStage::Connected;
        Ok(Shown { screen, session })
    }

    async fn reselect(&mut self) -> Result<Selected, EndReason> {
        let (choice, selected) = select(self.services, self.browser, self.request).await?;
        self.choice = choice;
        self.stage = AttemptStage::Sent;
        Ok(selected)
    }

    async fn wait_for_turn(&mut self, selected: Selected) -> Result<Admitted, Interruption> {
        let choice = Arc::clone(&self.choice);
        if choice.lacks_key() {
            let symptom = match choice.desktop.key {
                GivenKey::Withheld => Symptom::KeyWithheld,
                _ => Symptom::NoKey,
            };
            return Err(self.failure(symptom).into());
        }
        let part = if choice.has_prompts() {
            Part::Prompts
        } else {
            Part::Whole
        };
        let purpose = self.purpose();
        let turn = self.wait_in_line(part).await?;
        let selected = match self.validity(Wait::Turn) {
            Validity::Valid => selected,
            Validity::Stale => self.reselect().await?,
            Validity::Outdated => return Err(Interruption::Outdated(turn)),
        };
        if !self.choice.fits_turn(
            &choice,
            purpose,
            &self.services.feed.view(),
            &self.request.profile,
        ) {
            return Err(Interruption::Reselected(selected));
        }
        Ok(Admitted {
            keys: selected.keys,
            turn,
        })
    }

    async fn wait_in_line(&mut self, part: Part) -> Result<Turn, Interruption> {
        let services = self.services;
        let choice = &*self.choice;
        let desktop = &choice.desktop;
        let Desktop {
            account,
            node,
            proof,
            ..
        } = desktop;
        let agent = services.feed.view().link(node).cloned();
        let agent = agent.ok_or_else(|| NoDesktop::Waiting(node.clone()))?;
        let mut turn = agent.take_turn(
            &services.turns,
            account,
            proof.as_ref(),
            self.purpose(),
            part,
        );
        let until = Instant::now() + QUEUE_TIMEOUT;
        let mut text = logging_in(desktop);
        loop {
            let change = Box::pin(async {
                tokio::select! {
                    biased;
                    () = wait_until_outdated(services, choice, Wait::Queue) => None,
                    position = timeout_at(until, turn.next_position()) => Some(position.unwrap_or(Position::Lost)),
                }
            });
            let change = self.browser.wait_for(&text, change).await?;
            text = match change {
                Some(Position::Waiting(place)) => text!(
                    "Waiting for {server}, which is opening other desktops. You are number {place} in line…",
                    server = node.short(),
                    place = place.to_string()
                ),
                Some(Position::Served) => return Ok(turn),
                Some(Position::Refused(step)) => {
                    return Err(EndReason::on_server(desktop, Symptom::NotTried, Some(step)).into());
                }
                Some(Position::Lost) => return Err(self.failure(Symptom::NoTurn).into()),
                None => return Err(Interruption::Outdated(turn)),
            };
        }
    }

    async fn log_in(
        &mut self,
        Admitted { keys, turn }: Admitted,
    ) -> Result<LoggedIn, Interruption> {
        let login = match self.authenticate(keys).await? {
            Ok(login) => login,
            Err(error) => {
                let outdated = wait_until_outdated(self.services, &self.choice, Wait::FailedLogin);
                return Err(match timeout(SETTINGS_TIMEOUT, outdated).await {
                    Ok(()) => Interruption::Outdated(turn),
                    Err(_elapsed) => self.failure(error).into(),
                });
            }
        };
        turn.note_login();
        self.stage = AttemptStage::LoggedIn;
        let mut turn = self.confirm(turn)?;
        if self.choice.has_prompts() {
            drop(turn);
            turn = self.wait_in_line(Part::AfterPrompts).await?;
        }
        Ok(LoggedIn { login, turn })
    }

    /// The inner error is that of sshd.
    async fn authenticate(
        &mut self,
        keys: Box<LoginKeys>,
    ) -> Result<Result<SshLogin, ScreenError>, EndReason> {
        let gate = &self.services.gate;
        let desktop = &self.choice.desktop;
        let (routes, host_key) =
            find_sshd(&self.services.feed.view(), desktop).ok_or(NoDesktop::NoServer)?;
        let key = match desktop.key {
            GivenKey::OfBrowser(kind) => Some(keys.private.take(kind)),
            _ => None,
        };
        let (person, prompts) = Person::new();
        let person = self.choice.has_prompts().then_some(&person);
        let login = Box::pin(SshLogin::new(
            gate.connect(&routes),
            &host_key,
            &desktop.account,
            key,
            person,
        ));
        let text = &logging_in(desktop);
        if person.is_none() {
            return Ok(self.browser.wait_for(text, login).await?);
        }
        let record = gate
            .begin_prompts(desktop, self.request.client)
            .ok_or(EndReason::TooSoon)?;
        let server = Some(desktop.node.as_str());
        let login = match self.browser.show_progress(text).await {
            Ok(()) => self.browser.relay_prompts(server, prompts, login).await,
            Err(disconnected) => Err(disconnected),
        };
        record(match login {
            Ok(Ok(_)) => PromptOutcome::Granted,
            _ if self.browser.has_answered() => PromptOutcome::WrongAnswer,
            Ok(Err(ScreenError::Connection(_) | ScreenError::HostKey)) => PromptOutcome::NotReached,
            _ => PromptOutcome::Unanswered,
        });
        Ok(login?)
    }

    async fn run_screen(
        &mut self,
        LoggedIn { login, turn }: LoggedIn,
    ) -> Result<Starting, Interruption> {
        let text = logging_in(&self.choice.desktop);
        let started = self
            .browser
            .wait_for(&text, Box::pin(login.start()))
            .await?;
        let screen = started.map_err(|error| self.failure(error))?;
        Ok(Starting { screen, turn })
    }

    /// Starts or resumes the session.
    async fn show(&mut self, screen: &mut Screen, turn: Turn) -> Result<SessionId, Interruption> {
        let turn = self.confirm(turn)?;
        let sent = screen.request(self.screen_request()).await;
        sent.map_err(|error| self.failure(error))?;
        let mut report = self.next_report(screen).await?;
        if report == Report::InUse {
            self.take_over().await?;
            screen
                .send(&[GO_ON])
                .await
                .map_err(|error| self.failure(error))?;
            report = self.next_report(screen).await?;
        }
        match report {
            Report::Frames(session) => Ok(session),
            Report::Taken => Err(EndReason::TakenOver(self.choice.desktop.options.kind).into()),
            Report::Found(sessions) => {
                let desktop = &self.choice.desktop;
                let are_known = |view: &FarmView| {
                    sessions
                        .iter()
                        .all(|id| find_session(view, desktop, id).is_some())
                };
                let _or_no_session =
                    timeout(REPORT_TIMEOUT, self.services.feed.wait_until(are_known)).await;
                self.found.extend(sessions);
                Err(Interruption::Outdated(turn))
            }
            Report::InUse
            | Report::Hangs
            | Report::Crashed
            | Report::Replaced
            | Report::Started
            | Report::NoWindow(_)
            | Report::Locked
            | Report::Unlocked
            | Report::NotInstalled => Err(self
                .failure(ScreenError::program("its answer makes no sense"))
                .into()),
        }
    }

    fn screen_request(&self) -> ScreenRequest {
        let Desktop {
            resume, options, ..
        } = &self.choice.desktop;
        ScreenRequest {
            session: match resume {
                Some(record) => ScreenSession::Resume(record.clone().into()),
                None => ScreenSession::Start(options.kind, options.command.clone()),
            },
            size: self.request.size,
            keyboard: self.request.keyboard.clone(),
            clipboard: options.clipboard,
            client: self.request.client.peer(),
            known: [self.choice.known.as_slice(), &self.found].concat(),
            tab: self.request.tab,
            has_sound: options.has_sound,
            files: options.files,
            locales: self.request.locales.clone(),
        }
    }

    /// Also waits if the browser leaves: the start goes on, so it needs its turn and its reservation.
    async fn next_report(&mut self, screen: &mut Screen) -> Result<Report, EndReason> {
        let text = &opening(&self.choice.desktop);
        let mut report = pin!(screen.next_report());
        let usual = pin!(timeout(USUAL_START, &mut report));
        let waited = match self.browser.wait_for(text, usual).await {
            Ok(Ok(report)) => Ok(report),
            Ok(Err(_elapsed)) => {
                let text = &still_opening(&self.choice.desktop);
                self.browser.wait_for(text, &mut report).await
            }
            Err(disconnected) => Err(disconnected),
        };
        if waited.is_err() {
            let _for_nobody = report.await;
        }
        waited?.map_err(|error| self.failure(error))
    }

    async fn take_over(&mut self) -> Result<(), EndReason> {
        let suspension = pin!(suspend_for_takeover(self.services, &self.choice.desktop));
        Ok(self
            .browser
            .wait_for(&opening(&self.choice.desktop), suspension)
            .await?)
    }

    /// Passes the turn on if the choice still holds after the login.
    fn confirm(&self, turn: Turn) -> Result<Turn, Interruption> {
        match self.validity(Wait::Login) {
            Validity::Valid => Ok(turn),
            Validity::Stale | Validity::Outdated => Err(Interruption::Outdated(turn)),
        }
    }

    fn validity(&self, after: Wait) -> Validity {
        let DesktopServices { feed, clock, .. } = self.services;
        self.choice
            .validity(after, &feed.view(), Instant::now(), clock.since_epoch())
    }

    fn purpose(&self) -> Purpose<'a> {
        self.choice
            .purpose(&self.services.feed.view(), &self.request.profile)
    }

    fn failure(&self, symptom: impl Into<Symptom>) -> EndReason {
        EndReason::on_server(&self.choice.desktop, symptom.into(), None)
    }
}

async fn select(
    services: &DesktopServices<impl DesktopGate>,
    browser: &mut BrowserSocket<impl AsyncRead + AsyncWrite + Unpin>,
    request: &DesktopRequest,
) -> Result<(Arc<Choice>, Selected), EndReason> {
    let keys = Box::new(LoginKeys::generate().ok_or(NoDesktop::Unchecked)?);
    let view = services.feed.view();
    let selection = Box::pin(services.gate.select(request, keys.public.clone()));
    let desktop = browser
        .wait_for(&text!("Looking for your desktop…"), selection)
        .await??;
    Ok((
        Arc::new(Choice::new(desktop, &view, Instant::now())),
        Selected { keys },
    ))
}

async fn wait_until_outdated<G>(services: &DesktopServices<G>, choice: &Choice, after: Wait) {
    let DesktopServices { feed, clock, .. } = services;
    feed.wait_until(|view| {
        choice.validity(after, view, Instant::now(), clock.since_epoch()) == Validity::Outdated
    })
    .await;
}

/// Has the agent suspend the session, so that its client is told why. If that fails, x2goresume-session suspends it.
async fn suspend_for_takeover<G>(services: &DesktopServices<G>, desktop: &Desktop) {
    let Desktop {
        account: user,
        node,
        ..
    } = desktop;
    let agent = services.feed.view().link(node).cloned();
    let (Some(agent), Some(record)) = (agent, &desktop.resume) else {
        return;
    };
    let session = &record.id;
    match agent
        .suspend(user, session, desktop.proof.as_ref(), Cause::TakeOver)
        .await
    {
        Ok(()) => info!(%user, %session, %node, "a running session is taken over"),
        Err(error) => {
            let error = runtime::chain_text(&error);
            warn!(%user, %session, %node, error, "a running session could not be suspended");
        }
    }
}

fn opening(desktop: &Desktop) -> Text {
    let kind = desktop.options.kind;
    match desktop.resume {
        None => by_kind(
            kind,
            text!("Starting your desktop…"),
            text!("Starting your application…"),
        ),
        Some(_) => by_kind(
            kind,
            text!("Resuming your desktop…"),
            text!("Resuming your application…"),
        ),
    }
}

fn still_opening(desktop: &Desktop) -> Text {
    text!(
        "This takes longer than usual. {server} may be busy, or may be waiting for your home folder or a login script. Waiting for up \
         to three more minutes…",
        server = desktop.node.short()
    )
}

fn logging_in(desktop: &Desktop) -> Text {
    text!("Logging in to {server}…", server = desktop.node.short())
}

/// Returns the routes to sshd, and its host key.
fn find_sshd(view: &FarmView, desktop: &Desktop) -> Option<(Routes, PublicKey)> {
    let agent = view.link(&desktop.node)?.address().ip();
    let sshd = sshd_settings(view, desktop)?;
    Some((
        Routes::by_agent(agent, &sshd.ports, desktop.server.clone()),
        sshd.host_key.clone(),
    ))
}

/// A start takes a few seconds once it has its turn.
const USUAL_START: Duration = Duration::from_secs(20);
/// A login starts again if another tab has started a session meanwhile, or its server has been drained.
const MAX_ATTEMPTS: usize = 5;
/// A small server starts some hundred desktops in this time.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// An agent reads the settings of sshd in a fraction of this time.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(1);
/// An agent reports a new session within a second or two.
const REPORT_TIMEOUT: Duration = Duration::from_secs(6);
