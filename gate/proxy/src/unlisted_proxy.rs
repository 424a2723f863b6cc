//! The warning about a proxy that is missing from `trusted_proxies`.

use std::{
    hash::{BuildHasher as _, RandomState},
    net::IpAddr,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use http::HeaderValue;
use tracing::warn;

/// The number of different values of `X-Forwarded-For` after which a peer looks like a proxy.
const TELLING_VALUES: usize = 10;
/// Maximum number of observed peers. A further one replaces the peer with the fewest values.
const MAX_PEERS: usize = 32;

/// The untrusted peers that have sent `X-Forwarded-For`. A process warns about one of them, and then observes no more.
#[derive(Default)]
pub(crate) struct UnlistedProxies {
    has_warned: AtomicBool,
    hasher: RandomState,
    /// Each peer with the hashes of its values.
    peers: Mutex<Vec<(IpAddr, Vec<u64>)>>,
}

impl UnlistedProxies {
    /// Notes the header of an untrusted peer, and warns if the peer looks like a proxy.
    #[cold]
    pub(crate) fn observe(&self, peer: IpAddr, forwarded_for: &HeaderValue) {
        if self.is_first_proxy(peer, forwarded_for) {
            warn!(
                "{peer} has sent {TELLING_VALUES} different values of X-Forwarded-For, which the gate ignores, so all its clients \
                 share its limits; if it is your proxy, add it to `trusted_proxies` in [client] of the gate file"
            );
        }
    }

    fn is_first_proxy(&self, peer: IpAddr, forwarded_for: &HeaderValue) -> bool {
        if self.has_warned.load(Relaxed) {
            return false;
        }
        let hash = self.hasher.hash_one(forwarded_for);
        // No request waits for another thread. A proxy sends further values.
        let Ok(mut peers) = self.peers.try_lock() else {
            return false;
        };
        if let Some((_, values)) = peers.iter_mut().find(|(known, _)| *known == peer) {
            if !values.contains(&hash) {
                values.push(hash);
            }
            return values.len() >= TELLING_VALUES && !self.has_warned.swap(true, Relaxed);
        }
        if peers.len() == MAX_PEERS
            && let Some(fewest) = (0..MAX_PEERS).min_by_key(|&at| peers[at].1.len())
        {
            peers.remove(fewest);
        }
        peers.push((peer, vec![hash]));
        false
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_proxy_is_found_once_among_many_clients() {
        let observed = UnlistedProxies::default();
        let proxy = IpAddr::from([192, 0, 2, 1]);
        let mut clients = (0..).map(|bits| IpAddr::from(Ipv4Addr::from_bits(bits)));
        for value in 1..=3 * TELLING_VALUES {
            assert_eq!(
                observed.is_first_proxy(proxy, &value.into()),
                value == TELLING_VALUES
            );
            assert!(!observed.is_first_proxy(proxy, &value.into()));
            for client in clients.by_ref().take(MAX_PEERS - 1) {
                assert!(!observed.is_first_proxy(client, &value.into()));
            }
            assert!(observed.peers.lock().unwrap().len() <= MAX_PEERS);
        }
    }
}
