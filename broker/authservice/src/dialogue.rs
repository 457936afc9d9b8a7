//! Carries the prompts of a PAM process to a person, and the answers back.
//!
//! A login begins like any other. With its first question, or when it is slow, it moves to the [`WaitingLogins`], so that people
//! take no place from those who only send a password.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use proto::{MAX_PAM_MESSAGE, MAX_PROMPTS, PamAnswer, PamRefusal, PamVerdict, Prompt, PromptKind};
use runtime::frames::{frame, read_frame};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::WriteHalf;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::waiting_logins::{WaitingLogin, WaitingLogins};

/// The connection to a person, for one login.
pub(crate) struct Dialogue<'a> {
    pub(crate) socket: UnixStream,
    pub(crate) waiting_logins: &'a WaitingLogins,
    pub(crate) login: Arc<WaitingLogin>,
    /// The permit to run a process. One for waiting logins replaces it.
    pub(crate) place: &'a mut OwnedSemaphorePermit,
    pub(crate) stop: &'a CancellationToken,
}

/// The direction from PAM to the person.
struct PromptSender<'a> {
    socket: WriteHalf<'a>,
    waiting_logins: &'a WaitingLogins,
    login: &'a Arc<WaitingLogin>,
    place: &'a mut OwnedSemaphorePermit,
    stage: Stage,
    /// From the last prompt, for a login that ends without a verdict.
    is_user: bool,
}

enum Stage {
    /// With the messages so far. A quick verdict discards them, since they could tell whether the account exists.
    Quick(Vec<Prompt>),
    Slow,
    Asked,
}

/// Fails unless the file is a Unix socket.
pub(crate) fn socket_of(file: OwnedFd) -> io::Result<UnixStream> {
    let socket = std::os::unix::net::UnixStream::from(file);
    socket.local_addr()?;
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

/// Reads a prompt or the verdict. Anything that a PAM module prints makes the output invalid.
pub(crate) async fn read_step(output: &mut (impl AsyncRead + Unpin)) -> Result<PamAnswer> {
    let invalid = "the PAM process gave no valid verdict";
    let message = read_frame(output, MAX_PAM_MESSAGE).await.context(invalid)?;
    PamAnswer::read(&message).context(invalid)
}

impl Dialogue<'_> {
    /// Returns the verdict of the process with these pipes. `deadline` applies until the login waits, and while PAM is silent.
    pub(crate) async fn relay(
        mut self,
        mut input: impl AsyncWrite + Unpin,
        output: impl AsyncRead + Unpin,
        deadline: Duration,
    ) -> Result<PamAnswer> {
        let (mut from_person, socket) = self.socket.split();
        let mut sender = PromptSender {
            socket,
            waiting_logins: self.waiting_logins,
            login: &self.login,
            place: self.place,
            stage: Stage::Quick(Vec::new()),
            is_user: false,
        };
        let answers = async move {
            for _ in 0..MAX_PROMPTS {
                let answer = read_frame(&mut from_person, MAX_PAM_MESSAGE).await?;
                input.write_all(&frame(&answer)?).await?;
            }
            io::Result::Ok(())
        };
        // Without its input, PAM fails at a prompt. It still gets to count that, or to finish the change of a password.
        let person_has_left = async {
            let _any_end = answers.await;
            sleep(QUICK).await;
        };
        let stopped = async {
            self.stop.cancelled().await;
            sleep(QUICK).await;
        };
        let is_late = tokio::select! {
            verdict = sender.run(output, deadline) => return verdict,
            () = person_has_left => false,
            () = self.login.displaced.cancelled() => false,
            () = stopped => return Ok(PamVerdict::Unavailable.into()),
            () = sleep(self.waiting_logins.deadline.max(deadline)) => true,
        };
        match sender.stage {
            Stage::Asked => Ok(PamAnswer {
                is_user: sender.is_user,
                ..PamRefusal::Unanswered.into()
            }),
            // PAM may be in its pause after a wrong password.
            Stage::Quick(_) | Stage::Slow if !is_late => Ok(PamVerdict::Refused.into()),
            Stage::Quick(_) | Stage::Slow => bail!("PAM did not answer in time"),
        }
    }
}

