//! The work that an open page and `weir tail` add to a request on one gate.
//!
//! Callgrind slows the gate, but not its readers. Their work is thus spread over few requests, as on a quiet gate.

use std::{
    fs,
    path::Path,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use anyhow::{Result, ensure};
use weir_bench_servers::{Checks, callgrind, command};
use weir_testkit::{Gate, Process, Ran, Shop, http, wait_until};

const REQUESTS: u32 = 20_000;
/// The pause of the console's script between two requests for its page.
const REFRESH: Duration = Duration::from_secs(3);

struct Case {
    name: &'static str,
    numbers: &'static str,
    keys: u32,
    status: &'static str,
}

const CASES: [Case; 3] = [
    // The first run brings the key near its limit.
    Case {
        name: "an admitted request",
        numbers: "100k",
        keys: 1,
        status: "2xx",
    },
    Case {
        name: "a refusal of one client",
        numbers: "1",
        keys: 1,
        status: "4xx",
    },
    Case {
        name: "a refusal among 2,500 clients",
        numbers: "1",
        keys: 2_500,
        status: "4xx",
    },
];

pub(crate) fn run(against: Option<&Path>, checks: &mut Checks) -> Result<()> {
    let shop = Shop::start();
    for case in &CASES {
        let base = instructions(case, &start(case, &shop, against))?;
        let gate = start(case, &shop, None);
        let watched = watched(&gate, || instructions(case, &gate))?;
        checks.show(&format!("instructions of {}", case.name), base);
        checks.bar(
            &format!("instructions added to {}, %", case.name),
            100.0 * (watched / base - 1.0),
            ..=3.0,
        );
    }
    Ok(())
}

fn start(case: &Case, shop: &Shop, program: Option<&Path>) -> Gate {
    let limit = format!(
        "[[limit]]\nname = 'client'\nper = ['query:id']\nrate = '{} requests/day'\n",
        case.numbers
    );
    let mut gate = Gate::alone(&(shop.requests_file() + &limit), |launcher| {
        launcher.set("workers", "1");
        launcher.set_variable("PATH", "/usr/bin");
        // Callgrind is controlled through pipes in this directory.
        launcher.set_variable("TMPDIR", &std::env::temp_dir().to_string_lossy());
        program
            .into_iter()
            .for_each(|program| launcher.set_program(program));
    });
    let output = callgrind::output_option(&gate.path("counts"));
    gate.restart_within(&[&callgrind::WRAPPER[..], &[&output]].concat());
    gate
}

/// Runs `work` while `weir tail` runs, and while the console gets the requests of an open page.
fn watched<T>(gate: &Gate, work: impl FnOnce() -> T) -> T {
    let mut tail = Process::spawn(&mut gate.weir(&["tail"]), &gate.path("tail.log"));
    wait_until("`weir tail` runs", || tail.log().contains("waiting"));
    let (open, closed) = mpsc::channel::<()>();
    let console = gate.admin;
    let page = thread::spawn(move || {
        let fetch = |path| {
            assert!(
                http::get(console, path, "host: localhost\r\n")
                    .is_ok_and(|page| page.status == 200)
            )
        };
        for turn in
            (0..).take_while(|_| closed.recv_timeout(REFRESH) == Err(RecvTimeoutError::Timeout))
        {
            fetch("/requests");
            if turn % 3 == 0 {
                fetch("/history/all");
            }
        }
    });
    let result = work();
    drop(open);
    page.join().expect("the console responds");
    assert_eq!(tail.exit_status(), None, "`weir tail` has ended");
    result
}

fn instructions(case: &Case, gate: &Gate) -> Result<f64> {
    const CONNECTIONS: u32 = 16;
    // Each connection goes through the whole list.
    let urls = String::from_iter(
        (0..case.keys).map(|key| format!("http://{}/search?id={key}\n", gate.proxy)),
    );
    fs::write(gate.path("urls"), urls)?;
    let load = || {
        // With many keys, one connection with a pipeline keeps a key from coming several times in a row.
        let option = if case.keys > 1 { "-m" } else { "-c" };
        let words = format!("--h1 {option} {CONNECTIONS} -n {REQUESTS} -i");
        Ran::of(
            command(Path::new("h2load"))
                .args(words.split(' '))
                .arg(gate.path("urls")),
        )
        .text()
    };
    let summary = std::cell::Cell::default();
    let all = callgrind::instructions(gate.process.id(), &gate.path("counts"), || {
        Ok(summary.replace(load()))
    })?;
    let summary = summary.take();
    ensure!(
        summary.contains(&format!("{REQUESTS} {}", case.status)),
        "unexpected responses:\n{summary}"
    );
    Ok(all / f64::from(REQUESTS))
}
