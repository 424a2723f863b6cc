//! Runs the limiter's code on the host, for comparison with the kernel. Its environment finds limits by a
//! linear search through the policy, without the kernel's tables.

use std::{
    cell::{RefCell, UnsafeCell},
    collections::BTreeMap,
    net::IpAddr,
    ptr::NonNull,
};

use weir_abi::{
    Ban, BannedClient, Candidate, Connection, ConnectionKey, Cost, Event, GroupCounters,
    HotKey as Entry, Index, InstallRequest, InstallStatus, KeyLine, LimitCounters, LimitSlot,
    ManagementSource, Marks, OnExpiry, Operation, PolicyRecord, PortRange, Protocol, Reason, Rule,
    Service, Split, Totals, maps,
};
use weir_bucket::{KnownLineRef, LimitRef, SharedMemory, multiplier};
use weir_limiter::{
    Address, Clock, Datagram, DatagramKey, Environment, Family, Origin, Packet, PacketState,
    SPARED_KINDS, Socket, decide, parse,
};
use weir_loader::{GrantRequest, InstallOutcome};
use weir_model::{
    HotKey, LimitId, Policy,
    policy::{self, Fragments, Unparsed},
    prefix::Prefix,
};

use super::{direct_steps::direct_steps, index::HostIndex, table::Table};

pub struct HostKernel {
    pub now: u64,
    policy: Policy,
    rules: Vec<Rule>,
    slots: Vec<UnsafeCell<LimitSlot>>,
    counters: RefCell<Vec<LimitCounters>>,
    totals: RefCell<Totals>,
    record: PolicyRecord,
    services: RefCell<Vec<&'static Service>>,
    keys: Table,
    /// Slots of hot keys, which follow those of limits.
    hot: BTreeMap<LimitId, (Entry, usize)>,
    /// Number of limited packets for each event; 0 for none.
    pub sampling: u32,
    pub events: RefCell<Vec<Event>>,
    spared: Vec<UnsafeCell<u64>>,
    datagrams: RefCell<BTreeMap<DatagramKey, Datagram>>,
    index: HostIndex,
    state: RefCell<PacketState>,
}

/// Maximum number of hot keys.
const HOT_KEYS: usize = 16;

/// Number of lines in the key table.
const KEY_LINES: usize = 4_096;

impl HostKernel {
    pub fn new(policy: Policy, now: u64) -> Self {
        let rules = policy.limits.iter().enumerate();
        let rules = rules.map(|(index, limit)| rule(index, limit)).collect();
        let slots = policy.limits.len() + HOT_KEYS;
        let counters = vec![LimitCounters::default(); slots];
        let slots = (0..slots).map(|_| UnsafeCell::default()).collect();
        let record = PolicyRecord {
            services: [PolicyRecord::SEARCH; 2],
            unparsed_passes: u32::from(policy.fleet.unparsed == Unparsed::Pass),
            ..PolicyRecord::default()
        };
        let host = Self {
            now,
            policy,
            rules,
            slots,
            counters: counters.into(),
            totals: RefCell::default(),
            record,
            services: RefCell::default(),
            keys: Table::new(KEY_LINES, now),
            hot: BTreeMap::new(),
            sampling: 0,
            events: RefCell::default(),
            spared: (0..SPARED_KINDS).map(|_| UnsafeCell::default()).collect(),
            datagrams: RefCell::default(),
            index: HostIndex::zeroed(),
            state: RefCell::default(),
        };
        // The kernel must come to the same results with fewer marks.
        host.index.change(|index| index.marks.fill(Marks(u8::MAX)));
        for slot in 0..host.policy.limits.len() {
            let request = host.request(slot, Operation::Create);
            host.run(slot, request);
        }
        host
    }

    pub fn decide(&self, frame: &[u8]) -> bool {
        self.reason(frame).passes()
    }

