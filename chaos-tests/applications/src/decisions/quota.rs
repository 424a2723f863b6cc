//! The manual's FastAPI and Express applications share a strict quota through three gates, while gates are killed.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};

use weir_chaos_arguments::applications::Test;
use weir_testkit::{Fleet, Process, avoid_midnight, http, wait_until};

use super::manual;
use crate::host::{address, command, serve_with};

const HOSTS: usize = 3;
/// The ports of the applications on each host.
const FASTAPI: [u16; HOSTS] = [8000, 8001, 8002];
const EXPRESS: [u16; HOSTS] = [3000, 3001, 3002];
/// Each application has one user, who sends one request at a time.
const USERS: usize = 2 * HOSTS;

/// The responses of all applications.
#[derive(Default)]
struct Tally {
    sent: AtomicUsize,
    unavailable: AtomicUsize,
}

pub(crate) fn run(test: &Test) {
    avoid_midnight();
    let (quota, kills) = if test.short { (600, 2) } else { (10_000, 20) };
    let requests = manual::file("fleet.toml").replace("10k", &quota.to_string());
    let mut fleet = Fleet::start(&requests, |_| {});
    manual::write_file("sms.py");
    manual::write_file("sms.mjs");
    let _applications: [_; HOSTS] = std::array::from_fn(|host| applications(&fleet, host));
    let tally = Tally::default();

    for _ in 0..kills {
        let owner = find_owner(&fleet, &tally);
        let share = quota / (kills + 1) / USERS;
        let before = tally.sent.load(Relaxed);
        thread::scope(|scope| {
            scope.spawn(|| each_user(|port| (0..share).for_each(|_| assert!(tally.send(port)))));
            wait_until("the users send", || {
                tally.sent.load(Relaxed) > before + USERS
            });
            kill_and_restart(&mut fleet, owner);
        });
    }
    each_user(|port| {
        while tally.sent.load(Relaxed) <= quota {
            if !tally.send(port) {
                break;
            }
        }
    });
    if !test.short {
        (0..HOSTS).for_each(|host| kill_and_restart(&mut fleet, host));
    }
    each_user(|port| assert!(!tally.send(port), "the spent quota has admitted a call"));

    let sent = tally.sent.into_inner();
    let unavailable = tally.unavailable.into_inner();
    println!("{sent} of {quota} sent through {kills} kills; {unavailable} responses were 503");
    assert!(sent <= quota, "the quota is exceeded");
    // Only a call that was under way at a kill, or that timed out, may count without a message.
    assert!(
        quota - sent <= kills * USERS + unavailable,
        "too much of the quota is unused"
    );
    assert!(
        test.short || sent >= quota * 99 / 100,
        "more than 1 % of the quota is unused"
    );
}

/// Returns the host whose gate admits a call without asking another. No user may send meanwhile.
fn find_owner(fleet: &Fleet, tally: &Tally) -> usize {
    let mut host = 0;
    wait_until("a gate owns the counter", || {
        host = (host + 1) % HOSTS;
        let asked = || fleet.gates[host].metric("weir_peer_requests_total");
        let before = asked();
        tally.send(EXPRESS[host]) && asked() == before
    });
    host
}

/// Kills a gate, and starts it again once the others have taken over its counters.
fn kill_and_restart(fleet: &mut Fleet, host: usize) {
    const PARTITIONS: u64 = 256;
    fleet.gates[host].process.kill();
    wait_until("the other gates own all partitions", || {
        let others = (0..HOSTS).filter(|other| *other != host);
        let owned = others.map(|other| fleet.gates[other].metric("weir_partitions_owned"));
        owned.sum::<u64>() == PARTITIONS
    });
    fleet.gates[host].restart();
    fleet.wait_until_settled();
}

fn applications(fleet: &Fleet, host: usize) -> [Process; 2] {
    let uvicorn = format!(
        "python3 -m uvicorn sms:app --no-access-log --port {}",
        FASTAPI[host]
    );
    [
        (uvicorn.as_str(), FASTAPI[host]),
        ("node sms.mjs", EXPRESS[host]),
    ]
    .map(|(line, port)| {
        let mut server = command(line);
        server.env("WEIR_PORT", fleet.gates[host].redis.port().to_string());
        serve_with(server.env("PORT", port.to_string()), port)
    })
}

/// Runs a function for the ports of all applications at the same time.
fn each_user(user: impl Fn(u16) + Sync) {
    let user = &user;
    thread::scope(|scope| {
        for port in FASTAPI.into_iter().chain(EXPRESS) {
            scope.spawn(move || user(port));
        }
    });
}

impl Tally {
    /// Asks an application for a message until it decides. Returns false if the quota is spent.
    fn send(&self, port: u16) -> bool {
        let mut status = 0;
        wait_until("the application decides", || {
            let response =
                http::send(address(port), "POST", "/sms/+15550100", "").expect("a response");
            status = response.status;
            match status {
                200 => _ = self.sent.fetch_add(1, Relaxed),
                503 => _ = self.unavailable.fetch_add(1, Relaxed),
                429 => assert!(response.header("retry-after").is_some(), "{response}"),
                _ => panic!("port {port}: {response}"),
            }
            status != 503
        });
        status == 200
    }
}
