//! The heap of the C library, whose size should follow what the daemon holds.
//!
//! glibc gives each thread an arena of its own, and keeps most of what is freed. The threads that parse documents
//! would thus each keep the memory of the largest work that they have ever done.

use std::time::Duration;

/// The time between two returns of free pages to the kernel.
const TRIM_INTERVAL: Duration = Duration::from_secs(30);

/// Makes all threads use one arena. Call it before threads are started.
pub(super) fn share_between_threads() {
    // SAFETY: the call takes only numbers, and no other thread allocates yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// Returns the free pages to the kernel from time to time.
pub(super) async fn keep_trimmed() {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        // SAFETY: the call locks the heap, and leaves all allocated blocks alone.
        #[cfg(target_env = "gnu")]
        let _ = tokio::task::spawn_blocking(|| unsafe { libc::malloc_trim(0) }).await;
    }
}
