//! The way from a browser's request to the picture of its desktop: selection, the server's queue, the login, and the
//! start of the screen.

use std::pin::pin;
use std::time::Duration;

use proto::notice::Cause;
use proto::screen::{BrowserSshd, GO_ON, Report, ScreenRequest, ScreenSession};
use proto::{SessionId, SessionState};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{info, warn};

use super::ending::{End, Symptom};
use super::gate::{DesktopGate, DesktopRequest, DesktopServices, PromptOutcome};
use super::ssh::{Login, LoginKeys, Screen, ScreenError, Sshd};
use crate::auth::Person;
use crate::farm::agents::{Part, Position, Purpose, Turn};
use crate::farm::routes::Routes;
use crate::farm::view::FarmView;
use crate::profiles::BrowserLogin;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::{Browser, News};

/// A session on a screen.
pub(super) struct Shown {
    pub(super) session: SessionId,
    pub(super) has_frames: bool,
}

/// The result of a selection.
pub(super) struct Choice {
    pub(super) desktop: Desktop,
    /// Taken by the login.
    key: Option<LoginKeys>,
    /// The user's sessions on the server that the selection has counted.
    known: Vec<SessionId>,
    /// What the selection knew of the server's sshd.
    sshd: Option<BrowserSshd>,
    made_at: Instant,
}

/// The opening of one desktop.
pub(super) struct Opening<'a, G, S> {
    pub(super) page: &'a DesktopServices<G>,
    pub(super) browser: &'a mut Browser<S>,
    pub(super) visit: &'a DesktopRequest,
}

/// What a screen has made of a request.
enum Outcome {
    Shown(Shown),
    /// The user has these sessions, which the selection did not know.
    Outdated(Vec<SessionId>),
}

