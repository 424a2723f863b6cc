//! The content of a requests file.

use alloc::vec::Vec;

use super::{auth::Auth, limit::RequestLimit, route::Route, service::Service, version::Version};

/// A checked requests file. Each list has the order of the file, and unique names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// The version of the language, which selects defaults.
    pub version: Version,
    /// The `[[route]]` entries. No two have the same host, path and method.
    pub routes: Vec<Route>,
    /// The `[[service]]` entries.
    pub services: Vec<Service>,
    /// The `[[auth]]` entries.
    pub auths: Vec<Auth>,
    /// The `[[limit]]` entries.
    pub limits: Vec<RequestLimit>,
}
