//! The manual's recipes for a load balancer and for a login proxy in front of a gate. The service is in PHP.

use std::{fs, net::TcpStream, path::Path, process::Command};

use serde_json::Value;
use weir_testkit::{Process, Ran, wait_until};

use crate::{
    host::{GATE, SERVICE, client, command, serve, serve_with},
    pages::{blocks, shell, title},
    sandbox,
};

const PAGE: &str = include_str!("../../../../docs/guides/behind-a-proxy.md");
const PHP: &str = "php -S 127.0.0.1:PORT php_server.php";
const START_GATE: &str = "exec weir gate edge.toml --config gate.toml";
/// The program below the tools.
const OAUTH2_PROXY: &str = "oauth2-proxy/bin/oauth2-proxy";
/// The headers with which a client would have its request taken for a subrequest.
const SUBREQUEST: [&str; 3] = [
    "X-Forwarded-Method: GET",
    "X-Forwarded-Host: a.test",
    "X-Forwarded-Uri: /",
];

pub(super) fn load_balancer() {
    // The page's hosts are on the loopback interface, and HAProxy's connections to the gate come from its own address.
    for line in [
        "ip address add 192.0.2.2/32 dev lo",
        "ip address add 192.0.2.11/32 dev lo",
        "ip route replace local 192.0.2.11 dev lo src 192.0.2.2 table local",
    ] {
        Ran::of(&mut command(line)).text();
    }
    let _service = serve(PHP, SERVICE);
    write_files("Behind a load balancer");
    for (section, [first, second, stranger]) in [
        (
            "With X-Forwarded-For",
            ["127.0.1.1", "127.0.1.2", "127.0.1.3"],
        ),
        (
            "With the PROXY protocol",
            ["127.0.2.1", "127.0.2.2", "127.0.2.3"],
        ),
    ] {
        println!("{section}");
        write_files(section);
        let _gate = start(&mut shell(START_GATE), "gate.log", "192.0.2.11:9601");
        let mut haproxy = command("tools/haproxy/usr/sbin/haproxy -db -f haproxy.cfg");
        let haproxy = start(&mut haproxy, "haproxy.log", "192.0.2.2:80");
        for (number, expected) in [200, 200, 200, 429].into_iter().enumerate() {
            let address = format!("X-Forwarded-For: 203.0.113.{number}");
            let forged = [
                &address,
                "X.Real.IP: 203.0.113.9",
                "X-Forwarded-Proto: https",
            ];
            let (status, seen) = get(first, "http://192.0.2.2/", &forged);
            assert_eq!(status, expected, "request {number}");
            if status == 200 {
                assert_eq!(seen["HTTP_X_REAL_IP"], first, "{seen}");
                assert_eq!(seen["HTTP_X_FORWARDED_FOR"], first, "{seen}");
                assert_eq!(seen["HTTP_X_FORWARDED_PROTO"], "http", "{seen}");
            }
        }
        assert_eq!(
            get(second, "http://192.0.2.2/", &[]).1["HTTP_X_REAL_IP"],
            second
        );
        let (status, _) = get(second, "http://192.0.2.2/weir/authorize", &SUBREQUEST);
        assert_eq!(status, 404, "a client's subrequest");
        let (_, seen) = get(
            stranger,
            "http://192.0.2.11:8080/",
            &["X-Forwarded-For: 203.0.113.1"],
        );
        assert_eq!(seen["HTTP_X_REAL_IP"], stranger, "{seen}");
        assert!(!haproxy.log().contains("is DOWN"), "{}", haproxy.log());
    }
}

/// Returns true if oauth2-proxy is installed.
pub(crate) fn has_login_proxy() -> bool {
    sandbox::tools().join(OAUTH2_PROXY).exists()
}

