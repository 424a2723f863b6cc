//! The rules of Envoy's rate limit service: which limit applies to a descriptor, and what the answer
//! to a request is.
//!
//! 1. [`Limits::add`] checks a [`Document`], from a file or from xDS.
//! 2. [`Limits::select`] makes a [`Status`] for each limit of each descriptor of a [`Request`].
//! 3. The caller counts, and adds a [`Count`] to each status.
//! 4. A [`CountedStatuses`] combines them.
//!
//! The type parameter `M` is the metadata of a limit, which this module only carries.

mod answer;
mod decision;
mod document;
mod entry;
mod level;
mod limit;
mod prefixes;
mod request;
mod tree;

pub use answer::{Count, Hits, Selection, Status, Windows};
pub use decision::{Backend, CountedStatuses};
pub use document::{Document, DocumentError, LimitRule, Located, Position, Problem, Rule};
pub use entry::Entry;
pub use limit::{Dots, Limit, Rate, Unit};
pub use request::{Descriptor, MAX_DESCRIPTORS, Override, Request, RequestError};
pub use tree::Limits;
