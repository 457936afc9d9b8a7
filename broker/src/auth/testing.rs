//! Test helpers: members of a farm, with certificates of a CA in a temporary directory.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pki::{FarmName, Identity, IdentityPublisher, IssueRequest, NodeName, Role};
use proto::{AccountCheck, MAX_PAM_MESSAGE, PamAnswer, PamQuestion, PamVerdict};
use runtime::socket::receive;
use runtime::{Clock, ManualClock, UnixTime};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::Authenticator;
use crate::telemetry::audit::Audit;

/// A CA and its members. They share a clock that only the test advances.
pub(crate) struct Farm {
    pub(crate) clock: Clock,
    pub(crate) hand: ManualClock,
    name: String,
    dir: TempDir,
}

/// 2026-11-22T07:30:00Z
pub(crate) const START: u64 = 1_795_332_600;

impl Farm {
    pub(crate) fn new(name: &str) -> Self {
        let start = UnixTime::since_unix_epoch(Duration::from_secs(START));
        let (clock, hand) = Clock::manual(start);
        Self::with_clock(name, clock, hand)
    }

    /// A farm whose certificates are valid at the current system time.
    pub(crate) fn of_today(name: &str) -> Self {
        let clock = Clock::system();
        let hand = ManualClock::new(clock.now());
        Self::with_clock(name, clock, hand)
    }

    fn with_clock(name: &str, clock: Clock, hand: ManualClock) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let farm = FarmName::parse(name).unwrap();
        pki::init_ca(&dir.path().join("ca"), &farm, &clock).unwrap();
        Self {
            clock,
            hand,
            name: name.to_owned(),
            dir,
        }
    }

    /// The directory with the files of a new member.
    pub(crate) fn files(&self, role: Role, node: &str) -> PathBuf {
        let request = IssueRequest::new(role, NodeName::parse(node).unwrap());
        let out: PathBuf = self.dir.path().join(format!("{role}-{node}"));
        pki::issue(&self.dir.path().join("ca"), &request, &out, &self.clock).unwrap();
        out
    }

    pub(crate) fn member(&self, role: Role, node: &str) -> Identity {
        pki::load_identity(&self.files(role, node), &self.clock).unwrap()
    }

    /// The socket of the authservice.
    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.path().join(format!("{}.socket", self.name))
    }

    pub(crate) fn replica(&self, node: &str) -> Authenticator {
        let (_publisher, identity) = IdentityPublisher::new(self.member(Role::Broker, node));
        let socket = self.socket();
        Authenticator::new(identity, self.clock.clone(), &socket, Audit::off())
    }
}

/// Starts an authservice, and returns the password of all users, which they can change.
pub(crate) fn serve_passwords(
    listener: UnixListener,
    password: &str,
) -> (Arc<Mutex<Vec<u8>>>, JoinSet<()>) {
    let password = Arc::new(Mutex::new(password.as_bytes().to_vec()));
    let current = Arc::clone(&password);
    let service = serve_verdicts(listener, move |question| {
        verdict(question, &mut current.lock().unwrap())
    });
    (password, service)
}

/// Accepts new passwords of at least four characters. The password of the user `expired` has expired.
/// There are no users with an `@` in their name.
fn verdict(question: &PamQuestion, password: &mut Vec<u8>) -> PamVerdict {
    match &question.new_password {
        _ if question.account_check != AccountCheck::Unspecified => PamVerdict::Granted,
        _ if *question.password != *password || question.user.contains('@') => PamVerdict::Refused,
        Some(new) if new.len() > 3 => {
            password.clone_from(new);
            PamVerdict::Changed
        }
        Some(_) => PamVerdict::NewPasswordRefused,
        None if question.user == "expired" => PamVerdict::PasswordExpired,
        None => PamVerdict::Granted,
    }
}

/// Starts an authservice that gives these verdicts.
pub(crate) fn serve_verdicts<A: Into<PamAnswer>>(
    listener: UnixListener,
    verdict: impl Fn(&PamQuestion) -> A + Send + 'static,
) -> JoinSet<()> {
    let mut service = JoinSet::new();
    service.spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let (message, _) = receive(&mut stream, MAX_PAM_MESSAGE).await.unwrap();
            let question = PamQuestion::read(&message).unwrap();
            let answer: PamAnswer = verdict(&question).into();
            stream.write_all(&answer.to_bytes()).await.unwrap();
        }
    });
    service
}
