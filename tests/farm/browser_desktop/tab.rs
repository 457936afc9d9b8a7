//! A browser's tab without a browser, see `tab.py`.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tests::lab::{CLIENT_HOST, HostName, Lab};
use tests::process::Process;
use tests::wait::{LIMIT, Progress, wait_for};

/// Dropping it closes the tab.
pub(crate) struct Tab(Process);

impl Tab {
    /// `query` names the profile, and can override the size.
    pub(crate) fn open(lab: &Lab, broker: HostName, user: &str, query: &str) -> Self {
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
        Self(lab.start(CLIENT_HOST, "root", &name, &argv).unwrap())
    }

    /// Logs out of the login of the user's tabs.
    pub(crate) fn log_out(lab: &Lab, broker: HostName, user: &str) {
        Self::open(lab, broker, user, "logout").wait_for("closed");
    }

    pub(crate) fn has_seen(&self, text: &str) -> bool {
        !self.0.log_lines(&[text]).is_empty()
    }

    /// Returns the line with this text. Panics if the connection ends without it.
    #[track_caller]
    pub(crate) fn wait_for(&self, text: &str) -> String {
        self.wait(text, LIMIT).unwrap()
    }

    /// Like [`Self::wait_for`], with another time limit.
    pub(crate) fn wait(&self, text: &str, limit: Duration) -> anyhow::Result<String> {
        let found = wait_for(limit, || {
            let is_closed = self.has_seen("closed");
            match self.0.log_lines(&[text]).pop() {
                Some(line) => Progress::Ready(line),
                None if is_closed => Progress::Failed(format!("no {text:?}")),
                None => Progress::NotYet(format!("no {text:?}")),
            }
        });
        found.with_context(|| self.0.diagnostics())
    }
}
