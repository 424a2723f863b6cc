//! A pointer to shared data, for targets with and without atomics.

/// A reference-counted pointer to data that several messages share. Targets without atomic pointers
/// have no threads and use [`Rc`](alloc::rc::Rc).
#[cfg(target_has_atomic = "ptr")]
pub type Shared<T> = alloc::sync::Arc<T>;
/// A reference-counted pointer to data that several messages share.
#[cfg(not(target_has_atomic = "ptr"))]
pub type Shared<T> = alloc::rc::Rc<T>;
