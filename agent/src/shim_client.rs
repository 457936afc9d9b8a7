//! Client of the setuid program, which does tasks as a user.
//!
//! Each task is one run of `x2gobroker-agent USER TASK [ARGS]`. The agent starts it without a
//! shell, with only `PATH` in the environment, and limits the output that it reads. For sessions,
//! success of the program does not prove that the session has changed, so callers watch the
//! session database. For keys, success means that the change is synced to disk.

mod child;
mod error;
mod job;
mod probes;
mod run;
mod unit;

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as Socket;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use proto::{DesktopListing, SessionId, Username};
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, oneshot};
use tokio_util::task::TaskTracker;

pub use error::ShimError;
pub use job::{Act, KeyEdit};
use job::{Job, Kind};
pub use run::LATE_EFFECT_TIMEOUT;
use run::Launcher;
use runtime::socket::receive;
pub use unit::run_task;

/// Runs the setuid program, with limits on concurrent runs. Cheap to clone.
///
/// Once started, the program runs to its end even if the caller drops the future. All tasks fail if
/// the program can't be started, refuses, fails or does not end in time.
#[derive(Clone, Debug)]
pub struct ShimClient {
    program: Arc<Path>,
    launcher: Launcher,
    // Permits for each purpose of a run, so that one does not delay the others.
    sessions: Arc<Semaphore>,
    additions: Arc<Semaphore>,
    removals: Arc<Semaphore>,
    stuck: Arc<Semaphore>,
    listings: Arc<Semaphore>,
    messages: Arc<Semaphore>,
    connections: Arc<Semaphore>,
    starts: Arc<Semaphore>,
    probes: Arc<Semaphore>,
    /// Permits for runs that take longer than [`RUN_TIMEOUT`](error::RUN_TIMEOUT), so that others can start.
    unfinished: Arc<Semaphore>,
    running_jobs: Arc<Mutex<Vec<Job>>>,
    runs: TaskTracker,
}

impl ShimClient {
    /// Creates a client that runs `program`.
    pub fn new(program: &Path) -> Self {
        let permits = |n_permits| Arc::new(Semaphore::new(n_permits));
        Self {
            program: program.into(),
            launcher: Launcher::Child,
            sessions: permits(MAX_RUNNING),
            additions: permits(MAX_ADDITIONS_RUNNING),
            removals: permits(MAX_REMOVALS_RUNNING),
            stuck: permits(MAX_STUCK_RUNNING),
            listings: permits(MAX_LISTINGS_RUNNING),
            messages: permits(MAX_MESSAGES_RUNNING),
            connections: permits(MAX_CONNECTIONS_RUNNING),
            starts: permits(MAX_STARTS_RUNNING),
            probes: permits(MAX_PROBES_RUNNING),
            unfinished: permits(MAX_UNFINISHED),
            running_jobs: Arc::default(),
            runs: TaskTracker::new(),
        }
    }

    /// Starts each run in a new systemd unit, through the socket of `x2gobroker-task.socket`.
    pub fn in_units(mut self, socket: &Path) -> Self {
        self.launcher = Launcher::Unit(socket.to_owned());
        self
    }

    /// Suspends or terminates a session of `user`.
    pub async fn change_session(
        &self,
        act: Act,
        user: &Username,
        session: &SessionId,
    ) -> Result<(), ShimError> {
        let operands = [user.as_str(), act.as_str(), session.as_str()];
        self.run(&self.sessions, Kind::Task, &operands)
            .await
            .map(drop)
    }

    /// Kills the processes of a session of `user` that hangs.
    pub async fn kill_session(
        &self,
        user: &Username,
        session: &SessionId,
    ) -> Result<(), ShimError> {
        let operands = [user.as_str(), "killsession", session.as_str()];
        self.run(&self.sessions, Kind::Task, &operands)
            .await
            .map(drop)
    }

    /// Adds a line to a user's key file.
    pub async fn add_key(&self, edit: KeyEdit) -> Result<(), ShimError> {
        self.edit_file(&self.additions, "addauthkey", &edit).await
    }

    /// Like [`Self::add_key`]. Before the first login, PAM may have to create the home.
    pub async fn add_key_or_create_home(&self, edit: KeyEdit) -> Result<(), ShimError> {
        match self.add_key(edit.clone()).await {
            Err(error) if error.is_about_key_file() && self.creates_home(&edit.user).await => {
                self.add_key(edit).await
            }
            added => added,
        }
    }

