//! The console over HTTP: access, responses, and the security headers.

use std::{sync::atomic::Ordering, time::Duration};

use crate::console_support::{Served, ask, connected, feed::Feed, read_until, serve};

const TOKEN: &str = "correct horse; battery=staple%20";
const SMALL: Feed = Feed {
    nodes: 3,
    limits: 20,
};
const FAST: Duration = Duration::from_millis(20);
/// The limit in the daemon, `MAX_STREAMS`.
const STREAMS: usize = 32;

const PAGES: [&str; 11] = [
    "/",
    "/nodes",
    "/limits/dns-0000",
    "/nodes/edge-01",
    "/changes",
    "/requests",
    "/experiments",
    "/requests/routes/orders",
    "/bans",
    "/customers",
    "/login",
];

fn head(answer: &str) -> &str {
    answer.split("\r\n\r\n").next().unwrap()
}

fn header<'a>(answer: &'a str, name: &str) -> Option<&'a str> {
    head(answer).lines().find_map(|line| {
        let (key, value) = line.split_once(": ")?;
        key.eq_ignore_ascii_case(name).then_some(value)
    })
}

fn is(answer: &str, status: u16) -> bool {
    answer.starts_with(&format!("HTTP/1.1 {status} "))
}

async fn get(served: &Served, path: &str) -> String {
    ask(served.address, "GET", path, "").await
}

#[tokio::test]
async fn every_page_has_security_headers() {
    let served = serve(SMALL, None, FAST).await;
    for path in PAGES.into_iter().chain(["/past/dns-0000", "/past/-"]) {
        let answer = get(&served, path).await;
        let expected = if path == "/past/-" { 404 } else { 200 };
        assert!(is(&answer, expected), "{path}: {answer}");
        let policy = header(&answer, "content-security-policy").expect("a policy");
        assert!(policy.starts_with("default-src 'none';"), "{policy}");
        assert!(
            !policy.contains("unsafe") && !policy.contains('*'),
            "{policy}"
        );
        assert_eq!(header(&answer, "x-content-type-options"), Some("nosniff"));
        assert_eq!(header(&answer, "cache-control"), Some("no-store"), "{path}");
    }
    assert!(is(&get(&served, "/nothing").await, 404));
    assert!(is(&get(&served, "/healthz").await, 200), "still available");
}

#[tokio::test]
async fn pages_have_no_inline_scripts() {
    let served = serve(SMALL, None, FAST).await;
    for path in PAGES {
        let page = get(&served, path).await;
        assert_eq!(
            page.matches("<script src=\"/static/").count(),
            page.matches("<script").count()
        );
        for word in [
            "style=",
            "onclick",
            "onload",
            "src=\"http",
            "href=\"http",
            "javascript:",
        ] {
            assert!(!page.contains(word), "{word} in {page}");
        }
    }
}

#[tokio::test]
async fn pages_have_a_log_out_after_a_log_in() {
    let open = serve(SMALL, None, FAST).await;
    let locked = serve(SMALL, Some(TOKEN), FAST).await;
    for path in PAGES {
        let answer = get(&open, path).await;
        assert!(is(&answer, 200) && !answer.contains("/logout"), "{path}");
        let bearer = format!("Authorization: Bearer {TOKEN}");
        let answer = ask(locked.address, "GET", path, &bearer).await;
        assert!(is(&answer, 200), "{path}: {answer}");
        assert_eq!(answer.contains("/logout"), path != "/login", "{path}");
    }
}

#[tokio::test]
async fn nothing_can_be_changed() {
    let read_only = PAGES.into_iter().filter(|path| *path != "/login");
    for path in read_only.chain(["/events", "/past/dns-0000"]) {
        // One server would limit the rate of all these requests.
        let served = serve(SMALL, None, FAST).await;
        for method in ["POST", "PUT", "DELETE", "PATCH"] {
            let answer = ask(served.address, method, path, "").await;
            assert!(is(&answer, 405), "{method} {path}: {answer}");
        }
    }
}

#[tokio::test]
async fn names_in_urls_are_escaped() {
    let served = serve(SMALL, None, FAST).await;
    let hostile = "%22%3E%3Cscript%3Ealert(1)%3C%2Fscript%3E";
    for path in ["/limits/", "/nodes/"] {
        let answer = get(&served, &format!("{path}{hostile}")).await;
        assert!(is(&answer, 200), "{answer}");
        assert!(!answer.contains("<script>"), "{answer}");
        assert!(answer.contains("&lt;script&gt;"), "{answer}");
    }
    let long = "a".repeat(256);
    let answer = get(&served, &format!("/events/limits/{long}")).await;
    assert!(is(&answer, 404), "{answer}");
}

