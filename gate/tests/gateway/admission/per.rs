//! Counters for parts of a request, and for networks.

use super::{
    limits::bucket,
    site::{CLIENT, Site, route},
};

#[tokio::test]
async fn each_value_has_one_counter_in_all_its_spellings() {
    let limits = [
        ("h", "'header:x-id'"),
        ("c", "'cookie:id'"),
        ("q", "['query:a', 'query:b']"),
        ("p", "'path:id'"),
        ("o", "'host'"),
    ]
    .map(|(name, per)| {
        route(name, &format!("/{name}/{{id}}"), "")
            + &bucket(name, &format!("routes = '{name}'\nper = {per}"), 1)
    });
    let site = Site::start(&limits.concat()).await;
    let long = "x".repeat(8_193);
    for (target, headers, status) in [
        ("/h/1", &[("x-id", "a")][..], 200),
        ("/h/1", &[("x-id", "a"), ("x-id", "a")], 429),
        ("/h/1", &[("x_id", "a")], 429),
        ("/h/1", &[("x-id", "b"), ("x-id", "a")], 400),
        ("/h/1", &[("x-id", "b"), ("x_id", "a")], 400),
        ("/h/1", &[("x-id", "b")], 200),
        ("/h/1", &[("x-id", CLIENT)], 200),
        ("/h/1", &[], 200),
        ("/h/1", &[("x-id", "")], 429),
        ("/h/1", &[("x-id", &long)], 429),
        ("/c/1", &[("cookie", "id=a")], 200),
        ("/c/1", &[("cookie", "x=1; id=\"%61\"")], 429),
        ("/c/1", &[("cookie", "id=b"), ("cookie", "id=a")], 400),
        ("/q/1?a=1,2&b=3+4", &[], 200),
        ("/q/1?a=1&b=2,3+4", &[], 200),
        ("/q/1?b=3%204&%61=1%2C2", &[], 429),
        ("/q/1?a=&a=1", &[], 400),
        ("/q/1?a=5&A=1", &[], 400),
        ("/q/1?a=5&a%5B%5D=1", &[], 400),
        ("/p/ada", &[], 200),
        ("/p/x/../%41da/more", &[], 429),
        ("/p/bob", &[], 200),
        ("/o/1", &[("host", "gate.test")], 200),
        ("/o/1", &[("host", "GATE.test.:80")], 429),
        ("/o/1", &[("host", "b.test")], 200),
    ] {
        let reply = site.send(CLIENT, &format!("GET {target}"), headers).await;
        assert_eq!(reply.status, status, "{target} {headers:?}");
    }
    for line in [
        "GET /h/1",
        "GET /c/1",
        "GET /q/1?a=1&b=2,3+4",
        "GET /p/bob",
        "GET /o/1",
    ] {
        let reply = site
            .ask("198.51.100.1", line, &[("x-id", "a"), ("cookie", "id=a")])
            .await;
        assert_eq!(reply.status, 429, "{line}");
    }
}

#[tokio::test]
async fn only_the_hash_of_a_value_is_shown() {
    let site = Site::start(&bucket(
        "l",
        "per = ['header:authorization', 'query:key']",
        1,
    ))
    .await;
    for (line, status) in [
        ("GET /", 200),
        ("GET /", 429),
        ("GET /?key=hunter2&key=hunter3", 400),
    ] {
        let reply = site
            .send(CLIENT, line, &[("authorization", "hunter2")])
            .await;
        let line = site.logged(&reply).await;
        assert_eq!(reply.status, status);
        assert!(
            line["values"]["header:authorization"]
                .as_str()
                .unwrap()
                .starts_with("hash:")
        );
        assert!(!format!("{reply:?}{line}{}", site.gate.log()).contains("hunter"));
    }
}

#[tokio::test]
async fn the_addresses_of_a_prefix_count_together() {
    let site = Site::start(&bucket(
        "l",
        "per = 'address'\nprefix = { v4 = 24, v6 = 48 }",
        1,
    ))
    .await;
    for (client, status) in [
        (CLIENT, 200),
        ("::ffff:192.0.2.255", 429),
        ("192.0.3.1", 200),
        ("2001:db8:1:1::1", 200),
        ("2001:db8:1:ffff::1", 429),
        ("2001:db8:2::1", 200),
    ] {
        assert_eq!(
            site.send(client, "GET /", &[]).await.status,
            status,
            "{client}"
        );
    }
}
