//! Accepts requests on the socket, with limits on concurrency and time.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use logins::ended_logins::changed_passwords_file;
use logins::pam_stack::CODE_SEPARATOR_FILE;
use proto::v1::{self, ProofBasis, ProofRequest};
use proto::{Code, MAX_PAM_MESSAGE, PamAnswer, PamQuestion, PamRefusal, PamVerdict, Problem};
use runtime::socket::{receive, send};
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};
use zeroize::Zeroizing;

use crate::conversation::Conversations;
use crate::dialogue::{self, Dialogue, QUICK};
use crate::gateway::{Gateway, Right};
use crate::password_changes::PasswordChanges;
use crate::peer;
use crate::proofs::{LoginStart, Proofs, Refusal};
use crate::refusals::{Refusals, account_of};
use crate::sign_on::{self, SignOn};
use crate::socket::Socket;
use crate::ssh_connection::connection_at;
use crate::waiting_logins::{WaitingLogin, WaitingLogins};
use crate::xpra::{self, XpraSessions};
use proto::AccountCheck;
use proto::v1::{XpraAnswer, XpraQuestion};

/// Handles connections. Cheap to clone.
#[derive(Clone, Debug)]
struct Service {
    conversations: Arc<Conversations>,
    /// Empty until there is a valid certificate.
    proofs: Arc<OnceLock<Proofs>>,
    /// The directory of that certificate.
    identity: Arc<Path>,
    xpra: Arc<XpraSessions>,
    gateway: Arc<Gateway>,
    refusals: Arc<Refusals>,
    password_changes: PasswordChanges,
    sign_on: Arc<SignOn>,
    passwords: Arc<RequestQueue>,
    /// Checks of accounts, which open desktops repeat. They never delay a password.
    rechecks: Arc<RequestQueue>,
    waiting_logins: Arc<WaitingLogins>,
    running: TaskTracker,
    stop: CancellationToken,
}

/// How many PAM processes may run.
#[derive(Debug)]
pub struct Limits {
    /// Those that check passwords.
    pub at_once: usize,
    /// Those that wait for a person.
    pub waiting_logins: WaitingLogins,
}

/// The limits for one kind of request to PAM.
#[derive(Debug)]
struct RequestQueue {
    /// Permits for requests that wait or run.
    queued: Semaphore,
    /// Permits for those that run, each in its own process.
    active: Arc<Semaphore>,
}

impl RequestQueue {
    fn new(max_queued: usize, at_once: usize) -> Arc<Self> {
        Arc::new(Self {
            queued: Semaphore::new(max_queued),
            active: Arc::new(Semaphore::new(at_once)),
        })
    }
}

/// Accepts connections until `stop` is cancelled, and then waits for running requests, at most as long as PAM
/// may take. While `proofs` is empty, logins are not proven to agents.
pub async fn run(
    socket: Socket,
    conversations: Conversations,
    (identity, proofs): (&Path, Arc<OnceLock<Proofs>>),
    gateway: Gateway,
    Limits {
        at_once,
        waiting_logins,
    }: Limits,
    stop: CancellationToken,
) {
    let grace = conversations.deadline + GRACE_MARGIN;
    let service = Service {
        sign_on: Arc::new(SignOn::new(conversations.pam.clone())),
        conversations: Arc::new(conversations),
        proofs,
        identity: identity.into(),
        xpra: Arc::default(),
        gateway: Arc::new(gateway),
        refusals: Arc::new(Refusals::new()),
        password_changes: PasswordChanges::new(changed_passwords_file(&socket.path), socket.group),
        passwords: RequestQueue::new(MAX_QUEUED, at_once),
        rechecks: RequestQueue::new(MAX_QUEUED / 2, at_once.div_ceil(2)),
        waiting_logins: Arc::new(waiting_logins),
        running: TaskTracker::new(),
        stop: stop.clone(),
    };
    let watching = service.password_changes.clone().watch();
    let watching = stop.clone().run_until_cancelled_owned(watching);
    service.running.spawn(watching);
    let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Some((stream, peer)) = stop.run_until_cancelled(socket.listener.accept()).await {
        let uid = peer.uid();
        let gid = peer.gid();
        if uid != 0 && gid != socket.group {
            warn!(uid, gid, "a process without permission connected");
            continue;
        }
        let Ok(permit) = Arc::clone(&connections).try_acquire_owned() else {
            warn!(
                max = MAX_CONNECTIONS,
                "too many connections; a new one was closed"
            );
            continue;
        };
        let service = service.clone();
        let tracker = service.running.clone();
        tracker.spawn(async move {
            service.serve(stream, uid).await;
            drop(permit);
        });
    }
    drop(socket);
    service.running.close();
    if tokio::time::timeout(grace, service.running.wait())
        .await
        .is_err()
    {
        warn!("PAM requests did not end in time; they are aborted");
    }
}

