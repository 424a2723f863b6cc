//! The receiver counts packets to one port of one protocol in bins of one millisecond. It counts each segment
//! of merged TCP packets.
//!
//! It shares no code with the limiter. `admitted` runs behind the limiter, at a host's ingress, and consumes
//! the packets, so no socket has to read them. `offered` runs before it, at the router's egress towards the
//! host.

use aya_ebpf::{
    Global,
    bindings::{TC_ACT_SHOT, TC_ACT_UNSPEC},
    btf_maps::PerCpuArray,
    helpers::generated::bpf_ktime_get_boot_ns,
    macros::{btf_map, classifier},
    programs::TcContext,
};

/// Length of a bin.
const BIN_NS: u64 = 1_000_000;
/// Bins in a map entry.
const BINS_PER_BLOCK: u64 = 128;
/// Map entries; the ring holds `BLOCKS * BINS_PER_BLOCK` ms.
const BLOCKS: usize = 64;
/// Low bits of a slot, which count packets. The other bits hold the number of the bin.
const COUNT_BITS: u32 = 24;

const ETHERNET: usize = 14;
/// Destination port of counted packets.
#[unsafe(no_mangle)]
static PORT: Global<u16> = Global::new(0);

/// Source port of counted packets, or 0 for any.
#[unsafe(no_mangle)]
static SOURCE_PORT: Global<u16> = Global::new(0);

/// Protocol number of counted packets: UDP, or another protocol whose header begins with its ports.
#[unsafe(no_mangle)]
static PROTOCOL: Global<u8> = Global::new(17);

/// `bin << COUNT_BITS | packets`, one ring for each CPU. Only its own CPU writes a slot, in softirq, so plain
/// stores are exact.
#[btf_map]
static BINS: PerCpuArray<[u64; BINS_PER_BLOCK as usize], BLOCKS> = PerCpuArray::new();

/// Counts and consumes a packet.
#[classifier]
pub fn admitted(ctx: TcContext) -> i32 {
    if counts(&ctx).is_some() {
        TC_ACT_SHOT
    } else {
        TC_ACT_UNSPEC
    }
}

/// Counts and passes a packet.
#[classifier]
pub fn offered(ctx: TcContext) -> i32 {
    let _counted = counts(&ctx);
    TC_ACT_UNSPEC
}

#[inline(always)]
fn counts(ctx: &TcContext) -> Option<()> {
    let header = transport_header(ctx)?;
    let port_at = |offset: usize| ctx.load(header + offset).ok().map(u16::from_be);
    if port_at(2)? != PORT.load() {
        return None;
    }
    let source_port = SOURCE_PORT.load();
    if source_port != 0 && port_at(0)? != source_port {
        return None;
    }
    // SAFETY: the helper has no precondition.
    let bin = unsafe { bpf_ktime_get_boot_ns() } / BIN_NS;
    let block = (bin / BINS_PER_BLOCK) % BLOCKS as u64;
    let bins = BINS.get_ptr_mut(block as u32)?;
    // SAFETY: the pointer is a live value of the map, and the index is inside it.
    let slot = unsafe { &mut (*bins)[(bin % BINS_PER_BLOCK) as usize] };
    // SAFETY: the kernel passed this context.
    let packets = u64::from(unsafe { (*ctx.skb.skb).gso_segs }.max(1));
    *slot = if *slot >> COUNT_BITS == bin {
        *slot + packets
    } else {
        bin << COUNT_BITS | packets
    };
    Some(())
}

/// Returns the offset of the ports in an IPv4 packet of the protocol, or in an IPv6 one without extension
/// headers.
#[inline(always)]
fn transport_header(ctx: &TcContext) -> Option<usize> {
    let ethertype: u16 = ctx.load(12).ok()?;
    let header = match u16::from_be(ethertype) {
        0x0800 => {
            let version_and_length: u8 = ctx.load(ETHERNET).ok()?;
            let protocol: u8 = ctx.load(ETHERNET + 9).ok()?;
            (protocol == PROTOCOL.load())
                .then_some(ETHERNET + usize::from(version_and_length & 0xf) * 4)?
        }
        0x86dd => {
            let next_header: u8 = ctx.load(ETHERNET + 6).ok()?;
            (next_header == PROTOCOL.load()).then_some(ETHERNET + 40)?
        }
        _ => return None,
    };
    Some(header)
}
