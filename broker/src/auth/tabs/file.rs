//! Keeps the tabs over a restart, which must not lift a restriction.
//!
//! The file has a line for each tab, with the fields of its message as numbers.

use std::path::Path;

use proto::v1::BrowserTab;
use runtime::files::{self, FileError, PRIVATE};

use super::{BrowserTabs, MAX_TABS};

impl BrowserTabs {
    /// Adds the tabs in a file. Blocks.
    pub(in crate::auth) fn load(&self, path: &Path) -> Result<(), FileError> {
        for line in files::read_optional_up_to(path, MAX_TABS * MAX_LINE_BYTES)?.lines() {
            if let Some(tab) = parse(line) {
                self.learn(tab);
            } else {
                tracing::warn!(path = %path.display(), line, "a line about a browser's tab is not understood");
            }
        }
        Ok(())
    }

    /// Replaces the file. Blocks.
    pub(in crate::auth) fn store(&self, path: &Path) -> Result<(), FileError> {
        let line = |tab: BrowserTab| {
            let fields = [
                tab.browser,
                tab.session,
                tab.opened,
                tab.changed,
                tab.is_open.into(),
                tab.locked,
                tab.is_unlocked_elsewhere.into(),
            ];
            fields.map(|field| field.to_string()).join(" ") + "\n"
        };
        let text = String::from_iter(self.all().into_iter().map(line));
        files::write_file(path, text, PRIVATE)
    }
}

fn parse(line: &str) -> Option<BrowserTab> {
    let mut fields = line.split(' ');
    let mut next = || fields.next()?.parse::<u64>().ok();
    Some(BrowserTab {
        browser: next()?,
        session: next()?,
        opened: next()?,
        changed: next()?,
        is_open: next()? != 0,
        locked: next()?,
        is_unlocked_elsewhere: next()? != 0,
    })
}

const MAX_LINE_BYTES: usize = 120;