impl<G: DesktopGate, S: AsyncRead + AsyncWrite + Unpin> Opening<'_, G, S> {
    pub(super) async fn select(&mut self) -> Result<Choice, End> {
        let key = LoginKeys::generate().ok_or(NoDesktop::Unchecked)?;
        let view = self.page.feed.view();
        let gate = &self.page.gate;
        let selection = gate.select(self.visit, key.public.clone());
        let text = "Looking for your desktop…";
        let desktop = self.browser.wait_for(text, Box::pin(selection)).await??;
        Ok(Choice {
            known: sessions_of(&view, &desktop),
            sshd: settings_of_sshd(&view, &desktop).cloned(),
            desktop,
            key: Some(key),
            made_at: Instant::now(),
        })
    }

    /// Returns the session once it is on the screen. `choice` changes if it is outdated by then.
    pub(super) async fn open(
        &mut self,
        choice: &mut Choice,
        screen: &mut Option<Screen>,
    ) -> Result<Shown, End> {
        // Processes that only look like sessions are found each time.
        let mut found = Vec::new();
        for _ in 0..MAX_ROUNDS {
            let Some((mut turn, position)) = self.wait_for_turn(choice).await? else {
                continue;
            };
            let login = match self.log_in(choice).await {
                Err(End::Server(_)) if has_other_sshd(self.page, choice).await => {
                    *choice = self.select().await?;
                    continue;
                }
                login => login?,
            };
            turn.note_login();
            if choice.desktop.options.login != BrowserLogin::Key {
                drop(turn);
                let (next, position) = self.wait_in_line(choice, Part::AfterPrompts).await?;
                turn = next;
                if position.is_none() {
                    *choice = self.select().await?;
                    continue;
                }
            }
            let desktop = &choice.desktop;
            let started = self
                .browser
                .wait_for(&logging_in(desktop), Box::pin(login.start()))
                .await?;
            let screen = screen
                .insert(started.map_err(|error| End::on_server(desktop, error.into(), None))?);
            // A server without a queue does not report that a session is in use.
            if position == Position::NoQueue {
                let taking = pin!(take_over(self.page, desktop));
                self.browser.wait_for(RESUMING, taking).await?;
            }
            let known = [choice.known.as_slice(), &found].concat();
            match self.show(desktop, screen, known).await? {
                Outcome::Shown(shown) => return Ok(shown),
                Outcome::Outdated(sessions) => {
                    let mut views = self.page.feed.views();
                    let is_known = |view: &FarmView| {
                        let in_view = sessions_of(view, desktop);
                        sessions.iter().all(|session| in_view.contains(session))
                    };
                    let _or_no_session =
                        timeout(REPORT_LIMIT, views.wait_for(|view| is_known(view)))
                            .await
                            .map(drop);
                    found.extend(sessions);
                }
            }
            *choice = self.select().await?;
            // Until now, it has kept the reservation.
            drop(turn);
        }
        Err(End::on_server(&choice.desktop, Symptom::NoTurn, None))
    }

    /// Returns None if the choice has changed, and needs another turn.
    async fn wait_for_turn(
        &mut self,
        choice: &mut Choice,
    ) -> Result<Option<(Turn, Position)>, End> {
        let desktop = &choice.desktop;
        let (node, login) = (desktop.node.clone(), desktop.options.login);
        if lacks_key(desktop) {
            return Err(End::on_server(desktop, Symptom::NoKey, None));
        }
        let purpose = purpose_of(&self.page.feed.view(), desktop, &self.visit.profile);
        let part = match login {
            BrowserLogin::Key => Part::Whole,
            BrowserLogin::KeyAndPrompts | BrowserLogin::Password => Part::Prompts,
        };
        let (turn, position) = self.wait_in_line(choice, part).await?;
        // After a wait, the key may have expired, and a drain may have begun.
        if position.is_none() || choice.made_at.elapsed() > CHOICE_LIFE {
            *choice = self.select().await?;
        }
        let desktop = &choice.desktop;
        let needed = purpose_of(&self.page.feed.view(), desktop, &self.visit.profile);
        let is_valid = (&desktop.node, desktop.options.login) == (&node, login)
            && !lacks_key(desktop)
            && [purpose, Purpose::Attach].contains(&needed);
        Ok(position
            .filter(|_| is_valid)
            .map(|position| (turn, position)))
    }

    /// There is no position if the choice is outdated before its turn.
    async fn wait_in_line(
        &mut self,
        choice: &Choice,
        part: Part,
    ) -> Result<(Turn, Option<Position>), End> {
        let desktop = &choice.desktop;
        let node = &desktop.node;
        let fail = |symptom, cause| End::on_server(desktop, symptom, cause);
        let view = self.page.feed.view();
        let agent = view
            .link(node)
            .ok_or_else(|| NoDesktop::Waiting(node.clone()))?;
        let purpose = purpose_of(&view, desktop, &self.visit.profile);
        let mut turn = agent.take_turn(
            &self.page.turns,
            &desktop.account,
            desktop.proof.as_ref(),
            purpose,
            part,
        );
        drop(view);
        let mut views = self.page.feed.views();
        // Another tab of the user was ahead in the queue.
        let is_outdated = |view: &FarmView| {
            let mut sessions = sessions_of(view, desktop).into_iter();
            desktop.resume.is_none() && sessions.any(|session| !choice.known.contains(&session))
        };
        let until = Instant::now() + QUEUE_LIMIT;
        let mut text = logging_in(desktop);
        let position = loop {
            let news = pin!(async {
                tokio::select! {
                    position = timeout_at(until, turn.next_position()) => Some(position.unwrap_or(Position::Lost)),
                    Ok(_) = views.wait_for(|view| is_outdated(view)) => None,
                }
            });
            match self.browser.wait_for(&text, news).await? {
                Some(Position::Waiting(place)) => {
                    text = format!(
                        "Waiting for {}, which is opening other desktops. You are number {place} in line…",
                        node.short()
                    );
                }
                Some(Position::Refused(step)) => return Err(fail(Symptom::NotTried, Some(step))),
                Some(Position::Lost) => return Err(fail(Symptom::NoTurn, None)),
                position @ (Some(Position::Served | Position::NoQueue) | None) => break position,
            }
        };
        Ok((turn, position))
    }

    async fn log_in(&mut self, choice: &mut Choice) -> Result<Login, End> {
        let key = choice.key.take().ok_or(NoDesktop::Unchecked)?;
        let desktop = &choice.desktop;
        let Desktop { account, node, .. } = desktop;
        let sshd = sshd_of(&self.page.feed.view(), desktop).ok_or(NoDesktop::NoServer)?;
        let key = desktop.key.map(|kind| key.private.take(kind));
        let login = if desktop.options.login == BrowserLogin::Key {
            let login = Box::pin(Login::new(
                self.page.gate.connect(&sshd.routes),
                &sshd.host_key,
                account,
                key,
                None,
            ));
            self.browser.wait_for(&logging_in(desktop), login).await
        } else {
            let record = self
                .page
                .gate
                .begin_prompts(desktop, self.visit.client)
                .ok_or(End::TooSoon)?;
            let text = logging_in(desktop);
            let (person, prompts) = Person::new();
            let login = Box::pin(Login::new(
                self.page.gate.connect(&sshd.routes),
                &sshd.host_key,
                account,
                key,
                Some(&person),
            ));
            let login = match self.browser.tell(News::Progress { text: &text }).await {
                Ok(()) => self.browser.talk(Some(node.as_str()), prompts, login).await,
                Err(gone) => Err(gone),
            };
            record(match login {
                Ok(Ok(_)) => PromptOutcome::Granted,
                _ if self.browser.has_answered() => PromptOutcome::WrongAnswer,
                Ok(Err(ScreenError::Connection(_) | ScreenError::HostKey)) => {
                    PromptOutcome::NotReached
                }
                _ => PromptOutcome::Unanswered,
            });
            login
        };
        login?.map_err(|error| End::on_server(desktop, error.into(), None))
    }

    async fn show(
        &mut self,
        desktop: &Desktop,
        screen: &mut Screen,
        known: Vec<SessionId>,
    ) -> Result<Outcome, End> {
        let fail = |error: ScreenError| End::on_server(desktop, error.into(), None);
        let (text, session) = match &desktop.resume {
            Some(record) => (RESUMING, ScreenSession::Resume(record.clone().into())),
            None => (
                STARTING,
                ScreenSession::Start(desktop.options.command.clone()),
            ),
        };
        let request = screen.request(ScreenRequest {
            session,
            size: self.visit.size,
            keyboard: self.visit.keyboard.clone(),
            clipboard: desktop.options.clipboard,
            client: self.visit.client,
            known: Some(known),
            tab: self.visit.tab,
            has_sound: desktop.options.has_sound,
            files: desktop.options.files,
        });
        request.await.map_err(fail)?;
        let mut report = self.next_report(text, screen).await?.map_err(fail)?;
        if report == Report::InUse {
            let taking = pin!(take_over(self.page, desktop));
            self.browser.wait_for(text, taking).await?;
            screen.send(&[GO_ON]).await.map_err(fail)?;
            report = self.next_report(text, screen).await?.map_err(fail)?;
        }
        let has_frames = matches!(report, Report::Frames(_));
        match report {
            Report::Shows(session) | Report::Frames(session) => Ok(Outcome::Shown(Shown {
                session,
                has_frames,
            })),
            Report::Taken => Err(End::TakenOver),
            Report::Found(sessions) => Ok(Outcome::Outdated(sessions)),
            Report::InUse | Report::Hangs | Report::Replaced => {
                Err(fail(ScreenError::program("its answer makes no sense")))
            }
        }
    }

    /// Also waits if the browser leaves: the start goes on, so it needs its turn and its reservation.
    async fn next_report(
        &mut self,
        text: &str,
        screen: &mut Screen,
    ) -> Result<Result<Report, ScreenError>, End> {
        let mut report = pin!(screen.next_report());
        let waited = self.browser.wait_for(text, &mut report).await;
        if waited.is_err() {
            let _for_nobody = report.await;
        }
        Ok(waited?)
    }
}

