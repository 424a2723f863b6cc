//! Limits that three gates share.

use std::time::{Duration, Instant};

use futures::future::join_all;
use nix::sys::signal::Signal;
use tokio::time::interval;

use super::streams::{Streams, open};
use crate::gateway::support::{Backend, Client, Gate, get, until};

const RATE: f64 = 20.0;
const BURST: f64 = 40.0;
const CUSTOMER: &str = "[[limit]]\nname = \"customer\"\nper = [\"customer\"]\nrate = \"20 requests/s\"\nburst = \"40 requests\"";
const SLOTS: &str = "[[limit]]\nname = \"slots\"\nconcurrent = \"10 requests\"";

/// Offers 100 requests/s to the gates in turn. Returns the number of admitted ones.
async fn offer(gates: &[Gate], requests: usize) -> f64 {
    let mut clients = join_all(gates.iter().map(|gate| Client::http1(gate.http))).await;
    let (mut ticks, mut admitted) = (interval(Duration::from_millis(10)), 0.0);
    for number in 0..requests {
        ticks.tick().await;
        match clients[number % gates.len()]
            .send(get("/", &[]))
            .await
            .status
        {
            200 => admitted += 1.0,
            status => assert_eq!(status, 429),
        }
    }
    admitted
}

/// Opens 100 requests at once, on the gates in turn. Returns the answers of the admitted ones.
async fn crowd(gates: &[Gate]) -> Vec<impl Sized + use<>> {
    let mut answers = join_all(gates.iter().cycle().take(100).map(open)).await;
    assert!(
        answers
            .iter()
            .all(|answer| [200, 429].contains(&answer.status().as_u16()))
    );
    answers.retain(|answer| answer.status() == 200);
    answers
}

#[tokio::test]
async fn three_gates_admit_the_rate_once() {
    let backend = Backend::echo().await;
    let gates = Gate::start_all(Gate::several::<3>(&backend.requests(CUSTOMER))).await;
    let begun = Instant::now();
    let admitted = offer(&gates, 300).await;
    let highest = BURST + RATE * (begun.elapsed().as_secs_f64() + 0.1);
    assert!(
        (RATE * 3.0..=highest).contains(&admitted),
        "{admitted} of {highest}"
    );
}

#[tokio::test]
async fn a_killed_gate_adds_at_most_one_burst() {
    let backend = Backend::echo().await;
    // One of the three owns the key.
    join_all((0..3).map(async |victim| {
        let members = Gate::several::<3>(&backend.requests(CUSTOMER));
        let mut gates = Gate::start_all(members).await;
        gates.swap(0, victim);
        let begun = Instant::now();
        let before = offer(&gates, 100).await;
        gates[0].signal(Signal::SIGKILL);
        let after = offer(&gates[1..], 200).await;
        let highest = 2.0 * BURST + RATE * (begun.elapsed().as_secs_f64() + 0.1);
        assert!(
            after >= RATE && before + after <= highest,
            "{before} + {after} of {highest}"
        );
    }))
    .await;
}

#[tokio::test]
async fn three_gates_hold_ten_requests_in_all() {
    let streams = Streams::start().await;
    let gates = Gate::start_all(Gate::several::<3>(&streams.backend.requests(SLOTS))).await;
    let held = crowd(&gates).await;
    assert_eq!(streams.backend.received().len(), held.len());
    // On a busy machine the owner may be late. Only its own decisions are exact.
    let is_exact = Gate::decided_without_owner(&gates).await == 0.0;
    assert!(held.len() == 10 || !is_exact, "{}", held.len());
    drop(held);
    until("all slots have returned", async || {
        let before = Gate::decided_without_owner(&gates).await;
        let held = crowd(&gates).await.len();
        let is_exact = Gate::decided_without_owner(&gates).await == before;
        assert!(held <= 10 || !is_exact, "{held}");
        held == 10 && is_exact
    })
    .await;
}

#[tokio::test]
async fn the_slots_of_a_killed_gate_return() {
    let streams = Streams::start().await;
    let mut gates = Gate::start_all(Gate::several::<3>(&streams.backend.requests(SLOTS))).await;
    let kept = [open(&gates[1]).await, open(&gates[2]).await];
    assert!(kept.iter().all(|answer| answer.status() == 200));
    let lost = crowd(&gates[..1]).await;
    assert_eq!(lost.len(), 8);
    gates[0].signal(Signal::SIGKILL);
    gates[0].ended().await;
    let (killed_at, mut held) = (Instant::now(), Vec::new());
    until("its slots have returned", async || {
        for gate in &gates[1..] {
            held.extend(Some(open(gate).await).filter(|answer| answer.status() == 200));
        }
        held.len() >= lost.len()
    })
    .await;
    eprintln!("the slots returned after {:?}", killed_at.elapsed());
    assert_eq!(held.len() + crowd(&gates[1..]).await.len(), lost.len());
}

#[tokio::test]
async fn three_gates_hold_five_of_ten_requests_for_wait() {
    let backend = Backend::echo().await;
    let limit = "[[limit]]\nname = \"paced\"\nrate = \"20 requests/s\"\nburst = \"1 requests\"\nwait = \"200ms\"";
    let gates = Gate::start_all(Gate::several::<3>(&backend.requests(limit))).await;
    // On a busy machine the requests may not arrive at once, so the round is repeated.
    until("five of ten are admitted", async || {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let begun = Instant::now();
        let replies = join_all(gates.iter().cycle().take(10).map(|gate| gate.get("/", &[]))).await;
        let admitted = replies.iter().filter(|reply| reply.status == 200).count();
        assert!(
            admitted as f64 <= 1.0 + RATE * begun.elapsed().as_secs_f64(),
            "{admitted} are paced"
        );
        admitted == 5
    })
    .await;
}

#[tokio::test]
async fn the_status_names_a_peer_with_another_secret_until_it_has_the_same() {
    let backend = Backend::echo().await;
    let with_secret = |gate: Gate, letter: &str| {
        let file = gate.write("peers.secret", &letter.repeat(32));
        gate.with("WEIR_SECRET_FILE", file.display()).start()
    };
    let [one, other] = Gate::several(&backend.requests(SLOTS));
    let gates = [with_secret(one, "a").await, with_secret(other, "b").await];
    for gate in &gates {
        until("the status names the cause", async || {
            gate.status().output.contains("the secret differs")
        })
        .await;
        gate.status().expect(
            0,
            &[
                "is a listed peer that this gate cannot reach",
                "the secret differs",
            ],
        );
    }
    gates[1].write("peers.secret", &"a".repeat(32));
    gates[1].reload().await;
    for gate in &gates {
        until("the warning has ended", async || {
            let status = gate.status();
            status.code == Some(0) && !status.output.contains("cannot reach")
        })
        .await;
    }
}
