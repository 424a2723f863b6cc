//! Breadth-first exploration of the scope.

use weir_sim::Defect;

use super::world::{HandOverScope, World};
use crate::{
    breadth_first::{Explored, explore},
    violation::BrokenInvariant,
};

/// Explores every order of events, with all rules or without one.
#[must_use]
pub fn explore_hand_over(scope: HandOverScope, broken: Option<Defect>) -> Explored {
    let (start, mut parts) = World::moving(scope, broken);
    explore(start, |world| {
        if world.owners(&mut parts).len() > 1 {
            return Err(BrokenInvariant {
                invariant: "G1",
                what: "two gates count the partition".to_owned(),
            });
        }
        let successors = world.actions(&parts).into_iter().map(|action| {
            let mut next = world.clone();
            next.apply(action, &mut parts);
            (action, next)
        });
        Ok(successors.collect())
    })
}
