//! The documents, API keys and overrides on their way from the source to the leader of each other region.
//!
//! Each subject has a stream of its own, so a large or refused one delays no other. The leader compares what is
//! offered with what is stored, and so completes whatever its predecessor left undone.

mod differences;
mod files;
mod leading;
mod progress;
mod receiving;
mod sending;
mod service;
mod tables;

pub(crate) use differences::differences;
pub(crate) use leading::copy_documents;
pub(crate) use service::DocumentsService;
