//! The throttle before a service with 8 workers. The service only sleeps, so it needs little CPU.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::support::{Backend, Client, Gate, Raw, answer, get, request, until};

const WORKERS: usize = 8;
const WORK: Duration = Duration::from_millis(40);
/// The time after which an overloaded gate refuses a waiting request of any priority.
const SHORT_WAIT: Duration = Duration::from_millis(200);
const LIMIT: &str = r#"weir_throttle_limit{service="orders"}"#;
const IN_FLIGHT: &str = "weir_throttle_in_flight";
const QUEUED: &str = "weir_throttle_queued";
const REFUSED: &str = "weir_throttle_refused_total";

/// Starts a service whose requests wait for a worker, in order.
async fn service() -> Backend {
    let free_at = Arc::new(Mutex::new([Instant::now(); WORKERS]));
    Backend::with(move |_| {
        let mut free_at = free_at.lock().unwrap();
        let worker = free_at.iter_mut().min().unwrap();
        *worker = Instant::now().max(*worker) + WORK;
        let done = *worker;
        async move {
            sleep_until(done).await;
            answer(200, "")
        }
    })
    .await
}

/// Returns a requests file with a route for each priority.
fn requests(service: &Backend) -> String {
    let routes = ["low", "normal", "critical"].map(|name| {
        format!("[[route]]\nname = '{name}'\npath = '/{name}'\nservice = 'orders'\npriority = '{name}'\n")
    });
    format!(
        "version = 2\n[[service]]\nname = 'orders'\nendpoints = ['{}']\nthrottle = 'adaptive'\n{}",
        service.url(),
        routes.concat()
    )
}

/// Runs `checks` while clients ask for several times the service's capacity.
async fn overloaded(gate: &Gate, path: &str, checks: impl Future<Output = ()>) {
    // The service's base latency comes from these.
    for _ in 0..8 {
        assert_eq!(gate.get(path, &[]).await.status, 200);
    }
    let client = async |number: u32| {
        sleep(Duration::from_millis(3) * number).await;
        let mut client = Client::http1(gate.http).await;
        loop {
            if client.send(get(path, &[])).await.status != 200 {
                sleep(Duration::from_millis(500)).await;
            }
        }
    };
    tokio::select! {
        _ = join_all((0..400).map(client)) => unreachable!("the clients never end"),
        () = async {
            gate.metric_reaches(REFUSED, 100.0).await;
            checks.await;
        } => {}
    }
}

#[tokio::test]
async fn an_overloaded_service_serves_critical_requests_and_recovers() {
    let service = service().await;
    let gate = Gate::new(&requests(&service)).start().await;
    overloaded(&gate, "/low", async {
        let is_found = async || (4.0..=32.0).contains(&gate.metric(LIMIT).await);
        until("the limit is near the workers", is_found).await;
        // If a busy machine stalls the service, no slot becomes free for any request.
        let mut served = 0;
        until("20 critical requests in a row are served", async || {
            let begun = Instant::now();
            let status = gate.get("/critical", &[]).await.status;
            assert!(status == 200 || begun.elapsed() >= SHORT_WAIT, "{status}");
            served = if status == 200 { served + 1 } else { 0 };
            served == 20
        })
        .await;
        until("a request is refused", async || {
            let reply = gate.get("/low", &[]).await;
            let retry_after = reply.header("retry-after").map(str::parse::<u32>);
            reply.status == 503 && matches!(retry_after, Some(Ok(1..=4)))
        })
        .await;
        until("a gRPC call is refused", async || {
            let call = request("POST", "/low", &[("content-type", "application/grpc")], "");
            let reply = Client::http2(gate.http).await.send(call).await;
            (reply.status, reply.header("grpc-status")) == (200, Some("14"))
        })
        .await;
    })
    .await;
    until("the overload is over", async || {
        gate.metric(IN_FLIGHT).await + gate.metric("weir_throttle_level").await == 0.0
    })
    .await;
    assert_eq!(gate.get("/low", &[]).await.status, 200);
}

#[tokio::test]
async fn an_idle_gate_refuses_low_requests_while_another_is_overloaded() {
    let service = service().await;
    let [busy, idle] = Gate::start_all(Gate::several(&requests(&service))).await;
    let is_refused = async || idle.get("/low", &[]).await.status == 503;
    overloaded(&busy, "/normal", async {
        until("the idle gate refuses", is_refused).await;
        assert_eq!(idle.get("/critical", &[]).await.status, 200);
    })
    .await;
    let by_level = r#"weir_throttle_refused_total{reason="fleet_level"}"#;
    assert!(idle.metric(by_level).await >= 1.0);
    until("the level has ended", async || !is_refused().await).await;
}

#[tokio::test]
async fn hundreds_of_clients_of_a_fast_service_are_never_refused() {
    let service = Backend::with(async |_| {
        sleep(Duration::from_millis(5)).await;
        answer(200, "")
    })
    .await;
    let gate = Gate::new(&requests(&service)).start().await;
    let clients = join_all((0..200).map(|_| Client::http1(gate.http))).await;
    join_all(clients.into_iter().map(async |mut client| {
        for _ in 0..10 {
            assert_eq!(client.send(get("/normal", &[])).await.status, 200);
        }
    }))
    .await;
}

#[tokio::test]
async fn a_silent_service_gets_a_bounded_number_and_leaving_clients_free_everything() {
    let service = Backend::with(async |_| std::future::pending().await).await;
    let gate = Gate::new(&requests(&service)).start().await;
    let head = "GET /normal HTTP/1.1\r\nhost: gate.test\r\n\r\n";
    let clients = join_all((0..300).map(|_| Raw::send(gate.http, head))).await;
    until("every request is placed", async || {
        let (in_flight, queued) = (gate.metric(IN_FLIGHT).await, gate.metric(QUEUED).await);
        in_flight == 256.0 && queued + gate.metric(REFUSED).await == 44.0
    })
    .await;
    assert!(service.received().len() <= 256);
    drop(clients);
    until("all slots and places are free", async || {
        gate.metric(IN_FLIGHT).await + gate.metric(QUEUED).await == 0.0
    })
    .await;
}

#[tokio::test]
async fn clients_that_send_no_body_hold_no_slots() {
    let service = service().await;
    let requests = requests(&service) + "[defaults]\ntimeout = '10min'\n";
    let gate = Gate::new(&requests).set_text("timeouts.stall", "10min");
    let gate = gate.start().await;
    let head = "PUT /low HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\nexpect: 100-continue\r\n\r\n";
    let mut slow = Raw::send(gate.http, head).await;
    assert_eq!(slow.reply().await.unwrap().status, 100);
    gate.metric_falls_to_zero(IN_FLIGHT).await;
    slow.write("x").await;
    assert_eq!(slow.reply().await.unwrap().status, 200);
}

#[tokio::test]
async fn impatient_clients_that_send_no_body_do_not_lower_the_limit() {
    let service = service().await;
    let gate = Gate::new(&requests(&service)).start().await;
    for _ in 0..8 {
        assert_eq!(gate.get("/low", &[]).await.status, 200);
    }
    let before = gate.metric(LIMIT).await;
    let head = "PUT /low HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\ngrpc-timeout: 200m\r\n\r\n";
    for _ in 0..8 {
        join_all((0..16).map(async |_| Raw::send(gate.http, head).await.reply().await)).await;
    }
    assert!(gate.metric(LIMIT).await >= before);
}
