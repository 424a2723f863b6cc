//! The general path, which decides about any packet.

use core::hint::cold_path;

use weir_abi::{
    HotKey, Reason, Rule, Service,
    maps::{self, side},
};
use weir_bucket::cost_ns;

use crate::{
    arm_counting::count_arms,
    arms::limit_of_arm,
    bans::{has_stored_ban, judge_by_bans, sample_banned},
    charging::charge_all,
    connections::reply_to,
    counting::{count_frame, sample},
    environment::{Environment, Turn},
    essential::{is_answer, is_essential},
    fragments::{Datagram, DatagramKey},
    frame::through_memory,
    key_request::KeyRequest,
    management::{Management, management},
    matching::{applies, tokens, units},
    packet::{Address, Packet, Transport},
    packet_state::{BucketAccess, Match, PacketState},
    parse::Parsed,
    recent_clock::decide_by_last_reading,
    service_cache::Services,
    source_key::{hash, masked},
    source_sets::unlisted_sets,
    tunnel::is_tunnel,
};

/// Decides about a frame, charges its cost, and counts it. `headers` parses it.
#[inline(always)]
pub fn decide<E: Environment>(
    environment: &E,
    headers: impl FnOnce(&mut Packet) -> Parsed,
) -> Reason {
    let reason = environment.with_state(
        #[inline(always)]
        |state| {
            let reason = match headers(&mut state.packet) {
                Parsed::Ip => judge(environment, state),
                Parsed::NotIp => Reason::NotIp,
                Parsed::Tunnel => Reason::Tunnel,
                Parsed::Malformed if passes_unparsed(environment) => Reason::UnparsedPassed,
                Parsed::Malformed => Reason::Unparsed,
                Parsed::TooManyHeaders if passes_unparsed(environment) => {
                    Reason::TooManyHeadersPassed
                }
                Parsed::TooManyHeaders => Reason::TooManyHeaders,
            };
            // The verifier of Linux 6.1 does not know that a reason is below their number.
            let number = through_memory(&mut 0, reason as usize);
            count_frame(environment, number, &state.packet);
            reason
        },
    );
    reason.unwrap_or(Reason::Internal)
}

/// Returns true if the policy lets unparsable IP packets pass.
#[inline(always)]
fn passes_unparsed<E: Environment>(environment: &E) -> bool {
    let policy = environment.policy(side(environment.generation()));
    policy.is_some_and(|policy| policy.unparsed_passes != 0)
}

/// Decides about an IP packet.
#[inline(always)]
fn judge<E: Environment>(environment: &E, state: &mut PacketState) -> Reason {
    if state.packet.is_fragment {
        cold_path();
        join_fragment(environment, state);
    }
    if is_essential(environment, state) {
        return Reason::Management;
    }
    let generation = environment.generation();
    state.side = side(generation);
    let management = management(environment, &state.packet);
    state.is_management = u32::from(management != Management::No);
    match management {
        Management::No => {}
        Management::Opening(_) if has_stored_ban(environment, state) => return Reason::Banned,
        Management::Opening(entries) | Management::Request(entries)
            if are_limited(environment, entries, state) => {}
        Management::Opening(_) | Management::Request(_) | Management::Reply => {
            return Reason::Management;
        }
    }
    let Some(switches) = environment.index().map(|index| index.switches) else {
        return Reason::Internal;
    };
    state.sampler.configure(switches.sampling);
    if switches.ban_maps != 0
        && state.is_management == 0
        && let Some(reason) = judge_by_bans(environment, switches.ban_maps, state)
    {
        return reason;
    }
    if !environment.select_service(generation, state) {
        return Reason::Internal;
    }
    let found = find(environment, state);
    if state.is_banned.get() {
        cold_path();
        sample_banned(environment, state);
        return Reason::BannedByLimit;
    }
    if let Err(reason) = found {
        return reason;
    }
    let reason = enforce(environment, state);
    count_arms(environment, reason.passes(), state);
    reason
}

