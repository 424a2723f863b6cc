//! The server of one command, as its responses have shown it.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// The facts about that server. All connections of the command share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Responder {
    is_in_world: Arc<AtomicBool>,
}

impl Responder {
    /// Returns true if a node with the record of a world has responded.
    pub(crate) fn is_in_world(&self) -> bool {
        self.is_in_world.load(Ordering::Relaxed)
    }

    /// Notes such a response.
    pub(crate) fn note_world(&self) {
        self.is_in_world.store(true, Ordering::Relaxed);
    }
}