/// Has the agent suspend the session, so that its client is told why. If that fails, x2goresume-session suspends it.
async fn take_over<G>(page: &DesktopServices<G>, desktop: &Desktop) {
    let Desktop {
        account: user,
        node,
        ..
    } = desktop;
    let agent = page.feed.view().link(node).cloned();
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

fn lacks_key(desktop: &Desktop) -> bool {
    desktop.key.is_none() && desktop.options.login != BrowserLogin::Password
}

fn logging_in(desktop: &Desktop) -> String {
    format!("Logging in to {}…", desktop.node.short())
}

fn sessions_of(view: &FarmView, desktop: &Desktop) -> Vec<SessionId> {
    let server = view.node(&desktop.node);
    let sessions = server.map(|server| server.occupancy.get(&desktop.account).sessions);
    sessions
        .unwrap_or_default()
        .iter()
        .map(|session| session.id.clone())
        .collect()
}

fn purpose_of<'a>(view: &FarmView, desktop: &Desktop, profile: &'a str) -> Purpose<'a> {
    let Some(record) = &desktop.resume else {
        return Purpose::Start(profile);
    };
    let server = view.node(&desktop.node);
    let sessions = server.map(|server| server.occupancy.get(&desktop.account).sessions);
    let mut sessions = sessions.unwrap_or_default().iter();
    if sessions.any(|session| session.id == record.id && session.state == SessionState::Running) {
        return Purpose::Attach;
    }
    Purpose::Resume
}

fn settings_of_sshd<'a>(view: &'a FarmView, desktop: &Desktop) -> Option<&'a BrowserSshd> {
    view.node(&desktop.node)?.browser_sshd.as_ref().ok()
}

/// Returns whether sshd has just got other keys or algorithms. The agent looks at its settings at each login.
async fn has_other_sshd<G>(page: &DesktopServices<G>, choice: &Choice) -> bool {
    let is_other = |view: &FarmView| {
        let now = settings_of_sshd(view, &choice.desktop);
        now != choice.sshd.as_ref() && now.is_some_and(|sshd| sshd.login_key.is_some())
    };
    let mut views = page.feed.views();
    let changed = timeout(SETTINGS_LIMIT, views.wait_for(|view| is_other(view))).await;
    changed.is_ok_and(|changed| changed.is_ok())
}

fn sshd_of(view: &FarmView, desktop: &Desktop) -> Option<Sshd> {
    let agent = view.link(&desktop.node)?.address().ip();
    let sshd = settings_of_sshd(view, desktop)?;
    Some(Sshd {
        routes: Routes::by_agent(agent, &sshd.ports, desktop.server.clone()),
        host_key: sshd.host_key.clone(),
    })
}

const STARTING: &str = "Starting your desktop…";
const RESUMING: &str = "Resuming your desktop…";
/// A login starts again if another tab has started a session meanwhile, or its server has been drained.
const MAX_ROUNDS: usize = 5;
/// A small server starts some hundred desktops in this time.
const QUEUE_LIMIT: Duration = Duration::from_secs(15 * 60);
/// A small part of the life of a key.
const CHOICE_LIFE: Duration = Duration::from_secs(2);
/// An agent reads the settings of sshd in a fraction of this time.
const SETTINGS_LIMIT: Duration = Duration::from_secs(1);
/// An agent reports a new session within a second or two.
const REPORT_LIMIT: Duration = Duration::from_secs(6);
