//! Saving and restoring.

use super::*;
use crate::saved::checksum;

/// The bytes of [`sample_host`] in version 1. Later versions have to keep reading them.
const VERSION_1: &str = "\
    776569726b6e776e01000000720000000100070000000000000000f2052a0100000000e40b54020000000100800944\
    0100000032000000880a010200c00c000000000048420100000032000000890d01000000b80d01200c0000000000fa\
    430100000032000000820b010200c08a09016433c6040000008e09017100cb04000000002ff7f3104e743ad7";
/// Bytes before the first part: the magic number and the version.
const HEAD: usize = 12;
const SAMPLE_SOURCES: [&str; 4] = [
    "192.0.2.1",
    "2001:db8:0:1::1",
    "198.51.100.1",
    "203.0.113.1",
];

/// Returns a host with an IPv4 source that has a raise, an IPv6 source, a newcomer, and a suspended newcomer.
fn sample_host() -> Host {
    let [v4, v6, newcomer, suspended] = SAMPLE_SOURCES.map(address);
    let mut host = Host::new();
    for _ in 0..50 {
        host.admit(v4, 1);
        host.admit(v6, 10);
        host.tick(TICK);
    }
    host.flood(30, 0);
    host.report([v4, newcomer, suspended]);
    host.flood(30, SHARE * 9 / 10);
    assert_eq!(host.protected(suspended, 1), 1);
    host.flood(1, SHARE * 91 / 100);
    host
}

fn version_1() -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&VERSION_1[at..at + 2], 16).unwrap();
    (0..VERSION_1.len()).step_by(2).map(byte).collect()
}

/// Returns a host after a reboot, with another seed and another size of table.
fn rebooted(capacity: u32) -> Host {
    let mut host = Host::booted(capacity, PreferringLimit { seed: 99, ..LIMIT });
    host.now = Nanos(1_000_000_000);
    host
}

fn assert_is_sample(host: &Host) {
    let states = SAMPLE_SOURCES.map(|text| {
        let state = host.state(address(text)).unwrap();
        (
            state.allowance,
            state.age.as_secs(),
            state.is_newcomer,
            state.is_suspended,
        )
    });
    let expected = [
        (64.0, 12, false, false),
        (256.0, 12, false, false),
        (16.0, 4, true, false),
        (16.0, 4, true, true),
    ];
    assert_eq!(states, expected);
    assert_eq!(host.known.usual(LIMIT.id), 110);
    assert!(host.is_under_pressure());
    host.check();
}

#[test]
fn a_saved_history_survives_a_reboot() {
    let mut before = sample_host();
    assert_is_sample(&before);
    let bytes = before.save();
    let mut host = rebooted(64);
    assert_eq!(host.restore(&bytes), Ok(4));
    assert_is_sample(&host);
    assert_eq!(host.protected(address("192.0.2.1"), 100), 64);
    assert_eq!(host.save(), bytes);
}

#[test]
fn the_stored_sample_of_version_1_opens() {
    let mut host = rebooted(64);
    assert_eq!(host.restore(&version_1()), Ok(4));
    assert_is_sample(&host);
}

#[test]
fn another_version_is_named() {
    let mut bytes = version_1();
    bytes[8] = 2;
    assert_eq!(rebooted(64).restore(&bytes), Err(RestoreError::Version(2)));
}

#[test]
fn every_cut_and_every_changed_bit_is_refused_and_changes_nothing() {
    let bytes = version_1();
    let mut host = rebooted(64);
    for length in 0..bytes.len() {
        assert_eq!(host.restore(&bytes[..length]), Err(RestoreError::Damaged));
    }
    let longer = [&bytes[..], &[0]].concat();
    assert_eq!(host.restore(&longer), Err(RestoreError::Damaged));
    for bit in 0..8 * bytes.len() {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(host.restore(&changed).is_err(), "bit {bit}");
    }
    assert_eq!(host.save(), rebooted(64).save());
    assert_eq!(host.used_words(), 0);
}

