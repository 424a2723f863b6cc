//! Services with `slots`.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use futures::future::join_all;
use tokio::{sync::watch, time::sleep};

use super::{
    frames::{DATA, END_HEADERS, END_STREAM, Frames, SETTINGS, frame, head},
    scripted::{Scripted, next_head},
    setup::{explain, inspected_gate, route, service},
};
use crate::gateway::support::{Backend, Gate, Raw, answer, free_address, until};

const ONE_SLOT: &str =
    "slots = { per_endpoint = 1, wait = '10min' }\n[defaults]\ntimeout = '10min'";
const IN_FLIGHT: &str = "weir_throttle_in_flight";
const QUEUED: &str = "weir_throttle_queued";
const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

async fn send(gate: &Gate, path: &str, headers: &str) -> Raw {
    Raw::send(
        gate.http,
        format!("GET {path} HTTP/1.1\r\nhost: a\r\n{headers}\r\n"),
    )
    .await
}

async fn status(client: &mut Raw) -> u16 {
    client.reply().await.unwrap().status
}

/// Starts an endpoint that works once `open` is true, and responds with 500 to a second request meanwhile.
async fn single_worker(open: watch::Receiver<bool>) -> Backend {
    let is_busy = Arc::new(AtomicBool::new(false));
    Backend::with(move |_| {
        let (is_busy, mut open) = (is_busy.clone(), open.clone());
        async move {
            if is_busy.swap(true, SeqCst) {
                return answer(500, "");
            }
            open.wait_for(|is_open| *is_open).await.unwrap();
            sleep(Duration::from_millis(20)).await;
            is_busy.store(false, SeqCst);
            answer(200, "")
        }
    })
    .await
}

#[tokio::test]
async fn twelve_requests_succeed_and_no_two_meet_at_one_of_three_endpoints() {
    for sticky in ["", "sticky = 'header:x-user'\n"] {
        let (opener, open) = watch::channel(false);
        let backends = join_all((0..3).map(|_| single_worker(open.clone()))).await;
        let endpoints = Vec::from_iter(backends.iter().map(Backend::url));
        let gate = Gate::new(&service(&endpoints, &[sticky, ONE_SLOT].concat()))
            .set("workers", 2)
            .start()
            .await;
        let request = async |number: u32| {
            gate.get("/", &[("x-user", &(number % 6).to_string())])
                .await
                .status
        };
        let (statuses, ()) = tokio::join!(join_all((0..12).map(request)), async {
            until("all are placed", async || {
                gate.metric(IN_FLIGHT).await + gate.metric(QUEUED).await == 12.0
            })
            .await;
            assert!(!sticky.is_empty() || gate.metric(IN_FLIGHT).await == 3.0);
            opener.send(true).unwrap();
        });
        assert_eq!(statuses, [200; 12]);
        for user in (0..6)
            .filter(|_| !sticky.is_empty())
            .map(|user| user.to_string())
        {
            let serves = |backend: &&Backend| {
                backend
                    .received()
                    .iter()
                    .any(|request| request.header("x-user") == Some(&user))
            };
            assert_eq!(backends.iter().filter(serves).count(), 1);
        }
        gate.metric_falls_to_zero(IN_FLIGHT).await;
    }
}

