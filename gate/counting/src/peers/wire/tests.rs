//! Tests of the conversions.

use std::num::NonZeroU32;

use weir_gate_core::{
    Bucket, Call, Counter, Demand, Grant, LoanRole, MAX_COUNTERS_PER_MESSAGE, Purpose, Record,
    RecordKind, RegionId, Reply, Window,
};
use weir_model::{
    NodeId, Term,
    partition::{self, Version},
};

use super::{regions::*, *};

const KEY: Key = Key([1, 2]);
const ROW: Row = Row {
    epoch: 1,
    moves: 2,
    owner: GateId(3),
};
const REGION: RegionId = RegionId(NonZeroU32::MAX);
const DEMAND: Demand = Demand {
    tokens: -1,
    wanted: 2,
    kept_thousandths: 3,
    window_end_s: 4,
    unix_s: 5,
    notice: Some(weir_gate_core::Notice::Collection),
};
const BLOCK: Block = Block {
    tokens: 3,
    receipt: Receipt {
        epoch: 4,
        position: 5,
        generation: 6,
        region: Some(REGION),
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
                family: Family(200),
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
        loan_role: LoanRole::Foreign(REGION, DEMAND),
    };
    let outcome = Outcome {
        verdict: Verdict::TooManyKeys,
        before: 1,
        after: 2,
        reset: Duration::from_nanos(3),
        receipt: BLOCK.receipt,
        elsewhere: 4,
        remote: Remote::Unreachable,
        missed_region: Some(REGION),
    };
    let window = Counter::Window(Window {
        count: 6,
        end_s: 7,
        kind: weir_gate_core::WindowKind::Day,
    });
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
    let with_loan_role = |loan_role| Message::Ask {
        id: 1,
        ask: Ask { loan_role, ..ask },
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
        Message::Ask {
            id: 1,
            ask: Ask {
                charge: Charge {
                    sharing: Sharing::Block,
                    ..ask.charge
                },
                ..ask
            },
        },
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
        Message::Table(Shared::new(table())),
        Message::Ask { id: 1, ask },
        with_loan_role(LoanRole::Local),
        with_loan_role(LoanRole::MayWait),
        with_loan_role(LoanRole::HasWaited(7)),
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

fn table() -> partition::Table {
    let owner = partition::Gate {
        id: GateId(4),
        node: NodeId::from_u128(5),
        store: StoreId(6),
        address: ([192, 0, 2, 1], 7947).into(),
    };
    let row = partition::Row {
        version: Version::default(),
        epoch: 3,
        owner,
        backup: None,
        next_backup: None,
        is_moving: false,
        gaps: Vec::new(),
    };
    partition::Table {
        seed: [1, 2],
        rows: vec![(Partition(0), row)],
        ..partition::Table::default()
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

fn calls() -> [Call; 3] {
    let limit = Limit::Bucket {
        seconds: NonZeroU64::MIN,
        tokens: NonZeroU64::MAX,
        burst: 9,
    };
    let charge = Charge::new(KEY, limit, 1);
    let purposes = [
        Purpose::Ping,
        Purpose::Ask(charge, DEMAND),
        Purpose::Refund(charge, BLOCK),
    ];
    purposes.map(|purpose| Call { id: 5, purpose })
}

#[test]
fn calls_between_regions_survive_the_wire_or_are_refused_by_field() {
    for call in calls() {
        assert_eq!(decode_call(encode_call(call)), Ok(Some(call)));
    }
    for grant in [
        None,
        Some(Grant {
            block: BLOCK,
            left: -2,
            is_short: true,
        }),
    ] {
        let reply = Reply { id: 5, grant };
        assert_eq!(decode_reply(encode_reply(reply)), reply);
    }
    let mut call = encode_call(calls()[1]);
    let kind = call.kind.take();
    assert_eq!(decode_call(call.clone()), Ok(None));
    let greedy = v1::Demand {
        kept_thousandths: 1_001,
        ..v1::Demand::default()
    };
    call.kind = Some(weir_proto::regions::v1::token_call::Kind::Demand(greedy));
    assert_eq!(
        decode_call(call.clone()).unwrap_err().to_string(),
        "Demand.kept_thousandths is 1001, expected at most 1000"
    );
    (call.kind, call.charge) = (kind, None);
    assert_eq!(
        decode_call(call).unwrap_err().to_string(),
        "charge is missing"
    );
}

/// Each call that can be decoded after a change of one byte is one that a gate could have sent.
#[test]
fn damaged_calls_are_refused_or_well_formed() {
    let mut decoded = 0;
    for bytes in calls().map(|call| encode_call(call).encode_to_vec()) {
        for (index, byte) in
            (0..bytes.len()).flat_map(|index| (0..=u8::MAX).map(move |byte| (index, byte)))
        {
            let mut damaged = bytes.clone();
            damaged[index] = byte;
            if let Ok(Ok(Some(call))) = prost::Message::decode(&damaged[..]).map(decode_call) {
                assert_eq!(
                    decode_call(encode_call(call)),
                    Ok(Some(call)),
                    "{damaged:?}"
                );
                decoded += 1;
            }
        }
    }
    assert!(decoded > 1_000, "{decoded}");
}
