//! xpra sessions on this host, for gateways without a farm.
//!
//! The answer to a login contains a ticket. For a while, the gateway reaches the sessions of this user with it, and
//! no others. The program `x2gobroker-agent` opens and starts them with the rights of the user. It refuses
//! root and system accounts.

use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as Socket;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::v1::{XpraAnswer, XpraQuestion};
use runtime::program;
use runtime::socket::receive;
use tokio::net::UnixStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tracing::warn;

/// The users who have logged in through a gateway.
#[derive(Debug, Default)]
pub(crate) struct XpraSessions {
    logins: Mutex<HashMap<Vec<u8>, Login>>,
}

/// A user, and the end of the time for which the ticket is valid.
#[derive(Clone, Debug)]
struct Login {
    user: String,
    /// The address of the client.
    client: String,
    end: Instant,
    /// Permits to open sessions. Users can stop the processes that do so, which must not delay others.
    opening: Arc<Semaphore>,
}

impl XpraSessions {
    /// Returns the sessions of a user who has just logged in, and a ticket for them.
    pub(crate) async fn admit(&self, user: &str, client: &str) -> XpraAnswer {
        let found = displays(user).await;
        match found.and_then(|displays| Ok((displays, self.issue(user, client)?))) {
            Ok((displays, ticket)) => XpraAnswer {
                ticket,
                displays,
                ..XpraAnswer::default()
            },
            Err(error) => refuse(user, &error),
        }
    }

    /// Connects to a session, or starts one, for the owner of a ticket, if `check` accepts this user and the address
    /// of the client.
    pub(crate) async fn open(
        &self,
        question: XpraQuestion,
        check: impl AsyncFnOnce(&str, &str) -> io::Result<()>,
    ) -> (XpraAnswer, Option<OwnedFd>) {
        let Some(Login {
            user,
            client,
            opening,
            ..
        }) = self.login_of(&question.ticket)
        else {
            let late = io::Error::other("the login was too long ago");
            return (refuse("", &late), None);
        };
        let Ok(Ok(_permit)) = timeout(RUN_TIMEOUT, opening.acquire()).await else {
            let busy = io::Error::other("other sessions of yours are being opened; try again");
            return (refuse(&user, &busy), None);
        };
        if let Err(error) = check(&user, &client).await {
            return (refuse(&user, &error), None);
        }
        let opened = match question.new_session {
            None => connect(&user, question.display)
                .await
                .map(|session| (Vec::new(), Some(session))),
            Some(new) => start(&user, question.display, &new.operands())
                .await
                .map(|display| (vec![display], None)),
        };
        match opened {
            Ok((displays, session)) => {
                let answer = XpraAnswer {
                    displays,
                    ..XpraAnswer::default()
                };
                (answer, session)
            }
            Err(error) => (refuse(&user, &error), None),
        }
    }

    /// Returns the ticket of a user. Each user has only one, so that nobody can use up all.
    fn issue(&self, user: &str, client: &str) -> io::Result<Vec<u8>> {
        let now = Instant::now();
        let end = now + TICKET_LIFE;
        let mut logins = self.logins();
        logins.retain(|_, login| now < login.end);
        if let Some((ticket, login)) = logins.iter_mut().find(|(_, login)| login.user == user) {
            login.end = end;
            client.clone_into(&mut login.client);
            return Ok(ticket.clone());
        }
        if logins.len() >= MAX_TICKETS {
            return Err(io::Error::other("too many logins at the same time"));
        }
        let ticket = runtime::random_bytes::<32>()
            .map_err(io::Error::other)?
            .to_vec();
        let login = Login {
            user: user.to_owned(),
            client: client.to_owned(),
            end,
            opening: Arc::new(Semaphore::new(MAX_OPENING)),
        };
        logins.insert(ticket.clone(), login);
        Ok(ticket)
    }

    fn login_of(&self, ticket: &[u8]) -> Option<Login> {
        let logins = self.logins();
        let login = logins.get(ticket)?;
        (Instant::now() < login.end).then(|| login.clone())
    }

