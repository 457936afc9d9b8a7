//! Client of the authservice, which runs PAM.
//!
//! Each request opens its own connection, so logins work again as soon as the authservice is
//! restarted.

use std::future::pending;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::{
    AccountCheck, BrokerUser, Code, Dialogue, MAX_PAM_MESSAGE, MessageError, PamAnswer, PamPolicy,
    PamQuestion, PamVerdict, Problem, Prompt, Secret, v1,
};
use runtime::frames::{frame, read_frame};
use runtime::socket::{receive, send};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use zeroize::Zeroizing;

use super::person::Person;

/// Client of the authservice at a Unix socket.
#[derive(Clone, Debug)]
pub struct Pam {
    socket: PathBuf,
    deadline: Duration,
}

/// Why the authservice returned no verdict.
#[derive(Debug, thiserror::Error)]
pub enum PamError {
    #[error("the authservice can't be reached at {socket}; is x2gobroker-authservice running?")]
    Unreachable { socket: PathBuf, source: io::Error },
    /// The connection was closed before the answer: the service was stopped, or this process
    /// has no permission to ask.
    #[error("the authservice closed the connection without an answer")]
    Ended(#[source] io::Error),
    #[error("the authservice did not answer within {0:?}")]
    TimedOut(Duration),
    /// A message is malformed: the versions do not fit.
    #[error("the authservice and this broker use different message formats")]
    Message(#[from] MessageError),
    /// The authservice has no certificate.
    #[error("the authservice issues no proofs of logins; see its log")]
    NoProof,
    #[error("the authservice has not answered this request; see its log")]
    Unanswered,
}

impl Pam {
    pub fn new(socket: &Path) -> Self {
        Self {
            socket: socket.to_owned(),
            deadline: DEADLINE,
        }
    }

    /// Sets how long to wait for an answer.
    pub fn within(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Asks whether this user may log in with this password, and for a proof of the login.
    pub async fn ask(
        &self,
        user: &BrokerUser,
        password: &Secret,
        client: &str,
        proof: Option<v1::ProofRequest>,
    ) -> Result<PamAnswer, PamError> {
        let question = PamQuestion {
            proof,
            ..question_about(user, password, client)
        };
        self.send(question, None).await
    }

    /// Like [`Self::ask`], with a person who answers the further prompts that `dialogue` allows.
    pub(super) async fn converse(
        &self,
        user: &BrokerUser,
        password: &Secret,
        client: &str,
        proof: Option<v1::ProofRequest>,
        (person, dialogue): (&Person, Dialogue),
    ) -> Result<PamAnswer, PamError> {
        let question = PamQuestion {
            proof,
            dialogue,
            ..question_about(user, password, client)
        };
        let (ours, theirs) = UnixStream::pair().map_err(PamError::Ended)?;
        let relay = async {
            tokio::select! {
                _any_end = relay(ours, person) => {}
                () = person.has_left() => {}
            }
            // The socket is closed now, so the verdict comes soon.
            pending().await
        };
        tokio::select! {
            biased;
            never = relay => never,
            answer = self.send(question, Some(theirs.as_fd())) => answer,
        }
    }

    /// Asks whether the account of a user who has logged in earlier may still be used.
    pub async fn check_account(
        &self,
        user: &BrokerUser,
        client: Option<IpAddr>,
        account_check: AccountCheck,
    ) -> Result<PamAnswer, PamError> {
        let client = client.map_or_else(String::new, |it| it.to_canonical().to_string());
        let question = PamQuestion {
            account_check,
            ..question_about(user, &Secret::default(), &client)
        };
        self.send(question, None).await
    }

    /// Like [`Self::ask`], but for the user's xpra sessions on this host instead of a proof.
    pub(crate) async fn ask_for_xpra(
        &self,
        user: &BrokerUser,
        password: &Secret,
        client: &str,
    ) -> Result<PamAnswer, PamError> {
        let question = PamQuestion {
            xpra: Some(v1::XpraQuestion::default()),
            ..question_about(user, password, client)
        };
        self.send(question, None).await
    }

    /// Connects to an xpra session, or starts one, with the ticket in the answer to a login.
    pub async fn open_xpra(
        &self,
        question: v1::XpraQuestion,
    ) -> Result<(v1::XpraAnswer, Option<OwnedFd>), PamError> {
        let question = PamQuestion {
            xpra: Some(question),
            ..PamQuestion::default()
        };
        let message = question.to_bytes()?;
        let opened = tokio::time::timeout(XPRA_DEADLINE, self.exchange(&message, None));
        let (answer, session) = opened
            .await
            .unwrap_or(Err(PamError::TimedOut(XPRA_DEADLINE)))?;
        Ok((answer.xpra.ok_or(PamError::Unanswered)?, session))
    }

    /// Asks for a proof that needs no password. `peer` is the socket of a local user, whom the
    /// authservice identifies by itself.
    pub async fn prove(
        &self,
        request: v1::ProofRequest,
        peer: Option<BorrowedFd<'_>>,
    ) -> Result<v1::LoginProof, PamError> {
        let question = PamQuestion {
            proof: Some(request),
            ..PamQuestion::default()
        };
        let answer = tokio::time::timeout(PROOF_DEADLINE, self.send(question, peer))
            .await
            .unwrap_or(Err(PamError::TimedOut(PROOF_DEADLINE)))?;
        answer.proof.ok_or(PamError::NoProof)
    }

    /// Asks when and from where the user at the other end of a local socket has logged in.
    pub(crate) async fn ssh_connection(
        &self,
        peer: BorrowedFd<'_>,
    ) -> Result<v1::SshConnection, PamError> {
        let request = v1::ProofRequest {
            basis: v1::ProofBasis::SshConnection.into(),
            ..v1::ProofRequest::default()
        };
        let question = PamQuestion {
            proof: Some(request),
            ..PamQuestion::default()
        };
        let answer = self.send(question, Some(peer)).await?;
        Ok(*answer.ssh_connection.unwrap_or_default())
    }

    /// Asks where a single sign-on begins, and what keeps it from working.
    pub async fn describe_sign_on(&self) -> Result<PamAnswer, PamError> {
        let request = v1::ProofRequest {
            basis: v1::ProofBasis::SignOn.into(),
            ..v1::ProofRequest::default()
        };
        let question = PamQuestion {
            proof: Some(request),
            ..PamQuestion::default()
        };
        let answer = self.send(question, None).await?;
        answer
            .sign_on
            .is_some()
            .then_some(answer)
            .ok_or(PamError::Unanswered)
    }

    /// Asks whom the provider has signed on, and for a proof of this login.
    pub(super) async fn sign_on(
        &self,
        callback: v1::SignOnCallback,
        client: IpAddr,
        proof: v1::ProofRequest,
    ) -> Result<PamAnswer, PamError> {
        let question = PamQuestion {
            sign_on: Some(Box::new(callback)),
            client: client.to_canonical().to_string(),
            proof: Some(proof),
            ..PamQuestion::default()
        };
        self.send(question, None).await
    }

    /// Tests whether the authservice answers, and can prove logins.
    pub async fn test(&self) -> Result<(), PamError> {
        // The request names no basis for a proof, so the authservice never grants it. A refusal counts as success:
        // an authservice that can't issue proofs answers `Unavailable` instead.
        match self.ask_for_nothing().await?.verdict {
            PamVerdict::Unavailable => Err(PamError::NoProof),
            _ => Ok(()),
        }
    }

    /// Returns what the authservice has found to keep users from logging in.
    pub(crate) async fn problems(&self) -> Result<Vec<Problem>, PamError> {
        Ok(self.ask_for_nothing().await?.problems)
    }

    /// Returns whether the authservice can prove logins and has its directory, and what it asks users for. None if it
    /// does not answer.
    pub(crate) async fn probe(&self) -> Option<(bool, PamPolicy)> {
        let answer = self.ask_for_nothing().await.ok()?;
        let has_directory = answer
            .problems
            .iter()
            .all(|problem| problem.code != Code::DirectoryDown);
        let checks_logins = answer.verdict != PamVerdict::Unavailable && has_directory;
        Some((checks_logins, *answer.policy.unwrap_or_default()))
    }

    /// Returns what users are asked for; None if the authservice does not answer.
    pub async fn policy(&self) -> Option<PamPolicy> {
        Some(*self.ask_for_nothing().await.ok()?.policy?)
    }

    async fn ask_for_nothing(&self) -> Result<PamAnswer, PamError> {
        let question = PamQuestion {
            proof: Some(v1::ProofRequest::default()),
            ..PamQuestion::default()
        };
        let message = question.to_bytes()?;
        let (answer, _) = tokio::time::timeout(TEST_DEADLINE, self.exchange(&message, None))
            .await
            .unwrap_or(Err(PamError::TimedOut(TEST_DEADLINE)))?;
        Ok(answer)
    }

    /// Asks PAM to change the password of this user from `old` to `new`. PAM may have changed the
    /// password even if there is no answer.
    pub async fn change(
        &self,
        user: &BrokerUser,
        old: &Secret,
        new: &Secret,
        client: &str,
        proof: Option<v1::ProofRequest>,
    ) -> Result<PamAnswer, PamError> {
        let question = PamQuestion {
            proof,
            new_password: Some(bytes(new)),
            ..question_about(user, old, client)
        };
        self.send(question, None).await
    }

    async fn send(
        &self,
        question: PamQuestion,
        peer: Option<BorrowedFd<'_>>,
    ) -> Result<PamAnswer, PamError> {
        let message = match question.to_bytes() {
            Ok(message) => message,
            // PAM accepts no password of this length.
            Err(MessageError::TooLong { .. }) => return Ok(PamVerdict::Refused.into()),
            Err(error) => return Err(error.into()),
        };
        tokio::select! {
            biased;
            answered = self.exchange(&message, peer) => Ok(answered?.0),
            waited = self.lose_patience() => Err(PamError::TimedOut(waited)),
        }
    }

    /// Waits until the deadline, or until the authservice hangs. Returns the time that has passed.
    async fn lose_patience(&self) -> Duration {
        let mut waited = Duration::ZERO;
        loop {
            let pause = TEST_PAUSE.min(self.deadline - waited);
            tokio::time::sleep(pause).await;
            waited += pause;
            // Boxed, because few requests need it.
            if waited >= self.deadline || Box::pin(self.ask_for_nothing()).await.is_err() {
                return waited;
            }
        }
    }

    /// Sends a message to the authservice, and returns the answer. If the authservice has opened an xpra session,
    /// also returns the descriptor of the session's socket.
    async fn exchange(
        &self,
        message: &[u8],
        peer: Option<BorrowedFd<'_>>,
    ) -> Result<(PamAnswer, Option<OwnedFd>), PamError> {
        let mut stream =
            UnixStream::connect(&self.socket)
                .await
                .map_err(|source| PamError::Unreachable {
                    socket: self.socket.clone(),
                    source,
                })?;
        send(&mut stream, message, peer)
            .await
            .map_err(PamError::Ended)?;
        let (answer, session) = receive(&mut stream, MAX_PAM_MESSAGE)
            .await
            .map_err(PamError::Ended)?;
        Ok((PamAnswer::read(&answer)?, session))
    }
}

/// Passes the prompts of the authservice to a person, and the answers back.
async fn relay(mut socket: UnixStream, person: &Person) -> io::Result<()> {
    loop {
        let prompt = Prompt::read(&read_frame(&mut socket, MAX_PAM_MESSAGE).await?)?;
        if let Some(answer) = person.tell(prompt).await {
            socket
                .write_all(&frame(answer.expose().as_bytes())?)
                .await?;
        }
    }
}

fn question_about(user: &BrokerUser, password: &Secret, client: &str) -> PamQuestion {
    PamQuestion {
        user: user.to_string(),
        password: bytes(password),
        client: client.to_owned(),
        ..PamQuestion::default()
    }
}

fn bytes(secret: &Secret) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(secret.expose().as_bytes().to_vec())
}

/// The authservice has its own deadline for PAM, which operators raise for a second factor: up to 300 s, after 20 s in
/// its queue.
const DEADLINE: Duration = Duration::from_secs(330);

/// A login waits longer than this only while the authservice answers tests.
const TEST_PAUSE: Duration = Duration::from_secs(22);

/// In a test, the authservice waits for the name service for up to a second.
const TEST_DEADLINE: Duration = Duration::from_secs(3);

/// Proofs without a password take less than a millisecond.
const PROOF_DEADLINE: Duration = Duration::from_secs(2);

/// A new session takes seconds, but on a busy host more than a minute.
const XPRA_DEADLINE: Duration = Duration::from_secs(90);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{BrokerUser, PamAnswer, PamVerdict, Secret};
    use tokio::net::UnixListener;

    use super::{MAX_PAM_MESSAGE, Pam, PamError, receive, send};

    fn alice() -> (BrokerUser, Secret) {
        (
            BrokerUser::parse("alice").unwrap(),
            Secret::new("pw".to_owned()),
        )
    }

    #[tokio::test]
    async fn unreachable_authservice_fails_at_once_and_works_after_its_start() {
        let here = tempfile::tempdir().unwrap();
        let socket = here.path().join("socket");
        let pam = Pam::new(&socket);
        let (user, password) = alice();
        let away = pam.ask(&user, &password, "", None).await;
        assert!(
            matches!(away, Err(PamError::Unreachable { .. })),
            "{away:?}"
        );
        let listener = UnixListener::bind(&socket).unwrap();
        let answer = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            receive(&mut stream, MAX_PAM_MESSAGE).await.unwrap();
            let granted = PamAnswer::from(PamVerdict::Granted).to_bytes();
            send(&mut stream, &granted, None).await.unwrap();
        };
        let (back, ()) = tokio::join!(pam.ask(&user, &password, "", None), answer);
        assert_eq!(back.unwrap().verdict, PamVerdict::Granted);
    }

