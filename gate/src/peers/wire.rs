//! Conversions between the engine's messages and frames.

use std::{
    num::{NonZeroU32, NonZeroU64},
    time::Duration,
};

use weir_gate_core::{
    Answer, Ask, Block, Bucket, Charge, Counter, Key, Limit, Member, Message, Outcome, Partition,
    Phase, Row, Verdict, Window,
};
use weir_proto::{
    WireError,
    gate::v1::{self, Frame, counter, frame::Kind},
};

pub(super) fn encode(message: Message) -> Frame {
    let kind = match message {
        Message::Status { phase, rows } => Kind::Status(v1::Status {
            phase: match phase {
                Phase::Joining => v1::Phase::Joining,
                Phase::Active => v1::Phase::Active,
                Phase::Leaving => v1::Phase::Leaving,
            }
            .into(),
            rows: rows.into_iter().map(encode_row).collect(),
        }),
        Message::Ask { id, ask } => Kind::Ask(v1::Ask {
            id,
            charge: Some(encode_charge(ask.charge)),
            is_admitted: ask.is_admitted,
            wanted: ask.wanted,
            hops: ask.hops.into(),
        }),
        Message::Answer { id, answer } => Kind::Answer(v1::Answer {
            id,
            ..answer.map(encode_answer).unwrap_or_default()
        }),
        Message::Refund {
            charge,
            block,
            hops,
        } => Kind::Refund(v1::Refund {
            hops: hops.into(),
            charge: Some(encode_charge(charge)),
            block: Some(encode_block(block)),
        }),
        Message::Counters {
            counters,
            hand_over,
        } => Kind::Counters(v1::Counters {
            counters: counters.into_iter().map(encode_counter).collect(),
            hand_over: hand_over.map(encode_row),
        }),
    };
    Frame { kind: Some(kind) }
}

/// Returns the message in a frame; `None` for a kind of a later release.
pub(super) fn decode(frame: Frame) -> Result<Option<Message>, WireError> {
    Ok(Some(match frame.kind {
        None | Some(Kind::Hello(_)) => return Ok(None),
        Some(Kind::Status(status)) => Message::Status {
            phase: match status.phase() {
                v1::Phase::Unspecified | v1::Phase::Joining => Phase::Joining,
                v1::Phase::Active => Phase::Active,
                v1::Phase::Leaving => Phase::Leaving,
            },
            rows: status
                .rows
                .into_iter()
                .map(decode_row)
                .collect::<Result<_, _>>()?,
        },
        Some(Kind::Ask(ask)) => Message::Ask {
            id: ask.id,
            ask: Ask {
                charge: decode_charge(ask.charge)?,
                is_admitted: ask.is_admitted,
                wanted: ask.wanted,
                hops: byte(ask.hops, "Ask.hops")?,
            },
        },
        Some(Kind::Answer(answer)) => Message::Answer {
            id: answer.id,
            answer: decode_answer(answer),
        },
        Some(Kind::Refund(refund)) => Message::Refund {
            charge: decode_charge(refund.charge)?,
            block: decode_block(required(refund.block, "Refund.block")?),
            hops: byte(refund.hops, "Refund.hops")?,
        },
        Some(Kind::Counters(list)) => Message::Counters {
            counters: list
                .counters
                .into_iter()
                .map(decode_counter)
                .collect::<Result<_, _>>()?,
            hand_over: list.hand_over.map(decode_row).transpose()?,
        },
    }))
}

fn encode_row((partition, row): (Partition, Row)) -> v1::Row {
    v1::Row {
        partition: partition.0.into(),
        epoch: row.epoch,
        moves: row.moves,
        owner: row.owner.0,
    }
}

fn decode_row(row: v1::Row) -> Result<(Partition, Row), WireError> {
    let (epoch, moves, owner) = (row.epoch, row.moves, Member(row.owner));
    Ok((
        Partition(byte(row.partition, "Row.partition")?),
        Row {
            epoch,
            moves,
            owner,
        },
    ))
}

fn encode_charge(charge: Charge) -> v1::Charge {
    let (seconds, capacity, tokens) = match charge.limit {
        Limit::Window { seconds, quota } => (seconds, quota, 0),
        Limit::Bucket {
            seconds,
            tokens,
            burst,
        } => (seconds, burst, tokens.get()),
    };
    let Key([key_high, key_low]) = charge.key;
    v1::Charge {
        key_high,
        key_low,
        seconds: seconds.get(),
        capacity,
        tokens,
        hits: charge.hits,
    }
}

fn decode_charge(charge: Option<v1::Charge>) -> Result<Charge, WireError> {
    let charge = required(charge, "charge")?;
    let seconds = required(NonZeroU64::new(charge.seconds), "Charge.seconds")?;
    Ok(Charge {
        key: Key([charge.key_high, charge.key_low]),
        limit: match NonZeroU32::new(charge.tokens) {
            None => Limit::Window {
                seconds,
                quota: charge.capacity,
            },
            Some(tokens) => Limit::Bucket {
                seconds,
                tokens,
                burst: charge.capacity,
            },
        },
        hits: charge.hits,
    })
}

