//! The process: start, changed files, the admin port, the rate limit service, reload and stop.

use std::{
    collections::BTreeSet, fs, net::TcpListener, os::unix::net::UnixDatagram, process::Command,
    sync::Arc,
};

use nix::sys::signal::Signal;
use tokio::{net::TcpStream, sync::Semaphore};
use tonic::transport::Endpoint;
use weir_ratelimit::wire::ratelimit::{Code, rate_limit_service_client::RateLimitServiceClient};

use super::support::{
    Backend, Client, Gate, Load, PROGRAM, Process, answer, free_address, get,
    ratelimit::{limits, request},
    until,
};

const FIVE_A_MONTH: &str = "[[limit]]\nname = \"five\"\nquota = \"5 requests/month\"";

/// Adds the rate limit service, with a limit of two for the descriptor `k`.
fn with_service(gate: Gate, listen: impl ToString) -> Gate {
    let file = gate.write("ratelimit/edge.yaml", &limits("- {key: k, <2>}"));
    gate.set_text("ratelimit.listen", listen)
        .set_text("ratelimit.files", file.parent().unwrap().display())
}

async fn ask(url: &str, descriptors: &str) -> Code {
    let channel = Endpoint::from_shared(url.to_owned()).unwrap();
    let mut client = RateLimitServiceClient::new(channel.connect().await.unwrap());
    let answer = client.should_rate_limit(request(descriptors)).await;
    answer.unwrap().into_inner().overall_code()
}

#[tokio::test]
async fn a_requests_file_alone_is_enough_and_the_address_is_printed() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests(""));
    let mut command = Command::new(PROGRAM);
    command.args(["--requests", "edge.toml", "--listen", "localhost:0"]);
    command.current_dir(gate.directory()).env_clear();
    command.env("XDG_RUNTIME_DIR", gate.directory());
    let process = Process::spawn(&mut command, &gate.directory().join("log"));
    let address = || {
        let log = process.log();
        let mut lines = log.lines();
        lines.find_map(|line| line.strip_prefix("listening on http://")?.parse().ok())
    };
    until("it prints its address", async || address().is_some()).await;
    let mut client = Client::http1(address().unwrap()).await;
    assert_eq!(client.send(get("/a?b", &[])).await.json()["target"], "/a?b");
}

#[tokio::test]
async fn user_signals_are_ignored() {
    let backend = Backend::echo().await;
    let mut gate = Gate::new(&backend.requests("")).start().await;
    gate.signal(Signal::SIGUSR1);
    gate.signal(Signal::SIGUSR2);
    assert_eq!(gate.get("/", &[]).await.status, 200);
    gate.signal(Signal::SIGTERM);
    assert!(gate.ended().await.success());
}

#[tokio::test]
async fn a_changed_requests_file_is_followed_and_a_broken_one_is_named() {
    let (old, new) = (Backend::echo().await, Backend::echo().await);
    let gate = Gate::new(&old.requests("")).start().await;
    gate.write("edge.toml", &new.requests("timout = \"1s\""));
    gate.logs("edge.toml:9:1: error: unknown key").await;
    gate.logs("revision 1 stays in force").await;
    fs::remove_file(gate.directory().join("edge.toml")).unwrap();
    gate.logs("edge.toml: error: cannot read it").await;
    gate.get("/", &[]).await;
    let saved_on_windows = format!("\u{feff}{}", new.requests("").replace('\n', "\r\n"));
    gate.apply(&saved_on_windows).await;
    gate.get("/", &[]).await;
    assert_eq!((old.received().len(), new.received().len()), (1, 1));
}

