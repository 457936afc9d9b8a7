//! Stores the drain of this server in a file, to keep it across restarts. A drain is an operator's order to
//! accept no new sessions.
//!
//! The file exists until an operator ends the drain, or until its end. If the drain ends at a deadline, the file has no
//! effect from then on. The first line is the reason. The optional second line is the deadline with its
//! action: `deadline 1795888800 suspend`. Agents without support for deadlines read both lines as the
//! reason. The optional last line is the message for users: `message TEXT`.
//!
//! Version 0.6.0 would reject another line, so a second file has the whole drain, with its author and its end. It counts only
//! if it agrees with the first, since that version replaces only the first file. A third file has the planned drain.

use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use proto::{Deadline, Drain, PlannedDrain, Readiness, Stored as _, v1};
use runtime::files::{FileError, write_file};

/// Reads the drain. A file that can't be read or parsed counts as a drain without a deadline: the server
/// may be about to shut down, so it must not accept new sessions.
pub(super) fn load(path: &Path) -> Option<Drain> {
    let name = path.display();
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => {
            tracing::error!(
                path = %name, %error,
                "the drain file can't be read, so this server accepts no new sessions until \
                 x2gobrokerctl undrain"
            );
            return Some(Drain::new("the drain file can't be read"));
        }
    };
    let text = String::from_utf8_lossy(&bytes);
    if let Some(drain) = parse(&text) {
        let whole = fs::read(path.with_extension(WHOLE)).unwrap_or_default();
        return Some(match v1::Readiness::from_bytes(&whole).map(Into::into) {
            Some(Readiness::Draining(whole)) if to_text(&whole) == text => whole,
            _ => drain,
        });
    }
    tracing::error!(
        path = %name,
        "the drain file is invalid, so this server accepts no new sessions until \
         x2gobrokerctl undrain"
    );
    Some(Drain::new(text.trim_end()))
}

/// Returns when the file was written, as Unix time.
pub(super) fn stored_at(path: &Path) -> Option<u64> {
    let modified = path.metadata().ok()?.modified().ok()?;
    Some(modified.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Writes the file, or removes it if `drain` is `None`. Blocks.
pub(super) fn store(path: &Path, drain: Option<&Drain>) -> Result<(), FileError> {
    let second = path.with_extension(WHOLE);
    let Some(drain) = drain else {
        return remove(path).and_then(|()| remove(&second));
    };
    let whole = v1::Readiness::from(Readiness::Draining(drain.clone()));
    write_file(&second, whole.to_bytes(), 0o600)?;
    write_file(path, to_text(drain), 0o600)
}

/// Reads the planned drain beside the drain at `path`.
pub(super) fn load_plan(path: &Path) -> Option<PlannedDrain> {
    let path = path.with_extension(PLAN);
    let plan = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        bytes => bytes.ok().and_then(|it| v1::PlannedDrain::from_bytes(&it)),
    };
    let plan = plan.and_then(PlannedDrain::from_wire);
    if plan.is_none() {
        tracing::error!(path = %path.display(), "the planned drain can't be read; plan it again");
    }
    plan
}

/// Like [`store`], for the planned drain.
pub(super) fn store_plan(path: &Path, plan: Option<&PlannedDrain>) -> Result<(), FileError> {
    let path = path.with_extension(PLAN);
    match plan {
        Some(plan) => write_file(&path, v1::PlannedDrain::from(plan).to_bytes(), 0o600),
        None => remove(&path),
    }
}

fn remove(path: &Path) -> Result<(), FileError> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            let text = format!("can't remove {}", path.display());
            Err(FileError::because(text, source))
        }
        _ => Ok(()),
    }
}

fn to_text(drain: &Drain) -> String {
    let mut text = format!("{}\n", drain.reason);
    if let Some(Deadline { at, action }) = drain.deadline {
        text += &format!("deadline {at} {action}\n");
    }
    if !drain.message.is_empty() {
        text += &format!("message {}\n", drain.message);
    }
    text
}

