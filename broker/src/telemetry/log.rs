//! The log of the daemon, on standard error or in the files of a directory.
//!
//! The files are those of x2gobroker 0.0.4.3. `broker.log` contains all messages except those
//! with the target [`ACCESS`], which go to `access.log`. `error.log` contains only errors,
//! which need an operator. The files are readable only by their owner and group.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};

use nix::sys::stat::fstat;
use runtime::files::FileError;
use runtime::process::Messages;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::Tee;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, reload};

/// Handle of the process's log. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Log {
    level: reload::Handle<EnvFilter, Registry>,
    sink: Sink,
}

/// Where messages are written: to these files, or to standard error.
#[derive(Clone, Debug, Default)]
struct Sink(Arc<RwLock<Option<Files>>>);

#[derive(Clone, Debug)]
struct Files {
    directory: PathBuf,
    broker: Arc<File>,
    access: Arc<File>,
    error: Arc<File>,
}

impl Log {
    /// Starts logging to standard error, at this level unless `RUST_LOG` is set.
    pub fn start(level: &str) -> Self {
        let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(level));
        let (filter, level) = reload::Layer::new(filter);
        let sink = Sink::default();
        let messages = tracing_subscriber::fmt::layer()
            .with_writer(sink.clone())
            .with_ansi(io::stderr().is_terminal());
        tracing_subscriber::registry()
            .with(filter)
            .with(messages)
            .init();
        Self { level, sink }
    }

    /// Switches to debug level, unless `RUST_LOG` is set.
    pub fn debug(&self) {
        if std::env::var_os(EnvFilter::DEFAULT_ENV).is_none() {
            // Fails only if the subscriber is gone.
            let _ = self.level.reload(EnvFilter::new("debug"));
        }
    }

    /// Switches to the log files in this directory. If one of them can't be opened, the log stays as
    /// it was.
    pub fn to_files(&self, directory: &Path) -> Result<(), FileError> {
        self.sink.open(directory)
    }

    /// Opens the files again, because log rotation has renamed them. Does nothing without files. If one
    /// can't be opened, the renamed ones stay in use.
    pub fn reopen(&self) -> Result<(), FileError> {
        match self.sink.files() {
            Some(files) => self.sink.open(&files.directory),
            None => Ok(()),
        }
    }

    /// Returns whether errors go to a file that is not standard error, so that a terminal would not show them.
    pub(crate) fn bypasses_standard_error(&self) -> bool {
        let identity = |file: BorrowedFd<'_>| fstat(file).ok().map(|it| (it.st_dev, it.st_ino));
        self.error_file()
            .is_some_and(|file| identity(file.as_fd()) != identity(io::stderr().as_fd()))
    }

    /// The file `error.log`, if the log has files. Standard error of the process belongs there, too.
    pub fn error_file(&self) -> Option<Arc<File>> {
        self.sink.files().map(|files| files.error)
    }
}

impl Sink {
    fn open(&self, directory: &Path) -> Result<(), FileError> {
        let open_file = |name| open(&directory.join(name)).map(Arc::new);
        let files = Files {
            directory: directory.to_owned(),
            broker: open_file("broker.log")?,
            access: open_file("access.log")?,
            error: open_file("error.log")?,
        };
        if let Ok(mut current) = self.0.write() {
            *current = Some(files);
        }
        Ok(())
    }

    fn files(&self) -> Option<Files> {
        self.0.read().ok()?.clone()
    }
}

impl<'a> MakeWriter<'a> for Sink {
    type Writer = Box<dyn Write>;

    /// Required by the trait. Messages are written by `make_writer_for`.
    fn make_writer(&'a self) -> Box<dyn Write> {
        Box::new(io::stderr())
    }

    fn make_writer_for(&'a self, message: &Metadata<'_>) -> Box<dyn Write> {
        let Some(files) = self.files() else {
            return Box::new(Messages.make_writer_for(message));
        };
        if message.target() == ACCESS {
            Box::new(files.access)
        } else if *message.level() == Level::ERROR {
            Box::new(Tee::new(files.broker, files.error))
        } else {
            Box::new(files.broker)
        }
    }
}

/// Opens a file for appending, and creates it if necessary. Removes the permissions of other
/// users, which x2gobroker 0.0.4.3 sets.
pub(crate) fn open(path: &Path) -> Result<File, FileError> {
    let error = |source: io::Error| {
        let path = path.display();
        FileError::because(format!("the log file {path} can't be opened"), source)
    };
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(FILE_MODE);
    let file = options.open(path).map_err(error)?;
    let metadata = file.metadata().map_err(error)?;
    let mode = metadata.mode();
    // Keeps the permissions of devices, because the path may be a link to /dev/null.
    if metadata.is_file() && mode & OTHERS != 0 {
        let private = std::fs::Permissions::from_mode(mode & 0o7777 & !OTHERS);
        file.set_permissions(private).map_err(error)?;
    }
    Ok(file)
}

/// The tracing target of messages about client requests.
pub const ACCESS: &str = "access";

/// Not world-readable, because logs contain users and their sessions.
const FILE_MODE: u32 = 0o640;
/// The permissions of other users in a file's mode.
const OTHERS: u32 = 0o007;

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;

    use super::Sink;

    #[test]
    fn log_files_are_not_world_readable() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::write(path("broker.log"), "old\n").unwrap();
        let world_readable = std::fs::Permissions::from_mode(0o644);
        std::fs::set_permissions(path("broker.log"), world_readable).unwrap();
        Sink::default().open(directory.path()).unwrap();
        for name in ["broker.log", "access.log", "error.log"] {
            let mode = std::fs::metadata(path(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o640, "{name}");
        }
        assert_eq!(
            std::fs::read_to_string(path("broker.log")).unwrap(),
            "old\n"
        );
    }

    #[test]
    fn reopening_after_a_rename_creates_a_new_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let sink = Sink::default();
        sink.open(directory.path()).unwrap();
        let write = |text: &str| {
            let files = sink.files().unwrap();
            (&*files.broker).write_all(text.as_bytes()).unwrap();
        };
        write("one\n");
        std::fs::rename(path("broker.log"), path("broker.log.1")).unwrap();
        write("two\n");
        sink.open(directory.path()).unwrap();
        write("three\n");
        let text = |name: &str| std::fs::read_to_string(path(name)).unwrap();
        assert_eq!(text("broker.log.1"), "one\ntwo\n");
        assert_eq!(text("broker.log"), "three\n");
    }

    #[test]
    fn unusable_directory_keeps_the_old_files() {
        let directory = tempfile::tempdir().unwrap();
        let sink = Sink::default();
        sink.open(directory.path()).unwrap();
        let error = sink.open(&directory.path().join("none")).unwrap_err();
        assert!(error.to_string().contains("none/broker.log"));
        assert_eq!(sink.files().unwrap().directory, directory.path());
    }
}
