//! Keeps the notices in a file, so that users can read after a reboot why their sessions have ended.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use proto::Stored as _;
use proto::notice::{Notice, Notices};
use proto::v1::StoredNotices;
use runtime::{LogLimit, files};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::desktops::Desktops;
use crate::inventory::Inventory;

/// The task that writes the file.
#[derive(Debug)]
pub struct NoticeFile {
    path: PathBuf,
    inventory: Inventory,
    passed_on: watch::Receiver<u64>,
}

impl NoticeFile {
    /// Gives the stored notices to the inventory and the desktops. Also returns the last ID that `notice_program` has got,
    /// whose changes are stored, too. Blocks briefly.
    pub fn open(
        state_directory: &Path,
        inventory: Inventory,
        desktops: &Desktops,
    ) -> (Self, watch::Sender<u64>) {
        let path = state_directory.join("notices");
        let stored = read(&path).unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "earlier notices for users can't be read");
            StoredNotices::default()
        });
        let notices = Vec::from_iter(stored.notices.iter().filter_map(Notice::from_wire));
        desktops.restore(&notices);
        inventory.restore_notices(notices.into_iter(), stored.passed_on);
        let (sender, passed_on) = watch::channel(stored.passed_on);
        (
            Self {
                path,
                inventory,
                passed_on,
            },
            sender,
        )
    }

    /// Saves changes after a moment, and at `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut saved = None;
        loop {
            let is_stopped = stop.run_until_cancelled(sleep(INTERVAL)).await.is_none();
            let notices = Arc::clone(&self.inventory.snapshot().notices);
            let current = (notices, *self.passed_on.borrow());
            let is_unused = current.0.is_empty() && current.1 == 0;
            if !is_unused
                && saved.as_ref() != Some(&current)
                && self.save(&current.0, current.1).await
            {
                saved = Some(current);
            }
            if is_stopped {
                return;
            }
        }
    }

    /// Returns whether the file was written.
    async fn save(&self, notices: &Notices, passed_on: u64) -> bool {
        static WARNINGS: LogLimit<()> = LogLimit::new(Duration::from_secs(60 * 60));
        let notices = notices.values().map(Into::into).collect();
        let bytes = StoredNotices { notices, passed_on }.to_bytes();
        let path = self.path.clone();
        let write = move || files::write_file(&path, bytes, files::PRIVATE);
        let written = tokio::task::spawn_blocking(write).await;
        if let Ok(Err(error)) = &written
            && WARNINGS.record(()).is_some()
        {
            let error = runtime::chain_text(error);
            tracing::warn!(error, "a restart would lose the latest notices for users");
        }
        matches!(written, Ok(Ok(())))
    }
}

fn read(path: &Path) -> Option<StoredNotices> {
    if !files::exists(path).ok()? {
        return Some(StoredNotices::default());
    }
    StoredNotices::from_bytes(&files::read(path, |_| Ok(())).ok()?)
}

/// A message changes a notice for each session, which must not cause as many writes.
const INTERVAL: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use proto::notice::{Cause, Notice};

    use super::read;

    #[test]
    fn released_file_is_read() {
        let file = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../tests/data/released/5f1e0168/agent-state/notices"
        );
        let stored = read(file.as_ref()).unwrap();
        let [notice] = &stored.notices[..] else {
            panic!("{stored:?}")
        };
        let notice = Notice::from_wire(notice).unwrap();
        assert_eq!((notice.user.as_str(), notice.cause), ("u01", Cause::Drain));
        assert_eq!(
            (notice.time, &*notice.message),
            (1_800_253_523, "Bitte speichern")
        );
        assert_eq!(stored.passed_on, notice.id);

        let stored = read(file.replace("5f1e0168", "d12844eb").as_ref()).unwrap();
        let notice = Notice::from_wire(&stored.notices[0]).unwrap();
        assert_eq!(
            (notice.user.as_str(), notice.time),
            ("alice", 1_800_416_684)
        );

        let stored = read(file.replace("5f1e0168", "1fef7a42").as_ref()).unwrap();
        let notice = Notice::from_wire(&stored.notices[0]).unwrap();
        assert_eq!(
            (notice.time, &*notice.message),
            (1_801_229_936, "New disks")
        );
    }
}
