//! Conversions between the engine's messages and frames.

pub(super) mod regions;

use std::{num::NonZeroU64, time::Duration};

use prost::Message as _;
use weir_gate_core::{
    Answer, Ask, Backup, Block, Boundaries, Charge, Clearing, Family, GateId, Key, Limit, Message,
    Outcome, Partition, Phase, Receipt, Recovered, Remote, Replication, Row, Sharing, Slot,
    Verdict,
};
use weir_model::{message::Shared, partition::StoreId};
use weir_proto::{
    WireError,
    gate::v1::{self, Frame, backup, frame::Kind, replication::Content},
    partitions::{decode_partition, decode_version, encode_version, whole_table},
};

use self::regions::{decode_loan_role, decode_region, encode_loan_role, encode_region};
use crate::records::{decode_counter, decode_records, encode_counter, encode_records, required};

pub(super) fn encode(message: Message) -> Frame {
    let kind = match message {
        Message::Status {
            phase,
            rows,
            has_lease,
        } => Kind::Status(v1::Status {
            has_lease,
            phase: match phase {
                Phase::Joining => v1::Phase::Joining,
                Phase::Active => v1::Phase::Active,
                Phase::Leaving => v1::Phase::Leaving,
            }
            .into(),
            rows: rows.into_iter().map(encode_row).collect(),
            ..v1::Status::default()
        }),
        Message::Ask { id, ask } => Kind::Ask(v1::Ask {
            id,
            charge: Some(encode_charge(ask.charge)),
            is_admitted: ask.is_admitted,
            reads_copy: ask.reads_copy,
            wanted: ask.wanted,
            slot: ask.slot,
            hops: ask.hops.into(),
            loan_role: encode_loan_role(ask.loan_role),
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
        Message::Slots { slots, hops } => Kind::Slots(v1::Slots {
            slots: slots.into_iter().map(encode_slot).collect(),
            hops: hops.into(),
        }),
        Message::Replication {
            partition,
            since,
            content,
        } => Kind::Replication(v1::Replication {
            partition: partition.0.into(),
            since: encode_version(since),
            content: Some(encode_replication(content)),
        }),
        Message::Backup(content) => Kind::Backup(v1::Backup {
            content: Some(encode_backup(content)),
        }),
        Message::Table(table) => Kind::Table((&*table).into()),
        Message::Recovered(part) => Kind::Recovered(v1::Recovered {
            partition: part.partition.0.into(),
            store: part.store.0,
            number: part.number,
            is_last: part.is_last,
            records: encode_records(&part.records),
        }),
    };
    Frame { kind: Some(kind) }
}

/// Returns the message in a frame; `None` for a kind of a later release.
pub(super) fn decode(frame: Frame) -> Result<Option<Message>, WireError> {
    Ok(Some(match frame.kind {
        None
        | Some(
            Kind::Hello(_) | Kind::Levels(_) | Kind::Members(_) | Kind::Files(_) | Kind::Bundle(_),
        ) => {
            return Ok(None);
        }
        Some(Kind::Status(status)) => Message::Status {
            has_lease: status.has_lease,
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
                reads_copy: ask.reads_copy,
                wanted: ask.wanted,
                slot: ask.slot,
                hops: byte(ask.hops, "Ask.hops")?,
                loan_role: decode_loan_role(ask.loan_role)?,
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
        Some(Kind::Slots(list)) => Message::Slots {
            slots: list.slots.into_iter().map(decode_slot).collect(),
            hops: byte(list.hops, "Slots.hops")?,
        },
        Some(Kind::Replication(message)) => {
            let Some(content) = message.content else {
                return Ok(None);
            };
            Message::Replication {
                partition: decode_partition(message.partition)?,
                since: decode_version(message.since),
                content: decode_replication(content)?,
            }
        }
        Some(Kind::Backup(message)) => return message.content.map(decode_backup).transpose(),
        Some(Kind::Table(table)) => Message::Table(Shared::new(whole_table(table)?)),
        Some(Kind::Recovered(part)) => Message::Recovered(Recovered {
            partition: decode_partition(part.partition)?,
            store: StoreId(part.store),
            number: part.number,
            is_last: part.is_last,
            records: decode_records(part.records)?,
        }),
    }))
}

/// Appends the messages in a bundle, without those of a later release.
pub(super) fn decode_bundle(
    mut bundle: &[u8],
    messages: &mut Vec<Message>,
) -> Result<(), WireError> {
    while !bundle.is_empty() {
        let frame = Frame::decode_length_delimited(&mut bundle).ok();
        messages.extend(decode(required(frame, "Frame.bundle")?)?);
    }
    Ok(())
}

fn encode_backup(content: Backup) -> backup::Content {
    let copy = |records: &[_]| v1::Copy {
        sequence: 0,
        records: encode_records(records),
    };
    match content {
        Backup::Copy(records) => backup::Content::Copy(copy(&records)),
        Backup::Raise(records) => backup::Content::Raise(copy(&records)),
        Backup::Assign(partitions) => {
            backup::Content::Assign(partitions.iter().map(|one| one.0).collect())
        }
        Backup::Flush(number) => backup::Content::Flush(number),
        Backup::Flushed(number) => backup::Content::Flushed(number),
        Backup::Fetch(partition) => backup::Content::Fetch(partition.0.into()),
        Backup::Fetched => backup::Content::Fetched(true),
    }
}

fn decode_backup(content: backup::Content) -> Result<Message, WireError> {
    Ok(Message::Backup(match content {
        backup::Content::Copy(copy) => Backup::Copy(decode_records(copy.records)?),
        backup::Content::Raise(copy) => Backup::Raise(decode_records(copy.records)?),
        backup::Content::Assign(bytes) => {
            Backup::Assign(bytes.into_iter().map(Partition).collect())
        }
        backup::Content::Flush(number) => Backup::Flush(number),
        backup::Content::Flushed(number) => Backup::Flushed(number),
        backup::Content::Fetch(partition) => Backup::Fetch(decode_partition(partition)?),
        backup::Content::Fetched(_) => Backup::Fetched,
    }))
}

fn encode_replication(content: Replication) -> Content {
    let version = |version| encode_version(version).unwrap_or_default();
    match content {
        Replication::Subscribe => Content::Subscribe(true),
        Replication::Copy { sequence, records } => {
            let records = encode_records(&records);
            Content::Copy(v1::Copy { sequence, records })
        }
        Replication::Confirm { received, stored } => {
            Content::Confirm(v1::Confirm { received, stored })
        }
        Replication::Claim(row) => Content::Claim(version(row)),
        Replication::HandOver(row) => Content::HandOver(version(row)),
    }
}

fn decode_replication(content: Content) -> Result<Replication, WireError> {
    Ok(match content {
        Content::Subscribe(_) => Replication::Subscribe,
        Content::Copy(v1::Copy { sequence, records }) => {
            let records = decode_records(records)?;
            Replication::Copy { sequence, records }
        }
        Content::Confirm(v1::Confirm { received, stored }) => {
            Replication::Confirm { received, stored }
        }
        Content::Claim(row) => Replication::Claim(decode_version(Some(row))),
        Content::HandOver(row) => Replication::HandOver(decode_version(Some(row))),
    })
}

const fn encode_slot(slot: Slot) -> v1::Slot {
    let (Key([key_high, key_low]), number) = (slot.key, slot.number);
    v1::Slot {
        key_high,
        key_low,
        number,
    }
}

const fn decode_slot(slot: v1::Slot) -> Slot {
    let (key, number) = (Key([slot.key_high, slot.key_low]), slot.number);
    Slot { key, number }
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
    let (epoch, moves, owner) = (row.epoch, row.moves, GateId(row.owner));
    Ok((
        Partition(byte(row.partition, "Row.partition")?),
        Row {
            epoch,
            moves,
            owner,
        },
    ))
}

pub(crate) fn encode_charge(charge: Charge) -> v1::Charge {
    let (kind, seconds, capacity, tokens) = match charge.limit {
        Limit::Window { seconds, quota } => (v1::Kind::ByTokens, seconds.get(), quota, 0),
        Limit::Quota { seconds, quota, .. } => (v1::Kind::Quota, seconds.get(), quota, 0),
        Limit::Bucket {
            seconds,
            tokens,
            burst,
        } => (v1::Kind::ByTokens, seconds.get(), burst, tokens.get()),
        Limit::Slots { slots } => (v1::Kind::Slots, 0, slots, 0),
    };
    let (whole, seed_check) = match charge.sharing {
        Sharing::World {
            whole, seed_check, ..
        } => (Some(whole), seed_check.into()),
        _ => (None, 0),
    };
    let Key([key_high, key_low]) = charge.key;
    v1::Charge {
        key_high,
        key_low,
        seconds,
        capacity,
        tokens,
        hits: charge.hits,
        kind: kind.into(),
        is_strict: charge.is_strict,
        is_shadow: charge.is_shadow,
        overdraft: charge.overdraft,
        max_overdraft: charge.max_overdraft(),
        headroom: charge.headroom(),
        whole,
        seed_check,
        family: charge.family().0.into(),
        is_block: charge.sharing == Sharing::Block,
        is_within_minimum: charge.is_within_minimum,
        boundaries_s: match charge.limit {
            Limit::Quota {
                boundaries: Some(boundaries),
                ..
            } => boundaries.seconds().into(),
            _ => Vec::new(),
        },
        clearing: match charge.clearing {
            None => v1::Clearing::None,
            Some(Clearing::Reset) => v1::Clearing::Reset,
            Some(Clearing::AllPeriods) => v1::Clearing::AllPeriods,
        }
        .into(),
    }
}

pub(crate) fn decode_charge(charge: Option<v1::Charge>) -> Result<Charge, WireError> {
    let charge = required(charge, "charge")?;
    let seconds = required(NonZeroU64::new(charge.seconds), "Charge.seconds");
    let (quota, kind) = (charge.capacity, v1::Kind::try_from(charge.kind).ok());
    Ok(Charge {
        key: Key([charge.key_high, charge.key_low]),
        limit: match (
            required(kind, "Charge.kind")?,
            NonZeroU64::new(charge.tokens),
        ) {
            (v1::Kind::Slots, _) => Limit::Slots { slots: quota },
            (v1::Kind::Quota, _) => Limit::Quota {
                seconds: seconds?,
                quota,
                boundaries: match &charge.boundaries_s[..] {
                    [] => None,
                    times => Some(required(
                        times.try_into().ok().and_then(Boundaries::new),
                        "Charge.boundaries_s",
                    )?),
                },
            },
            (v1::Kind::ByTokens, None) => Limit::Window {
                seconds: seconds?,
                quota,
            },
            (v1::Kind::ByTokens, Some(tokens)) => Limit::Bucket {
                seconds: seconds?,
                tokens,
                burst: quota,
            },
        },
        hits: charge.hits,
        is_strict: charge.is_strict,
        is_shadow: charge.is_shadow,
        overdraft: charge.overdraft,
        sharing: match charge.whole {
            None if charge.is_block => Sharing::Block,
            None => Sharing::in_fleet(charge.max_overdraft, charge.headroom),
            Some(whole) => Sharing::World {
                whole,
                seed_check: required(charge.seed_check.try_into().ok(), "Charge.seed_check")?,
                family: Family(required(charge.family.try_into().ok(), "Charge.family")?),
            },
        },
        is_within_minimum: charge.is_within_minimum,
        clearing: match charge.clearing() {
            v1::Clearing::None => None,
            v1::Clearing::Reset => Some(Clearing::Reset),
            v1::Clearing::AllPeriods => Some(Clearing::AllPeriods),
        },
    })
}

pub(crate) fn encode_answer(Answer { outcome, block }: Answer) -> v1::Answer {
    let verdict = match outcome.verdict {
        Verdict::Within => v1::Verdict::Within,
        Verdict::Over | Verdict::OverCached => v1::Verdict::Over,
        Verdict::TooManyKeys => v1::Verdict::TooManyKeys,
        Verdict::Unavailable => v1::Verdict::Unavailable,
    };
    v1::Answer {
        id: 0,
        verdict: verdict.into(),
        before: outcome.before,
        after: outcome.after,
        reset_ns: u64::try_from(outcome.reset.as_nanos()).unwrap_or(u64::MAX),
        block: block.map(encode_block),
        epoch: outcome.receipt.epoch,
        position: outcome.receipt.position,
        generation: outcome.receipt.generation,
        region: encode_region(outcome.receipt.region),
        elsewhere: outcome.elsewhere,
        missed_region: encode_region(outcome.missed_region),
        remote: match outcome.remote {
            Remote::None => v1::Remote::None,
            Remote::Admitted => v1::Remote::Admitted,
            Remote::Refused => v1::Remote::Refused,
            Remote::Unreachable => v1::Remote::Unreachable,
        }
        .into(),
    }
}

pub(crate) fn decode_answer(answer: v1::Answer) -> Option<Answer> {
    let outcome = Outcome {
        verdict: match answer.verdict() {
            v1::Verdict::Unspecified => return None,
            v1::Verdict::Within => Verdict::Within,
            v1::Verdict::Over => Verdict::Over,
            v1::Verdict::TooManyKeys => Verdict::TooManyKeys,
            v1::Verdict::Unavailable => Verdict::Unavailable,
        },
        before: answer.before,
        after: answer.after,
        reset: Duration::from_nanos(answer.reset_ns),
        receipt: Receipt {
            epoch: answer.epoch,
            position: answer.position,
            generation: answer.generation,
            region: decode_region(answer.region),
        },
        elsewhere: answer.elsewhere,
        missed_region: decode_region(answer.missed_region),
        remote: match answer.remote() {
            v1::Remote::None => Remote::None,
            v1::Remote::Admitted => Remote::Admitted,
            v1::Remote::Refused => Remote::Refused,
            v1::Remote::Unreachable => Remote::Unreachable,
        },
    };
    let block = answer.block.map(decode_block);
    Some(Answer { outcome, block })
}

fn encode_block(block: Block) -> v1::Block {
    v1::Block {
        tokens: block.tokens,
        epoch: block.receipt.epoch,
        window_end_s: block.receipt.position,
        generation: block.receipt.generation,
        region: encode_region(block.receipt.region),
    }
}

fn decode_block(block: v1::Block) -> Block {
    Block {
        tokens: block.tokens,
        receipt: Receipt {
            epoch: block.epoch,
            position: block.window_end_s,
            generation: block.generation,
            region: decode_region(block.region),
        },
    }
}

fn byte(value: u32, field: &'static str) -> Result<u8, WireError> {
    u8::try_from(value).map_err(|_| WireError::TooLarge {
        field,
        found: value.into(),
        most: u8::MAX.into(),
    })
}

#[cfg(test)]
mod tests;