/// Sets the limits that may apply: those of the packet's flow if it has a plan, or else of its destination. Also sets
/// the lists that contain its source, if one of these limits needs them.
#[inline(always)]
pub fn select_service<E: Environment>(
    environment: &E,
    generation: u64,
    state: &mut PacketState,
) -> Option<()> {
    let index = environment.index()?;
    let services = ServicesOf(environment, state.side);
    state.service_cache.adopt(generation, &services);
    let source = &state.packet.source;
    let search = |side, source: &Address| environment.source_sets(side, source);
    let mut wants_plan = false;
    let mut has_plan = false;
    if state.packet.transport == Transport::Ports && !state.packet.is_fragment {
        state.port.set(state.packet.destination_port.to_be());
        let flow = state.flow_of(&state.packet, state.port.get(), index);
        let mut sets = unlisted_sets(index, state.side, source);
        let mut position = flow.position();
        if let Some(first) = state.flows.find(position, generation, &flow) {
            sets = first.sets;
            if first.named_sets != 0 {
                sets = (state.last_search).sets_of(generation, index, source, search)
                    & first.named_sets;
                position = first.position_for(position, sets);
            }
        }
        match state.flows.find(position, generation, &flow) {
            Some(plan) if plan.sets == sets => {
                has_plan = true;
                state.service = plan.service;
                state.service_number = plan.service_number;
            }
            _ => wants_plan = state.flows.claim(position, generation, flow, sets),
        }
    }
    if !has_plan {
        let cached = (state.service_cache).find(generation, &state.packet.destination, &services);
        state.service = cached.service;
        state.service_number = cached.number;
    }
    state.sets = 0;
    if state.service.needs & Service::SOURCE_SETS != 0 {
        state.sets = (state.last_search).sets_of(generation, index, source, search);
    }
    if wants_plan {
        cold_path();
        environment.make_plan(generation, state);
    }
    Some(())
}

/// Decides about a packet by the limits that apply, and counts it for them.
#[inline(always)]
fn enforce<E: Environment>(environment: &E, state: &mut PacketState) -> Reason {
    if state.count() == 0 {
        return unlimited(state);
    }
    let reason = match decide_by_last_reading(environment, state) {
        Some(reason) => reason,
        None => {
            // The clock is read before any grant, so that an expired grant is never applied.
            state.clock.update(environment);
            charge_all(environment, state)
        }
    };
    if !reason.passes() && is_answer(environment, state) {
        return Reason::Answer;
    }
    state.passes = reason.passes();
    environment.count_matches(state);
    sample(environment, reason, state);
    reason
}

/// Sets the ports of a later fragment to those of the first one, and stores those of a first one. A
/// separate function in the kernel, since most packets are not fragmented.
#[inline(never)]
fn join_fragment<E: Environment>(environment: &E, state: &mut PacketState) {
    state.clock.update(environment);
    let key = DatagramKey::of(&state.packet);
    let mut datagram = Datagram::known_or_new(environment.datagram(&key), state.clock.now);
    if datagram.add(&mut state.packet) {
        environment.remember(&key, &datagram);
    }
}

/// The services on one side.
struct ServicesOf<'e, E>(&'e E, u32);

impl<E: Environment> Services for ServicesOf<'_, E> {
    #[inline(always)]
    fn lookups(&self) -> Option<[u32; 2]> {
        self.0.policy(self.1).map(|policy| policy.services)
    }

    #[inline(always)]
    fn search(&self, destination: &Address) -> Option<u32> {
        self.0.service_number(self.1, destination)
    }

    #[inline(always)]
    fn service(&self, number: u32) -> Option<&Service> {
        self.0.service(self.1, number)
    }
}

/// Returns true if limits apply to the traffic of all these entries of the allow-list, as far as they name its
/// destination port or protocol.
#[inline(always)]
fn are_limited<E: Environment>(environment: &E, entries: u32, state: &PacketState) -> bool {
    let policy = environment.policy(state.side);
    policy.is_some_and(|policy| entries & !policy.limits_management == 0)
}

/// Returns the reason why a packet passes to which no limit applies.
#[inline(always)]
fn unlimited(state: &PacketState) -> Reason {
    let packet = &state.packet;
    if state.is_management != 0 {
        Reason::Management
    } else if matches!(packet.transport, Transport::LaterFragment) {
        Reason::Fragment
    } else if is_tunnel(packet) {
        Reason::Tunnel
    } else {
        Reason::NoMatch
    }
}

/// Collects the limits that apply.
#[inline(always)]
fn find<E: Environment>(environment: &E, state: &mut PacketState) -> Result<(), Reason> {
    state.clear();
    let needs = state.service.needs;
    let mut checked_entries = 0;
    if needs & Service::EXTENDED == 0 {
        if state.service.count != 0 && !environment.find_first_limits(state) {
            return Err(Reason::Internal);
        }
        if state.service.count as usize <= maps::SLOTS_PER_SERVICE {
            return Ok(());
        }
        // Few destinations have more limits.
        checked_entries = 1;
    }
    cold_path();
    find_in_loop(environment, checked_entries, state)
}

/// Collects the limits that apply among those in the state's entry of the service, of which none is extended. Returns
/// false if one has no rule.
#[inline(always)]
pub fn find_first_limits<E: Environment>(environment: &E, state: &mut PacketState) -> bool {
    for index in 0..maps::SLOTS_PER_SERVICE {
        if index as u32 >= state.service.count {
            break;
        }
        if !match_limit::<E, false>(environment, state.service.slots[index], state) {
            return false;
        }
    }
    true
}

