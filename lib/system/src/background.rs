//! Work that must not block a runtime.

use std::panic::resume_unwind;

use tokio::task::spawn_blocking;

/// Runs work in another thread, where it delays no tick and no request. Its panic continues in the caller.
pub async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        // The runtime is shutting down, and will drop the caller.
        Err(_) => std::future::pending().await,
    }
}
