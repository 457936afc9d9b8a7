//! The systemd service of sshd: reloads it, and checks that it answers afterwards.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context as _, Result, ensure};
use runtime::files::file_state;
use runtime::program::run;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::printed::{RUN_TIMEOUT, Scope, listen_addresses, print_as_root};

/// The state of sshd before a reload.
pub(super) struct SshdService {
    unit: &'static str,
    is_running: bool,
    has_socket: bool,
    has_pid_file: bool,
}

/// How to tell that sshd is back.
pub(super) struct Probe {
    addresses: Vec<SocketAddr>,
    /// A firewall or hosts.deny can exclude this host itself. Then the state of the unit must do.
    has_answered: bool,
}

impl SshdService {
    /// Returns None if systemd does not manage sshd.
    pub(super) async fn find() -> Option<Self> {
        // The name depends on the distribution.
        for unit in ["ssh.service", "sshd.service"] {
            if property(unit, "LoadState").await == "loaded" {
                let state = property(unit, "ActiveState").await;
                let pid = property(unit, "MainPID").await;
                return Some(Self {
                    unit,
                    is_running: ["active", "activating", "reloading"].contains(&state.as_str()),
                    has_socket: is_active(SOCKET).await,
                    has_pid_file: fs::read_to_string(PID_FILE).is_ok_and(|text| text.trim() == pid),
                });
            }
        }
        None
    }

    pub(super) fn is_stopped(&self) -> bool {
        !self.is_running && !self.has_socket
    }

    /// Fails if sshd would not survive a reload, which also applies the operator's pending edits.
    pub(super) async fn prepare_reload(&self) -> Result<Probe> {
        let mut addresses = listen_addresses(&print_as_root(Scope::General).await?);
        if self.has_socket {
            let listed = property(SOCKET, "Listen").await;
            addresses = listed.split_whitespace().flat_map(str::parse).collect();
        } else if !addresses.is_empty() {
            addresses.retain(|address| TcpListener::bind((address.ip(), 0)).is_ok());
            ensure!(
                !addresses.is_empty(),
                "a reload would end sshd, because no ListenAddress in its settings belongs to this host"
            );
        }
        Ok(Probe {
            has_answered: self.is_running && any_answers(&addresses).await,
            addresses,
        })
    }

    pub(super) async fn reload(&self, probe: &Probe) -> Result<()> {
        // A reload ends an sshd that has its socket from systemd. Open connections survive a restart.
        let command = if self.has_socket {
            "try-restart"
        } else {
            "try-reload-or-restart"
        };
        self.run_and_wait(command, probe).await
    }

    /// Brings sshd back after a failed reload.
    pub(super) async fn recover(&self, probe: &Probe) -> Result<()> {
        if !self.has_socket {
            return self.run_and_wait("reload-or-restart", probe).await;
        }
        self.reset_start_limit().await;
        let listening = systemctl(&["start", SOCKET]).await;
        self.run_and_wait("restart", probe).await?;
        listening.map(drop)
    }

    async fn run_and_wait(&self, command: &str, probe: &Probe) -> Result<()> {
        let pid_file = || file_state(Path::new(PID_FILE));
        let before = pid_file();
        self.reset_start_limit().await;
        systemctl(&[command, self.unit]).await?;
        let waiting = async {
            // A reload only sends a signal, so the first answer could come from the old sshd.
            while (self.has_pid_file && pid_file() == before) || !self.is_back(probe).await {
                sleep(POLL_INTERVAL).await;
            }
        };
        let answered = timeout(START_TIMEOUT, waiting).await;
        answered.ok().context("sshd does not answer")?;
        // Our start must not count against the operator's next ones.
        self.reset_start_limit().await;
        Ok(())
    }

    async fn is_back(&self, probe: &Probe) -> bool {
        any_answers(&probe.addresses).await || (!probe.has_answered && is_active(self.unit).await)
    }

    /// After five starts in ten seconds, systemd refuses the next one, and closes the socket for good.
    async fn reset_start_limit(&self) {
        let mut arguments = vec!["reset-failed", self.unit];
        arguments.extend(self.has_socket.then_some(SOCKET));
        let _or_not_loaded = systemctl(&arguments).await;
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

async fn is_active(unit: &str) -> bool {
    property(unit, "ActiveState").await == "active"
}

/// Empty without systemd.
async fn property(unit: &str, name: &str) -> String {
    let value = systemctl(&["show", "--value", "--property", name, unit]).await;
    value.unwrap_or_default().trim().to_owned()
}

async fn systemctl(arguments: &[&str]) -> Result<String> {
    let output = run("systemctl", arguments, Stdio::null(), RUN_TIMEOUT).await;
    output.with_context(|| format!("\"systemctl {}\" failed", arguments.join(" ")))
}

/// sshd writes it at each start and reload, once it listens.
pub(super) const PID_FILE: &str = "/run/sshd.pid";
const SOCKET: &str = "ssh.socket";
/// sshd needs less than a second, unless the host is overloaded.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// Leaves time for other addresses if a firewall drops the packets to one.
const GREETING_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
