//! sshd's settings in force, and its reload, after which it must answer again.

use std::fs::DirBuilder;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use proto::sshd::SshdSettings;
use runtime::files::file_state;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::host::{ChangeTime, Host};
use crate::systemd::{UnitState, is_active, systemctl};

/// Runs `sshd -T` with these options, also while sshd is stopped. Debian's sshd tells nothing without a directory that
/// exists only while its service runs.
pub async fn read_settings(host: &Host, options: &[&str]) -> Result<SshdSettings> {
    let attempt = async || {
        let _or_not_needed = DirBuilder::new().mode(0o755).create(host.path("/run/sshd"));
        host.run(PROGRAM, &[&["-T"], options].concat()).await
    };
    let printed = match attempt().await {
        // A restart has just removed it.
        Err(error) if format!("{error:#}").contains("/run/sshd") => attempt().await,
        printed => printed,
    };
    Ok(SshdSettings::parse(&printed?))
}

/// Returns None if systemd does not manage sshd.
pub async fn find_unit(host: &Host) -> Option<(&'static str, UnitState)> {
    // The name depends on the distribution.
    for unit in ["ssh.service", "sshd.service"] {
        let state = UnitState::read(host, unit).await.unwrap_or_default();
        if state.is_loaded() {
            return Some((unit, state));
        }
    }
    None
}

/// Returns the addresses on which systemd listens for sshd. sshd's own settings do not have them.
pub async fn socket_addresses(host: &Host) -> Vec<SocketAddr> {
    match UnitState::read(host, SOCKET).await {
        Ok(socket) if socket.is_active() => socket.listen_addresses(),
        _ => Vec::new(),
    }
}

/// The state of sshd before a reload, and how to tell that it is back.
pub(crate) struct SshdReload {
    host: Host,
    unit: &'static str,
    has_socket: bool,
    has_pid_file: bool,
    addresses: Vec<SocketAddr>,
    /// A firewall or hosts.deny can exclude this host itself. Then the state of the unit must do.
    has_answered: bool,
}

impl SshdReload {
    /// Fails if sshd would not survive a reload, which also applies the operator's pending edits. Returns None if sshd does
    /// not run under systemd, or has not loaded the edit at `edited_at`.
    pub(crate) async fn prepare(
        host: &Host,
        edited_at: Option<ChangeTime>,
    ) -> Result<Option<Self>> {
        let mut addresses = read_settings(host, &[]).await?.listen_addresses();
        let Some((unit, service)) = find_unit(host).await else {
            return Ok(None);
        };
        let socket = UnitState::read(host, SOCKET).await?;
        let loaded_at = host.changed_at(PID_FILE);
        if loaded_at < edited_at || !(service.is_started() || socket.is_active()) {
            return Ok(None);
        }
        if socket.is_active() {
            addresses = socket.listen_addresses();
        } else if !addresses.is_empty() {
            addresses.retain(|address| TcpListener::bind((address.ip(), 0)).is_ok());
            ensure!(
                !addresses.is_empty(),
                "a reload would end sshd, because no ListenAddress in its settings belongs to this host"
            );
        }
        Ok(Some(Self {
            host: host.clone(),
            unit,
            has_socket: socket.is_active(),
            has_pid_file: host
                .text(PID_FILE)
                .is_ok_and(|pid| service.has("MainPID", &[pid.trim()])),
            has_answered: service.is_started() && any_answers(&addresses).await,
            addresses,
        }))
    }

    pub(crate) async fn run(&self) -> Result<()> {
        // A reload ends an sshd that has its socket from systemd. Open connections survive a restart.
        let command = if self.has_socket {
            "try-restart"
        } else {
            "try-reload-or-restart"
        };
        self.run_and_wait(command).await
    }

    /// Brings sshd back after a failed reload.
    pub(crate) async fn recover(&self) -> Result<()> {
        let recovered = if self.has_socket {
            self.reset_start_limit().await;
            let listening = systemctl(&self.host, &["start", SOCKET]).await;
            self.run_and_wait("restart").await.and(listening.map(drop))
        } else {
            self.run_and_wait("reload-or-restart").await
        };
        recovered.context("sshd may be down, so stay logged in, and see journalctl -u ssh -u sshd")
    }

    async fn run_and_wait(&self, command: &str) -> Result<()> {
        let pid_file = || file_state(&self.host.path(PID_FILE));
        let before = pid_file();
        self.reset_start_limit().await;
        systemctl(&self.host, &[command, self.unit]).await?;
        let waiting = async {
            // A reload only sends a signal, so the first answer could come from the old sshd.
            while (self.has_pid_file && pid_file() == before) || !self.is_back().await {
                sleep(POLL_INTERVAL).await;
            }
        };
        let answered = timeout(START_TIMEOUT, waiting).await;
        answered.ok().context("sshd does not answer")?;
        // Our start must not count against the operator's next ones.
        self.reset_start_limit().await;
        Ok(())
    }

    async fn is_back(&self) -> bool {
        any_answers(&self.addresses).await
            || (!self.has_answered && is_active(&self.host, self.unit).await)
    }

    /// After five starts in ten seconds, systemd refuses the next one, and closes the socket for good.
    async fn reset_start_limit(&self) {
        let mut arguments = vec!["reset-failed", self.unit];
        arguments.extend(self.has_socket.then_some(SOCKET));
        let _or_not_loaded = systemctl(&self.host, &arguments).await;
    }
}

async fn any_answers(addresses: &[SocketAddr]) -> bool {
    for address in addresses {
        if let Ok(Ok(_)) = timeout(GREETING_TIMEOUT, first_byte(*address)).await {
            return true;
        }
    }
    false
}

/// A busy sshd sends a refusal in place of its version, which is an answer too.
async fn first_byte(address: SocketAddr) -> io::Result<u8> {
    let mut targets = vec![address];
    if address.ip().is_unspecified() {
        let port = address.port();
        targets = vec![
            (Ipv4Addr::LOCALHOST, port).into(),
            (Ipv6Addr::LOCALHOST, port).into(),
        ];
    }
    TcpStream::connect(targets.as_slice())
        .await?
        .read_u8()
        .await
}

pub const PROGRAM: &str = "/usr/sbin/sshd";
/// sshd writes it at each start and reload, once it listens.
const PID_FILE: &str = "/run/sshd.pid";
const SOCKET: &str = "ssh.socket";
/// sshd needs less than a second, unless the host is overloaded.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// Leaves time for other addresses if a firewall drops the packets to one.
const GREETING_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
