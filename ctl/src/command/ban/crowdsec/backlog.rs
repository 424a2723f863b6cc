//! The decisions in force, and the bans that still have to follow them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use weir_model::{ban::MIN_DURATION, prefix::Prefix};
use weir_proto::bans::MAX_BANS;

use super::decision::Decision;

/// A ban as it should be stored.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) prefix: Prefix,
    pub(super) duration: Duration,
    pub(super) reason: String,
}

/// The changes that make the store agree with the decisions. No prefix is in both lists.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) bans: Vec<Wanted>,
    pub(super) unbans: Vec<Prefix>,
}

#[derive(Debug)]
struct InForce {
    end: Instant,
    reason: String,
}

/// The decisions by the prefix of their ban. Addresses in one IPv6 /64 share a ban, which lasts as long as any
/// of their decisions.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The decisions that had not ended at the last batch, by prefix and value.
    decisions: BTreeMap<(Prefix, Prefix), InForce>,
    /// The prefixes whose decisions have changed since the last stored batch.
    changed: BTreeSet<Prefix>,
}

impl Backlog {
    /// Maximum number of decisions in force, which is the capacity of the store. Further ones are refused.
    pub(super) const MAX_DECISIONS: usize = MAX_BANS;

    pub(super) fn is_empty(&self) -> bool {
        self.changed.is_empty()
    }

    /// Returns true if the next batch is as large as a request may be.
    pub(super) fn is_full(&self) -> bool {
        self.changed.len() >= MAX_BANS
    }

    /// Records a decision that was read at `at`. Returns false if there is no room for it.
    #[must_use]
    pub(super) fn record(&mut self, decision: Decision, at: Instant) -> bool {
        let key = (decision.prefix, decision.value);
        self.changed.insert(decision.prefix);
        self.decisions.remove(&key);
        if decision.left.is_zero() {
            return true;
        }
        let has_room = self.decisions.len() < Self::MAX_DECISIONS;
        if has_room {
            let end = at + decision.left;
            let reason = decision.reason;
            self.decisions.insert(key, InForce { end, reason });
        }
        has_room
    }

    /// Returns the changes as of `now`, so that a batch which is stored late still ends on time.
    pub(super) fn batch(&mut self, now: Instant) -> Batch {
        self.decisions.retain(|_, decision| decision.end > now);
        let mut batch = Batch::default();
        for &prefix in &self.changed {
            // No prefix sorts before the first of `ANYWHERE`.
            let from_here = self.decisions.range((prefix, Prefix::ANYWHERE[0])..);
            let of_prefix = from_here.take_while(|((banned, _), _)| *banned == prefix);
            match of_prefix.max_by_key(|(_, decision)| decision.end) {
                Some((_, longest)) => batch.bans.push(Wanted {
                    prefix,
                    duration: (longest.end - now).max(MIN_DURATION),
                    reason: longest.reason.clone(),
                }),
                None => batch.unbans.push(prefix),
            }
        }
        batch
    }

    /// Notes that the last batch is stored. No decision may have been recorded since.
    pub(super) fn settle(&mut self) {
        self.changed.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use weir_model::ban::banned_prefix;

    use super::*;

    fn decision(value: &str, seconds: u64) -> Decision {
        let reason = value.to_owned();
        let value = value.parse().unwrap();
        Decision {
            value,
            prefix: banned_prefix(value).unwrap(),
            left: Duration::from_secs(seconds),
            reason,
        }
    }

    fn changes(backlog: &mut Backlog, now: Instant) -> Vec<String> {
        let Batch { bans, unbans } = backlog.batch(now);
        let bans = bans
            .iter()
            .map(|ban| format!("{} {:?} {}", ban.prefix, ban.duration, ban.reason));
        bans.chain(unbans.iter().map(|prefix| format!("no {prefix}")))
            .collect()
    }

    #[test]
    fn a_batch_has_the_last_decisions_with_the_time_that_is_left() {
        let (mut backlog, begun) = (Backlog::default(), Instant::now());
        for (value, seconds) in [
            ("192.0.2.1", 0),
            ("192.0.2.1", 60),
            ("192.0.2.2", 60),
            ("192.0.2.2", 0),
        ] {
            assert!(backlog.record(decision(value, seconds), begun));
        }
        for (waited_ms, first) in [
            (10_000, "192.0.2.1/32 50s 192.0.2.1"),
            (59_900, "192.0.2.1/32 1s 192.0.2.1"),
            (60_000, "no 192.0.2.1/32"),
        ] {
            let now = begun + Duration::from_millis(waited_ms);
            assert_eq!(changes(&mut backlog, now), [first, "no 192.0.2.2/32"]);
        }
        backlog.settle();
        assert!(backlog.is_empty());
    }

    #[test]
    fn a_64_is_banned_while_any_of_its_addresses_has_a_decision() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        for (value, seconds, expected) in [
            ("2001:db8::1", 60, "2001:db8::/64 60s 2001:db8::1"),
            ("2001:db8::2", 30, "2001:db8::/64 60s 2001:db8::1"),
            ("2001:db8::1", 0, "2001:db8::/64 30s 2001:db8::2"),
            ("2001:db8::2", 0, "no 2001:db8::/64"),
        ] {
            assert!(backlog.record(decision(value, seconds), now));
            assert_eq!(changes(&mut backlog, now), [expected]);
            backlog.settle();
        }
    }

    #[test]
    fn a_full_backlog_takes_only_changes_of_its_decisions() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        for number in 0..Backlog::MAX_DECISIONS as u32 {
            assert!(backlog.record(decision(&Ipv4Addr::from_bits(number).to_string(), 60), now));
        }
        assert!(backlog.is_full());
        assert!(!backlog.record(decision("192.0.2.1", 60), now));
        assert!(backlog.record(decision("0.0.0.1", 90), now));
    }
}