#[tokio::test]
async fn gates_from_the_variable_share_a_limit_and_a_stop_hands_it_over() {
    let backend = Backend::echo().await;
    let peers = format!("{},{}", free_address(), free_address());
    let gate = || Gate::new(&backend.requests(FIVE_A_MONTH)).with("WEIR_PEERS", &peers);
    let mut gates = [gate().start().await, gate().start().await];
    let mut statuses = Vec::new();
    // Each gate is once the one that stays, so one of the stops hits the owner.
    for (stays, stops) in [(0, 1), (1, 0)] {
        statuses.push(gates[stops].get("/", &[]).await.status);
        gates[stops].signal(Signal::SIGTERM);
        assert!(gates[stops].ended().await.success());
        statuses.push(gates[stays].get("/", &[]).await.status);
        gates[stops].spawn();
        gates[stops].serving().await;
    }
    for gate in &gates {
        statuses.push(gate.get("/", &[]).await.status);
    }
    assert_eq!(statuses, [200, 200, 200, 200, 200, 429]);
}

#[tokio::test]
async fn a_stop_closes_the_port_and_answers_the_last_request() {
    let release = Arc::new(Semaphore::new(0));
    let released = release.clone();
    let backend = Backend::with(move |_| {
        let released = released.clone();
        async move {
            released
                .acquire()
                .await
                .map(|_| answer(200, "late"))
                .unwrap()
        }
    });
    let backend = backend.await;
    let mut gate = Gate::new(&backend.requests("")).start().await;
    assert_eq!(gate.page("/readyz").await.status, 200);
    assert_eq!(gate.page("/other").await.status, 404);
    let stop = async {
        until("it has arrived", async || backend.received().len() == 1).await;
        gate.signal(Signal::SIGTERM);
        let is_closed = async || TcpStream::connect(gate.http).await.is_err();
        until("the port is closed", is_closed).await;
        assert_eq!(gate.page("/readyz").await.body, "the gate is stopping\n");
        assert_eq!(gate.page("/healthz").await.status, 200);
        release.add_permits(1);
    };
    let (reply, ()) = tokio::join!(gate.get("/", &[]), stop);
    assert_eq!(reply.body, "late");
    assert!(gate.ended().await.success());
}

#[tokio::test]
async fn the_rate_limit_service_runs_on_a_unix_socket_and_follows_its_files() {
    let gate = Gate::new("version = 2");
    let url = format!("unix:{}/ratelimit.sock", gate.directory().display());
    let mut gate = with_service(gate, &url).start().await;
    for expected in [Code::Ok, Code::Ok, Code::OverLimit] {
        assert_eq!(ask(&url, "k=v").await, expected);
    }
    assert_eq!(gate.metric("ratelimit_service_total_requests").await, 3.0);
    assert_eq!(gate.metric("weir_partitions_owned").await, 256.0);
    gate.write("ratelimit/edge.yaml", "domain: [");
    gate.logs("cannot load the new configuration").await;
    assert_eq!(ask(&url, "k=v").await, Code::OverLimit);
    gate.write("ratelimit/edge.yaml", &limits("- {key: k, <1000000>}"));
    until("the limit is higher", async || {
        ask(&url, "k=v").await == Code::Ok
    })
    .await;
    // The next process replaces the socket that a killed one has left, and starts despite a broken file.
    gate.write("ratelimit/edge.yaml", "domain: [");
    gate.spawn();
    gate.serving().await;
    assert!(gate.page("/readyz").await.body.contains("have errors"));
    gate.write("ratelimit/edge.yaml", &limits("- {key: k, <1000000>}"));
    gate.metric_reaches("weir_gate_ready", 1.0).await;
    assert_eq!(ask(&url, "k=v").await, Code::Ok);
}

#[tokio::test]
async fn reloads_under_load_fail_no_request() {
    let backend = Backend::with(async |_| answer(200, "")).await;
    let service = free_address();
    let mut gate = with_service(Gate::new(&backend.requests("")), service);
    gate = gate.start().await;
    let mut load = Load::start(gate.http);
    for number in 0..10 {
        load.goes_on().await;
        let url = format!("http://{service}");
        let (_, code) = tokio::join!(gate.reload(), async {
            ask(&url, &format!("k={number}")).await
        });
        assert_eq!(code, Code::Ok);
    }
    load.finish().await;
    assert!(gate.ended().await.success());
    assert_eq!(gate.announcements().len(), 11);
    assert_eq!(gate.page("/readyz").await.status, 200);
}

