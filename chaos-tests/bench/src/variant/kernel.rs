//! Counters of driver and network stack.

use std::{fs::File, os::unix::fs::FileExt as _};

use anyhow::{Context as _, Result};
use weir_chaos::{command, namespace::Namespace};

use super::installed::Installed;
use crate::testbed::{Counters, Site};

/// Size of a buffer for either table.
const TABLE_BYTES: usize = 32 << 10;

/// Counter of the packets that an XDP program drops at an interface.
#[derive(Debug)]
pub(super) struct XdpDrops {
    namespace: Namespace,
    interface: String,
    before: u64,
}

impl XdpDrops {
    /// Starts to count.
    pub(super) fn at(site: &Site) -> Result<Self> {
        let mut drops = Self {
            namespace: site.namespace.clone(),
            interface: site.interface.clone(),
            before: 0,
        };
        drops.before = drops.dropped()?;
        Ok(drops)
    }
}

impl Installed for XdpDrops {
    fn dropped(&mut self) -> Result<u64> {
        let mut ethtool = self.namespace.command("ethtool");
        let text = command::run(ethtool.args(["-S", &self.interface]))?;
        let sum = sum_of(&text, "_xdp_drops");
        Ok(sum.context("the driver counts no XDP drops: is it veth?")? - self.before)
    }
}

/// Counter of the packets that are dropped at tc or at netdev ingress: those that the interface received, minus those
/// that reached the network layer.
pub(super) struct IngressDrops {
    passed: NetworkLayer,
    before: u64,
    received: Counters,
}

impl IngressDrops {
    /// Starts to count.
    pub(super) fn at(site: &Site) -> Result<Self> {
        let passed = NetworkLayer::of(&site.namespace)?;
        let received = site.counters()?;
        Ok(Self {
            before: received.read()?.saturating_sub(passed.received()?),
            passed,
            received,
        })
    }
}

impl Installed for IngressDrops {
    fn dropped(&mut self) -> Result<u64> {
        // Packets that arrive between the two readings may have been received but not counted as passed. This
        // order counts them as neither.
        let received = self.received.read()?;
        let passed = self.passed.received()?;
        Ok(received.saturating_sub(passed).saturating_sub(self.before))
    }
}

/// Counter of the packets that reached a namespace's network layer, since no earlier hook dropped them.
#[derive(Debug)]
pub(super) struct NetworkLayer {
    v4: File,
    v6: File,
}

impl NetworkLayer {
    pub(super) fn of(namespace: &Namespace) -> Result<Self> {
        let open = |name: &str| {
            let path = format!("/proc/thread-self/net/{name}");
            let file = namespace.inside(|| File::open(&path))?;
            file.with_context(|| path.clone())
        };
        Ok(Self {
            v4: open("snmp")?,
            v6: open("snmp6")?,
        })
    }

    pub(super) fn received(&self) -> Result<u64> {
        let v4 = received4(&text(&self.v4)?).context("no InReceives in /proc/net/snmp")?;
        let v6 = received6(&text(&self.v6)?).context("no Ip6InReceives in /proc/net/snmp6")?;
        Ok(v4 + v6)
    }
}

fn text(file: &File) -> Result<String> {
    let mut bytes = vec![0; TABLE_BYTES];
    let mut length = 0;
    // The kernel returns such tables in pieces.
    while length < bytes.len() {
        match file.read_at(&mut bytes[length..], length as u64)? {
            0 => break,
            more => length += more,
        }
    }
    Ok(String::from_utf8_lossy(&bytes[..length]).into_owned())
}

/// Parses a table with a line of names and a line of values in the same order.
fn received4(table: &str) -> Option<u64> {
    let mut lines = table.lines().filter_map(|line| line.strip_prefix("Ip: "));
    let (names, values) = (lines.next()?, lines.next()?);
    let mut columns = names.split(' ').zip(values.split(' '));
    let (_, value) = columns.find(|(name, _)| *name == "InReceives")?;
    value.parse().ok()
}

/// Parses a table with one name and value on each line.
fn received6(table: &str) -> Option<u64> {
    let mut lines = table.lines().map(str::split_whitespace);
    let mut line = lines.find(|line| line.clone().next() == Some("Ip6InReceives"))?;
    line.nth(1)?.parse().ok()
}

/// Returns the sum of the statistics whose names have this ending; `None` if there is none.
fn sum_of(statistics: &str, ending: &str) -> Option<u64> {
    let mut sum = None;
    for line in statistics.lines() {
        let Some((name, value)) = line.split_once(": ") else {
            continue;
        };
        if name.ends_with(ending) {
            *sum.get_or_insert(0) += value.trim().parse::<u64>().ok()?;
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_over_queues() {
        let text = "NIC statistics:\n     peer_ifindex: 5\n     rx_queue_0_xdp_drops: 40\n     \
                    rx_queue_1_xdp_drops: 2\n";
        assert_eq!(sum_of(text, "_xdp_drops"), Some(42));
        assert_eq!(sum_of(text, "_none"), None);
    }

    #[test]
    fn reads_what_reached_the_network_layer() {
        let v4 = "Ip: Forwarding InReceives InHdrErrors\nIp: 1 77 0\nIcmp: InMsgs\nIcmp: 3\n";
        assert_eq!(received4(v4), Some(77));
        assert_eq!(received4("Icmp: InMsgs\nIcmp: 3\n"), None);
        assert_eq!(
            received6("Ip6InReceives    \t5\nIp6InHdrErrors 1\n"),
            Some(5)
        );
        assert_eq!(received6("Ip6InHdrErrors 1\n"), None);
    }
}
