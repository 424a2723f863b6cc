//! The trials in which applications ask a gate for decisions.

pub(crate) mod calls;
mod client;
pub(crate) mod invoice;
pub(crate) mod languages;
pub(crate) mod manual;
pub(crate) mod penalty;
pub(crate) mod quota;
pub(crate) mod reloads;

use std::fs;

use weir_chaos_arguments::applications::Test;
use weir_testkit::Process;

use crate::host::{self, serve};

const REDIS: u16 = 9603;
/// The keys of the gate file that open both ports.
const PORTS: [(&str, &str); 2] = [
    ("api.redis", "'127.0.0.1:9603'"),
    ("api.http", "'127.0.0.1:9602'"),
];
const TOKEN: &str = "the-token-of-this-trial-0123456789";

/// Starts a gate with both ports for applications.
fn gate(requests: &str, token: Option<&str>) -> Process {
    let mut settings = PORTS.to_vec();
    if let Some(token) = token {
        fs::write("/run/token", format!("{token}\n")).expect("a token file");
        settings.push(("api.token_file", "'/run/token'"));
    }
    host::gate(requests, &settings)
}

/// Compares `CL.THROTTLE` with the rule of redis-cell. The long form adds throttlecrab, which takes minutes to build.
pub(crate) fn throttle(test: &Test) {
    const RIVAL: &str =
        "tools/bin/throttlecrab-server --redis --redis-host 127.0.0.1 --redis-port PORT";
    let _gate = gate("version = 2\n[[action]]\nname = 'unused'", None);
    let _rival = (!test.short).then(|| serve(RIVAL, host::SERVICE));
    let extent = if test.short {
        "40".to_owned()
    } else {
        format!("500 {}", host::SERVICE)
    };
    let line = format!("python3 throttle_client.py PORT {} {extent}", test.seed);
    print!("{}", host::client(&line, REDIS));
}
