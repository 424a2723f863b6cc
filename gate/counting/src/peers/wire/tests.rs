//! Tests of the conversions.

use prost::Message as _;
use weir_gate_core::{Bucket, Counter, MAX_COUNTERS_PER_MESSAGE, Record, RecordKind, Window};
use weir_model::{Term, partition::Version};

use super::*;

const KEY: Key = Key([1, 2]);
const ROW: Row = Row {
    epoch: 1,
    moves: 2,
    owner: GateId(3),
};
const BLOCK: Block = Block {
    tokens: 3,
    receipt: Receipt {
        epoch: 4,
        position: 5,
        generation: 6,
    },
};
const BUCKET: Counter = Counter::Bucket(Bucket {
    full_at_ns: u64::MAX,
    tokens: NonZeroU64::MAX,
    burst: u32::MAX - 1,
    has_only_use: true,
});

#[test]
fn messages_survive_the_wire() {
    let (seconds, tokens) = (NonZeroU64::MAX, NonZeroU64::MIN);
    let charge = |limit| Charge {
        key: KEY,
        limit,
        hits: -7,
        is_strict: true,
        is_shadow: true,
        overdraft: 3,
        sharing: match limit {
            Limit::Window { .. } => Sharing::Wait { max_overdraft: 5 },
            Limit::Bucket { .. } => Sharing::Minimum { headroom: 7 },
            Limit::Quota { .. } => Sharing::World {
                whole: 20,
                seed_check: 9,
            },
            Limit::Slots { .. } => Sharing::None,
        },
        is_within_minimum: true,
        clearing: Some(Clearing::Reset),
    };
    let ask = Ask {
        charge: charge(Limit::Window { seconds, quota: 8 }),
        is_admitted: true,
        reads_copy: true,
        wanted: 9,
        slot: 10,
        hops: 2,
    };
    let outcome = Outcome {
        verdict: Verdict::TooManyKeys,
        before: 1,
        after: 2,
        reset: Duration::from_nanos(3),
        receipt: BLOCK.receipt,
    };
    let window = Counter::Window(Window { count: 6, end_s: 7 });
    let kinds = [RecordKind::Elastic, RecordKind::Strict, RecordKind::Mark];
    let records = kinds
        .map(|kind| Record {
            key: KEY,
            counter: window,
            kind,
        })
        .to_vec();
    let version = |change| Version {
        term: Term(2),
        change,
    };
    let replication = |content| Message::Replication {
        partition: Partition(9),
        since: version(3),
        content,
    };
    let ask_for = |limit| Message::Ask {
        id: 1,
        ask: Ask {
            charge: charge(limit),
            ..ask
        },
    };
    for message in [
        ask_for(Limit::Quota {
            seconds,
            quota: 8,
            boundaries: None,
        }),
        ask_for(Limit::Quota {
            seconds,
            quota: 8,
            boundaries: Boundaries::new([60, 180, 360]),
        }),
        ask_for(Limit::Slots { slots: 8 }),
        Message::Slots {
            slots: vec![Slot {
                key: KEY,
                number: 4,
            }],
            hops: 1,
        },
        Message::Backup(Backup::Copy(records.clone())),
        Message::Backup(Backup::Assign(vec![Partition(0), Partition(255)])),
        Message::Backup(Backup::Raise(records.clone())),
        Message::Backup(Backup::Flush(1)),
        Message::Backup(Backup::Flushed(2)),
        Message::Backup(Backup::Fetch(Partition(3))),
        Message::Backup(Backup::Fetched),
        replication(Replication::Subscribe),
        replication(Replication::Copy {
            sequence: 5,
            records: records.clone(),
        }),
        replication(Replication::Confirm {
            received: 6,
            stored: 5,
        }),
        replication(Replication::Claim(version(4))),
        replication(Replication::HandOver(version(5))),
        Message::Recovered(Recovered {
            partition: Partition(8),
            store: StoreId(7),
            number: 1,
            is_last: true,
            records,
        }),
        Message::Status {
            phase: Phase::Leaving,
            rows: vec![(Partition(255), ROW)],
            has_lease: true,
        },
        Message::Ask { id: 1, ask },
        Message::Answer {
            id: 2,
            answer: None,
        },
        Message::Answer {
            id: 3,
            answer: Some(Answer {
                outcome,
                block: Some(BLOCK),
            }),
        },
        Message::Refund {
            charge: charge(Limit::Bucket {
                seconds,
                tokens,
                burst: 6,
            }),
            block: BLOCK,
            hops: 1,
        },
        Message::Counters {
            counters: vec![(KEY, window), (KEY, BUCKET)],
            hand_over: Some((Partition(3), ROW)),
        },
    ] {
        assert_eq!(decode(encode(message.clone())), Ok(Some(message)));
    }
}

#[test]
fn invalid_frames_are_refused_and_unknown_ones_ignored() {
    let error = |kind| decode(Frame { kind: Some(kind) }).unwrap_err().to_string();
    let ask = |charge| {
        Kind::Ask(v1::Ask {
            charge,
            ..v1::Ask::default()
        })
    };
    assert_eq!(error(ask(None)), "charge is missing");
    assert_eq!(
        error(ask(Some(v1::Charge::default()))),
        "Charge.seconds is missing"
    );
    let rows = vec![v1::Row {
        partition: 256,
        ..v1::Row::default()
    }];
    assert_eq!(
        error(Kind::Status(v1::Status {
            rows,
            ..v1::Status::default()
        })),
        "Row.partition is 256, expected at most 255"
    );
    assert_eq!(decode(Frame { kind: None }), Ok(None));
}

#[test]
fn the_largest_message_is_accepted() {
    let counters = vec![(KEY, BUCKET); MAX_COUNTERS_PER_MESSAGE];
    let frame = encode(Message::Counters {
        counters,
        hand_over: Some((Partition(255), ROW)),
    });
    assert!(frame.encoded_len() <= weir_proto::MAX_MESSAGE_BYTES);
}
