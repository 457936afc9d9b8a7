//! Why a transfer has failed, in words for its user.

use std::io;

use nix::errno::Errno;
use proto::{Text, text};

pub(super) fn reason_of(error: &anyhow::Error) -> Text {
    let own = error.chain().find_map(|cause| {
        let inner = cause
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        cause
            .downcast_ref::<Text>()
            .or_else(|| inner?.downcast_ref())
    });
    if let Some(text) = own {
        return text.clone();
    }
    let cause = error.root_cause();
    let number = cause
        .downcast_ref::<io::Error>()
        .and_then(io::Error::raw_os_error);
    match number
        .map(Errno::from_raw)
        .or(cause.downcast_ref().copied())
    {
        Some(Errno::EACCES | Errno::EPERM) => text!("Permission denied."),
        Some(Errno::ENOENT) => text!("No such file or directory."),
        Some(Errno::ENOSPC) => text!("No space left on device."),
        Some(Errno::EDQUOT) => text!("Disk quota exceeded."),
        Some(Errno::EROFS) => text!("Read-only file system."),
        Some(Errno::EFBIG) => text!("File too large."),
        Some(Errno::ENAMETOOLONG) => text!("File name too long."),
        _ => {
            let words = cause.to_string();
            format!("{}.", words.split(" (os error").next().unwrap_or_default()).into()
        }
    }
}
