//! Faults of the control network: nftables rules in the router, which forwards every message between hosts
//! and ZooKeeper servers.
//!
//! All rules are replaced atomically, so there is no moment without them. Test traffic comes from other
//! addresses than the control plane, so no rule matches it.

use std::{net::Ipv4Addr, process::Command};

use anyhow::{Context as _, Result};

use crate::{command, namespace::Namespace};

/// Name of the nftables table.
const TABLE: &str = "weir-faults";

/// A fault for packets from any address of `from` to any of `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NetworkFault {
    /// Source addresses.
    pub from: Vec<Ipv4Addr>,
    /// Destination addresses.
    pub to: Vec<Ipv4Addr>,
    /// Kind of fault.
    pub how: NetworkFaultKind,
}

/// Kinds of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NetworkFaultKind {
    /// Drops this percentage of packets.
    Lose(u8),
    /// Drops all packets from and to this TCP port.
    ClosePort(u16),
    /// Drops the flood, from any source.
    HoldFlood,
    /// Duplicates this percentage of packets.
    Repeat(u8),
    /// Resets the connections of this share of TCP segments, in parts of ten thousand.
    Reset(u16),
}

/// Current faults of a fleet's control network.
#[derive(Debug)]
pub(crate) struct Network {
    router: Namespace,
    faults: Vec<(usize, NetworkFault)>,
    next: usize,
}

impl Network {
    /// Returns a network without faults.
    pub(crate) const fn of(router: Namespace) -> Self {
        Self {
            router,
            faults: Vec::new(),
            next: 0,
        }
    }

    /// Adds faults, and returns the ticket that removes them.
    pub(crate) fn add_faults(&mut self, faults: Vec<NetworkFault>) -> Result<usize> {
        let ticket = self.next;
        self.next += 1;
        let new = faults.into_iter().map(|new| (ticket, new));
        self.faults.extend(new);
        self.apply()?;
        Ok(ticket)
    }

    /// Removes the faults of a ticket.
    pub(crate) fn remove_faults(&mut self, ticket: usize) -> Result<()> {
        self.faults.retain(|(other, _)| *other != ticket);
        self.apply()
    }

    fn apply(&self) -> Result<()> {
        let text = rules(self.faults.iter().map(|(_, disturbance)| disturbance));
        let mut nft = Command::new("nsenter");
        nft.arg(format!("--net={}", self.router.path().display()))
            .args(["--", "nft", "-f", "-"]);
        command::run_with_input(&mut nft, &text)
            .map(drop)
            .with_context(|| format!("nftables refuses these rules:\n{text}"))
    }
}

/// Returns the whole table in the language of nftables. Drop rules come last, after the rules that duplicate
/// or reset.
fn rules<'a>(faults: impl Iterator<Item = &'a NetworkFault>) -> String {
    let mut text = format!(
        "table ip {TABLE}\ndelete table ip {TABLE}\ntable ip {TABLE} {{\n chain disturb {{\n  \
         type filter hook forward priority 0;\n"
    );
    let mut all: Vec<&NetworkFault> = faults.collect();
    all.sort_by_key(|disturbance| match disturbance.how {
        NetworkFaultKind::Lose(_)
        | NetworkFaultKind::ClosePort(_)
        | NetworkFaultKind::HoldFlood => 0,
        NetworkFaultKind::Reset(_) => 1,
        NetworkFaultKind::Repeat(_) => 2,
    });
    for NetworkFault { from, to, how } in all {
        let from = set(from);
        match how {
            NetworkFaultKind::Lose(percent) => {
                let share = share(u16::from(*percent), 100);
                text.push_str(&format!(
                    "  ip saddr {from} ip daddr {} {share}drop\n",
                    set(to)
                ));
            }
            NetworkFaultKind::HoldFlood => {
                let (to, port) = (set(to), super::plan::LIMITED_PORT);
                text.push_str(&format!("  ip daddr {to} udp dport {port} drop\n"));
            }
            NetworkFaultKind::ClosePort(port) => {
                for end in ["sport", "dport"] {
                    let to = set(to);
                    text.push_str(&format!(
                        "  ip saddr {from} ip daddr {to} tcp {end} {port} drop\n"
                    ));
                }
            }
            NetworkFaultKind::Reset(part) => {
                let share = share(*part, 10_000);
                text.push_str(&format!(
                    "  ip saddr {from} ip daddr {} meta l4proto tcp {share}reject with tcp reset\n",
                    set(to)
                ));
            }
            // The destination of the copy must be named.
            NetworkFaultKind::Repeat(percent) => {
                for one in to {
                    let share = share(u16::from(*percent), 100);
                    text.push_str(&format!(
                        "  ip saddr {from} ip daddr {one} {share}dup to {one}\n"
                    ));
                }
            }
        }
    }
    text.push_str(" }\n}\n");
    text
}

fn set(addresses: &[Ipv4Addr]) -> String {
    let addresses: Vec<String> = addresses.iter().map(Ipv4Addr::to_string).collect();
    format!("{{ {} }}", addresses.join(", "))
}

/// Returns a match for a random share of packets, or nothing for all packets.
fn share(part: u16, whole: u16) -> String {
    if part >= whole {
        return String::new();
    }
    format!("numgen random mod {whole} < {part} ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_replaces_the_whole_table() {
        let (a, b) = (Ipv4Addr::new(198, 18, 1, 1), Ipv4Addr::new(198, 18, 2, 1));
        let disturbance = |how| NetworkFault {
            from: vec![a],
            to: vec![a, b],
            how,
        };
        let all = [
            NetworkFaultKind::Repeat(5),
            NetworkFaultKind::Lose(100),
            NetworkFaultKind::Lose(20),
        ]
        .map(disturbance);
        let text = rules(all.iter());
        let head = "table ip weir-faults\ndelete table ip weir-faults\n";
        assert!(text.starts_with(head), "{text}");
        let lines: Vec<&str> = text.lines().skip(5).map(str::trim).collect();
        assert_eq!(
            lines[..4],
            [
                "ip saddr { 198.18.1.1 } ip daddr { 198.18.1.1, 198.18.2.1 } drop",
                "ip saddr { 198.18.1.1 } ip daddr { 198.18.1.1, 198.18.2.1 } numgen random mod 100 < 20 drop",
                "ip saddr { 198.18.1.1 } ip daddr 198.18.1.1 numgen random mod 100 < 5 dup to 198.18.1.1",
                "ip saddr { 198.18.1.1 } ip daddr 198.18.2.1 numgen random mod 100 < 5 dup to 198.18.2.1",
            ]
        );
    }
}