impl PromptSender<'_> {
    async fn run(
        &mut self,
        mut output: impl AsyncRead + Unpin,
        deadline: Duration,
    ) -> Result<PamAnswer> {
        let began = Instant::now();
        for n_prompts in 0..MAX_PROMPTS {
            let mut reading = pin!(read_step(&mut output));
            let step = match timeout_at(began + QUICK.min(deadline), &mut reading).await {
                Ok(step) => step,
                Err(_slow) => {
                    let is_waiting = self.enter_lobby().await;
                    if is_waiting && n_prompts > 0 {
                        reading.await
                    } else {
                        timeout_at(began + deadline, reading)
                            .await
                            .context("PAM did not answer in time")?
                    }
                }
            }?;
            let Some(prompt) = step.prompt else {
                return Ok(step);
            };
            self.is_user = step.is_user;
            if prompt.needs_answer() {
                if !self.enter_lobby().await {
                    warn!("too many logins wait for a person, so one was refused; see --waiting");
                    let text = proto::text!(
                        "Too many people are logging in right now. Try again in a minute."
                    );
                    self.send(&Prompt::own(PromptKind::Error, &text)).await;
                    return Ok(PamVerdict::Unavailable.into());
                }
                self.stage = Stage::Asked;
            }
            match &mut self.stage {
                Stage::Quick(held) => held.push(prompt),
                Stage::Slow | Stage::Asked => self.send(&prompt).await,
            }
        }
        Ok(PamRefusal::Unanswered.into())
    }

    /// Returns false if too many logins wait.
    async fn enter_lobby(&mut self) -> bool {
        let Stage::Quick(held) = &mut self.stage else {
            return true;
        };
        let Some(place) = self.waiting_logins.enter(self.login).await else {
            return false;
        };
        *self.place = place;
        let held = std::mem::take(held);
        self.stage = Stage::Slow;
        for prompt in std::iter::once(Prompt::default()).chain(held) {
            self.send(&prompt).await;
        }
        true
    }

    async fn send(&mut self, prompt: &Prompt) {
        if let Ok(bytes) = frame(&prompt.to_bytes()) {
            let _or_has_left = self.socket.write_all(&bytes).await;
        }
    }
}

