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

/// Runs a service that opens many lasting connections at its start.
///
/// For that time, each large block gets fresh pages, so the unused parts of the connections' buffers take no memory.
/// Later, such blocks come from the heap again, because fresh pages cost system calls and page faults.
pub async fn with_fresh_pages_at_start<T>(service: impl Future<Output = T>) -> T {
    let mut service = std::pin::pin!(service);
    set_mmap_threshold(HTTP2_BUFFER_BYTES);
    let early_end = tokio::time::timeout(START_DURATION, &mut service).await;
    set_mmap_threshold(LARGEST_USUAL_BLOCK_BYTES);
    match early_end {
        Ok(result) => result,
        Err(_still_running) => service.await,
    }
}

/// The threshold for shrinking the heap is twice as high, as when the C library adjusts both by itself.
#[expect(unsafe_code, reason = "there is no safe function for this call")]
fn set_mmap_threshold(bytes: i32) {
    use nix::libc::{M_MMAP_THRESHOLD, M_TRIM_THRESHOLD, mallopt};
    for (parameter, value) in [(M_MMAP_THRESHOLD, bytes), (M_TRIM_THRESHOLD, 2 * bytes)] {
        // SAFETY: these parameters of mallopt(3) only select when the C library gets and returns pages.
        unsafe { mallopt(parameter, value) };
    }
}

/// Enough to connect to 5,000 agents.
const START_DURATION: Duration = Duration::from_secs(30);
const HTTP2_BUFFER_BYTES: i32 = 16 << 10;
const LARGEST_USUAL_BLOCK_BYTES: i32 = 2 << 20;
