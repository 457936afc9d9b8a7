//! Setup of the X2Go servers of a lab, and access to their sessions.

use std::fs;

use anyhow::Context as _;

use super::{HostName, Lab};
use crate::wait::{Progress, TIMEOUT, wait_for, wait_until};

/// A session in an X2Go server's session database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedSession {
    /// The X2Go server of the session.
    pub server: HostName,
    /// The session ID.
    pub id: String,
    /// The state: `R` running, `S` suspended, `T` to be terminated, `F` finished.
    pub state: String,
    /// Whether the session has started, which means that it has a PID and a cookie.
    pub started: bool,
}

impl Lab {
    /// Returns the sessions of `user` in the session database of one server. Suitable for polling,
    /// because it does not change any state, unlike [`Self::x2golistsessions`].
    pub fn sessions(&self, server: HostName, user: &str) -> anyhow::Result<Vec<ListedSession>> {
        if self.has_shared_database() {
            return self.shared_sessions(server, user);
        }
        // Run inside the host: with a path below /proc/PID/root, SQLite would open the database of
        // this machine.
        let query = SESSIONS_OF_USER.replace("USER", &user.replace('\'', "''"));
        let sqlite = [
            "sqlite3",
            "-readonly",
            "-cmd",
            BUSY_TIMEOUT,
            SESSION_DATABASE,
            &query,
        ];
        let rows = self.exec(server, "root", &sqlite)?;
        Ok(rows
            .lines()
            .filter_map(|row| parse_row(server, row))
            .collect())
    }

    /// Returns the output of x2golistsessions(8) for `user` on one server.
    ///
    /// x2golistsessions checks whether the agent process of each session runs, and corrects the
    /// state in the database. It can mark a session that is just starting as suspended.
    pub fn x2golistsessions(
        &self,
        server: HostName,
        user: &str,
    ) -> anyhow::Result<Vec<ListedSession>> {
        let listing = self.exec(server, user, &["x2golistsessions"])?;
        Ok(listing
            .lines()
            .filter_map(|line| parse_line(server, line))
            .collect())
    }

    /// Waits until x2goagent has finished to connect its client. It shows windows before that. If it loses the client
    /// meanwhile, it can hang for two minutes, and then end the session.
    pub fn wait_until_connected(&self, session: &ListedSession) {
        // The session can have a /tmp of its own.
        let ask = r#"cat /tmp/.x2go-*/"C-$0"/state ||
            for pid in $(pgrep -x x2goagent); do cat /proc/$pid/root/tmp/.x2go-*/"C-$0"/state && break; done"#;
        wait_until(|| {
            let state = self.exec(session.server, "root", &["sh", "-c", ask, &session.id]);
            let is_running = state.as_ref().is_ok_and(|it| it.trim() == "RUNNING");
            Progress::when(is_running, || format!("{state:?}"))
        });
    }

    /// Starts or restarts x2gocleansessions on a server.
    pub fn start_session_cleaner(&self, server: HostName) -> anyhow::Result<()> {
        self.stop_session_cleaner(server)?;
        self.exec(server, "root", &["x2gocleansessions"])?;
        self.exec(server, "root", &["sh", "-ec", PAUSE_IDLE_CLEANER])
            .map(drop)
    }

    /// Makes sshd on a server read its settings, and waits until it listens again.
    pub fn reload_sshd(&self, server: HostName) -> anyhow::Result<()> {
        let pid_file = self.outside_path(server, "/run/sshd.pid")?;
        let wait_for_pid = || {
            wait_for(TIMEOUT, || {
                let text = fs::read_to_string(&pid_file).unwrap_or_default();
                Progress::retry(text.trim().parse::<u32>().context("sshd does not listen"))
            })
        };
        let pid = wait_for_pid()?.to_string();
        fs::remove_file(&pid_file)?;
        self.exec(server, "root", &["kill", "-HUP", &pid])?;
        wait_for_pid()?;
        Ok(())
    }

    /// Ends x2gocleansessions on a server, if it runs.
    pub fn stop_session_cleaner(&self, server: HostName) -> anyhow::Result<()> {
        let stop = "while pkill -KILL -x x2gocleansessio; do sleep 0.05; done";
        self.exec(server, "root", &["sh", "-ec", stop]).map(drop)
    }
}

