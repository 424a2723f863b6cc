//! The fast path, which decides about the common packet.
//!
//! The common packet is plain TCP or UDP, and its flow has a [plan](crate::flow_cache) with at most one keyed and one
//! aggregate limit. Its state stays in registers. The fast path either has exactly the effect of the
//! [general path](mod@crate::decide), or leaves the packet to it without a charge.

mod limits;
mod shapes;

use core::hint::cold_path;

use weir_abi::{Reason, Switches};

use self::shapes::Decision;
use crate::{
    bans::may_be_banned,
    counting::count_frame,
    environment::Environment,
    flow_cache::Shape,
    frame::Frame,
    management::entries_with_port,
    packet::Packet,
    packet_state::PacketState,
    parse::{is_plain_quic_initial, plain_ipv4, plain_ipv6},
};

/// Decides about a frame, charges its cost, and counts it. Returns `None` if [`decide`](crate::decide()) has to do
/// that. `frame` returns `None` for a frame that is scattered or merged.
#[inline(always)]
pub fn decide_fast<E: Environment, F: Frame>(
    environment: &E,
    frame: impl FnOnce() -> Option<F>,
) -> Option<Reason> {
    environment.with_state(
        #[inline(always)]
        |state| {
            let generation = environment.generation();
            let frame = frame()?;
            // Each family gets its own code.
            if let Some(packet) = plain_ipv4(&frame) {
                return judge(environment, generation, &frame, &packet, state);
            }
            judge(environment, generation, &frame, &plain_ipv6(&frame)?, state)
        },
    )?
}

#[inline(always)]
fn judge<E: Environment>(
    environment: &E,
    generation: u64,
    frame: &impl Frame,
    packet: &Packet,
    state: &mut PacketState,
) -> Option<Reason> {
    let flow = state.flow_of(packet);
    let plan = state.flows.find(generation, &flow)?;
    if u32::from(packet.source_port) < plan.first_unchecked_port {
        cold_path();
        if u32::from(packet.source_port) < plan.first_source_port
            || (plan.limits_quic && is_plain_quic_initial(frame, packet.source.family))
            || entries_with_port(environment, packet, packet.source_port) != 0
        {
            return None;
        }
    }
    let Switches { sampling, ban_maps } = environment.switches();
    // The switches are one word, so one comparison covers both.
    if u64::from(ban_maps) << u32::BITS | u64::from(sampling) != u64::from(state.sampler.interval())
    {
        cold_path();
        if sampling != state.sampler.interval()
            || may_be_banned(environment, ban_maps, &packet.source)
        {
            return None;
        }
    }
    let decision = Decision {
        environment,
        packet,
        clock: &mut state.clock,
        prepaid: &mut state.prepaid,
        sampler: &mut state.sampler,
    };
    match plan.shape {
        Shape::Unlimited => {
            count_frame(environment, Reason::NoMatch as usize, packet);
            Some(Reason::NoMatch)
        }
        Shape::Keyed => decision.keyed(&mut plan.keyed),
        Shape::Aggregate => decision.aggregate(&mut plan.aggregate),
        Shape::KeyedAndAggregate => {
            decision.keyed_and_aggregate(&mut plan.keyed, &mut plan.aggregate)
        }
        Shape::General => None,
    }
}
