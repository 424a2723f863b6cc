//! The work that an open page and `weir tail` add to a request on one gate.
//!
//! A gate also works by the clock, for its timers and its readers. Under Callgrind the same load takes a different time
//! in each run. That work is therefore measured in a pause too, and each run is corrected to the same rate of requests.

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
/// Requests a second. It is the rate of a quiet gate, on which readers weigh most.
const RATE: f64 = 1_000.0;
/// The time without requests. The page asks for its history twice in it.
const PAUSE: Duration = REFRESH.saturating_mul(6);
/// The pause of the console's script between two requests for its page.
const REFRESH: Duration = Duration::from_secs(3);
/// The recorded bound of the instructions that the views add to a request.
const MAX_ADDED_INSTRUCTIONS: f64 = 1_200.0;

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

/// The instructions for one request.
struct Cost {
    /// At the rate that the run has reached.
    counted: f64,
    /// At [`RATE`].
    corrected: f64,
}

pub(super) fn run(against: Option<&Path>, checks: &mut Checks) -> Result<()> {
    let shop = Shop::start();
    for case in &CASES {
        let base = instructions(case, &start(case, &shop, against))?;
        let gate = start(case, &shop, None);
        let watched = watched(&gate, || instructions(case, &gate))?;
        let added = |of: fn(&Cost) -> f64| 100.0 * (of(&watched) / of(&base) - 1.0);
        checks.show(&format!("instructions of {}", case.name), base.corrected);
        checks.show(
            &format!("instructions added to {}, uncorrected, %", case.name),
            added(|cost| cost.counted),
        );
        checks.show(
            &format!("instructions added to {}, %", case.name),
            added(|cost| cost.corrected),
        );
        checks.bound(
            &format!("instructions added to {}", case.name),
            watched.corrected - base.corrected,
            ..=MAX_ADDED_INSTRUCTIONS,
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
        launcher.prepare_for_callgrind();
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

fn instructions(case: &Case, gate: &Gate) -> Result<Cost> {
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
    load();
    let counts = gate.path("counts");
    let mut counter = callgrind::Counter::start(gate.process.id(), &counts)?;
    let summary = load();
    let loaded = counter.take()?;
    ensure!(
        summary.contains(&format!("{REQUESTS} {}", case.status)),
        "unexpected responses:\n{summary}"
    );
    thread::sleep(PAUSE);
    let idle = counter.take()?;
    let requests = f64::from(REQUESTS);
    let missing_seconds = requests / RATE - loaded.seconds;
    Ok(Cost {
        counted: loaded.instructions / requests,
        corrected: (loaded.instructions + missing_seconds * idle.instructions / idle.seconds)
            / requests,
    })
}
