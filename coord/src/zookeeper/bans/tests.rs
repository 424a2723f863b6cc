//! The format, the hash and the changes of the table of bans.

use std::{collections::BTreeMap, net::Ipv6Addr};

use fastrand::Rng;

use super::*;
use crate::zookeeper::table::{Change, Outcome, Shard, Snapshot, Unreadable};

fn ban(prefix: &str, origin: &str, ends_at_ms: u64) -> Ban {
    Ban {
        prefix: prefix.parse().unwrap(),
        origin: origin.to_owned(),
        ends_at_ms,
        reason: "a \"scanner\"".to_owned(),
        copied_from: None,
    }
}

#[test]
fn the_format_and_the_hash_never_change() {
    let stored =
        br#"{"format":1,"rows":[["198.51.100.7/32","edge-1",1798761600000,"a \"scanner\""]]}"#;
    let expected = ban("198.51.100.7", "edge-1", 1_798_761_600_000);
    let shard = Shard::<Ban>::decode(0x8d, stored).unwrap();
    assert_eq!(shard.rows(), [expected]);
    assert_eq!(shard.encode(), stored);
    assert_eq!(Ban::shard_of(&"2001:db8:7::/48".parse().unwrap()), 0x72);
}

#[test]
fn copies_have_a_format_and_origins_of_their_own() {
    let stored = concat!(
        r#"{"format":2,"rows":[["198.51.100.7/32","a",1,"",["eu","00000000-0000-0000-0000-000000000007"]],"#,
        r#"["198.51.100.7/32","eu/a",1,""]]}"#
    );
    let shard = Shard::<Ban>::decode(0x8d, stored.as_bytes()).unwrap();
    let origins = shard
        .rows()
        .iter()
        .map(|ban| (ban.region(), ban.written_origin()));
    assert!(origins.eq([(Some("eu"), "a"), (None, "eu/a")]));
    assert_eq!(shard.encode(), stored.as_bytes());
    for invalid in [
        stored.replace("eu/a", "eu\\tb"),
        stored.replace("\"eu\"", "\"EU\""),
    ] {
        assert!(Shard::<Ban>::decode(0x8d, invalid.as_bytes()).is_err());
    }
}

#[test]
fn invalid_znodes_are_unreadable() {
    let row = r#"["198.51.100.7/32","a",1,""]"#;
    let decode = |text: &str| Shard::<Ban>::decode(0x8d, text.as_bytes());
    let with_rows = |rows: &str| format!(r#"{{"format":1,"rows":[{rows}]}}"#);
    assert!(decode(&with_rows(row)).is_ok());
    let origins = (0..=MAX_ROWS_PER_SHARD).map(|at| row.replace("\"a\"", &format!("\"{at:03}\"")));
    for text in [
        String::new(),
        r#"{"format":0,"rows":[]}"#.to_owned(),
        with_rows(&format!("{row},{row}")),
        with_rows(&Vec::from_iter(origins).join(",")),
        with_rows(&row.replace(".7/", ".8/")),
        with_rows(&row.replace("198.51.100.7/32", "0.0.0.0/0")),
        with_rows(&row.replace("\"a\"", "\"\\u001b\"")),
    ] {
        assert!(
            matches!(decode(&text), Err(Unreadable::Malformed(_))),
            "{text}"
        );
    }
    assert_eq!(
        decode(r#"{"format":3,"rows":7}"#),
        Err(Unreadable::Newer(3))
    );
}

#[test]
fn regular_patterns_of_100_000_prefixes_fit() {
    let v4 = |bits: u32, length| Prefix::containing(IpAddr::V4(bits.into()), length);
    let v6 = |bits: u128, length| {
        let address = Ipv6Addr::from_bits(0x2001 << 112 | bits);
        Prefix::containing(address.into(), length)
    };
    let patterns: [&dyn Fn(u32) -> Option<Prefix>; 5] = [
        &|number| v4(0x0a00_0000 + number, 32),
        &|number| v4(number << 8, 24),
        &|number| v4(number << 15 | 1, 32),
        &|number| v6(u128::from(number) << 64, 64),
        &|number| v6(u128::from(number) << 80, 48),
    ];
    for (case, pattern) in patterns.iter().enumerate() {
        let mut sizes = [0; SHARDS];
        for number in 0..100_000 {
            sizes[usize::from(Ban::shard_of(&pattern(number).unwrap()))] += 1;
        }
        assert!(sizes.iter().all(|size| *size < 480), "{case}: {sizes:?}");
    }
}

#[test]
fn a_full_shard_refuses_new_rows_until_one_ends() {
    let put = |origin: usize, end| Change::Put(ban("198.51.100.7", &origin.to_string(), end));
    let mut table = Snapshot::default();
    table.apply(
        Vec::from_iter((0..MAX_ROWS_PER_SHARD).map(|at| put(at, 50))),
        0,
    );
    let outcomes = table.apply(vec![put(999, 50), put(0, 10)], 9);
    assert_eq!(outcomes, [Outcome::Full, Outcome::Stored]);
    assert_eq!(table.apply(vec![put(999, 50)], 10), [Outcome::Stored]);
    assert_eq!(table.rows(10).count(), MAX_ROWS_PER_SHARD);
}

#[test]
fn random_changes_match_a_map_and_survive_the_format() {
    for seed in 0..20 {
        let mut random = Rng::with_seed(seed);
        let mut table = Snapshot::default();
        let mut model = BTreeMap::new();
        for now_ms in 0..200 {
            model.retain(|_, known: &mut Ban| known.ends_at_ms > now_ms);
            let prefix = ["198.51.100.7", "198.51.0.0/16", "2001:db8::/64"][random.usize(..3)];
            let origin = ["", "a", "é/\\"][random.usize(..3)];
            let row = ban(prefix, origin, now_ms + random.u64(1..30));
            let key = row.prefix;
            let (change, expected) = if random.bool() {
                model.insert((key, origin), row.clone());
                (Change::Put(row), Outcome::Stored)
            } else {
                let origin = random.bool().then_some(row.origin);
                let selected = model.extract_if(.., |(prefix, name), _| {
                    *prefix == key && origin.as_ref().is_none_or(|origin| origin == name)
                });
                let removed = Outcome::Removed(selected.map(|(_, ban)| ban).collect());
                (Change::Remove { key, origin }, removed)
            };
            assert_eq!(table.apply(vec![change], now_ms), [expected], "seed {seed}");
            let of_key = model.values().filter(|ban| ban.prefix == key);
            assert!(table.rows_of(&key, now_ms).eq(of_key), "seed {seed}");

            let index = Ban::shard_of(&key);
            let shard = &*table.shards()[usize::from(index)];
            let mut data = shard.encode();
            assert_eq!(
                Shard::decode(index, &data).as_ref(),
                Ok(shard),
                "seed {seed}"
            );
            data.truncate(random.usize(..data.len()));
            assert!(Shard::<Ban>::decode(index, &data).is_err(), "seed {seed}");
        }
    }
}
