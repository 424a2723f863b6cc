//! Scenarios with clients that wait for their answers: `concurrent`, `wait`, and the throttle's cost.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::{join, join_all, try_join_all};
use nix::sys::signal::Signal;
use tokio::time::sleep;
use weir_bench_servers::{Server, free_ports, median, wait_until};

use crate::{
    clients::Customer,
    overload::Bench,
    proxies::{Proxy, Rule, SLOTS},
    report::at_most,
    service::{INSTANT, SILENT, Service},
};

const INSTANCES: usize = 3;
/// The time that gates get to link and to divide the counters.
const LINKING: Duration = Duration::from_secs(3);

pub(crate) async fn concurrent(bench: &mut Bench) -> Result<()> {
    for proxy in with(bench, Rule::Concurrent) {
        let service = Service::start(0)?;
        let servers = instances(bench, proxy, &service).await?;
        let clients = servers
            .iter()
            .zip([34, 33, 33])
            .map(async |(server, clients)| {
                let customer = Customer::new(0, server.port);
                customer
                    .keep_busy(clients, "/", Duration::from_secs(3))
                    .await
            });
        let successes: u32 = join_all(clients).await.iter().sum();
        ensure!(successes > 100, "{proxy} passed only {successes} requests");
        let name = "3 instances, 10 slots, 100 clients: most requests at the service";
        let most = service.state().most_open as f64;
        bench.report.add(proxy, name, most, at_most(SLOTS.into()));
    }
    Ok(())
}

/// Kills a gate that holds all slots. The rivals have no slots over several instances.
pub(crate) async fn kill(bench: &mut Bench) -> Result<()> {
    let mut longest = Duration::ZERO;
    // One of the gates owns the counter, and each takes its turn as the victim.
    for victim in 0..INSTANCES {
        let service = Service::start(0)?;
        let mut gates = instances(bench, Proxy::Weir, &service).await?;
        let mut victim = gates.remove(victim);
        let [holder, other] = [victim.port, gates[0].port].map(|port| Customer::new(0, port));
        let held = join_all((0..SLOTS).map(|_| holder.status(SILENT)));
        let measure = async {
            let are_taken = async || Ok(service.state().open == SLOTS as usize);
            let taken = wait_until("all slots are taken", are_taken).await;
            let status = other.status(INSTANT).await;
            let killed = Instant::now();
            victim.process.end(Signal::SIGKILL).await?;
            taken?;
            ensure!(status? == 429, "a request passed without a slot");
            wait_until("a free slot", async || Ok(other.succeeds(INSTANT).await)).await?;
            Ok(killed.elapsed())
        };
        longest = longest.max(join(held, measure).await.1?);
    }
    let name = "a gate is killed: seconds until its slots are back";
    bench
        .report
        .add(Proxy::Weir, name, longest.as_secs_f64(), None);
    Ok(())
}

pub(crate) async fn wait(bench: &mut Bench) -> Result<()> {
    for proxy in with(bench, Rule::Wait) {
        let service = Service::start(0)?;
        let server = proxy
            .start(&bench.programs, Rule::Wait, service.port, "")
            .await?;
        let (customer, begun) = (Customer::new(0, server.port), Instant::now());
        let request = async |_| (customer.succeeds(INSTANT).await, begun.elapsed());
        let ends = join_all((0..10).map(request)).await;
        let times = |is_success| {
            ends.iter()
                .filter(move |end| end.0 == is_success)
                .map(|end| end.1)
        };
        let last_ms = |is_success| times(is_success).max().unwrap_or_default().as_secs_f64() * 1e3;
        for (name, value, bar) in [
            (
                "`wait`, 10 requests at once: admitted",
                times(true).count() as f64,
                Some(5.0..=5.0),
            ),
            ("the last answer, ms", last_ms(true), None),
            ("the last refusal, ms", last_ms(false), None),
        ] {
            bench.report.add(proxy, name, value, bar);
        }
    }
    Ok(())
}

/// Compares two gates at the same time, so that the noise of the machine hits both.
pub(crate) async fn cost(bench: &mut Bench) -> Result<()> {
    let (service, programs) = (Service::start(0)?, &bench.programs);
    let mut ratios = Vec::new();
    for _ in 0..25 {
        let per_cpu_second = async |proxy: Proxy| -> Result<f64> {
            let gate = proxy
                .start(programs, Rule::Throttle, service.port, "")
                .await?;
            let (customer, before) = (Customer::new(0, gate.port), gate.process.cpu_time()?);
            let requests = customer
                .keep_busy(64, INSTANT, Duration::from_secs(2))
                .await;
            Ok(f64::from(requests) / (gate.process.cpu_time()? - before).as_secs_f64())
        };
        let rates = try_join_all([Proxy::Weir, Proxy::Unthrottled].map(per_cpu_second)).await?;
        ratios.push(100.0 * rates[0] / rates[1]);
    }
    let name = "no overload: requests for each CPU second, % of a gate without a throttle";
    bench
        .report
        .add(Proxy::Weir, name, median(ratios.into_iter()), None);
    Ok(())
}

fn with(bench: &Bench, rule: Rule) -> Vec<Proxy> {
    let proxies = bench.proxies.iter().copied();
    proxies.filter(|proxy| proxy.has(rule)).collect()
}

/// Starts several instances with [`Rule::Concurrent`]. Gates share their counters.
async fn instances(bench: &Bench, proxy: Proxy, service: &Service) -> Result<Vec<Server>> {
    let ports = free_ports(INSTANCES)?;
    let members = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
    let start = async |own| {
        let host = format!("peers.listen = {own:?}\npeers.members = {members:?}\n");
        proxy
            .start(&bench.programs, Rule::Concurrent, service.port, &host)
            .await
    };
    let servers = try_join_all(members.iter().map(start)).await?;
    if proxy == Proxy::Weir {
        sleep(LINKING).await;
    }
    Ok(servers)
}
