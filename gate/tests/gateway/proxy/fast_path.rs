//! Connections that change between the fast path for simple messages and hyper.

use fastrand::Rng;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    frames::{DATA, END_HEADERS, END_STREAM, Frames, frame, head},
    scripted::{Scripted, next_head},
    setup::{logged, logging_gate},
};
use crate::gateway::support::{DEADLINE, Raw};

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n")
}

fn simple(body: &str) -> String {
    format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Returns a response with this body, which is mostly simple.
fn response(random: &mut Rng, body: &str) -> String {
    match random.u8(..12) {
        0 => format!(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
            body.len()
        ),
        1 => format!("HTTP/1.1 103 Early Hints\r\n\r\n{}", simple(body)),
        2 => simple(body).replace("OK", &format!("OK\r\nX-Long: {}", "x".repeat(9_000))),
        _ => simple(body),
    }
}

#[tokio::test]
async fn a_service_gets_each_request_once_on_one_connection_whatever_its_responses() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let mut client = Raw::send(gate.http, get("/0")).await;
    let (mut link, mut head) = service.http1().await;
    for seed in 0..1_000 {
        let mut random = Rng::with_seed(seed);
        assert!(
            head.starts_with(&format!("GET /{seed} ")),
            "seed {seed}: {head}"
        );
        let body = seed
            .to_string()
            .repeat(if random.u8(..12) == 0 { 5_000 } else { 1 });
        link.write(response(&mut random, &body)).await;
        assert!(client.reply().await.unwrap().body == body, "seed {seed}");
        if random.bool() {
            client = Raw::send(gate.http, "").await;
        }
        client.write(get(&format!("/{}", seed + 1))).await;
        head = next_head(&mut link).await;
    }
}

/// Returns text of a length near one at which the gate reads or writes in another way. It looks like messages.
fn text(random: &mut Rng) -> String {
    let near = random
        .choice([0, 0, 2_000, 4_096, 8_191, 20_000, 65_536, 131_071, 200_000])
        .unwrap();
    let length = random.usize(near.max(150) - 150..near + 10);
    let pieces = [
        "0\r\n\r\n",
        "GET /hidden HTTP/1.1\r\nHost: a\r\n\r\n",
        "HTTP/1.1 204 A\r\n\r\n",
        "x",
    ];
    let mut text = String::new();
    while text.len() < length {
        text += random.choice(pieces).unwrap();
    }
    text.truncate(length);
    text
}

/// Returns a response with this body, in any framing, and its trailer.
fn framed(random: &mut Rng, mut body: &str) -> (String, Option<&'static str>) {
    let (announcement, trailer) = match random.u8(..8) {
        0 if body.is_empty() => return ("HTTP/1.1 304 Not Modified\r\n\r\n".into(), None),
        0..4 => return (simple(body), None),
        4 => ("Trailer: x-sum\r\n", Some("1")),
        _ => ("", None),
    };
    let mut response =
        format!("HTTP/1.1 200 OK\r\n{announcement}Transfer-Encoding: chunked\r\n\r\n");
    let longest = random.choice([100, 5_000, 100_000]).unwrap();
    while !body.is_empty() {
        let chunk;
        (chunk, body) = body.split_at(random.usize(1..longest).min(body.len()));
        response += &format!("{:x}\r\n{chunk}\r\n", chunk.len());
    }
    let has_trailer = trailer.is_some() || random.bool();
    response += if has_trailer {
        "0\r\nx-sum: 1\r\n\r\n"
    } else {
        "0\r\n\r\n"
    };
    (response, trailer)
}

/// Writes a message at once, or in two pieces.
async fn write(raw: &mut Raw, message: &str, cut: usize) {
    for piece in <[&str; 2]>::from(message.split_at(cut.min(message.len()))) {
        assert!(raw.write(piece).await);
    }
}

async fn next_body(link: &mut Raw, length: usize) -> Vec<u8> {
    let mut body = vec![0; length];
    let read = tokio::time::timeout(DEADLINE, link.0.read_exact(&mut body));
    read.await.expect("a body").unwrap();
    body
}

#[tokio::test]
async fn bodies_of_any_size_and_framing_pass_unchanged_on_the_same_connections() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let mut client = Raw::send(gate.http, get("/")).await;
    let (mut link, _) = service.http1().await;
    link.write(simple("")).await;
    client.reply().await.unwrap();
    for seed in 0..1_000 {
        let mut random = Rng::with_seed(seed);
        let upload = if random.bool() {
            text(&mut random)
        } else {
            String::new()
        };
        let download = if random.u8(..8) > 0 {
            text(&mut random)
        } else {
            String::new()
        };
        let length = format!("content-length: {}\r\n", upload.len());
        let request =
            format!("POST /{seed} HTTP/1.1\r\nHost: a\r\nTE: trailers\r\n{length}\r\n{upload}");
        let (response, trailer) = framed(&mut random, &download);
        let cuts = [(); 2].map(|()| random.usize(..600).saturating_sub(400));
        let calling = async {
            write(&mut client, &request, cuts[0]).await;
            client.reply().await
        };
        let serving = async {
            let head = next_head(&mut link).await;
            let is_own = head.starts_with(&format!("POST /{seed} ")) && head.contains(&length);
            assert!(is_own, "seed {seed}: {head}");
            assert!(
                next_body(&mut link, upload.len()).await == upload.as_bytes(),
                "seed {seed}"
            );
            write(&mut link, &response, cuts[1]).await;
        };
        let (reply, ()) = tokio::join!(calling, serving);
        let reply = reply.unwrap_or_else(|| panic!("seed {seed}: no response"));
        assert!(reply.body == download, "seed {seed}");
        let sum = reply.trailers.get("x-sum").map(|sum| sum.to_str().unwrap());
        assert_eq!(sum, trailer, "seed {seed}");
    }
}

