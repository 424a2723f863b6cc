//! An `Environment` in memory.

use std::{
    cell::{Cell, RefCell, UnsafeCell},
    collections::BTreeMap,
    ptr::NonNull,
    sync::atomic::AtomicU64,
};

use weir_abi::{
    Ban, BanMap, BannedClient, Candidate, Event, GroupCounters, HotKey, Index, InstallRequest,
    InstallStatus, LimitCounters, LimitSlot, ManagementSource, Marks, Operation, PolicyRecord,
    PortRange, Protocol, Reason, Rule, Service, Split, Switches, TUNNEL_PORTS, Totals, maps,
};
use weir_bucket::{
    KnownLine, KnownLineRef, KnownTable, LimitRef, Memory, SharedMemory, install, multiplier,
};
use weir_limiter::{
    Address, Clock, Datagram, DatagramKey, Environment, Family, Packet, PacketState, SPARED_KINDS,
    Socket, decide, decide_fast, make_plan, parse,
};

use super::{START, direct_steps::direct_steps, index::HostIndex, table::Table};

/// Returns a rule for every packet.
pub fn any() -> Rule {
    Rule {
        limit: 1,
        ..Rule::default()
    }
}

/// Returns a rule for UDP datagrams to a port.
pub fn on_port(port: u16) -> Rule {
    let mut rule = Rule {
        protocol: Protocol::Udp as u8,
        port_ranges: 1,
        ..any()
    };
    rule.ports[0] = PortRange {
        first: port,
        last: port,
    };
    rule
}

/// Returns a keyed rule with a token every `interval` nanoseconds, and a burst of `burst` tokens.
pub fn keyed(interval: u64, burst: u64) -> Rule {
    const SHIFT: u8 = 8;
    Rule {
        keyed: 1,
        key_shift: SHIFT,
        key_interval: interval << SHIFT,
        key_burst_ns: burst * interval,
        key_mask4: !0,
        key_mask6: [!0, !0, 0, 0],
        key_seed: 0x5eed_0f1e_c0de_cafe,
        ..any()
    }
}

/// Returns these entries of the allow-list for a source that their `from` names.
pub const fn named(entries: u32) -> ManagementSource {
    ManagementSource {
        entries,
        named: entries,
        firm: entries,
    }
}

/// Number of slots for leased buckets.
const HOT_SLOTS: usize = 8;
/// Number of lines for known sources.
const KNOWN_LINES: usize = 64;

/// A host on which every rule applies to every destination.
pub struct Host<M: Memory = SharedMemory> {
    pub now: u64,
    /// Number of clock readings.
    pub readings: Cell<u64>,
    /// Length of the kernel's tick in nanoseconds.
    pub tick: u64,
    pub policy: PolicyRecord,
    /// Even, since there is only one side.
    pub generation: u64,
    pub keys: Table<M>,
    /// Slots of hot keys.
    pub hot: BTreeMap<HotKey, u32>,
    /// Number of lookups of hot keys.
    pub hot_searches: Cell<u32>,
    pub sampling: u32,
    pub events: RefCell<Vec<Event>>,
    pub event_room: usize,
    pub services: Vec<Service>,
    /// The result of the search for a destination.
    pub found: Option<u32>,
    pub searches: Cell<u32>,
    pub rules: Vec<Rule>,
    /// The lists that contain any source but those in `listed`.
    pub source_sets: u64,
    /// The lists of some sources, by the first word of their address.
    pub listed: BTreeMap<u32, u64>,
    /// Marks that every source has in vain.
    pub needless_marks: u8,
    /// The allow-list's entries, by index into the table of ports.
    pub management_ports: Vec<(u32, u32)>,
    pub management_sources: ManagementSource,
    /// True if a socket is connected to the sender of every packet.
    pub is_connected: bool,
    /// True if a socket listens on the destination port of every packet.
    pub is_listening: bool,
    /// False if every packet takes the general path, and is matched against all rules.
    pub makes_plans: bool,
    pub ban_maps: u32,
    pub banned_clients: BTreeMap<BannedClient, Ban>,
    /// The ban of a prefix that contains every source, in the tries that `ban_maps` names.
    pub banned_prefix: Option<Ban>,
    pub candidates: RefCell<Vec<Candidate>>,
    known: Vec<AtomicU64>,
    report_budget: UnsafeCell<u64>,
    spared: Vec<UnsafeCell<u64>>,
    datagrams: RefCell<BTreeMap<DatagramKey, Datagram>>,
    index: HostIndex,
    state: RefCell<Box<PacketState>>,
    slots: Vec<UnsafeCell<LimitSlot>>,
    counters: RefCell<Vec<LimitCounters>>,
    totals: RefCell<Totals>,
}

