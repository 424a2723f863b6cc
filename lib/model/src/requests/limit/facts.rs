//! The view that limits have of a request.

use alloc::{borrow::Cow, string::String, vec::Vec};
use core::net::IpAddr;

use super::per::Per;

/// A request that has arrived at a gate, or that an access log describes.
pub trait RequestFacts {
    /// Returns the client's address, after trusted proxies.
    fn address(&self) -> IpAddr;
    /// Returns the name of the `[[auth]]` entry and of the customer.
    fn customer(&self) -> Option<(&str, &str)>;
    /// Returns the customer's user: the claim `sub` of a token, or the id of an API key.
    fn user(&self) -> Option<&str>;
    /// Returns the plan, which an anonymous client has too.
    fn plan(&self) -> Option<&str>;
    /// Returns the name of the route.
    fn route(&self) -> &str;
    /// Returns the method.
    fn method(&self) -> &str;
    /// Returns the methods that the request asks a service to take in place of that one, in upper case.
    fn overriding_methods(&self) -> Vec<String>;
    /// Returns the host in lower case, without its port.
    fn host(&self) -> Cow<'_, str>;
    /// Returns the decoded value of the segment `{name}`.
    fn variable(&self, name: &str) -> Option<Vec<u8>>;
    /// Returns the hash of a part for which [`Per::is_hashed`] holds, as keys have it.
    fn hashed_value(&self, part: &Per) -> Option<String>;
    /// Returns true if a line of the header contains one of the texts, which are in lower case, in any case.
    fn header_contains(&self, name: &str, spelling: Spelling, texts: &[String]) -> bool;
    /// Returns the string with this name in the body.
    fn body_field(&self, name: &str) -> Option<&str>;
}

/// The names under which a header is looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spelling {
    /// Only the given name counts.
    Exact,
    /// All characters other than letters and digits are alike, as for CGI and its heirs.
    Any,
}
