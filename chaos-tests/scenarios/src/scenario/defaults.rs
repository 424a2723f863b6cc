//! The shortest files under failures and changes, which must cost clients within their limits nothing.

use std::{fs, net::Ipv4Addr, path::Path, thread, time::Duration};

use anyhow::Result;

use super::{
    options::Options,
    outages::{self, HOSTS, down, pass},
    quotas::without_refusal,
    reading::while_reading,
    testbed::packets,
};
use crate::{
    clock,
    finding::Finding,
    fleet::{Fleet, plan::LIMITED_PORT},
    progress,
    stage::Stage,
    traffic::{RequestLoad, request, requests::SERVICE_PORT},
};

/// The packet limit. Its default burst is a tenth of it, and it has no floors.
const PACKETS_PER_SECOND: u64 = 600;
/// The request limit of each client: ten times the requests of a [`RequestLoad`] to one gate.
const REQUESTS_PER_SECOND: u64 = 80;
/// The client within its limit, and the one that floods.
const CLIENTS: [u16; 2] = [1_001, 1_002];
/// The time for which a daemon stays dead while ZooKeeper runs: several leases.
const DAEMON_OUTAGE: Duration = Duration::from_secs(8);
const ZOOKEEPER_OUTAGE: Duration = Duration::from_secs(60);
const FLOOD: Duration = Duration::from_secs(10);

pub(super) fn run(fleet: &mut Fleet, _: &Path, _: &Options) -> Result<Vec<Finding>> {
    apply_both(fleet, 1, &["service"])?;
    fleet.settle()?;
    let mut stage = Stage::set(&fleet.plan, &packets()?)?;
    let mut lost = |what: &str, event: &dyn Fn(&mut Fleet) -> Result<()>| {
        let requests = RequestLoad::start(&fleet.plan, &CLIENTS[..1]);
        let rate = PACKETS_PER_SECOND as f64 / 10.0;
        let of_packets = outages::lost(fleet, &mut stage, rate, what, event)?;
        let of_requests = without_refusal(&requests.finish().0).map(|finding| Finding {
            what: format!("{what}: {}", finding.what),
            ..finding
        });
        anyhow::Ok([of_packets, of_requests].concat())
    };
    let findings = [
        lost("a killed daemon", &|fleet| {
            down(
                fleet,
                &[(fleet.leader()? + 1) % HOSTS],
                false,
                DAEMON_OUTAGE,
            )
        })?,
        lost("a killed leader", &|fleet| {
            down(fleet, &[fleet.leader()?], false, DAEMON_OUTAGE)
        })?,
        lost("no ZooKeeper and no leader", &|fleet| {
            down(fleet, &[fleet.leader()?], true, ZOOKEEPER_OUTAGE)
        })?,
        lost("changes of the limits", &|fleet| change_limits(fleet))?,
        progress::step("a flood of requests", || {
            while_reading(|| stage.read(), || flood_without_leader(fleet))
        })?,
        progress::step("a flood of packets", || {
            let rate = PACKETS_PER_SECOND as f64;
            let findings = outages::excess(fleet, &mut stage, rate, rate / 10.0);
            findings.map(Vec::from)
        })?,
    ];
    Ok(findings.concat())
}

/// Raises and lowers the rates so far that their units change, and adds, renames and removes limits.
fn change_limits(fleet: &Fleet) -> Result<()> {
    let steps: [(u64, &[&str]); 6] = [
        (1, &["service"]),
        (100, &["service"]),
        (1, &["service"]),
        (1, &["service", "second"]),
        (3, &["renamed"]),
        (1, &["service"]),
    ];
    steps.into_iter().try_for_each(|(factor, names)| {
        apply_both(fleet, factor, names)?;
        pass(Duration::from_secs(2))
    })
}

/// Applies both files with a multiple of the rates, and a limit for each name.
fn apply_both(fleet: &Fleet, factor: u64, names: &[&str]) -> Result<()> {
    let service: Ipv4Addr = fleet.plan.clients[0].v4();
    let mut packets = "version = 2\n".to_owned();
    let mut requests = format!(
        "version = 2\n\n[[service]]\nname = \"counter\"\nendpoints = [\"http://{service}:{SERVICE_PORT}\"]\n\n\
         [[route]]\nname = \"all\"\npath = \"/\"\nservice = \"counter\"\nauth = []\n"
    );
    for name in names {
        packets += &format!(
            "\n[[limit]]\nname = \"{name}\"\nproto = \"udp\"\nports = [{LIMITED_PORT}]\nrate = \"{} packets/s\"\n",
            factor * PACKETS_PER_SECOND
        );
        requests += &format!(
            "\n[[limit]]\nname = \"{name}\"\nper = [\"customer\"]\nrate = \"{} requests/s\"\n",
            factor * REQUESTS_PER_SECOND
        );
    }
    for (name, text) in [("packets.toml", packets), ("requests.toml", requests)] {
        let file = fleet.directory().join(name);
        fs::write(&file, text)?;
        (fleet.operator).run(0, &["apply", &file.display().to_string()])?;
    }
    Ok(())
}

/// Floods all gates as one client, while the fleet has neither ZooKeeper nor a leader.
fn flood_without_leader(fleet: &mut Fleet) -> Result<Vec<Finding>> {
    let (leader, servers) = (fleet.leader()?, 0..fleet.ensemble.len());
    (servers.clone()).try_for_each(|server| fleet.ensemble.kill(server))?;
    fleet.kill(leader)?;
    pass(fleet.timing.recovery())?;

    let begin = clock::boot_time();
    let client = &fleet.plan.clients[0].namespace;
    let flood = |gate: Ipv4Addr| {
        let statuses = std::iter::repeat_with(|| request(gate, CLIENTS[1]).ok());
        let statuses = statuses.take_while(|_| clock::boot_time() < begin + FLOOD);
        statuses.filter(|status| *status == Some(200)).count()
    };
    let admitted = thread::scope(|scope| {
        let gates = fleet.plan.hosts.iter().map(|host| host.v4());
        let threads =
            Vec::from_iter(gates.map(|gate| scope.spawn(move || client.inside(|| flood(gate)))));
        let counts = threads.into_iter();
        counts
            .map(|thread| thread.join().expect("the flood cannot panic"))
            .sum::<Result<usize>>()
    })?;
    // The default burst is one second of the rate.
    let budget = REQUESTS_PER_SECOND as f64 * ((clock::boot_time() - begin).as_secs_f64() + 1.0);

    fleet.start(leader)?;
    servers
        .into_iter()
        .try_for_each(|server| fleet.ensemble.start(server))?;
    fleet.settle()?;
    Ok(vec![Finding::new(
        "admitted part of the budget in a flood of requests",
        100.0 * admitted as f64 / budget,
        (80.0, 110.0),
        "%",
    )])
}
