//! `CL.THROTTLE`, the command of redis-cell, for limits that are in no file.

use std::{
    num::{NonZeroU32, NonZeroU64},
    str::FromStr,
    time::Duration,
};

use weir_admission::{CallError, KEY_SPACE, Quoted, whole_seconds};
use weir_counting::{Charge, Clearing, Counting, Key, Limit, Outcome, Verdict};
use weir_model::requests::push_attribute;

use super::reply::Reply;

/// The name under which keys are hashed. The name of a limit has no dot.
const NAME: &str = "cl.throttle";
/// The longest time in which a bucket refills. The engine counts nanoseconds in 64 bits, which last for 584 years.
const MAX_REFILL_TIME: Duration = Duration::from_hours(100 * 366 * 24);
/// The time in a reply if a retry is needless, or hopeless.
const NO_RETRY: i64 = -1;

/// A charge of an elastic bucket.
pub(super) struct Throttle(Charge);

impl Throttle {
    pub(super) fn parse(counting: &Counting, arguments: &[&[u8]]) -> Result<Self, String> {
        let [key, max_burst, count, period, quantity @ ..] = arguments else {
            return Err(usage());
        };
        let quantity: u32 = match quantity {
            [] => 1,
            [quantity] => number("QUANTITY", quantity, 0)?,
            _ => return Err(usage()),
        };
        let limit = Limit::Bucket {
            burst: number::<u32>("MAX_BURST", max_burst, 0)?.saturating_add(1),
            tokens: number::<NonZeroU32>("COUNT", count, 1)?.into(),
            seconds: number::<NonZeroU32>("PERIOD", period, 1)?.into(),
        };
        if limit.refill_time(limit.capacity()) > Some(MAX_REFILL_TIME) {
            return Err("this bucket would take more than 100 years to refill".to_owned());
        }
        let key = counter_key(counting, key);
        // All quantities beyond the burst get the same reply.
        let hits = u64::from(quantity).min(limit.capacity() + 1);
        Ok(Self(Charge::new(key, limit, hits.cast_signed())))
    }

    pub(super) async fn run(self, counting: &Counting) -> Reply {
        let outcomes = counting
            .charge_all(&[self.0], counting.elastic_patience())
            .await;
        Reply::Throttled(self.numbers(outcomes[0]))
    }

    /// Returns 1 for a refusal, the burst, the remainder, and the seconds until a retry and until the bucket is full.
    fn numbers(&self, outcome: Outcome) -> [i64; 5] {
        let Charge { limit, hits, .. } = self.0;
        let burst = limit.capacity().cast_signed();
        let seconds = |time| whole_seconds(time).cast_signed();
        let remaining = |count| limit.capacity().saturating_sub(count).cast_signed();
        let until_full = outcome.until_full(limit).unwrap_or_default();
        if outcome.verdict == Verdict::Within {
            return [
                0,
                burst,
                remaining(outcome.after),
                NO_RETRY,
                seconds(until_full),
            ];
        }
        let refused = limit.refill_time(hits.unsigned_abs()).unwrap_or_default();
        let retry = if hits > burst {
            NO_RETRY
        } else {
            seconds(outcome.reset)
        };
        [
            1,
            burst,
            remaining(outcome.before),
            retry,
            seconds(until_full.saturating_sub(refused)),
        ]
    }
}

/// Refills the buckets of keys, and replies with the number of keys that had used some.
pub(super) async fn delete(counting: &Counting, keys: &[&[u8]]) -> Reply {
    /// The owner finds the buckets whatever their numbers are.
    const ANY_BUCKET: Limit = Limit::Bucket {
        seconds: NonZeroU64::MIN,
        tokens: NonZeroU64::MIN,
        burst: 1,
    };
    if keys.is_empty() {
        return Reply::usage("DEL KEY...");
    }
    let charge = |key: &&[u8]| {
        Charge::new(counter_key(counting, key), ANY_BUCKET, 0).cleared(Some(Clearing::AllPeriods))
    };
    let charges = Vec::from_iter(keys.iter().map(charge));
    match counting.clear(&charges).await {
        Some(used) => Reply::Integer(used as i64),
        None => Reply::error(CallError::Unconfirmed),
    }
}

fn counter_key(counting: &Counting, key: &[u8]) -> Key {
    let mut text = String::with_capacity(key.len());
    push_attribute(&mut text, key);
    counting.key(NAME, [KEY_SPACE, NAME, &text])
}

/// Parses a number of 32 bits. `least` is the smallest value of its type.
fn number<T: FromStr>(name: &str, text: &[u8], least: u32) -> Result<T, String> {
    let parsed = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| {
        format!(
            "{name} is {}; expected a whole number from {least} to {}",
            Quoted::new(text),
            u32::MAX
        )
    })
}

fn usage() -> String {
    "wrong arguments; expected CL.THROTTLE KEY MAX_BURST COUNT PERIOD [QUANTITY]".to_owned()
}
