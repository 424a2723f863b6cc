//! The time of an admitted call in the farthest region, under a worldwide limit and under a regional one.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, TcpStream},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

use super::median_and_p99;
use crate::{
    clock,
    finding::{ANY, Finding},
    fleet::CALLS_PORT,
    interrupt,
    traffic::probe::EFFECT_WITHIN,
    world::{Region, World},
};

/// The actions, each of which has a limit with the scope of its name.
const SCOPES: [&str; 2] = ["world", "fleet"];
/// Number of turns of each scope.
const TURNS: usize = 20;
/// Number of customers, who call once in each turn. Their counters are spread over the region's gates.
const CUSTOMERS: usize = 250;
/// Timeout for a reply.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Number of lines in a reply: its length, three numbers, and three strings with their lengths.
const REPLY_LINES: usize = 10;

pub(super) fn measure(world: &World) -> Result<Vec<Finding>> {
    let host = &world.site(Region::Ap).namespace;
    let stream = host.inside(|| TcpStream::connect((Ipv4Addr::LOCALHOST, CALLS_PORT)))??;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut gate = BufReader::new(stream);
    // The first admitted turn creates the counters, and is not measured.
    for scope in SCOPES {
        clock::wait_for("admitted calls", EFFECT_WITHIN, || {
            take_turn(&mut gate, scope).ok()
        })?;
    }
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..TURNS {
        interrupt::check()?;
        for (scope, times) in SCOPES.into_iter().zip(&mut times) {
            times.extend(take_turn(&mut gate, scope)?);
        }
    }
    let figures = times.map(median_and_p99);
    let mut rows = Vec::new();
    for (scope, figures) in SCOPES.into_iter().zip(figures) {
        for (name, time) in ["median", "p99"].into_iter().zip(figures) {
            let what = format!("call in ap with scope = \"{scope}\", {name}");
            rows.push(Finding::new(what, time, ANY, "µs"));
        }
    }
    let [[worldwide, _], [regional, _]] = figures;
    rows.push(Finding::new(
        "difference of the medians",
        worldwide - regional,
        ANY,
        "µs",
    ));
    Ok(rows)
}

/// Makes a call for each customer, which must be admitted, and returns their times in microseconds.
fn take_turn(gate: &mut BufReader<TcpStream>, action: &str) -> Result<Vec<f64>> {
    let call = |customer: usize| {
        let words = ["WEIR.TAKE", action, "customer", &customer.to_string()];
        let words = words.map(|word| format!("${}\r\n{word}\r\n", word.len()));
        let message = format!("*{}\r\n{}", words.len(), words.concat());
        let begun = Instant::now();
        gate.get_mut().write_all(message.as_bytes())?;
        let reply: Vec<String> = gate.lines().take(REPLY_LINES).collect::<io::Result<_>>()?;
        let time = begun.elapsed();
        ensure!(
            reply.get(1).is_some_and(|allowed| allowed == ":1"),
            "a call was refused: {reply:?}"
        );
        Ok(time.as_secs_f64() * 1e6)
    };
    (0..CUSTOMERS).map(call).collect()
}