#[test]
fn parts_are_small_and_none_may_be_missing_or_out_of_order() {
    let mut host = Host::with_capacity(1 << 16);
    for first in (0..40_000).step_by(8_000) {
        host.send(first..first + 8_000, 1, 3);
    }
    host.known.begin_save();
    let parts: Vec<_> = core::iter::from_fn(|| host.known.save_step()).collect();
    assert!(parts.iter().all(|part| part.len() <= 512 << 10));
    let restore = |order: &[usize]| {
        let bytes: Vec<u8> = order
            .iter()
            .flat_map(|part| &parts[*part])
            .copied()
            .collect();
        Host::booted(1 << 16, LIMIT).restore(&bytes)
    };
    let established = host.counts().established as usize;
    assert_eq!(restore(&[0, 1, 2, 3]), Ok(established));
    for order in [&[0, 1, 2][..], &[0, 1, 3], &[0, 2, 1, 3], &[0, 1, 1, 2, 3]] {
        assert_eq!(restore(order), Err(RestoreError::Damaged), "{order:?}");
    }
}

#[test]
fn a_history_that_changes_during_the_save_is_restored() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut host = Host::with_capacity(1 << 17);
    for first in (0..32_000).step_by(8_000) {
        host.send(first..first + 8_000, 1, 3);
    }
    let before = host.counts().established as usize;
    host.known.begin_save();
    let mut bytes = Vec::new();
    while let Some(part) = host.known.save_step() {
        bytes.extend(part);
        (0..2_000).for_each(|_| host.act(&mut rng, 40_000));
    }
    let mut restarted = Host::booted(1 << 17, LIMIT);
    assert!(restarted.restore(&bytes).unwrap() >= before);
    restarted.check();
}

#[test]
fn a_smaller_table_keeps_the_oldest_sources() {
    let mut host = rebooted(2);
    assert_eq!(host.restore(&version_1()), Ok(2));
    assert_eq!(host.counts().established, 2);
    host.check();
}

#[test]
fn limits_that_are_gone_or_count_other_tokens_are_skipped() {
    let id = LimitId(8);
    let cost = Cost::Bits;
    for limit in [
        PreferringLimit { id, ..LIMIT },
        PreferringLimit { cost, ..LIMIT },
    ] {
        assert_eq!(Host::booted(64, limit).restore(&version_1()), Ok(0));
    }
}

/// The checksum is right, so the changes reach the parser of records and the store.
#[test]
fn any_records_are_refused_or_give_a_valid_history() {
    let mut outcomes = [0; 2];
    for seed in 0..2_000 {
        std::println!("seed {seed}");
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut host = Host::with_capacity(32);
        (0..300).for_each(|_| host.act(&mut rng, 12));
        let bytes = host.save();
        let mut records = bytes[HEAD + 4..bytes.len() - 8].to_vec();
        for _ in 0..rng.u32(1..4) {
            let at = rng.usize(..records.len());
            let end = (at + rng.usize(1..24)).min(records.len());
            match rng.u32(..5) {
                0 => records[at] = rng.u8(..),
                1 => records[at] ^= 1 << rng.u32(..8),
                2 => records[at..end.min(at + 8)].fill(0xff),
                3 => _ = records.splice(at..at, records[at..end].to_vec()),
                _ => _ = records.drain(at + 1..end),
            }
        }
        let length = (records.len() as u32).to_le_bytes();
        let sum = checksum(0, &records).to_le_bytes();
        let changed = [&bytes[..HEAD], &length, &records, &sum].concat();
        let mut host = rebooted(1 << rng.u32(..6));
        let is_restored = host.restore(&changed).is_ok();
        assert!(is_restored || host.used_words() == 0);
        outcomes[usize::from(is_restored)] += 1;
        host.check();
        (0..300).for_each(|_| host.act(&mut rng, 12));
        host.check();
        let saved = host.save();
        assert!(rebooted(32).restore(&saved).is_ok());
    }
    assert!(outcomes.iter().all(|count| *count > 200), "{outcomes:?}");
}
