//! A browser's tab without a browser, see `tab.py`.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tests::lab::{CLIENT_HOST, Entrance, HostName, Lab};
use tests::process::Process;
use tests::wait::{Progress, TIMEOUT, wait_for};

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

    pub(crate) fn is_closed(&self) -> bool {
        self.has_seen(CLOSED)
    }

    pub(crate) fn diagnostics(&self) -> String {
        self.0.diagnostics()
    }

    pub(crate) fn has_seen(&self, text: &str) -> bool {
        !self.0.log_lines(&[text]).is_empty()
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

const CLOSED: &str = "closed: ";
