//! Finds the keys that offer twice the rate of a limit with `ban_for`, and decides how long each is banned.
//!
//! An *excess* is a run of windows in each of which a key's samples add up to twice its rate. It is confirmed once it
//! has lasted ten seconds, and the lower bound of its traffic is above twice the rate too. The windows keep a short
//! burst from counting as a long excess, and the bound keeps the noise of sampling from counting as one at all.

#[cfg(test)]
mod forgery_tests;
#[cfg(test)]
mod tests;

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use weir_known::KnownSources;
use weir_model::{Limit, LimitId, Nanos, Policy, Revision, policy::Mode, prefix::Prefix};

/// The multiple of its rate from which on a key is in excess.
const FACTOR: f64 = 2.0;
/// Length of a window.
const WINDOW: Duration = Duration::from_secs(1);
/// A ban outlasts the last sample by at least this time, or it would end before the next window prolongs it.
const MIN_BAN: Duration = WINDOW.saturating_mul(2);
/// A window of a slow limit stays open until twice the rate amounts to this many packets.
const MIN_PACKETS_PER_WINDOW: f64 = 2.0;
/// Maximum length of such a window. It ends the excess then.
const MAX_WINDOW: Duration = Duration::from_secs(60);
/// Minimum time from the first to the last sample of a confirmed excess.
const MIN_EXCESS: Duration = Duration::from_secs(10);
/// Minimum number of its windows.
const MIN_WINDOWS: u32 = 10;
/// Standard deviations between the estimate of an excess and its lower bound. Noise exceeds them once in 10⁹ times.
const DEVIATIONS: f64 = 6.0;
/// A source that was known this long before its excess is not banned. These are ten minutes, less a window and less
/// the second to which ages are rounded.
const MIN_KNOWN: Duration = Duration::from_secs(10 * 60 - 2);
/// Work after which a window looks up no further key among the known sources, in visits of one source. It takes some
/// milliseconds. The other keys are not banned before a later window has looked them up.
const MAX_LOOKUP_WORK: usize = 1 << 20;
/// Maximum number of watched keys, which take about 8 MB. Further ones wait for the next window.
const MAX_KEYS: usize = 32_768;
/// Maximum number of keys that enter the next window: those with the most samples. So a flood from random sources
/// leaves room for a heavy key.
const MAX_KEPT_KEYS: usize = MAX_KEYS / 2;

/// A sampled packet of a limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct SampledPacket {
    pub(super) at: Nanos,
    pub(super) key: Prefix,
    /// The cost of this one packet.
    pub(super) tokens: u64,
    /// Number of packets that it represents, including itself.
    pub(super) weight: u32,
}

/// A confirmed excess that has gone on in the last window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Excess {
    pub(crate) key: Prefix,
    pub(crate) limit: LimitId,
    /// True if that window has confirmed it.
    pub(crate) is_new: bool,
    pub(crate) action: Action,
}

/// The response to an excess.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// The key is banned until this time.
    Ban(Nanos),
    /// The key contains a known source, which may be the victim of a forger.
    SpareKnown,
    /// The limit is in shadow mode.
    OnlyCount,
}

/// See the [module](self).
///
/// Invariant: it has at most [`MAX_KEYS`] keys.
#[derive(Debug, Default)]
pub(crate) struct ExcessDetector {
    keys: HashMap<(LimitId, Prefix), WatchedKey>,
    window_end: Nanos,
}

/// A key's traffic since the first sample of its possible excess, which marks the time and is not counted.
#[derive(Debug)]
struct WatchedKey {
    revision: Revision,
    mode: Mode,
    first_sample: Nanos,
    last_sample: Nanos,
    samples: u32,
    /// The estimate of its tokens, and the variance of that.
    tokens: f64,
    variance: f64,
    /// Number of closed windows.
    windows: u32,
    window_began: Nanos,
    window_tokens: f64,
    /// True if the key contains a known source; `None` until the excess is confirmed and the key is looked up.
    is_known: Option<bool>,
}

/// The known sources, with the work that a window may still spend on them.
struct Lookups<'a> {
    sources: &'a KnownSources,
    work_left: usize,
}

impl Lookups<'_> {
    /// Returns true if a key contains a source that was known long before `began`; `None` if no work is left.
    fn was_known(&mut self, key: Prefix, began: Nanos, now: Nanos) -> Option<bool> {
        if self.work_left == 0 {
            return None;
        }
        let work = self.sources.work_of_known_for(key);
        self.work_left = self.work_left.saturating_sub(work);
        let min_age = MIN_KNOWN + now.saturating_since(began);
        let age = self.sources.known_for(key, now);
        Some(age.is_some_and(|age| age >= min_age))
    }
}

/// The state of a key's window.
enum Window {
    InExcess,
    /// The window is too short for a slow limit, and stays open.
    Undecided,
    Below,
}

impl ExcessDetector {
    /// Counts a packet, whether it has passed or not, if its limit has `ban_for`.
    pub(super) fn observe(&mut self, packet: SampledPacket, limit: &Limit) {
        if limit.ban_for.is_none() {
            return;
        }
        let id = (limit.id, packet.key);
        if let Some(watched) = self.keys.get_mut(&id) {
            watched.add(packet);
        } else if self.keys.len() < MAX_KEYS {
            self.keys.insert(id, WatchedKey::new(packet.at, limit));
        }
    }