/// Collects the limits that apply, without those in the first `skipped` entries of the service. The verifier
/// checks the body of this loop only once, so it has room for extended rules.
#[inline(always)]
fn find_in_loop<E: Environment>(
    environment: &E,

    skipped: u32,
    state: &mut PacketState,
) -> Result<(), Reason> {
    let count = (state.service.count).saturating_sub(skipped * maps::SLOTS_PER_SERVICE as u32);
    state.service_number = state.service_number.wrapping_add(skipped);
    environment.find_limits(count, state);
    if state.lacks_rule {
        Err(Reason::Internal)
    } else {
        Ok(())
    }
}

/// Checks one limit of the destination, counted from the service entry that the state names.
#[derive(Debug)]
pub struct FindNext;

impl<E: Environment> Turn<E> for FindNext {
    #[inline(always)]
    fn take(environment: &E, state: &mut PacketState, number: u32) -> bool {
        let slot = slot_of_service(environment, state, number);
        state.lacks_rule =
            !slot.is_some_and(|slot| match_limit::<E, true>(environment, slot, state));
        !state.lacks_rule
    }
}

/// Returns the slot of a limit of the destination, counted from the service entry that the state names.
#[inline(always)]
pub(crate) fn slot_of_service<E: Environment>(
    environment: &E,
    state: &PacketState,
    number: u32,
) -> Option<u32> {
    const SLOTS: u32 = maps::SLOTS_PER_SERVICE as u32;
    let service = environment.service(
        state.side,
        state.service_number.wrapping_add(number / SLOTS),
    )?;
    Some(service.slots[(number % SLOTS) as usize])
}

/// Adds a limit to the matches if it applies. Returns false if the slot has no rule. `EXTENDED` must be true
/// for an [extended](Rule::is_extended) rule.
#[inline(always)]
fn match_limit<E: Environment, const EXTENDED: bool>(
    environment: &E,
    slot: u32,
    state: &mut PacketState,
) -> bool {
    let Some(rule) = environment.rule(state.side, slot) else {
        return false;
    };
    let is_spared = state.is_management != 0
        && rule.port_ranges == 0
        && !(EXTENDED && rule.has_other_protocol());
    if is_spared || !applies::<EXTENDED>(rule, &state.packet, state.sets) {
        return true;
    }
    if EXTENDED && rule.passes_replies != 0 && reply_to(environment, &state.packet).is_some() {
        return true;
    }
    let limit = match rule.split {
        0 => Some((slot, rule)),
        _ => limit_of_arm::<E, EXTENDED>(environment, slot, rule, state),
    };
    if let Some((slot, rule)) = limit {
        add_match::<E, EXTENDED>(environment, slot, rule, state);
    }
    true
}

/// Adds a limit that applies, with the packet's cost.
#[inline(always)]
fn add_match<E: Environment, const EXTENDED: bool>(
    environment: &E,
    slot: u32,
    rule: &Rule,
    state: &mut PacketState,
) {
    let tokens = tokens(rule, &state.packet);
    let key = if EXTENDED && rule.by_destination != 0 {
        masked(rule, &state.packet.destination)
    } else {
        masked(rule, &state.packet.source)
    };
    let Some(one) = state.next() else {
        return;
    };
    *one = Match {
        slot,
        tokens,
        keyed: rule.keyed != 0,
        shadow: rule.shadow != 0,
        open_until_ns: rule.membership_end_ns.wrapping_sub(1),
        ..Match::default()
    };
    if one.keyed {
        one.key = KeyRequest {
            hash: hash(rule.key_seed, &key),
            cost_ns: cost_ns(tokens, rule.key_interval, rule.key_shift),
            burst_ns: rule.key_burst_ns,
        };
        if rule.hot_keys != 0 {
            cold_path();
            add_hot_key(environment, rule, &key, one);
        }
    } else {
        one.lease_slot = slot;
        one.lease_cost = units(rule, tokens);
        one.on_expiry = rule.on_expiry;
        one.is_prepaid = rule.prepayment.units != 0;
        one.standing = match rule.prefers_known & 1 {
            0 => BucketAccess::Equal,
            _ => BucketAccess::Unchecked,
        };
    }
}

/// Adds the leased bucket of a hot key.
#[inline(always)]
fn add_hot_key<E: Environment>(environment: &E, rule: &Rule, key: &Address, one: &mut Match) {
    let key = HotKey {
        slot: one.slot,
        family: key.family as u32,
        source: key.words,
    };
    if let Some(slot) = environment.hot(&key) {
        one.is_hot = true;
        // It has not refused anything before the first check.
        one.by_lease = true;
        one.hot_alone = rule.hot_alone != 0;
        one.lease_slot = slot;
        one.lease_cost = units(rule, one.tokens);
    }
}