    /// Removes a line from a user's key file.
    pub async fn remove_key(&self, edit: KeyEdit) -> Result<(), ShimError> {
        self.edit_file(&self.removals, "delauthkey", &edit).await
    }

    /// Retries a failed removal. These runs have their own limits, since the user's home may hang
    /// again.
    pub async fn remove_stuck_key(&self, edit: KeyEdit) -> Result<(), ShimError> {
        self.edit_file(&self.stuck, "delauthkey", &edit).await
    }

    async fn edit_file(
        &self,
        permits: &Arc<Semaphore>,
        task: &str,
        edit: &KeyEdit,
    ) -> Result<(), ShimError> {
        let operands: [&str; 4] = [edit.user.as_str(), task, &edit.line, edit.file.as_str()];
        self.run(permits, Kind::Task, &operands).await.map(drop)
    }

    /// Returns the tasks that the program supports: a line `OK`, then one name in each line.
    pub async fn available_tasks(&self) -> Result<String, ShimError> {
        // The program ignores the user here.
        let operands = ["x2gobroker", "availabletasks"];
        let answer = self.run(&self.additions, Kind::Task, &operands).await?;
        Ok(String::from_utf8_lossy_owned(answer))
    }

    /// Checks that the program works, and can edit key files. It checks its own owner and mode.
    pub async fn check(&self) -> Result<(), ShimError> {
        let answer = self.available_tasks().await?;
        let lines: Vec<&str> = answer.lines().collect();
        for wanted in ["OK", "addauthkey", "delauthkey"] {
            if !lines.contains(&wanted) {
                return Err(ShimError::InvalidAnswer);
            }
        }
        Ok(())
    }

    /// Returns the desktops that `user` may watch. Allows one call at a time for each user.
    pub async fn desktops(&self, user: &Username) -> Result<DesktopListing, ShimError> {
        let operands = [user.as_str(), "listdesktops"];
        let answer = self.run(&self.listings, Kind::Task, &operands).await?;
        answer
            .strip_prefix(b"OK\n")
            .map(DesktopListing::read)
            .ok_or(ShimError::InvalidAnswer)
    }

    /// Has x2goserver record the suspension of a session, if x2goagent says that it is suspended.
    pub(crate) async fn record_suspension(
        &self,
        user: &Username,
        session: &SessionId,
    ) -> Result<(), ShimError> {
        let operands = [user.as_str(), "recordsuspension", session.as_str()];
        self.run(&self.listings, Kind::Task, &operands)
            .await
            .map(drop)
    }

    /// Returns the time since the last input at a display of `user`.
    pub(crate) async fn idle_time(
        &self,
        user: &Username,
        display: u32,
    ) -> Result<Duration, ShimError> {
        let operands = [user.as_str(), "idletime", &display.to_string()];
        let answer = self.run(&self.listings, Kind::Probe, &operands).await?;
        let parse = || {
            str::from_utf8(&answer)
                .ok()?
                .strip_prefix("OK\n")?
                .trim_end()
                .parse()
                .ok()
        };
        parse()
            .map(Duration::from_millis)
            .ok_or(ShimError::InvalidAnswer)
    }

    /// Returns whether a session of `user` has crashed. Its display is then freed.
    pub(crate) async fn check_crash(
        &self,
        user: &Username,
        session: &SessionId,
    ) -> Result<bool, ShimError> {
        let operands = [user.as_str(), "checkcrash", session.as_str()];
        let answer = self.run(&self.listings, Kind::Probe, &operands).await?;
        Ok(answer == b"OK\ncrashed\n")
    }

    /// Returns the locales in which the programs of a session show their messages, the preferred one first.
    pub(crate) async fn locales(
        &self,
        user: &Username,
        session: &SessionId,
    ) -> Result<Vec<String>, ShimError> {
        let operands = [user.as_str(), "listlocales", session.as_str()];
        let answer = self.run(&self.messages, Kind::Probe, &operands).await?;
        let answer = String::from_utf8_lossy(&answer);
        let names = answer.lines().skip(1).take(MAX_LOCALES);
        Ok(names
            .filter_map(|name| languages::tag_of(name.split(['.', '@']).next()?))
            .collect())
    }

