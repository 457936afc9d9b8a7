//! A desktop on the screen: carries its stream, and then observes how it has ended.

use std::future::pending;
use std::time::Duration;

use proto::notice::{Kind, Notice};
use proto::screen::{LINGER, Report, SILENCE_TIMEOUT};
use proto::{SessionId, text};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::ending::{
    EndReason, Observation, SessionOutcome, Startup, by_kind, last_notice, text_of,
};
use super::ssh::Screen;
use crate::auth::tabs::{OpeningTab, ShownTab};
use crate::farm::view::FarmView;
use crate::farm::view::feed::FeedHandle;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::{BrowserSocket, Disconnected, ServerMessage};

/// The last stage of a desktop.
pub(super) struct Shown {
    pub(super) screen: Screen,
    pub(super) session: SessionId,
}

impl Shown {
    pub(super) async fn relay(
        mut self,
        browser: &mut BrowserSocket<impl AsyncRead + AsyncWrite + Unpin>,
        tab: Option<OpeningTab>,
        feed: &FeedHandle,
        desktop: &Desktop,
        logout: &CancellationToken,
    ) -> EndReason {
        let mut lock = self.screen.watch_lock();
        let is_locked = *lock.borrow_and_update();
        let Ok(tab) = tab
            .map(|tab| tab.show(&self.session, is_locked))
            .transpose()
        else {
            self.screen.suspend().await;
            return NoDesktop::Locked.into();
        };
        let following = async {
            while let (Some(tab), Ok(())) = (&tab, lock.changed().await) {
                tab.set_locked(*lock.borrow_and_update());
            }
            pending().await
        };
        let observing = self.observe(browser, tab.as_ref(), feed, desktop);
        let observed = logout
            .run_until_cancelled(Box::pin(alongside(following, observing)))
            .await;
        let observation = observed.unwrap_or(Observation::LoggedOut);
        if matches!(
            observation,
            Observation::LoggedOut | Observation::BrowserGone
        ) {
            self.screen.suspend().await;
        }
        EndReason::from_observation(desktop, observation)
    }

    async fn observe(
        &mut self,
        browser: &mut BrowserSocket<impl AsyncRead + AsyncWrite + Unpin>,
        tab: Option<&ShownTab>,
        feed: &FeedHandle,
        desktop: &Desktop,
    ) -> Observation {
        let known = last_notice(&feed.view(), &desktop.node);
        let shown_at = Instant::now();
        let mut is_gone = self.copy_stream(browser, feed, desktop).await.is_err();
        tab.inspect(|tab| tab.close());
        // The desktop would wait on its own, but then a logout could not reach it.
        let has_ended = !is_gone || timeout(LINGER, self.screen.wait_for_end()).await.is_ok();
        match (is_gone, self.screen.has_reported(&Report::Replaced)) {
            (false, true) => return Observation::Replaced,
            (true, is_replaced) if is_replaced || !has_ended => return Observation::BrowserGone,
            _ => {}
        }
        let shown_for = shown_at.elapsed();
        let failure = self.screen.failure();
        let outcome_in =
            |view: &FarmView| SessionOutcome::from_view(view, desktop, &self.session, known);
        let mut outcome = None;
        // Once also after a failure: a page that reconnects would take the session back from whoever has it now.
        for _ in 0..MAX_WAITS {
            let text = by_kind(
                desktop.options.kind,
                text!("Your desktop is closing…"),
                text!("Your application is closing…"),
            );
            is_gone = is_gone || browser.show_progress(&text).await.is_err();
            let is_final =
                |view: &FarmView| outcome_in(view).is_some_and(|outcome| outcome.is_final());
            let _or_too_late = timeout(NOTICE_TIMEOUT, feed.wait_until(is_final)).await;
            outcome = outcome_in(&feed.view());
            if outcome.is_some() || failure.is_some() {
                break;
            }
        }
        // Users close the tab while their desktop logs out.
        if is_gone && !matches!(outcome, Some(SessionOutcome::Ended)) {
            return Observation::BrowserGone;
        }
        Observation::ScreenEnded {
            shown_for,
            startup: Startup::from_reports(&self.screen.last_reports()),
            failure,
            outcome,
        }
    }

