//! The leader's streams of the other regions' bans, and its writes of their copies.

use std::{convert::Infallible, sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, watch},
    task::JoinSet,
    time::{sleep, timeout},
};
use tonic::{Status, transport::Channel};
use tracing::{debug, info, warn};
use weir_coord::zookeeper::table::{Freshness, Outcome};
use weir_coord_core::regions::RegionState;
use weir_model::time::millis;
use weir_proto::{
    bans::MAX_FLEET_BANS,
    regions::{
        fleet_to_wire,
        v1::{self, ban_copies_client::BanCopiesClient},
    },
};
use weir_system::in_background;

use super::{
    copies::{Comparison, Wanted},
    shards::{Writer, bans_of, digest, from_wire},
};
use crate::{
    bans::{BanStore, Bans, Changed},
    regions::world::World,
};

/// Pause before a stream is opened again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Time without an update after which a stream is opened again.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of failed streams in a row that count as a problem. Fewer are usual while a region joins or restarts.
const FAILURES_TO_REPORT: u32 = 10;

/// Copies the bans of all other regions whenever this node leads a region.
pub(crate) async fn copy_bans(world: World, bans: Bans) {
    let task = move |world, state| follow_record(world, state, bans.store().clone());
    world.while_leading(task).await;
}

async fn follow_record(world: World, state: RegionState, store: BanStore) {
    if state.own().is_none() {
        return;
    }
    let turn = Arc::default();
    let mut followers = JoinSet::new();
    for region in &state.record().regions {
        let Some(fleet) = region.fleet.filter(|fleet| *fleet != state.fleet()) else {
            continue;
        };
        let follower = RegionFollower {
            world: world.clone(),
            store: store.clone(),
            writer: Writer {
                name: region.name.clone(),
                fleet,
            },
            turn: Arc::clone(&turn),
        };
        followers.spawn(follower.run());
    }
    followers.join_all().await;
}

/// Follows one region.
struct RegionFollower {
    world: World,
    store: BanStore,
    writer: Writer,
    /// The followers of all regions write in turns, so that no two take the same room.
    turn: Arc<Mutex<()>>,
}

impl RegionFollower {
    /// Receives and stores side by side, so that one write covers all updates that have come during the last.
    async fn run(self) -> Option<()> {
        let mut copy = self.store.copy();
        let current = copy.wait_for(|copy| copy.freshness == Freshness::Current);
        let stored = current.await.ok()?.clone();
        let fleet = Some(self.writer.fleet);
        let present = in_background(move || {
            let shards = stored.shards().iter();
            Wanted::from_iter(
                shards.map(|shard| Arc::new(bans_of(shard, fleet, 0).cloned().collect())),
            )
        });
        let (sender, wanted) = watch::channel(present.await);
        tokio::join!(self.keep_receiving(sender), self.keep_storing(wanted));
        Some(())
    }

