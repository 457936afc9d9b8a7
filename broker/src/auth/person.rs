//! A person at a page, who can answer the prompts of PAM or sshd.

use proto::{MAX_PROMPTS, Prompt, Secret};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// The way to the person. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Person {
    prompts: mpsc::Sender<Asked>,
    /// Cancelled with the first prompt.
    involved: CancellationToken,
}

/// A prompt for the page.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) prompt: Prompt,
    pub(crate) answer: oneshot::Sender<Secret>,
}

impl Person {
    /// The person has left when the receiver is dropped.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Asked>) {
        let (prompts, receiver) = mpsc::channel(MAX_PROMPTS);
        let involved = CancellationToken::new();
        (Self { prompts, involved }, receiver)
    }

    /// Returns the answer; None if the prompt needs none, or the person has left.
    pub(crate) async fn tell(&self, prompt: Prompt) -> Option<Secret> {
        self.involved.cancel();
        let needs_answer = prompt.needs_answer();
        let (answer, answered) = oneshot::channel();
        self.prompts.send(Asked { prompt, answer }).await.ok()?;
        needs_answer.then_some(answered)?.await.ok()
    }

    /// Returns when the login has begun to wait for the person.
    pub(super) async fn is_involved(&self) {
        self.involved.cancelled().await;
    }

    pub(super) async fn has_left(&self) {
        self.prompts.closed().await;
    }
}
