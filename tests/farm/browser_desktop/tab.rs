//! A browser's tab without a browser, see `tab.py`.

use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tests::lab::{CLIENT_HOST, Entrance, HostName, Lab};
use tests::process::Process;
use tests::wait::{Progress, TIMEOUT, wait_for, wait_until};

/// Opens tabs on the client host, also while something else has the lab.
pub(crate) struct Tabs {
    host: Entrance,
    logs: PathBuf,
}

/// Dropping it closes the tab.
pub(crate) struct Tab(Process);

impl Tabs {
    pub(crate) fn new(lab: &Lab) -> Self {
        Self {
            host: lab.entrance(CLIENT_HOST).unwrap(),
            logs: lab.shared(),
        }
    }

    /// `query` names the profile, and can override the size.
    pub(crate) fn open(&self, broker: HostName, user: &str, query: &str) -> Tab {
        static N_TABS: AtomicU32 = AtomicU32::new(0);
        let name = format!("tab-{}-of-{user}", N_TABS.fetch_add(1, Ordering::Relaxed));
        let broker = broker.to_string();
        let argv = [
            "/usr/bin/python3",
            "-Sc",
            include_str!("tab.py"),
            &broker,
            user,
            query,
            &format!("{}/{name}.input", Lab::SHARED),
        ];
        let mut python = self.host.command("root", &argv).unwrap();
        let started = Process::start(&name, &mut python, &self.logs.join(&name));
        Tab(started.and_then(Process::unwrap_child).unwrap())
    }

    /// Logs out of the login of the user's tabs.
    pub(crate) fn log_out(&self, broker: HostName, user: &str) {
        self.open(broker, user, "logout").wait_for(CLOSED);
    }
}

impl Tab {
    pub(crate) fn open(lab: &Lab, broker: HostName, user: &str, query: &str) -> Self {
        Tabs::new(lab).open(broker, user, query)
    }

    pub(crate) fn press(&self, keysym: u32) {
        for is_down in [1, 0] {
            self.send(&[[KEY_EVENT, is_down, 0, 0], keysym.to_be_bytes()].concat());
        }
    }

    /// Buttons count from 1.
    pub(crate) fn click(&self, [x, y]: [u16; 2], button: u8) {
        for mask in [0, 1 << (button - 1), 0] {
            self.send(&[[POINTER_EVENT, mask], x.to_be_bytes(), y.to_be_bytes()].concat());
        }
    }

    pub(crate) fn resize(&self, size: [u16; 2]) {
        let size = size.map(u16::to_be_bytes).concat();
        let monitor = [&[0; 8], size.as_slice(), &[0; 4]].concat();
        self.send(&[&[SET_DESKTOP_SIZE, 0], size.as_slice(), &[1, 0], &monitor].concat());
    }

    pub(crate) fn paste(&self, text: &str) {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        self.send(&[&[CUT_TEXT, 0, 0, 0], &length, text.as_bytes()].concat());
    }

    /// Sends JSON, and returns the answer. The query must have the field `tab`.
    pub(crate) fn ask_about_files(&self, order: &str) -> String {
        let answers = || self.0.log_lines(&["files: "]);
        let n_earlier = answers().len();
        self.send(order.as_bytes());
        wait_until(|| match answers().into_iter().nth(n_earlier) {
            Some(answer) => Progress::Ready(answer),
            None if self.is_closed() => Progress::Failed(self.diagnostics()),
            None => Progress::NotYet(self.diagnostics()),
        })
    }

    /// Waits for the end of VNC's handshake first.
    fn send(&self, message: &[u8]) {
        let input = self
            .0
            .log_path()
            .with_file_name(format!("{}.input", self.0.name()));
        wait_until(|| Progress::when(input.exists() || self.is_closed(), || self.diagnostics()));
        let sent = UnixDatagram::unbound().unwrap().send_to(message, input);
        sent.with_context(|| self.diagnostics()).unwrap();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.has_seen(CLOSED)
    }

    pub(crate) fn diagnostics(&self) -> String {
        self.0.diagnostics()
    }

    pub(crate) fn has_seen(&self, text: &str) -> bool {
        !self.lines_with(text).is_empty()
    }

    pub(crate) fn lines_with(&self, text: &str) -> Vec<String> {
        self.0.log_lines(&[text])
    }

    /// Returns the line with this text. Panics if the connection ends without it.
    #[track_caller]
    pub(crate) fn wait_for(&self, text: &str) -> String {
        self.wait(text, TIMEOUT).unwrap()
    }

    /// Like [`Self::wait_for`], with another time limit.
    pub(crate) fn wait(&self, text: &str, limit: Duration) -> anyhow::Result<String> {
        let found = wait_for(limit, || {
            let is_closed = self.is_closed();
            match self.0.log_lines(&[text]).pop() {
                Some(line) => Progress::Ready(line),
                None if is_closed => Progress::Failed(format!("no {text:?}")),
                None => Progress::NotYet(format!("no {text:?}")),
            }
        });
        found.with_context(|| self.0.diagnostics())
    }
}

const KEY_EVENT: u8 = 4;
const POINTER_EVENT: u8 = 5;
const CUT_TEXT: u8 = 6;
const SET_DESKTOP_SIZE: u8 = 251;
const CLOSED: &str = "closed: ";