#[tokio::test]
async fn reloads_of_several_gates_keep_their_counters() {
    let backend = Backend::echo().await;
    let gates = Gate::start_all(Gate::several::<3>(&backend.requests(FIVE_A_MONTH))).await;
    let mut statuses = Vec::new();
    for gate in gates.iter().chain(&gates) {
        gate.reload().await;
        until("the old process has ended", async || {
            gate.running().len() == 1
        })
        .await;
        for gate in &gates {
            let is_linked = async || gate.metric("weir_peers_reachable").await == 2.0;
            until("it has a link to each other gate", is_linked).await;
        }
        statuses.push(gate.get("/", &[]).await.status);
    }
    assert_eq!(statuses, [200, 200, 200, 200, 200, 429]);
}

#[tokio::test]
async fn a_reload_uses_a_new_host_file_unless_it_is_broken() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests("")).start().await;
    let path = gate.directory().join("gate.toml");
    let valid = fs::read_to_string(&path).unwrap();
    let taken = TcpListener::bind(free_address()).unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    let new = free_address();
    let moved = |to: &str| valid.replace(&gate.http.to_string(), to);
    for (number, (text, problem)) in (1..).zip([
        (format!("http.lisen = 1\n{valid}"), "did you mean `listen`?"),
        (moved(&taken), "another program has it"),
    ]) {
        gate.write("gate.toml", &text);
        gate.signal(Signal::SIGHUP);
        let failures = || gate.log().matches("this process goes on").count();
        until("the reload has failed", async || failures() == number).await;
        gate.logs(problem).await;
        assert_eq!(gate.get("/", &[]).await.status, 200);
    }
    gate.write("gate.toml", &moved(&new.to_string()));
    gate.reload().await;
    assert_eq!(
        Client::http1(new).await.send(get("/", &[])).await.status,
        200
    );
    let is_closed = async || TcpStream::connect(gate.http).await.is_err();
    until("the old port is closed", is_closed).await;
}

#[tokio::test]
async fn sockets_come_from_systemd_which_learns_the_process_of_a_reload() {
    let backend = Backend::echo().await;
    let (mut gate, spare) = (Gate::new(&backend.requests("")), free_address());
    let path = gate.directory().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_nonblocking(true).unwrap();
    let systemd = tokio::net::UnixDatagram::try_from(systemd).unwrap();
    let message = async || {
        let mut bytes = Vec::with_capacity(100);
        let received = tokio::time::timeout(super::support::DEADLINE, systemd.recv_buf(&mut bytes));
        received.await.unwrap().unwrap();
        String::from_utf8(bytes).unwrap()
    };
    gate.spawn_as(gate.command(&[
        "/usr/bin/systemd-socket-activate",
        &format!("--listen={spare}"),
        &format!("--listen={}", gate.http),
        &format!("--setenv=NOTIFY_SOCKET={}", path.display()),
        "--setenv=XDG_RUNTIME_DIR",
    ]));
    gate.logs(&format!("Listening on {}", gate.http)).await;
    // This request starts the gate.
    assert_eq!(gate.get("/", &[]).await.status, 200);
    assert_eq!(message().await, "READY=1");
    let mut unnamed = Client::http1(spare).await;
    assert!(unnamed.try_send(get("/", &[])).await.is_err());
    gate.serving().await;
    for listen in [
        format!("\"{}\"", gate.http),
        format!("[\"{}\", \"{spare}\"]", gate.http),
    ] {
        gate = gate.set("http.listen", listen);
        gate.reload().await;
        let pid = gate.announcements().last().unwrap()["pid"].clone();
        assert_eq!(message().await, "RELOADING=1");
        assert_eq!(message().await, format!("MAINPID={pid}\nREADY=1"));
    }
    until("the spare socket serves", async || {
        let mut client = Client::http1(spare).await;
        client.try_send(get("/", &[])).await.is_ok()
    })
    .await;
    gate.signal(Signal::SIGTERM);
    assert_eq!(message().await, "STOPPING=1");
}