#[tokio::test]
async fn wait_and_the_deadline_end_a_wait_which_then_costs_nothing() {
    let limit = "\n[[limit]]\nname = 'l'\nrate = '1 requests/day'\nburst = '2 requests'";
    for (wait, headers) in [
        ("0s", &[][..]),
        ("300ms", &[]),
        ("10min", &[("grpc-timeout", "300m")]),
    ] {
        let backend = Backend::with(|_| pending()).await;
        let gate = Gate::new(&service(
            &[backend.url()],
            &(ONE_SLOT.replacen("10min", wait, 1) + limit),
        ))
        .start()
        .await;
        let _first = send(&gate, "/", "").await;
        until("the slot is taken", async || backend.received().len() == 1).await;
        for _ in 0..2 {
            let reply = gate.get("/", headers).await;
            assert!(
                reply.status == 503 && reply.header("retry-after").is_some(),
                "{wait}: {reply:?}"
            );
        }
        assert_eq!(
            gate.metric(r#"weir_requests_total{reason="throttled"}"#)
                .await,
            2.0
        );
        assert_eq!(
            gate.metric(r#"weir_throttle_refused_total{reason="queue_timeout"}"#)
                .await,
            2.0
        );
        assert_eq!(backend.received().len(), 1);
    }
}

#[tokio::test]
async fn the_timeout_of_a_route_begins_with_the_slot() {
    let scripted = Scripted::new().await;
    let routes = route("short", "/short", "timeout = '2s'")
        + &route("clock", "/clock", "timeout = '3s'").replace("backend", "silent");
    let silent = Backend::with(|_| pending()).await;
    let more = format!(
        "{ONE_SLOT}{routes}[[service]]\nname = 'silent'\nendpoints = '{}'",
        silent.url()
    );
    let gate = Gate::new(&service(&scripted.endpoints("http"), &more))
        .set_text("timeouts.stall", "2s")
        .start()
        .await;
    let _first = send(&gate, "/", "").await;
    let (mut link, _) = scripted.http1().await;
    let mut second = Raw::send(
        gate.http,
        "POST /short HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\na",
    )
    .await;
    gate.metric_reaches(QUEUED, 1.0).await;
    // A later request with a longer timeout shows that this one's would have passed.
    assert_eq!(gate.get("/clock", &[]).await.status, 504);
    link.write(OK).await;
    let (mut link, _) = scripted.http1().await;
    link.write(OK).await;
    assert_eq!(status(&mut second).await, 200);
    assert_eq!(gate.get("/short", &[]).await.status, 504);
    gate.metric_falls_to_zero(IN_FLIGHT).await;
}

#[tokio::test]
async fn a_streamed_response_and_a_websocket_hold_their_slot_to_the_end() {
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\n";
    for (headers, start, end) in [
        (
            "",
            "HTTP/1.1 200 OK\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n"
                .to_owned(),
            "0\r\n\r\n",
        ),
        (
            upgrade,
            format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}\r\n"),
            "",
        ),
    ] {
        let scripted = Scripted::new().await;
        let gate = inspected_gate(&service(&scripted.endpoints("http"), ONE_SLOT))
            .start()
            .await;
        let mut first = send(&gate, "/", headers).await;
        let (mut link, _) = scripted.http1().await;
        link.write(start).await;
        assert!(!next_head(&mut first).await.is_empty());
        let mut second = send(&gate, "/", "").await;
        gate.metric_reaches(QUEUED, 1.0).await;
        assert_eq!(explain(&gate, "/").await.0["throttle"]["verdict"], "queued");
        link.write(end).await;
        drop(link);
        let _open = headers.is_empty().then_some(first);
        scripted.http1().await.0.write(OK).await;
        assert_eq!(status(&mut second).await, 200);
    }
}

#[tokio::test]
async fn a_retry_waits_for_a_slot_of_the_other_endpoint() {
    let services = [Scripted::new().await, Scripted::new().await];
    let endpoints = services
        .each_ref()
        .map(|one| one.endpoints("http"))
        .concat();
    let gate = Gate::new(&service(&endpoints, ONE_SLOT)).start().await;
    let mut clients = [send(&gate, "/", "").await, send(&gate, "/", "").await];
    let [(mut failing, _), (mut working, _)] =
        [services[0].http1().await, services[1].http1().await];
    failing.write(OK.replace("200 OK", "503 Busy")).await;
    gate.metric_reaches(QUEUED, 1.0).await;
    assert_eq!(gate.metric(IN_FLIGHT).await, 1.0);
    working.write(OK).await;
    services[1].http1().await.0.write(OK).await;
    for client in &mut clients {
        assert_eq!(status(client).await, 200);
    }
}

#[tokio::test]
async fn an_unreachable_endpoint_loses_no_request_and_no_slot() {
    let (_opener, open) = watch::channel(true);
    let backend = single_worker(open).await;
    let endpoints = [backend.url(), format!("http://{}", free_address())];
    let gate = Gate::new(&service(&endpoints, ONE_SLOT)).start().await;
    let replies = join_all((0..12).map(|_| gate.get("/", &[]))).await;
    assert!(
        replies.iter().all(|reply| reply.status == 200),
        "{replies:?}"
    );
    gate.metric_falls_to_zero(IN_FLIGHT).await;
}

#[tokio::test]
async fn the_queue_serves_by_priority_and_customer_and_forgets_clients_that_leave() {
    let scripted = Scripted::new().await;
    let more = ONE_SLOT.to_owned() + &route("urgent", "/urgent", "priority = 'critical'");
    let gate = inspected_gate(&service(&scripted.endpoints("http"), &more))
        .start()
        .await;
    let _first = send(&gate, "/", "").await;
    let (mut link, _) = scripted.http1().await;
    let mut clients = Vec::new();
    for (path, host) in [
        ("/a1", 1),
        ("/a2", 1),
        ("/b", 2),
        ("/urgent", 1),
        ("/gone", 3),
    ] {
        clients.push(send(&gate, path, &format!("x-forwarded-for: 192.0.2.{host}\r\n")).await);
        gate.metric_reaches(QUEUED, clients.len() as f64).await;
    }
    // A reset tells the gate that this client has not just closed its sending side.
    clients
        .pop()
        .unwrap()
        .0
        .into_inner()
        .set_zero_linger()
        .unwrap();
    until("its place is free", async || {
        gate.metric(QUEUED).await == 4.0
    })
    .await;
    for path in ["/urgent", "/a1", "/b", "/a2"] {
        link.write(OK).await;
        let head;
        (link, head) = scripted.http1().await;
        assert_eq!(head.split(' ').nth(1), Some(path));
    }
}

#[tokio::test]
async fn a_new_file_keeps_the_taken_slots_and_its_new_ones_serve_the_queue() {
    let backends = [
        Backend::with(|_| pending()).await,
        Backend::with(|_| pending()).await,
    ];
    let endpoints = backends.each_ref().map(Backend::url);
    let gate = Gate::new(&service(&endpoints[..1], ONE_SLOT)).start().await;
    let _clients = join_all((0..6).map(|_| send(&gate, "/", ""))).await;
    gate.metric_reaches(QUEUED, 5.0).await;
    for (slots, queued) in [(1, 4.0), (2, 2.0)] {
        gate.apply(&service(
            &endpoints,
            &ONE_SLOT.replace("= 1", &format!("= {slots}")),
        ))
        .await;
        until("each slot has a request", async || {
            backends
                .iter()
                .all(|backend| backend.received().len() == slots)
        })
        .await;
        assert_eq!(gate.metric(QUEUED).await, queued);
    }
}

#[tokio::test]
async fn the_bodies_that_wait_on_a_connection_do_not_hold_up_the_one_that_has_the_slot() {
    let backend = Backend::echo().await;
    let settings = format!("{ONE_SLOT}\nmax_body = '10 MB'");
    let gate = Gate::new(&service(&[backend.url()], &settings));
    // The waiting body takes more than a quarter of this.
    let gate = gate.set_text("client.max_buffered", "12 MB").start().await;
    let start = [frame(SETTINGS, 1, 0, &[]), head(END_HEADERS, 1, &[])];
    let mut client = Frames::send(gate.http, &start).await;
    gate.metric_reaches(IN_FLIGHT, 1.0).await;
    let rest = [
        head(END_HEADERS, 3, &[]),
        frame(DATA, 0, 3, &[0; 16_000]).repeat(250),
        frame(DATA, END_STREAM, 1, b"prompt"),
    ];
    tokio::join!(
        client.0.write(rest.concat()),
        until("the service has the first body", async || {
            backend.received().len() == 1
        })
    );
    assert_eq!(backend.received()[0].body, "prompt");
}

#[tokio::test]
async fn a_request_that_meets_a_closing_connection_keeps_its_slot() {
    let services = [Scripted::new().await, Scripted::new().await];
    let endpoints = services.each_ref().map(|one| one.endpoints("http"));
    let settings = format!("idle = '1min'\n{ONE_SLOT}");
    let gate = Gate::new(&service(&endpoints.concat(), &settings));
    let gate = gate.set("workers", 1).start().await;
    let _clients = [send(&gate, "/", "").await, send(&gate, "/", "").await];
    let [(mut closing, _), _busy] = [services[0].http1().await, services[1].http1().await];
    closing.write(OK.replace("connection: close\r\n", "")).await;
    until("its slot is free", async || {
        gate.metric(IN_FLIGHT).await == 1.0
    })
    .await;
    let mut client = send(&gate, "/", "").await;
    next_head(&mut closing).await;
    drop(closing);
    services[0].http1().await.0.write(OK).await;
    assert_eq!(status(&mut client).await, 200);
}

#[tokio::test]
async fn a_request_whose_endpoint_stops_takes_a_slot_of_the_other() {
    let [stopping, other] = [Scripted::new().await, Scripted::new().await];
    let endpoints = [stopping.endpoints("http"), other.endpoints("http")];
    let settings = format!("idle = '1min'\n{ONE_SLOT}");
    let gate = Gate::new(&service(&endpoints.concat(), &settings));
    let gate = gate.set("workers", 1).start().await;
    let _clients = [send(&gate, "/", "").await, send(&gate, "/", "").await];
    let [(mut closing, _), (mut busy, _)] = [stopping.http1().await, other.http1().await];
    closing.write(OK.replace("connection: close\r\n", "")).await;
    until("its slot is free", async || {
        gate.metric(IN_FLIGHT).await == 1.0
    })
    .await;
    let mut client = send(&gate, "/", "").await;
    next_head(&mut closing).await;
    drop((stopping, closing));
    busy.write(OK).await;
    other.http1().await.0.write(OK).await;
    assert_eq!(status(&mut client).await, 200);
}
