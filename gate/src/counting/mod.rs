//! Counters that all servers share.

mod metrics;
mod seed;
mod settings;

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, timeout_at};
pub use weir_gate_core::{Charge, Key, Limit, Outcome, Verdict};

use self::seed::Seed;
pub use self::{
    metrics::Metric,
    settings::{DEFAULT_MAX_KEYS, DEFAULT_TIMEOUT, PeerTlsFiles, Settings, StartError},
};
use crate::peers::{Peers, Waiting};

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
    seed: Seed,
    timeout: Duration,
    peers: Peers,
}

impl Counting {
    /// Starts the counters, and links this server to those that are reachable. They hand over its
    /// partitions in the background.
    ///
    /// # Errors
    ///
    /// [`StartError`] names the setting that cannot be used.
    pub async fn start(settings: Settings) -> Result<Self, StartError> {
        let seed = Seed::new(settings.secret.as_deref());
        Ok(Self(Arc::new(Shared {
            peers: Peers::start(&settings, seed.check()).await?,
            timeout: settings.timeout,
            seed,
        })))
    }

    /// Returns the key of a counter. Keys of one `limit_name` share a bound of keys.
    pub fn key<'a>(&self, limit_name: &str, values: impl IntoIterator<Item = &'a str>) -> Key {
        self.0.seed.key(limit_name, values)
    }

    /// Counts the charges of one request, within [`Settings::timeout`]. Returns an outcome for each, in
    /// the same order.
    pub async fn charge(&self, charges: &[Charge], mode: Mode) -> Vec<Outcome> {
        if mode == Mode::StopWhenOver && charges.len() > 1 {
            // Boxed, so that the common future stays small.
            Box::pin(self.charge_unless_over(charges)).await
        } else {
            self.charge_all(charges, self.0.timeout).await
        }
    }

    /// Returns the present values of all metrics.
    #[must_use]
    pub fn metrics(&self) -> Vec<Metric> {
        metrics::of(self.0.peers.hub().statistics())
    }

    /// Hands all counters to the other servers. Call it after the last request was answered.
    pub async fn shutdown(&self) {
        self.0.peers.leave().await;
    }

    /// Asks all owners at once.
    async fn charge_all(&self, charges: &[Charge], patience: Duration) -> Vec<Outcome> {
        let hub = self.0.peers.hub();
        let (mut outcomes, waiting) = hub.charge(charges);
        if waiting.is_empty() {
            return outcomes;
        }
        let deadline = Instant::now() + patience;
        for Waiting {
            index,
            ticket,
            mut outcome,
        } in waiting
        {
            let decided = match timeout_at(deadline, &mut outcome).await {
                Ok(decided) => decided.ok(),
                Err(_) => hub.give_up(ticket).or_else(|| outcome.try_recv().ok()),
            };
            // The hub passes on an outcome for every ticket that was not given up.
            let refusal = || Outcome::refusal(Verdict::Over, charges[index], Duration::ZERO);
            outcomes.insert(index, decided.unwrap_or_else(refusal));
        }
        outcomes
    }

    /// Reads all counters, then charges those that [`Mode::StopWhenOver`] selects.
    async fn charge_unless_over(&self, charges: &[Charge]) -> Vec<Outcome> {
        let begun = Instant::now();
        let reads: Vec<_> = charges.iter().map(|charge| charge.with_hits(0)).collect();
        let mut outcomes = self.charge_all(&reads, self.0.timeout / 2).await;
        let is_over = |index: usize| charges[index].exceeds(outcomes[index].after);
        let indices = || 0..charges.len();
        let is_any_over = indices().any(is_over);
        let is_cached =
            |index: usize| is_over(index) && outcomes[index].verdict == Verdict::OverCached;
        let is_any_cached = indices().any(is_cached);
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