    #[tokio::test]
    async fn silent_or_closing_authservice_grants_nothing() {
        let here = tempfile::tempdir().unwrap();
        let socket = here.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let pam = Pam::new(&socket).within(Duration::from_millis(50));
        let (user, password) = alice();
        let silent = pam.ask(&user, &password, "", None).await;
        assert!(matches!(silent, Err(PamError::TimedOut(_))), "{silent:?}");
        drop(listener.accept().await.unwrap());
        let leave = async { drop(listener.accept().await.unwrap()) };
        let (left, ()) = tokio::join!(pam.ask(&user, &password, "", None), leave);
        assert!(matches!(left, Err(PamError::Ended(_))), "{left:?}");
    }

    #[tokio::test]
    async fn overlong_password_is_refused_without_a_request() {
        let here = tempfile::tempdir().unwrap();
        let pam = Pam::new(&here.path().join("missing"));
        let (user, _) = alice();
        let long = Secret::new("x".repeat(1 << 20));
        let refused = pam.ask(&user, &long, "", None).await;
        assert_eq!(refused.unwrap().verdict, PamVerdict::Refused);
    }

    #[tokio::test(start_paused = true)]
    async fn login_waits_for_a_second_factor_while_the_authservice_answers() {
        let here = tempfile::tempdir().unwrap();
        let socket = here.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let answer = async |stream: &mut _, verdict| {
            let message = PamAnswer::from(verdict).to_bytes();
            receive(stream, MAX_PAM_MESSAGE).await.unwrap();
            send(stream, &message, None).await.unwrap();
        };
        let authservice = async {
            let (mut login, _) = listener.accept().await.unwrap();
            for _ in 0..3 {
                let (mut test, _) = listener.accept().await.unwrap();
                answer(&mut test, PamVerdict::Refused).await;
            }
            answer(&mut login, PamVerdict::Granted).await;
            std::future::pending::<()>().await;
        };
        let pam = Pam::new(&socket);
        let (user, password) = alice();
        let begun = tokio::time::Instant::now();
        tokio::select! {
            asked = pam.ask(&user, &password, "", None) => {
                assert_eq!(asked.unwrap().verdict, PamVerdict::Granted);
            }
            () = authservice => {}
        }
        assert!(begun.elapsed() > Duration::from_secs(60));
    }
}
