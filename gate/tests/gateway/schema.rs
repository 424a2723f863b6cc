//! The JSON Schema of the gate file, and its page of the manual.

use weir_gate::config;
use weir_testkit::Schema;

const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");

fn gate_schema() -> Schema {
    Schema::parse("gate", include_str!("../../../lib/model/schemas/gate.json"))
}

#[test]
fn the_schema_describes_the_keys_of_the_reader() {
    gate_schema().assert_describes(|text| config::check(text).problems);
}

#[test]
fn examples_are_valid() {
    gate_schema().assert_accepts_examples(DEPLOY);
}

#[test]
fn the_reference_has_every_key() {
    gate_schema().assert_listed_in(include_str!("../../../docs/reference/gate-file.md"));
}
