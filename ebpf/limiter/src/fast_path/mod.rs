//! The fast path, which decides about the common packet.
//!
//! The common packet is plain TCP or UDP with at most one VLAN tag, and its flow has a [plan](crate::flow_cache) with at
//! most one keyed and one aggregate limit. Its state stays in registers. The fast path either has exactly the effect of the
//! [general path](mod@crate::decide), or leaves the packet to it without a charge.

mod limits;
mod marked;
mod shapes;

use core::hint::cold_path;

use weir_abi::{Index, Marks, Reason};

pub use self::marked::{NO_PLAN, find_marked_plan};
use self::shapes::Decision;
use crate::{
    counting::count_frame,
    environment::Environment,
    flow_cache::Shape,
    frame::Frame,
    management::entries_with_port,
    packet::Packet,
    packet_state::PacketState,
    parse::{is_plain_quic_initial, plain_ipv4, plain_ipv6, without_tag},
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
            let frame = frame()?;
            let generation = environment.generation();
            let index = environment.index()?;
            if index.switches.sampling != state.sampler.interval() {
                cold_path();
                return None;
            }
            // Each family gets its own code.
            let bytes = frame.length();
            let frame = without_tag(&frame)?;
            if let Some(packet) = plain_ipv4(&frame, bytes) {
                return judge(environment, generation, index, &frame, &packet, state);
            }
            judge(
                environment,
                generation,
                index,
                &frame,
                &plain_ipv6(&frame, bytes)?,
                state,
            )
        },
    )?
}

#[inline(always)]
fn judge<E: Environment>(
    environment: &E,
    generation: u64,
    index: &Index,
    frame: &impl Frame,
    packet: &Packet,
    state: &mut PacketState,
) -> Option<Reason> {
    let flow = state.flow_of(packet, packet.destination_port.to_be(), index);
    let position = flow.position();
    let mut plan = state.flows.find(position, generation, &flow)?;
    if packet.source.marks(index) != Marks::NONE {
        cold_path();
        state.packet.source = packet.source;
        match environment.find_marked_plan(generation, position, state) {
            NO_PLAN => return None,
            position => plan = state.flows.at(position),
        }
    }
    if u32::from(packet.source_port) < plan.first_unchecked_port {
        cold_path();
        if u32::from(packet.source_port) < plan.first_source_port
            || (plan.limits_quic && is_plain_quic_initial(frame, packet.source.family))
            || entries_with_port(environment, packet, packet.source_port) != 0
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