    /// Shows a text in a running session of `user`, and returns once it is visible. The run for a window lasts while
    /// that is open, and confirms it on its standard input.
    pub async fn show_message(
        &self,
        user: &Username,
        session: &SessionId,
        text: &str,
    ) -> Result<(), ShimError> {
        let (mut ours, theirs) = UnixStream::pair().map_err(ShimError::Start)?;
        let theirs = theirs.into_std().map_err(ShimError::Start)?;
        let operands = [user.as_str(), "showmessage", session.as_str(), text];
        let job = Job::new(Kind::Message, &operands);
        tokio::select! {
            Ok(_confirmed) = ours.read_u8() => Ok(()),
            ended = self.run_job(&self.messages, job, Some(theirs.into())) => ended.map(drop),
        }
    }

    /// Closes what [`Self::show_message`] has shown, if it is still open.
    pub(crate) async fn close_message(
        &self,
        user: &Username,
        session: &SessionId,
        text: &str,
    ) -> Result<(), ShimError> {
        let operands = [user.as_str(), "closemessage", session.as_str(), text];
        self.run(&self.messages, Kind::Message, &operands)
            .await
            .map(drop)
    }

    /// Connects to the xpra session of `user` with this display.
    pub async fn connect_xpra(
        &self,
        user: &Username,
        display: u32,
    ) -> Result<UnixStream, ShimError> {
        let (ours, theirs) = Socket::pair().map_err(ShimError::Start)?;
        let display = display.to_string();
        let job = Job::new(Kind::Connection, &[user.as_str(), "connectxpra", &display]);
        self.run_job(&self.connections, job, Some(theirs.into()))
            .await?;
        // The program has sent the connection to the session through the socket.
        let passed = async {
            ours.set_nonblocking(true)?;
            let (_, session) = receive(&mut UnixStream::from_std(ours)?, 1).await?;
            let session = Socket::from(session.ok_or(io::ErrorKind::InvalidData)?);
            session.set_nonblocking(true)?;
            UnixStream::from_std(session)
        };
        // A program without this task succeeds, and closes the socket.
        passed
            .await
            .map_err(|_error: io::Error| ShimError::InvalidAnswer)
    }

    /// Starts an xpra session of `user` with these programs. It continues to run after this call.
    pub async fn start_xpra(
        &self,
        user: &Username,
        display: u32,
        commands: &[String],
    ) -> Result<(), ShimError> {
        let display = display.to_string();
        let mut operands = vec![user.as_str(), self.launcher.xpra_task(), display.as_str()];
        operands.extend(commands.iter().map(String::as_str));
        self.run(&self.starts, Kind::Start, &operands)
            .await
            .map(drop)
    }

    /// Runs the program, and returns what it has printed.
    async fn run(
        &self,
        permits: &Arc<Semaphore>,
        kind: Kind,
        operands: &[&str],
    ) -> Result<Vec<u8>, ShimError> {
        let job = Job::new(kind, operands);
        self.run_job(permits, job, None).await
    }

    /// Like [`Self::run`], with the standard input of the program.
    async fn run_job(
        &self,
        permits: &Arc<Semaphore>,
        job: Job,
        input: Option<OwnedFd>,
    ) -> Result<Vec<u8>, ShimError> {
        let job_permit = JobPermit::acquire(&self.running_jobs, job)?;
        let mut run_permit =
            tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(permits).acquire_owned())
                .await
                .map_err(|_elapsed| ShimError::Busy)?
                .map_err(|_closed| ShimError::Stopping)?;
        let (done, ended) = oneshot::channel();
        let launcher = self.launcher.for_job(&job_permit.job);
        let program = Arc::clone(&self.program);
        let unfinished = Arc::clone(&self.unfinished);
        self.runs.spawn(async move {
            let (result, timed_out) =
                run::to_end(&launcher, &program, &job_permit.job, input).await;
            let Some(run) = timed_out else {
                // Before the result is sent, since the caller may repeat the task at once.
                drop((run_permit, job_permit));
                let _given_up = done.send(result);
                return;
            };
            let _given_up = done.send(result);
            // The user may have stopped the process, so others get its permit, as long as not too many
            // runs go on. Windows with messages stay open, and keep theirs.
            if job_permit.job.kind != Kind::Message
                && let Ok(permit) = unfinished.try_acquire_owned()
            {
                run_permit = permit;
            }
            run.wait().await;
            // The run counts towards the limits until it ends, however long that takes.
            drop((run_permit, job_permit));
        });
        ended.await.unwrap_or(Err(ShimError::Stopping))
    }
}

