//! The WebSocket of a page. Text messages tell the page what happens. Binary messages carry the page's forms, one in
//! each line, and later the stream of the screen.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use proto::screen::{HEARTBEAT, SILENCE_TIMEOUT};
use proto::{Prompt, PromptKind, Secret, Text};
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, timeout};
use zeroize::Zeroizing;

use super::language::Language;
use super::prompts::translated;
use crate::auth::Asked;
use crate::frontend::form::field;
use crate::net::websocket::{Masks, WebSocket};

/// A connected browser.
pub(in crate::web) struct BrowserSocket<S> {
    socket: WebSocket<S>,
    language: Language,
    heartbeat: Interval,
    stage: Stage,
    /// The part of a form that has arrived.
    line: Zeroizing<Vec<u8>>,
}

/// What the page has sent, apart from the form of a login.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Nothing,
    /// With the topic of the last question.
    Answered(Topic),
    Vnc,
}

/// What a question is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::web) enum Topic {
    Code,
    NewPassword,
    Other,
}

impl Topic {
    fn of(prompt: &Prompt) -> Self {
        match prompt.kind() {
            PromptKind::NewPassword => Self::NewPassword,
            _ if prompt.is_only_for_code() => Self::Code,
            _ => Self::Other,
        }
    }
}

/// A text message, as the scripts of the pages read it.
#[derive(Serialize)]
#[serde(rename_all = "lowercase", tag = "is")]
pub(in crate::web) enum ServerMessage<'a> {
    /// The page answers with a VNC message. Its own timers can't do that, since they rest in hidden tabs.
    Heartbeat,
    Progress {
        text: &'a str,
    },
    /// What PAM says, or the sshd of `server`. For a question, the page sends a form with the field `answer`.
    Prompt {
        kind: &'static str,
        text: &'a str,
        server: Option<&'a str>,
    },
    /// The login has succeeded. The page posts this AUTHID to any broker, which uses it up, and sets the cookie.
    Ticket {
        authid: &'a str,
        /// What the user reads before that.
        #[serde(skip_serializing_if = "Option::is_none")]
        text: Option<&'a str>,
    },
    Refused {
        text: &'a str,
    },
    /// The stream of the screen begins.
    Shown {
        server: &'a str,
        session: &'a str,
        has_frames: bool,
    },
    /// The session will be suspended or ended. An empty text withdraws the warning.
    Warning {
        text: &'a str,
    },
    /// The first message for a desktop. A login may be valid only for one address.
    Address {
        address: IpAddr,
    },
    /// `may_pass` says whether trying again can help.
    End {
        text: &'a str,
        may_pass: bool,
        next: NextAction,
        needs_login: bool,
        /// The session has ended, and the login with it.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        has_logged_out: bool,
        /// A session that the page offers to end.
        stuck: Option<StuckSession<'a>>,
        /// Sessions that the page offers to open.
        #[serde(skip_serializing_if = "<[_]>::is_empty")]
        others: &'a [OtherSession],
    },
}

/// What the page offers after an end.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::web) enum NextAction {
    Retry,
    Login,
    /// The desktop is suspended, or in another client.
    Open,
    /// The session has ended.
    Start,
}

/// The fields of the form that ends a session.
#[derive(Serialize)]
pub(in crate::web) struct StuckSession<'a> {
    pub(in crate::web) server: &'a str,
    pub(in crate::web) session: &'a str,
}

/// A session of the user beside the one that the page has shown.
#[derive(Debug, Serialize)]
pub struct OtherSession {
    pub(in crate::web) name: String,
    pub(in crate::web) session: String,
    /// The profile through which a browser opens it; None if it needs another client.
    pub(in crate::web) profile: Option<String>,
}

/// The browser has closed the connection, or is silent.
#[derive(Debug)]
pub(in crate::web) struct Disconnected;

impl<S: AsyncRead + AsyncWrite + Unpin> BrowserSocket<S> {
    pub(in crate::web) fn new(stream: S, language: Language) -> Self {
        let mut heartbeat = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let socket = WebSocket::new(stream, Masks::Required);
        Self {
            socket,
            language,
            heartbeat,
            stage: Stage::Nothing,
            line: Zeroizing::default(),
        }
    }

    pub(in crate::web) fn language(&self) -> &Language {
        &self.language
    }

    pub(in crate::web) async fn show_progress(&mut self, text: &Text) -> Result<(), Disconnected> {
        let text = &self.language.render(text);
        self.send(ServerMessage::Progress { text }).await
    }

    /// Shows `text` until `work` is done.
    pub(in crate::web) async fn wait_for<T>(
        &mut self,
        text: &Text,
        mut work: impl Future<Output = T> + Unpin,
    ) -> Result<T, Disconnected> {
        self.show_progress(text).await?;
        loop {
            tokio::select! {
                done = &mut work => return Ok(done),
                _ = self.heartbeat.tick() => self.send(ServerMessage::Heartbeat).await?,
                // The page sends nothing before VNC begins.
                _ = self.socket.read_u8() => return Err(Disconnected),
            }
        }
    }

    /// Shows prompts, and passes the answers back, until `work` is done.
    pub(in crate::web) async fn relay_prompts<T>(
        &mut self,
        server: Option<&str>,
        mut prompts: mpsc::Receiver<Asked>,
        mut work: impl Future<Output = T> + Unpin,
    ) -> Result<T, Disconnected> {
        let mut question = None;
        loop {
            tokio::select! {
                biased;
                Some(Asked { prompt, answer }) = prompts.recv() => {
                    let text = &translated(&prompt, &self.language);
                    let kind = name_of(prompt.kind());
                    self.send(ServerMessage::Prompt { kind, text, server }).await?;
                    question = prompt.needs_answer().then(|| (Topic::of(&prompt), answer));
                }
                done = &mut work => return Ok(done),
                _ = self.heartbeat.tick() => self.send(ServerMessage::Heartbeat).await?,
                form = read_form(&mut self.socket, &mut self.line) => {
                    let answer = Secret::new(field(&form?, "answer"));
                    self.stage = Stage::Answered(question.as_ref().map_or(Topic::Other, |(topic, _)| *topic));
                    let (_, asker) = question.take().ok_or(Disconnected)?;
                    let _or_too_late = asker.send(answer);
                }
            }
        }
    }

