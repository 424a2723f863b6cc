//! Three gates in front of a stand-in for a language model. `customers_client.py` plays the customers and the support.

use std::{fs, process::Command};

use serde_json::Value;
use weir_chaos_arguments::applications::Test;
use weir_testkit::{Fleet, GateLauncher, Ran, Signal, avoid_midnight, end_gate, http};

use crate::{
    host::{SERVICE, address, serve},
    pages::shell,
};

const REQUESTS: &str = "version = 2
auth = [{ name = 'partners', api_keys.header = 'authorization' }]
service = [{ name = 'model', endpoints = 'http://127.0.0.1:9000' }]

[[route]]
name = 'chat'
path = '/v1/chat/completions'
service = 'model'
auth = 'partners'
timeout = '60s'
request_headers.set.x-customer = 'partners/{customer}'

[[route]]
name = 'ping'
path = '/ping'
auth = 'partners'
respond.status = 200

[[limit]]
name = 'provider'
rate = '300k tokens/min'
cost = 'model-tokens'
reserve = '2k tokens'
minimum = { per = ['customer'], part = '20%' }

[[limit]]
name = 'monthly'
per = ['customer']
quota = '6k tokens/month'
plans.large = 'unlimited'
cost = 'model-tokens'
reserve = '2k tokens'
promise = 'strict'
";

pub(super) fn run(test: &Test) {
    avoid_midnight();
    let _service = serve("python3 customers_server.py PORT", SERVICE);
    let fleet = Fleet::start(REQUESTS, GateLauncher::record_usage);
    let gates = fleet.gates.each_ref().map(|gate| gate.proxy.to_string());
    let seconds = if test.short { 4 } else { 90 };
    let mut clients = shell(&format!(
        "python3 customers_client.py {seconds} {}",
        gates.join(" ")
    ));
    print!(
        "{}",
        Ran::of(clients.env("WEIR_ADDRESS", fleet.nodes[0].address())).text()
    );
    assert_eq!(
        fleet.sum(r#"weir_limit_minimum_total{limit="provider",outcome="missed"}"#),
        0
    );

    for (index, gate) in fleet.gates.iter().enumerate() {
        end_gate(&gate.process, Signal::SIGTERM);
        fs::copy(gate.path("usage.log"), format!("usage-{index}.log")).expect("the records");
    }
    let served = http::get(address(SERVICE), "/", "").expect("the service's sums");
    let served: Value = served.body.parse().expect("JSON");
    assert_eq!(
        Ran::of(Command::new("python3").arg("usage_reader.py")).json(),
        served
    );
    let usage = "weir usage usage-*.log --month $(date -u +%Y-%m)";
    print!("{}", Ran::of(&mut shell(usage)).text());
    let report = Ran::of(&mut shell(&format!("{usage} --json"))).json();
    let sums = |row: &Value| {
        let customer = row["customer"].as_str().expect("a name").to_owned();
        (
            customer,
            vec![row["requests"].clone(), row["tokens"].clone()],
        )
    };
    assert_eq!(
        Value::from_iter(report["rows"].as_array().expect("rows").iter().map(sums)),
        served
    );
}
