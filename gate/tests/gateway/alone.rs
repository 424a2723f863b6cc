//! The counters of a gate with neither a fleet nor members, through reloads and restarts.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use nix::sys::signal::Signal;
use tokio::sync::Semaphore;

use super::support::{Backend, Client, Gate, Load, Raw, answer, get, until};

const QUOTA: usize = 1_000_000;

fn requests(backend: &Backend) -> String {
    backend.requests(&format!(
        "[[limit]]\nname = \"month\"\nquota = \"{QUOTA} requests/month\""
    ))
}

/// Sends a request, and returns the number of those that the gate has counted, this one included.
async fn counted(gate: &Gate) -> usize {
    let reply = gate.get("/", &[]).await;
    let left = reply
        .header("ratelimit")
        .unwrap()
        .split(';')
        .nth(1)
        .unwrap();
    QUOTA - left.strip_prefix("r=").unwrap().parse::<usize>().unwrap()
}

/// Returns the files of counters in a directory.
fn files(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let files =
        entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("counters-"));
    files.map(|entry| entry.path()).collect()
}

fn sizes(directory: &Path) -> Vec<u64> {
    files(directory)
        .iter()
        .filter_map(|file| Some(file.metadata().ok()?.len()))
        .collect()
}

async fn start_again(gate: &mut Gate) {
    gate.spawn();
    gate.serving().await;
}

#[tokio::test]
async fn counters_survive_a_stop_and_a_kill() {
    let backend = Backend::echo().await;
    let mut gate = Gate::new(&requests(&backend)).start().await;
    assert_eq!(counted(&gate).await, 1);
    gate.signal(Signal::SIGTERM);
    assert!(gate.ended().await.success());
    start_again(&mut gate).await;
    let directory = gate.directory().join("state/alone");
    gate.logs(&directory.display().to_string()).await;
    let before = sizes(&directory);
    assert_eq!(before.len(), 1, "the earlier file is deleted");
    assert_eq!(counted(&gate).await, 2);
    until("the count is written", async || sizes(&directory) != before).await;
    start_again(&mut gate).await;
    assert_eq!(counted(&gate).await, 3);
    gate.signal(Signal::SIGTERM);
    gate.ended().await;
    for entry in fs::read_dir(&directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_file() {
            fs::write(&path, &fs::read(&path).unwrap()[..20]).unwrap();
        }
    }
    start_again(&mut gate).await;
    gate.logs("using only a part of the counters").await;
    assert_eq!(counted(&gate).await, 1);
}

#[tokio::test]
async fn overlapping_reloads_lose_no_count() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&requests(&backend)).set_text("timeouts.drain_idle", "30s");
    let gate = gate.start().await;
    let mut load = Load::start(gate.http);
    // Each of these connections keeps one process running.
    let mut idle = Vec::new();
    for _ in 0..4 {
        let mut client = Client::http1(gate.http).await;
        client.send(get("/", &[])).await;
        idle.push(client);
        gate.reload().await;
    }
    load.goes_on().await;
    for mut client in idle {
        assert_eq!(client.send(get("/", &[])).await.status, 200);
    }
    load.finish().await;
    until("only the last process runs", async || {
        gate.running().len() == 1
    })
    .await;
    assert_eq!(counted(&gate).await, backend.received().len());
    assert!(!gate.log().contains("lost the link"), "{}", gate.log());
}

#[tokio::test]
async fn without_a_state_dir_each_requests_file_has_a_directory_of_the_user() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&requests(&backend)).without("state_dir");
    // The path of a socket below it is longer than the kernel accepts.
    let home = gate.directory().join("long".repeat(30));
    let mut gate = gate.with("XDG_STATE_HOME", home.display());
    gate.write("other.toml", &requests(&backend));
    for (file, expected) in [("edge.toml", 1), ("other.toml", 1), ("./edge.toml", 2)] {
        let mut command = gate.command(&[]);
        command
            .args(["--requests", file])
            .current_dir(gate.directory());
        gate.spawn_as(command);
        gate.serving().await;
        assert_eq!(counted(&gate).await, expected, "{file}");
        gate.logs(&home.join("weir").display().to_string()).await;
        assert!(!gate.log().contains("cannot create"));
        gate.signal(Signal::SIGTERM);
        gate.ended().await;
    }
}

#[tokio::test]
async fn a_gate_that_cannot_write_warns_and_counts_in_memory() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&requests(&backend));
    let obstacle = gate.write("state", "a file in place of the directory");
    let mut gate = gate.start().await;
    gate.logs("counting in memory").await;
    assert_eq!(counted(&gate).await, 1);
    fs::remove_file(obstacle).unwrap();
    gate.logs("keeping the counters on disk").await;
    start_again(&mut gate).await;
    assert_eq!(counted(&gate).await, 2);
}

#[tokio::test]
async fn a_stop_soon_after_reloads_keeps_the_costs_of_responses_in_flight() {
    let responses = Arc::new(Semaphore::new(0));
    let allowed = responses.clone();
    let backend = Backend::with(move |request| {
        let allowed = allowed.clone();
        async move {
            if request.target != "/" {
                allowed.acquire().await.unwrap().forget();
            }
            answer(200, format!("{{\"cost\": {}}}", request.target.len() * 10))
        }
    })
    .await;
    let requests = backend.requests(&format!(
        "[[limit]]\nname = 'month'\nquota = '{QUOTA} tokens/month'\ncost.response_json = 'cost'\nreserve = '50 tokens'"
    ));
    let mut gate = Gate::new(&requests).start().await;
    let mut clients = Vec::new();
    for target in ["/a", "/costs-more"] {
        let request = format!("GET {target} HTTP/1.1\r\nhost: a\r\n\r\n");
        clients.push(Raw::send(gate.http, request).await);
    }
    until("the service has both", async || {
        backend.received().len() == 2
    })
    .await;
    let directory = gate.directory().join("state/alone");
    for _ in 0..2 {
        let before = files(&directory);
        gate.reload().await;
        until("the old process has closed its file", async || {
            files(&directory).is_disjoint(&before)
        })
        .await;
    }
    gate.signal(Signal::SIGTERM);
    until("the last process waits or has ended", async || {
        let log = gate.log();
        let last_lines = log.split_once("stopping").map_or("", |(_, rest)| rest);
        last_lines.contains("waiting for the last requests of the previous process")
            || gate.running().len() == 1
    })
    .await;
    responses.add_permits(2);
    for client in &mut clients {
        assert_eq!(client.reply().await.unwrap().status, 200);
    }
    until("all processes end", async || gate.running().is_empty()).await;
    start_again(&mut gate).await;
    assert_eq!(counted(&gate).await, 20 + 110 + 50);
}
