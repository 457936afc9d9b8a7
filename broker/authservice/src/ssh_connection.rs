//! The SSH connection of a process, as far as the kernel and logind tell it. Its user can set neither source.

use std::fs;
use std::io;
use std::iter::successors;
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use proto::v1::SshConnection;
use runtime::{Clock, milliseconds};
use rustix::net::sockopt::socket_peercred;
use rustix::time::{ClockId, clock_gettime};

/// Describes the connection of the process at the other end of `socket`.
pub(crate) fn connection_at(socket: &OwnedFd) -> io::Result<SshConnection> {
    let peer = socket_peercred(socket)?;
    let (pid, uid) = (peer.pid.as_raw_nonzero().get(), peer.uid.as_raw());
    let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
    let session = session_id(&cgroups, uid)
        .and_then(|id| fs::read_to_string(format!("{SESSIONS}/{id}")).ok())
        .map(|text| LoginSession::parse(&text))
        .unwrap_or_default();
    let starts = [session.since, start_of_oldest_ancestor(pid, uid)];
    Ok(SshConnection {
        since: starts.into_iter().flatten().min(),
        address: session.address.map(|address| address.to_string()),
    })
}

/// What sd_session_get_start_time(3) and sd_session_get_remote_host(3) would return.
#[derive(Debug, Default, PartialEq, Eq)]
struct LoginSession {
    /// Milliseconds since 1970.
    since: Option<u64>,
    address: Option<IpAddr>,
}

impl LoginSession {
    fn parse(text: &str) -> Self {
        let value = |key| text.lines().find_map(|line| line.strip_prefix(key));
        let microseconds = value("REALTIME=").and_then(|time| time.parse::<u64>().ok());
        // A process that has outlived its connection may get its orders from anywhere.
        let host = value("REMOTE_HOST=").filter(|_| value("STATE=") != Some("closing"));
        Self {
            since: microseconds.map(|time| time / 1000),
            // A link-local address has an interface, as in `fe80::1%eth0`.
            address: host.and_then(|host| host.split('%').next()?.parse().ok()),
        }
    }
}

/// Finds the session in `/proc/PID/cgroup`. Users name the groups below their own service manager, so the depth counts.
fn session_id(cgroups: &str, uid: u32) -> Option<&str> {
    cgroups.lines().find_map(|line| {
        let (_, path) = line.split_once("/user.slice/")?;
        let scope = path.strip_prefix(&format!("user-{uid}.slice/session-"))?;
        let id = scope.strip_suffix(".scope")?;
        id.chars().all(char::is_alphanumeric).then_some(id)
    })
}

/// sshd starts one process of the user for each connection, also without logind. Root's ancestors reach back to the boot.
fn start_of_oldest_ancestor(pid: i32, uid: u32) -> Option<u64> {
    let oldest = successors(Process::read(pid), |process| Process::read(process.parent))
        .take(MAX_ANCESTORS)
        .take_while(|process| process.uid == uid && uid != 0)
        .last()?;
    let uptime = clock_gettime(ClockId::Boottime);
    let uptime = (uptime.tv_sec * 1000 + uptime.tv_nsec / 1_000_000).unsigned_abs();
    let age = uptime.saturating_sub(oldest.start_tick * TICK_MS);
    Some(milliseconds(Clock::system().since_epoch()).saturating_sub(age))
}

struct Process {
    /// The real user ID.
    uid: u32,
    parent: i32,
    /// Counted from the boot.
    start_tick: u64,
}

impl Process {
    /// See proc_pid_stat(5). A process chooses its name, which can have any bytes.
    fn read(pid: i32) -> Option<Self> {
        let read =
            |file| fs::read(format!("/proc/{pid}/{file}")).map(String::from_utf8_lossy_owned);
        let (status, stat) = (read("status").ok()?, read("stat").ok()?);
        let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        Some(Self {
            uid: ids.split_whitespace().next()?.parse().ok()?,
            parent: fields.nth(1)?.parse().ok()?,
            start_tick: fields.nth(17)?.parse().ok()?,
        })
    }
}

/// libsystemd reads the same files.
const SESSIONS: &str = "/run/systemd/sessions";
/// `USER_HZ` is 100 on all supported architectures.
const TICK_MS: u64 = 10;
/// A request has two or three.
const MAX_ANCESTORS: usize = 256;

#[cfg(test)]
mod tests {
    use super::{LoginSession, session_id};

    #[test]
    fn only_a_scope_that_logind_has_made_for_the_user_names_a_session() {
        let slice = "/user.slice/user-1000.slice";
        for (line, expected) in [
            (format!("0::{slice}/session-4.scope"), Some("4")),
            (
                format!("1:name=systemd:{slice}/session-c2.scope"),
                Some("c2"),
            ),
            (format!("0::/lxc.payload{slice}/session-4.scope"), Some("4")),
            (
                format!("0::{slice}/user@1000.service/session-4.scope"),
                None,
            ),
            (
                format!("0::{slice}/user@1000.service{slice}/session-4.scope"),
                None,
            ),
            (
                "0::/user.slice/user-1001.slice/session-4.scope".to_owned(),
                None,
            ),
            ("0::/system.slice/ssh.service".to_owned(), None),
        ] {
            assert_eq!(session_id(&line, 1000), expected, "{line}");
        }
    }

    #[test]
    fn only_an_open_session_with_a_numeric_host_has_an_address() {
        for (state, host, expected) in [
            ("active", "10.77.0.20", Some("10.77.0.20")),
            ("online", "fe80::1%eth0", Some("fe80::1")),
            ("closing", "10.77.0.20", None),
            ("active", "pc.example.org", None),
        ] {
            let text = format!("STATE={state}\nREMOTE_HOST={host}\nREALTIME=1799530000123456\n");
            let expected = LoginSession {
                since: Some(1_799_530_000_123),
                address: expected.map(|address| address.parse().unwrap()),
            };
            assert_eq!(LoginSession::parse(&text), expected, "{text}");
        }
    }
}