    pub fn reason(&self, frame: &[u8]) -> Reason {
        self.index
            .change(|index| index.switches.sampling = self.sampling);
        decide(self, |packet| parse(&frame, packet))
    }

    pub fn install(&self, grant: &GrantRequest) -> InstallOutcome {
        let Some(slot) = self.slot_of(grant.limit) else {
            return InstallOutcome::UnknownLimit;
        };
        let request = InstallRequest {
            rate_multiplier: multiplier(grant.amount.rate.0),
            burst: grant.amount.burst.0,
            floor_multiplier: multiplier(grant.floor.rate.0),
            floor_burst: grant.floor.burst.0,
            expires_ns: grant.expires.0,
            ..self.request(slot, Operation::Grant)
        };
        let at = weir_model::Nanos(self.now);
        match self.run(slot, request) {
            InstallStatus::Installed => InstallOutcome::Installed { at, renewed: false },
            InstallStatus::Renewed => InstallOutcome::Installed { at, renewed: true },
            InstallStatus::Expired => InstallOutcome::Expired { at },
            other => panic!("{other:?}"),
        }
    }

    pub fn counters(&self) -> (Totals, Vec<LimitCounters>) {
        let limits = &self.counters.borrow()[..self.policy.limits.len()];
        (*self.totals.borrow(), limits.to_vec())
    }

    /// Returns the counters of a hot key.
    pub fn counted(&self, id: LimitId) -> LimitCounters {
        self.counters.borrow()[self.slot_of(id).unwrap()]
    }

    /// As the data plane's function of this name.
    pub fn set_hot_keys(&mut self, keys: &[HotKey]) {
        self.hot
            .retain(|id, _| keys.iter().any(|key| key.id == *id));
        for key in keys {
            if self.hot.contains_key(&key.id) {
                continue;
            }
            let used: Vec<usize> = self.hot.values().map(|(_, slot)| *slot).collect();
            let first = self.policy.limits.len();
            let mut free = (first..first + HOT_KEYS).filter(|slot| !used.contains(slot));
            let slot = free.next().expect("room for all that tests make");
            let limits = &self.policy.limits;
            let limit = limits.iter().position(|one| one.id == key.limit).unwrap();
            self.hot
                .insert(key.id, (entry(limit as u32, key.key), slot));
            self.counters.borrow_mut()[slot] = LimitCounters::default();
            let create = self.request(slot, Operation::Create);
            self.run(slot, create);
        }
        for (slot, rule) in (0..).zip(&mut self.rules) {
            let of_limit = self.hot.values().filter(|(entry, _)| entry.slot == slot);
            rule.hot_keys = of_limit.count() as u16;
        }
    }

    fn slot_of(&self, id: LimitId) -> Option<usize> {
        let limits = &self.policy.limits;
        let named = limits.iter().position(|limit| limit.id == id);
        named.or_else(|| Some(self.hot.get(&id)?.1))
    }

    fn request(&self, slot: usize, operation: Operation) -> InstallRequest {
        let limit = self.policy.limits.get(slot).map(|limit| limit.id);
        let mut hot = self.hot.iter();
        let owner = limit.or_else(|| Some(*hot.find(|(_, (_, hot))| *hot == slot)?.0));
        InstallRequest {
            limit: owner.unwrap().0,
            operation: operation as u16,
            ..InstallRequest::default()
        }
    }

    fn run(&self, slot: usize, mut request: InstallRequest) -> InstallStatus {
        weir_bucket::install(self.slot(slot), &mut request, self.now)
    }

