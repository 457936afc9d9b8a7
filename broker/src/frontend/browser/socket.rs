//! The WebSocket of a desktop. Binary messages carry VNC; text messages tell the page what happens.

use std::io;
use std::time::Duration;

use proto::screen::{HEARTBEAT, SILENCE_LIMIT};
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, timeout};

use crate::net::websocket::{Masks, WebSocket};
use crate::screen::Screen;

/// A connected browser.
pub(super) struct Browser<S> {
    socket: WebSocket<S>,
    heartbeat: Interval,
    /// Whether VNC has begun.
    is_sending: bool,
}

/// A text message, as `desktop.js` reads it.
#[derive(Serialize)]
#[serde(rename_all = "lowercase", tag = "is")]
pub(super) enum News<'a> {
    /// The page answers with a VNC message. Its own timers can't do that, since they rest in hidden tabs.
    Heartbeat,
    Progress {
        text: &'a str,
    },
    /// VNC begins.
    Shown {
        session: &'a str,
    },
    /// `may_pass` says whether trying again can help.
    End {
        text: &'a str,
        may_pass: bool,
        needs_login: bool,
        /// A session that the page offers to end.
        stuck: Option<Stuck<'a>>,
    },
}

/// The fields of the form that ends a session.
#[derive(Serialize)]
pub(super) struct Stuck<'a> {
    pub(super) server: &'a str,
    pub(super) session: &'a str,
}

/// The browser has closed the connection, or is silent.
#[derive(Debug)]
pub(super) struct Gone;

impl<S: AsyncRead + AsyncWrite + Unpin> Browser<S> {
    pub(super) fn new(stream: S) -> Self {
        let mut heartbeat = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let socket = WebSocket::new(stream, Masks::Required);
        Self {
            socket,
            heartbeat,
            is_sending: false,
        }
    }

    /// Shows `text` until `work` is done.
    pub(super) async fn wait_for<T>(
        &mut self,
        text: &str,
        mut work: impl Future<Output = T> + Unpin,
    ) -> Result<T, Gone> {
        self.tell(News::Progress { text }).await?;
        loop {
            tokio::select! {
                done = &mut work => return Ok(done),
                _ = self.heartbeat.tick() => self.tell(News::Heartbeat).await?,
                // The page sends nothing before VNC begins.
                _ = self.socket.read_u8() => return Err(Gone),
            }
        }
    }

    /// Copies VNC in both directions until the screen ends.
    pub(super) async fn relay(&mut self, screen: &mut Screen) -> Result<(), Gone> {
        self.is_sending = true;
        let mut input = [0; INPUT_BYTES];
        let mut heard = Instant::now();
        loop {
            tokio::select! {
                output = screen.receive() => match output {
                    Some(bytes) => in_time(self.socket.send_binary(&bytes)).await?,
                    None => return Ok(()),
                },
                read = self.socket.read(&mut input) => {
                    let bytes = read.ok().and_then(|n_read| input.get(..n_read));
                    let bytes = bytes.filter(|bytes| !bytes.is_empty()).ok_or(Gone)?;
                    heard = Instant::now();
                    // If the screen has ended, `receive` says so. If it hangs, the page connects again.
                    if screen.send(bytes).await.is_err() && heard.elapsed() >= SILENCE_LIMIT {
                        return Ok(());
                    }
                }
                _ = self.heartbeat.tick() => {
                    if heard.elapsed() > SILENCE_LIMIT {
                        return Err(Gone);
                    }
                    self.tell(News::Heartbeat).await?;
                }
            }
        }
    }

    pub(super) async fn tell(&mut self, news: News<'_>) -> Result<(), Gone> {
        let text = serde_json::to_string(&news).or(Err(Gone))?;
        in_time(self.socket.send_text(&text)).await
    }

    /// Sends last news. Waits for a browser that sends input to close, or that input could reset the connection first.
    /// Others are not waited for, so that nobody holds a connection without a login.
    pub(super) async fn close(mut self, news: News<'_>) {
        let closing = async {
            self.tell(news).await.ok()?;
            if self.is_sending {
                let mut nowhere = tokio::io::sink();
                tokio::io::copy(&mut self.socket, &mut nowhere).await.ok()?;
            }
            self.socket.shutdown().await.ok()
        };
        let _too_late = timeout(CLOSE_LIMIT, closing).await;
    }
}

/// Fails if the browser does not read in time.
async fn in_time(sent: impl Future<Output = io::Result<()>>) -> Result<(), Gone> {
    let sent = timeout(SILENCE_LIMIT, sent).await;
    sent.or(Err(Gone))?.or(Err(Gone))
}

/// Browsers send little: keys, and positions of the pointer.
const INPUT_BYTES: usize = 4096;
/// The page closes the connection as soon as it has read the news.
const CLOSE_LIMIT: Duration = Duration::from_secs(3);
