//! The JSON Schemas of the requests file, the packet limits file and the regions file.

use weir_language::requests::{self, Scope};
use weir_testkit::Schema;

const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy");

fn packets_schema() -> Schema {
    Schema::parse("packets", include_str!("../../schemas/packets.json"))
}

fn requests_schema() -> Schema {
    Schema::parse("requests", include_str!("../../schemas/requests.json"))
}

#[test]
fn the_requests_schema_describes_the_keys_of_the_reader() {
    requests_schema().assert_describes(|text| requests::check(text, Scope::Fleet).problems);
}

#[test]
fn the_packets_schema_describes_the_keys_of_the_reader() {
    packets_schema().assert_describes(|text| weir_language::check(text).problems);
}

#[test]
fn the_regions_schema_describes_the_keys_of_the_reader() {
    let schema = Schema::parse("regions", include_str!("../../schemas/regions.json"));
    schema.assert_describes(|text| weir_language::regions::check(text).problems);
    assert_eq!(schema.violations(include_str!("fixtures/regions.toml")), "");
}

#[test]
fn examples_are_valid() {
    requests_schema().assert_accepts_examples(DEPLOY);
    packets_schema().assert_accepts_examples(DEPLOY);
}

#[test]
fn schema_and_reader_agree_on_spellings_in_packet_limits() {
    let schema = packets_schema();
    for (keys, is_valid) in [
        ("proto = ' UDP', ports = 53, from = '192.0.2.1'", true),
        ("proto = '47', quic = 'False', length = 84", true),
        ("icmp_types = 'Echo-Request'", true),
        ("per = { source_v4 = '24', source_v6 = 4.8e1 }", true),
        ("proto = 'upd'", false),
        ("per = { source_v4 = 33 }", false),
        ("port = 53", false),
    ] {
        let text =
            format!("version = 2\nlimit = [{{ name = 'a', rate = '1M packets/s', {keys} }}]");
        assert_eq!(weir_language::parse(&text).is_ok(), is_valid, "{keys}");
        assert_eq!(schema.violations(&text).is_empty(), is_valid, "{keys}");
    }
}

#[test]
fn schema_and_reader_agree_on_spellings_in_routes() {
    let schema = requests_schema();
    for (keys, is_valid) in [
        ("cors = false, error = false, cost = '20'", true),
        ("methods = 'get', limit_headers = 'Standard'", true),
        ("limit_headers = ['standart']", false),
        ("cors = { origin = '*' }", false),
        ("timeout = 5", false),
    ] {
        let text = format!(
            "version = '2'
            service = [{{ name = 'a', endpoints = {{ url = 'http://192.0.2.7' }} }}]
            route = [{{ name = 'a', path = '/', service = 'a', {keys} }}]"
        );
        assert_eq!(
            requests::parse(&text, Scope::Fleet).is_ok(),
            is_valid,
            "{keys}"
        );
        assert_eq!(schema.violations(&text).is_empty(), is_valid, "{keys}");
    }
}