/// Creates the session database, unless the servers share one, and starts x2gocleansessions and
/// sshd.
pub(crate) fn set_up(lab: &mut Lab, name: HostName) -> anyhow::Result<()> {
    if !lab.has_shared_database() {
        lab.exec(name, "root", &["x2godbadmin", "--createdb"])?;
    }
    lab.start_session_cleaner(name)?;
    lab.exec(name, "root", &["sh", "-ec", PRIORITY_FOR_STARTS])?;
    let mut sshd = lab.start(name, "root", "sshd", &["/usr/sbin/sshd", "-D", "-e"])?;
    sshd.wait_for_log(&["Server listening"])?;
    lab.add_service(name, sshd)
}

/// Parses a row of [`SESSIONS_OF_USER`].
pub(super) fn parse_row(server: HostName, row: &str) -> Option<ListedSession> {
    let mut fields = row.split('|');
    Some(ListedSession {
        server,
        id: fields.next()?.to_owned(),
        state: fields.next()?.to_owned(),
        started: fields.next()? == "1",
    })
}

/// Parses a line of x2golistsessions(8).
fn parse_line(server: HostName, line: &str) -> Option<ListedSession> {
    // Fields: agent PID, session ID, display, server, state, start time, cookie, …
    let fields: Vec<&str> = line.split('|').collect();
    let (pid, id, state) = (fields.first()?, fields.get(1)?, fields.get(4)?);
    let started = !pid.is_empty() && !fields.get(6)?.is_empty();
    Some(ListedSession {
        server,
        id: (*id).to_owned(),
        state: (*state).to_owned(),
        started,
    })
}

/// A script for `/usr/sbin/perl`, where an agent looks first, that skips `perl -c`.
///
/// At startup, an agent compiles all programs of x2goserver to find missing modules. That takes seconds of CPU time,
/// with the same result on every test host. Hosts that run our units or packages still do the real check.
pub const PERL_WITHOUT_CHECKS: &str = r#"#!/bin/sh
[ "$1" = -c ] || exec /usr/bin/perl "$@"
"#;

/// A script that pauses x2gocleansessions until the first session appears in its SQLite database. Even without sessions,
/// the cleaner needs up to a fifth of a core.
pub const PAUSE_IDLE_CLEANER: &str = "
    database=/var/lib/x2go/x2go_sessions
    if grep -qsx backend=sqlite /etc/x2go/x2gosql/sql && ! grep -q '_dp[0-9]' $database && cleaner=$(pgrep -ox x2gocleansessio); then
        touch --reference $database /run/cleaner-paused
        kill -STOP $cleaner
        {
            while kill -0 $cleaner && [ ! $database -nt /run/cleaner-paused ]; do sleep 1; done
            kill -CONT $cleaner
        } </dev/null >/dev/null 2>&1 &
    fi";

/// A script for a server whose x2gocleansessions may allow only ten seconds. Its starts then do not wait for the processes of
/// other tests, which a real server would not have.
pub const PRIORITY_FOR_STARTS: &str = r#"
    mkfifo -m 666 /run/lab-priority
    echo 'grep -qs agent-startup-time=60 /etc/x2go/x2goserver.conf || echo $$ 1<>/run/lab-priority' >>/etc/x2go/x2goagent.options
    while read -r script; do
        (
            set +e
            renice -n -10 "$script"; echo -10 >"/proc/$script/autogroup"
            tail --pid "$script" -s 0.2 -f /dev/null
            for agent in $(pgrep x2goagent); do renice -n 0 "$agent"; echo 0 >"/proc/$agent/autogroup"; done
        ) &
    done <>/run/lab-priority >/dev/null 2>&1 &"#;
/// For tests of simultaneous starts, and for benches.
pub const NO_PRIORITY_FOR_STARTS: &str = "sed -i /lab-priority/d /etc/x2go/x2goagent.options";
/// The path that `x2godbadmin --createdb` uses.
const SESSION_DATABASE: &str = "/var/lib/x2go/x2go_sessions";
/// Works with SQLite and PostgreSQL.
pub(super) const SESSIONS_OF_USER: &str = "\
    SELECT session_id, status, CASE WHEN coalesce(CAST(agent_pid AS TEXT), '') <> '' \
        AND coalesce(cookie, '') <> '' THEN 1 ELSE 0 END \
    FROM sessions WHERE uname = 'USER'";
/// Long enough, since x2goserver locks the database only for milliseconds.
const BUSY_TIMEOUT: &str = ".timeout 5000";
