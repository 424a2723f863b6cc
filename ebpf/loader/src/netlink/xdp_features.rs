//! The support for XDP that a driver declares, from Linux 6.3 on (`Documentation/netlink/specs/netdev.yaml`).

use super::{
    message::{attribute, find, half, number},
    socket::Socket,
};

/// `struct genlmsghdr`.
const HEADER_BYTES: usize = 4;
const NETDEV_CMD_DEV_GET: u8 = 1;
const NETDEV_A_DEV_IFINDEX: u16 = 1;
const NETDEV_A_DEV_XDP_FEATURES: u16 = 3;
const NETDEV_XDP_ACT_BASIC: u32 = 1;

/// Returns true if the driver of an interface supports XDP with its present settings; `None` on older kernels.
pub(crate) fn has_native_xdp(interface: u32) -> Option<bool> {
    let socket = Socket::open(libc::NETLINK_GENERIC).ok()?;
    let ask = |family: u16, command: u8, attribute: Vec<u8>| {
        let mut attributes = None;
        let body = [vec![command, 1, 0, 0], attribute].concat();
        let asked = socket.ask(family, 0, &body, |message| {
            attributes = message.body.get(HEADER_BYTES..).map(<[u8]>::to_vec);
        });
        asked.ok().and(attributes)
    };
    let name = attribute(libc::CTRL_ATTR_FAMILY_NAME as u16, b"netdev\0");
    let family = ask(
        libc::GENL_ID_CTRL as u16,
        libc::CTRL_CMD_GETFAMILY as u8,
        name,
    )?;
    let family = half(find(&family, libc::CTRL_ATTR_FAMILY_ID as u16)?, 0)?;
    let index = attribute(NETDEV_A_DEV_IFINDEX, &interface.to_ne_bytes());
    // The first word of the 64 bits has the basic actions on every architecture that Weir supports.
    let features = number(
        &ask(family, NETDEV_CMD_DEV_GET, index)?,
        NETDEV_A_DEV_XDP_FEATURES,
    )?;
    Some(features & NETDEV_XDP_ACT_BASIC != 0)
}
