//! Access to maps and clock in the kernel.

use core::{ffi::c_void, ptr::NonNull};

use aya_ebpf::{
    bindings::{BPF_F_CURRENT_NETNS, xdp_md},
    btf_maps::lpm_trie::Key,
    helpers::generated::{
        bpf_jiffies64, bpf_ktime_get_boot_ns, bpf_loop, bpf_sk_lookup_udp, bpf_sk_release,
    },
};
use weir_abi::{
    Event, GroupCounters, HotKey, KeyLine, LimitCounters, PolicyRecord, Rule, Service, Split,
    Totals,
    maps::{SIDE_BITS, UNITS_PER_LINE, sided},
};
use weir_bucket::{KeyTable, LimitRef};
use weir_limiter::{
    Address, Clock, Datagram, DatagramKey, Environment, Family, Packet, PacketState, Turn,
};

use crate::{kernel_memory::KernelMemory, maps};

/// In tests the cheap clock changes every 8.4 ms.
const TEST_COARSE_CLOCK_BITS: u32 = 23;

/// The maps of this object.
pub(crate) struct Maps;

/// The packet's context and the maps that its decision uses.
pub(crate) struct Surroundings {
    /// The context of the packet.
    pub(crate) context: *mut xdp_md,
}

impl KeyTable for Maps {
    type Memory = KernelMemory;

    #[inline(always)]
    fn line_mask(&self) -> u32 {
        maps::KEY_LINE_MASK.load()
    }

    #[inline(always)]
    fn line(&self, number: u32) -> Option<*mut KeyLine> {
        maps::KEYS.get_ptr_mut(number)
    }
}

impl Clock for Surroundings {
    #[inline(always)]
    fn now(&self) -> u64 {
        now()
    }

    #[inline(always)]
    fn coarse_clock(&self) -> u64 {
        if maps::TEST_CLOCK_SWITCH.load() != 0 {
            return now() >> TEST_COARSE_CLOCK_BITS;
        }
        // The kernel's tick. The verifier replaces this call by a single load.
        unsafe { bpf_jiffies64() }
    }
}

impl Environment for Surroundings {
    type Keys = Maps;

    #[inline(always)]
    fn generation(&self) -> u64 {
        match maps::SIDE.get_ptr(0) {
            // SAFETY: the map's one value; volatile, for user space writes it at any time.
            Some(word) => unsafe { word.read_volatile() },
            None => 0,
        }
    }

    #[inline(always)]
    fn policy(&self, side: u32) -> Option<&PolicyRecord> {
        maps::POLICIES.get(side)
    }

    #[inline(always)]
    fn management_port(&self, index: u32) -> u32 {
        maps::MANAGEMENT_PORTS.get(index).copied().unwrap_or(0)
    }

    #[inline(always)]
    fn management_source(&self, source: &Address) -> u32 {
        match source.family {
            Family::V4 => maps::MANAGEMENT_SOURCES4.get(&key4(0, source.words[0])),
            Family::V6 => maps::MANAGEMENT_SOURCES6.get(&key6(0, source.words)),
        }
        .copied()
        .unwrap_or(0)
    }

    #[inline(always)]
    fn spared(&self, kind: u32) -> Option<*mut u64> {
        maps::SPARED.get_ptr_mut(kind)
    }

    #[inline(always)]
    fn is_awaited(&self, packet: &Packet) -> bool {
        is_connected(self.context, packet)
    }

    #[inline(always)]
    fn datagram(&self, key: &DatagramKey) -> Option<Datagram> {
        // SAFETY: it is copied at once. If another CPU writes meanwhile, two fragments crossed.
        unsafe { maps::FRAGMENTS.get(key) }.copied()
    }

    #[inline(always)]
    fn remember(&self, key: &DatagramKey, datagram: &Datagram) {
        // Without room, later fragments have no ports.
        let _ = maps::FRAGMENTS.insert(key, datagram, 0);
    }