    /// Copies the stream in both directions until the screen ends.
    async fn copy_stream(
        &mut self,
        browser: &mut BrowserSocket<impl AsyncRead + AsyncWrite + Unpin>,
        feed: &FeedHandle,
        desktop: &Desktop,
    ) -> Result<(), Disconnected> {
        let shown = ServerMessage::Shown {
            server: desktop.node.as_str(),
            session: self.session.as_str(),
            has_frames: crate::previous_release::HAS_FRAMES,
        };
        browser.send(shown).await?;
        let mut input = vec![0; MIN_INPUT_BYTES];
        let mut heard = Instant::now();
        let mut last_warning = None;
        let mut last_message = self.newest_message(&feed.view(), desktop);
        loop {
            let (socket, heartbeat) = browser.stream();
            tokio::select! {
                output = self.screen.receive() => match output {
                    Some(bytes) => browser.send_binary(&bytes).await?,
                    None => return Ok(()),
                },
                read = socket.read(&mut input) => {
                    let bytes = read.ok().and_then(|n_read| input.get(..n_read));
                    let bytes = bytes.filter(|bytes| !bytes.is_empty()).ok_or(Disconnected)?;
                    heard = Instant::now();
                    // If the screen has ended, `receive` says so. If it hangs, the page connects again.
                    if self.screen.send(bytes).await.is_err() && heard.elapsed() >= SILENCE_TIMEOUT {
                        return Ok(());
                    }
                    if bytes.len() == MIN_INPUT_BYTES {
                        input.resize(MAX_INPUT_BYTES, 0);
                    }
                }
                _ = heartbeat.tick() => {
                    if heard.elapsed() > SILENCE_TIMEOUT {
                        return Err(Disconnected);
                    }
                    browser.send(ServerMessage::Heartbeat).await?;
                    let warning = self.most_urgent_warning(&feed.view(), desktop, last_warning.is_some());
                    let id = warning.as_ref().map(|notice| notice.id);
                    if std::mem::replace(&mut last_warning, id) != id {
                        let text = warning.map(|notice| text_of(&notice, desktop)).unwrap_or_default();
                        let text = &browser.language().render(&text);
                        browser.send(ServerMessage::Warning { text }).await?;
                    }
                    // The page's own panels can cover the desktop's notification.
                    if let Some(message) = self.newest_message(&feed.view(), desktop)
                        && last_message.as_ref().is_none_or(|last| last.id != message.id && last.time <= message.time)
                    {
                        let text = &browser.language().render(&text_of(&message, desktop));
                        browser.send(ServerMessage::Warning { text }).await?;
                        last_message = Some(message);
                    }
                }
            }
        }
    }

    fn newest_message(&self, view: &FarmView, desktop: &Desktop) -> Option<Notice> {
        let notices = view.node(&desktop.node)?.notices.values();
        notices
            .filter(|notice| notice.session == self.session && notice.kind == Kind::Message)
            .max_by_key(|notice| notice.time)
            .cloned()
    }

    /// A page that `was_warned` also learns of a cancellation.
    fn most_urgent_warning(
        &self,
        view: &FarmView,
        desktop: &Desktop,
        was_warned: bool,
    ) -> Option<Notice> {
        view.node(&desktop.node)?
            .notices
            .values()
            .filter(|notice| notice.session == self.session)
            .filter(|notice| notice.is_warning() || (was_warned && notice.kind == Kind::Cancelled))
            .min_by_key(|notice| (!notice.is_warning(), notice.time))
            .cloned()
    }
}

/// Drives `background` until `work` is done.
pub(super) async fn alongside<T>(
    background: impl Future<Output = !>,
    work: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        never = background => match never {},
        done = work => done,
    }
}

/// Most browsers send little: keys, and positions of the pointer.
const MIN_INPUT_BYTES: usize = 4096;
/// For uploads. A record of TLS holds no more.
const MAX_INPUT_BYTES: usize = 16 * 1024;
/// An agent reports a suspension when x2goserver has recorded it.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(4);
/// On a busy server, the scripts that end a session take longer.
const MAX_WAITS: usize = 4;
