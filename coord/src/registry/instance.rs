//! The result of reading one registration.

use weir_model::requests::{Endpoint, Scheme};

/// The reason why a znode gives no endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unused {
    /// It is not in the registry's format, or lacks a host or a port.
    Malformed,
    /// It has more data than any registration.
    TooLarge,
    /// Its directory has too many znodes.
    TooMany,
    /// Its ACL does not let this host read it.
    NoAccess,
    /// Its program has taken it out of service, or given it the weight 0.
    Disabled,
    /// Its version is not `registry.version`.
    OtherVersion,
    /// Its group is not `registry.group`.
    OtherGroup,
    /// None of its protocols is based on HTTP.
    NotHttp,
    /// Its host name has no address.
    Unresolved,
    /// Its address is a loopback, link-local, multicast or unspecified one.
    LocalAddress,
    /// Its address lies outside `within`.
    OutsideWithin,
}

impl Unused {
    /// Returns true if the provider or the policy has asked for it.
    pub(super) const fn is_intended(self) -> bool {
        matches!(self, Self::Disabled | Self::OtherVersion | Self::OtherGroup)
    }

    /// Returns the name in metrics and logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::TooLarge => "too_large",
            Self::TooMany => "too_many",
            Self::NoAccess => "no_access",
            Self::Disabled => "disabled",
            Self::OtherVersion => "other_version",
            Self::OtherGroup => "other_group",
            Self::NotHttp => "not_http",
            Self::Unresolved => "unresolved",
            Self::LocalAddress => "local_address",
            Self::OutsideWithin => "outside_within",
        }
    }
}

/// The server that a znode names. Its host is not resolved or checked yet.
pub(super) type Instance = Result<Endpoint, Unused>;

/// Longest host name (RFC 1035).
const MAX_HOST_BYTES: usize = 253;

/// Checks the form of a host and a port. An IPv6 address may have brackets.
pub(super) fn instance(scheme: Scheme, host: &str, port: u16) -> Instance {
    let host = host.trim().trim_start_matches('[').trim_end_matches(']');
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
    if port == 0 || !(1..=MAX_HOST_BYTES).contains(&host.len()) || !host.bytes().all(is_legal) {
        return Err(Unused::Malformed);
    }
    let host = host.to_ascii_lowercase();
    Ok(Endpoint { scheme, host, port })
}
