//! The tokens and metrics of a limit that is new or changes, under a real daemon.

use std::fs;

use weir_proto::admin::v1::ApplyRequest;
use weir_testkit::{http, wait_until};

use crate::{
    daemon_support::{Host, ask},
    run_reload,
};

const METRICS_PORT: u16 = 9_100;

/// Returns a limit so slow that no token arrives during a test.
fn limits(rate_per_day: u32, keys: &str) -> String {
    format!(
        "version = 2\n[[limit]]\nname = \"udp\"\nproto = \"udp\"\nports = [9999]\n\
         rate = \"{rate_per_day} packets/day\"\nburst = \"24 packets\"\n{keys}\n"
    )
}

fn apply(host: &Host, rate_per_day: u32, keys: &str) {
    let request = ApplyRequest {
        document: limits(rate_per_day, keys),
        ..ApplyRequest::default()
    };
    ask(host, async |mut client| client.apply(request).await).unwrap();
}

fn admitted(host: &Host) -> String {
    let metrics = http::get(host.socket_address(METRICS_PORT), "/metrics", "");
    let metrics = metrics.unwrap().to_string();
    let is_it = |line: &&str| {
        ["weir_packets_total{", "\"udp\"", "\"admitted\""]
            .iter()
            .all(|part| line.contains(part))
    };
    let line = metrics.lines().find(is_it).unwrap_or_default();
    line.rsplit(' ').next().unwrap_or_default().to_owned()
}

#[test]
fn a_limit_gets_one_burst_and_keeps_it_through_changes() {
    for keys in ["", "promise = \"strict\"", "promise = \"local\""] {
        let host = Host::new();
        let config = host.node_file(&format!(
            "[coordinator]\nkind = \"embedded\"\n[http]\nlisten = \"{}\"\ninsecure = true\n",
            host.socket_address(METRICS_PORT)
        ));
        let daemon = host.start(&config);
        daemon.wait_for_log("enforcing");
        apply(&host, 1_600, keys);
        assert_eq!(host.flood(10), 10, "{keys}");

        // An eighth of the rate has other units.
        apply(&host, 200, keys);
        assert_eq!(host.flood(20), 14, "{keys}");
        wait_until("the metrics count both", || admitted(&host) == "24");

        apply(&host, 200, keys);
        daemon.signal(libc::SIGTERM);
        daemon.ended();
        let daemon = host.start(&config);
        daemon.wait_for_log("enforcing");
        apply(&host, 200, keys);
        assert_eq!(host.flood(20), 0, "{keys}");
    }
}

#[test]
fn the_limits_of_a_run_begin_with_their_burst() {
    let host = Host::new();
    fs::write(host.path("limits.toml"), limits(200, "")).unwrap();
    let _run = run_reload::start(&host);

    assert_eq!(host.flood(40), 24);
}