    #[inline(always)]
    fn service_number(&self, side: u32, destination: &Address) -> Option<u32> {
        match destination.family {
            Family::V4 => maps::DESTINATIONS4.get(&key4(side, destination.words[0])),
            Family::V6 => maps::DESTINATIONS6.get(&key6(side, destination.words)),
        }
        .copied()
    }

    #[inline(always)]
    fn service(&self, side: u32, number: u32) -> Option<&Service> {
        maps::SERVICES.get(sided(number, side))
    }

    #[inline(always)]
    fn source_sets(&self, side: u32, source: &Address) -> u64 {
        let words = match source.family {
            Family::V4 => maps::SOURCES4.get(&key4(side, source.words[0])),
            Family::V6 => maps::SOURCES6.get(&key6(side, source.words)),
        };
        words.map_or(0, |[low, high]| u64::from(*low) | u64::from(*high) << 32)
    }

    #[inline(always)]
    fn rule(&self, side: u32, slot: u32) -> Option<&Rule> {
        maps::RULES.get(sided(slot, side))
    }

    #[inline(always)]
    fn split(&self, side: u32, number: u32) -> Option<&Split> {
        maps::SPLITS.get(sided(number, side))
    }

    #[inline(always)]
    fn units(&self, line: u32) -> Option<*mut [u64; UNITS_PER_LINE]> {
        maps::UNITS.get_ptr_mut(line)
    }

    #[inline(always)]
    fn syn(&self, index: u32) -> Option<*mut u64> {
        maps::SYNS.get_ptr_mut(index)
    }

    #[inline(always)]
    fn limit(&self, slot: u32) -> Option<LimitRef<'_, KernelMemory>> {
        limit(slot)
    }

    #[inline(always)]
    fn keys(&self) -> &Maps {
        &Maps
    }

    #[inline(always)]
    fn hot(&self, key: &HotKey) -> Option<u32> {
        // SAFETY: an entry is never overwritten while a packet may read it.
        unsafe { maps::HOT.get(key) }.map(|slot| *slot as u32)
    }

    #[inline(always)]
    fn sampling(&self) -> u32 {
        match maps::SAMPLING.get_ptr(0) {
            // SAFETY: the map's one value; volatile, for user space writes it at any time.
            Some(word) => (unsafe { word.read_volatile() }) as u32,
            None => 0,
        }
    }

    #[inline(always)]
    fn emit(&self, event: &Event) -> bool {
        // User space reads events at each tick. A wake-up for each event would cost more than the
        // event.
        let flags = u64::from(aya_ebpf::bindings::BPF_RB_NO_WAKEUP);
        maps::EVENTS.output_untyped::<Event>(event, flags).is_ok()
    }

    #[inline(always)]
    fn with_state<R>(&self, act: impl FnOnce(&mut PacketState) -> R) -> Option<R> {
        let state = maps::WORK.get_ptr_mut(0)?;
        // SAFETY: this CPU's own copy, and nothing interrupts an XDP program with another.
        Some(act(unsafe { &mut *state }))
    }

    #[inline(always)]
    fn repeat<T: Turn<Self>>(&self, count: u32, state: &mut PacketState) {
        /// Called by the kernel for each turn. A result of 0 continues.
        unsafe extern "C" fn turn<T: Turn<Surroundings>>(
            number: u32,
            state: *mut *mut PacketState,
        ) -> i64 {
            // SAFETY: what `repeat` hands over, which nobody else uses meanwhile.
            let state = unsafe { &mut **state };
            // Turns use only maps.
            let context = core::ptr::null_mut();
            i64::from(!T::take(&Surroundings { context }, state, number))
        }
        let mut state: *mut PacketState = state;
        // SAFETY: the kernel hands `work` on to the function, and returns when that has had its last turn.
        unsafe {
            let turn = turn::<T> as unsafe extern "C" fn(u32, *mut *mut PacketState) -> i64;
            bpf_loop(count, turn as *mut c_void, (&raw mut state).cast(), 0);
        }
    }

    #[inline(always)]
    fn count_limit(&self, slot: u32, count: impl FnOnce(&mut LimitCounters)) {
        if let Some(counters) = maps::COUNTERS.get_ptr_mut(slot) {
            // SAFETY: this CPU's own copy, and nothing interrupts an XDP program with another.
            count(unsafe { &mut *counters });
        }
    }

    #[inline(always)]
    fn count_group(&self, index: u32, count: impl FnOnce(&mut GroupCounters)) {
        if let Some(counters) = maps::GROUP_COUNTERS.get_ptr_mut(index) {
            // SAFETY: this CPU's own copy, and nothing interrupts an XDP program with another.
            count(unsafe { &mut *counters });
        }
    }

    #[inline(always)]
    fn count_total(&self, count: impl FnOnce(&mut Totals)) {
        if let Some(totals) = maps::TOTALS.get_ptr_mut(0) {
            // SAFETY: this CPU's own copy, and nothing interrupts an XDP program with another.
            count(unsafe { &mut *totals });
        }
    }
}