#[tokio::test]
async fn a_client_keeps_its_connection_if_hyper_writes_the_response_to_its_simple_upload() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let mut client = Raw::send(gate.http, "").await;
    // The longest come first, since hyper would keep a connection for good after a short body that it has skipped.
    for length in (1..60_000).step_by(3_000).rev() {
        let head = format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n");
        client.write(head + &"x".repeat(length)).await;
        let (mut link, _) = service.http1().await;
        next_body(&mut link, length).await;
        link.write(simple("one").replace("OK", "OK\r\nTrailer: x"))
            .await;
        assert_eq!(client.reply().await.unwrap().body, "one");
        client.write(get("/next")).await;
        assert!(
            next_head(&mut link).await.starts_with("GET /next "),
            "{length}"
        );
        link.write(simple("two").replace("OK", "OK\r\nConnection: close"))
            .await;
        assert_eq!(client.reply().await.unwrap().body, "two");
    }
}

#[tokio::test]
async fn a_short_upload_in_http2_passes_unchanged_however_much_of_it_has_arrived() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    for seed in 0..100 {
        let mut random = Rng::with_seed(seed);
        let body = Vec::from_iter((0..random.usize(1..9_000)).map(|_| random.u8(..)));
        let (first, second) = body.split_at(random.usize(..2 * body.len()).min(body.len()));
        let mut frames = vec![head(
            END_HEADERS,
            1,
            &[("content-length", &body.len().to_string())],
        )];
        frames.extend([frame(DATA, 0, 1, first), frame(DATA, END_STREAM, 1, second)]);
        let later = frames.split_off(random.usize(1..=3));
        let mut client = Frames::send(gate.http, &frames).await;
        let (mut link, _) = service.http1().await;
        client.0.write(later.concat()).await;
        assert!(
            next_body(&mut link, body.len()).await == body,
            "seed {seed}"
        );
        link.write("HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
            .await;
        assert_eq!(link.rest().await, "", "seed {seed}");
    }
}

#[tokio::test]
async fn bytes_that_belong_to_no_request_end_the_connection_to_a_service() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let stray = simple("stray");
    for (with_response, later) in [(&*stray, None), ("", Some(&stray)), ("", None)] {
        let mut client = Raw::send(gate.http, get("/")).await;
        let (mut link, _) = service.http1().await;
        link.write(simple("own") + with_response).await;
        assert_eq!(client.reply().await.unwrap().body, "own");
        if let Some(later) = later {
            link.write(later).await;
        } else if with_response.is_empty() {
            link.0.shutdown().await.unwrap();
        }
        assert_eq!(link.rest().await, "");
    }
}

#[tokio::test]
async fn a_request_that_arrives_during_another_is_served_after_it() {
    for first in [simple(""), "HTTP/1.1 204 No Content\r\n\r\n".to_owned()] {
        let service = Scripted::new().await;
        let gate = logging_gate(1, &service.endpoints("http"), "")
            .start()
            .await;
        let mut client = Raw::send(gate.http, get("/first")).await;
        let (mut link, _) = service.http1().await;
        client.write(get("/second")).await;
        link.write(first).await;
        assert!(next_head(&mut link).await.starts_with("GET /second "));
        link.write(simple("second")).await;
        assert_eq!(client.reply().await.unwrap().body, "");
        assert_eq!(client.reply().await.unwrap().body, "second");
        assert_eq!(logged(&gate, "/second").await["bytes"], 6);
    }
}

#[tokio::test]
async fn a_request_whose_client_leaves_at_once_is_logged_with_its_target() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let paths = Vec::from_iter((0..40).map(|number| format!("/{number}")));
    for (path, method) in paths.iter().zip(["GET", "HEAD"].iter().cycle()) {
        let client = Raw::send(gate.http, get(path).replace("GET", method)).await;
        client.0.get_ref().set_zero_linger().unwrap();
    }
    for path in &paths {
        let line = logged(&gate, path).await;
        assert!(line["status"] == 499 && line["host"] == "a", "{line}");
    }
}

#[tokio::test]
async fn a_client_that_reads_no_simple_response_stalls() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .set_text("timeouts.stall", "1s")
        .start()
        .await;
    let mut client = Raw::send(gate.http, get("/")).await;
    let (mut link, _) = service.http1().await;
    let response = simple(&"x".repeat(7_000));
    tokio::spawn(async move {
        while link.write(&response).await && client.write(get("/")).await {
            next_head(&mut link).await;
        }
    });
    gate.metric_reaches(
        r#"weir_responses_cut_off_total{reason="client_stalled"}"#,
        1.0,
    )
    .await;
}
