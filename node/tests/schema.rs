//! The JSON Schema of the node file, and its page of the manual.

use weir_node::config::{self, Host, Overrides};
use weir_testkit::Schema;

const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");

fn node_schema() -> Schema {
    Schema::parse("node", include_str!("../../lib/model/schemas/node.json"))
}

#[test]
fn the_schema_describes_the_keys_of_the_reader() {
    let host = Host {
        machine_id: None,
        name: None,
        account: |_| None,
    };
    node_schema()
        .assert_describes(|text| config::check(text, &host, &Overrides::default()).problems);
}

#[test]
fn examples_are_valid() {
    node_schema().assert_accepts_examples(DEPLOY);
}

#[test]
fn the_reference_has_every_key() {
    node_schema().assert_listed_in(include_str!("../../docs/reference/node-file.md"));
}
