//! A server's handle to the counters.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::Path,
    slice,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use tokio::{
    runtime::Handle,
    time::{Instant, timeout_at},
};
use tracing::warn;
use weir_gate_core::{Charge, Impairment, Key, Limit, Outcome, Verdict, crowding::Room};
use weir_proto::gate::v1::{Files, Level};

use crate::{
    PerLimit, clock,
    mask::Mask,
    membership::{Membership, Stage, unreached_owners},
    metrics::{self, Metric},
    peers::{
        hub::{Hub, Waiting},
        port::UNPROTECTED,
    },
    region::Region,
    settings::{Settings, StartError},
};

/// The bounds of the time to wait for the owners of elastic limits. Then this gate decides by its share.
const MIN_ELASTIC_PATIENCE: Duration = Duration::from_millis(250);
const MAX_ELASTIC_PATIENCE: Duration = Duration::from_secs(1);
/// The time that an owner gets beyond the round trips.
const OWNER_TIME: Duration = Duration::from_millis(100);

/// Maximum time that an operator's question waits for owners.
const OPERATOR_PATIENCE: Duration = Duration::from_secs(1);
/// The shortest window whose loss in a restart deserves a warning.
const MIN_LASTING_WINDOW: Duration = Duration::from_secs(3_600);

/// The rule for a request with several charges, of which some are over their limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// All charges count.
    CountAll,
    /// Only the charges that are over their limit count, and none if one is [`Verdict::OverCached`].
    StopWhenOver,
}

/// A server's handle to the counters. Clones share them; the last one closes all links.
#[derive(Clone)]
pub struct Counting(Arc<Shared>);

struct Shared {
    membership: Membership,
    region: ArcSwapOption<Region>,
    mask: OnceLock<Mask>,
    timeout: Duration,
    /// The runtime of the background tasks, which outlives those of clients.
    runtime: Handle,
    has_published_levels: AtomicBool,
    /// True if the counters are only in memory, and the log has not said so yet.
    owes_warning: AtomicBool,
}

impl Counting {
    /// Starts the counters, and links this server to those that are reachable. They hand over its
    /// partitions in the background.
    ///
    /// # Errors
    ///
    /// [`StartError`] names the setting that cannot be used.
    pub async fn start(settings: Settings) -> Result<Self, StartError> {
        Ok(Self(Arc::new(Shared {
            membership: Membership::start(&settings).await?,
            region: ArcSwapOption::empty(),
            mask: OnceLock::new(),
            timeout: settings.timeout,
            runtime: Handle::current(),
            has_published_levels: AtomicBool::new(false),
            owes_warning: AtomicBool::new(settings.fleet.is_none() && settings.directory.is_none()),
        })))
    }