/// Returns true if a UDP socket of the interface's network namespace is connected to the packet's source.
#[inline(never)]
fn is_connected(context: *mut xdp_md, packet: &Packet) -> bool {
    /// `TCP_ESTABLISHED`, which connected UDP sockets have as well.
    const CONNECTED: u32 = 1;
    const TUPLE_WORDS: usize = 9;
    // `struct bpf_sock_tuple`: addresses, then ports, in network order.
    let (source, destination) = (packet.source.words, packet.destination.words);
    let ports = u32::from(packet.source_port.to_be())
        | u32::from(packet.destination_port.to_be()) << u16::BITS;
    let mut tuple = [0; TUPLE_WORDS];
    let words = match packet.source.family {
        Family::V4 => {
            [tuple[0], tuple[1], tuple[2]] = [source[0], destination[0], ports];
            3
        }
        Family::V6 => {
            tuple[..4].copy_from_slice(&source);
            tuple[4..8].copy_from_slice(&destination);
            tuple[8] = ports;
            TUPLE_WORDS
        }
    };
    // SAFETY: the context is the packet's, and the tuple has as many bytes.
    let socket = unsafe {
        bpf_sk_lookup_udp(
            context.cast(),
            tuple.as_mut_ptr().cast(),
            (words * size_of::<u32>()) as u32,
            BPF_F_CURRENT_NETNS as u64,
            0,
        )
    };
    if socket.is_null() {
        return false;
    }
    // SAFETY: a socket that the kernel found, until it is released.
    unsafe {
        let state = (*socket).state;
        bpf_sk_release(socket.cast());
        state == CONNECTED
    }
}

/// Returns the state of a limit.
#[inline(always)]
pub(crate) fn limit<'a>(slot: u32) -> Option<LimitRef<'a, KernelMemory>> {
    let slot = NonNull::new(maps::LIMITS.get_ptr_mut(slot)?)?;
    // SAFETY: an array's values live as long as the program that uses it.
    Some(unsafe { LimitRef::new(slot) })
}

/// Returns the boot clock, or the test clock.
#[inline(always)]
pub(crate) fn now() -> u64 {
    if maps::TEST_CLOCK_SWITCH.load() != 0 {
        return match maps::TEST_CLOCK.get_ptr(0) {
            // SAFETY: the map's one value; volatile, for user space writes it at any time.
            Some(word) => unsafe { word.read_volatile() },
            None => 0,
        };
    }
    // SAFETY: a helper without arguments.
    unsafe { bpf_ktime_get_boot_ns() }
}

#[inline(always)]
const fn key4(side: u32, address: u32) -> Key<maps::Data4> {
    Key::new(SIDE_BITS + 32, [side, address])
}

#[inline(always)]
const fn key6(side: u32, address: [u32; 4]) -> Key<maps::Data6> {
    let [a, b, c, d] = address;
    Key::new(SIDE_BITS + 128, [side, a, b, c, d])
}
