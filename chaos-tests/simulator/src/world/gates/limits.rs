//! The request limits of every run.

use std::{num::NonZeroU64, ops::Range};

use weir_gate_core::{Charge, Key, Limit, Sharing};

/// The number of partitions with traffic. Each limit has one key in each.
pub const USED_PARTITIONS: usize = 4;
/// A window that no run outlasts, in seconds.
pub const DAY_S: u64 = 86_400;

/// One limit, and the behaviour of its clients.
#[derive(Clone, Copy, Debug)]
pub struct RequestLimit {
    /// Its name.
    pub name: &'static str,
    /// True if it is never exceeded.
    pub is_strict: bool,
    /// Its numbers in most files.
    pub larger: Limit,
    /// Its numbers in the other file of a rollout.
    pub smaller: Limit,
    /// Maximum hits of a request.
    pub max_hits: u64,
    /// True if some requests turn out to cost less than they took.
    pub has_refunds: bool,
    /// True if its traffic never reaches it, so that every refusal is wrong.
    pub is_roomy: bool,
    /// The tokens beyond its burst for which a request can wait.
    pub max_overdraft: u32,
    /// The tokens that only requests within a minimum may take.
    pub headroom: u32,
    /// True if its keys are reset now and then.
    pub has_resets: bool,
}

/// The number of leading [`LIMITS`] that have no minimums.
pub(super) const PLAIN_LIMITS: usize = 12;
/// The worldwide ones among them. Runs with several regions have no others.
pub(crate) const WORLDWIDE_LIMITS: Range<usize> = PLAIN_LIMITS + 6..SCRIPTED_LIMITS.start;
/// Further worldwide ones, which get no random requests.
pub(crate) const SCRIPTED_LIMITS: Range<usize> = LIMITS.len() - 2..LIMITS.len();

/// All limits. Each one with minimums is followed by the buckets of its holders, one in each partition. Their parts
/// add up to 90 %.
pub const LIMITS: [RequestLimit; PLAIN_LIMITS + 18] = [
    limit("strict day", true, quota(DAY_S, 3_000), quota(DAY_S, 2_500)),
    limit("strict window", true, quota(10, 400), quota(10, 200)).with_refunds(),
    limit("strict burst", true, bucket(10, 100), bucket(10, 12)).with_refunds(),
    limit("strict rate", true, bucket(50, 100), bucket(5, 100)),
    roomy("strict roomy", true, bucket(10_000, 20_000)),
    limit(
        "elastic day",
        false,
        quota(DAY_S, 4_000),
        quota(DAY_S, 3_200),
    )
    .with_refunds(),
    limit("elastic window", false, quota(10, 400), quota(10, 300)).with_refunds(),
    limit("elastic bucket", false, bucket(400, 400), bucket(200, 200)),
    roomy("elastic roomy", false, bucket(10_000, 20_000)),
    limit(
        "slots",
        false,
        Limit::Slots { slots: 6 },
        Limit::Slots { slots: 4 },
    ),
    roomy("roomy slots", false, Limit::Slots { slots: 10_000 }),
    limit("strict wait", true, bucket(20, 10), bucket(20, 10))
        .with_overdraft(40)
        .with_refunds(),
    shared("strict shared", true, 320, 160),
    holders(320, 160),
    shared("elastic shared", false, 320, 160),
    holders(320, 160),
    shared("large shared", false, 2_000, 400),
    holders(2_000, 400),
    worldwide("world day", quota(DAY_S, 230), quota(DAY_S, 190)),
    worldwide("world window", quota(3, 23), quota(3, 17)).with_refunds(),
    worldwide("world rate", bucket(7, 14), bucket(4, 14)).with_refunds(),
    worldwide("world burst", bucket(6, 13), bucket(6, 9)),
    worldwide("world plan", quota(DAY_S, 2_000), quota(DAY_S, 200)).with_refunds(),
    worldwide("world prompts", quota(5, 40), quota(5, 25))
        .with_overdraft(2)
        .with_resets(),
    worldwide("world reset rate", bucket(5, 12), bucket(3, 12))
        .with_refunds()
        .with_resets(),
    worldwide("world elastic window", quota(6, 40), quota(6, 20))
        .elastic()
        .with_refunds()
        .with_resets(),
    worldwide("world elastic rate", bucket(7, 14), bucket(4, 10)).elastic(),
    worldwide("world elastic plan", quota(DAY_S, 2_000), quota(DAY_S, 200)).elastic(),
    worldwide("world downgrade", quota(DAY_S, 1_000), quota(DAY_S, 100)),
    worldwide(
        "world elastic downgrade",
        quota(DAY_S, 1_000),
        quota(DAY_S, 100),
    )
    .elastic(),
];

