//! The usual limiters of Linux hosts: nftables and iptables.

use anyhow::{Context as _, Result};
use weir_chaos::{command, namespace::Namespace};

use super::{
    allowance::{Allowance, TABLE_ENTRIES},
    installed::Installed,
    kernel::IngressDrops,
};
use crate::{
    frame::{Family, PORT},
    testbed::Site,
};

/// Number of buckets in hashlimit's table.
const HASHLIMIT_BUCKETS: u32 = TABLE_ENTRIES;
/// Time until hashlimit removes an idle source, and interval of its clean-up. Both exceed the length of a
/// benchmark, so no source is added twice.
const HASHLIMIT_MEMORY_MS: u32 = 3_600_000;

/// The packets that a rule with a limit drops.
#[derive(Clone, Copy, Debug)]
pub(super) enum Drops {
    /// Those above a limit.
    Above(Allowance),
    /// Those within a limit that no source of a large pool reaches. The work is that for packets that pass,
    /// and the stack gets none.
    Within,
}

impl Drops {
    /// Returns the limit, and the rule's word for this kind of packets.
    const fn limit(self, [above, within]: [&str; 2]) -> (Allowance, &str) {
        const PLENTY: Allowance = Allowance {
            packets: 1_000,
            hourly: false,
            burst: 1_000,
        };
        match self {
            Self::Above(allowance) => (allowance, above),
            Self::Within => (PLENTY, within),
        }
    }
}

/// An nftables rule at netdev ingress, the earliest hook of nftables.
///
/// The rule's own counters would cost time, and reading them lists every element of the set.
pub(super) struct Nft(IngressDrops);

impl Nft {
    /// Limits each source, with a dynamic set.
    pub(super) fn limit(site: &Site, family: Family, drops: Drops) -> Result<Self> {
        let (allowance, side) = drops.limit(["over", ""]);
        let (kind, source) = match family {
            Family::V4 => ("ipv4_addr", "ip saddr"),
            Family::V6 => ("ipv6_addr", "ip6 saddr"),
        };
        let set = format!("set sources {{ type {kind}; size {TABLE_ENTRIES}; flags dynamic; }}");
        let rule = format!(
            "udp dport {PORT} add @sources {{ {source} limit rate {side} {packets}/{period} \
             burst {burst} packets }} drop",
            packets = allowance.packets,
            period = if allowance.hourly { "hour" } else { "second" },
            burst = allowance.burst,
        );
        Self::set_up(site, &set, &rule)
    }

    /// Creates one rule and its set.
    pub(super) fn set_up(site: &Site, set: &str, rule: &str) -> Result<Self> {
        let ruleset = format!(
            "table netdev bench {{\n{set}\nchain ingress {{\n\
             type filter hook ingress device \"{interface}\" priority -500; policy accept;\n\
             {rule}\n}}\n}}\n",
            interface = site.interface,
        );
        let mut nft = site.namespace.command("nft");
        command::run_with_input(nft.args(["-f", "-"]), &ruleset)?;
        IngressDrops::at(site).map(Self)
    }
}

impl Installed for Nft {
    fn dropped(&mut self) -> Result<u64> {
        self.0.dropped()
    }
}

/// A rule in the raw table of iptables, before connection tracking.
pub(super) struct Iptables(Namespace);

impl Iptables {
    /// Limits each source.
    pub(super) fn hashlimit(site: &Site, drops: Drops) -> Result<Self> {
        let (allowance, side) = drops.limit(["above", "upto"]);
        let matches = format!(
            "-p udp --dport {PORT} -m hashlimit \
             --hashlimit-name bench --hashlimit-mode srcip --hashlimit-{side} {packets}/{period} \
             --hashlimit-burst {burst} --hashlimit-htable-size {HASHLIMIT_BUCKETS} \
             --hashlimit-htable-max {TABLE_ENTRIES} --hashlimit-htable-expire {HASHLIMIT_MEMORY_MS} \
             --hashlimit-htable-gcinterval {HASHLIMIT_MEMORY_MS}",
            packets = allowance.packets,
            period = if allowance.hourly { "hour" } else { "sec" },
            burst = allowance.burst,
        );
        Self::set_up(site, &matches)
    }

    /// Drops matching packets.
    pub(super) fn set_up(site: &Site, matches: &str) -> Result<Self> {
        let rule = format!(
            "-t raw -A PREROUTING -i {} {matches} -j DROP",
            site.interface
        );
        let mut iptables = site.namespace.command("iptables-legacy");
        command::run(iptables.args(rule.split_whitespace()))?;
        Ok(Self(site.namespace.clone()))
    }
}

impl Installed for Iptables {
    fn dropped(&mut self) -> Result<u64> {
        let mut iptables = self.0.command("iptables-legacy");
        let text = command::run(iptables.args("-t raw -S PREROUTING -v".split(' ')))?;
        counted_by(&text).with_context(|| format!("no counted rule in {text}"))
    }
}

/// Parses `-A PREROUTING … -c PACKETS BYTES -j DROP`.
fn counted_by(rules: &str) -> Option<u64> {
    let rule = rules.lines().find(|line| line.ends_with("-j DROP"))?;
    let (_, counts) = rule.split_once(" -c ")?;
    counts.split(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_the_tools_print() {
        let rules =
            "-P PREROUTING ACCEPT -c 0 0\n-A PREROUTING -p udp -m hashlimit -c 34 2040 -j DROP\n";
        assert_eq!(counted_by(rules), Some(34));
        assert_eq!(counted_by("-P PREROUTING ACCEPT -c 0 0\n"), None);
    }
}