    pub(in crate::web) fn has_answered(&self) -> bool {
        self.last_answer().is_some()
    }

    pub(in crate::web) fn last_answer(&self) -> Option<Topic> {
        match self.stage {
            Stage::Answered(topic) => Some(topic),
            Stage::Nothing | Stage::Vnc => None,
        }
    }

    pub(in crate::web) async fn read_form(&mut self) -> Result<Zeroizing<Vec<u8>>, Disconnected> {
        read_form(&mut self.socket, &mut self.line).await
    }

    /// Returns the socket and the timer of its heartbeats, for the stream of a screen.
    pub(in crate::web) fn stream(&mut self) -> (&mut WebSocket<S>, &mut Interval) {
        self.stage = Stage::Vnc;
        (&mut self.socket, &mut self.heartbeat)
    }

    pub(in crate::web) async fn send_binary(&mut self, bytes: &[u8]) -> Result<(), Disconnected> {
        in_time(self.socket.send_binary(bytes)).await
    }

    pub(in crate::web) async fn send(
        &mut self,
        message: ServerMessage<'_>,
    ) -> Result<(), Disconnected> {
        let text = serde_json::to_string(&message).or(Err(Disconnected))?;
        in_time(self.socket.send_text(&text)).await
    }

    /// Sends the last message. Waits for a browser that sends input to close, or that input could reset the connection first.
    /// Others are not waited for, so that nobody holds a connection without a login.
    pub(in crate::web) async fn close(mut self, message: ServerMessage<'_>) {
        let closing = async {
            self.send(message).await.ok()?;
            if self.stage == Stage::Vnc {
                let mut nowhere = tokio::io::sink();
                tokio::io::copy(&mut self.socket, &mut nowhere).await.ok()?;
            }
            self.socket.shutdown().await.ok()
        };
        let _too_late = timeout(CLOSE_TIMEOUT, closing).await;
    }
}

/// Completes a line. Nothing is lost if the call is cancelled.
async fn read_form(
    socket: &mut (impl AsyncRead + Unpin),
    line: &mut Zeroizing<Vec<u8>>,
) -> Result<Zeroizing<Vec<u8>>, Disconnected> {
    while line.len() < MAX_FORM_BYTES {
        let byte = socket.read_u8().await.or(Err(Disconnected))?;
        if byte == b'\n' {
            return Ok(std::mem::take(line));
        }
        // Growing would leave a copy of secrets in memory.
        if line.is_empty() {
            line.reserve(MAX_FORM_BYTES);
        }
        line.push(byte);
    }
    Err(Disconnected)
}

fn name_of(kind: PromptKind) -> &'static str {
    match kind {
        PromptKind::Unspecified => "wait",
        PromptKind::Info => "info",
        PromptKind::Error => "error",
        PromptKind::Visible => "visible",
        PromptKind::Hidden => "hidden",
        PromptKind::Password => "password",
        PromptKind::NewPassword => "new-password",
    }
}

/// Fails if the browser does not read in time.
async fn in_time(sent: impl Future<Output = io::Result<()>>) -> Result<(), Disconnected> {
    let sent = timeout(SILENCE_TIMEOUT, sent).await;
    sent.or(Err(Disconnected))?.or(Err(Disconnected))
}

/// The longest password of PAM, with each byte escaped, and a preset AUTHID.
const MAX_FORM_BYTES: usize = 4096;
/// The page closes the connection as soon as it has read the message.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::{NextAction, PromptKind, ServerMessage, StuckSession, name_of};

    #[test]
    fn samples_for_the_page() {
        let (text, server, session) = ("Text", "s1", "ann-50-1_stDMATE_dp24");
        let mut messages = vec![
            ServerMessage::Heartbeat,
            ServerMessage::Progress { text },
            ServerMessage::Ticket {
                authid: "AUTHID",
                text: None,
            },
            ServerMessage::Ticket {
                authid: "AUTHID",
                text: Some(text),
            },
            ServerMessage::Refused { text },
            ServerMessage::Warning { text },
            ServerMessage::Address {
                address: [192, 0, 2, 1].into(),
            },
            ServerMessage::Shown {
                server,
                session,
                has_frames: true,
            },
        ];
        let kinds = (0..).map_while(|number| PromptKind::try_from(number).ok());
        messages.extend(kinds.map(|kind| ServerMessage::Prompt {
            kind: name_of(kind),
            text,
            server: (kind == PromptKind::Password).then_some(server),
        }));
        let actions = [
            NextAction::Retry,
            NextAction::Login,
            NextAction::Open,
            NextAction::Start,
        ];
        let others = [Some("writer"), None].map(|profile| super::OtherSession {
            name: "Writer".to_owned(),
            session: session.to_owned(),
            profile: profile.map(str::to_owned),
        });
        messages.extend(actions.map(|next| ServerMessage::End {
            text,
            may_pass: false,
            next,
            needs_login: next == NextAction::Login,
            has_logged_out: next == NextAction::Login,
            stuck: (next == NextAction::Retry).then_some(StuckSession { server, session }),
            others: if next == NextAction::Retry {
                &others
            } else {
                &[]
            },
        }));
        crate::web::samples::expect("ServerMessage", messages);
    }
}