impl Service {
    /// Answers the request of one connection. `caller` is the user ID at its other end.
    async fn serve(&self, mut stream: UnixStream, caller: u32) {
        let receiving = tokio::time::timeout(IDLE_TIMEOUT, receive(&mut stream, MAX_PAM_MESSAGE));
        let (message, passed_socket) = match self.stop.run_until_cancelled(receiving).await {
            Some(Ok(Ok(received))) => received,
            Some(Ok(Err(error))) => return debug!(error = %error, "the connection ended"),
            Some(Err(_)) | None => return,
        };
        let question = match PamQuestion::read(&message) {
            Ok(question) => question,
            Err(error) => return warn!(%error, "a request can't be decoded"),
        };
        let (answer, session) = match question.xpra {
            // A ticket is the proof of an earlier login.
            Some(question) if !question.ticket.is_empty() => {
                let (answer, session) = self.open_xpra(question, caller, &stream).await;
                let answer = PamAnswer {
                    xpra: Some(answer),
                    ..PamVerdict::Granted.into()
                };
                (Some(answer), session)
            }
            _ => {
                let answered = self.answer(question, message, passed_socket, &stream, caller);
                (answered.await, None)
            }
        };
        if let Some(answer) = answer {
            let answer = answer.to_bytes();
            let sent = send(&mut stream, &answer, session.as_ref().map(OwnedFd::as_fd));
            // Fails only if the broker has disconnected.
            let _ = tokio::time::timeout(IDLE_TIMEOUT, sent).await;
        }
    }

    /// Returns the answer to a question, which `message` contains; None if the client has disconnected.
    async fn answer(
        &self,
        question: PamQuestion,
        message: Zeroizing<Vec<u8>>,
        passed_socket: Option<OwnedFd>,
        client_stream: &UnixStream,
        caller: u32,
    ) -> Option<PamAnswer> {
        if let Some(request) = &question.proof
            && request.basis() != ProofBasis::Password
        {
            return Some(match request.basis() {
                // Boxed, so that other requests don't need its memory.
                ProofBasis::SignOn => {
                    Box::pin(self.answer_sign_on(&question, request, client_stream)).await
                }
                ProofBasis::SshConnection => describe_connection(passed_socket).await,
                _ => self.without_password(request, passed_socket).await,
            });
        }
        if question.account_check == AccountCheck::Unspecified {
            self.password_changes.wait_for_next_login().await;
        }
        let asked_at = Instant::now();
        let person = passed_socket.and_then(|file| dialogue::socket_of(file).ok());
        let from_pam = self
            .ask_pam(&question, message, person, client_stream)
            .await?;
        let verdict = from_pam.verdict;
        let is_open = matches!(verdict, PamVerdict::Granted | PamVerdict::PasswordExpired);
        if question.account_check == AccountCheck::SignOn
            && is_open
            && let Err(verdict) = sign_on::check_group(&question.user).await
        {
            return Some(verdict.into());
        }
        if question.account_check != AccountCheck::Unspecified {
            return Some(from_pam);
        }
        let proof = match (verdict, question.proof) {
            (PamVerdict::Granted | PamVerdict::Changed, Some(request)) => {
                let account = account_of(&question.user).await;
                let begun = match verdict {
                    PamVerdict::Changed => LoginStart::NextSecond,
                    _ => LoginStart::Ago(asked_at.elapsed()),
                };
                self.prove(|proofs| proofs.issue(&question.user, account, &request, begun))
            }
            _ => None,
        };
        let xpra = match (verdict, question.xpra) {
            (PamVerdict::Granted, Some(_)) => {
                let user = &question.user;
                Some(
                    match self.gateway.check(caller, user, Right::Connect).await {
                        Ok(()) => self.xpra.admit(user, &question.client).await,
                        Err(error) => xpra::refuse(user, &error),
                    },
                )
            }
            _ => None,
        };
        Some(PamAnswer {
            proof,
            xpra,
            ..from_pam
        })
    }

