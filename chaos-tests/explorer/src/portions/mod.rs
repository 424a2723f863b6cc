//! The scope `portions`: three regions follow competing records by rule 25.
//!
//! Regions are the `RegionState` of `weir-coord-core`, and records come from its `records`. The hosts of a region are
//! left out, since the simulator has them: they may use every portion since the last one that is enforced.
//!
//! - **P1**: no two regions use one place, now or in the same window of a quota.
//! - **P2**: when no more news can change anything, each region has the places of the highest record.

mod cases;
mod region;
mod world;

use weir_coord_core::rules::Rules;

use self::{cases::CASES, region::Regions, world::World};
use crate::breadth_first::{Explored, explore};

/// The name of the scope.
pub const NAME: &str = "portions";
/// Its bounds.
pub const BOUNDS: &str =
    "3 regions, up to 3 records, and one late message or one step of the clocks";

/// Explores every order of events in each case, until the first violation.
#[must_use]
pub fn explore_portions(rules: Rules) -> Explored {
    let mut total = Explored::default();
    for case in &CASES {
        let mut regions = Regions::new(rules);
        let start = World::settled(case, &mut regions);
        let explored = explore(start, |world| world.successors(case, &mut regions));
        total.states += explored.states;
        total.depth = total.depth.max(explored.depth);
        if let Some((mut broken, steps)) = explored.violation {
            broken.what = format!("{}, when {}", broken.what, case.name);
            total.violation = Some((broken, steps));
            break;
        }
    }
    total
}
