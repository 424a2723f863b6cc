//! Customers that share one rate: three quiet ones beside a flood, and one alone.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use weir_bench_servers::{Checks, Setup, command};

use super::{
    Arguments,
    api::{Api, Client, limited_route},
    block_on,
};

/// The shared rate, in requests a second.
const RATE: u32 = 1_000;
/// The rate of a quiet customer, which is 80 % of its minimum.
const QUIET_RATE: f64 = 80.0;
/// The time in which a load uses up the burst.
const WARM_UP: Duration = Duration::from_secs(2);
/// The connections of a flood to each gate.
const CONNECTIONS: u32 = 20;

pub(super) fn tables() -> String {
    let plain = format!("rate = '{RATE} requests/s'\n");
    let fair = format!("{plain}minimum = {{ per = 'customer', part = '10%' }}\n");
    let strict = format!("{fair}promise = 'strict'\n");
    let spent = "[[limit]]\nname = 'quota'\nroutes = 'spent'\nper = 'customer'\nquota = '1G requests/month'\nplans.spent = '0 requests/month'\n";
    let limits = [
        ("plain", &plain),
        ("fair", &fair),
        ("strict", &strict),
        ("spent", &strict),
    ];
    limits
        .map(|(name, keys)| limited_route(name, keys))
        .concat()
        + spent
}

/// A server with one way to share the rate.
struct Contender<'a> {
    name: &'a str,
    servers: [SocketAddr; 3],
    path: &'a str,
    has_minimums: bool,
}

/// A success or a use below this shows on any machine that minimums do not work.
const MIN_PERCENT: f64 = 90.0;

pub(super) fn run(api: &mut Api, arguments: &Arguments, checks: &mut Checks) -> Result<()> {
    let noisy = api.add_key("noisy --plan spent");
    let quiet = ["quiet-1", "quiet-2", "quiet-3"].map(|name| api.add_key(name));
    let setup = Setup::new(&arguments.programs)?;
    let nginx = [SocketAddr::from((Ipv4Addr::LOCALHOST, setup.port)); 3];
    let command = setup.nginx(&nginx_file(setup.port, api.service.address, &noisy))?;
    let _nginx = block_on(setup.start(command))?;
    let time = Duration::from_secs(arguments.size(15, 2));
    for (name, servers, path, has_minimums) in [
        ("Weir, minimums", api.gates(), "/fair", true),
        ("Weir, strict minimums", api.gates(), "/strict", true),
        (
            "Weir, strict minimums, a quota refuses the flood",
            api.gates(),
            "/spent",
            true,
        ),
        ("Weir, no minimums", api.gates(), "/plain", false),
        ("nginx, each at most 100 %", nginx, "/100", false),
        ("nginx, each at most 70 %", nginx, "/70", false),
    ] {
        let contender = Contender {
            name,
            servers,
            path,
            has_minimums,
        };
        contender.beside_flood(&noisy, &quiet, time, checks)?;
        if path != "/spent" {
            contender.alone(api, &noisy, time / 2, checks)?;
        }
    }
    Ok(())
}

/// Returns two pairs of zones, each with the total and a ceiling for each customer. 70 % is the highest ceiling that
/// leaves three others their 10 %.
fn nginx_file(port: u16, service: SocketAddr, noisy: &str) -> String {
    let (zones, locations): (String, String) = [100, 70].map(|percent| {
        let own = RATE * percent / 100;
        let zones = format!(
            "limit_req_zone $server_port zone=all{percent}:1m rate={RATE}r/s;
            limit_req_zone $http_x_api_key zone=each{percent}:1m rate={own}r/s;"
        );
        let location = format!(
            "location = /{percent} {{ proxy_pass http://model;
                limit_req zone=each{percent} burst={own} nodelay; limit_req zone=all{percent} burst={RATE} nodelay; }}"
        );
        (zones, location)
    }).into_iter().unzip();
    format!(
        "{zones} limit_req_status 429; limit_req_log_level info; map_hash_bucket_size 128;
        map $http_x_api_key $customer {{ {noisy} noisy; default quiet; }}
        upstream model {{ server {service}; keepalive 64; }}
        server {{ listen 127.0.0.1:{port}; proxy_http_version 1.1; proxy_set_header Connection '';
            proxy_set_header x-customer $customer; {locations} }}"
    )
}

