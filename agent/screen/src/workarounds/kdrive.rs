//! The workarounds for the X server KDrive.

use anyhow::Result;
use tokio::task::spawn_blocking;
use x11rb::rust_connection::RustConnection;

use crate::x11::Display;

/// Variables with which glibc keeps KDrive's frame buffers on the heap.
///
/// During a resize, another thread can write to a table that has just been freed. Returning the buffers to the kernel
/// lengthens that moment from 20 to 700 microseconds. Even when nothing is drawn, that thread looks ten times a second.
///
/// Symptom: now and then, a start or a resume crashes KDrive in `remote_screen_init`. Affects x2gokdrive 0.0.0.3.
pub(crate) const QUICK_RESIZES: &str =
    "MALLOC_MMAP_THRESHOLD_=33554432 MALLOC_TRIM_THRESHOLD_=134217728";

/// Takes KDrive's lowest free file descriptor, until the result is dropped.
///
/// KDrive closes its standard input, so any X client can get the descriptor 0. If that one leaves while KDrive waits for
/// its own client, this client gets the descriptor, and KDrive takes the 0 for an error of accept(2).
///
/// Symptom: a start or a resume never shows the session. Affects x2gokdrive 0.0.0.3.
pub(crate) async fn occupy_lowest_descriptor(session: Display) -> Result<RustConnection> {
    spawn_blocking(move || session.connect()).await?
}
