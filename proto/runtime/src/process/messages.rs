//! Messages on standard error, with their priority if the journal reads them.

use std::io::{self, Write};
use std::sync::LazyLock;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// Writes log messages to standard error.
#[derive(Clone, Copy, Debug)]
pub struct Messages;

/// Writes messages of one level to standard error.
#[derive(Debug)]
pub struct MessagesOfLevel(Level);

impl Messages {
    /// Returns the writer for messages of this level.
    pub fn of_level(level: Level) -> MessagesOfLevel {
        MessagesOfLevel(level)
    }
}

impl MakeWriter<'_> for Messages {
    type Writer = MessagesOfLevel;

    /// Required by the trait. Messages have a level, so tracing calls the other method.
    fn make_writer(&self) -> MessagesOfLevel {
        Self::of_level(Level::INFO)
    }

    fn make_writer_for(&self, message: &Metadata<'_>) -> MessagesOfLevel {
        Self::of_level(*message.level())
    }
}

impl Write for MessagesOfLevel {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        if *IS_JOURNAL {
            // Written at once, so that lines of other threads do not get between.
            io::stderr().write_all(&with_priority(self.0, text))?;
            return Ok(text.len());
        }
        io::stderr().write(text)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Puts the priority before each line, see sd-daemon(3).
fn with_priority(level: Level, text: &[u8]) -> Vec<u8> {
    let priority: &[u8] = match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        Level::DEBUG | Level::TRACE => b"<7>",
    };
    text.split_inclusive(|byte| *byte == b'\n')
        .flat_map(|line| [priority, line])
        .flatten()
        .copied()
        .collect()
}

/// Whether standard error is the connection to the journal that `JOURNAL_STREAM` names, as `DEVICE:INODE`
/// (systemd.exec(5)). Child processes inherit the variable, also those with another standard error.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else {
        return false;
    };
    nix::sys::stat::fstat(io::stderr())
        .is_ok_and(|found| stream == format!("{}:{}", found.st_dev, found.st_ino))
});

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::with_priority;

    #[test]
    fn each_line_has_the_priority_of_its_message() {
        for (level, text, expected) in [
            (Level::ERROR, "a\n", "<3>a\n"),
            (Level::WARN, "a\n  b\n", "<4>a\n<4>  b\n"),
            (Level::INFO, "a", "<6>a"),
            (Level::DEBUG, "\n", "<7>\n"),
            (Level::ERROR, "", ""),
        ] {
            let found = with_priority(level, text.as_bytes());
            assert_eq!(String::from_utf8(found).unwrap(), expected);
        }
    }
}
