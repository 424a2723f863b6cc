//! Properties of a strict limit's owner in a fleet, for any sequence of charges.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    num::NonZeroU64,
    time::Duration,
};

use proptest::{collection::vec, prelude::*};
use weir_gate_core::{
    Charge, Counter, Decision, Engine, GateId, Key, Limit, MAX_CLOCK_SKEW, Outcome, Output,
    Partition, Record, Sharing, Time, Verdict,
};
use weir_model::{
    Nanos, NodeId, Term,
    message::Shared,
    partition::{Gate, GateLease, Row, StoreId, Table, Version},
    regions::Portion,
};

use super::{at_ms, bucket};

const GATE: GateId = GateId(1);
const STORE: StoreId = StoreId(2);

/// The only gate of a fleet, and its file.
pub(super) struct Owner {
    pub(super) engine: Engine,
    pub(super) file: Vec<Record>,
    epoch: u64,
    portion: Option<Portion>,
}

impl Owner {
    pub(super) fn start(file: impl IntoIterator<Item = Record>, now: Time) -> Self {
        let file = Vec::from_iter(file);
        let saved = file.iter().filter(|record| !record.has_expired(now.unix));
        let engine = Engine::in_fleet(GATE, 100_000, STORE, saved.copied().collect(), now);
        let mut owner = Self {
            engine,
            file,
            epoch: 0,
            portion: None,
        };
        owner.appoint(now);
        owner
    }

    pub(super) fn set_portion(&mut self, portion: &Portion, now: Time) {
        self.portion = Some(portion.clone());
        self.appoint(now);
    }