    /// Returns the key of a counter. Keys of one `limit_name` share a bound of keys.
    pub fn key<'a>(&self, limit_name: &str, values: impl IntoIterator<Item = &'a str>) -> Key {
        self.0.membership.seed.load().key(limit_name, values)
    }

    /// Returns a hash that stands for a value in keys. It is the same on all servers.
    pub fn fingerprint(&self, value: &[u8]) -> u64 {
        self.0.membership.seed.load().fingerprint(value)
    }

    /// Returns the form of a fingerprint that people may see. Nobody can compute it from the value without a secret of
    /// this server.
    pub fn mask(&self, fingerprint: u64) -> u64 {
        self.needed_mask()
            .map_or(fingerprint, |mask| mask.apply(fingerprint))
    }

    /// Reverses [`Self::mask`].
    pub fn unmask(&self, shown: u64) -> u64 {
        self.needed_mask().map_or(shown, |mask| mask.remove(shown))
    }

    /// Keeps the secret of [`Self::mask`] in a directory, so that it outlasts the process. Call it before any request.
    pub fn keep_mask_in(&self, directory: &Path) {
        if self.0.membership.seed.load().is_public() {
            self.0.mask.get_or_init(|| Mask::kept_in(directory));
        }
    }

    fn needed_mask(&self) -> Option<&Mask> {
        let is_needed = self.0.membership.seed.load().is_public();
        is_needed.then(|| self.0.mask.get_or_init(Mask::random))
    }

    /// Returns the fleet as a region; `None` outside a world.
    pub fn region(&self) -> Option<Arc<Region>> {
        self.0.region.load_full()
    }

    /// Returns the name of the unreachable region whose tokens a refusal has lacked.
    #[must_use]
    pub fn missed_region(&self, outcome: &Outcome) -> Option<String> {
        let id = outcome.missed_region?.0.get();
        self.hub().region_names.borrow().get(&id).cloned()
    }

    /// Puts another portion of the worldwide limits in force.
    pub fn set_region(&self, region: Option<Region>) {
        self.0.region.store(region.map(Arc::new));
    }

    /// Returns this server's room for further keys of a charge's limit.
    pub fn room(&self, charge: &Charge) -> Room {
        self.hub().room(charge)
    }

    /// Returns true if half of that room is used.
    pub fn is_half_used(&self, charge: &Charge) -> bool {
        self.hub().is_half_used(charge)
    }

    /// Returns the most tokens of a worldwide charge's limit that the counter of any one region can hold.
    pub fn largest_part(&self, charge: Charge) -> u32 {
        self.hub().largest_part(charge)
    }

    /// Counts the charges of one request, within [`Settings::timeout`]. Returns an outcome for each, in
    /// the same order.
    pub async fn charge(&self, charges: &[Charge], mode: Mode) -> PerLimit<Outcome> {
        if mode == Mode::StopWhenOver && charges.len() > 1 {
            // Boxed, so that the common future stays small.
            Box::pin(self.charge_unless_over(charges)).await
        } else {
            self.charge_all(charges, self.0.timeout).await
        }
    }

    /// Gives back the hits that a charge with this outcome has counted. It does not wait for the owner.
    pub fn refund(&self, charge: Charge, outcome: Outcome) {
        self.hub().refund(charge, outcome.receipt);
    }

    /// Warns once if the `longest` window of any limit is worth keeping, but this server has no state directory.
    pub fn warn_if_volatile(&self, longest: Duration) {
        if longest >= MIN_LASTING_WINDOW && self.0.owes_warning.swap(false, Ordering::Relaxed) {
            warn!(
                "a limit has a window of an hour or more, and its counters start at 0 when all servers restart; \
                 set WEIR_STATE_DIR to keep them on disk"
            );
        }
    }

    /// Returns the counts of keys, and changes nothing.
    pub async fn read(&self, charges: &[Charge]) -> PerLimit<Outcome> {
        let reads: Vec<_> = charges
            .iter()
            .map(|charge| charge.with_hits(0).without_headroom())
            .collect();
        self.charge_all(&reads, OPERATOR_PATIENCE).await
    }

    /// Empties the counters of [cleared](Charge::cleared) charges. Returns the number of those that were in use, or
    /// `None` if an owner has not confirmed it.
    pub async fn clear(&self, charges: &[Charge]) -> Option<usize> {
        let outcomes = self.charge_all(charges, OPERATOR_PATIENCE).await;
        let was_used = |outcome: &Outcome| {
            (outcome.has_owner() && outcome.verdict == Verdict::Within)
                .then_some(usize::from(outcome.before > 0))
        };
        outcomes.iter().map(was_used).sum()
    }

    /// Returns the time since the Unix epoch on the clock by which windows end.
    pub fn unix_time(&self) -> Duration {
        clock::now().unix
    }

    /// Sends the levels of this gate's throttles to the other gates. Call it with each tick.
    pub fn publish_levels(&self, levels: Vec<Level>) {
        let has_levels = !levels.is_empty();
        if self
            .0
            .has_published_levels
            .swap(has_levels, Ordering::Relaxed)
            || has_levels
        {
            self.hub().publish_levels(&levels);
        }
    }

    /// Returns the levels of the last second, one for each other gate and service.
    #[must_use]
    pub fn levels(&self) -> Vec<Level> {
        self.hub().levels()
    }

    /// Sends the digests of this gate's files to the other gates, by the names of those files.
    pub fn publish_files<'a>(&self, digests: impl IntoIterator<Item = (&'a str, u64)>) {
        let digests = digests
            .into_iter()
            .map(|(name, digest)| (name.to_owned(), digest));
        self.hub().publish_files(&Files {
            digests: digests.collect(),
        });
    }

    /// Returns the addresses of the linked gates that have published another digest for a file.
    #[must_use]
    pub fn peers_with_other_file(&self, name: &str, digest: u64) -> BTreeSet<SocketAddr> {
        self.hub().peers_with_other_file(name, digest)
    }

    /// Returns the listed peers that this server cannot reach, each with the reason.
    #[must_use]
    pub fn unreached_peers(&self) -> Vec<(SocketAddr, String)> {
        self.hub().unreached.borrow().clone()
    }

    /// Returns true from the time when this server first reached the owners. It stays true without a lease, since
    /// all gates of a fleet may lose theirs at once.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        *self.0.membership.stage.borrow() == Stage::Ready
    }

    /// Returns true if this server counts elastic limits with the others. A gate does so before its first lease, if
    /// that is late and its file or another gate has a table.
    #[must_use]
    pub fn is_ready_for_elastic(&self) -> bool {
        *self.0.membership.stage.borrow() >= Stage::Unleased
    }

    /// Returns once the host has left the fleet to which these counters belong.
    pub async fn departure(&self) {
        self.0.membership.departure.notified().await;
    }

    /// Returns the remedy while this gate stays out of its fleet, since it cannot protect its port.
    #[must_use]
    pub fn lack_of_protection(&self) -> Option<&'static str> {
        let is_unprotected = self.0.membership.is_unprotected.load(Ordering::Relaxed);
        is_unprotected.then_some(UNPROTECTED)
    }

    /// Returns the reason why this gate of a fleet serves worse than the others, if there is one.
    #[must_use]
    pub fn impairment(&self) -> Option<&'static str> {
        if self.0.membership.is_removed.load(Ordering::Relaxed) {
            return Some("its host was removed from the fleet");
        }
        let impairment = self.hub().with_engine(|engine, now| engine.impairment(now));
        impairment.map(|impairment| match impairment {
            Impairment::CutOff => {
                "it is cut off from other gates; check the port of `[peers] listen`"
            }
            Impairment::Lossy => "its host loses packets, or lacks processor time",
            Impairment::WithoutLease => {
                "it has no lease although other gates have one; check its node"
            }
        })
    }

    /// Returns the number of partitions whose owner this gate of a fleet cannot reach now.
    #[must_use]
    pub fn unreached_partitions(&self) -> usize {
        self.hub()
            .with_engine(|engine, _| unreached_owners(engine, self.hub().me()))
    }

    /// Returns the present values of all metrics.
    #[must_use]
    pub fn metrics(&self) -> Vec<Metric> {
        let statistics = self.hub().statistics();
        let mut all = metrics::of(statistics);
        if self.0.membership.file.is_some() {
            all.extend(metrics::of_fleet(self.hub()));
        } else {
            all.extend(metrics::of_copies(statistics));
            let keeper = self.0.membership.keeper.as_ref();
            all.extend(keeper.map(|keeper| metrics::state_writable(!keeper.is_failing())));
        }
        all
    }

    /// Leaves new links to another process that shares the listener.
    pub fn stop_accepting(&self) {
        self.0.membership.stop_accepting();
    }

    /// Hands all counters to the other servers, or else writes them to the disk. Later charges go to the others.
    pub async fn shutdown(&self) {
        self.0.membership.leave(false).await;
    }

    /// Like [`Self::shutdown`], for the old process of a reload, whose file the new one does not need.
    pub async fn hand_over(&self) {
        self.0.membership.leave(true).await;
    }

    /// Returns the time for which a request waits for the owners of elastic limits. It grows with the round trip to
    /// the farthest server: a request may be passed on once.
    pub fn elastic_patience(&self) -> Duration {
        (2 * self.hub().longest_round_trip() + OWNER_TIME)
            .clamp(MIN_ELASTIC_PATIENCE, MAX_ELASTIC_PATIENCE)
    }

    pub(crate) fn hub(&self) -> &Hub {
        &self.0.membership.hub
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.runtime.spawn(task);
    }

    /// Asks all owners at once.
    pub async fn charge_all(&self, charges: &[Charge], patience: Duration) -> PerLimit<Outcome> {
        let (mut outcomes, mut waiting) = self.hub().charge(charges);
        if !waiting.is_empty() {
            // Boxed, so that the futures of all callers stay small.
            Box::pin(self.await_owners(charges, &mut waiting, &mut outcomes, patience)).await;
        }
        outcomes
    }

    /// Decides the only charge of a request as [`Self::admit`] does, but makes no reservation. So the charge must not
    /// take a slot.
    pub async fn admit_alone(
        &self,
        charge: &Charge,
        patience: impl FnOnce() -> Duration,
    ) -> Outcome {
        debug_assert!(!matches!(charge.limit, Limit::Slots { .. }));
        if charge.is_strict && !self.is_ready() {
            return Outcome::unavailable(*charge);
        }
        match self.hub().charge_at(0, charge) {
            Ok(outcome) => outcome,
            Err(waiting) => {
                let patience = patience();
                // Boxed, so that the futures of all callers stay small.
                Box::pin(async move {
                    let mut outcomes = PerLimit::new();
                    self.await_owners(
                        slice::from_ref(charge),
                        &mut [waiting],
                        &mut outcomes,
                        patience,
                    )
                    .await;
                    outcomes[0]
                })
                .await
            }
        }
    }

    /// Inserts the outcomes of waiting charges. After half of the time it asks the backups of owners that are late.
    /// A strict charge waits twice as long for a planned hand-over, which a busy host makes slowly.
    async fn await_owners(
        &self,
        charges: &[Charge],
        mut rest: &mut [Waiting],
        outcomes: &mut PerLimit<Outcome>,
        patience: Duration,
    ) {
        let hub = self.hub();
        let mut deadline = Instant::now() + patience / 2;
        let mut is_late = false;
        let mut is_extended = false;
        while let Some(Waiting {
            index,
            ticket,
            outcome,
        }) = rest.first_mut()
        {
            let index = *index;
            let decided = match timeout_at(deadline, &mut *outcome).await {
                Ok(decided) => decided.ok(),
                Err(_) if is_late && !is_extended && is_handed_over(hub, &charges[index]) => {
                    is_extended = true;
                    deadline = Instant::now() + patience;
                    continue;
                }
                Err(_) if is_late => hub.give_up(*ticket).or_else(|| outcome.try_recv().ok()),
                Err(_) => {
                    hub.consult_backups(rest);
                    is_late = true;
                    deadline = Instant::now() + patience / 2;
                    continue;
                }
            };
            rest = &mut rest[1..];
            // The hub passes on an outcome for every ticket that was not given up.
            let refusal = || Outcome::refusal(Verdict::Over, charges[index], Duration::ZERO);
            outcomes.insert(index, decided.unwrap_or_else(refusal));
        }
    }

    /// Reads all counters, then charges those that [`Mode::StopWhenOver`] selects.
    async fn charge_unless_over(&self, charges: &[Charge]) -> PerLimit<Outcome> {
        let begun = Instant::now();
        let reads: Vec<_> = charges.iter().map(|charge| charge.with_hits(0)).collect();
        let mut outcomes = self.charge_all(&reads, self.0.timeout / 2).await;
        let is_over = |index: usize| charges[index].exceeds(outcomes[index].after);
        let indices = || 0..charges.len();
        // A shadow limit refuses nothing, so it must not keep a real one from counting.
        let are_all_shadows = charges.iter().all(|charge| charge.is_shadow);
        let deciding = || indices().filter(|&index| are_all_shadows || !charges[index].is_shadow);
        let is_any_over = deciding().any(is_over);
        let is_cached =
            |index: usize| is_over(index) && outcomes[index].verdict == Verdict::OverCached;
        let is_any_cached = deciding().any(is_cached);
        let is_counted = |&index: &usize| {
            charges[index].hits < 0 || !is_any_over || (is_over(index) && !is_any_cached)
        };
        let counted: Vec<_> = indices().filter(is_counted).collect();
        let selected: Vec<_> = counted.iter().map(|&index| charges[index]).collect();
        let patience = self.0.timeout.saturating_sub(begun.elapsed());
        for (index, outcome) in counted
            .into_iter()
            .zip(self.charge_all(&selected, patience).await)
        {
            outcomes[index] = outcome;
        }
        outcomes
    }
}

/// Returns true for a strict charge whose partition is being handed over.
fn is_handed_over(hub: &Hub, charge: &Charge) -> bool {
    charge.is_strict && hub.with_engine(|engine, _| engine.is_moving(charge.key.partition()))
}
