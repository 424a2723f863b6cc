//! Rule 19, *groups*: the largest group of gates that reach each other directly.

use alloc::{collections::BTreeMap, vec, vec::Vec};
use core::cmp::Reverse;

use weir_model::partition::{GateId, GatePhase, Table};

use super::gates::{GateState, Gates};

/// Marks the live gates outside the group as cut off. Two gates count as apart if either reports that.
pub(super) fn mark_cut_off(gates: &mut Gates, table: &Table) {
    // A stopping gate may end at any moment, so a missing link to it says nothing about the network.
    let serves = |state: &GateState| state.standing.is_some() && state.phase == GatePhase::Serving;
    let mut outside = Vec::new();
    if gates.all.values().any(|state| !state.unreached.is_empty()) {
        let serving: Vec<_> = gates.all.values().filter(|state| serves(state)).collect();
        outside = outside_of_group(&serving, table);
    }
    for (gate, state) in &mut gates.all {
        state.is_cut_off = outside.binary_search(gate).is_ok();
    }
}

/// Returns the gates outside the group, in order. `gates` is in order too.
///
/// The gate that is apart from the fewest others joins the group, and those others leave the choice. This finds the
/// largest group of up to five gates, and for any number of gates if whole hosts or sites are cut off.
fn outside_of_group(gates: &[&GateState], table: &Table) -> Vec<GateId> {
    let apart = apart_from_each(gates);
    let mut owned = BTreeMap::<GateId, usize>::new();
    for (_, row) in &table.rows {
        *owned.entry(row.owner.id).or_default() += 1;
    }
    // Between equal groups the present one stays, so that partitions do not move back and forth.
    let rank = |state: &&GateState| {
        let owned = owned.get(&state.gate.id).copied();
        (
            state.is_sick(),
            state.host.is_drained,
            state.is_cut_off,
            Reverse(owned),
        )
    };
    let ranks: Vec<_> = gates.iter().map(rank).collect();
    let mut conflicts: Vec<usize> = apart.iter().map(Vec::len).collect();
    let mut open: Vec<usize> = (0..gates.len()).collect();
    let mut is_outside = vec![false; gates.len()];
    loop {
        open.retain(|&index| !is_outside[index] && conflicts[index] > 0);
        let Some(&chosen) = (open.iter()).min_by_key(|&&index| (conflicts[index], ranks[index]))
        else {
            break;
        };
        for &other in &apart[chosen] {
            if !core::mem::replace(&mut is_outside[other], true) {
                apart[other].iter().for_each(|&third| conflicts[third] -= 1);
            }
        }
    }
    let outside = gates.iter().zip(is_outside).filter(|&(_, is_out)| is_out);
    outside.map(|(state, _)| state.gate.id).collect()
}

/// Returns for each gate the positions of those from which it is apart.
fn apart_from_each(gates: &[&GateState]) -> Vec<Vec<usize>> {
    let mut apart = vec![Vec::new(); gates.len()];
    for (one, state) in gates.iter().enumerate() {
        let position = |gate| gates.binary_search_by_key(gate, |state| state.gate.id).ok();
        let others = state.unreached.iter().filter_map(position);
        for other in others.filter(|&other| other != one) {
            apart[one].push(other);
            apart[other].push(one);
        }
    }
    for others in &mut apart {
        others.sort_unstable();
        others.dedup();
    }
    apart
}