    /// Asks PAM as soon as it is this request's turn. Returns None if the client has disconnected.
    async fn ask_pam(
        &self,
        question: &PamQuestion,
        message: Zeroizing<Vec<u8>>,
        person: Option<UnixStream>,
        client_stream: &UnixStream,
    ) -> Option<PamAnswer> {
        let is_change = question.new_password.is_some();
        let has_password = question.account_check == AccountCheck::Unspecified;
        let client = runtime::log_name(&question.client);
        let queue = if has_password {
            &self.passwords
        } else {
            &self.rechecks
        };
        let Ok(_queued) = queue.queued.try_acquire() else {
            warn!(%client, "too many logins at the same time; one was refused");
            return Some(PamVerdict::Busy.into());
        };
        let waiting = Arc::clone(&queue.active).acquire_owned();
        let permit = tokio::select! {
            biased;
            () = self.stop.cancelled() => return Some(PamVerdict::Unavailable.into()),
            () = disconnected(client_stream) => {
                info!(%client, "request dropped: the broker has disconnected");
                return None;
            }
            permit = tokio::time::timeout(MAX_WAIT, waiting) => permit,
        };
        // The semaphore is never closed, so this is a timeout.
        let Ok(Ok(mut active)) = permit else {
            return Some(PamVerdict::Busy.into());
        };
        let conversations = Arc::clone(&self.conversations);
        let stop = self.stop.clone();
        let refusals = Arc::clone(&self.refusals);
        let waiting_logins = Arc::clone(&self.waiting_logins);
        let login = WaitingLogin::new(&question.user, &question.client);
        let name = question.user.clone();
        // In its own task, so that the permit is held until the process has ended, even if the
        // connection is closed.
        let task = self.running.spawn(async move {
            let began = Instant::now();
            let dialogue = person.map(|socket| Dialogue {
                socket,
                waiting_logins: &waiting_logins,
                login,
                place: &mut active,
                stop: &stop,
            });
            let mut answer = conversations.ask(&message, dialogue).await;
            if !has_password
                && answer == PamVerdict::Refused.into()
                && refusals.directory_knows(&name).await
            {
                // The directory may have come back only after the first answer.
                answer = conversations.ask(&message, None).await;
                if answer == PamVerdict::Refused.into() {
                    answer.refusal = PamRefusal::AccountStep;
                }
            }
            drop(active);
            if has_password {
                refusals.examine(&name, &mut answer).await;
            }
            let verdict = answer.verdict;
            if has_password && matches!(verdict, PamVerdict::Refused | PamVerdict::Unavailable) {
                let delay = tokio::time::sleep_until(began + refusal_delay(began.elapsed()));
                let _stopping = stop.run_until_cancelled(delay).await;
            }
            answer
        });
        let answer = task
            .await
            .unwrap_or_else(|_ended| PamVerdict::Unavailable.into());
        let verdict = answer.verdict;
        // Another name may be a password in the wrong field.
        let is_shown = answer.is_user || !has_password;
        let user = runtime::log_name(if is_shown { &question.user } else { "?" });
        if has_password {
            info!(%user, %client, change = is_change, ?verdict, "PAM request finished");
        } else if verdict != PamVerdict::Granted {
            info!(%user, %client, ?verdict, "an account was checked again");
        }
        Some(answer)
    }

