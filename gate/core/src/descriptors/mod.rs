//! The rules of Envoy's rate limit service: which limit applies to a descriptor, and what the answer
//! to a request is.
//!
//! 1. [`Limits::add`] checks a [`Document`], from a file or from xDS.
//! 2. [`Limits::select`] finds the limit of each descriptor of a [`Request`].
//! 3. The caller counts, and makes a [`Status`] for each descriptor.
//! 4. [`is_over`] combines them.
//!
//! The type parameter `M` is the metadata of a limit, which this module only carries.

mod answer;
mod document;
mod entry;
mod limit;
mod request;
mod tree;

pub use answer::{Count, Hits, Selection, Status, is_over, tightest};
pub use document::{Document, DocumentError, LimitRule, Located, Position, Problem, Rule};
pub use entry::Entry;
pub use limit::{Limit, Rate, Unit};
pub use request::{Descriptor, MAX_DESCRIPTORS, Override, Request, RequestError};
pub use tree::Limits;
