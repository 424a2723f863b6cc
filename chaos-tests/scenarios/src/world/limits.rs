//! The strict worldwide limits of scenarios and of the demonstration.

use std::net::Ipv4Addr;

use crate::{
    fleet::{Timing, plan::LIMITED_PORT},
    oracle::Budget,
    traffic::requests::SERVICE_PORT,
};

/// The limit of packets, with the default burst.
pub(crate) const PACKETS: Budget = Budget {
    rate: 10_000.0,
    burst: 1_000.0,
    drift: Timing::DRIFT,
};
/// The rate of requests. With a burst of 100, each region has exactly its portion of it.
pub(crate) const REQUESTS: Budget = Budget {
    rate: 20.0,
    burst: 100.0,
    drift: Timing::DRIFT,
};
/// The route under that rate.
pub(super) const RATE_ROUTE: &str = "rate";
/// A quota whose windows begin during every fault.
pub(super) const BRIEF: Quota = Quota {
    route: "brief",
    requests: 30,
    window_seconds: 5,
};
/// A quota that is soon spent, and must stay so through every fault.
pub(super) const DAILY: Quota = Quota {
    route: "daily",
    requests: 40,
    window_seconds: 86_400,
};

/// A quota with a route of its own.
pub(super) struct Quota {
    pub route: &'static str,
    pub requests: u64,
    pub window_seconds: u64,
}

/// Returns the packet limits file.
pub(crate) fn packets_file() -> String {
    format!(
        r#"version = 2

[[limit]]
name  = "dns"
proto = "udp"
ports = [{LIMITED_PORT}]
rate  = "{} packets/s"
promise = "strict"
scope = "world"
"#,
        PACKETS.rate
    )
}

/// Returns a packet limits file that also drops the datagrams of one source, by which a probe recognises it.
pub(crate) fn packets_file_blocking(source: Ipv4Addr) -> String {
    packets_file()
        // A region of release 0.8.0 rewrites these spellings, unless the source has done so.
        + &format!("\n[[limit]]\nname = \"marker\"\nfrom = \"{source}/255.255.255.255\"\nblock = true\n")
}

/// Returns the requests file, which has a route to the service for each limit.
pub(crate) fn requests_file(service: Ipv4Addr) -> String {
    let mut text = format!(
        "version = 2\n[[service]]\nname = \"counter\"\nendpoints = [\"http://{service}:{SERVICE_PORT}\"]\n"
    );
    let Budget { rate, burst, .. } = REQUESTS;
    text += &limited_route(
        RATE_ROUTE,
        &format!("rate = \"{rate} requests/s\"\nburst = \"{burst} requests\""),
    );
    for quota in [BRIEF, DAILY] {
        let numbers = format!(
            "quota = \"{} requests/{}s\"",
            quota.requests, quota.window_seconds
        );
        text += &limited_route(quota.route, &numbers);
    }
    text
}

fn limited_route(name: &str, numbers: &str) -> String {
    format!(
        r#"
[[route]]
name = "{name}"
path = "/{name}"
service = "counter"
auth = []

[[limit]]
name = "{name}"
routes = ["{name}"]
per = ["customer"]
{numbers}
promise = "strict"
scope = "world"
"#
    )
}
