//! The slots of `concurrent`, which are free at every gate before a client sees the end of its response.

use std::convert::Infallible;

use bytes::Bytes;
use futures::{future::join_all, stream};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Incoming;

use crate::gateway::support::{
    Backend, Body, Client, Gate, Raw, answer, free_address, request, until,
};

/// The method, the path and the status of each way in which a response can end.
const ENDINGS: [(&str, &str, u16); 12] = [
    ("GET", "/short", 200),
    ("GET", "/long", 200),
    ("GET", "/chunks", 200),
    ("GET", "/empty", 204),
    ("HEAD", "/short", 200),
    ("POST", "/short", 200),
    ("GET", "/h2/trailers", 200),
    ("GET", "/h2/declared", 200),
    ("GET", "/own", 200),
    ("GET", "/down", 502),
    ("GET", "/denied", 403),
    ("GET", "/spent", 429),
];

async fn respond(request: Request<Incoming>) -> hyper::Result<Response<Body>> {
    let frames = |frames: Vec<Frame<Bytes>>| {
        let frames = stream::iter(frames.into_iter().map(Ok::<_, Infallible>));
        StreamBody::new(frames).boxed()
    };
    let part = || Frame::data("ab".into());
    let trailers = || {
        let mut trailers = HeaderMap::new();
        trailers.insert("sum", 2.into());
        Frame::trailers(trailers)
    };
    let path = request.uri().path().to_owned();
    let mut response = answer(200, "ab");
    match &*path {
        "/long" => response = answer(200, vec![b'x'; 40_000]),
        "/empty" => response = answer(204, ""),
        "/chunks" => *response.body_mut() = frames(vec![part(), part()]),
        "/h2/trailers" | "/h2/declared" => *response.body_mut() = frames(vec![part(), trailers()]),
        "/socket" => {
            response = answer(101, "");
            let headers = response.headers_mut();
            headers.insert("connection", "upgrade".parse().unwrap());
            headers.insert("upgrade", "websocket".parse().unwrap());
            tokio::spawn(async { drop(hyper::upgrade::on(request).await) });
            return Ok(response);
        }
        _ => {}
    }
    if path == "/h2/declared" {
        response.headers_mut().insert("content-length", 2.into());
    }
    request.into_body().collect().await?;
    Ok(response)
}

fn requests(backend: &Backend) -> String {
    let address = backend.address;
    let nobody = free_address();
    format!(
        r#"version = 2
service = [
    {{ name = "h1", endpoints = ["http://{address}"] }},
    {{ name = "h2", endpoints = ["h2c://{address}"] }},
    {{ name = "down", endpoints = ["http://{nobody}"] }},
]
route = [
    {{ name = "h1", path = "/", service = "h1" }},
    {{ name = "h2", path = "/h2", service = "h2" }},
    {{ name = "down", path = "/down", service = "down" }},
    {{ name = "own", path = "/own", respond = {{ status = 200, body = "ab" }} }},
    {{ name = "denied", path = "/denied", service = "h1", from = ["192.0.2.0/24"] }},
    {{ name = "spent", path = "/spent", service = "h1" }},
]
limit = [
    {{ name = "address", per = ["address"], concurrent = "1 request" }},
    {{ name = "all", concurrent = "1 request" }},
    {{ name = "spent", routes = ["spent"], quota = "0 requests/day" }},
]
"#
    )
}

/// Waits until the slots are free. A late owner keeps one for a moment, and so does one whose link was replaced
/// during the start.
async fn owners_admit(gates: &[Gate]) {
    until("the owners admit", async || {
        gates[0].get("/short", &[]).await.status == 200
    })
    .await;
}

#[tokio::test]
async fn requests_in_turn_over_three_gates_always_find_the_only_slot() {
    let backend = Backend::streaming(free_address(), respond).await;
    let gates = Gate::start_all(Gate::several::<3>(&requests(&backend))).await;
    let mut clients = join_all(gates.iter().map(|gate| Client::http1(gate.http))).await;
    clients.extend(join_all(gates.iter().map(|gate| Client::http2(gate.http))).await);
    for (method, path, status) in ENDINGS {
        let content = if method == "POST" { "ab" } else { "" };
        let wrong = Gate::decided_by_owners(&gates, async |_| {
            owners_admit(&gates).await;
            let mut wrong = Vec::new();
            for turn in 0..24 {
                // Both directions occur, so that each gate follows each other one.
                for index in [turn % 6, (turn + 1 + turn / 6 % 2) % 6] {
                    let sent = request(method, path, &[], content);
                    let reply = clients[index].send(sent).await;
                    if reply.status != status || reply.body.contains("\"address\"") {
                        wrong.push((index, reply));
                    }
                }
            }
            wrong
        })
        .await;
        assert!(wrong.is_empty(), "{method} {path}, by client: {wrong:?}");
    }
    let upgrade =
        "GET /socket HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n";
    let responses = Gate::decided_by_owners(&gates, async |_| {
        owners_admit(&gates).await;
        let mut responses = Vec::new();
        for gate in gates.iter().cycle().take(24) {
            responses.push(Raw::send(gate.http, upgrade).await.rest().await);
        }
        responses
    })
    .await;
    for response in responses {
        assert!(response.starts_with("HTTP/1.1 101"), "{response}");
    }
}
