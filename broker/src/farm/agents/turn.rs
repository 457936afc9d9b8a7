//! A place in the queue in which the logins of browsers wait on a server.

use std::time::Duration;

use proto::v1::{LoginProof, TakeTurnRequest};
use proto::{StepResult, Username};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use super::link::{AgentLink, AskError};

/// A ticket, which a task renews. Dropping it leaves the queue.
pub(crate) struct Turn {
    request: watch::Sender<TakeTurnRequest>,
    position: watch::Receiver<Option<Position>>,
}

/// What a login does on its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose<'a> {
    /// It starts a session with this profile.
    Start(&'a str),
    Resume,
    /// It continues a running session.
    Attach,
}

/// The part of a login that a turn is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Whole,
    /// The prompts of sshd. Nobody else has to wait for x2goserver meanwhile.
    Prompts,
    AfterPrompts,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// Counted from 1.
    Waiting(u32),
    Served,
    /// sshd would refuse the login, because of this step.
    Refused(StepResult),
    /// The agent does not answer, or its queue is full.
    Lost,
}

impl AgentLink {
    pub(crate) fn take_turn(
        &self,
        tasks: &TaskTracker,
        user: &Username,
        proof: Option<&LoginProof>,
        purpose: Purpose<'_>,
        part: Part,
    ) -> Turn {
        let (request, requests) = watch::channel(TakeTurnRequest {
            node: self.node.to_string(),
            user: user.to_string(),
            proof: proof.cloned(),
            ticket: fastrand::u64(..),
            needs_sshd: part != Part::AfterPrompts,
            asks_person: part == Part::Prompts,
            needs_x2goserver: part != Part::Prompts && purpose != Purpose::Attach,
            profile: match purpose {
                Purpose::Start(profile) => profile.to_owned(),
                Purpose::Resume | Purpose::Attach => String::new(),
            },
        });
        let (positions, position) = watch::channel(None);
        tasks.spawn(self.clone().renew(requests, positions));
        Turn { request, position }
    }

    /// Repeats the request until the turn is dropped, and then leaves the queue.
    async fn renew(
        self,
        mut requests: watch::Receiver<TakeTurnRequest>,
        positions: watch::Sender<Option<Position>>,
    ) {
        let mut last_answer = Instant::now();
        loop {
            let request = requests.borrow_and_update().clone();
            let position = match self.ask_position(request).await {
                Ok(position) => {
                    last_answer = Instant::now();
                    Some(position)
                }
                Err(_) if last_answer.elapsed() < SILENCE_TIMEOUT => None,
                Err(error) => {
                    let error = runtime::chain_text(&error);
                    tracing::warn!(node = %self.node, error, "a browser has lost its place in the queue");
                    Some(Position::Lost)
                }
            };
            let pause = match position {
                Some(Position::Waiting(place)) => (PAUSE_PER_PLACE * place).min(LONGEST_PAUSE),
                Some(Position::Served) | None => LONGEST_PAUSE,
                Some(Position::Refused(_) | Position::Lost) => {
                    return drop(positions.send_replace(position));
                }
            };
            if position.is_some() && position != *positions.borrow() {
                positions.send_replace(position);
            }
            if let Ok(Err(_dropped)) = timeout(pause, requests.changed()).await {
                break;
            }
        }
        let done = TakeTurnRequest {
            needs_sshd: false,
            needs_x2goserver: false,
            ..requests.borrow().clone()
        };
        let _or_expires = self.ask_position(done).await;
    }

    async fn ask_position(&self, request: TakeTurnRequest) -> Result<Position, AskError> {
        match self
            .answer(CALL_TIMEOUT, self.client().take_turn(request))
            .await
        {
            Ok(answer) => Ok(match (answer.refusal, answer.position) {
                (Some(step), _) => Position::Refused(StepResult::from_server(step)),
                (None, 0) => Position::Served,
                (None, place) => Position::Waiting(place),
            }),
            Err(error) => Err(error),
        }
    }
}

impl Turn {
    /// Waits for a position other than the last one. Nothing is lost if the call is cancelled.
    pub(crate) async fn next_position(&mut self) -> Position {
        let changed = self.position.changed().await;
        let position = changed
            .ok()
            .and_then(|()| self.position.borrow_and_update().clone());
        position.unwrap_or(Position::Lost)
    }

    /// Leaves sshd to the next login.
    pub(crate) fn note_login(&self) {
        self.request
            .send_modify(|request| request.needs_sshd = false);
    }
}

/// Those at the head of the queue ask most often, so that the server does not idle.
const PAUSE_PER_PLACE: Duration = Duration::from_millis(100);
/// Agents drop a ticket after ten times as long.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The agent of a server with a queue is busy.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// systemd restarts an agent within this time.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
