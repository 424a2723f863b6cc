//! Records the connections that leave the host, so that their replies are known.

use aya_ebpf::{
    bindings::{__sk_buff, bpf_sock},
    btf_maps::LruHashMap,
    helpers::generated::bpf_sk_fullsock,
};
use weir_abi::{Connection, ConnectionKey};
use weir_limiter::{opens_record, record_after};

use crate::{environment::now, maps, tc::load_from_network};

const TCP: u8 = 6;
const UDP: u8 = 17;
/// `SOCK_RAW`. The kernel sends resets without a connection through such a socket.
const RAW: u32 = 3;
/// `TCP_ESTABLISHED`, which is also the state of a connected UDP socket.
const CONNECTED: u32 = 1;

/// Makes or prolongs the record of a packet's connection, if it needs one.
#[inline(always)]
pub(crate) fn record(context: *mut __sk_buff) -> Option<()> {
    // SAFETY: the context is the one that the kernel handed to the program.
    let entered_through = unsafe { (*context).ingress_ifindex };
    if entered_through != 0 {
        maps::INSIDE.get_ptr(entered_through)?;
        let (key, tcp_flags) = headers(context)?;
        if key.protocol == TCP.into() {
            update(&maps::INSIDE_CONNECTIONS, &key, tcp_flags);
        }
        return Some(());
    }
    let socket = socket(context)?;
    let (key, tcp_flags) = headers(context)?;
    if socket.protocol == key.protocol.into() && !is_found_by_lookup(socket, &key) {
        update(&maps::OWN_CONNECTIONS, &key, tcp_flags);
    }
    Some(())
}

/// Returns the packet's socket if that is one of TCP, or a connected one of UDP with an ephemeral port.
#[inline(always)]
fn socket<'a>(context: *mut __sk_buff) -> Option<&'a bpf_sock> {
    // SAFETY: the context is the packet's, which holds its socket while the program runs.
    let socket = unsafe {
        let common = (*context).__bindgen_anon_2.sk;
        if common.is_null() {
            return None;
        }
        bpf_sk_fullsock(common).as_ref()?
    };
    let [first, last] = maps::EPHEMERAL_PORTS.load();
    let is_client = socket.state == CONNECTED && (first..=last).contains(&socket.src_port);
    (socket.type_ != RAW && (socket.protocol == TCP.into() || is_client)).then_some(socket)
}

/// Returns true if a reply needs no record, because a lookup on any interface finds this socket. That is so for
/// nearly all sockets, so a busy client does not evict the few records that matter.
#[inline(always)]
fn is_found_by_lookup(socket: &bpf_sock, key: &ConnectionKey) -> bool {
    // SAFETY: these are fields of a socket. The verifier allows only reads of single words.
    let same = |field: &u32, word: u32| unsafe { (&raw const *field).read_volatile() } == word;
    let same6 = |fields: &[u32; 4], words: [u32; 4]| {
        same(&fields[0], words[0])
            && same(&fields[1], words[1])
            && same(&fields[2], words[2])
            && same(&fields[3], words[3])
    };
    socket.bound_dev_if == 0
        && socket.src_port == key.local_port.into()
        && u16::from_be(socket.dst_port) == key.remote_port
        && match key.family {
            4 => same(&socket.src_ip4, key.local[0]) && same(&socket.dst_ip4, key.remote[0]),
            _ => same6(&socket.src_ip6, key.local) && same6(&socket.dst_ip6, key.remote),
        }
}

/// Returns the connection and the flags of a packet with TCP or UDP directly above IP.
#[inline(always)]
fn headers(context: *mut __sk_buff) -> Option<(ConnectionKey, u8)> {
    const FRAGMENT_OFFSET: u16 = 0x1fff;
    // SAFETY: the context is the one that the kernel handed to the program.
    let ethertype = u16::from_be(unsafe { (*context).protocol } as u16);
    // Behind two VLAN tags the protocol is that of a tag, and the version of IP tells the family.
    if !matches!(ethertype, 0x0800 | 0x86dd | 0x8100 | 0x88a8) {
        return None;
    }
    let mut key = ConnectionKey::default();
    let start: [u8; 20] = load_from_network(context, 0)?;
    let (protocol, offset) = match start[0] >> 4 {
        4 if u16::from_be_bytes([start[6], start[7]]) & FRAGMENT_OFFSET == 0 => {
            key.family = 4;
            key.local[0] = u32::from_ne_bytes([start[12], start[13], start[14], start[15]]);
            key.remote[0] = u32::from_ne_bytes([start[16], start[17], start[18], start[19]]);
            (start[9], u32::from(start[0] & 0xf) * 4)
        }
        6 => {
            key.family = 6;
            let addresses: [u8; 32] = load_from_network(context, 8)?;
            // SAFETY: the sizes are the same, and any bytes are words.
            [key.local, key.remote] =
                unsafe { core::mem::transmute::<[u8; 32], [[u32; 4]; 2]>(addresses) };
            (start[6], 40)
        }
        _ => return None,
    };
    let tcp_flags = match protocol {
        TCP => load_from_network::<1>(context, offset + 13)?[0],
        UDP => 0,
        _ => return None,
    };
    let ports: [u8; 4] = load_from_network(context, offset)?;
    key.local_port = u16::from_be_bytes([ports[0], ports[1]]);
    key.remote_port = u16::from_be_bytes([ports[2], ports[3]]);
    key.protocol = protocol.into();
    Some((key, tcp_flags))
}

#[inline(always)]
fn update<const ENTRIES: usize>(
    records: &LruHashMap<ConnectionKey, Connection, ENTRIES>,
    key: &ConnectionKey,
    tcp_flags: u8,
) {
    if let Some(record) = records.get_ptr_mut(key) {
        // SAFETY: the entry stays in the map's memory. If two packets of a connection cross, either end is right.
        unsafe { *record = record_after(*record, key, tcp_flags, now()) };
    } else if opens_record(key, tcp_flags) {
        let record = record_after(Connection::default(), key, tcp_flags, now());
        // A full map evicts another entry.
        let _ = records.insert(key, record, 0);
    }
}
