//! The hashes of clients and endpoints for `sticky`. They have no seed and must not change, so that gates of
//! all versions agree.

use std::net::IpAddr;

use http::HeaderMap;
use weir_admission::{Identity, client_network};
use weir_fields::cookies;
use weir_model::requests::Sticky;

use super::target::Target;

/// Returns the hash of a client; `None` if its request lacks the header or the cookie.
pub(super) fn client_hash(
    sticky: &Sticky,
    address: IpAddr,
    identity: Option<&Identity>,
    headers: &HeaderMap,
) -> Option<u64> {
    let of_value = |value: &[u8]| (!value.is_empty()).then(|| hash(&[value]));
    match (sticky, identity) {
        (Sticky::Header(name), _) => of_value(headers.get(name)?.as_bytes()),
        (Sticky::Cookie(name), _) => of_value(cookies(headers, name).next()?),
        (Sticky::Customer, Some(known)) => {
            Some(hash(&[known.auth.as_bytes(), known.customer.as_bytes()]))
        }
        (Sticky::Customer | Sticky::Address, _) => match client_network(address) {
            IpAddr::V4(address) => of_value(&address.octets()),
            IpAddr::V6(network) => of_value(&network.octets()),
        },
    }
}

pub(super) fn endpoint_hash(target: &Target) -> u64 {
    let name = target.endpoint.resolved_name().unwrap_or_default();
    hash(&[name.as_bytes(), target.url.as_bytes()])
}

fn hash(parts: &[&[u8]]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part).update(&[0]);
    }
    let mut bytes = [0; 8];
    hasher.finalize_xof().fill(&mut bytes);
    u64::from_le_bytes(bytes)
}
