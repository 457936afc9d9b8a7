//! Settings of the C library's allocator.

use std::time::Duration;

/// How often services return free memory. This takes milliseconds.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);

/// Returns free memory to the system. By itself, the C library returns only the end of its heap, and after
/// many connections some small value is almost always in use there.
#[expect(unsafe_code, reason = "there is no safe function for this call")]
pub(super) fn return_free() {
    // SAFETY: any thread may call malloc_trim(3) at any time.
    unsafe { nix::libc::malloc_trim(0) };
}

/// Makes all threads share one heap. Each further heap reserves 64 MB of address space, so a command with many
/// threads would fail under `ulimit -v`. Services keep their heaps, which threads can use at the same time.
#[expect(unsafe_code, reason = "there is no safe function for this call")]
pub fn use_one_heap() {
    // SAFETY: this parameter of mallopt(3) only limits the creation of further heaps.
    unsafe { nix::libc::mallopt(nix::libc::M_ARENA_MAX, 1) };
}
