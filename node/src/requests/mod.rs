//! The `requests` document, the API keys and the overrides on this host: their copy, the operators' service, and
//! the feed for gates. Nothing here passes through the daemon's loop, so packet limits never wait for it.

mod copy;
mod feed;
mod import;
mod keys;
mod losses;
mod old_gates;
mod overrides;
mod revoked;
mod saved;
mod service;
mod small_limits;
mod strict_since;
mod versions;

pub use copy::{DocumentWatch, LocalCopy, RecordsWatch, RequestsDocument, services_of};
pub use feed::FeedService;
pub(crate) use old_gates::OldGates;
pub(crate) use revoked::FILE as REVOKED_FILE;
pub(crate) use saved::FILE;
pub use service::RequestsService;
pub use strict_since::follow_strict_since;
pub(crate) use versions::status;
