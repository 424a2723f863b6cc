//! Access to maps and clock in the kernel.

pub(crate) mod global;

use core::{
    ffi::c_void,
    hint::{black_box, cold_path},
    ptr::{self, NonNull},
};

use aya_ebpf::{
    btf_maps::{Array, PerCpuArray, lpm_trie::Key},
    helpers::generated::{bpf_jiffies64, bpf_ktime_get_boot_ns, bpf_loop, bpf_map_lookup_elem},
};
use weir_abi::{
    Ban, BannedClient, Candidate, Connection, ConnectionKey, Event, GroupCounters, HotKey, Index,
    KeyLine, LimitCounters, ManagementSource, PolicyRecord, Rule, Service, Split, Totals,
    maps::{SIDE_BITS, UNITS_PER_LINE, sided},
};
use weir_bucket::{KeyTable, KnownLineRef, LimitRef, Memory as _};
use weir_limiter::{
    Address, Clock, Datagram, DatagramKey, Environment, Family, KeyRequest, Origin, Packet,
    PacketState, PrepaidTokens, Socket, Turn,
};

use crate::{
    context::{Context, FROM_HOST, FROM_INSIDE},
    counters,
    kernel_memory::KernelMemory,
    maps, sockets,
};

/// In tests the cheap clock changes every 8.4 ms.
const TEST_COARSE_CLOCK_BITS: u32 = 23;

/// User space reads the rings at each tick. A wake-up for each record would cost more than the record.
const NO_WAKEUP: u64 = aya_ebpf::bindings::BPF_RB_NO_WAKEUP as u64;

/// The maps of this object.
pub(crate) struct Maps;

/// The packet's context and the maps that its decision uses.
pub(crate) struct KernelEnvironment<C> {
    /// The context of the packet.
    pub(crate) context: C,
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

impl<C> Clock for KernelEnvironment<C> {
    #[inline(always)]
    fn now(&self) -> u64 {
        now()
    }

    #[inline(always)]
    fn coarse_clock(&self) -> u64 {
        if maps::TEST_CLOCK_SWITCH.load() != 0 {
            cold_path();
            return now() >> TEST_COARSE_CLOCK_BITS;
        }
        // The kernel's tick. The verifier replaces this call by a single load.
        unsafe { bpf_jiffies64() }
    }
}

impl<C: Context> Environment for KernelEnvironment<C> {
    type Keys = Maps;

    #[inline(always)]
    fn generation(&self) -> u64 {
        match look_up(&maps::SIDE, &FIRST) {
            // SAFETY: the map's one value; user space writes it at any time, after the tables of the policy.
            Some(word) => unsafe { KernelMemory::load(word) },
            None => 0,
        }
    }

    #[inline(always)]
    fn policy(&self, side: u32) -> Option<&PolicyRecord> {
        maps::POLICIES.get(side)
    }

    #[inline(always)]
    fn index(&self) -> Option<&Index> {
        // SAFETY: an array's values live as long as the program.
        unsafe { look_up(&maps::INDEX, &FIRST).map(|index| &*index) }
    }

    #[inline(always)]
    fn management_port(&self, index: u32) -> u32 {
        maps::MANAGEMENT_PORTS.get(index).copied().unwrap_or(0)
    }

    #[inline(always)]
    fn highest_management_port(&self) -> u32 {
        maps::HIGHEST_MANAGEMENT_PORT.load()
    }

    #[inline(always)]
    fn management_source(&self, source: &Address) -> ManagementSource {
        match source.family {
            Family::V4 => maps::MANAGEMENT_SOURCES4.get(&key4(0, source.words[0])),
            Family::V6 => maps::MANAGEMENT_SOURCES6.get(&key6(0, source.words)),
        }
        .copied()
        .unwrap_or_default()
    }

    #[inline(always)]
    fn may_be_banned(&self, client: &BannedClient) -> bool {
        let bit = client.filter_bit();
        let word = maps::BAN_FILTER.get(bit / u64::BITS);
        word.is_some_and(|word| word >> (bit % u64::BITS) & 1 != 0)
    }

    #[inline(always)]
    fn banned_client(&self, client: &BannedClient) -> Option<&Ban> {
        // SAFETY: the kernel may reuse the memory of an entry that was just replaced or removed, but only
        // for another entry. One packet of a source that was banned until now then reads another end.
        unsafe { maps::BANNED_CLIENTS.get(client) }
    }