    fn slot(&self, slot: usize) -> LimitRef<'_, SharedMemory> {
        let slot = NonNull::new(self.slots[slot].get()).expect("not null");
        // SAFETY: the slot lives as long as `self`, which never grows, and is only accessed through `LimitRef`.
        unsafe { LimitRef::new(slot) }
    }

    fn applicable(&self, destination: IpAddr) -> Vec<u32> {
        let host = host_prefix(destination);
        let applies = |to: &[Prefix]| to.is_empty() || to.iter().any(|one| one.contains(host));
        let limits = self.policy.limits.iter().enumerate();
        let mut found: Vec<_> = limits
            .filter(|(_, limit)| applies(&limit.matches.to))
            .collect();
        // Keyed limits are checked first.
        found.sort_by_key(|(_, limit)| limit.per.is_none());
        found.iter().map(|(index, _)| *index as u32).collect()
    }
}

fn rule(index: usize, limit: &policy::Limit) -> Rule {
    let icmp_types = limit.matches.icmp_types.iter();
    let mut rule = Rule {
        limit: limit.id.0,
        // Each limit with a source list gets its own set.
        source_set: if limit.matches.from.is_empty() && limit.matches.except.is_empty() {
            0
        } else {
            index as u8 + 1
        },
        protocol: limit
            .matches
            .protocol
            .number()
            .unwrap_or(Protocol::Any as u8),
        has_lengths: u8::from(limit.matches.length.is_some()),
        lengths: (limit.matches.length).map_or([0, 0], |range| [range.shortest, range.longest]),
        has_icmp_types: u8::from(!limit.matches.icmp_types.is_empty()),
        icmp_types: [
            icmp_types.clone().filter_map(|kind| kind.v4).collect(),
            icmp_types.filter_map(|kind| kind.v6).collect(),
        ],
        by_destination: u8::from(limit.is_per_destination()),
        cost: match limit.cost {
            policy::Cost::Packets => Cost::Packets,
            policy::Cost::Bits => Cost::Bits,
            policy::Cost::Connections => Cost::Connections,
        } as u8,
        fraction_bits: limit.scale.fraction_bits,
        shadow: u8::from(limit.mode == policy::Mode::Shadow),
        port_ranges: limit.matches.ports.len() as u8,
        source_port_ranges: limit.matches.source_ports.len() as u8,
        overhead_bytes: limit.overhead_bytes as u16,
        quic: u8::from(limit.quic),
        prefers_known: u8::from(limit.prefers_known),
        fragments_only: u8::from(limit.matches.fragments == Fragments::Only),
        tcp_flags: [limit.matches.tcp_flags.mask, limit.matches.tcp_flags.value],
        on_expiry: match limit.on_expiry {
            policy::OnExpiry::Floor | policy::OnExpiry::Keep => OnExpiry::Floor,
            policy::OnExpiry::Closed => OnExpiry::Closed,
            policy::OnExpiry::Open => OnExpiry::Open,
        } as u8,
        ..key(index, limit)
    };
    let destination = rule.ports.iter_mut().zip(&limit.matches.ports);
    let source = rule
        .source_ports
        .iter_mut()
        .zip(&limit.matches.source_ports);
    for (place, range) in destination.chain(source) {
        *place = PortRange {
            first: range.first,
            last: range.last,
        };
    }
    rule
}