impl Host {
    /// Creates a host with these rules. The bucket of each has this number of tokens and never
    /// refills; keyed rules have their own buckets.
    pub fn new(rules: impl IntoIterator<Item = (Rule, u64)>) -> Self {
        Self::with_memory(rules)
    }
}

impl<M: Memory> Host<M> {
    pub fn with_memory(rules: impl IntoIterator<Item = (Rule, u64)>) -> Self {
        let (rules, tokens): (Vec<Rule>, Vec<u64>) = rules.into_iter().unzip();
        let slots: Vec<u32> = (0..rules.len() as u32).collect();
        let service = |first: usize| {
            let extended = rules
                .iter()
                .any(Rule::is_extended)
                .then_some(Service::EXTENDED);
            let mut service = Service {
                count: (slots.len() - first) as u32,
                needs: Service::SOURCE_SETS | extended.unwrap_or_default(),
                ..Service::default()
            };
            for (place, slot) in service.slots.iter_mut().zip(&slots[first..]) {
                *place = *slot;
            }
            service
        };
        let parts = (0..slots.len().max(1)).step_by(maps::SLOTS_PER_SERVICE);
        let host = Self {
            now: START,
            readings: Cell::new(0),
            tick: 10_000_000,
            generation: 2,
            policy: PolicyRecord {
                services: [PolicyRecord::SEARCH; 2],
                ..PolicyRecord::default()
            },
            keys: Table::new(64, START),
            hot: BTreeMap::new(),
            hot_searches: Cell::new(0),
            sampling: 0,
            events: RefCell::default(),
            event_room: usize::MAX,
            found: (!rules.is_empty()).then_some(0),
            searches: Cell::new(0),
            services: parts.map(service).collect(),
            source_sets: 0,
            listed: BTreeMap::new(),
            needless_marks: 0,
            management_ports: Vec::new(),
            management_sources: ManagementSource::default(),
            is_connected: false,
            is_listening: false,
            makes_plans: true,
            ban_maps: 0,
            banned_clients: BTreeMap::new(),
            banned_prefix: None,
            candidates: RefCell::default(),
            known: (0..KNOWN_LINES * KnownLine::WORDS)
                .map(|_| AtomicU64::new(0))
                .collect(),
            report_budget: UnsafeCell::default(),
            spared: (0..SPARED_KINDS).map(|_| UnsafeCell::default()).collect(),
            datagrams: RefCell::default(),
            index: HostIndex::zeroed(),
            state: RefCell::default(),
            slots: (0..rules.len() + HOT_SLOTS)
                .map(|_| UnsafeCell::default())
                .collect(),
            counters: vec![LimitCounters::default(); rules.len() + HOT_SLOTS].into(),
            totals: RefCell::default(),
            rules,
        };
        for (slot, tokens) in (0_u32..).zip(tokens) {
            host.fill(slot, tokens << host.rules[slot as usize].fraction_bits);
        }
        host
    }

    /// Activates a policy in which only the limit in this slot applies.
    pub fn keep_only(&mut self, slot: u32) {
        self.services[0].count = 1;
        self.services[0].slots[0] = slot;
        self.generation += 2;
    }

    /// Makes a source's key hot, with a leased bucket of this number of tokens that never refills.
    /// Returns its slot.
    pub fn make_hot(&mut self, slot: u32, source: [u8; 4], tokens: u64) -> u32 {
        let hot_slot = (self.rules.len() + self.hot.len()) as u32;
        self.make_hot_at(slot, source, hot_slot, tokens);
        hot_slot
    }

    /// Makes a key hot, with a leased bucket in a given slot.
    pub fn make_hot_at(&mut self, slot: u32, source: [u8; 4], hot_slot: u32, tokens: u64) {
        let rule = &mut self.rules[slot as usize];
        rule.hot_keys += 1;
        let units = tokens << rule.fraction_bits;
        let key = HotKey {
            slot,
            family: 4,
            source: [u32::from_ne_bytes(source) & rule.key_mask4, 0, 0, 0],
        };
        assert_eq!(self.hot.insert(key, hot_slot), None, "it is hot already");
        self.fill(hot_slot, units);
    }

    /// The bucket is filled at some rate for a second. Then the rate is set to zero.
    fn fill(&self, slot: u32, units: u64) {
        let before = self.now - 2_000_000_000;
        let mut create = InstallRequest {
            operation: Operation::Create as u16,
            ..InstallRequest::default()
        };
        self.install_at(slot, &mut create, before);
        let mut grant = InstallRequest {
            operation: Operation::Grant as u16,
            rate_multiplier: multiplier(units),
            burst: units,
            expires_ns: u64::MAX,
            ..InstallRequest::default()
        };
        self.install_at(slot, &mut grant, before);
        let mut nothing_more = InstallRequest {
            rate_multiplier: 0,
            ..grant
        };
        self.install_at(slot, &mut nothing_more, self.now);
    }

