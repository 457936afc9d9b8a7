//! The executor's changes to files, and what it needs to undo them.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use runtime::files::{FileError, cannot, directory_of, write_file, write_file_as};

use crate::host::{FileFacts, Host, Owner};

/// What the changed paths were before, in the order of the changes.
#[derive(Default)]
pub(crate) struct FileBackup(Vec<(PathBuf, Original)>);

enum Original {
    Missing,
    MissingDirectory,
    Link(PathBuf),
    File(FileFacts),
}

impl FileBackup {
    pub(crate) fn create_directory(&mut self, path: &Path, mode: u32) -> Result<(), FileError> {
        let missing: Vec<_> = path
            .ancestors()
            .take_while(|folder| !folder.exists())
            .collect();
        for folder in missing.into_iter().rev() {
            // Whatever the umask of root is.
            DirBuilder::new()
                .mode(mode)
                .create(folder)
                .and_then(|()| fs::set_permissions(folder, Permissions::from_mode(mode)))
                .map_err(cannot("create", folder))?;
            self.0.push((folder.to_owned(), Original::MissingDirectory));
        }
        Ok(())
    }

    pub(crate) fn write(
        &mut self,
        path: &Path,
        content: &[u8],
        mode: u32,
        owner: Option<Owner>,
    ) -> Result<(), FileError> {
        self.create_directory(directory_of(path), 0o755)?;
        self.replace(path, || match owner {
            Some(owner) => write_file_as(path, content, mode, (owner.user, owner.group)),
            None => write_file(path, content, mode),
        })
    }

    pub(crate) fn remove(&mut self, path: &Path) -> Result<(), FileError> {
        self.replace(path, || delete(path))
    }

    fn replace(
        &mut self,
        path: &Path,
        change: impl FnOnce() -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        let original = match path.read_link() {
            Ok(target) => Original::Link(target),
            Err(_no_link) => Host::local()
                .file(path)?
                .map_or(Original::Missing, Original::File),
        };
        change()?;
        self.0.push((path.to_owned(), original));
        Ok(())
    }

    /// Goes on after an error, and returns the first one.
    pub(crate) fn restore(self) -> Result<(), FileError> {
        let mut result = Ok(());
        for (path, original) in self.0.into_iter().rev() {
            result = result.and(match original {
                Original::Missing => delete(&path),
                Original::MissingDirectory => {
                    let _unless_used = fs::remove_dir(&path);
                    Ok(())
                }
                Original::Link(target) => delete(&path)
                    .and_then(|()| symlink(target, &path).map_err(cannot("write", &path))),
                Original::File(file) => {
                    Self::default().write(&path, &file.content, file.mode, Some(file.owner))
                }
            });
        }
        result
    }
}

pub(crate) fn set_group(path: &Path, group: u32, mode: u32) -> Result<(), FileError> {
    chown(path, None, Some(group))
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)))
        .map_err(cannot("write", path))
}

/// Follows no link.
pub(crate) fn delete(path: &Path) -> Result<(), FileError> {
    let deleted = match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    };
    deleted.map_err(cannot("remove", path))
}
