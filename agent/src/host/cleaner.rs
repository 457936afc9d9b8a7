//! The process of x2gocleansessions.

use runtime::procfs::Process;

/// Returns whether this process is the cleaner.
pub fn is_cleaner(process: &Process) -> bool {
    process.owner() == Some(0)
        && process
            .stat()
            .is_some_and(|it| it.name == "x2gocleansessio")
}
