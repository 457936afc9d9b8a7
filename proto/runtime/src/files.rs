//! Safe reading and atomic writing of small files.

use std::error::Error;
use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use nix::fcntl::OFlag;
use nix::unistd::{User, geteuid};
use zeroize::Zeroizing;

/// A file or certificate can't be used. The text names it, and says why or what to do.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct FileError {
    text: String,
    source: Option<Box<dyn Error + Send + Sync>>,
}

impl FileError {
    /// Creates an error whose text says everything.
    pub fn new(text: String) -> Self {
        Self { text, source: None }
    }

    /// Creates the error for a file that `text` names. `source` is the reason.
    pub fn because(
        text: impl Into<String>,
        source: impl Into<Box<dyn Error + Send + Sync>>,
    ) -> Self {
        Self {
            text: text.into(),
            source: Some(source.into()),
        }
    }
}

/// Returns a function that converts the error of an operation on a file.
pub fn cannot(operation: &str, path: &Path) -> impl Fn(io::Error) -> FileError {
    move |error| {
        let mut text = format!("can't {operation} {}", path.display());
        if error.kind() == io::ErrorKind::PermissionDenied {
            text += &format!(" as {}", own_account());
        }
        FileError::because(text, error)
    }
}

/// Returns the name of the user of this process.
fn own_account() -> String {
    let uid = geteuid();
    match User::from_uid(uid) {
        Ok(Some(user)) => user.name,
        Ok(None) | Err(_) => format!("user id {uid}"),
    }
}

/// The mode of files that all users may read.
pub const PUBLIC: u32 = 0o644;
/// The mode of files that only their owner may read.
pub const PRIVATE: u32 = 0o600;

/// Reads a text of limited size. In a directory of another user, root refuses links: they could lead to a
/// secret, and root would copy it.
pub fn read_text(path: &Path) -> Result<String, FileError> {
    read_text_up_to(path, MAX_FILE_BYTES)
}

