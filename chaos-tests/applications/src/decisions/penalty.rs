//! The manual's login with a penalty and a reset, under parallel guesses, reloads and restarts.

use std::{
    thread,
    time::{Duration, Instant},
};

use weir_chaos_arguments::applications::Test;
use weir_testkit::{Process, Signal, end_gate, wait_until};

use super::{
    client::{Client, Kind},
    gate, manual,
};
use crate::host::command;

/// The limit alone would have room again after 20 minutes.
const LOCKED: &str = "locked for 2 h";
const THREE_WRONG: &str = "wrong, wrong, wrong";

pub(crate) fn run(test: &Test) {
    manual::write_file("penalty.py");
    let requests = format!("version = 2\n{}", manual::entries("sign-in"));
    let mut running = gate(&requests, None);
    let mut login = Process::spawn_piped(&mut command("python3 penalty_client.py"));
    lock(&mut login, "bystander");
    let kinds = [Kind::RedisPy, Kind::Curl, Kind::RedisCli];
    let rounds = if test.short { 2 } else { 12 };
    for (round, kind) in (0..rounds).zip(kinds.into_iter().cycle()) {
        let mut replace_gate = || {
            if round % 2 == 0 {
                end_gate(&running, Signal::SIGHUP);
            } else {
                end_gate(&running, Signal::SIGTERM);
                running = gate(&requests, None);
            }
        };
        let account = format!("user-{round}");
        for _ in 0..3 {
            assert_eq!(login.ask(&format!("{account} a b")), "wrong, wrong");
            assert_eq!(login.ask(&format!("{account} right")), "welcome");
        }
        lock(&mut login, &account);
        replace_gate();
        assert_eq!(login.ask(&format!("{account} right")), LOCKED);
        let reset = format!("WEIR.RESET sign-in account {account}");
        assert_eq!(Client::start(kind, None).send(&[&reset]), ["1"]);
        replace_gate();
        lock(&mut login, &account);
        assert_eq!(login.ask("bystander right"), LOCKED);
        println!("{account} was locked, and reset by {kind:?}");
    }
    resets_in_a_reload_last(&running);
    resets_leave_the_address_counted();
    end_gate(&running, Signal::SIGTERM);
    penalty_ends(&requests, &mut login);
}

/// Makes 16 guesses at once, of which exactly three must reach the check of the password.
#[track_caller]
fn lock(login: &mut Process, account: &str) {
    let results = login.ask(&format!("{account}{}", " guess".repeat(16)));
    assert_eq!(results, format!("{LOCKED}, ").repeat(13) + THREE_WRONG);
}

/// Resets locked accounts from the start of a reload until after its end. The old process must bring no lock back.
fn resets_in_a_reload_last(gate: &Process) {
    const ACCOUNTS: usize = 100;
    const PAUSE: Duration = Duration::from_millis(100);
    let call = |verb, number| {
        format!("WEIR.{verb} sign-in account locked-{number} address 203.0.113.{number}")
    };
    let mut client = Client::start(Kind::RedisPy, None);
    for number in 0..ACCOUNTS {
        assert!(client.send(&[call("TAKE", number).as_str(); 4])[3].starts_with("0,"));
    }
    thread::scope(|scope| {
        let reload = scope.spawn(|| end_gate(gate, Signal::SIGHUP));
        for number in 0..ACCOUNTS {
            client.expect(&call("RESET", number), "1");
            if !reload.is_finished() {
                thread::sleep(PAUSE);
            }
        }
    });
    // After a further reload, the file of the first process has certainly been read.
    end_gate(gate, Signal::SIGHUP);
    for number in 0..ACCOUNTS {
        client.expect(&call("PEEK", number), "1,3,");
    }
}

fn resets_leave_the_address_counted() {
    let mut client = Client::start(Kind::RedisPy, None);
    let [take, reset] =
        ["TAKE", "RESET"].map(|verb| format!("WEIR.{verb} sign-in account own address 192.0.2.9"));
    for _ in 0..20 {
        client.expect(&take, "1,");
        client.expect(&reset, "1");
    }
    let refusal = client.expect(&take, "0,");
    assert!(refusal.contains("attempts-per-address"), "{refusal}");
}

/// Shortens the recipe's times, and checks that a penalty outlasts the limit's own wait and then ends.
fn penalty_ends(requests: &str, login: &mut Process) {
    const PENALTY: Duration = Duration::from_secs(3);
    let requests = requests
        .replace("3 requests/h", "3 requests/s")
        .replace("\"2h\"", &format!("'{PENALTY:?}'"));
    let _gate = gate(&requests, None);
    let begun = Instant::now();
    wait_until("the account is locked", || {
        login.ask("patient a b c d").contains("locked")
    });
    wait_until("the penalty ends", || {
        login.ask("patient right") == "welcome"
    });
    assert!(begun.elapsed() >= PENALTY, "the penalty has ended early");
}
