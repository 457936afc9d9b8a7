//! Detection of a full disk.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::path::Path;

use nix::sys::statvfs::statvfs;
use proto::{Code, Problem};

/// Returns whether an error, or one of its sources, is due to a full disk or an exhausted quota.
pub fn is_disk_full(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| {
            matches!(
                cause.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            )
        })
}

/// Returns a problem if no file can be written to the disk of this directory. Blocks.
pub fn full_disk(directory: &Path) -> Option<Problem> {
    let disk = statvfs(directory).ok()?;
    // A file system without a fixed number of blocks or inodes reports 0 for both total and free ones.
    let has_no_block = disk.blocks() > 0 && disk.blocks_available() == 0;
    let has_no_inode = disk.files() > 0 && disk.files_available() == 0;
    let directory = directory.display();
    (has_no_block || has_no_inode).then(|| {
        let text = format!("the disk of {directory} is full, so changes are lost with a restart");
        let remedy = format!("free some space; see: df {directory}; df --inodes {directory}");
        Problem::new(Code::DiskFull, text).with_remedy(remedy)
    })
}
