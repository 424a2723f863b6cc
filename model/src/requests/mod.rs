//! The `requests` document: routes, actions, services, authentication and request limits.
//!
//! The types are plain data, checked and with all defaults filled in. Entries refer to each other
//! by their position in [`Requests`].

mod action;
mod auth;
mod change;
mod cost;
mod document;
mod flag;
mod key;
mod limit;
mod overrides;
mod route;
mod service;
mod version;

pub use action::{Action, push_attribute};
pub use auth::*;
pub use change::{EntryChange, changes};
pub use cost::*;
pub use document::Requests;
pub use flag::{Flag, FlagKind, FlagValue};
pub use key::*;
pub use limit::*;
pub use overrides::{Misfit, Numbers, Override, Setting, Terms};
pub use route::*;
pub use service::*;
pub use version::{Defaults, Version};