/// Returns the part of a limit's rule for keys. The nanoseconds for a token have 43 bits and are rounded up. A
/// key's maximum debt is the cost of its burst, which is enough for the largest frame.
fn key(index: usize, limit: &policy::Limit) -> Rule {
    let (Some(key), Some(amount)) = (limit.per, limit.key_amount()) else {
        return Rule::default();
    };
    let token = 1_000_000_000_u128 << limit.scale.fraction_bits;
    let rate = u128::from(amount.rate.0);
    let bits = u128::BITS - token.div_ceil(rate).leading_zeros();
    let shift = 43_u32.saturating_sub(bits).min(32);
    let interval = (token << shift).div_ceil(rate);
    let cost = |tokens: u128| (tokens * interval).div_ceil(1 << shift);
    let burst = u128::from(amount.burst.0 >> limit.scale.fraction_bits);
    let burst = match limit.cost {
        policy::Cost::Packets | policy::Cost::Connections => burst * cost(1),
        policy::Cost::Bits => cost(burst),
    };
    let largest = u128::from(limit.smallest_burst.0 >> limit.scale.fraction_bits);
    let largest = cost(largest);
    let mask6 = !0_u128 << (128 - u32::from(key.length_v6));
    let mask6 = mask6.to_be_bytes();
    let word = |at: usize| u32::from_ne_bytes(mask6[at..at + 4].try_into().unwrap());
    Rule {
        keyed: 1,
        hot_alone: u32::from(limit.promise == policy::Promise::Elastic),
        key_shift: shift as u8,
        key_interval: interval as u64,
        key_burst_ns: burst.max(largest).min(u128::from(KeyLine::MAX_DEBT_NS)) as u64,
        // The kernel's seeds are secret. Any values work that are different for each limit.
        key_seed: (index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15),
        key_mask4: (!0_u32 << (32 - u32::from(key.length_v4))).to_be(),
        key_mask6: [word(0), word(4), word(8), word(12)],
        ..Rule::default()
    }
}

fn address(address: &Address) -> IpAddr {
    if address.family == Family::V4 {
        return IpAddr::from(address.words[0].to_ne_bytes());
    }
    let mut bytes = [0; 16];
    for (place, word) in bytes.as_chunks_mut().0.iter_mut().zip(address.words) {
        *place = word.to_ne_bytes();
    }
    IpAddr::from(bytes)
}

fn entry(slot: u32, key: Prefix) -> Entry {
    let mut entry = Entry {
        slot,
        ..Entry::default()
    };
    match key.address() {
        IpAddr::V4(address) => {
            entry.family = 4;
            entry.source[0] = u32::from_ne_bytes(address.octets());
        }
        IpAddr::V6(address) => {
            entry.family = 6;
            for (word, bytes) in entry.source.iter_mut().zip(address.octets().as_chunks().0) {
                *word = u32::from_ne_bytes(*bytes);
            }
        }
    }
    entry
}

fn host_prefix(address: IpAddr) -> Prefix {
    Prefix::containing(address, if address.is_ipv4() { 32 } else { 128 }).unwrap()
}

impl Clock for HostKernel {
    fn now(&self) -> u64 {
        self.now
    }

    fn coarse_clock(&self) -> u64 {
        self.now >> 23
    }
}

impl Environment for HostKernel {
    type Keys = Table;

    direct_steps!();

    fn generation(&self) -> u64 {
        0
    }

    fn policy(&self, _: u32) -> Option<&PolicyRecord> {
        Some(&self.record)
    }

    fn keys(&self) -> &Table {
        &self.keys
    }

    fn hot(&self, key: &Entry) -> Option<u32> {
        let mut hot = self.hot.values();
        Some(hot.find(|(entry, _)| entry == key)?.1 as u32)
    }

    fn index(&self) -> Option<&Index> {
        Some(self.index.get())
    }

    fn may_be_banned(&self, _: &BannedClient) -> bool {
        false
    }

    fn banned_client(&self, _: &BannedClient) -> Option<&Ban> {
        None
    }

    fn banned_prefix_up_to(&self, _: &Address, _: u32) -> Option<&Ban> {
        None
    }

    fn emit(&self, event: &Event) -> bool {
        self.events.borrow_mut().push(*event);
        true
    }

    fn management_port(&self, _: u32) -> u32 {
        0
    }

    fn highest_management_port(&self) -> u32 {
        0
    }

    fn management_source(&self, _: &Address) -> ManagementSource {
        ManagementSource::default()
    }

    fn known_line_mask(&self) -> u32 {
        0
    }

