//! Whether a program is still writing a file.

use std::path::{Path, PathBuf};

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use tracing::warn;

/// Notices writers of a file. A script that writes to it can pause for minutes, for example while it asks a
/// directory service, so that a file without changes can be incomplete.
#[derive(Debug)]
pub(super) struct Writing {
    inotify: Option<Inotify>,
    watched: Option<WatchDescriptor>,
    /// Whether a program has written to the file and not closed it.
    is_written: bool,
    /// A file that exists while there is a writer. It tells the next process, which can't ask the kernel: a
    /// lease needs the owner of the file, and `/proc` hides the programs of other users.
    marker: PathBuf,
    /// For how many more calls the writer that an earlier process has noticed counts, unless an event tells more.
    n_assumed: u32,
}

impl Writing {
    pub(super) fn new(marker: PathBuf) -> Self {
        let mut n_assumed = 0;
        if marker.exists() {
            warn!(
                "a program was writing the session profiles when the daemon ended; the last good ones stay \
                 until it closes the file, at most for four minutes; if it has ended, touch the file"
            );
            n_assumed = MAX_ASSUMED;
        }
        Self {
            inotify: None,
            watched: None,
            is_written: false,
            marker,
            n_assumed,
        }
    }

    /// Returns whether a program has written to the file since the first call or under an earlier process, and
    /// has not closed it. On network file systems, only programs of this host are noticed.
    pub(super) fn is_going_on(&mut self, path: &Path) -> bool {
        self.read_events(path);
        let is_assumed = self.n_assumed > 0 && self.watched.is_some();
        self.n_assumed = self.n_assumed.saturating_sub(1);
        let is_going_on = self.is_written || is_assumed;
        // The next call tries it again. Saving the profiles reports a directory that can't be written.
        let _marked = match (is_going_on, self.marker.exists()) {
            (true, false) => std::fs::write(&self.marker, ""),
            (false, true) => std::fs::remove_file(&self.marker),
            (true, true) | (false, false) => Ok(()),
        };
        is_going_on
    }

    fn read_events(&mut self, path: &Path) {
        if self.inotify.is_none() {
            let flags = InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC;
            self.inotify = Inotify::init(flags).ok();
        }
        let Some(inotify) = &self.inotify else {
            return;
        };
        while let Ok(events) = inotify.read_events() {
            for event in events {
                if event.mask.contains(AddWatchFlags::IN_Q_OVERFLOW) {
                    self.is_written = false;
                } else if Some(event.wd) == self.watched {
                    // All other events mean that it was closed or deleted.
                    self.is_written = event.mask.contains(AddWatchFlags::IN_MODIFY);
                    self.n_assumed = 0;
                }
            }
        }
        // Editors replace the file. The watch is the same as long as the file is.
        let flags = AddWatchFlags::IN_MODIFY | AddWatchFlags::IN_CLOSE_WRITE;
        let watched = inotify.add_watch(path, flags).ok();
        if watched != self.watched {
            if let Some(old_file) = self.watched {
                // Fails if the old file was deleted.
                let _removed = inotify.rm_watch(old_file);
                self.n_assumed = 0;
            }
            self.watched = watched;
            self.is_written = false;
        }
    }
}

/// The writer may have closed the file while no daemon ran, so the wait needs an end. With a call each second,
/// this is shorter than the time after which an open file is reported.
const MAX_ASSUMED: u32 = 240;

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write as _;

    use super::{MAX_ASSUMED, Writing};

    #[test]
    fn writer_that_ended_between_two_processes_counts_for_a_limited_time() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("profiles");
        let marker = dir.path().join("marker");
        std::fs::write(&path, "complete").unwrap();
        std::fs::write(&marker, "").unwrap();
        let mut writing = Writing::new(marker.clone());
        assert!((0..MAX_ASSUMED).all(|_| writing.is_going_on(&path)));
        assert!(!writing.is_going_on(&path));
        assert!(!marker.exists());
    }

    #[test]
    fn file_is_being_written_until_it_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("profiles");
        let mut writing = Writing::new(dir.path().join("marker"));
        assert!(!writing.is_going_on(&path));
        std::fs::write(&path, "old").unwrap();
        assert!(!writing.is_going_on(&path));
        let mut file = File::create(&path).unwrap();
        assert!(writing.is_going_on(&path));
        file.write_all(b"half").unwrap();
        assert!(writing.is_going_on(&path));
        assert!(writing.is_going_on(&path));
        drop(file);
        assert!(!writing.is_going_on(&path));
        let mut file = File::create(&path).unwrap();
        file.write_all(b"half").unwrap();
        assert!(writing.is_going_on(&path));
        let other = dir.path().join("new");
        std::fs::write(&other, "replaced").unwrap();
        std::fs::rename(&other, &path).unwrap();
        assert!(!writing.is_going_on(&path));
    }
}
