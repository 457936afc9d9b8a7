//! Authenticates a connection to sshd, see RFC 4252 and RFC 4256.

use std::sync::Arc;
use std::time::Duration;

use proto::{MAX_PROMPTS, Prompt, PromptKind, Secret, text};
use russh::MethodKind;
use russh::client::{AuthResult, Handle, Handler, KeyboardInteractiveAuthResponse as Step};
use russh::keys::{PrivateKey, PrivateKeyWithHashAlg};
use tokio::time::timeout;

use super::error::ScreenError;
use crate::auth::Person;

pub(super) struct AuthMethods<'a, H: Handler> {
    pub(super) connection: &'a mut Handle<H>,
    pub(super) account: &'a str,
    /// Taken when it is tried.
    pub(super) key: Option<PrivateKey>,
}

/// Asks a person on behalf of a server, which must not be able to do that without end.
struct Prompter<'a> {
    person: &'a Person,
    n_prompts: usize,
    n_answers: usize,
}

impl<H: Handler> AuthMethods<'_, H> {
    pub(super) async fn with_key(&mut self) -> Result<(), ScreenError> {
        match self.try_key().await? {
            AuthResult::Success => Ok(()),
            AuthResult::Failure {
                partial_success: true,
                ..
            } => Err(ScreenError::NeedsMore),
            AuthResult::Failure { .. } => Err(ScreenError::Refused),
        }
    }

    pub(super) async fn with_person(&mut self, person: &Person) -> Result<(), ScreenError> {
        let mut prompter = Prompter {
            person,
            n_prompts: 0,
            n_answers: 0,
        };
        match timeout(PERSON_TIMEOUT, self.try_all(&mut prompter)).await {
            Ok(Err(ScreenError::Connection(_))) if prompter.n_prompts > 0 => {
                // After MaxAuthTries, sshd sends a disconnect message. After LoginGraceTime, it only closes the socket.
                match timeout(CLOSE_TIMEOUT, &mut *self.connection).await {
                    Ok(Ok(())) if prompter.n_answers > 0 => Err(ScreenError::WrongAnswers),
                    _ => Err(ScreenError::Unanswered),
                }
            }
            Ok(result) => result,
            Err(_elapsed) => Err(ScreenError::Unanswered),
        }
    }

    /// Tries the methods that sshd offers, in the order of OpenSSH's client.
    async fn try_all(&mut self, prompter: &mut Prompter<'_>) -> Result<(), ScreenError> {
        let mut result = self.connection.authenticate_none(self.account).await?;
        let has_key = self.key.is_some();
        let mut answers_before = 0;
        let mut n_wrong = 0;
        // Without PAM, sshd may offer this method, but asks nothing.
        let mut is_interactive = true;
        for _ in 0..MAX_METHODS {
            let AuthResult::Failure {
                remaining_methods: offered,
                partial_success,
            } = result
            else {
                return Ok(());
            };
            if !partial_success && prompter.n_answers > answers_before {
                n_wrong += 1;
                if n_wrong == MAX_WRONG || offered.is_empty() {
                    return Err(ScreenError::WrongAnswers);
                }
                prompter
                    .tell(Prompt::own(
                        PromptKind::Error,
                        &text!("That was not accepted. Try again."),
                    ))
                    .await?;
            }
            answers_before = prompter.n_answers;
            result = if self.key.is_some() && offered.contains(&MethodKind::PublicKey) {
                self.try_key().await?
            } else if is_interactive && offered.contains(&MethodKind::KeyboardInteractive) {
                let result = self.try_prompts(prompter).await?;
                is_interactive = prompter.n_answers > answers_before;
                result
            } else if offered.contains(&MethodKind::Password) {
                let password = prompter
                    .ask(Prompt::own(PromptKind::Password, &text!("Password:")))
                    .await?;
                self.connection
                    .authenticate_password(self.account, password.expose())
                    .await?
            } else if !has_key && offered.contains(&MethodKind::PublicKey) {
                return Err(ScreenError::NeedsKey);
            } else {
                break;
            };
        }
        Err(ScreenError::Refused)
    }

    async fn try_key(&mut self) -> Result<AuthResult, ScreenError> {
        let key = Arc::new(self.key.take().ok_or(ScreenError::Refused)?);
        let key = PrivateKeyWithHashAlg::new(key, None);
        let result = self
            .connection
            .authenticate_publickey(self.account, key)
            .await;
        // sshd closes the connection if PAM refuses the account.
        result.or(Err(ScreenError::Refused))
    }

    async fn try_prompts(
        &mut self,
        prompter: &mut Prompter<'_>,
    ) -> Result<AuthResult, ScreenError> {
        let connection = &mut *self.connection;
        let mut step = connection
            .authenticate_keyboard_interactive_start(self.account, None)
            .await?;
        loop {
            let (text, prompts) = match step {
                Step::Success => return Ok(AuthResult::Success),
                Step::Failure {
                    remaining_methods,
                    partial_success,
                } => {
                    return Ok(AuthResult::Failure {
                        remaining_methods,
                        partial_success,
                    });
                }
                Step::InfoRequest {
                    name,
                    instructions,
                    prompts,
                } => (format!("{name}\n{instructions}"), prompts),
            };
            prompter.tell(Prompt::new(PromptKind::Info, &text)).await?;
            let mut answers = Vec::new();
            for prompt in prompts {
                let answer = prompter
                    .ask(Prompt::question(&prompt.prompt, prompt.echo))
                    .await?;
                answers.push(answer.expose().to_owned());
            }
            step = connection
                .authenticate_keyboard_interactive_respond(answers)
                .await?;
        }
    }
}

impl Prompter<'_> {
    async fn tell(&mut self, prompt: Prompt) -> Result<Option<Secret>, ScreenError> {
        self.n_prompts += 1;
        if self.n_prompts > MAX_PROMPTS {
            return Err(ScreenError::WrongAnswers);
        }
        Ok(timeout(ANSWER_TIMEOUT, self.person.tell(prompt))
            .await
            .ok()
            .flatten())
    }

    async fn ask(&mut self, prompt: Prompt) -> Result<Secret, ScreenError> {
        let answer = self.tell(prompt).await?.ok_or(ScreenError::Unanswered)?;
        self.n_answers += 1;
        Ok(answer)
    }
}

/// Others wait for this place in the queue meanwhile.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Enough for a menu, and a push that takes a minute.
const PERSON_TIMEOUT: Duration = Duration::from_secs(180);
/// For the result of a connection that has already failed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// As in OpenSSH's client.
const MAX_WRONG: usize = 3;
/// A key, a password and a code, with their repetitions.
const MAX_METHODS: usize = 8;