#[tokio::test]
async fn the_process_of_a_reload_is_no_child_of_the_old_one() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests("")).set_text("timeouts.drain_idle", "30s");
    let gate = gate.start().await;
    // This connection keeps the old process running.
    let mut client = Client::http1(gate.http).await;
    assert_eq!(client.send(get("/", &[])).await.status, 200);
    gate.reload().await;
    let [old, new] = [0, 1].map(|index| gate.announcements()[index]["pid"].clone());
    let status = fs::read_to_string(format!("/proc/{new}/status")).unwrap();
    assert_eq!(gate.running().len(), 2);
    assert!(!status.contains(&format!("\nPPid:\t{old}\n")), "{status}");
}

#[tokio::test]
async fn the_reload_of_a_unit_reports_its_result() {
    let state = tempfile::tempdir().unwrap();
    let gate = Gate::new("version = 2").with("STATE_DIRECTORY", state.path().display());
    let gate = gate.start().await;
    let reload = |gate: &Gate| {
        let main = gate.announcements().last().unwrap()["pid"].to_string();
        let mut command = Command::new(PROGRAM);
        command.arg("--reload").env("MAINPID", main);
        let output = command
            .env("STATE_DIRECTORY", state.path())
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    for processes in [2, 3] {
        assert_eq!(reload(&gate), (Some(0), String::new()));
        assert_eq!(gate.announcements().len(), processes);
    }
    let taken = TcpListener::bind(free_address()).unwrap();
    let gate = gate.set_text("http.listen", taken.local_addr().unwrap());
    let (code, error) = reload(&gate);
    assert!(
        code == Some(1) && error.contains("the old process goes on"),
        "{error}"
    );
    assert_eq!(gate.get("/", &[]).await.status, 404);
}

#[tokio::test]
async fn series_exist_before_their_first_request() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests(FIVE_A_MONTH)).start().await;
    let series = async || {
        let page = gate.page("/metrics").await.body;
        let names = page.lines().filter_map(|line| line.rsplit_once(' '));
        BTreeSet::from_iter(names.map(|(name, _)| name.to_owned()))
    };
    let before = series().await;
    for status in [200, 200, 200, 200, 200, 429] {
        assert_eq!(gate.get("/", &[]).await.status, status);
    }
    assert_eq!(gate.get("/%00", &[]).await.status, 400);
    assert_eq!(&series().await - &before, BTreeSet::new());
}

#[tokio::test]
async fn a_full_disk_under_the_logs_fails_no_request() {
    let backend = Backend::echo().await;
    let mut gate = Gate::new(&backend.requests("")).set_text("log.access", "/dev/full");
    gate = gate.start().await;
    assert_eq!(gate.get("/", &[]).await.status, 200);
    gate.logs("No space left on device").await;
    assert_eq!(gate.get("/", &[]).await.status, 200);
    // The same for its own output.
    gate.spawn_as(gate.command(&["/bin/sh", "-c", "exec \"$@\" > /dev/full 2>&1", "sh"]));
    // The admin port opens after the one for clients.
    let is_open = async || TcpStream::connect(gate.admin).await.is_ok();
    until("the ports are open", is_open).await;
    gate.apply(&backend.requests("cost = 2")).await;
    assert_eq!(gate.get("/", &[]).await.status, 200);
}

#[tokio::test]
async fn a_time_namespace_with_an_offset_is_refused() {
    let mut gate = Gate::new("version = 2");
    let unshare = ["/usr/bin/unshare", "--time", "--boottime=3600", "--fork"];
    gate.spawn_as(gate.command(&unshare));
    assert_eq!(gate.ended().await.code(), Some(1));
    gate.logs("the boot clock has an offset of 3600").await;
}

#[tokio::test]
async fn a_socket_that_cannot_be_replaced_is_named_with_its_owner() {
    let gate = Gate::new("version = 2");
    let path = gate.write("ratelimit.sock", "");
    let mut gate = with_service(gate, format!("unix:{}", path.display()));
    gate.spawn();
    assert_eq!(gate.ended().await.code(), Some(1));
    gate.logs("the file exists and belongs to the user").await;
}