fn encode_answer(Answer { outcome, block }: Answer) -> v1::Answer {
    let verdict = match outcome.verdict {
        Verdict::Within => v1::Verdict::Within,
        Verdict::Over | Verdict::OverCached => v1::Verdict::Over,
        Verdict::TooManyKeys => v1::Verdict::TooManyKeys,
    };
    v1::Answer {
        id: 0,
        verdict: verdict.into(),
        before: outcome.before,
        after: outcome.after,
        reset_ns: u64::try_from(outcome.reset.as_nanos()).unwrap_or(u64::MAX),
        block: block.map(encode_block),
    }
}

fn decode_answer(answer: v1::Answer) -> Option<Answer> {
    let outcome = Outcome {
        verdict: match answer.verdict() {
            v1::Verdict::Unspecified => return None,
            v1::Verdict::Within => Verdict::Within,
            v1::Verdict::Over => Verdict::Over,
            v1::Verdict::TooManyKeys => Verdict::TooManyKeys,
        },
        before: answer.before,
        after: answer.after,
        reset: Duration::from_nanos(answer.reset_ns),
    };
    let block = answer.block.map(decode_block);
    Some(Answer { outcome, block })
}

const fn encode_block(block: Block) -> v1::Block {
    v1::Block {
        tokens: block.tokens,
        epoch: block.epoch,
        window_end_s: block.window_end_s,
    }
}

const fn decode_block(block: v1::Block) -> Block {
    Block {
        tokens: block.tokens,
        epoch: block.epoch,
        window_end_s: block.window_end_s,
    }
}

fn encode_counter((Key([key_high, key_low]), counter): (Key, Counter)) -> v1::Counter {
    let kind = Some(match counter {
        Counter::Window(Window { count, end_s }) => {
            counter::Kind::Window(v1::Window { count, end_s })
        }
        Counter::Bucket(bucket) => counter::Kind::Bucket(v1::Bucket {
            full_in_ns: bucket.full_at_ns,
            tokens: bucket.tokens.get(),
            burst: bucket.burst,
        }),
    });
    v1::Counter {
        key_high,
        key_low,
        kind,
    }
}

fn decode_counter(counter: v1::Counter) -> Result<(Key, Counter), WireError> {
    let state = match required(counter.kind, "Counter.kind")? {
        counter::Kind::Window(v1::Window { count, end_s }) => {
            Counter::Window(Window { count, end_s })
        }
        counter::Kind::Bucket(bucket) => Counter::Bucket(Bucket {
            full_at_ns: bucket.full_in_ns,
            tokens: required(NonZeroU32::new(bucket.tokens), "Bucket.tokens")?,
            burst: bucket.burst,
        }),
    };
    Ok((Key([counter.key_high, counter.key_low]), state))
}

fn required<T>(value: Option<T>, field: &'static str) -> Result<T, WireError> {
    value.ok_or(WireError::Missing { field })
}

fn byte(value: u32, field: &'static str) -> Result<u8, WireError> {
    u8::try_from(value).map_err(|_| WireError::TooLarge {
        field,
        found: value.into(),
        most: u8::MAX.into(),
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use weir_gate_core::MAX_COUNTERS_PER_MESSAGE;

    use super::*;

    const KEY: Key = Key([1, 2]);
    const ROW: Row = Row {
        epoch: 1,
        moves: 2,
        owner: Member(3),
    };
    const BLOCK: Block = Block {
        tokens: 3,
        epoch: 4,
        window_end_s: 5,
    };
    const BUCKET: Counter = Counter::Bucket(Bucket {
        full_at_ns: u64::MAX,
        tokens: NonZeroU32::MAX,
        burst: u32::MAX - 1,
    });

    #[test]
    fn messages_survive_the_wire() {
        let (seconds, tokens) = (NonZeroU64::MAX, NonZeroU32::MIN);
        let charge = |limit| Charge {
            key: KEY,
            limit,
            hits: -7,
        };
        let ask = Ask {
            charge: charge(Limit::Window { seconds, quota: 8 }),
            is_admitted: true,
            wanted: 9,
            hops: 2,
        };
        let outcome = Outcome {
            verdict: Verdict::TooManyKeys,
            before: 1,
            after: 2,
            reset: Duration::from_nanos(3),
        };
        let window = Counter::Window(Window { count: 6, end_s: 7 });
        for message in [
            Message::Status {
                phase: Phase::Leaving,
                rows: vec![(Partition(255), ROW)],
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
            error(Kind::Status(v1::Status { phase: 0, rows })),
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
}
