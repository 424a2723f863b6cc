//! Limits of requests on one gate. Rates are slow, so that no token returns during a test.

use std::{
    future::pending,
    time::{Duration, Instant},
};

use futures::{FutureExt as _, StreamExt as _, future::join_all, stream::FuturesUnordered};
use http::Response;
use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use serde_json::json;

use super::{
    issuer::Issuer,
    streams::{Streams, open},
};
use crate::gateway::support::{
    Backend, Client, Gate, Raw, Reply, body, free_address, get, in_one_window, until,
};

const ONE_SLOT: &str = "[[limit]]\nname = \"slots\"\nconcurrent = \"1 requests\"";

/// Returns a limit with a bucket that gains one token a day.
pub(super) fn bucket(name: &str, per: &str, burst: u32) -> String {
    format!(
        "[[limit]]\nname = \"{name}\"\n{per}\nrate = \"1 requests/day\"\nburst = \"{burst} requests\"\n"
    )
}

/// Returns the name and `r` of each item in `RateLimit`: `address=3 customer=0`.
fn remaining(reply: &Reply) -> String {
    let items = reply
        .header("ratelimit")
        .unwrap_or_default()
        .split_terminator(", ");
    let items = items.map(|item| {
        item.split(";t=")
            .next()
            .unwrap()
            .replace("\";r", "")
            .replace('"', "")
    });
    items.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn address_limits_come_before_authentication_and_customer_limits_after_it() {
    let (issuer, backend) = (Issuer::start().await, Backend::echo().await);
    let limits = [
        bucket("customer", r#"per = ["customer"]"#, 1),
        bucket("address", r#"per = ["address"]"#, 5),
        bucket("all", "", 9),
    ];
    let more = format!(
        "host = \"gate.test\"\nauth = [\"staff\"]\n{}{}",
        issuer.auth("staff"),
        limits.concat()
    );
    let gate = Gate::new(&backend.requests(&more)).start().await;
    let [acme, zenith] = ["acme", "zenith"].map(|name| issuer.bearer(json!({ "sub": name })));
    for (header, status, limit, left) in [
        (("authorization", "Bearer wrong"), 401, None, "address=4"),
        (("host", "other.test"), 404, None, ""),
        (
            ("authorization", &acme),
            200,
            None,
            "address=2 customer=0 all=8",
        ),
        (
            ("authorization", &acme),
            429,
            Some("customer"),
            "address=1 customer=0 all=8",
        ),
        (
            ("authorization", &zenith),
            200,
            None,
            "address=0 customer=0 all=7",
        ),
        (
            ("authorization", "Bearer wrong"),
            429,
            Some("address"),
            "address=0",
        ),
    ] {
        let reply = gate.get("/", &[header]).await;
        assert_eq!(
            (reply.status, reply.json()["limit"].as_str()),
            (status, limit)
        );
        assert!(status == 404 || remaining(&reply) == left, "{reply:?}");
    }
    let mut neighbour = Client::from([127, 0, 0, 9].into(), gate.http).await;
    assert_eq!(neighbour.send(get("/", &[])).await.status, 401);
    for (labels, count) in [
        (r#"limit="customer",verdict="admitted""#, 2.0),
        (r#"limit="customer",verdict="refused""#, 1.0),
        (r#"limit="all",verdict="refused""#, 0.0),
        (r#"limit="address",verdict="admitted""#, 6.0),
    ] {
        assert_eq!(
            gate.metric(&format!("weir_request_limit_total{{{labels}}}"))
                .await,
            count,
            "{labels}"
        );
    }
}

#[tokio::test]
async fn headers_state_each_kind_of_limit() {
    in_one_window(3_600, async || {
        let backend = Backend::echo().await;
        let limits = "[[limit]]\nname = \"rate\"\nrate = \"20 requests/s\"\nburst = \"40 requests\"\n\
                      [[limit]]\nname = \"quota\"\nquota = \"1 requests/h\"\n\
                      [[limit]]\nname = \"month\"\nquota = \"5000 requests/month\"\n\
                      [[limit]]\nname = \"slots\"\nconcurrent = \"10 requests\"\n";
        let gate = Gate::new(&backend.requests(limits)).start().await;
        let admitted = gate.get("/", &[]).await;
        let policy = r#""rate";q=40;w=2, "quota";q=1;w=3600, "month";q=5000, "slots";q=10;qu="concurrent-requests""#;
        assert_eq!(admitted.header("ratelimit-policy"), Some(policy));
        assert_eq!(remaining(&admitted), "rate=39 quota=0 month=4999 slots=9");
        assert!(admitted.header("ratelimit").unwrap().starts_with(r#""rate";r=39;t=1, "#));

        let refused = gate.get("/", &[]).await;
        assert_eq!(refused.json(), json!({ "status": 429, "title": "Too Many Requests", "limit": "quota" }));
        let seconds = refused.header("retry-after").unwrap();
        assert!((1..=3_600).contains(&seconds.parse::<u32>().unwrap()));
        assert!(refused.header("ratelimit").unwrap().contains(&format!(r#""quota";r=0;t={seconds},"#)));
        let grpc = gate.get("/", &[("content-type", "application/grpc")]).await;
        assert_eq!((grpc.status, grpc.header("grpc-status")), (200, Some("8")));
    })
    .await;
}

#[tokio::test]
async fn plans_routes_and_costs_select_numbers_and_counters() {
    let (issuer, backend) = (Issuer::start().await, Backend::echo().await);
    let route = |name: &str, keys: &str| {
        format!("[[route]]\nname = \"{name}\"\npath = \"/{name}\"\nservice = \"backend\"\n{keys}\n")
    };
    let more = [
        "auth = [\"staff\"]\n".to_owned(),
        route("export", "auth = [\"staff\"]\ncost = 3"),
        route("open", "auth = []"),
        issuer.auth("staff"),
        bucket("customer", r#"per = ["customer"]"#, 4),
        "plans = { gold = \"10 requests/day\", internal = \"unlimited\" }\n".to_owned(),
        bucket(
            "route",
            "per = [\"route\"]\nroutes = [\"export\", \"open\"]",
            50,
        ),
    ];
    let gate = Gate::new(&backend.requests(&more.concat())).start().await;
    for (customer, plan, path, status, left) in [
        ("a", "unknown", "/export", 200, "customer=1 route=47"),
        ("a", "unknown", "/export", 429, "customer=1 route=47"),
        ("a", "unknown", "/", 200, "customer=0"),
        ("b", "gold", "/", 200, "customer=39"),
        ("c", "internal", "/", 200, ""),
        ("a", "unknown", "/open", 200, "customer=3 route=49"),
        ("b", "gold", "/open", 200, "customer=2 route=48"),
    ] {
        let bearer = issuer.bearer(json!({ "sub": customer, "tier": plan }));
        let reply = gate.get(path, &[("authorization", &bearer)]).await;
        assert_eq!(
            (reply.status, &*remaining(&reply)),
            (status, left),
            "{customer} {path}"
        );
    }
}

#[tokio::test]
async fn clients_of_one_ipv6_network_share_a_counter() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests(&bucket("address", r#"per = ["address"]"#, 1)));
    let gate = gate
        .set("client.trusted_proxies", r#"["127.0.0.1/32"]"#)
        .start()
        .await;
    for (client, status) in [
        ("2001:db8:0:1::1", 200),
        ("2001:db8:0:1:ffff::2", 429),
        ("2001:db8:0:2::1", 200),
        ("192.0.2.1", 200),
        ("::ffff:192.0.2.1", 429),
    ] {
        assert_eq!(
            gate.get("/", &[("x-forwarded-for", client)]).await.status,
            status,
            "{client}"
        );
    }
}

#[tokio::test]
async fn a_request_that_reaches_no_service_gets_its_customer_limits_back() {
    let backend = Backend::echo().await;
    let limits = bucket("address", r#"per = ["address"]"#, 9)
        + &bucket("customer", r#"per = ["customer"]"#, 1);
    let requests = backend.requests(&limits);
    let closed = requests.replace(&backend.address.to_string(), &free_address().to_string());
    let gate = Gate::new(&closed).start().await;
    for _ in 0..3 {
        assert!([502, 503].contains(&gate.get("/", &[]).await.status));
    }
    gate.apply(&requests).await;
    assert_eq!(remaining(&gate.get("/", &[]).await), "address=5 customer=0");
}

#[tokio::test]
async fn a_throttled_request_gets_its_customer_limits_back() {
    let (stuck, free) = (Backend::with(|_| pending()).await, Backend::echo().await);
    let more = format!(
        "[[service]]\nname = \"stuck\"\nendpoints = [\"h2c://{}\"]\nthrottle = \"adaptive\"\n\
         [[route]]\nname = \"stuck\"\npath = \"/stuck\"\nservice = \"stuck\"\ntimeout = \"5m\"\n{}",
        stuck.address,
        bucket("customer", r#"per = ["customer"]"#, 1_000)
    );
    let gate = Gate::new(&free.requests(&more)).start().await;
    let mut replies: FuturesUnordered<_> = (0..300).map(|_| gate.get("/stuck", &[])).collect();
    until("each request is throttled or at the service", async || {
        while let Some(Some(reply)) = replies.next().now_or_never() {
            assert_eq!(reply.status, 503);
        }
        replies.len() == stuck.received().len()
    })
    .await;
    assert!(replies.len() < 300);
    let left = 1_000 - replies.len() - 1;
    assert_eq!(
        remaining(&gate.get("/", &[]).await),
        format!("customer={left}")
    );
}

#[tokio::test]
async fn a_websocket_holds_its_slot_until_it_is_closed() {
    let backend = Backend::streaming(free_address(), async |request| {
        tokio::spawn(async {
            let mut tunnel = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
            let _ = tokio::io::copy(&mut tunnel, &mut tokio::io::sink()).await;
        });
        let switch = Response::builder()
            .status(101)
            .header("connection", "upgrade");
        Ok(switch
            .header("upgrade", "websocket")
            .body(body(""))
            .unwrap())
    });
    let backend = backend.await;
    let gate = Gate::new(&backend.requests(ONE_SLOT)).start().await;
    let connect = async || {
        let upgrade =
            "GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
        let mut raw = Raw::send(gate.http, upgrade).await;
        (raw.reply().await.unwrap().status, raw)
    };
    let (status, tunnel) = connect().await;
    assert_eq!((status, connect().await.0), (101, 429));
    drop(tunnel);
    until("the slot is free", async || connect().await.0 == 101).await;
}

#[tokio::test]
async fn a_slot_is_held_until_the_body_ends_or_the_client_leaves() {
    let streams = Streams::start().await;
    let gate = Gate::new(&streams.backend.requests(ONE_SLOT)).start().await;
    let first = open(&gate).await;
    let refused = open(&gate).await;
    assert_eq!(
        (first.status().as_u16(), refused.status().as_u16()),
        (200, 429)
    );
    assert_eq!(refused.headers()["retry-after"], "1");
    streams.end();
    first.collect().await.unwrap();
    for ending in ["the body has ended", "the client has left"] {
        until(ending, async || open(&gate).await.status() == 200).await;
    }
}

#[tokio::test]
async fn wait_holds_requests_that_can_meet_their_deadline() {
    let backend = Backend::echo().await;
    let limit = "[[limit]]\nname = \"paced\"\nrate = \"20 requests/s\"\nburst = \"1 requests\"\nwait = \"200ms\"";
    let gate = Gate::new(&backend.requests(limit)).start().await;
    let interval = Duration::from_millis(50);
    for (header, expected) in [
        (("accept", "*/*"), 5),
        (("grpc-timeout", "soon"), 5),
        (("grpc-timeout", "149m"), 3),
        (("x-envoy-expected-rq-timeout-ms", "49"), 1),
    ] {
        // On a busy machine the requests may not arrive at once, so the round is repeated.
        until(
            &format!("{expected} of 10 are admitted with {header:?}"),
            async || {
                tokio::time::sleep(5 * interval).await;
                let (begun, headers) = (Instant::now(), [header]);
                let send = async |_| (gate.get("/", &headers).await.status, begun.elapsed());
                let replies = join_all((0..10).map(send)).await;
                let (admitted, refused): (Vec<_>, Vec<_>) =
                    replies.iter().partition(|&&(status, _)| status != 429);
                let last = |replies: &[(u16, Duration)]| replies.iter().map(|reply| reply.1).max();
                assert!(
                    last(&admitted) >= Some(interval * (admitted.len() as u32 - 1)),
                    "they are paced"
                );
                admitted.len() == expected && (expected == 1 || last(&refused) < last(&admitted))
            },
        )
        .await;
    }
    assert!(
        gate.metric(r#"weir_request_limit_total{verdict="delayed"}"#)
            .await
            >= 10.0
    );
}

#[tokio::test]
async fn a_request_that_cannot_meet_its_deadline_is_not_held() {
    let backend = Backend::echo().await;
    let limit = "timeout = \"2h\"\n[[limit]]\nname = \"paced\"\nrate = \"2 requests/h\"\nburst = \"1 requests\"\nwait = \"45m\"";
    let gate = Gate::new(&backend.requests(limit)).start().await;
    assert_eq!(gate.get("/", &[]).await.status, 200);
    assert_eq!(gate.get("/", &[("grpc-timeout", "20M")]).await.status, 429);
    tokio::select! {
        reply = gate.get("/", &[]) => panic!("not held: {reply:?}"),
        () = async {
            gate.metric_reaches("weir_requests_waiting", 1.0).await;
            assert_eq!(gate.get("/", &[]).await.status, 429);
        } => {}
    }
    gate.metric_falls_to_zero("weir_requests_waiting").await;
}
