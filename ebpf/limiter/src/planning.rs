//! Makes the [plan](crate::flow_cache) for the flow of a packet.

use weir_abi::{
    Cost, Rule, Service,
    maps::{SLOTS_PER_SERVICE, sided},
};
use weir_bucket::{Refusal, cost_ns};

use crate::{
    decide::slot_of_service,
    environment::{Environment, Turn},
    essential::first_ordinary_source_port,
    flow_cache::{Plan, PlannedLimit, Shape},
    management::entries_with_port,
    matching::{has_source, may_apply_to_flow, set_of, units},
    packet::protocol,
    packet_state::PacketState,
    tunnel::is_tunnel,
};

/// Completes the claimed plan from the packet and the service in `state`, which are of this generation.
#[inline(always)]
pub fn make_plan<E: Environment>(environment: &E, generation: u64, state: &mut PacketState) {
    let plan = state.flows.claimed();
    plan.generation = generation;
    plan.named_sets = 0;
    plan.shape = Shape::Unlimited;
    plan.first_source_port = first_ordinary_source_port(&state.packet);
    plan.limits_quic = false;
    plan.service.count = 0;
    plan.service.needs = 0;
    plan.service_number = state.service_number;

    environment.repeat::<PlanNext>(state.service.count, state);

    let packet = &state.packet;
    let plan = state.flows.claimed();
    plan.sets &= plan.named_sets;
    if plan.service.needs & Service::EXTENDED != 0 {
        // The loop for extended rules reads their slots from the map.
        plan.service = state.service;
    }
    if entries_with_port(environment, packet, plan.flow.port()) != 0
        || (plan.shape == Shape::Unlimited && is_tunnel(packet))
    {
        plan.shape = Shape::General;
    }
    if plan.shape == Shape::General {
        plan.first_source_port = u32::MAX;
    }
    plan.first_unchecked_port = match plan.limits_quic {
        true => u32::MAX,
        false => plan
            .first_source_port
            .max(environment.highest_management_port() + 1),
    };
}

/// Adds one limit of the destination to the plan.
struct PlanNext;

impl<E: Environment> Turn<E> for PlanNext {
    #[inline(always)]
    fn take(environment: &E, state: &mut PacketState, number: u32) -> bool {
        let side = state.side;
        let limit = slot_of_service(environment, state, number)
            .and_then(|slot| Some((slot, environment.rule(side, slot)?)));
        let plan = state.flows.claimed();
        let Some((slot, rule)) = limit else {
            // The general path reports the missing entry.
            plan.shape = Shape::General;
            plan.service.needs = Service::EXTENDED;
            return false;
        };
        if !may_apply_to_flow(rule, &state.packet) {
            return true;
        }
        plan.named_sets |= set_of(rule);
        if has_source(rule, plan.sets) {
            add_to_service(&mut plan.service, slot, rule, state.service.needs);
            if rule.cost == Cost::Connections as u8 && state.packet.protocol == protocol::UDP {
                plan.limits_quic = true;
            } else {
                add_to_shape(plan, side, slot, rule);
            }
        }
        true
    }
}

/// Adds a limit for the general path. `needs` are those of all limits of the destination.
#[inline(always)]
fn add_to_service(service: &mut Service, slot: u32, rule: &Rule, needs: u32) {
    if rule.is_extended() || service.count as usize >= SLOTS_PER_SERVICE {
        service.needs |= Service::EXTENDED;
        return;
    }
    service.slots[service.count as usize] = slot;
    service.count += 1;
    if rule.source_set | rule.split != 0 {
        service.needs |= needs & Service::SOURCE_SETS;
    }
}

/// Adds a limit for the fast path.
#[inline(always)]
fn add_to_shape(plan: &mut Plan, side: u32, slot: u32, rule: &Rule) {
    if rule.source_port_ranges != 0 {
        // This bound is less than twice the highest port, and needs no branches for the verifier to follow.
        let bound = rule
            .source_ports
            .iter()
            .fold(0, |bits, range| bits | range.last);
        plan.first_source_port = plan.first_source_port.max(u32::from(bound) + 1);
        return;
    }
    let is_plain = !rule.is_extended() && rule.split | rule.shadow == 0;
    let is_keyed = rule.keyed != 0;
    plan.shape = match plan.shape {
        Shape::Unlimited if is_plain && is_keyed => Shape::Keyed,
        Shape::Unlimited if is_plain => Shape::Aggregate,
        Shape::Keyed if is_plain && !is_keyed => Shape::KeyedAndAggregate,
        _ => Shape::General,
    };
    let limit = |cost| PlannedLimit {
        slot,
        rule: sided(slot, side),
        counts_bits: rule.cost == Cost::Bits as u8,
        tokens: 1,
        cost,
        refusal: Refusal::default(),
    };
    if is_keyed {
        plan.keyed = limit(cost_ns(1, rule.key_interval, rule.key_shift));
    } else {
        plan.aggregate = limit(units(rule, 1));
    }
}
