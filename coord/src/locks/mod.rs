//! Locks for users. A holder can tell until when nobody else can hold its lock.
//!
//! The znodes are those of Curator's `InterProcessMutex`, or of its `InterProcessSemaphoreV2` if the lock has
//! several slots, so Java and Python services respect the same locks.
//!
//! ```no_run
//! # use std::time::Duration;
//! # async fn back_up(locks: weir_coord::locks::Locks) -> anyhow::Result<()> {
//! let held = locks.lock("backup").wait(Duration::from_secs(30)).await?;
//! let fence = held.fence();
//! held.run(async { println!("writing with fence {fence}") }).await?;
//! held.release().await;
//! # Ok(()) }
//! ```

mod acquire;
mod beat;
mod client;
mod expiry;
mod failure;
mod held;
mod kept;
mod lock;
mod name;
mod note;
mod once;
mod places;
mod slots;

pub use client::{LOCK_SESSION_TIMEOUT, Locks, Take};
pub use expiry::expire_kept_locks;
pub use failure::{KEY_BYTES_MAX, LOCK_NAME_MAX, LockFailure, Lost, SLOTS_MAX};
pub use held::{Held, Keep};
pub use name::is_znode_path;
pub use places::{KeptPlace, LockState, Place};