    /// Connects to a session, or starts one, if the owner of the ticket may do that now.
    async fn open_xpra(
        &self,
        question: XpraQuestion,
        caller: u32,
        client_stream: &UnixStream,
    ) -> (XpraAnswer, Option<OwnedFd>) {
        let needed = match question.new_session {
            Some(_) => Right::Start,
            None => Right::Connect,
        };
        let check = async |user: &str, client: &str| {
            self.gateway.check(caller, user, needed).await?;
            match self
                .check_account(user.to_owned(), client, client_stream)
                .await
            {
                Some(answer) if answer.verdict == PamVerdict::Granted => Ok(()),
                _ => Err(io::Error::other("your account can't be used on this host")),
            }
        };
        self.xpra.open(question, check).await
    }

    /// Runs PAM's account step. Returns None if the client has disconnected, or has sent an overlong address.
    async fn check_account(
        &self,
        user: String,
        client: &str,
        client_stream: &UnixStream,
    ) -> Option<PamAnswer> {
        let question = PamQuestion {
            user,
            client: client.to_owned(),
            account_check: AccountCheck::Broker,
            ..PamQuestion::default()
        };
        let message = question.to_bytes().ok()?;
        self.ask_pam(&question, message, None, client_stream).await
    }

    /// Proves the login of the user whom the provider names. The user in the question does not count.
    async fn answer_sign_on(
        &self,
        question: &PamQuestion,
        request: &ProofRequest,
        client_stream: &UnixStream,
    ) -> PamAnswer {
        let Some(callback) = question.sign_on.as_deref().cloned() else {
            return self.sign_on.describe().await;
        };
        let asked_at = Instant::now();
        let account_step = |user| self.check_account(user, &question.client, client_stream);
        let found = self.sign_on.identify(callback, account_step).await;
        let user = runtime::log_name(&found.name);
        let client = runtime::log_name(&question.client);
        info!(%user, %client, result = ?found.result(), reason = found.reason, "sign-on finished");
        let mut answer = PamAnswer::from(PamVerdict::Refused);
        if found.is_accepted() {
            let begun = LoginStart::Ago(asked_at.elapsed());
            answer.verdict = PamVerdict::Granted;
            answer.proof = self.prove(|proofs| {
                proofs.issue(&found.name, Some(found.name.clone()), request, begun)
            });
        }
        answer.sign_on = Some(Box::new(found));
        answer
    }

    /// Answers a request that PAM does not decide.
    async fn without_password(
        &self,
        request: &ProofRequest,
        passed_socket: Option<OwnedFd>,
    ) -> PamAnswer {
        if request.basis() == ProofBasis::Unspecified {
            return self.answer_test().await;
        }
        let proof = match (request.basis(), passed_socket) {
            (ProofBasis::Peer, Some(socket)) => {
                let user = tokio::task::spawn_blocking(|| peer::user_at(socket))
                    .await
                    .unwrap_or_else(|panic| Err(io::Error::other(panic)));
                self.prove(|proofs| {
                    let user = user.map_err(Refusal::Peer)?;
                    proofs.issue(
                        &user,
                        Some(user.clone()),
                        request,
                        LoginStart::Ago(Duration::ZERO),
                    )
                })
            }
            // Refuses a request without an earlier proof, also one that lacks its socket.
            _ => self.prove(|proofs| proofs.renew(request)),
        };
        let verdict = match proof {
            Some(_) => PamVerdict::Granted,
            None => PamVerdict::Refused,
        };
        PamAnswer {
            proof,
            ..verdict.into()
        }
    }

