//! Accuracy, failures and memory.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use nix::sys::signal::Signal;
use tokio::{time::sleep, try_join};
use weir_bench_servers::{Check, Process, paced, wait_until};

use crate::{
    envoy::Envoy,
    programs::Programs,
    servers::{Limit, Servers, WIDE},
    speed::flood,
};

const SERVERS: usize = 3;
const FAST: Limit = ("fast", "second", 500);
pub(crate) const RARE: Limit = ("rare", "day", 5);
/// A limit that is small enough for its owner to count every request.
const EXACT: Limit = ("exact", "day", 25);
const LIMITS: [Limit; 3] = [FAST, RARE, EXACT];

pub(crate) async fn behind_envoys(programs: &Programs) -> Result<Vec<Check>> {
    eprintln!("three servers behind Envoys, for two minutes");
    let mut checks = accuracy(programs).await?;
    checks.extend(killed_owner(programs, "5 a day", RARE, (100, 50), (5.0, 5.0)).await?);
    // Ten seconds touch eleven windows.
    checks.extend(
        killed_owner(
            programs,
            "500/s for 10 s",
            FAST,
            (8_000, 800),
            (4_850.0, 6_000.0),
        )
        .await?,
    );
    checks.extend(rolling_restart(programs, "restart", &programs.ratelimit).await?);
    if let Some(former) = &programs.former {
        checks.extend(rolling_restart(programs, "upgrade", former).await?);
    }
    Ok(checks)
}

pub(crate) async fn memory(programs: &Programs) -> Result<Vec<Check>> {
    const KEYS: usize = 1_000_000;
    eprintln!("a million keys on one server, and on three");
    let wait_for_keys = async |servers: &Servers| {
        let copies = if servers.processes.len() > 1 { KEYS } else { 0 };
        let sum =
            async |name| anyhow::Ok(servers.figures(name).await?.iter().sum::<u64>() as usize);
        wait_until("all keys and their copies", async || {
            Ok(sum("weir_keys").await? == KEYS && sum("weir_keys_copied").await? == copies)
        })
        .await
    };
    let peak = async |name: &str, servers: &Servers| {
        wait_for_keys(servers).await?;
        let peaks = servers.processes.iter().map(Process::peak_memory);
        let bytes = peaks.collect::<Result<Vec<_>>>()?.into_iter().max();
        anyhow::Ok(Check::figure(
            name,
            bytes.context("no server")? as f64 / 1e6,
        ))
    };
    let servers = Servers::weir(&programs.ratelimit, 1, &[WIDE]).await?;
    flood(&servers, KEYS, |calls| calls < KEYS).await?;
    let mut checks = vec![peak("peak memory with a million keys, MB", &servers).await?];
    let mut servers = Servers::weir(&programs.ratelimit, SERVERS, &[WIDE]).await?;
    servers.restart_with_state().await?;
    // Each key is written three times, so that the files are replaced.
    flood(&servers, KEYS, |calls| calls < 3 * KEYS).await?;
    checks.push(
        peak(
            "… on each of three servers with state directories",
            &servers,
        )
        .await?,
    );
    servers.restart_with_state().await?;
    // The partitions have new owners, so each server holds nearly all keys for some seconds.
    checks.push(peak("… after a restart of all three", &servers).await?);
    let killed = Instant::now();
    servers.kill_last().await?;
    wait_for_keys(&servers).await?;
    checks.push(Check::figure(
        "seconds from a kill until each of these keys has a copy again",
        killed.elapsed().as_secs_f64(),
    ));
    Ok(checks)
}

/// Starts the servers, each with an Envoy of its own.
pub(crate) async fn start(programs: &Programs) -> Result<(Servers, Vec<Envoy>)> {
    let servers = Servers::weir(&programs.ratelimit, SERVERS, &LIMITS).await?;
    let mut envoys = Vec::new();
    for &port in &servers.grpc_ports {
        envoys.push(Envoy::start(&programs.envoy, &[port], &LIMITS).await?);
    }
    Ok((servers, envoys))
}