/// The key of one limit in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Customer {
    /// The index in [`LIMITS`].
    pub limit: usize,
    /// The partition.
    pub partition: usize,
}

impl Customer {
    /// Returns the key of the limit with this name.
    ///
    /// # Panics
    ///
    /// If there is no such limit.
    #[must_use]
    pub fn of(name: &str, partition: usize) -> Self {
        let limit = LIMITS.iter().position(|limit| limit.name == name);
        Self {
            limit: limit.expect("the limit exists"),
            partition,
        }
    }

    pub(crate) const fn limit(self) -> RequestLimit {
        LIMITS[self.limit]
    }

    /// Returns the place of the first token of a worldwide limit; 0 for other limits.
    pub(crate) fn first_place(self) -> u64 {
        match self.limit >= WORLDWIDE_LIMITS.start {
            true => (29 * self.partition + self.limit) as u64,
            false => 0,
        }
    }

    fn key(self) -> Key {
        let limit = self.limit as u64;
        Key([
            (self.partition as u64) << 56 | limit,
            self.first_place() << 12 | limit,
        ])
    }

    /// Returns true if a record in a file is this customer's. The engine changes the other bits of a key.
    pub(super) fn has_key(self, key: Key) -> bool {
        (key.partition().index(), key.0[1]) == (self.partition, self.key().0[1])
    }

    pub(super) fn charge(self, hits: u64, is_lowered: bool) -> Charge {
        let limit = self.limit();
        let numbers = if is_lowered {
            limit.smaller
        } else {
            limit.larger
        };
        Charge {
            is_strict: limit.is_strict,
            // Requests differ in the time that they have left.
            overdraft: limit.max_overdraft / (1 + u32::from(hits % 2 == 1)),
            sharing: Sharing::in_fleet(limit.max_overdraft, limit.headroom),
            ..Charge::new(self.key(), numbers, hits as i64)
        }
    }
}

impl RequestLimit {
    const fn with_overdraft(self, max_overdraft: u32) -> Self {
        Self {
            max_overdraft,
            ..self
        }
    }

    const fn with_resets(self) -> Self {
        Self {
            has_resets: true,
            ..self
        }
    }

    const fn elastic(self) -> Self {
        Self {
            is_strict: false,
            ..self
        }
    }

    const fn with_refunds(self) -> Self {
        Self {
            has_refunds: true,
            ..self
        }
    }
}

const fn limit(name: &'static str, is_strict: bool, larger: Limit, smaller: Limit) -> RequestLimit {
    let max_hits = if matches!(larger, Limit::Slots { .. }) {
        1
    } else {
        8
    };
    RequestLimit {
        name,
        is_strict,
        larger,
        smaller,
        max_hits,
        has_refunds: false,
        is_roomy: false,
        max_overdraft: 0,
        headroom: 0,
        has_resets: false,
    }
}

const fn roomy(name: &'static str, is_strict: bool, numbers: Limit) -> RequestLimit {
    RequestLimit {
        is_roomy: true,
        ..limit(name, is_strict, numbers, numbers)
    }
}

const fn worldwide(name: &'static str, larger: Limit, smaller: Limit) -> RequestLimit {
    RequestLimit {
        max_hits: 3,
        ..limit(name, true, larger, smaller)
    }
}

const fn shared(name: &'static str, is_strict: bool, rate: u32, burst: u32) -> RequestLimit {
    let numbers = bucket(rate, burst);
    RequestLimit {
        headroom: burst / 2,
        ..limit(name, is_strict, numbers, numbers)
    }
}

const fn holders(rate: u32, burst: u32) -> RequestLimit {
    let divisor = 10 * USED_PARTITIONS as u32;
    let numbers = bucket(rate * 9 / divisor, burst / 2 * 9 / divisor);
    limit("holders", false, numbers, numbers)
}

const fn quota(seconds: u64, quota: u32) -> Limit {
    let seconds = NonZeroU64::new(seconds).expect("a window has a length");
    Limit::Quota {
        seconds,
        quota,
        boundaries: None,
    }
}

const fn bucket(rate: u32, burst: u32) -> Limit {
    let tokens = NonZeroU64::new(rate as u64).expect("a bucket has a rate");
    Limit::Bucket {
        seconds: NonZeroU64::MIN,
        tokens,
        burst,
    }
}