    fn install_at(&self, slot: u32, request: &mut InstallRequest, now: u64) -> InstallStatus {
        install(self.limit(&slot).unwrap(), request, now)
    }

    /// Performs a request for a slot now.
    pub fn install(&self, slot: u32, mut request: InstallRequest) -> InstallStatus {
        self.install_at(slot, &mut request, self.now)
    }

    pub fn decide(&self, frame: &[u8]) -> Reason {
        self.decide_fast(frame)
            .unwrap_or_else(|| self.decide_generally(frame))
    }

    pub fn decide_fast(&self, frame: &[u8]) -> Option<Reason> {
        self.update_index(frame);
        decide_fast(self, || Some(frame))
    }

    pub fn decide_generally(&self, frame: &[u8]) -> Reason {
        self.update_index(frame);
        decide(self, |packet| parse(&frame, packet))
    }

    /// Writes the entries of the index that a frame needs, from the fields that tests change.
    fn update_index(&self, frame: &[u8]) {
        let mut packet = Packet::NONE;
        parse(&frame, &mut packet);
        let (source, port) = (packet.source, packet.destination_port);
        let is_shared = !self.is_named(port) && !self.is_named(u16::MAX);
        self.index.change(|index| {
            index.switches = Switches {
                sampling: self.sampling,
                ban_maps: self.ban_maps,
            };
            index.unlisted_sets[0] = [self.source_sets; 2];
            index.ports[usize::from(port.to_be())] = if is_shared { u16::MAX } else { port };
            let cell = Index::cell_of(source.family == Family::V6, source.words[0]);
            index.marks[cell] = self.marks_of(&source);
        });
    }

    /// Returns true if a rule, the allow-list or a tunnel has a port.
    fn is_named(&self, port: u16) -> bool {
        let mut ranges =
            (self.rules.iter()).flat_map(|rule| &rule.ports[..usize::from(rule.port_ranges)]);
        ranges.any(|range| (range.first..=range.last).contains(&port))
            || (self.management_ports.iter()).any(|(index, _)| *index as u16 == port)
            || TUNNEL_PORTS.contains(&port)
    }

    fn marks_of(&self, source: &Address) -> Marks {
        let [word, next, ..] = source.words;
        let client = BannedClient {
            bits: [word, next],
            family: source.family as u32,
        };
        // A key's prefix has no bits that its sources lack.
        let is_hot = self.hot.keys().any(|key| key.source[0] & !word == 0);
        let marks = [
            (Marks::listed(0), self.listed.contains_key(&word)),
            (Marks::BANNED_CLIENT, self.may_be_banned(&client)),
            (Marks::BANNED_PREFIX, self.banned_prefix(source).is_some()),
            (Marks::HOT_KEY, is_hot),
        ];
        let marks = marks.into_iter().filter(|(_, has)| *has);
        Marks(marks.fold(self.needless_marks, |bits, (mark, _)| bits | mark.0))
    }

    /// Decides about a frame on another CPU, with that CPU's state.
    pub fn decide_on(&self, cpu: &mut Box<PacketState>, frame: &[u8]) -> Reason {
        std::mem::swap(cpu, &mut self.state.borrow_mut());
        let reason = self.decide(frame);
        std::mem::swap(cpu, &mut self.state.borrow_mut());
        reason
    }

    /// Returns how many of `packets` frames pass.
    pub fn passed(&self, frame: &[u8], packets: usize) -> usize {
        (0..packets).filter(|_| self.decide(frame).passes()).count()
    }

    pub fn known(&self) -> KnownTable<'_> {
        KnownTable::new(&self.known)
    }

    pub fn counted(&self, slot: usize) -> LimitCounters {
        self.counters.borrow()[slot]
    }

    pub fn totals(&self) -> Totals {
        *self.totals.borrow()
    }
}

impl<M: Memory> Clock for Host<M> {
    fn now(&self) -> u64 {
        self.readings.set(self.readings.get() + 1);
        self.now
    }

    fn coarse_clock(&self) -> u64 {
        self.now / self.tick
    }
}

impl<M: Memory> Environment for Host<M> {
    type Keys = Table<M>;

    direct_steps!();

    fn generation(&self) -> u64 {
        self.generation
    }

    fn policy(&self, _: u32) -> Option<&PolicyRecord> {
        Some(&self.policy)
    }

    fn management_port(&self, index: u32) -> u32 {
        let entries = self.management_ports.iter();
        entries
            .filter(|(port, _)| *port == index)
            .fold(0, |bits, (_, entry)| bits | entry)
    }