/// Sends a number of requests at a rate to the Envoys in turn, and for the keys in turn. Returns the number
/// of admitted ones.
async fn offer(
    envoys: &[Envoy],
    limit: Limit,
    keys: usize,
    (count, per_s): (usize, u32),
) -> Result<f64> {
    let request = |number: usize| {
        envoys[number % envoys.len()]
            .connection
            .is_admitted(limit.0, number % keys)
    };
    let results = paced(count, per_s, request).await?;
    Ok(results
        .iter()
        .filter(|(is_admitted, _)| *is_admitted)
        .count() as f64)
}

pub(crate) async fn errors(envoys: &[Envoy]) -> Result<f64> {
    Ok(try_join_all(envoys.iter().map(Envoy::errors))
        .await?
        .iter()
        .sum::<u64>() as f64)
}

async fn accuracy(programs: &Programs) -> Result<Vec<Check>> {
    let (_servers, envoys) = start(programs).await?;
    let rare = offer(&envoys, RARE, 1, (100, 100)).await?;
    let fast = offer(&envoys, FAST, 1, (48_000, 800)).await?;
    Ok(vec![
        Check::new("5 a day, 100 offered: admitted", rare, 5.0..=5.0),
        Check::new(
            "500/s, 800/s offered for 60 s: admitted",
            fast,
            29_100.0..=33_000.0,
        ),
        Check::none("… errors in Envoy", errors(&envoys).await?),
    ])
}

/// Kills the owner of a key in the middle of a load on the other servers.
async fn killed_owner(
    programs: &Programs,
    name: &str,
    limit: Limit,
    load: (usize, u32),
    (least, most): (f64, f64),
) -> Result<[Check; 2]> {
    let (mut servers, mut envoys) = start(programs).await?;
    let (mut admitted, mut owner) = (0.0, None);
    // The first counter may have expired before it is seen.
    for _ in 0..3 {
        if owner.is_none() {
            admitted += offer(&envoys, limit, 1, (1, 1)).await?;
            owner = servers
                .figures("weir_keys")
                .await?
                .iter()
                .position(|&keys| keys > 0);
        }
    }
    let owner = owner.context("no server stores the key")?;
    envoys.remove(owner);
    let kill = async {
        sleep(Duration::from_secs(load.0 as u64) / load.1 / 2).await;
        servers.processes[owner].end(Signal::SIGKILL).await
    };
    admitted += try_join!(offer(&envoys, limit, 1, load), kill)?.0;
    Ok([
        Check::new(
            format!("{name}, owner killed: admitted"),
            admitted,
            least..=most,
        ),
        Check::none("… errors in the other Envoys", errors(&envoys).await?),
    ])
}

/// Replaces each server of the program `first` under a load that uses up the quota of every key exactly.
async fn rolling_restart(programs: &Programs, name: &str, first: &Path) -> Result<[Check; 3]> {
    const KEYS: usize = 800;
    const REQUESTS: usize = KEYS * EXACT.2 as usize;
    const PAUSE: Duration = Duration::from_secs(2);
    let mut servers = Servers::weir(first, SERVERS, &LIMITS).await?;
    servers.upgrade_to(&programs.ratelimit);
    if first != programs.ratelimit {
        servers.accept_earlier_release();
    }
    let envoys = [Envoy::start(&programs.envoy, &servers.grpc_ports, &LIMITS).await?];
    let restarts = async {
        for index in 0..SERVERS {
            sleep(PAUSE).await;
            servers.processes[index].end(Signal::SIGTERM).await?;
            servers.revive(index).await?;
            envoys[0].wait_for_servers(SERVERS).await?;
        }
        Ok(())
    };
    let (admitted, ()) = try_join!(offer(&envoys, EXACT, KEYS, (REQUESTS, 1_000)), restarts)?;
    let beyond = offer(&envoys, EXACT, KEYS, (KEYS, 1_000)).await?;
    Ok([
        Check::none(
            format!("rolling {name} at 1,000/s: refused below the limit"),
            REQUESTS as f64 - admitted,
        ),
        Check::none("… keys that lost a count", beyond),
        Check::none("… errors in Envoy", errors(&envoys).await?),
    ])
}