#[tokio::test]
async fn pages_need_the_token_or_a_session() {
    let served = serve(SMALL, Some(TOKEN), FAST).await;
    let at = served.address;
    let asked = |path: &'static str, more: String| async move { ask(at, "GET", path, &more).await };
    for path in PAGES.into_iter().filter(|path| *path != "/login") {
        let answer = asked(path, String::new()).await;
        assert!(is(&answer, 303), "{path}: {answer}");
        assert_eq!(header(&answer, "location"), Some("/login"));
        assert!(!answer.contains("dns-0000"), "{answer}");
    }
    for path in [
        "/events",
        "/events/limits/dns-0000",
        "/past/dns-0000",
        "/history/all",
        "/notices",
    ] {
        for more in ["", "Cookie: weir-session=", "Authorization: Bearer correct"] {
            assert!(
                is(&asked(path, more.to_owned()).await, 401),
                "{path} {more}"
            );
        }
    }
    let bearer = format!("Authorization: Bearer {TOKEN}");
    assert!(is(&asked("/", bearer).await, 200));

    let log_in = |shown: &str| {
        let more = format!("Content-Type: text/plain\r\n\r\ntoken={shown}\r\n");
        async move { ask(at, "POST", "/login", &more).await }
    };
    for wrong in ["", "correct", &TOKEN[1..], &TOKEN.replace(' ', "+")] {
        let answer = log_in(wrong).await;
        assert!(is(&answer, 401), "{wrong}: {answer}");
        assert_eq!(header(&answer, "set-cookie"), None);
    }
    let answer = log_in(TOKEN).await;
    assert!(is(&answer, 303), "{answer}");
    let cookie = header(&answer, "set-cookie").expect("a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"));
    assert!(
        !cookie.contains("horse"),
        "must not contain the token: {cookie}"
    );
    let pair = cookie.split(';').next().unwrap();
    let answer = asked("/past/dns-0000", format!("Cookie: {pair}")).await;
    assert!(is(&answer, 200), "{answer}");
    let answer = asked("/metrics", format!("Cookie: {pair}")).await;
    assert!(
        is(&answer, 401),
        "a session is only valid for the console: {answer}"
    );

    let other = serve(SMALL, Some(TOKEN), FAST).await;
    let answer = ask(
        other.address,
        "GET",
        "/past/dns-0000",
        &format!("Cookie: {pair}"),
    )
    .await;
    assert!(
        is(&answer, 401),
        "a session is only valid for one daemon: {answer}"
    );
    let long = format!(
        "Content-Type: text/plain\r\n\r\ntoken={}",
        "a".repeat(5_000)
    );
    let answer = ask(at, "POST", "/login", &long).await;
    assert!(is(&answer, 413), "{answer}");
}

#[tokio::test]
async fn other_host_names_are_refused_without_a_token() {
    let served = serve(SMALL, None, FAST).await;
    for path in ["/", "/events", "/past/dns-0000"] {
        let answer = ask(served.address, "GET", path, "Host: attacker.example").await;
        assert!(is(&answer, 421), "{path}: {answer}");
    }
    let answer = ask(served.address, "GET", "/", "Host: localhost:9090").await;
    assert!(is(&answer, 200), "{answer}");
}

#[tokio::test]
async fn browsers_may_cache_files() {
    let served = serve(SMALL, None, FAST).await;
    let page = get(&served, "/limits/dns-0000").await;
    let places: Vec<&str> = page
        .split('"')
        .filter(|part| part.starts_with("/static/"))
        .collect();
    assert!(places.len() >= 6, "{places:?}");
    for place in places {
        let answer = get(&served, place).await;
        assert!(is(&answer, 200), "{place}");
        let kept = header(&answer, "cache-control").unwrap();
        assert!(kept.contains("immutable"), "{kept}");
        let tag = header(&answer, "etag").expect("a tag");
        let again = format!("If-None-Match: {tag}");
        let again = ask(served.address, "GET", place, &again).await;
        assert!(is(&again, 304) && again.ends_with("\r\n\r\n"), "{again}");
        let other = place.replace("/static/", "/static/0");
        assert!(is(&get(&served, &other).await, 404));
    }
    for path in ["/static/x/../../etc/passwd", "/static/..%2f..%2fetc/passwd"] {
        assert!(is(&get(&served, path).await, 404));
    }
}

fn events_of(served: &Served, path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: {}\r\n\r\n", served.address)
}

#[tokio::test]
async fn a_stream_sends_all_data_once_and_then_changes() {
    let served = serve(SMALL, None, FAST).await;
    let mut stream = connected(served.address, &events_of(&served, "/events")).await;
    let text = read_until(&mut stream, |text| {
        text.matches("event: change").count() >= 3
    })
    .await;
    assert_eq!(text.matches("event: all").count(), 1, "{text}");
    assert!(text.contains("text/event-stream"), "{text}");
    assert_eq!(
        header(&text, "connection"),
        Some("close"),
        "the connection is only used for the stream"
    );
    assert!(text.find("retry: 300") < text.find("event: all"), "{text}");
    assert!(text.contains("\"dns-0000\""), "{text}");
}

#[tokio::test]
async fn streams_are_limited_and_share_requests() {
    let served = serve(SMALL, None, Duration::from_millis(100)).await;
    let mut open = Vec::new();
    for number in 0..STREAMS {
        // Half of the streams have the same topic; the others have one each.
        let path = match number % 2 {
            0 => "/events".to_owned(),
            _ => format!("/events/limits/limit-{number}"),
        };
        let mut stream = connected(served.address, &events_of(&served, &path)).await;
        read_until(&mut stream, |text| text.contains("event: all")).await;
        open.push(stream);
    }
    let answer = get(&served, "/events").await;
    assert!(is(&answer, 503), "{answer}");
    assert!(header(&answer, "retry-after").is_some());
    assert!(
        is(&get(&served, "/healthz").await, 200),
        "other connections are left"
    );

    let before = served.asked.load(Ordering::Relaxed);
    read_until(&mut open[0], |text| text.matches("\n\n").count() >= 10).await;
    let asked = served.asked.load(Ordering::Relaxed) - before;
    let topics = 1 + STREAMS as u64 / 2;
    assert!(asked <= 13 * topics, "{asked} questions in 10 periods");

    open.clear();
    let mut again = None;
    for _ in 0..200 {
        let mut stream = connected(served.address, &events_of(&served, "/events")).await;
        let text = read_until(&mut stream, |text| text.contains("\r\n\r\n")).await;
        if is(&text, 200) {
            again = Some(stream);
            break;
        }
        tokio::time::sleep(FAST).await;
    }
    assert!(again.is_some(), "closed streams make room");
}