pub(super) fn login_proxy() {
    const FRONT: u16 = 4180;
    const PROVIDER: u16 = 7000;
    const BROWSER: &str = "127.0.0.9";
    const FORGED: [&str; 5] = [
        "X-Forwarded-User: root",
        "X_Forwarded_User: root",
        "X.Forwarded.User: root",
        "X-Customer: root",
        "X.Customer: root",
    ];
    write_files("Behind a login proxy");
    let key = Ran::of(&mut shell("weir key add partners acme --file edge.toml")).text();
    let callback = format!("http://127.0.0.1:{FRONT}/oauth2/callback");
    let _service = serve(PHP, SERVICE);
    let _provider = serve(&format!("node login_server.mjs PORT {callback}"), PROVIDER);
    let _gate = serve_with(&mut shell(START_GATE), GATE);
    let mut proxy = command(&format!(
        "tools/{OAUTH2_PROXY} --config oauth2-proxy.cfg --cookie-secure=false \
         --oidc-issuer-url http://127.0.0.1:{PROVIDER} --redirect-url {callback}"
    ));
    proxy.env("OAUTH2_PROXY_CLIENT_SECRET", "test").env(
        "OAUTH2_PROXY_COOKIE_SECRET",
        "0123456789abcdef0123456789abcdef",
    );
    let _proxy = serve_with(&mut proxy, FRONT);
    let send = |port: u16, path: &str, headers: &[&str]| {
        get(BROWSER, &format!("http://127.0.0.1:{port}{path}"), headers)
    };
    let with_forgeries = |port, path, own: &str| {
        let (status, seen) = send(port, path, &[&FORGED[..], &[own]].concat());
        assert!(
            !seen.to_string().contains("root"),
            "a forged header has arrived: {seen}"
        );
        (status, seen)
    };

    let (_, seen) = send(
        SERVICE,
        "/",
        &["X.Customer: root", "X.Forwarded.User: root"],
    );
    for variable in ["HTTP_X_CUSTOMER", "HTTP_X_FORWARDED_USER"] {
        assert_eq!(seen[variable], "root", "PHP alone takes the forgery");
    }
    assert_eq!(
        with_forgeries(FRONT, "/", "Cookie: none=1").0,
        403,
        "a visitor without a login"
    );
    let [ada, bob] = ["ada", "bob"].map(|user| {
        let session = client(&format!("python3 login_client.py PORT {user}"), FRONT);
        format!("Cookie: {}", session.trim())
    });
    for _ in 0..5 {
        let (status, seen) = with_forgeries(FRONT, "/", &ada);
        assert_eq!(status, 200, "{seen}");
        assert_eq!(seen["HTTP_X_FORWARDED_USER"], "ada", "{seen}");
        assert_eq!(seen["HTTP_X_FORWARDED_EMAIL"], "ada@example.net", "{seen}");
        assert_eq!(seen["HTTP_X_FORWARDED_FOR"], BROWSER, "{seen}");
    }
    assert_eq!(
        with_forgeries(FRONT, "/", &ada).0,
        429,
        "the sixth request of a user"
    );
    let (_, seen) = with_forgeries(FRONT, "/", &bob);
    assert_eq!(
        seen["HTTP_X_FORWARDED_USER"], "bob",
        "another user at the same address"
    );
    let (status, _) = send(
        FRONT,
        "/weir/authorize",
        &[&SUBREQUEST[..], &[&bob]].concat(),
    );
    assert_eq!(status, 404, "a user's subrequest");
    for path in ["/api/%2e%2e/x", "/api/..%2Fx", "/api/..;/x", "/api/..%5Cx"] {
        assert_ne!(send(FRONT, path, &[]).0, 200, "{path} without a login");
    }

    assert_eq!(
        with_forgeries(FRONT, "/api/orders", "X-Api-Key: wrong").0,
        401
    );
    let (_, seen) = with_forgeries(FRONT, "/api/orders", &format!("X-Api-Key: {}", key.trim()));
    assert_eq!(seen["HTTP_X_CUSTOMER"], "acme", "{seen}");
    let (status, seen) = with_forgeries(GATE, "/", "X-Forwarded-Email: root");
    assert_eq!(status, 200, "a request that goes around the proxy: {seen}");
}

/// Writes the files that the page shows between a heading and the next one.
fn write_files(heading: &str) {
    let (_, rest) = PAGE
        .split_once(&format!("## {heading}\n"))
        .expect("a section");
    for (_, text) in blocks(rest.split("\n##").next()) {
        fs::write(title(text).expect("the name of a file"), text).expect("a file");
    }
}

/// Starts a server, and waits until it listens on an address.
fn start(command: &mut Command, log: &str, address: &str) -> Process {
    let mut server = Process::spawn_appending(command, Path::new(log));
    wait_until(&format!("{command:?} listens"), || {
        assert_eq!(server.exit_status(), None, "{command:?} has ended");
        TcpStream::connect(address).is_ok()
    });
    server
}

/// Sends a request from an address. Returns the status, and the body if it is JSON.
fn get(source: &str, url: &str, headers: &[&str]) -> (u16, Value) {
    let mut curl = command("curl --silent --show-error --write-out \n%{http_code} --interface");
    curl.args([source, url])
        .args(headers.iter().flat_map(|header| ["--header", header]));
    let printed = Ran::of(&mut curl).text();
    let (body, status) = printed.trim_end().rsplit_once('\n').expect("a status");
    (
        status.parse().expect("a status"),
        body.parse().unwrap_or_default(),
    )
}