/// A refusal of a password takes no longer: pam_unix waits for one to three seconds.
pub(crate) const QUICK: Duration = Duration::from_millis(3500);

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proto::{PamAnswer, PamVerdict, Prompt, PromptKind};
    use runtime::frames::frame;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixStream;
    use tokio::sync::Semaphore;
    use tokio::time::{Instant, sleep};
    use tokio_util::sync::CancellationToken;

    use super::{Dialogue, WaitingLogin, WaitingLogins};

    const PAM_TIMEOUT: Duration = Duration::from_secs(20);
    const PERSON_TIMEOUT: Duration = Duration::from_secs(180);

    struct Outcome {
        verdict: Option<PamVerdict>,
        /// What the person has received.
        told: String,
        /// On the paused clock.
        seconds: u64,
    }

    fn verdict(from_person: &[u8], from_pam: &[u8]) -> Option<PamVerdict> {
        relay(from_person, from_pam, 1).verdict
    }

    /// Runs a dialogue with these bytes of a person, who sends them slowly, and of a PAM process, which then hangs.
    fn relay(from_person: &[u8], from_pam: &[u8], n_places: usize) -> Outcome {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let (socket, mut person) = UnixStream::pair().unwrap();
            person.writable().await.unwrap();
            socket.writable().await.unwrap();
            let (output, mut pam) = tokio::io::duplex(1 << 16);
            pam.write_all(from_pam).await.unwrap();
            let dialogue = Dialogue {
                socket,
                login: WaitingLogin::new("alice", ""),
                waiting_logins: &WaitingLogins::new(n_places, PERSON_TIMEOUT),
                place: &mut Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
                stop: &CancellationToken::new(),
            };
            let typing = async {
                for part in from_person.chunks(32) {
                    person.write_all(part).await.unwrap();
                    sleep(Duration::from_secs(7)).await;
                }
                sleep(10 * PERSON_TIMEOUT).await;
            };
            let began = Instant::now();
            let answer = tokio::select! {
                answer = dialogue.relay(tokio::io::sink(), output, PAM_TIMEOUT) => answer,
                () = typing => panic!("the dialogue does not end"),
            };
            let seconds = began.elapsed().as_secs();
            let mut told = Vec::new();
            let _or_reset = person.read_to_end(&mut told).await;
            Outcome {
                verdict: answer.ok().map(|answer| answer.verdict),
                told: String::from_utf8_lossy_owned(told),
                seconds,
            }
        })
    }

    fn step(kind: PromptKind, text: &str) -> Vec<u8> {
        let step = PamAnswer {
            prompt: Some(Prompt::new(kind, text)),
            ..PamVerdict::Granted.into()
        };
        frame(&step.to_bytes()).unwrap().to_vec()
    }

    #[test]
    fn messages_reach_only_a_person_who_waits() {
        let (locked, code) = (
            step(PromptKind::Info, "locked"),
            step(PromptKind::Hidden, "code"),
        );
        let quick = relay(b"", &[locked.clone(), granted()].concat(), 1);
        assert_eq!(
            (quick.verdict, &*quick.told),
            (Some(PamVerdict::Granted), "")
        );
        let Outcome { verdict, told, .. } = relay(b"", &locked, 1);
        assert!(verdict.is_none() && told.contains("locked"), "{told}");
        let asking = [locked, code].concat();
        for (n_places, expected, end) in [
            (1, "code", PamVerdict::Refused),
            (0, "Too many people", PamVerdict::Unavailable),
        ] {
            let Outcome { verdict, told, .. } = relay(b"", &asking, n_places);
            assert_eq!(verdict, Some(end));
            assert!(told.contains(expected), "{told}");
        }
    }

    fn granted() -> Vec<u8> {
        frame(&PamAnswer::from(PamVerdict::Granted).to_bytes())
            .unwrap()
            .to_vec()
    }

    #[test]
    fn output_must_begin_with_a_whole_verdict() {
        assert_eq!(verdict(b"", &granted()), Some(PamVerdict::Granted));
        let printed = [b"You have mail.\n", &granted()[..]].concat();
        for output in [&printed[..], &granted()[..3], b""] {
            assert_eq!(verdict(b"", output), None, "{output:?}");
        }
    }

    /// Frames of any content, a forged verdict, and loose bytes.
    fn any_stream() -> impl Strategy<Value = Vec<u8>> {
        let framed = vec(any::<u8>(), 0..40).prop_map(|bytes| frame(&bytes).unwrap().to_vec());
        let part = prop_oneof![framed, Just(granted()), vec(any::<u8>(), 0..5)];
        vec(part, 0..100).prop_map(|parts| parts.concat())
    }

    proptest! {
        #[test]
        fn no_bytes_of_a_person_decide_or_delay_the_verdict(bytes in any_stream()) {
            let silent = relay(&bytes, b"", 1);
            prop_assert_ne!(silent.verdict, Some(PamVerdict::Granted));
            prop_assert!(silent.seconds <= PAM_TIMEOUT.as_secs(), "{} s", silent.seconds);

            let prompt = step(PromptKind::Hidden, "code");
            let asked = relay(&bytes, &prompt, 1);
            prop_assert_eq!(asked.verdict, Some(PamVerdict::Refused));
            prop_assert!(asked.seconds <= PERSON_TIMEOUT.as_secs(), "{} s", asked.seconds);

            let decided = relay(&bytes, &[prompt, granted()].concat(), 1);
            prop_assert_eq!((decided.verdict, decided.seconds), (Some(PamVerdict::Granted), 0));
        }

        #[test]
        fn any_output_of_a_process_ends_the_dialogue(bytes in any_stream()) {
            verdict(b"", &bytes);
        }
    }
}