    async fn keep_receiving(&self, wanted: watch::Sender<Wanted>) {
        let region = &self.writer.name;
        let mut problem = Problem::new(&self.world, region, "receiving");
        let mut failures = 0_u32;
        loop {
            let channel = self.world.channel(region).await;
            let mut reset = || {
                failures = 0;
                problem.set(None);
            };
            match channel {
                // The state of the link says so already.
                Err(_) => reset(),
                Ok(channel) => {
                    let Err(status) = self.receive(channel, &wanted, reset).await;
                    debug!(region, %status, "a stream of bans has ended");
                    self.world.distrust_channel(region);
                    failures = failures.saturating_add(1);
                    let text = format!(
                        "it does not receive the bans of {region}: {}",
                        status.message()
                    );
                    problem.set((failures >= FAILURES_TO_REPORT).then_some(text));
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Follows one stream until it fails.
    async fn receive(
        &self,
        channel: Channel,
        wanted: &watch::Sender<Wanted>,
        mut on_update: impl FnMut(),
    ) -> Result<Infallible, Status> {
        let silent = |_| Status::unavailable("its node does not respond");
        let known = wanted.borrow().clone();
        let digests =
            in_background(move || known.iter().map(|shard| digest(shard.rows())).collect());
        let request = v1::FollowBansRequest {
            fleet: fleet_to_wire(self.writer.fleet),
            digests: digests.await,
        };
        let mut client = BanCopiesClient::new(channel);
        let opened = timeout(SILENCE_TIMEOUT, client.follow(self.world.request(request)));
        let mut updates = opened.await.map_err(silent)??.into_inner();
        loop {
            let update = timeout(SILENCE_TIMEOUT, updates.message())
                .await
                .map_err(silent)??;
            let update = update.ok_or_else(|| Status::unavailable("its node has stopped"))?;
            let writer = self.writer.clone();
            let now_ms = weir_clock::read().known().map(millis);
            let check = move |shard| from_wire(shard, &writer, now_ms);
            let shards: Result<Vec<_>, _> =
                in_background(|| update.shards.into_iter().map(check).collect()).await;
            let shards = shards.map_err(Status::invalid_argument)?;
            wanted.send_modify(|wanted| {
                for (index, shard) in shards {
                    wanted[usize::from(index)] = Arc::new(shard);
                }
            });
            on_update();
        }
    }

    /// Stores the differences after each update, also an empty one. So refused and failed writes are repeated, and a copy
    /// that an operator has lifted returns, but not while its region is unreachable.
    async fn keep_storing(&self, mut wanted: watch::Receiver<Wanted>) {
        let region = &self.writer.name;
        let mut problem = Problem::new(&self.world, region, "storing");
        let mut comparison = Comparison::new(self.writer.fleet);
        while wanted.changed().await.is_ok() {
            let _turn = self.turn.lock().await;
            let latest = wanted.borrow_and_update().clone();
            let stored = self.store.copy().borrow().clone();
            let now_ms = weir_clock::passed_ms();
            let compare = move || {
                (
                    comparison.changes(&latest, &stored, MAX_FLEET_BANS, now_ms),
                    comparison,
                )
            };
            let ((changes, refused), compared) = in_background(compare).await;
            comparison = compared;
            let results = self.store.change(changes).await;
            let name = region.clone();
            problem.set(in_background(move || shortfall(&name, &results, refused)).await);
        }
    }
}

/// Describes the changes that are not stored, with those that were `refused` before.
fn shortfall(region: &str, results: &[Changed], refused: usize) -> Option<String> {
    if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
        return Some(format!("it cannot store the bans of {region}: {error}"));
    }
    let full = results
        .iter()
        .filter(|result| matches!(result, Ok(Outcome::Full)))
        .count();
    let cause = match (refused, full) {
        (0, 0) => return None,
        (0, _) => "their part of the store is full".to_owned(),
        _ => format!("all regions together have more than {MAX_FLEET_BANS}"),
    };
    Some(format!(
        "it refuses {} of the bans of {region}, since {cause}; lift some with `weir unban`",
        refused + full
    ))
}

/// A problem that `weir status` shows until it ends or is dropped.
struct Problem<'w> {
    world: &'w World,
    region: &'w str,
    stage: &'static str,
    is_set: bool,
}

impl<'w> Problem<'w> {
    const fn new(world: &'w World, region: &'w str, stage: &'static str) -> Self {
        Self {
            world,
            region,
            stage,
            is_set: false,
        }
    }

    fn set(&mut self, problem: Option<String>) {
        match (&problem, self.is_set) {
            (Some(problem), false) => {
                warn!(problem, "this region's copies of bans are not current")
            }
            (None, true) => info!(
                region = self.region,
                stage = self.stage,
                "a problem with the copies of bans has ended"
            ),
            _ => {}
        }
        self.is_set = problem.is_some();
        self.world
            .set_missing_bans(self.region, self.stage, problem);
    }
}

impl Drop for Problem<'_> {
    fn drop(&mut self) {
        self.world.set_missing_bans(self.region, self.stage, None);
    }
}