    fn logins(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Login>> {
        self.logins.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Logs why there is no session, and returns the answer that says so.
pub(crate) fn refuse(user: &str, error: &io::Error) -> XpraAnswer {
    let user = runtime::log_name(user);
    let error = error.to_string();
    // xpra can print more.
    let first_line = error.lines().next().unwrap_or_default();
    warn!(%user, error = first_line, "no xpra session was opened");
    XpraAnswer {
        refusal: first_line.to_owned(),
        ..XpraAnswer::default()
    }
}

/// Returns the displays of the user's sessions.
async fn displays(user: &str) -> io::Result<Vec<u32>> {
    let lines = run(user, &["listxpra"], Stdio::null()).await?;
    // The first line is OK.
    Ok(lines.lines().filter_map(|line| line.parse().ok()).collect())
}

async fn connect(user: &str, display: u32) -> io::Result<OwnedFd> {
    let (ours, theirs) = Socket::pair()?;
    let display = display.to_string();
    run(
        user,
        &["connectxpra", &display],
        OwnedFd::from(theirs).into(),
    )
    .await?;
    ours.set_nonblocking(true)?;
    // The program has sent the connection to the session through the socket.
    let (_, session) = receive(&mut UnixStream::from_std(ours)?, 1).await?;
    session.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Starts a session, and returns its display once it accepts connections.
async fn start(user: &str, wanted: u32, commands: &[String]) -> io::Result<u32> {
    if displays(user).await?.len() >= MAX_SESSIONS {
        let text = format!("you have {MAX_SESSIONS} or more xpra sessions");
        return Err(io::Error::other(text));
    }
    let display = logins::free_display(wanted)?;
    let number = display.to_string();
    let mut arguments = vec![user, "startxpralogin", &number];
    arguments.extend(commands.iter().map(String::as_str));
    program::run(PROGRAM, &arguments, Stdio::null(), START_TIMEOUT).await?;
    Ok(display)
}

/// Runs a task as the user, and returns its output.
async fn run(user: &str, task: &[&str], input: Stdio) -> io::Result<String> {
    static PERMITS: Semaphore = Semaphore::const_new(MAX_RUNNING);
    let _permit = timeout(RUN_TIMEOUT, PERMITS.acquire()).await?;
    program::run(PROGRAM, &[&[user], task].concat(), input, RUN_TIMEOUT).await
}

/// Also in the package of the broker, so that this works without the agent of an X2Go server.
const PROGRAM: &str = "/usr/lib/x2gobroker/x2gobroker-agent";
/// Enough to start a session, and to type its password.
const TICKET_LIFE: Duration = Duration::from_secs(120);
/// Users who log in within [`TICKET_LIFE`].
const MAX_TICKETS: usize = 4096;
/// Sessions that one user opens or starts at the same time.
const MAX_OPENING: usize = 4;
/// Processes that run as users at the same time.
const MAX_RUNNING: usize = 32;
/// Connecting to a session takes milliseconds, or two seconds if it hangs.
const RUN_TIMEOUT: Duration = Duration::from_secs(10);
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// As on X2Go servers: each has an X server.
const MAX_SESSIONS: usize = 8;

#[cfg(test)]
mod tests {
    use super::{TICKET_LIFE, XpraSessions};

    #[tokio::test(start_paused = true)]
    async fn ticket_names_its_user_for_a_while() {
        let sessions = XpraSessions::default();
        let user_of = |ticket: &[u8]| sessions.login_of(ticket).map(|login| login.user);
        let [alice, bob] = ["alice", "bob"].map(|user| sessions.issue(user, "").unwrap());
        assert_eq!(user_of(&alice).as_deref(), Some("alice"));
        assert_eq!(user_of(&bob).as_deref(), Some("bob"));
        assert_eq!(user_of(&alice[1..]), None);
        tokio::time::advance(TICKET_LIFE / 2).await;
        assert_eq!(sessions.issue("alice", "").unwrap(), alice);
        tokio::time::advance(TICKET_LIFE / 2).await;
        assert_eq!(user_of(&bob), None);
        assert_eq!(user_of(&alice).as_deref(), Some("alice"));
        tokio::time::advance(TICKET_LIFE / 2).await;
        assert_eq!(user_of(&alice), None);
        sessions.issue("carol", "").unwrap();
        assert_eq!(sessions.logins().len(), 1);
    }
}