fn parse(text: &str) -> Option<Drain> {
    let mut lines = text.lines();
    let mut drain = Drain::new(lines.next().unwrap_or_default());
    let last = lines.clone().next_back();
    if let Some(message) = last.and_then(|line| line.strip_prefix("message ")) {
        drain = drain.with_message(message).ok()?;
        lines.next_back();
    }
    let deadline = match lines.next() {
        None => None,
        Some(line) => {
            let (at, action) = line.strip_prefix("deadline ")?.split_once(' ')?;
            Some(Deadline {
                at: at.parse().ok()?,
                action: action.parse().ok()?,
            })
        }
    };
    if lines.next().is_some() {
        return None;
    }
    Some(Drain { deadline, ..drain })
}

/// The name of the file in the state directory.
pub(crate) const FILE: &str = "drain";
/// The extensions of the other two files.
const WHOLE: &str = "whole";
const PLAN: &str = "planned";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use proto::{AtDeadline, Deadline, Drain};

    use super::{load, store};

    fn timed(at: u64, action: AtDeadline) -> Drain {
        Drain {
            deadline: Some(Deadline { at, action }),
            ..Drain::new("new disks")
        }
    }

    #[test]
    fn drain_is_restored_from_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("drain");
        let mut drains = AtDeadline::ALL.map(|action| timed(17, action)).to_vec();
        drains.extend([Drain::new("new disks"), Drain::default()]);
        let told = drains.clone().into_iter();
        drains.extend(told.map(|drain| drain.with_message("Bis später").unwrap()));
        for drain in drains {
            store(&file, Some(&drain)).unwrap();
            assert_eq!(load(&file), Some(drain));
        }
        store(&file, None).unwrap();
        assert_eq!(load(&file), None);
    }

    #[test]
    fn released_drains_are_kept() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
        for (state, at, action) in [
            (
                "a9e8612/agent-state-with-drain",
                1_798_105_474,
                AtDeadline::Suspend,
            ),
            ("6c24205c/agent-state", 1_799_827_650, AtDeadline::Terminate),
            ("94f91527/agent-state", 1_799_993_983, AtDeadline::Terminate),
        ] {
            let drain = load(&Path::new(released).join(state).join("drain")).unwrap();
            assert_eq!(drain.reason, "new disks, ä");
            assert_eq!(drain.deadline, Some(Deadline { at, action }));
        }
        let drain = load(&Path::new(released).join("1fef7a42/agent-state/drain")).unwrap();
        let deadline = Deadline {
            at: 1_801_229_936,
            action: AtDeadline::Suspend,
        };
        assert_eq!(
            (&*drain.reason, &*drain.message, drain.deadline),
            ("disks", "New disks", Some(deadline))
        );
        let drain = load(&Path::new(released).join("5f1e0168/agent-state/drain")).unwrap();
        let deadline = Deadline {
            at: 1_800_253_523,
            action: AtDeadline::Terminate,
        };
        assert_eq!(drain.deadline, Some(deadline));
        assert_eq!(
            (&*drain.reason, &*drain.message),
            ("new disks", "Bitte speichern")
        );
        let drain = load(&Path::new(released).join("d12844eb/agent-state/drain")).unwrap();
        assert_eq!(drain.reason, "new disks");
        assert_eq!(
            drain.deadline,
            Some(Deadline {
                at: 1_800_416_684,
                ..deadline
            })
        );
    }

    #[test]
    fn unparsable_file_is_a_drain_without_deadline() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("drain");
        // content, expected reason
        let rows: [(&[u8], &str); 10] = [
            // Format of older versions.
            (b"new disks\n", "new disks"),
            (b"\n", ""),
            // Edited by hand.
            (b"", ""),
            (b"new disks", "new disks"),
            (b"new\ndisks\n", "new disks"),
            (b"x\ndeadline 17\n", "x deadline 17"),
            (b"x\ndeadline 17 reboot\n", "x deadline 17 reboot"),
            (b"x\ndeadline -1 suspend\n", "x deadline -1 suspend"),
            (b"x\ndeadline 17 accept\ny\n", "x deadline 17 accept y"),
            (b"\xff\xfe", "\u{fffd}\u{fffd}"),
        ];
        for (content, reason) in rows {
            fs::write(&file, content).unwrap();
            assert_eq!(load(&file), Some(Drain::new(reason)));
        }
    }
}