/// Permit for a job. Prevents a second run of the same task, and limits the runs for each user. It
/// is held until the program has ended, so processes that a user has stopped count, too.
#[derive(Debug)]
struct JobPermit {
    job: Job,
    running_jobs: Arc<Mutex<Vec<Job>>>,
}

impl JobPermit {
    fn acquire(running_jobs: &Arc<Mutex<Vec<Job>>>, job: Job) -> Result<Self, ShimError> {
        let mut jobs = running_jobs.lock().unwrap_or_else(PoisonError::into_inner);
        if job.kind != Kind::Connection && jobs.contains(&job) {
            return Err(ShimError::AlreadyRunning);
        }
        let of_kind: Vec<&Job> = jobs.iter().filter(|other| other.kind == job.kind).collect();
        if of_kind.len() >= MAX_JOBS {
            return Err(ShimError::Busy);
        }
        let n_of_user = of_kind
            .iter()
            .filter(|other| other.user() == job.user())
            .count();
        let limit = match job.kind {
            Kind::Task | Kind::Start => MAX_OF_USER,
            Kind::Message => MAX_MESSAGES_OF_USER,
            Kind::Probe => MAX_PROBES_RUNNING,
            Kind::Connection => MAX_CONNECTIONS_OF_USER,
        };
        if n_of_user >= limit {
            return Err(ShimError::Unfinished);
        }
        jobs.push(job.clone());
        Ok(Self {
            job,
            running_jobs: Arc::clone(running_jobs),
        })
    }
}

impl Drop for JobPermit {
    fn drop(&mut self) {
        let mut jobs = self
            .running_jobs
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(idx) = jobs.iter().position(|job| *job == self.job) {
            jobs.swap_remove(idx);
        }
    }
}

/// The user can set any number.
const MAX_LOCALES: usize = 16;
/// Low, since each run starts a dozen short processes, and users need the CPU.
const MAX_RUNNING: usize = 4;
/// Additions to key files are short, except in a home that does not respond. The limit is high
/// enough that a few such homes don't delay other users.
const MAX_ADDITIONS_RUNNING: usize = 32;
/// Low, since no client waits for removals. Keys that expire together are removed in a second.
const MAX_REMOVALS_RUNNING: usize = 8;
/// Retries of failed removals: most fail at once or hang until the timeout.
const MAX_STUCK_RUNNING: usize = 4;
/// Runs for each user. A run becomes a process of the user, who can stop it. Two allow adding a key
/// while a session is being suspended.
const MAX_OF_USER: usize = 2;
/// One for each running session. Further ones get their turn at the next attempt.
const MAX_MESSAGES_OF_USER: usize = 8;
/// Running and waiting runs of a [`Kind`]. More than the maximum number of temporary keys.
const MAX_JOBS: usize = 2048;
/// Each listing is a Perl program that runs for some tenths of a second. Clients can do without
/// the result.
const MAX_LISTINGS_RUNNING: usize = 4;
/// All sessions of a large server, some of which show a window for a while. Each run is a small script.
const MAX_MESSAGES_RUNNING: usize = 128;
/// Connecting to a session takes milliseconds, or two seconds if it hangs.
const MAX_CONNECTIONS_RUNNING: usize = 32;
/// Each run waits for seconds until its xpra session listens. Enough for a class that begins.
const MAX_STARTS_RUNNING: usize = 32;
/// One for each folder that hangs, and some for users.
const MAX_PROBES_RUNNING: usize = 12;
/// Clients of one user that connect at the same moment.
const MAX_CONNECTIONS_OF_USER: usize = 4;
/// Runs that go on after their timeout without a permit of their kind. Enough for a hundred users whose
/// homes hang. With all permits, there are fewer runs than `MaxConnections=` of x2gobroker-task.socket.
const MAX_UNFINISHED: usize = 280;
/// Longest wait for a permit.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;
