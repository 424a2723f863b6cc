//! Tests of the file of counters.

use std::{fs, num::NonZeroU32, time::Duration};

use weir_gate_core::{Bucket, Counter, Key, Record, RecordKind, Window};
use weir_model::partition::StoreId;

use super::{format::HEADER, store::Store};

const NOW: Duration = Duration::from_secs(1_000);

const fn mark(key: u64, count: u64) -> Record {
    Record {
        key: Key([key, 0]),
        counter: Counter::Window(Window {
            count,
            end_s: 2_000,
        }),
        kind: RecordKind::Mark,
    }
}

/// Returns a directory whose file 1 has had these writes, and the file's bytes.
fn written(writes: &[&[Record]]) -> (tempfile::TempDir, Vec<u8>) {
    let directory = tempfile::tempdir().unwrap();
    let (mut store, _) = Store::open(directory.path(), StoreId(1), NOW);
    for records in writes {
        store.write(records, NOW).unwrap();
    }
    let bytes = fs::read(store.path()).unwrap();
    (directory, bytes)
}

fn reopened(directory: &tempfile::TempDir, unix: Duration) -> (u64, Vec<Record>) {
    let (store, records) = Store::open(directory.path(), StoreId(2), unix);
    (store.id.0, records)
}

#[test]
fn the_latest_record_of_a_key_holds_until_it_expires() {
    let bucket = |seconds: u64| Record {
        counter: Counter::Bucket(Bucket {
            full_at_ns: seconds * 1_000_000_000,
            tokens: NonZeroU32::MIN,
            burst: 1,
        }),
        ..mark(3, 0)
    };
    let (directory, _) = written(&[&[mark(1, 9), mark(2, 9)], &[mark(1, 5), bucket(60)]]);
    let at = |seconds| reopened(&directory, Duration::from_secs(seconds));
    assert_eq!(at(1_020), (1, vec![mark(1, 5), mark(2, 9), bucket(40)]));
    assert_eq!(
        at(10).1[2],
        bucket(60),
        "a clock that went back refills nothing"
    );
    assert_eq!(at(2_001).1.len(), 2, "another gate's clock may be behind");
    assert_eq!(at(2_003), (1, vec![]));
}

#[test]
fn a_torn_last_write_is_dropped_and_the_file_goes_on() {
    let (_, first) = written(&[&[mark(1, 1)]]);
    let (directory, both) = written(&[&[mark(1, 1)], &[mark(1, 2)]]);
    for length in first.len()..both.len() {
        fs::write(
            directory.path().join("counters-0000000000000001"),
            &both[..length],
        )
        .unwrap();
        let (mut store, records) = Store::open(directory.path(), StoreId(2), NOW);
        assert_eq!(records, [mark(1, 1)]);
        store.write(&[mark(2, 7)], NOW).unwrap();
        drop(store);
        assert_eq!(reopened(&directory, NOW), (1, vec![mark(1, 1), mark(2, 7)]));
    }
}

#[test]
fn a_file_with_earlier_damage_loses_its_identity() {
    let (_, first) = written(&[&[mark(1, 1)]]);
    let (directory, both) = written(&[&[mark(1, 1)], &[mark(2, 2)]]);
    assert!(first.len() > HEADER.len());
    for position in 0..first.len() {
        let mut damaged = both.clone();
        damaged[position] ^= 0x10;
        fs::write(directory.path().join("counters-0000000000000001"), damaged).unwrap();
        assert_eq!(reopened(&directory, NOW), (2, vec![]), "byte {position}");
    }
}

#[test]
fn a_second_gate_gets_another_file() {
    let (directory, _) = written(&[&[mark(1, 1)]]);
    let (_running, _) = Store::open(directory.path(), StoreId(3), NOW);
    assert_eq!(reopened(&directory, NOW), (2, vec![]));
}

#[test]
fn a_long_or_deleted_file_is_written_anew() {
    let directory = tempfile::tempdir().unwrap();
    let (mut store, _) = Store::open(directory.path(), StoreId(1), NOW);
    let marks = |count| (0..5_000).map(|key| mark(key, count)).collect::<Vec<_>>();
    for count in 1..=30 {
        store.write(&marks(count), NOW).unwrap();
    }
    assert!(fs::metadata(store.path()).unwrap().len() < 2 << 20);
    fs::remove_file(store.path()).unwrap();
    store.write(&[], NOW).unwrap();
    assert_eq!(reopened(&directory, NOW).0, 2, "the new file is locked");
    drop(store);
    assert_eq!(reopened(&directory, NOW), (1, marks(30)));
}
