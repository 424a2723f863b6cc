//! The `requests` document: routes, services, authentication and request limits.
//!
//! The types are plain data, checked and with all defaults filled in. Entries refer to each other
//! by their position in [`Requests`].

mod auth;
mod change;
mod document;
mod key;
mod limit;
mod route;
mod service;

pub use auth::{Auth, Credential, Jwt};
pub use change::{EntryChange, changes};
pub use document::Requests;
pub use key::{ApiKey, KeyError, MAX_KEYS};
pub use limit::{Allowance, AnswerCost, Per, RequestLimit, Window};
pub use route::{Cors, HeaderPart, Priority, RequestHeaders, Route};
pub use service::{Endpoint, Registry, RegistryFormat, Scheme, Service, Source};
