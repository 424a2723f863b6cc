//! The daily quotas of a hundred customers, while servers fail and restart.

use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::Signal;
use tokio::time::sleep;
use weir_bench_servers::{Check, paced};

use crate::{
    envoy::Envoy,
    programs::Programs,
    scenarios::{RARE, errors, start},
};

const CUSTOMERS: usize = 100;
const QUOTA: usize = RARE.2 as usize;
const REQUESTS_PER_S: u32 = 200;
/// A pause before a failure, so that no request is of the last tick.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
enum Event {
    Kill,
    Hang,
    Restart,
}

pub(crate) async fn run(programs: &Programs) -> Result<Vec<Check>> {
    let mut checks = Vec::new();
    for (name, event) in [
        ("one server killed", Event::Kill),
        ("one server hangs for 10 s", Event::Hang),
        ("all servers restart", Event::Restart),
    ] {
        eprintln!("5 a day for each of {CUSTOMERS} customers: {name}");
        checks.extend(trial(programs, name, event).await?);
    }
    Ok(checks)
}

async fn trial(programs: &Programs, name: &str, event: Event) -> Result<[Check; 3]> {
    let (mut servers, mut envoys) = start(programs).await?;
    let mut admitted = [0; CUSTOMERS];
    let mut restart = async |envoys: &[Envoy]| {
        if matches!(event, Event::Restart) {
            servers.restart_with_state().await?;
            for envoy in envoys {
                envoy.wait_for_servers(1).await?;
            }
        }
        anyhow::Ok(())
    };
    restart(&envoys).await?;
    // The customers have used between none and all of their quota when the event comes.
    for round in 1..=QUOTA {
        offer(&envoys, 1, &mut admitted[..round * CUSTOMERS / (QUOTA + 1)]).await?;
    }
    restart(&envoys).await?;
    sleep(PAUSE).await;
    let victim = &mut servers.processes[0];
    match event {
        Event::Kill => {
            victim.end(Signal::SIGKILL).await?;
            envoys.remove(0);
        }
        Event::Hang => {
            victim.signal(Signal::SIGSTOP)?;
            let rounds = 10 * REQUESTS_PER_S as usize / CUSTOMERS;
            offer(&envoys[1..], rounds, &mut admitted).await?;
            victim.signal(Signal::SIGCONT)?;
            envoys[0].wait_for_servers(1).await?;
        }
        Event::Restart => {}
    }
    offer(&envoys, 2 * QUOTA, &mut admitted).await?;
    let customers = |is_wrong: fn(&&usize) -> bool| admitted.iter().filter(is_wrong).count() as f64;
    Ok([
        Check::none(
            format!("5 a day, {name}: customers with more"),
            customers(|&&count| count > QUOTA),
        ),
        Check::none("… customers with less", customers(|&&count| count < QUOTA)),
        Check::none("… errors in Envoy", errors(&envoys).await?),
    ])
}

/// Lets each customer ask once in each round, at the next Envoy each time, and counts its admitted requests.
async fn offer(envoys: &[Envoy], rounds: usize, admitted: &mut [usize]) -> Result<()> {
    let customers = admitted.len();
    let request = async |number: usize| {
        let customer = number % customers;
        let envoy = &envoys[(customer + number / customers) % envoys.len()];
        Ok((
            customer,
            envoy.connection.is_admitted(RARE.0, customer).await?,
        ))
    };
    for ((customer, is_admitted), _) in paced(rounds * customers, REQUESTS_PER_S, request).await? {
        admitted[customer] += usize::from(is_admitted);
    }
    Ok(())
}
