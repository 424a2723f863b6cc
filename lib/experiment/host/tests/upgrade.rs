//! The znodes that a fleet of commit `5a90e3a8` has written: one experiment that runs, and one that a guard has ended.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

use std::{fs, path::Path, time::Duration};

use serde_json::Value;
use weir_experiment::{Judge, Report, results::Results};
use weir_model::experiment::{Record, ResultPart, Summary};
use weir_proto::tallies::decode_counts;

fn znode(name: &str) -> Vec<u8> {
    fs::read(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/5a90e3a8")
            .join(name),
    )
    .unwrap()
}

fn stored_records() -> Value {
    serde_json::from_slice::<Value>(&znode("experiments")).unwrap()["records"].take()
}

fn records() -> [Record; 2] {
    serde_json::from_value(stored_records()).unwrap()
}

#[test]
fn a_running_experiment_keeps_its_counts_and_its_users() {
    let [record, _] = records();
    let (progress, tallies) = decode_counts(&znode(&ResultPart::Counts.name(record.id))).unwrap();
    let mut again = tallies[0].clone();
    for user in 0..300 {
        let place = record.assignment.assign_text(&format!("u{user}")).unwrap();
        again.sample(place.arm, place.unit_hash);
    }
    assert_eq!(
        again, tallies[0],
        "returning users have their arms and hashes"
    );
    let mut judge =
        Judge::resume(&record, serde_json::from_str(&progress).unwrap(), tallies).unwrap();
    judge.look(Duration::from_secs(5));
    let report = judge.report();
    assert_eq!(
        (report.elapsed_s, report.sampled_units),
        (35, vec![86, 104, 110])
    );
}

#[test]
fn an_old_report_gets_advice() {
    let [_, record] = records();
    let report: Report =
        serde_json::from_slice(&znode(&ResultPart::Report.name(record.id))).unwrap();
    let results = Results::new(&Summary::of(&record), Some(&report));
    assert_eq!(
        [results.headline, results.reason],
        ["keep now", "broken raises errors from 0.0 % to 100.0 %."]
    );
}

#[test]
fn no_quantile_of_few_requests_stands_out_in_an_old_report() {
    let [record, _] = records();
    let report: Report =
        serde_json::from_slice(&znode(&ResultPart::Report.name(record.id))).unwrap();
    let results = Results::new(&Summary::of(&record), Some(&report));
    assert_eq!(results.state[1..], [""; 0]);
}
