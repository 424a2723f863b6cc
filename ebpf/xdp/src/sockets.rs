//! Lookup of the host's sockets.

use core::ffi::c_void;

use aya_ebpf::{
    bindings::BPF_F_CURRENT_NETNS,
    helpers::generated::{bpf_sk_lookup_tcp, bpf_sk_lookup_udp, bpf_sk_release},
};
use weir_limiter::{Family, Packet, Socket};

const TCP: u8 = 6;
/// `TCP_CLOSE`, the state of a UDP socket that is not connected.
const CLOSED: u32 = 7;
/// `TCP_LISTEN`.
const LISTENING: u32 = 10;

/// Returns the socket in the interface's network namespace that would receive a TCP or UDP packet if it
/// came from `source_port`. A separate function in the kernel, since few packets need it.
#[inline(never)]
pub(crate) fn find(context: *mut c_void, packet: &Packet, source_port: u16) -> Socket {
    const TUPLE_WORDS: usize = 9;
    // `struct bpf_sock_tuple`: addresses, then ports, in network order.
    let (source, destination) = (&packet.source.words, &packet.destination.words);
    let ports =
        u32::from(source_port.to_be()) | u32::from(packet.destination_port.to_be()) << u16::BITS;
    let mut tuple = [0; TUPLE_WORDS];
    let words = match packet.source.family {
        Family::V4 => {
            [tuple[0], tuple[1], tuple[2]] = [source[0], destination[0], ports];
            3
        }
        Family::V6 => {
            tuple[..4].copy_from_slice(source);
            tuple[4..8].copy_from_slice(destination);
            tuple[8] = ports;
            TUPLE_WORDS
        }
    };
    let tuple = tuple.as_mut_ptr().cast();
    let bytes = (words * size_of::<u32>()) as u32;
    let namespace = BPF_F_CURRENT_NETNS as u64;
    // SAFETY: the context is the packet's, and the tuple has as many bytes.
    let socket = unsafe {
        if packet.protocol == TCP {
            bpf_sk_lookup_tcp(context, tuple, bytes, namespace, 0)
        } else {
            bpf_sk_lookup_udp(context, tuple, bytes, namespace, 0)
        }
    };
    if socket.is_null() {
        return Socket::None;
    }
    // SAFETY: a socket that the kernel found, until it is released.
    let state = unsafe {
        let state = (*socket).state;
        bpf_sk_release(socket.cast());
        state
    };
    match state {
        CLOSED | LISTENING => Socket::Listening,
        _ => Socket::Connected,
    }
}
