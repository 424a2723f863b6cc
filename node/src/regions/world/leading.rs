//! The leader's tasks in a world: it keeps the links open, and confirms records (rule 25).

use std::{collections::HashSet, time::Duration};

use tokio::{task::JoinSet, time::sleep};
use tracing::debug;
use weir_coord_core::regions::RegionState;
use weir_model::{FleetId, clock::FleetTime, regions::Region, time::millis};

use super::World;

/// Pause between two exchanges with a region, and between two attempts to confirm.
const EXCHANGE_PAUSE: Duration = Duration::from_millis(200);
/// Pause after a failed attempt to reach a region.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Runs for one record.
pub(super) async fn lead(world: World, _: RegionState) {
    let mut links = JoinSet::new();
    let mut linked = HashSet::new();
    loop {
        // The news of other regions may name further ones that are leaving.
        for region in world.stored().state.iter().flat_map(RegionState::others) {
            if linked.insert(region.clone()) {
                links.spawn(keep_link(world.clone(), region.clone()));
            }
        }
        let tick_state = world.tick_state();
        let enforced = tick_state.enforced.and_then(Result::ok).unwrap_or_default();
        let ended = tick_state.packet_loans.ended_lenders;
        let step = |state: &mut RegionState, time| confirm(state, enforced, &ended, time);
        if let Err(error) = world.advance(step).await {
            debug!(%error, "could not confirm the record of the world");
        }
        sleep(EXCHANGE_PAUSE).await;
    }
}

/// Confirms the record once the loans of all fleets that are powered off have `ended`. It needs the fleet's time, since
/// other regions raise their portions from the time of a confirmation.
fn confirm(state: &mut RegionState, enforced: u64, ended: &[FleetId], time: FleetTime) {
    let powered_off = &state.record().powered_off;
    if let Some(now) = time.known()
        && powered_off.iter().all(|fleet| ended.contains(fleet))
    {
        state.confirm(enforced, millis(now));
    }
}

async fn keep_link(world: World, region: Region) {
    let is_needed = |state: &RegionState| state.others().any(|other| *other == region);
    while world.stored().state.as_ref().is_some_and(is_needed) {
        let is_up = world.reach(&region).await.is_ok();
        sleep(if is_up { EXCHANGE_PAUSE } else { RETRY_PAUSE }).await;
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;
    use weir_model::regions::{WorldRecord, WorldSeed};

    use super::*;

    #[test]
    fn a_record_is_confirmed_only_with_the_time_of_the_fleet() {
        let fleet = FleetId(Uuid::nil());
        let record = WorldRecord {
            seed: WorldSeed::default(),
            era: 0,
            serial: 1,
            nonce: 0,
            source: "us".to_owned(),
            regions: Vec::new(),
            powered_off: Vec::new(),
        };
        let now = Duration::from_secs(1_000);
        let unknown = FleetTime::Unknown {
            passed: now,
            own: now,
        };
        for (time, expected) in [(unknown, false), (FleetTime::Known(now), true)] {
            let mut state = RegionState::restored(fleet, record.clone(), 1);
            confirm(&mut state, 1, &[], time);
            let is_confirmed = state.news().confirmations.contains_key(&fleet);
            assert_eq!(is_confirmed, expected, "{time:?}");
        }
    }
}