    /// No source is known here.
    fn known_line(&self, _: u32) -> Option<KnownLineRef<'_, SharedMemory>> {
        None
    }

    fn report_budget(&self) -> Option<*mut u64> {
        None
    }

    fn report(&self, _: &Candidate) {}

    fn spared(&self, kind: u32) -> Option<*mut u64> {
        Some(self.spared.get(kind as usize)?.get())
    }

    fn connection(&self, _: Origin, _: &ConnectionKey) -> Option<Connection> {
        None
    }

    fn socket(&self, _: &Packet, _: u16) -> Socket {
        Socket::None
    }

    fn datagram(&self, key: &DatagramKey) -> Option<Datagram> {
        self.datagrams.borrow().get(key).copied()
    }

    fn remember(&self, key: &DatagramKey, datagram: &Datagram) {
        self.datagrams.borrow_mut().insert(*key, *datagram);
    }

    fn service_number(&self, _: u32, destination: &Address) -> Option<u32> {
        let found = self.applicable(address(destination));
        if found.is_empty() {
            return None;
        }
        let mut services = self.services.borrow_mut();
        let number = services.len() as u32;
        for first in (0..found.len()).step_by(maps::SLOTS_PER_SERVICE) {
            let rest = &found[first..];
            let mut service = Service {
                count: rest.len() as u32,
                // The kernel must come to the same results if it skips this work.
                needs: Service::SOURCE_SETS | Service::EXTENDED,
                ..Service::default()
            };
            for (place, slot) in service.slots.iter_mut().zip(rest) {
                *place = *slot;
            }
            services.push(Box::leak(Box::new(service)));
        }
        Some(number)
    }

    fn service(&self, _: u32, number: u32) -> Option<&Service> {
        Some(self.services.borrow()[number as usize])
    }

    fn source_sets(&self, _: u32, source: &Address) -> u64 {
        let source = host_prefix(address(source));
        let limits = self.policy.limits.iter().enumerate();
        let is_in = |prefixes: &[Prefix]| prefixes.iter().any(|one| one.contains(source));
        limits
            .filter(|(_, limit)| {
                let policy::Match { from, except, .. } = &limit.matches;
                (from.is_empty() || is_in(from)) && !is_in(except)
            })
            .fold(0, |bits, (index, _)| bits | 1 << index)
    }

    fn rule_at(&self, index: &u32) -> Option<&Rule> {
        self.rules.get(*index as usize / 2)
    }

    /// Makes none, so that the kernel's fast path is compared with the general one.
    fn make_plan(&self, _: u64, _: &mut PacketState) {}

    // This host has no experiments.
    fn split(&self, _: u32, _: u32) -> Option<&Split> {
        None
    }

    fn units(&self, _: u32) -> Option<*mut [u64; maps::UNITS_PER_LINE]> {
        None
    }

    fn syn(&self, _: u32) -> Option<*mut u64> {
        None
    }

    fn count_group(&self, _: u32, _: impl FnOnce(&mut GroupCounters)) {}

    fn limit(&self, slot: &u32) -> Option<LimitRef<'_, SharedMemory>> {
        Some(self.slot(*slot as usize))
    }

    fn with_state<R>(&self, act: impl FnOnce(&mut PacketState) -> R) -> Option<R> {
        Some(act(&mut self.state.borrow_mut()))
    }

    fn count_limit(&self, slot: &u32, count: impl FnOnce(&mut LimitCounters)) {
        count(&mut self.counters.borrow_mut()[*slot as usize]);
    }

    fn count_total(&self, count: impl FnOnce(&mut Totals)) {
        count(&mut self.totals.borrow_mut());
    }
}

/// Checks that the sums of the totals agree.
pub fn check_totals(totals: &Totals) {
    let packets: u64 = totals.by_reason.iter().map(|tally| tally.packets).sum();
    let bytes: u64 = totals.by_reason.iter().map(|tally| tally.bytes).sum();
    assert_eq!(
        (packets, bytes),
        (totals.received.packets, totals.received.bytes)
    );
    assert_eq!(totals.by_reason[Reason::Internal as usize].packets, 0);
}
