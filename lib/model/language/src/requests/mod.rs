//! The language of requests files: it turns text into [`Requests`](weir_model::requests::Requests), or
//! reports all problems at once.
//!
//! `root` reads the names of all entries first, so that an error in one entry causes none in those
//! that refer to it. Each kind of entry has a file of its own, and `overlaps` compares routes.

mod action;
pub(super) mod amount;
mod auth;
mod cost;
pub(super) mod flag;
mod foreign;
mod headers;
mod language;
mod limit;
mod names;
mod overlaps;
mod overrides;
mod pages;
mod root;
mod route;
mod service;
mod surprises;
pub(super) mod web;

pub use amount::bytes;
pub use foreign::absent_feature;
pub use headers::{FORWARDED_PREFIX, is_always_replaced};
pub use language::Scope;
pub use names::is_application_name;
pub use overrides::{Catalog, Edit};
pub use root::{check, is_requests_file, parse};
