//! The row with real programs: `nsd` answers on three hosts, and each established client is a `dnsperf`.

use std::{fs, net::Ipv4Addr, path::Path, time::Duration};

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use super::{
    CALM, CLIENTS_RATE, RATE, SEED,
    figures::{Figures, percent},
};
use crate::{
    clock,
    fleet::{
        Plan,
        plan::{INTERFACE, Site},
    },
    process::Server,
    progress,
    traffic::{self, Class, Mix, Senders, Stream},
};

pub(super) const HOSTS: usize = 3;
/// Number of clients. Each has its own address, and sends to one host.
const CLIENTS: u8 = 12;
/// Last byte of the first client's address.
const FIRST_CLIENT: u8 = 10;
/// Rate of the flood to all hosts together, in packets per second.
const FLOOD_RATE: f64 = 10.0 * RATE;
/// Time for a server to start, and for a client to end after its last query.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(20);
/// Minimum per cent of answered queries before the flood. Below it the set-up is faulty.
const MIN_CALM_PERCENT: f64 = 90.0;

const ZONE: &str = "$ORIGIN test.\n$TTL 60\n@ SOA ns hostmaster 1 60 60 60 60\n@ NS ns\nns A 192.0.2.53\nquery A 192.0.2.1\n";

pub(super) fn play(plan: &Plan, length: Duration) -> Result<Figures> {
    let directory = TempDir::new()?;
    let directory = directory.path();
    fs::write(directory.join("zone"), ZONE)?;
    fs::write(directory.join("queries"), "query.test A\n")?;
    let servers = plan.hosts.iter().map(|host| start_server(host, directory));
    let _servers: Vec<Server> = servers.collect::<Result<_>>()?;
    let site = &plan.clients[0];
    for client in 0..CLIENTS {
        let address = address(site, client);
        site.namespace
            .ip(&format!("address add {address}/24 dev {INTERFACE}\n"))?;
    }
    let streams = plan.hosts.iter().map(|host| Stream {
        path: traffic::Path::from_client(site, host),
        senders: Senders::random(),
    });
    let flood = Mix::start(&site.namespace, INTERFACE, &Vec::from_iter(streams), SEED)?;

    progress::note(&format!("{}: calm for {} s", plan.name, CALM.as_secs()));
    let (sent, answered) = query(plan, directory, CALM)?;
    anyhow::ensure!(
        percent(answered, sent) >= Some(MIN_CALM_PERCENT),
        "only {answered} of {sent} queries were answered without a flood"
    );
    progress::note(&format!("{}: flood for {} s", plan.name, length.as_secs()));
    let begin = clock::boot_time();
    flood.set_rates(&[FLOOD_RATE / HOSTS as f64; HOSTS]);
    let (sent, answered) = query(plan, directory, length)?;
    let flood_rate =
        flood.offered(Class::Flood) as f64 / (clock::boot_time() - begin).as_secs_f64();
    Ok(Figures {
        offered_per_second: flood_rate + sent / length.as_secs_f64(),
        established_percent: percent(answered, sent),
        ..Figures::default()
    })
}

fn address(site: &Site, client: u8) -> Ipv4Addr {
    let [a, b, c, _] = site.v4().octets();
    Ipv4Addr::new(a, b, c, FIRST_CLIENT + client)
}

/// Starts a server that has only the zone, and no rate limit of its own.
fn start_server(host: &Site, directory: &Path) -> Result<Server> {
    let file = |extension: &str| directory.join(&host.name).with_extension(extension);
    let text = format!(
        r#"server:
    ip-address: {address}
    username: ""
    database: ""
    pidfile: ""
    zonesdir: "{directory}"
    xfrdir: "{directory}"
    xfrdfile: ""
    zonelistfile: "{list}"
    rrl-ratelimit: 0
remote-control:
    control-enable: no
zone:
    name: test
    zonefile: zone
"#,
        address = host.v4(),
        directory = directory.display(),
        list = file("list").display(),
    );
    fs::write(file("conf"), text)?;
    let mut nsd = host.namespace.command("nsd");
    let server = Server::start(nsd.args(["-d", "-c"]).arg(file("conf")), &file("log"))?;
    let log = || fs::read_to_string(file("log")).unwrap_or_default();
    clock::wait_for("the start of nsd", PROGRAM_TIMEOUT, || {
        log().contains("nsd started").then_some(())
    })
    .with_context(log)?;
    Ok(server)
}

/// Runs all clients for a time. Returns the numbers of sent and of answered queries.
fn query(plan: &Plan, directory: &Path, length: Duration) -> Result<(f64, f64)> {
    let site = &plan.clients[0];
    let log = |client: u8| directory.join(format!("client{client}.log"));
    let start = |client: u8| {
        // A query is lost after a second, and lost ones must not hold later ones back.
        let options = format!(
            "-s {server} -a {source} -l {seconds} -Q {rate} -t 1 -q 1000",
            server = plan.hosts[usize::from(client) % HOSTS].v4(),
            source = address(site, client),
            seconds = length.as_secs(),
            rate = CLIENTS_RATE / f64::from(CLIENTS),
        );
        let mut dnsperf = site.namespace.command("dnsperf");
        dnsperf
            .args(options.split(' '))
            .arg("-d")
            .arg(directory.join("queries"));
        Server::start(&mut dnsperf, &log(client))
    };
    let _clients: Vec<Server> = (0..CLIENTS).map(start).collect::<Result<_>>()?;
    clock::wait_until(clock::boot_time() + length)?;
    let mut totals = (0.0, 0.0);
    for client in 0..CLIENTS {
        let text = || fs::read_to_string(log(client)).unwrap_or_default();
        let counts = clock::wait_for("the report of dnsperf", PROGRAM_TIMEOUT, || counts(&text()));
        let (sent, answered) = counts.with_context(text)?;
        totals = (totals.0 + sent, totals.1 + answered);
    }
    Ok(totals)
}

/// Returns the numbers of queries and of responses without an error from a complete report of `dnsperf`.
fn counts(report: &str) -> Option<(f64, f64)> {
    let number_after = |label: &str| {
        report
            .split_once(label)?
            .1
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    };
    number_after("Run time (s):")?;
    Some((
        number_after("Queries sent:")?,
        number_after("NOERROR").unwrap_or(0.0),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_reports_are_read() {
        let report = "Statistics:\n\n  Queries sent:         750\n  Queries completed:    72 (9.60%)\n\n  \
                      Response codes:       NOERROR 70 (97.22%), REFUSED 2 (2.78%)\n  Run time (s):         30.0\n";
        assert_eq!(counts(report), Some((750.0, 70.0)));
        assert_eq!(
            counts(&report.replace("NOERROR 70 (97.22%), ", "")),
            Some((750.0, 0.0))
        );
        let end = report.find("30.0").unwrap();
        assert!((0..=end).all(|length| counts(&report[..length]).is_none()));
    }
}
