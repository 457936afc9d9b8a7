//! The programs of other sessions that are connected to this session's display.
//!
//! Xlib ends a program that loses any of its displays, and GTK never closes one. So pluma, which opens the display of each
//! session from which it is called, dies with the first of them. x2goagent does not name its clients, so the kernel is asked.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;

use agent::host::display::{DEPENDENTS, socket_of};
use agent::host::sockets::unix_clients;
use nix::unistd::Pid;
use proto::SessionId;

use crate::processes::{Process, folder_of_process, own_processes, start_time};
use crate::runtime_dir::RuntimeDir;
use crate::session::{agent_of, is_ending, own_sessions};
use crate::session_id::own_name;

pub(super) struct Dependents {
    session: SessionId,
    connections: Vec<Connection>,
    /// Listens while there are any, which the agent reports to the brokers.
    marker: Option<UnixListener>,
}

/// A process's socket to an X display.
struct Connection {
    process: Pid,
    /// In `/proc`.
    descriptor: PathBuf,
    /// What the descriptor links to.
    socket: PathBuf,
    display: u32,
}

impl Dependents {
    pub(super) fn new(session: SessionId) -> Self {
        Self {
            session,
            connections: Vec::new(),
            marker: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    pub(super) fn processes(&self) -> Vec<Pid> {
        Vec::from_iter(self.connections.iter().map(|connection| connection.process))
    }

    pub(super) fn forget(&mut self) {
        (self.connections, self.marker) = (Vec::new(), None);
    }

    /// Searches only when the known ones are gone, since a session can wait for days.
    pub(super) fn update(&mut self) {
        self.connections.retain(Connection::is_open);
        if self.is_empty() {
            self.connections = search(&self.session).unwrap_or_default();
        }
        if self.is_empty() {
            self.marker = None;
        } else if self.marker.is_none() {
            self.marker = listen(&self.session);
        }
    }
}

impl Connection {
    fn is_open(&self) -> bool {
        fs::read_link(&self.descriptor).is_ok_and(|socket| socket == self.socket)
    }
}

/// Returns None if the session has no X server, or the kernel does not tell.
fn search(session: &SessionId) -> Option<Vec<Connection>> {
    let user = own_name()?;
    let own = session.display(&user)?;
    let session_start = start_time(agent_of(session)?.pid)?;
    let sessions = own_sessions().into_iter().filter(|other| !is_ending(other));
    let displays = BTreeSet::from_iter(sessions.filter_map(|other| other.display(&user)));
    let by_socket = clients_of(&displays)?;
    let mut found = Vec::new();
    for process in own_processes()
        .filter(can_have_work)
        .map(|process| process.pid)
    {
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            connections_of(process, &by_socket).partition(|connection| connection.display == own);
        let is_older = || start_time(process).is_some_and(|start| start < session_start);
        if !here.is_empty() && (!elsewhere.is_empty() || is_older()) {
            found.extend(here);
        }
    }
    Some(found)
}

/// This program and the sound servers would keep a session for ever, and have nothing to lose. Their command lines count,
/// since our processes rename themselves.
fn can_have_work(process: &Process) -> bool {
    let program = process.arguments().next().unwrap_or_default();
    !WITHOUT_WORK.contains(&program.rsplit('/').next().unwrap_or_default())
}

/// Returns the display for each client's socket, named as in `/proc/PID/fd`.
fn clients_of(displays: &BTreeSet<u32>) -> Option<BTreeMap<PathBuf, u32>> {
    let by_address = BTreeMap::from_iter(
        displays
            .iter()
            .map(|display| (socket_of(*display).into_bytes(), *display)),
    );
    let mut clients = BTreeMap::new();
    let listed = unix_clients(|address, inode| {
        if let Some(display) = by_address.get(address) {
            clients.insert(format!("socket:[{inode}]").into(), *display);
        }
    });
    listed.ok().map(|()| clients)
}

fn connections_of(
    process: Pid,
    by_socket: &BTreeMap<PathBuf, u32>,
) -> impl Iterator<Item = Connection> {
    let descriptors = fs::read_dir(folder_of_process(process).join("fd"));
    descriptors.into_iter().flatten().filter_map(move |entry| {
        let descriptor = entry.ok()?.path();
        let socket = fs::read_link(&descriptor).ok()?;
        Some(Connection {
            process,
            display: *by_socket.get(&socket)?,
            descriptor,
            socket,
        })
    })
}

/// The kernel remembers the name of a socket whose file is gone, so nothing is left behind.
fn listen(session: &SessionId) -> Option<UnixListener> {
    let folder = RuntimeDir::open().ok()?;
    let path = folder.path_of(DEPENDENTS, session);
    let listener = UnixListener::bind(&path);
    // If this fails, a later attempt finds the name taken, and tries again.
    let _ = fs::remove_file(path);
    listener.ok()
}

const WITHOUT_WORK: [&str; 4] = [
    "x2gobroker-screen",
    "pipewire",
    "pipewire-pulse",
    "pulseaudio",
];
