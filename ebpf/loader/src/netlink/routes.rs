//! The interfaces of default routes.

use std::{collections::BTreeSet, io};

use super::{
    message::{Message, find, number, records, word},
    socket::{Socket, ask},
};

// Attributes and messages of linux/rtnetlink.h and linux/nexthop.h.
const RTA_OIF: u16 = 4;
const RTA_MULTIPATH: u16 = 9;
const RTA_NH_ID: u16 = 30;
const RTM_GETNEXTHOP: u16 = 106;
const NHA_ID: u16 = 1;
const NHA_GROUP: u16 = 2;
const NHA_OIF: u16 = 5;

/// `struct rtmsg`.
const ROUTE_HEADER: usize = 12;
/// `struct nhmsg`, and `struct rtnexthop`, and `struct nexthop_grp`.
const NEXT_HOP_BYTES: usize = 8;

/// The next hops that default routes for IPv4 and IPv6, in any table, have had since this was created.
#[derive(Debug)]
pub(crate) struct DefaultRoutes {
    changes: Socket,
    hops: NextHops,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct NextHops {
    interfaces: BTreeSet<u32>,
    /// The ids of next hops that routes name without their interfaces, as they do if `nexthop_compat_mode` is off.
    objects: BTreeSet<u32>,
}

impl DefaultRoutes {
    /// Reads all routes once, which takes seconds on a host with a full BGP table. Later calls receive only changes.
    pub(crate) fn read() -> io::Result<Self> {
        let groups = libc::RTMGRP_IPV4_ROUTE | libc::RTMGRP_IPV6_ROUTE;
        let mut routes = Self {
            changes: Socket::subscribe(groups, &only_default_routes())?,
            hops: NextHops::default(),
        };
        routes.read_all()?;
        routes.update()?;
        Ok(routes)
    }

    /// Adds the next hops of routes that have appeared.
    pub(crate) fn update(&mut self) -> io::Result<()> {
        if !self.changes.drain(|message| self.hops.add(message))? {
            self.read_all()?;
        }
        for id in self.hops.objects.clone() {
            // An object that is gone has no interfaces.
            for member in self.add_object(id).unwrap_or_default() {
                let _ = self.add_object(member);
            }
        }
        Ok(())
    }

    /// Returns the indexes of their interfaces.
    pub(crate) const fn interfaces(&self) -> &BTreeSet<u32> {
        &self.hops.interfaces
    }

    fn read_all(&mut self) -> io::Result<()> {
        ask(
            libc::RTM_GETROUTE,
            libc::NLM_F_DUMP,
            &[0; ROUTE_HEADER],
            |message| self.hops.add(message),
        )
    }

    /// Adds the interface of a next hop. Returns the ids of its members if it is a group.
    fn add_object(&mut self, id: u32) -> io::Result<Vec<u32>> {
        let body = [
            vec![0; NEXT_HOP_BYTES],
            super::message::attribute(NHA_ID, &id.to_ne_bytes()),
        ]
        .concat();
        let mut members = Vec::new();
        ask(RTM_GETNEXTHOP, 0, &body, |message| {
            let attributes = message.body.get(NEXT_HOP_BYTES..).unwrap_or_default();
            self.hops.interfaces.extend(number(attributes, NHA_OIF));
            let group = find(attributes, NHA_GROUP).unwrap_or_default();
            members.extend(
                group
                    .chunks(NEXT_HOP_BYTES)
                    .filter_map(|member| word(member, 0)),
            );
        })?;
        Ok(members)
    }
}

impl NextHops {
    /// Adds the next hops of a message, if it is a new default route.
    fn add(&mut self, message: Message<'_>) {
        let Some((header, attributes)) = message.body.split_first_chunk::<ROUTE_HEADER>() else {
            return;
        };
        let [family, prefix_length, .., kind, _, _, _, _] = *header;
        let is_ip = matches!(family.into(), libc::AF_INET | libc::AF_INET6);
        if message.kind != libc::RTM_NEWROUTE
            || !is_ip
            || prefix_length != 0
            || kind != libc::RTN_UNICAST
        {
            return;
        }
        let paths = records(
            find(attributes, RTA_MULTIPATH).unwrap_or_default(),
            NEXT_HOP_BYTES,
        );
        let mut interfaces = Vec::from_iter(paths.filter_map(|path| word(path, 4)));
        interfaces.extend(number(attributes, RTA_OIF));
        if interfaces.is_empty() {
            self.objects.extend(number(attributes, RTA_NH_ID));
        }
        self.interfaces.extend(interfaces);
    }
}

/// Returns a socket filter for routes with a prefix length of 0, so that the churn of BGP stays in the kernel.
fn only_default_routes() -> [libc::sock_filter; 4] {
    let prefix_length = size_of::<libc::nlmsghdr>() as u32 + 1;
    let instruction = |code: u32, k, jf| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    [
        instruction(libc::BPF_LD | libc::BPF_B | libc::BPF_ABS, prefix_length, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, 0, 1),
        instruction(libc::BPF_RET, u32::MAX, 0),
        instruction(libc::BPF_RET, 0, 0),
    ]
}