    /// Closes the window if it is time, and then returns the excesses that go on, in the order of their keys. Call
    /// it each tick, after its samples.
    pub(crate) fn poll(
        &mut self,
        policy: &Policy,
        known: &KnownSources,
        now: Nanos,
    ) -> Option<Vec<Excess>> {
        if now < self.window_end {
            return None;
        }
        let mut excesses = Vec::new();
        let mut lookups = Lookups {
            sources: known,
            work_left: MAX_LOOKUP_WORK,
        };
        self.window_end = now + WINDOW;
        self.keys.retain(|&(limit, key), watched| {
            let limit = policy.limit(limit);
            let is_watched = |limit: &&Limit| {
                (limit.revision, limit.mode) == (watched.revision, watched.mode)
                    && limit.ban_for.is_some()
            };
            let Some(limit) = limit.filter(is_watched) else {
                return false;
            };
            match watched.close_window(limit, now) {
                Window::InExcess => excesses.extend(watched.judge(key, limit, &mut lookups, now)),
                Window::Undecided => {}
                Window::Below => return false,
            }
            true
        });
        self.make_room();
        excesses.sort_unstable_by_key(|excess| (excess.key, excess.limit));
        Some(excesses)
    }

    /// Forgets the excesses of some keys, so that each needs another ten seconds.
    pub(crate) fn forget(&mut self, is_selected: impl Fn(Prefix) -> bool) {
        self.keys.retain(|(_, key), _| !is_selected(*key));
    }

    fn make_room(&mut self) {
        if self.keys.len() <= MAX_KEPT_KEYS {
            return;
        }
        let keys = self.keys.iter();
        let mut ranked = Vec::from_iter(keys.map(|(id, watched)| (Reverse(watched.samples), *id)));
        ranked.select_nth_unstable(MAX_KEPT_KEYS);
        for (_, id) in &ranked[MAX_KEPT_KEYS..] {
            self.keys.remove(id);
        }
    }
}

impl WatchedKey {
    const fn new(at: Nanos, limit: &Limit) -> Self {
        Self {
            revision: limit.revision,
            mode: limit.mode,
            first_sample: at,
            last_sample: at,
            samples: 0,
            tokens: 0.0,
            variance: 0.0,
            windows: 0,
            window_began: at,
            window_tokens: 0.0,
            is_known: None,
        }
    }

    fn add(&mut self, packet: SampledPacket) {
        let own = packet.tokens as f64;
        // Only the packet itself is certain. The others that it represents may have come from any source.
        let others = own * f64::from(packet.weight.saturating_sub(1));
        self.tokens += own + others;
        self.window_tokens += own + others;
        self.variance += others * others;
        self.samples = self.samples.saturating_add(1);
        self.last_sample = self.last_sample.max(packet.at);
    }

    fn close_window(&mut self, limit: &Limit, now: Nanos) -> Window {
        let length = now.saturating_since(self.window_began);
        let threshold = FACTOR * rate_of(limit) * length.as_secs_f64();
        if self.window_tokens > 0.0 && self.window_tokens >= threshold {
            self.windows = self.windows.saturating_add(1);
            self.window_began = now;
            self.window_tokens = 0.0;
            return Window::InExcess;
        }
        let packet = limit.cost.of_largest_packet(limit.overhead_bytes) as f64;
        if threshold < MIN_PACKETS_PER_WINDOW * packet && length < MAX_WINDOW {
            Window::Undecided
        } else {
            Window::Below
        }
    }

    /// Returns the excess if it is confirmed, and its key has been looked up.
    fn judge(
        &mut self,
        key: Prefix,
        limit: &Limit,
        lookups: &mut Lookups,
        now: Nanos,
    ) -> Option<Excess> {
        let is_new = self.is_known.is_none();
        if is_new && self.is_beyond_doubt(limit) {
            self.is_known = lookups.was_known(key, self.first_sample, now);
        }
        let action = if self.is_known? {
            Action::SpareKnown
        } else if limit.mode == Mode::Shadow {
            Action::OnlyCount
        } else {
            Action::Ban(self.last_sample + self.lasted().min(limit.ban_for?).max(MIN_BAN))
        };
        Some(Excess {
            key,
            limit: limit.id,
            is_new,
            action,
        })
    }

    fn is_beyond_doubt(&self, limit: &Limit) -> bool {
        let at_rate = rate_of(limit) * self.lasted().as_secs_f64();
        // A key with a large burst may send twice its rate for a while within its limit.
        let allowed = at_rate + limit.scale.tokens(limit.budget.burst);
        let lower_bound = self.tokens - DEVIATIONS * self.variance.sqrt();
        self.lasted() >= MIN_EXCESS
            && self.windows >= MIN_WINDOWS
            && lower_bound >= FACTOR * at_rate
            && lower_bound > allowed
    }

    const fn lasted(&self) -> Duration {
        self.last_sample.saturating_since(self.first_sample)
    }
}

/// Returns a key's rate in tokens per second. It is that of the whole fleet, which may grant it to this host.
fn rate_of(limit: &Limit) -> f64 {
    limit.scale.tokens_per_second(limit.budget.rate)
}
