//! The cost of TLS between servers: the same calls on three servers with a secret, and on three in plain text.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};
use weir_bench_servers::{Check, Cpus, paced};

use crate::{
    client::Connection,
    programs::Programs,
    servers::{Servers, WIDE, message},
    speed::{KEY_STEP, PACED_PER_S, flood, flood_from},
};

/// So many keys that none is hot enough for a block, and every call for another server's key asks that server.
const KEYS: usize = 100_000;
/// The servers take many short turns, so that the machine's changes of speed affect both alike.
const TURNS: usize = 60;
const CALLS_PER_FULL_TURN: usize = 10_000;
const CALLS_PER_PACED_TURN: usize = 1_000;
/// The bar for the CPU time with TLS, divided by that in plain text.
const MAX_RATIO: f64 = 1.15;
/// Servers on loopback read this file if it exists, and would then all use TLS.
const DEFAULT_SECRET: &str = "/etc/weir/fleet.secret";

/// The kinds of load. Under the full one many calls share a record of TLS, and under the paced one each has its own.
#[derive(Clone, Copy)]
enum Load {
    Full,
    Paced,
}

/// Returns the figures of both loads.
pub(crate) async fn run(programs: &Programs) -> Result<Vec<Check>> {
    ensure!(
        !Path::new(DEFAULT_SECRET).exists(),
        "{DEFAULT_SECRET} would give TLS to the servers in plain text; measure on a host without it"
    );
    let cpus = Cpus::new()?;
    cpus.pin(1)?;
    let both = [
        Servers::weir(&programs.ratelimit, 3, &[WIDE]).await?,
        Servers::weir_with(&programs.ratelimit, 3, &[WIDE], &[]).await?,
    ];
    cpus.pin(0)?;
    for servers in &both {
        flood(servers, KEYS, |calls| calls < KEYS).await?;
    }
    let mut checks = Vec::new();
    for (load, name) in [(Load::Full, "full load"), (Load::Paced, "paced")] {
        let mut sums = [Sum::default(); 2];
        for turn in 0..TURNS {
            for (servers, sum) in both.iter().zip(&mut sums) {
                sum.add_turn(servers, load, turn).await?;
            }
        }
        let [tls, plain] = sums;
        ensure!(tls.hops > 0, "no call has asked another server");
        // Only the calls with a hop pay for TLS. They cost more than the mean, so the ratio is an upper bound.
        let added_us = (tls.us_per_call() - plain.us_per_call()) / tls.share_of_hops();
        checks.extend([
            Check::figure(
                format!("{name}: CPU in plain text, µs each"),
                plain.us_per_call(),
            ),
            Check::figure(format!("{name}: CPU with TLS, µs each"), tls.us_per_call()),
            Check::figure(
                format!("{name}: share of calls with a hop"),
                tls.share_of_hops(),
            ),
            Check::new(
                format!("{name}: CPU of a call with a hop, TLS ÷ plain text"),
                1.0 + added_us / plain.us_per_call(),
                ..=MAX_RATIO,
            ),
        ]);
    }
    Ok(checks)
}

/// The work of three servers in all turns so far.
#[derive(Clone, Copy, Default)]
struct Sum {
    calls: usize,
    /// The calls that have asked another server.
    hops: u64,
    cpu_time: Duration,
}

impl Sum {
    async fn add_turn(&mut self, servers: &Servers, load: Load, turn: usize) -> Result<()> {
        let hops = async || anyhow::Ok(servers.figures("answered").await?[0]);
        let connection = Connection::open(servers.grpc_ports[0], servers.method).await?;
        let hops_before = hops().await?;
        let time_before = servers.cpu_time()?;
        self.calls += match load {
            Load::Full => {
                let first = turn * CALLS_PER_FULL_TURN;
                flood_from(first, servers, KEYS, |calls| calls < CALLS_PER_FULL_TURN).await?
            }
            Load::Paced => {
                let call = async |number| {
                    let key = (turn * CALLS_PER_PACED_TURN + number) * KEY_STEP % KEYS;
                    connection.call(&message(servers.method, key)).await
                };
                paced(CALLS_PER_PACED_TURN, PACED_PER_S, call).await?.len()
            }
        };
        self.cpu_time += servers.cpu_time()?.saturating_sub(time_before);
        self.hops += hops().await? - hops_before;
        Ok(())
    }

    fn us_per_call(&self) -> f64 {
        self.cpu_time.as_secs_f64() * 1e6 / self.calls as f64
    }

    fn share_of_hops(&self) -> f64 {
        self.hops as f64 / self.calls as f64
    }
}
