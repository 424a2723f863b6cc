//! The filters of the `clsact` and `ingress` qdiscs, which are the tc hooks before Linux 6.6 (tc-bpf(8)).

use std::{
    io,
    os::fd::{AsRawFd as _, BorrowedFd},
};

use super::{
    message::{attribute, find, number, text, word},
    socket::ask,
};

// Attributes of linux/rtnetlink.h and linux/pkt_cls.h.
const TCA_KIND: u16 = 1;
const TCA_OPTIONS: u16 = 2;
const TCA_CHAIN: u16 = 11;
const TCA_BPF_FD: u16 = 6;
const TCA_BPF_NAME: u16 = 7;
const TCA_BPF_FLAGS: u16 = 8;
const TCA_BPF_FLAGS_GEN: u16 = 9;
const TCA_BPF_ID: u16 = 11;
/// The program's result is the verdict.
const DIRECT_ACTION: u32 = 1;
/// The filter is never offloaded to the card.
const SKIP_HARDWARE: u32 = 1;

/// `TC_H_CLSACT`, the parent of both qdiscs.
const QDISC_PARENT: u32 = 0xffff_fff1;
const QDISC_HANDLE: u32 = 0xffff_0000;
/// `struct tcmsg`.
const HEADER_BYTES: usize = 20;
/// `ETH_P_ALL` in network order.
const ANY_PROTOCOL: u16 = (libc::ETH_P_ALL as u16).to_be();

/// The two hooks of an interface, with the parents of their filters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum Direction {
    Ingress = 0xffff_fff2,
    Egress = 0xffff_fff3,
}

/// The place of a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) interface: u32,
    pub(crate) direction: Direction,
    /// Lower ones run first. Among BPF filters of one priority, the newest runs first.
    pub(crate) priority: u16,
    pub(crate) handle: u32,
}

/// A filter that packets pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Filter {
    pub(crate) position: Position,
    /// The classifier, such as `bpf` or `u32`.
    pub(crate) kind: String,
    /// The name of its program, if it has one.
    pub(crate) name: String,
    pub(crate) program_id: Option<u32>,
    is_for_any_protocol: bool,
}

impl Filter {
    /// Returns true if a filter of Weir may have the same priority.
    pub(crate) fn shares_priority(&self) -> bool {
        self.kind == "bpf" && self.is_for_any_protocol
    }
}

/// Returns the kind of the qdisc at the ingress of an interface: `clsact`, `ingress` or none.
pub(crate) fn qdisc(interface: u32) -> io::Result<Option<String>> {
    let mut kind = None;
    ask(
        libc::RTM_GETQDISC,
        libc::NLM_F_DUMP,
        &header(interface, 0, 0, 0),
        |message| {
            if (word(message.body, 4), word(message.body, 12))
                == (Some(interface), Some(QDISC_PARENT))
            {
                kind = message
                    .body
                    .get(HEADER_BYTES..)
                    .map(|attributes| text(attributes, TCA_KIND));
            }
        },
    )?;
    // A deleted qdisc leaves one that does nothing.
    Ok(kind.filter(|kind| kind != "noop"))
}

/// Adds a `clsact` qdisc. It fails if the interface has one, or an `ingress` qdisc.
pub(crate) fn add_clsact(interface: u32) -> io::Result<()> {
    change_clsact(
        libc::RTM_NEWQDISC,
        libc::NLM_F_CREATE | libc::NLM_F_EXCL,
        interface,
    )
}

/// Removes a `clsact` qdisc with all its filters.
pub(crate) fn remove_clsact(interface: u32) -> io::Result<()> {
    change_clsact(libc::RTM_DELQDISC, 0, interface)
}

fn change_clsact(kind: u16, flags: i32, interface: u32) -> io::Result<()> {
    let body = [
        header(interface, QDISC_HANDLE, QDISC_PARENT, 0),
        attribute(TCA_KIND, b"clsact\0"),
    ];
    ask(kind, flags, &body.concat(), |_| {})
}

/// Returns the filters of a hook in the order in which they run; none if the interface is gone.
pub(crate) fn list(interface: u32, direction: Direction) -> io::Result<Vec<Filter>> {
    let mut filters = Vec::new();
    let body = header(interface, 0, direction as u32, 0);
    ask(libc::RTM_GETTFILTER, libc::NLM_F_DUMP, &body, |message| {
        filters.extend(filter(message.body, direction));
    })?;
    Ok(filters)
}

/// Returns true if a hook has no filter in any chain.
pub(crate) fn is_empty(interface: u32, direction: Direction) -> io::Result<bool> {
    let mut is_empty = true;
    let body = header(interface, 0, direction as u32, 0);
    ask(libc::RTM_GETTFILTER, libc::NLM_F_DUMP, &body, |_| {
        is_empty = false
    })?;
    Ok(is_empty)
}

fn filter(body: &[u8], direction: Direction) -> Option<Filter> {
    let attributes = body.get(HEADER_BYTES..)?;
    let info = word(body, 16)?;
    // Each priority has a message without a handle before its filters. Packets begin in chain 0.
    let handle = word(body, 8).filter(|handle| *handle != 0)?;
    if number(attributes, TCA_CHAIN).unwrap_or(0) != 0 {
        return None;
    }
    let kind = text(attributes, TCA_KIND);
    let options = find(attributes, TCA_OPTIONS)
        .filter(|_| kind == "bpf")
        .unwrap_or_default();
    Some(Filter {
        position: Position {
            interface: word(body, 4)?,
            direction,
            priority: (info >> 16) as u16,
            handle,
        },
        kind,
        name: text(options, TCA_BPF_NAME),
        program_id: number(options, TCA_BPF_ID),
        is_for_any_protocol: info as u16 == ANY_PROTOCOL,
    })
}

/// Adds a filter with a program. It fails if the position is taken.
pub(crate) fn add(position: Position, program: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    set(
        libc::NLM_F_CREATE | libc::NLM_F_EXCL,
        position,
        program,
        name,
    )
}

/// Replaces the program of a filter atomically.
pub(crate) fn replace(position: Position, program: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    set(libc::NLM_F_REPLACE, position, program, name)
}

fn set(flags: i32, position: Position, program: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    let options = [
        attribute(TCA_BPF_FD, &program.as_raw_fd().to_ne_bytes()),
        attribute(TCA_BPF_NAME, format!("{name}\0").as_bytes()),
        attribute(TCA_BPF_FLAGS, &DIRECT_ACTION.to_ne_bytes()),
        attribute(TCA_BPF_FLAGS_GEN, &SKIP_HARDWARE.to_ne_bytes()),
    ];
    let body = [address(position), attribute(TCA_OPTIONS, &options.concat())];
    ask(libc::RTM_NEWTFILTER, flags, &body.concat(), |_| {})
}

/// Removes a filter.
pub(crate) fn remove(position: Position) -> io::Result<()> {
    ask(libc::RTM_DELTFILTER, 0, &address(position), |_| {})
}

/// Returns the start of a request about one filter.
fn address(position: Position) -> Vec<u8> {
    let info = u32::from(position.priority) << 16 | u32::from(ANY_PROTOCOL);
    let header = header(
        position.interface,
        position.handle,
        position.direction as u32,
        info,
    );
    [header, attribute(TCA_KIND, b"bpf\0")].concat()
}

fn header(interface: u32, handle: u32, parent: u32, info: u32) -> Vec<u8> {
    [0, interface, handle, parent, info]
        .map(u32::to_ne_bytes)
        .concat()
}