    /// Tells whether logins can be proven, and what they are asked for. It never grants anything.
    async fn answer_test(&self) -> PamAnswer {
        let verdict = match self.proofs.get() {
            Some(_) => PamVerdict::Refused,
            None => PamVerdict::Unavailable,
        };
        let mut problems = self.refusals.problems().await;
        problems.extend(self.expiry());
        // The broker can't read root's files.
        problems.extend(pki::root_key_problems(&self.identity, Path::new("/")));
        let pam = &self.conversations.pam;
        problems.extend(pam.separator().err().map(|error| {
            Problem::new(
                Code::PamServiceIncomplete,
                format!("the code separator is ignored: {error:#}"),
            )
            .in_file(CODE_SEPARATOR_FILE)
            .with_remedy("write one character into this file, such as +")
        }));
        let policy = self.sign_on.policy();
        PamAnswer {
            problems,
            policy: Some(Box::new(policy)),
            ..verdict.into()
        }
    }

    /// Returns a problem if the certificate has expired. One that is neither in use nor renewed is like none.
    fn expiry(&self) -> Option<Problem> {
        let end = pki::certificate_end(&self.identity)?;
        let is_needed = self.proofs.get().is_some() || pki::has_joined(&self.identity);
        (is_needed && end < runtime::Clock::system().now()).then(|| {
            let text = format!(
                "the certificate of the authservice expired at {}",
                runtime::rfc3339(end)
            );
            let code = Code::CertificateExpired;
            Problem::new(code.clone(), text)
                .with_remedy(code.remedy())
                .in_file(&self.identity)
        })
    }

    /// Returns the proof, or None after logging why there is none.
    fn prove(
        &self,
        issue: impl FnOnce(&Proofs) -> Result<v1::LoginProof, Refusal>,
    ) -> Option<v1::LoginProof> {
        issue(self.proofs.get()?)
            .inspect_err(|error| {
                let error = runtime::chain_text(error);
                warn!(error, "no proof of a login could be issued");
            })
            .ok()
    }
}

async fn describe_connection(socket: Option<OwnedFd>) -> PamAnswer {
    let reading = tokio::task::spawn_blocking(move || {
        connection_at(&socket?)
            .inspect_err(|error| debug!(%error, "an SSH connection can't be examined"))
            .ok()
    });
    PamAnswer {
        ssh_connection: reading.await.ok().flatten().map(Box::new),
        ..PamVerdict::Refused.into()
    }
}

/// Returns how long after its start a request is refused if PAM has `taken` this time. PAM answers
/// faster or slower depending on whether the account exists, and clients must not see that.
fn refusal_delay(taken: Duration) -> Duration {
    // Only existing accounts have a hash to check.
    if taken < QUICK {
        return QUICK;
    }
    Duration::from_secs(taken.as_secs() + 1)
}

/// Waits until the client can't read an answer. One that closed only its writing side still can.
async fn disconnected(client_stream: &UnixStream) {
    while let Ok(ready) = client_stream.ready(Interest::WRITABLE).await
        && !ready.is_write_closed()
    {
        tokio::time::sleep(DISCONNECT_CHECK_INTERVAL).await;
    }
}

/// Maximum number of connections. The daemon opens one for each login.
const MAX_CONNECTIONS: usize = 2048;

/// Maximum number of requests with a password. The other connections are for rechecks and proofs, so
/// that users who have already logged in can continue during a flood of logins.
const MAX_QUEUED: usize = MAX_CONNECTIONS / 2;

/// Maximum time that a request waits for a permit. The broker does not wait longer either.
const MAX_WAIT: Duration = Duration::from_secs(20);

/// Timeout for reads and writes on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Extra time beyond the timeout of PAM when the service stops.
const GRACE_MARGIN: Duration = Duration::from_secs(1);

/// How often a waiting request checks whether its client is still connected.
const DISCONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::refusal_delay;

    #[test]
    fn refusals_leave_at_a_few_fixed_times() {
        for (taken_ms, expected_ms) in [
            (0, 3_500),
            (900, 3_500),
            (3_200, 3_500),
            (3_500, 4_000),
            (4_200, 5_000),
            (19_500, 20_000),
        ] {
            let delay = refusal_delay(Duration::from_millis(taken_ms));
            assert_eq!(delay, Duration::from_millis(expected_ms), "{taken_ms} ms");
        }
    }
}