    #[inline(always)]
    fn banned_prefix_up_to(&self, source: &Address, length: u32) -> Option<&Ban> {
        let key = Key::new(length, [source.words[0], source.words[1]]);
        match source.family {
            Family::V4 => maps::BANNED_PREFIXES4.get(&key),
            Family::V6 => maps::BANNED_PREFIXES6.get(&key),
        }
    }

    #[inline(always)]
    fn spared(&self, kind: u32) -> Option<*mut u64> {
        maps::SPARED.get_ptr_mut(kind)
    }

    #[inline(always)]
    fn socket(&self, packet: &Packet, source_port: u16) -> Socket {
        sockets::find(self.context.pointer(), packet, source_port)
    }

    #[inline(always)]
    fn connection(&self, origin: Origin, key: &ConnectionKey) -> Option<Connection> {
        // SAFETY: it is copied at once. The kernel reuses the memory of an evicted entry only for another entry.
        unsafe {
            match origin {
                Origin::Host => maps::OWN_CONNECTIONS.get(key).copied(),
                Origin::Inside => maps::INSIDE_CONNECTIONS.get(key).copied(),
            }
        }
    }

    #[inline(always)]
    fn find_origin(&self, packet: &Packet) -> Option<Origin> {
        black_box(ptr::from_ref(packet));
        match self.context.find_origin() {
            FROM_HOST => Some(Origin::Host),
            FROM_INSIDE => Some(Origin::Inside),
            _ => None,
        }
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
    fn rule_at(&self, index: &u32) -> Option<&Rule> {
        // SAFETY: this is an array of rules, whose values live as long as the program.
        unsafe { look_up(&maps::RULES, index).map(|rule| &*rule) }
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
    fn limit(&self, slot: &u32) -> Option<LimitRef<'_, KernelMemory>> {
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
    fn known_line_mask(&self) -> u32 {
        maps::KNOWN_LINE_MASK.load()
    }

    #[inline(always)]
    fn known_line(&self, number: u32) -> Option<KnownLineRef<'_, KernelMemory>> {
        let line = NonNull::new(maps::KNOWN.get_ptr_mut(number)?)?;
        // SAFETY: an array's values live as long as the program that uses it.
        Some(unsafe { KnownLineRef::new(line) })
    }

    #[inline(always)]
    fn report_budget(&self) -> Option<*mut u64> {
        maps::REPORT_BUDGET.get_ptr_mut(0)
    }

    #[inline(always)]
    fn report(&self, candidate: &Candidate) {
        // Without room the source is reported again in a second.
        let _ = maps::CANDIDATES.output_untyped::<Candidate>(candidate, NO_WAKEUP);
    }

    #[inline(always)]
    fn emit(&self, event: &Event) -> bool {
        maps::EVENTS
            .output_untyped::<Event>(event, NO_WAKEUP)
            .is_ok()
    }

    #[inline(always)]
    fn with_state<R>(&self, act: impl FnOnce(&mut PacketState) -> R) -> Option<R> {
        let state = look_up(&maps::WORK, &FIRST)?;
        // SAFETY: this CPU's own copy, and nothing interrupts one of Weir's ingress programs with another.
        Some(act(unsafe { &mut *state }))
    }

    #[inline(always)]
    fn find_first_limits(&self, state: &mut PacketState) -> bool {
        black_box(ptr::from_mut(state));
        global::weir_find_first_limits() != 0
    }

    #[inline(always)]
    fn find_limits(&self, count: u32, state: &mut PacketState) {
        black_box(ptr::from_mut(state));
        self.context.find_limits(count);
    }

    #[inline(always)]
    fn count_matches(&self, state: &mut PacketState) {
        black_box(ptr::from_mut(state));
        global::weir_count_matches();
    }

    #[inline(always)]
    fn check_both_lines(&self, request: KeyRequest, now: u64, options: u32) -> u64 {
        global::weir_check_key(
            request.hash,
            request.cost_ns,
            request.burst_ns,
            now,
            options,
        )
    }

    #[inline(always)]
    fn charge_ahead(&self, rule: u32, now: u64, tokens: &mut PrepaidTokens) {
        black_box(ptr::from_mut(tokens));
        global::weir_charge_ahead(rule, now);
    }

    #[inline(always)]
    fn find_marked_plan(&self, generation: u64, position: u32, state: &mut PacketState) -> u32 {
        black_box(ptr::from_mut(state));
        global::weir_find_marked_plan(generation, position)
    }

    #[inline(always)]
    fn select_service(&self, generation: u64, state: &mut PacketState) -> bool {
        black_box(ptr::from_mut(state));
        global::weir_select_service(generation) != 0
    }

    #[inline(always)]
    fn make_plan(&self, generation: u64, state: &mut PacketState) {
        black_box(ptr::from_mut(state));
        global::weir_make_plan(generation);
    }

    #[inline(always)]
    fn look_up_source(&self, state: &mut PacketState) -> bool {
        black_box(ptr::from_mut(state));
        global::weir_look_up_source() != 0
    }

    #[inline(always)]
    fn repeat<T: Turn<Self>>(&self, count: u32, state: &mut PacketState) {
        /// The arguments of each turn. The kernel requires them on the stack.
        struct Arguments<C> {
            context: C,
            state: *mut PacketState,
        }
        /// Called by the kernel for each turn. A result of 0 continues.
        unsafe extern "C" fn turn<C: Copy, T: Turn<KernelEnvironment<C>>>(
            number: u32,
            arguments: *mut Arguments<C>,
        ) -> i64 {
            // SAFETY: what `repeat` hands over, which nobody else uses meanwhile.
            let (context, state) = unsafe { ((*arguments).context, &mut *(*arguments).state) };
            i64::from(!T::take(&KernelEnvironment { context }, state, number))
        }
        let mut arguments = Arguments {
            context: self.context,
            state,
        };
        // SAFETY: the kernel hands the arguments on to the function, and returns when that has had its last turn.
        unsafe {
            let turn = turn::<C, T> as unsafe extern "C" fn(u32, *mut Arguments<C>) -> i64;
            bpf_loop(count, turn as *mut c_void, (&raw mut arguments).cast(), 0);
        }
    }

    #[inline(always)]
    fn count_limit(&self, slot: &u32, count: impl FnOnce(&mut LimitCounters)) {
        counters::update(&maps::COUNTERS, &maps::MORE_COUNTERS, slot, count);
    }

    #[inline(always)]
    fn count_group(&self, index: u32, count: impl FnOnce(&mut GroupCounters)) {
        counters::update(
            &maps::GROUP_COUNTERS,
            &maps::MORE_GROUP_COUNTERS,
            &index,
            count,
        );
    }

    #[inline(always)]
    fn count_total(&self, count: impl FnOnce(&mut Totals)) {
        if let Some(totals) = look_up(&maps::TOTALS, &FIRST) {
            // SAFETY: this CPU's own copy, and nothing interrupts one of Weir's ingress programs with another.
            count(unsafe { &mut *totals });
        }
    }
}

/// The index of an array's only value.
#[unsafe(link_section = ".rodata")]
static FIRST: u32 = 0;

/// Returns a value of an array. Unlike aya's methods, it does not copy the index to the stack first.
#[inline(always)]
fn look_up<T>(array: &impl ArrayOf<T>, index: &u32) -> Option<*mut T> {
    // SAFETY: these are a map, and a key of its size.
    let value = unsafe {
        bpf_map_lookup_elem(
            ptr::from_ref(array).cast_mut().cast(),
            ptr::from_ref(index).cast(),
        )
    };
    if value.is_null() {
        cold_path();
        return None;
    }
    Some(value.cast())
}

trait ArrayOf<T> {}
impl<T, const N: usize, const F: usize> ArrayOf<T> for Array<T, N, F> {}
impl<T, const N: usize, const F: usize> ArrayOf<T> for PerCpuArray<T, N, F> {}

/// Returns the state of a limit.
#[inline(always)]
pub(crate) fn limit<'a>(slot: &u32) -> Option<LimitRef<'a, KernelMemory>> {
    let slot = NonNull::new(look_up(&maps::LIMITS, slot)?)?;
    // SAFETY: an array's values live as long as the program that uses it.
    Some(unsafe { LimitRef::new(slot) })
}

/// Returns the boot clock, or the test clock.
#[inline(always)]
pub(crate) fn now() -> u64 {
    if maps::TEST_CLOCK_SWITCH.load() != 0 {
        cold_path();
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