    fn highest_management_port(&self) -> u32 {
        let ports = self
            .management_ports
            .iter()
            .map(|(index, _)| index % maps::PORTS as u32);
        ports.max().unwrap_or(0)
    }

    fn management_source(&self, _: &Address) -> ManagementSource {
        self.management_sources
    }

    fn known_line_mask(&self) -> u32 {
        self.known().line_mask()
    }

    fn known_line(&self, number: u32) -> Option<KnownLineRef<'_, M>> {
        let words = self.known.chunks(KnownLine::WORDS).nth(number as usize)?;
        // SAFETY: these are the atomic words of a line, which live as long as `self`.
        Some(unsafe { KnownLineRef::new(NonNull::from(words).cast()) })
    }

    fn report_budget(&self) -> Option<*mut u64> {
        Some(self.report_budget.get())
    }

    fn report(&self, candidate: &Candidate) {
        self.candidates.borrow_mut().push(*candidate);
    }

    fn spared(&self, kind: u32) -> Option<*mut u64> {
        Some(self.spared.get(kind as usize)?.get())
    }

    fn connection(
        &self,
        _: weir_limiter::Origin,
        _: &weir_abi::ConnectionKey,
    ) -> Option<weir_abi::Connection> {
        None
    }

    fn socket(&self, packet: &Packet, source_port: u16) -> Socket {
        if self.is_connected && source_port == packet.source_port {
            Socket::Connected
        } else if self.is_listening {
            Socket::Listening
        } else {
            Socket::None
        }
    }

    fn may_be_banned(&self, client: &BannedClient) -> bool {
        self.banned_clients.contains_key(client)
    }

    fn banned_client(&self, client: &BannedClient) -> Option<&Ban> {
        self.banned_clients.get(client)
    }

    fn banned_prefix_up_to(&self, source: &Address, _: u32) -> Option<&Ban> {
        let map = match source.family {
            Family::V4 => BanMap::Prefixes4,
            Family::V6 => BanMap::Prefixes6,
        };
        self.banned_prefix
            .as_ref()
            .filter(|_| self.ban_maps & map as u32 != 0)
    }

    fn datagram(&self, key: &DatagramKey) -> Option<Datagram> {
        self.datagrams.borrow().get(key).copied()
    }

    fn remember(&self, key: &DatagramKey, datagram: &Datagram) {
        self.datagrams.borrow_mut().insert(*key, *datagram);
    }

    fn service_number(&self, _: u32, _: &Address) -> Option<u32> {
        self.searches.set(self.searches.get() + 1);
        self.found
    }

    fn service(&self, _: u32, number: u32) -> Option<&Service> {
        self.services.get(number as usize)
    }

    fn source_sets(&self, _: u32, source: &Address) -> u64 {
        *self
            .listed
            .get(&source.words[0])
            .unwrap_or(&self.source_sets)
    }

    fn rule_at(&self, index: &u32) -> Option<&Rule> {
        self.rules.get(*index as usize / 2)
    }

    fn make_plan(&self, generation: u64, state: &mut PacketState) {
        if self.makes_plans {
            make_plan(self, generation, state);
        }
    }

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

    fn limit(&self, slot: &u32) -> Option<LimitRef<'_, M>> {
        let slot = NonNull::new(self.slots.get(*slot as usize)?.get())?;
        // SAFETY: it lives as long as `self`, which never grows, and only accessed through `LimitRef`.
        Some(unsafe { LimitRef::new(slot) })
    }

    fn with_state<R>(&self, act: impl FnOnce(&mut PacketState) -> R) -> Option<R> {
        // Interruptions of a decision represent another CPU.
        Some(match self.state.try_borrow_mut() {
            Ok(mut state) => act(&mut state),
            Err(_) => act(&mut PacketState::default()),
        })
    }

    fn keys(&self) -> &Table<M> {
        &self.keys
    }

    fn hot(&self, key: &HotKey) -> Option<u32> {
        self.hot_searches.set(self.hot_searches.get() + 1);
        self.hot.get(key).copied()
    }

    fn index(&self) -> Option<&Index> {
        Some(self.index.get())
    }

    fn emit(&self, event: &Event) -> bool {
        let mut events = self.events.borrow_mut();
        let has_room = events.len() < self.event_room;
        if has_room {
            events.push(*event);
        }
        has_room
    }

    fn count_limit(&self, slot: &u32, count: impl FnOnce(&mut LimitCounters)) {
        count(&mut self.counters.borrow_mut()[*slot as usize]);
    }

    fn count_total(&self, count: impl FnOnce(&mut Totals)) {
        count(&mut self.totals.borrow_mut());
    }
}
