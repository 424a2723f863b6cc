//! Limits that name a port or a protocol of the default `management`.
//!
//! They apply to that traffic only if the stored document has a marking comment, which `weir apply` adds. Releases before 0.9
//! let the traffic pass, so the revisions that they stored keep their meaning. They read the mark as a comment.

use weir_model::policy::{Limit, PortRange};

/// The ports that pass if a node file has no `management`, beside those of the fleet: SSH, BGP, and BFD (RFC 5881,
/// RFC 5883, RFC 7130).
pub const DEFAULT_PORTS: [u16; 6] = [22, 179, 3784, 3785, 4784, 6784];
/// The protocols that pass too: IGMP, ESP, AH, EIGRP, OSPF, PIM and VRRP. Multicast groups, VPNs and routes fail
/// without them.
pub const DEFAULT_PROTOCOLS: [u8; 7] = [2, 50, 51, 88, 89, 103, 112];
/// The port between gates.
pub const GATE_PORT: u16 = 7947;
/// The usual ports of ZooKeeper's clients, of nodes and of gates.
const USUAL_FLEET_PORTS: [u16; 3] = [2181, 7946, GATE_PORT];

/// A line of a stored document. It is permanent.
const MARK: &str = "# weir: limits apply to the default management traffic that they name";

/// Returns true if a limit names traffic of the default `management`. `fleet_ports` are those of a node file.
#[must_use]
pub fn is_named_by(limit: &Limit, fleet_ports: &[u16]) -> bool {
    let is_named = |port: &u16| {
        let contains = |range: &PortRange| (range.first..=range.last).contains(port);
        limit.matches.ports.iter().any(contains)
    };
    let protocol = limit.matches.protocol.number();
    let mut ports = DEFAULT_PORTS.iter().chain(fleet_ports);
    ports.any(is_named) || protocol.is_some_and(|number| DEFAULT_PROTOCOLS.contains(&number))
}

/// Returns true if one of these limits names such traffic in a fleet with the usual ports.
pub(super) fn is_usually_named<'l>(limits: impl IntoIterator<Item = &'l Limit>) -> bool {
    (limits.into_iter()).any(|limit| is_named_by(limit, &USUAL_FLEET_PORTS))
}

pub(super) fn is_marked(text: &str) -> bool {
    text.lines().any(|line| line == MARK)
}

/// Adds the mark to the end of a document.
pub(super) fn mark(text: &mut String) {
    if !text.ends_with('\n') {
        text.push('\n');
    }
    text.push_str(MARK);
    text.push('\n');
}