    /// Begins the next epoch, with a lease that outlasts the test.
    fn appoint(&mut self, now: Time) {
        self.epoch += 1;
        let version = Version {
            term: Term(1),
            change: self.epoch,
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let row = Row {
            version,
            epoch: self.epoch,
            owner: Gate {
                id: GATE,
                node: NodeId::from_u128(1),
                store: STORE,
                address,
            },
            backup: None,
            next_backup: None,
            is_moving: false,
            gaps: Vec::new(),
        };
        let table = Table {
            version,
            rows: vec![(Partition(0), row)],
            portion: self.portion.clone().map(Shared::new),
            ..Table::default()
        };
        let lease = GateLease {
            gate: GATE,
            anchor: Nanos::ZERO,
            lease: Duration::from_secs(3_600),
            version,
            base: Version::default(),
            changes: Some(Shared::new(table)),
            is_cut_off: false,
            boot_unix_ms: None,
            verdict: Default::default(),
        };
        self.engine.accept_lease(&lease, now);
    }

    /// Decides a charge, and finishes the write that it needs.
    pub(super) fn decide(&mut self, charge: Charge, now: Time) -> Outcome {
        let decision = self.engine.charge(charge, now);
        let decided = self.write(now);
        match decision {
            Decision::Now(outcome) => outcome,
            Decision::Later(_) => decided.expect("only the disk was missing"),
        }
    }

    /// Stops the gate, and returns its file.
    pub(super) fn stop(mut self, now: Time) -> Vec<Record> {
        self.engine.retire(now);
        self.write(now);
        self.file
    }

    /// Finishes all writes, and returns the outcome that has waited for them.
    fn write(&mut self, now: Time) -> Option<Outcome> {
        let mut decided = None;
        while let outputs @ [_, ..] = &self.engine.outputs().collect::<Vec<_>>()[..] {
            for output in outputs {
                match output {
                    Output::Store(records) => {
                        self.file.extend(records);
                        Record::keep_latest(&mut self.file);
                        self.engine.stored(now);
                    }
                    Output::Decided(_, outcome) => decided = Some(*outcome),
                    Output::Send(..) | Output::Report | Output::Call(..) | Output::Reply(..) => {}
                }
            }
        }
        decided
    }
}

pub(super) fn strict(limit: Limit, hits: i64) -> Charge {
    Charge {
        is_strict: true,
        ..Charge::new(Key([0, 0]), limit, hits)
    }
}

pub(super) fn quota(quota: u32) -> Limit {
    let seconds = NonZeroU64::new(10).expect("it is not zero");
    Limit::Quota {
        seconds,
        quota,
        boundaries: None,
    }
}

#[test]
fn a_detached_partition_decides_no_strict_charge_and_nothing_after_the_lease() {
    let mut owner = Owner::start(None, at_ms(0));
    let mut detached = owner.engine.detach(Partition(0), at_ms(0)).unwrap();
    assert_eq!(detached.charge(strict(quota(5), 1), at_ms(0)), None);
    for now in (0..=3_600).map(|second| at_ms(second * 1_000)) {
        let outcome = detached.charge(Charge::new(Key([0, 0]), quota(5), 1), now);
        assert_eq!(outcome.is_some(), owner.engine.has_lease(now));
    }
}

#[test]
fn a_refund_gives_no_request_the_time_of_one_that_waits() {
    let now = at_ms(0);
    let mut owner = Owner::start(None, now);
    let charge = Charge {
        overdraft: 10,
        sharing: Sharing::Wait { max_overdraft: 10 },
        ..strict(bucket(10, 1), 1)
    };
    let [_, cancelled, waiting] = [(); 3].map(|()| owner.decide(charge, now));
    owner.engine.refund(charge, cancelled.receipt, now);
    let next = owner.decide(charge, now);
    assert_eq!(next.reset, waiting.reset + Duration::from_millis(100));
}

#[test]
fn among_many_keys_the_least_recent_get_exact_marks_and_need_new_ones() {
    let mut owner = Owner::start(None, at_ms(0));
    let charge = |number| Charge {
        key: Key([number, 0]),
        ..strict(quota(1_000), 1)
    };
    for number in 0..512 {
        owner.decide(charge(number), at_ms(number));
    }
    let now = at_ms(512);
    owner.engine.charge(charge(512), now);
    let mut marks = Vec::new();
    for output in owner.engine.outputs() {
        if let Output::Store(records) = output {
            marks.extend(records.iter().map(|record| record.counter));
        }
    }
    // The mark of the new key runs ahead.
    assert!(matches!(marks[0], Counter::Window(window) if window.count == 10));
    assert_eq!(marks[1..].len(), 257);
    assert!(
        marks[1..]
            .iter()
            .all(|mark| matches!(mark, Counter::Window(window) if window.count == 1))
    );
    owner.engine.stored(now);
    assert!(matches!(
        owner.engine.charge(charge(257), now),
        Decision::Now(_)
    ));
    assert!(matches!(
        owner.engine.charge(charge(256), now),
        Decision::Later(_)
    ));
}

proptest! {
    #[test]
    fn a_refund_applies_to_its_own_epoch_only(
        (first, second) in (1..50_i64, 1..50_i64),
        is_bucket: bool,
        newer_epochs in 0..3_u64,
    ) {
        let (limit, now) = (if is_bucket { bucket(1, 100) } else { quota(100) }, at_ms(0));
        let mut owner = Owner::start(None, now);
        let receipt = owner.decide(strict(limit, first), now).receipt;
        (0..newer_epochs).for_each(|_| owner.appoint(now));
        owner.decide(strict(limit, second), now);
        owner.engine.refund(strict(limit, first), receipt, now);
        let kept = if newer_epochs == 0 { second } else { first + second };
        prop_assert_eq!(owner.decide(strict(limit, 0), now).before, kept.unsigned_abs());
    }

    /// The clock jumps within the skew of two owners, and the gate restarts from its file.
    #[test]
    fn windows_that_go_back_admit_nothing_twice(
        steps in vec((0..1_500_u64, 0..=MAX_CLOCK_SKEW.as_millis() as u64, 0..4_i64, 0..8_u8), 1..200),
    ) {
        let (mut owner, mut ms, mut admitted) = (Owner::start(None, at_ms(0)), 0, BTreeMap::new());
        for (pause_ms, lead_ms, hits, event) in steps {
            ms += pause_ms;
            let now = Time { unix: at_ms(ms + lead_ms).unix, ..at_ms(ms) };
            match event {
                0 => owner = Owner::start(owner.file, now),
                1 => owner.engine.tick(now),
                _ => {}
            }
            let outcome = owner.decide(strict(quota(5), hits), now);
            if outcome.verdict == Verdict::Within && hits > 0 {
                let end_s = outcome.receipt.position;
                prop_assert!(admitted.keys().all(|&earlier| earlier <= end_s), "{end_s} after {admitted:?}");
                *admitted.entry(end_s).or_insert(0) += hits;
                prop_assert!(admitted[&end_s] <= 5, "{admitted:?}");
            }
        }
    }
}

#[test]
fn a_month_that_ends_earlier_gets_new_marks() {
    let month = |hours| super::calendars::quota(Limit::CALENDAR_MONTH, hours);
    let own = month(Some([-400, 300, 1_000]));
    let now = at_ms(0);
    let mut owner = Owner::start(None, now);
    owner.decide(strict(month(None), 1), now);
    owner.decide(strict(own, 500), now);
    assert!(
        Owner::start(owner.file, now)
            .decide(strict(own, 0), now)
            .before
            >= 501
    );
}
