//! Headers between Ethernet and the network layer: VLAN tags, and PPP in access networks.
//!
//! Sources: IEEE 802.1Q, RFC 2516 (PPPoE), RFC 1661, section 6.5 (a short protocol field).

use crate::frame::{Frame, through_memory};

/// Maximum number of VLAN tags. Linux removes eight priority tags and delivers the packet behind
/// them.
const MAX_VLAN_TAGS: usize = 8;
pub(crate) const VLAN_BYTES: usize = 4;
pub(crate) const ETHERNET_BYTES: usize = 14;
/// The header of PPPoE. One or two bytes of PPP follow it.
const PPPOE_BYTES: usize = 6;

/// Upper bound for the bytes of these headers. The verifier adds it to the largest offset.
const MAX_BEHIND: usize = 64;

pub(crate) const IPV4: u16 = 0x0800;
pub(crate) const IPV6: u16 = 0x86dd;
pub(crate) const VLAN: u16 = 0x8100;
const PPPOE_SESSION: u16 = 0x8864;
const PPP_IPV4: u16 = 0x0021;
const PPP_IPV6: u16 = 0x0057;
/// PPP protocols from this number on set up and monitor a link, and carry no packets.
const PPP_CONTROL: u16 = 0x8000;

/// The content after the Ethernet header.
#[derive(Clone, Copy)]
pub(crate) enum Link {
    /// IPv4 or IPv6 after `behind` bytes of tags and PPPoE.
    Ip { ethertype: u16, behind: usize },
    /// A tunnelled packet, which is not parsed.
    Tunnel,
    /// Another protocol, such as ARP.
    NotIp,
}

/// Parses the headers after an EtherType other than IP. Returns `None` if they end too early, or if
/// there are too many tags. `place` is memory for offsets.
#[inline(always)]
pub(crate) fn link(frame: &impl Frame, ethertype: u16, place: &mut u16) -> Option<Link> {
    let mut ethertype = ethertype;
    let mut behind = 0;
    for _ in 0..MAX_VLAN_TAGS {
        if !is_tag(ethertype) {
            break;
        }
        ethertype = frame.half(ETHERNET_BYTES + behind + 2)?;
        behind = through_memory(place, behind + VLAN_BYTES);
    }
    if frame.removed_tags() != 0 && behind == MAX_VLAN_TAGS * VLAN_BYTES {
        return None;
    }
    if ethertype == PPPOE_SESSION {
        let field = frame.half(ETHERNET_BYTES + behind + PPPOE_BYTES)?;
        // The protocol field may have a single byte, which is odd then.
        let is_short = field & 0x0100 != 0;
        ethertype = match if is_short { field >> 8 } else { field } {
            PPP_IPV4 => IPV4,
            PPP_IPV6 => IPV6,
            PPP_CONTROL.. => return Some(Link::NotIp),
            _ => return Some(Link::Tunnel),
        };
        let bytes = PPPOE_BYTES + if is_short { 1 } else { 2 };
        behind = through_memory(place, behind + bytes);
    }
    Some(match ethertype {
        IPV4 | IPV6 => Link::Ip {
            ethertype,
            behind: behind % MAX_BEHIND,
        },
        _ if is_tag(ethertype) => return None,
        _ if is_tunnel(ethertype) => Link::Tunnel,
        _ => Link::NotIp,
    })
}

/// Returns true for tags of 802.1Q and 802.1ad, and for two older types that switches used before
/// 802.1ad.
#[inline(always)]
const fn is_tag(ethertype: u16) -> bool {
    matches!(ethertype, VLAN | 0x88a8 | 0x9100 | 0x9200)
}

/// Returns true for MPLS, MACsec, provider backbone bridges, TRILL, NSH and B.A.T.M.A.N.
#[inline(always)]
const fn is_tunnel(ethertype: u16) -> bool {
    matches!(
        ethertype,
        0x8847 | 0x8848 | 0x88e5 | 0x88e7 | 0x22f3 | 0x894f | 0x4305
    )
}

const _: () = assert!(MAX_VLAN_TAGS * VLAN_BYTES + PPPOE_BYTES + 2 < MAX_BEHIND);
