//! Interfaces and their XDP programs.
//!
//! The `bpf` system call cannot return the program of an interface: only netlink includes programs that were
//! attached without a link.

use std::io;

use super::{
    message::{attribute, find, half, number, text, word},
    socket::{Socket, ask},
};
use crate::options::Hook;

// Attributes of linux/if_link.h.
const IFLA_IFNAME: u16 = 3;
const IFLA_MTU: u16 = 4;
const IFLA_LINK: u16 = 5;
const IFLA_MASTER: u16 = 10;
const IFLA_LINKINFO: u16 = 18;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_DATA: u16 = 2;
const IFLA_BOND_MODE: u16 = 1;
const IFLA_BOND_XMIT_HASH_POLICY: u16 = 14;
const IFLA_STATS64: u16 = 23;
const IFLA_EXT_MASK: u16 = 29;
const IFLA_LINK_NETNSID: u16 = 37;
const IFLA_XDP: u16 = 43;
const IFLA_XDP_PROG_ID: u16 = 4;
const IFLA_XDP_DRV_PROG_ID: u16 = 5;
const IFLA_XDP_SKB_PROG_ID: u16 = 6;

/// `struct ifinfomsg`.
const INTERFACE_HEADER: usize = 16;

/// An XDP program on an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attached {
    /// The program's id.
    pub(crate) program_id: u32,
    /// The point at which it runs; `None` if it is offloaded to the hardware.
    pub(crate) hook: Option<Hook>,
}

/// An interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    /// The kernel's index, which stays the same when the interface is renamed.
    pub(crate) index: u32,
    /// The present name.
    pub(crate) name: String,
    /// `ARPHRD_…` of linux/if_arp.h.
    pub(crate) device_type: u16,
    /// The kind of a virtual interface, such as `bridge` or `vlan`; empty for others.
    pub(crate) kind: String,
    pub(crate) mtu: u32,
    /// The mode of a bond, as in linux/if_bonding.h.
    pub(crate) bond_mode: Option<u8>,
    /// Its `xmit_hash_policy`, likewise.
    pub(crate) bond_hash_policy: Option<u8>,
    /// The bridge, bond or team to which the interface belongs.
    pub(crate) master: Option<u32>,
    /// The interface in this network namespace through which it sends.
    pub(crate) lower: Option<u32>,
    /// The XDP programs on it.
    pub(crate) programs: Vec<Attached>,
}

impl Link {
    /// Returns true if its packets begin with an Ethernet header.
    pub(crate) const fn is_ethernet(&self) -> bool {
        matches!(self.device_type, libc::ARPHRD_ETHER | libc::ARPHRD_LOOPBACK)
    }
}

/// The notifications about interfaces.
#[derive(Debug)]
pub(crate) struct LinkChanges(Socket);

impl LinkChanges {
    pub(crate) fn subscribe() -> io::Result<Self> {
        Socket::subscribe(libc::RTMGRP_LINK, &[]).map(Self)
    }

    /// Returns true if an interface may have changed since the last call.
    pub(crate) fn take(&self) -> bool {
        let mut has_changed = false;
        let is_complete = self.0.drain(|_| has_changed = true);
        has_changed || !is_complete.unwrap_or(false)
    }
}

/// Returns the XDP programs of the interface with this index.
pub(crate) fn attached(interface: u32) -> io::Result<Vec<Attached>> {
    let link = read(interface, 0)?.pop();
    Ok(link.ok_or(io::ErrorKind::InvalidData)?.programs)
}

/// Returns the number of packets that the interface with this index has received.
pub(crate) fn received_packets(interface: u32) -> io::Result<u64> {
    let mut received = None;
    ask(libc::RTM_GETLINK, 0, &header(interface), |message| {
        let attributes = message.body.get(INTERFACE_HEADER..).unwrap_or_default();
        // It is the first field of `struct rtnl_link_stats64`.
        received = find(attributes, IFLA_STATS64)
            .and_then(<[u8]>::first_chunk)
            .copied();
    })?;
    Ok(u64::from_ne_bytes(
        received.ok_or(io::ErrorKind::InvalidData)?,
    ))
}

fn header(interface: u32) -> Vec<u8> {
    let mut header = vec![0; INTERFACE_HEADER];
    header[4..8].copy_from_slice(&interface.to_ne_bytes());
    header
}

/// Returns all interfaces of this network namespace.
pub(crate) fn links() -> io::Result<Vec<Link>> {
    read(0, libc::NLM_F_DUMP)
}

/// Reads the interface with an index, or all interfaces.
fn read(interface: u32, flags: i32) -> io::Result<Vec<Link>> {
    /// `RTEXT_FILTER_SKIP_STATS`.
    const WITHOUT_STATISTICS: u32 = 1 << 3;
    let mut body = header(interface);
    body.extend(attribute(IFLA_EXT_MASK, &WITHOUT_STATISTICS.to_ne_bytes()));
    let mut links = Vec::new();
    ask(libc::RTM_GETLINK, flags, &body, |message| {
        links.extend(link(message.body))
    })?;
    Ok(links)
}

/// Parses the interface in a message.
fn link(body: &[u8]) -> Option<Link> {
    let attributes = body.get(INTERFACE_HEADER..)?;
    let index = word(body, 4)?;
    let info = find(attributes, IFLA_LINKINFO).unwrap_or_default();
    let kind = text(info, IFLA_INFO_KIND);
    let bond = find(info, IFLA_INFO_DATA).filter(|_| kind == "bond");
    let of_bond = |attribute| find(bond?, attribute)?.first().copied();
    // If the lower interface is in another network namespace, the index refers to that namespace.
    let is_here = find(attributes, IFLA_LINK_NETNSID).is_none();
    Some(Link {
        index,
        name: text(attributes, IFLA_IFNAME),
        device_type: half(body, 2)?,
        kind,
        mtu: number(attributes, IFLA_MTU).unwrap_or_default(),
        bond_mode: of_bond(IFLA_BOND_MODE),
        bond_hash_policy: of_bond(IFLA_BOND_XMIT_HASH_POLICY),
        master: number(attributes, IFLA_MASTER),
        lower: number(attributes, IFLA_LINK)
            .filter(|lower| is_here && *lower != 0 && *lower != index),
        programs: find(attributes, IFLA_XDP).map(programs).unwrap_or_default(),
    })
}

/// Parses the programs of an `IFLA_XDP` attribute.
fn programs(xdp: &[u8]) -> Vec<Attached> {
    let at =
        |attribute, hook| number(xdp, attribute).map(|program_id| Attached { program_id, hook });
    let native = at(IFLA_XDP_DRV_PROG_ID, Some(Hook::Native));
    let generic = at(IFLA_XDP_SKB_PROG_ID, Some(Hook::Generic));
    Vec::from_iter(native.or(generic).or_else(|| at(IFLA_XDP_PROG_ID, None)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_has_no_program_and_no_interface_is_an_error() {
        assert_eq!(attached(1).unwrap(), []);
        let error = attached(0x7fff_fff0).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENODEV));
    }

    #[test]
    fn the_list_has_loopback() {
        let links = links().unwrap();
        let loopback = links.iter().find(|link| link.index == 1).unwrap();
        assert_eq!(loopback.name, "lo");
        assert_eq!(loopback.device_type, libc::ARPHRD_LOOPBACK);
        assert_eq!((loopback.master, loopback.lower), (None, None));
    }
}
