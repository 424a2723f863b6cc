//! The work that each feature adds to an authenticated request on one gate.
//!
//! Differences of a few percent vanish in the noise of CPU times, so Callgrind also counts instructions. It counts
//! none of the kernel, which makes the relative differences larger than they are.

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use weir_bench_servers::{Checks, Cpus, Programs, Server, Setup, callgrind, command, median};
use weir_testkit::{Ran, program};

use super::{
    Arguments,
    api::{head, limited_route, wait_for_status},
    block_on,
};

const KEY: &str = "the-key-of-this-benchmark-0123456789";

/// The requests of one turn.
const REQUESTS: u32 = 20_000;

/// The state of a gate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Variant {
    Plain,
    Minimum,
    /// Usage records and 100,000 overrides, one of them the client's.
    Customers,
    AccessLog,
}

/// The variants beside the plain one, with the recorded bounds of the instructions that they add to a request.
const COMPARED: [(Variant, &str, f64); 3] = [
    (Variant::Minimum, "a minimum", 5_500.0),
    (Variant::Customers, "overrides and usage records", 2_300.0),
    (Variant::AccessLog, "the access log", 5_300.0),
];

pub(super) fn run(arguments: &Arguments, checks: &mut Checks) -> Result<()> {
    let programs = &arguments.programs;
    let cpus = Cpus::new()?;
    cpus.pin(0)?;
    let backend = nginx(programs, "", "return 200 ok;")?;
    cpus.pin(1)?;
    let plain = gate(programs, Variant::Plain, backend.port, false)?.0;
    let base = instructions(programs, Variant::Plain, backend.port)?;
    checks.show("instructions of a plain request", base);
    for (variant, name, most_added) in COMPARED {
        cpus.pin(1)?;
        let added = instructions(programs, variant, backend.port)? - base;
        let figure = format!("instructions added by {name}");
        checks.show(&format!("{figure}, %"), 100.0 * added / base);
        checks.bound(&figure, added, ..=most_added);
        let other = gate(programs, variant, backend.port, false)?.0;
        cpus.pin(0)?;
        checks.show(
            &format!("CPU time added by {name}, %"),
            added_time(&plain, &other, arguments)?,
        );
    }
    cpus.pin(1)?;
    let upstream = format!(
        "upstream model {{ server 127.0.0.1:{}; keepalive 64; keepalive_requests 1000000000; }}",
        backend.port
    );
    let forward =
        "proxy_pass http://model; proxy_http_version 1.1; proxy_set_header Connection '';";
    let [silent, logging] = ["", "access_log access.log;"]
        .map(|log| nginx(programs, &upstream, &format!("{log} {forward}")));
    cpus.pin(0)?;
    checks.show(
        "CPU time added by the access log of nginx, %",
        added_time(&silent?, &logging?, arguments)?,
    );
    Ok(())
}

fn nginx(programs: &Programs, http: &str, location: &str) -> Result<Server> {
    let setup = Setup::new(programs)?;
    let command = setup.nginx(&format!(
        "{http} server {{ listen 127.0.0.1:{}; location / {{ {location} }} }}",
        setup.port
    ))?;
    block_on(setup.start(command))
}

/// Starts a gate with a shared rate and a quota for each customer. Returns it with the file of Callgrind's counts.
fn gate(
    programs: &Programs,
    variant: Variant,
    backend: u16,
    is_counted: bool,
) -> Result<(Server, PathBuf)> {
    let setup = Setup::new(programs)?;
    let mut requests = head((Ipv4Addr::LOCALHOST, backend).into())
        + &limited_route("chat", "per = 'customer'\nquota = '1G requests/month'")
        + "[[limit]]\nname = 'shared'\nrate = '1M requests/s'\n";
    let mut host = "workers = 1\n".to_owned();
    let log = setup.write("log", "")?;
    match variant {
        Variant::Plain => {}
        Variant::Minimum => requests += "minimum = { per = 'customer', part = '50%' }",
        Variant::AccessLog => host += &format!("log.access = {log:?}"),
        Variant::Customers => {
            host += &format!("log.usage = {log:?}");
            let line = |number| {
                format!(
                    r#"{{"customer":"partners/customer-{number}","limit":"chat","quota":"2G requests/month"}}"#
                )
            };
            setup.write(
                "edge.customers",
                Vec::from_iter((0..100_000).map(line)).join("\n"),
            )?;
        }
    }
    let mut gate = setup.gate(&requests, &host)?;
    let mut weir = Command::new(program("weir"));
    weir.args("key add partners customer-4711 --from-stdin --file".split(' '))
        .arg(log.with_file_name("edge.toml"));
    Ran::with_input(weir, KEY).text();
    let counts = log.with_file_name("counts");
    if is_counted {
        let mut counted = command(Path::new(callgrind::WRAPPER[0]));
        counted
            .args(&callgrind::WRAPPER[1..])
            .arg(callgrind::output_option(&counts));
        counted.args(gate.get_args().skip_while(|word| *word != programs.gate));
        gate = counted;
    }
    let server = block_on(setup.start(gate))?;
    wait_for_status(&[(Ipv4Addr::LOCALHOST, server.port).into()], KEY, 200);
    Ok((server, counts))
}

/// Returns the instructions of one request.
fn instructions(programs: &Programs, variant: Variant, backend: u16) -> Result<f64> {
    let (server, counts) = gate(programs, variant, backend, true)?;
    load(&server)?;
    let mut counter = callgrind::Counter::start(server.process.id(), &counts)?;
    load(&server)?;
    Ok(counter.take()?.instructions / f64::from(REQUESTS))
}

/// Returns the median over pairs of turns, in percent.
fn added_time(base: &Server, other: &Server, arguments: &Arguments) -> Result<f64> {
    let ratios: Result<Vec<_>> = (0..arguments.size(21, 1))
        .map(|_| Ok(load(other)? / load(base)?))
        .collect();
    Ok(100.0 * (median(ratios?.into_iter()) - 1.0))
}

/// Sends the requests of a turn, and returns the seconds of CPU time that the server has spent.
fn load(server: &Server) -> Result<f64> {
    let before = server.process.cpu_time()?;
    let words = format!(
        "--h1 -c 64 -n {REQUESTS} -H x-api-key:{KEY} http://127.0.0.1:{}/chat",
        server.port
    );
    let summary = Ran::of(command(Path::new("h2load")).args(words.split(' '))).text();
    ensure!(
        summary.contains(&format!("{REQUESTS} 2xx")),
        "requests have failed:\n{summary}"
    );
    Ok((server.process.cpu_time()? - before).as_secs_f64())
}