fn read_text_up_to(path: &Path, max_bytes: usize) -> Result<String, FileError> {
    let owner_of_directory = directory_of(path)
        .metadata()
        .map_err(cannot("read", path))?
        .uid();
    let flags = if geteuid().is_root() && owner_of_directory != 0 {
        OFlag::O_NOFOLLOW
    } else {
        OFlag::empty()
    };
    let bytes = read_with(path, flags, max_bytes, |_| Ok(()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads a text of limited size. A missing file is like an empty one.
pub fn read_optional(path: &Path) -> Result<String, FileError> {
    read_optional_up_to(path, MAX_FILE_BYTES)
}

/// Like [`read_optional`], with another limit.
pub fn read_optional_up_to(path: &Path, max_bytes: usize) -> Result<String, FileError> {
    if exists(path)? {
        read_text_up_to(path, max_bytes)
    } else {
        Ok(String::new())
    }
}

/// Returns whether a file exists. An error if that can't be determined.
pub fn exists(path: &Path) -> Result<bool, FileError> {
    path.try_exists().map_err(cannot("read", path))
}

/// What changes when a file is written or replaced, or when its permissions change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileState {
    inode: u64,
    size: u64,
    changed_at: i64,
    changed_at_nanoseconds: i64,
}

/// Returns the state of a file, to detect changes without reading it. None if it can't be found.
pub fn file_state(path: &Path) -> Option<FileState> {
    let file = path.metadata().ok()?;
    Some(FileState {
        inode: file.ino(),
        size: file.size(),
        changed_at: file.ctime(),
        changed_at_nanoseconds: file.ctime_nsec(),
    })
}

/// Reads a file of limited size after a check of its metadata. Checks the open file, so that it can't
/// be replaced after the check.
pub fn read(
    path: &Path,
    check: impl FnOnce(&Metadata) -> Result<(), FileError>,
) -> Result<Zeroizing<Vec<u8>>, FileError> {
    read_with(path, OFlag::empty(), MAX_FILE_BYTES, check)
}

/// Reads a file that is not text.
pub fn read_up_to(path: &Path, max_bytes: usize) -> Result<Zeroizing<Vec<u8>>, FileError> {
    read_with(path, OFlag::empty(), max_bytes, |_| Ok(()))
}

fn read_with(
    path: &Path,
    flags: OFlag,
    max_bytes: usize,
    check: impl FnOnce(&Metadata) -> Result<(), FileError>,
) -> Result<Zeroizing<Vec<u8>>, FileError> {
    // Without O_NONBLOCK, opening a pipe would wait for a writer.
    let flags = flags | OFlag::O_NONBLOCK;
    let file = OpenOptions::new()
        .read(true)
        .custom_flags(flags.bits())
        .open(path)
        .map_err(cannot("read", path))?;
    let metadata = file.metadata().map_err(cannot("read", path))?;
    let wrong = |text: &str| Err(FileError::new(format!("{} is {text}", path.display())));
    if !metadata.is_file() {
        return wrong("not a regular file");
    }
    check(&metadata)?;
    // Large enough for the whole file: a reallocation would leave a copy of a key in memory.
    let capacity = usize::try_from(metadata.len())
        .unwrap_or(max_bytes)
        .min(max_bytes)
        + 1;
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
    let n_read = file
        .take(max_bytes as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(cannot("read", path))?;
    if n_read > max_bytes {
        return wrong(&format!("larger than {} MB", max_bytes >> 20));
    }
    Ok(bytes)
}

/// Writes a file atomically. It never exists with partial contents or too open permissions.
///
/// Files that root writes get owner and group of the replaced file, or else of the directory, so that
/// daemons with other accounts can read them.
pub fn write_file(path: &Path, contents: impl AsRef<[u8]>, mode: u32) -> Result<(), FileError> {
    let model = path
        .symlink_metadata()
        .or_else(|_missing| directory_of(path).metadata());
    let model = model.map_err(cannot("write", path))?;
    write_file_as(path, contents.as_ref(), mode, (model.uid(), model.gid()))
}

/// Like [`write_file`], but root gives the file to this user and group.
pub fn write_file_as(
    path: &Path,
    contents: &[u8],
    mode: u32,
    owner: (u32, u32),
) -> Result<(), FileError> {
    let write = || {
        let directory = directory_of(path);
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        let permissions = Permissions::from_mode(mode);
        file.as_file().set_permissions(permissions)?;
        set_owner(owner, file.as_file())?;
        file.write_all(contents)?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        File::open(directory)?.sync_all()
    };
    write().map_err(cannot("write", path))
}

/// Returns the directory that contains a file.
pub fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Gives a new file to a user and a group, if root has created it.
fn set_owner((user, group): (u32, u32), new_file: &File) -> io::Result<()> {
    let new = new_file.metadata()?;
    if new.uid() == 0 && (new.uid(), new.gid()) != (user, group) {
        fchown(new_file, Some(user), Some(group))?;
    }
    Ok(())
}

/// Creates a directory with mode 0700, if it is missing.
pub fn make_directory(path: &Path) -> Result<(), FileError> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(cannot("write", path))
}

/// Usual files have a few kilobytes, the root bundle of an operating system about 250.
pub const MAX_FILE_BYTES: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, chown, symlink};

    use nix::sys::stat::Mode;

    use super::{PRIVATE, read_text, write_file};

    #[test]
    fn files_are_replaced_with_their_owner_and_without_following_links() {
        let here = tempfile::tempdir().unwrap();
        let theirs = here.path().join("theirs");
        let key = here.path().join("leaf.key");
        fs::write(&theirs, "before").unwrap();
        symlink(&theirs, &key).unwrap();
        write_file(&key, b"one", PRIVATE).unwrap();
        assert_eq!(fs::read(&theirs).unwrap(), b"before");
        // Only root can change the owner.
        let is_root = chown(&key, Some(12345), Some(12346)).is_ok();
        write_file(&key, b"two", PRIVATE).unwrap();
        assert_eq!(fs::read(&key).unwrap(), b"two");
        let found = fs::metadata(&key).unwrap();
        assert_eq!(found.mode() & 0o7777, 0o600);
        if is_root {
            assert_eq!((found.uid(), found.gid()), (12345, 12346));
            // Like x2gobroker.conf, if only root and the group of the broker may read it.
            chown(&key, Some(0), Some(12346)).unwrap();
            write_file(&key, b"three", 0o640).unwrap();
            assert_eq!(fs::metadata(&key).unwrap().gid(), 12346);
        }
        let files = fs::read_dir(here.path()).unwrap();
        assert_eq!(files.count(), 2, "no temporary file is left");
    }

    #[test]
    fn new_files_belong_to_the_owner_of_their_directory() {
        let here = tempfile::tempdir().unwrap();
        if chown(here.path(), Some(12345), Some(12346)).is_err() {
            return; // Only root can change the owner.
        }
        let path = here.path().join("a");
        write_file(&path, b"", PRIVATE).unwrap();
        let found = fs::metadata(&path).unwrap();
        assert_eq!((found.uid(), found.gid()), (12345, 12346));
    }

    #[test]
    fn root_does_not_follow_links_of_a_service_to_texts() {
        let here = tempfile::tempdir().unwrap();
        let secret = here.path().join("secret");
        let link = here.path().join("service/revoked");
        fs::write(&secret, "secret").unwrap();
        fs::create_dir(here.path().join("service")).unwrap();
        symlink(&secret, &link).unwrap();
        assert_eq!(read_text(&link).unwrap(), "secret");
        // Only root can change the owner.
        if chown(here.path().join("service"), Some(12345), None).is_ok() {
            read_text(&link).unwrap_err();
        }
    }

    #[test]
    fn pipes_and_directories_are_refused_at_once() {
        let here = tempfile::tempdir().unwrap();
        let pipe = here.path().join("ca-address");
        nix::unistd::mkfifo(&pipe, Mode::S_IRWXU).unwrap();
        for path in [pipe.as_path(), here.path()] {
            let refused = read_text(path).unwrap_err().to_string();
            assert_eq!(refused, format!("{} is not a regular file", path.display()));
        }
    }
}
