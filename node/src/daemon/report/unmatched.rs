//! Limits that have never matched a packet, with a likely reason.

use std::{collections::HashSet, net::IpAddr};

use nix::ifaddrs::getifaddrs;
use weir_abi::{Reason, Totals};
use weir_model::{Limit, LimitId, prefix::Prefix};

use super::view::View;

/// Limits that have never matched a packet, and facts that suggest a reason.
pub(super) struct Unmatched {
    limits: HashSet<LimitId>,
    totals: Totals,
    addresses: Vec<Prefix>,
    /// Lists that were never read on this host.
    missing_lists: HashSet<String>,
}

impl View<'_> {
    /// Finds the limits whose counters are all zero.
    pub(super) fn unmatched(&self) -> Unmatched {
        let dataplane = self.enforcement.dataplane();
        let counters = dataplane
            .and_then(|maps| maps.counters().ok())
            .unwrap_or_default();
        let never = counters.limits.iter().filter(|limit| {
            let counted = &limit.counters;
            let packets = [
                counted.passed,
                counted.over_limit,
                counted.closed,
                counted.contended,
                counted.refused_elsewhere,
            ];
            packets.iter().all(|tally| tally.packets == 0)
        });
        let lists = self.policy().limits.iter();
        let lists = lists.flat_map(|limit| limit.matches.lists());
        let is_missing = |path: &&str| self.enforcement.lists().is_missing(path);
        Unmatched {
            limits: never.map(|limit| limit.limit).collect(),
            totals: counters.totals,
            addresses: addresses(),
            missing_lists: lists.filter(is_missing).map(str::to_owned).collect(),
        }
    }
}

impl Unmatched {
    /// Returns a likely reason why a limit has never matched a packet on this host; `None` if it has, or is
    /// under experiment.
    pub(super) fn reason(&self, limit: &Limit) -> Option<String> {
        // A limit under experiment may have no source in its arms.
        if !self.limits.contains(&limit.id) || limit.matches.arms.is_some() {
            return None;
        }
        let packets = |reason| self.totals.by_reason[reason as usize].packets;
        if self.totals.received.packets == 0 {
            return Some(String::from(
                "no packet has arrived on the interfaces of the node file",
            ));
        }
        let mut lists = limit.matches.lists();
        if let Some(path) = lists.find(|path| self.missing_lists.contains(*path)) {
            return Some(format!(
                "the list {path} cannot be used on this host; see the daemon's log"
            ));
        }
        let to = &limit.matches.to;
        let is_own = |prefix: &Prefix| self.addresses.iter().any(|own| prefix.contains(*own));
        if limit.matches.to_file.is_none() && !to.is_empty() && !to.iter().any(is_own) {
            return Some(String::from(
                "`to` has no address of this host. Limits apply before address translation (Docker, \
                 Kubernetes): write the host's address and the published port, not those of the container. In a \
                 tunnel the outer address counts",
            ));
        }
        let ports = if limit.matches.ports.is_empty() {
            ""
        } else {
            "`ports` are those before address translation (Docker, Kubernetes); "
        };
        let exempt = match packets(Reason::Management) {
            0 => String::new(),
            more => format!(
                "; {more} packets passed before all limits, because `management` allows them or hosts need them"
            ),
        };
        Some(format!(
            "{ports}packets may come over another interface or address family, or in a tunnel{exempt}"
        ))
    }
}

fn addresses() -> Vec<Prefix> {
    let interfaces = getifaddrs().into_iter().flatten();
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address
            .as_sockaddr_in()
            .map(|address| IpAddr::V4(address.ip()));
        let v6 = address
            .as_sockaddr_in6()
            .map(|address| IpAddr::V6(address.ip()));
        v4.or(v6)
    });
    let whole =
        |address: IpAddr| Prefix::containing(address, if address.is_ipv4() { 32 } else { 128 });
    addresses.filter_map(whole).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_names_address_translation_where_it_is_likely() {
        let policy = weir_language::parse(
            "version = 1\n[[limit]]\nname = \"shop\"\nto = [\"172.17.0.2\"]\nrate = \"10 packets/s\"\n\
             [[limit]]\nname = \"all\"\nrate = \"10 packets/s\"\n\
             [[limit]]\nname = \"host\"\nto = [\"192.0.2.0/24\"]\nrate = \"10 packets/s\"\n\
             [[limit]]\nname = \"listed\"\nfrom_file = \"/us.txt\"\nrate = \"10 packets/s\"\n",
        );
        let policy = policy.unwrap();
        let limit = |name| policy.limit(LimitId::of(name)).unwrap();
        let mut unmatched = Unmatched {
            limits: ["shop", "host", "listed"].map(LimitId::of).into(),
            totals: Totals::default(),
            addresses: vec!["192.0.2.7/32".parse().unwrap()],
            missing_lists: HashSet::from(["/us.txt".to_owned()]),
        };
        assert_eq!(unmatched.reason(limit("all")), None, "it has matched");
        let reason = |unmatched: &Unmatched, name| unmatched.reason(limit(name)).unwrap();
        assert!(reason(&unmatched, "shop").contains("no packet has arrived"));
        unmatched.totals.received.packets = 7;
        unmatched.totals.by_reason[Reason::Management as usize].packets = 5;
        assert!(reason(&unmatched, "shop").contains("no address of this host"));
        assert!(reason(&unmatched, "host").contains("5 packets passed before"));
        assert!(reason(&unmatched, "listed").contains("the list /us.txt cannot be used"));
    }
}
