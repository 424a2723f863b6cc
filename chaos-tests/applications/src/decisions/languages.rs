//! Runs the manual's examples for further languages, and redis-rs. Each must make all its calls on one connection.
//!
//! Current releases of Jedis, Lettuce, go-redis and StackExchange.Redis are in none of the registries that the chore
//! uses. The gate's own tests send their handshakes.

use std::fs;

use weir_chaos_arguments::applications::Test;
use weir_testkit::{Ran, avoid_midnight};

use super::REDIS;
use crate::{
    host::serve_with,
    pages::{blocks, shell, steps, title},
};

const PAGE: &str = include_str!("../../../../docs/guides/redis-clients.md");
/// The variables with which Go finds Debian's libraries.
const GO: [(&str, &str); 3] = [
    ("GO111MODULE", "off"),
    ("GOPATH", "/usr/share/gocode"),
    ("CGO_ENABLED", "0"),
];

pub(crate) fn run(test: &Test) {
    avoid_midnight();
    let mut commands = Vec::new();
    for (language, text) in blocks([PAGE]) {
        if language == "console" {
            commands.extend(steps(text));
        } else {
            fs::write(title(text).expect("the name of a file"), text).expect("a file");
        }
    }
    let (start, _) = commands.remove(0);
    let _gate = serve_with(&mut shell(start), REDIS);
    if test.needs_compiled_clients() {
        const SHOWN: &str = "allowed, 1 left\nallowed, 0 left\nrefused by sms-per-phone";
        commands.push(("tools/redis-rs/debug/redis-rs-client plain", SHOWN));
        commands.push(("tools/redis-rs/debug/redis-rs-client pooled", SHOWN));
    } else {
        commands.retain(|(line, _)| !line.starts_with("go "));
    }
    commands.push((
        r"printf '*1\r\n$4\r\nPING\r\n' | redis-cli -p 9603 --pipe | tail -1",
        "errors: 0, replies: 1",
    ));
    for (line, shown) in commands {
        println!("$ {line}");
        let before = opened_connections();
        let printed = Ran::of(shell(line).envs(GO)).text();
        assert_eq!(printed.trim_end(), shown.trim_end());
        assert_eq!(
            opened_connections() - before,
            1,
            "the number of connections"
        );
    }
}

/// Returns the number of TCP connections that programs of this sandbox have opened.
fn opened_connections() -> u64 {
    let table = fs::read_to_string("/proc/net/snmp").expect("the kernel's counters");
    let rows = Vec::from_iter(table.lines().filter(|line| line.starts_with("Tcp:")));
    let mut counters = rows[0].split(' ').zip(rows[1].split(' '));
    let (_, value) = counters
        .find(|&(name, _)| name == "ActiveOpens")
        .expect("this counter");
    value.parse().expect("a number")
}
