//! The checks for a source that may be in a list, banned, or a hot key.

use weir_abi::{Marks, maps::side};

use crate::{
    bans::may_be_banned, environment::Environment, flow_cache::Shape, packet::Address,
    packet_state::PacketState,
};

/// The result of [`find_marked_plan`] for a packet that takes the general path.
pub const NO_PLAN: u32 = u32::MAX;

/// Returns the position of the plan for the source in `state`. `first` is the position of its flow's first plan.
#[inline(always)]
pub fn find_marked_plan<E: Environment>(
    environment: &E,
    generation: u64,
    first: u32,
    state: &mut PacketState,
) -> u32 {
    position_of_plan(environment, generation, first, state).unwrap_or(NO_PLAN)
}

#[inline(always)]
fn position_of_plan<E: Environment>(
    environment: &E,
    generation: u64,
    first: u32,
    state: &mut PacketState,
) -> Option<u32> {
    let index = environment.index()?;
    let source = &state.packet.source;
    let search = |side, source: &Address| environment.source_sets(side, source);
    let marks = source.marks(index);
    if may_be_banned(environment, marks, source) {
        return None;
    }
    let mut position = first;
    let plan = state.flows.at(first);
    if plan.named_sets != 0 && marks.has(Marks::listed(side(generation))) {
        let sets = (state.last_search).sets_of(generation, index, source, search) & plan.named_sets;
        position = plan.position_for(first, sets);
        let flow = plan.flow;
        (state.flows.find(position, generation, &flow)).filter(|plan| plan.sets == sets)?;
    }
    let is_keyed = matches!(
        state.flows.at(position).shape,
        Shape::Keyed | Shape::KeyedAndAggregate
    );
    (!is_keyed || !marks.has(Marks::HOT_KEY)).then_some(position)
}