impl Contender<'_> {
    fn beside_flood(
        &self,
        noisy: &str,
        quiet: &[String; 3],
        time: Duration,
        checks: &mut Checks,
    ) -> Result<()> {
        let flood = self.flood(noisy, 10 * RATE, time)?;
        let results = thread::scope(|scope| {
            let clients = quiet
                .iter()
                .flat_map(|key| self.servers.map(|server| Client::new(server, key)));
            let threads =
                Vec::from_iter(clients.zip(0..).map(|(client, seed)| {
                    scope.spawn(move || self.send_quietly(client, seed, time))
                }));
            Vec::from_iter(
                threads
                    .into_iter()
                    .map(|thread| thread.join().expect("a client does not panic")),
            )
        });
        let percent = |all: Vec<bool>| {
            100.0 * all.iter().filter(|&&has_passed| has_passed).count() as f64 / all.len() as f64
        };
        checks.show(
            &format!("{}: flood, requests/s", self.name),
            rate_of(flood)?,
        );
        self.check(
            checks,
            "success of the others, %",
            percent(results.concat()),
        );
        self.check(
            checks,
            "success of their first requests, %",
            percent(results.iter().map(|own| own[0]).collect()),
        );
        Ok(())
    }

    /// Sends requests at random times, and returns for each whether it has passed.
    fn send_quietly(&self, mut client: Client, seed: u64, time: Duration) -> Vec<bool> {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut due = Instant::now();
        let end = due + time;
        let mut results = Vec::new();
        while due < end {
            thread::sleep(due - Instant::now());
            results.push(client.get(self.path) == Some(200));
            due += Duration::from_secs_f64(
                -(1.0 - random.f64()).ln() * self.servers.len() as f64 / QUIET_RATE,
            );
        }
        results
    }

    fn alone(&self, api: &Api, noisy: &str, time: Duration, checks: &mut Checks) -> Result<()> {
        let flood = self.flood(noisy, 3 * RATE, time)?;
        let [before, _] = api.service.served("noisy");
        let begun = Instant::now();
        thread::sleep(time);
        let rate = (api.service.served("noisy")[0] - before) as f64 / begun.elapsed().as_secs_f64();
        self.check(
            checks,
            "use of the rate by a lone customer, %",
            100.0 * rate / f64::from(RATE),
        );
        rate_of(flood).map(drop)
    }

    /// Starts `h2load` for each server, and returns when the burst is used up. The flood outlasts `time`.
    fn flood(&self, key: &str, per_s: u32, time: Duration) -> Result<Vec<Child>> {
        let start = |server| {
            let each = f64::from(per_s) / f64::from(CONNECTIONS) / self.servers.len() as f64;
            let seconds = (WARM_UP + time).as_secs() + 1;
            let words = format!(
                "--h1 -c {CONNECTIONS} --rps {each} -D {seconds} -H x-api-key:{key} http://{server}{}",
                self.path
            );
            command(Path::new("h2load"))
                .args(words.split(' '))
                .stdout(Stdio::piped())
                .spawn()
                .context("cannot run h2load")
        };
        let flood = self.servers.iter().map(start).collect();
        thread::sleep(WARM_UP);
        flood
    }

    fn check(&self, checks: &mut Checks, figure: &str, measured: f64) {
        let name = format!("{}: {figure}", self.name);
        match self.has_minimums {
            true => checks.bound(&name, measured, MIN_PERCENT..),
            false => checks.show(&name, measured),
        }
    }
}

/// Waits for the end of a flood, and returns the requests a second that got a response.
fn rate_of(flood: Vec<Child>) -> Result<f64> {
    let rate = |child: Child| {
        let summary = String::from_utf8(child.wait_with_output()?.stdout)?;
        let rate = summary
            .split_once(" req/s")
            .and_then(|(before, _)| before.rsplit(' ').next()?.parse::<f64>().ok());
        rate.with_context(|| format!("h2load has printed:\n{summary}"))
    };
    flood.into_iter().map(rate).sum()
}
