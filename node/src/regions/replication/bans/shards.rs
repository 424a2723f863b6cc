//! One fleet's bans in a shard: their digest, and their messages.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::Duration,
};

use weir_coord::zookeeper::{
    Ban,
    table::{MAX_ROWS_PER_SHARD, Row as _, Shard},
};
use weir_model::{FleetId, ban::MAX_DURATION, time::millis};
use weir_proto::regions::v1;

/// The time by which a ban of another region may outlast the longest one, since clocks differ. A later end is cut.
const CLOCK_ALLOWANCE: Duration = Duration::from_secs(3_600);

/// Another region, as the writer of its bans.
#[derive(Clone, Debug)]
pub(super) struct Writer {
    pub(super) name: String,
    pub(super) fleet: FleetId,
}

/// Returns the bans of a fleet that have not ended. `None` stands for this fleet.
pub(super) fn bans_of(
    shard: &Shard<Ban>,
    fleet: Option<FleetId>,
    now_ms: u64,
) -> impl Iterator<Item = &Ban> {
    let rows = shard.rows().iter();
    rows.filter(move |ban| ban.copied_from == fleet && ban.ends_at_ms > now_ms)
}

/// Returns a hash that bans share with their copies. If two releases hash differently, a new stream only sends more.
pub(super) fn digest<'b>(bans: impl IntoIterator<Item = &'b Ban>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for ban in bans {
        (
            ban.prefix,
            ban.written_origin(),
            ban.ends_at_ms,
            &ban.reason,
        )
            .hash(&mut hasher);
    }
    hasher.finish()
}

pub(super) fn to_wire<'b>(index: usize, bans: impl Iterator<Item = &'b Ban>) -> v1::BanShard {
    let bans = bans.map(|ban| v1::RegionBan {
        prefix: ban.prefix.to_string(),
        origin: ban.origin.clone(),
        ends_at_ms: ban.ends_at_ms,
        reason: ban.reason.clone(),
    });
    v1::BanShard {
        index: index as u32,
        bans: bans.collect(),
    }
}

/// Checks a shard of another region, and returns its index and the copies of its bans. Without the fleet's time it
/// cuts no end.
pub(super) fn from_wire(
    shard: v1::BanShard,
    writer: &Writer,
    now_ms: Option<u64>,
) -> Result<(u8, Shard<Ban>), &'static str> {
    let index = u8::try_from(shard.index).map_err(|_| "a shard has an invalid index")?;
    if shard.bans.len() > MAX_ROWS_PER_SHARD {
        return Err("a shard has too many bans");
    }
    let latest_ms = now_ms.map_or(u64::MAX, |now_ms| {
        now_ms + millis(MAX_DURATION + CLOCK_ALLOWANCE)
    });
    let copies = shard.bans.into_iter().map(|ban| {
        let ban = Ban::try_from((
            ban.prefix,
            ban.origin,
            ban.ends_at_ms.min(latest_ms),
            ban.reason,
        ))?;
        match Ban::shard_of(&ban.prefix) == index {
            true => Ok(ban.into_copy(&writer.name, writer.fleet)),
            false => Err("a ban has the prefix of another shard"),
        }
    });
    Ok((index, copies.collect::<Result<_, _>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_keep_their_digest_or_are_refused_by_field() {
        let writer = Writer {
            name: "r".repeat(63),
            fleet: FleetId(uuid::Uuid::from_u128(1)),
        };
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let prefix = format!("192.0.2.{}", random.u8(..));
            let own = Shard::from_iter((0..4).map(|_| {
                let origin = ["a/", "é", "eu"][random.usize(..3)].repeat(random.usize(..=32));
                Ban::try_from((prefix.clone(), origin, random.u64(1..99), String::new())).unwrap()
            }));
            let mut sent = to_wire(
                Ban::shard_of(&own.rows()[0].prefix).into(),
                own.rows().iter(),
            );
            let (_, copies) = from_wire(sent.clone(), &writer, Some(0)).unwrap();
            assert_eq!(digest(copies.rows()), digest(own.rows()), "seed {seed}");

            sent.bans[0].ends_at_ms = u64::MAX;
            let (_, cut) = from_wire(sent.clone(), &writer, Some(0)).unwrap();
            assert_eq!(
                cut.rows()[0].ends_at_ms,
                millis(MAX_DURATION + CLOCK_ALLOWANCE)
            );
            match random.u8(..6) {
                0 => sent.index += 256,
                1 => sent.index ^= 1,
                2 => sent.bans[0].prefix = "0.0.0.0/0".to_owned(),
                3 => sent.bans[0].origin = Ban::origin_of_copy("ap", "a"),
                4 => sent.bans[0].reason = "a".repeat(65),
                _ => sent.bans = vec![sent.bans[0].clone(); MAX_ROWS_PER_SHARD + 1],
            }
            assert!(from_wire(sent, &writer, Some(0)).is_err(), "seed {seed}");
        }
    }
}
