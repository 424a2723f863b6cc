//! The trials. Each program runs behind the smallest requests file that a user would write for it.

pub(crate) mod behind_proxy;
mod customers;
mod openfeature;
mod paths;
mod selling;
mod servers;
mod spellings;
mod uploads;

use weir_chaos_arguments::applications::{Test, Trial};
use weir_testkit::{http, wait_until};

use self::servers::{DJANGO, EXPRESS, TRUST_LOOPBACK, UVICORN};
use crate::{
    decisions,
    host::{GATE, SERVICE, address, client, compare, gate, serve},
};

const ONE_ENDPOINT: &str = "endpoints = ['http://127.0.0.1:9000']";
const LARGE_BODIES: &str = "max_body = '20 MB'";

/// Runs a trial, and panics if it fails.
pub(crate) fn run(trial: Trial, test: &Test) {
    let slow = if test.short { "" } else { " slow" };
    let web = |server, own: &str| {
        let client = format!("python3 web_client.py PORT {own}{slow}");
        pair(server, &requests(ONE_ENDPOINT, LARGE_BODIES), &client);
    };
    match trial {
        Trial::Paths => paths::run(test),
        Trial::Express => web(EXPRESS, "files"),
        Trial::Django => web(DJANGO, "form"),
        Trial::Uvicorn => web(UVICORN, "websocket"),
        Trial::Grpc => pair(
            "python3 grpc_server.py PORT",
            &requests("endpoints = ['h2c://127.0.0.1:9000']", ""),
            &format!("python3 grpc_client.py PORT{slow}"),
        ),
        Trial::Git => pair(
            "node git_server.mjs PORT",
            &requests(ONE_ENDPOINT, LARGE_BODIES),
            "bash git_client.sh PORT",
        ),
        Trial::Uploads => uploads::run(test),
        Trial::Npm => pair(
            "node npm_server.mjs PORT",
            &requests(ONE_ENDPOINT, ""),
            "bash npm_client.sh PORT",
        ),
        Trial::SocketIo => socket_io(slow),
        Trial::Chromium => chromium(),
        Trial::Haproxy => haproxy(),
        Trial::LoadBalancer => behind_proxy::load_balancer(),
        Trial::LoginProxy => behind_proxy::login_proxy(),
        Trial::Oidc => oidc(),
        Trial::Models => models(),
        Trial::Openfeature => openfeature::run(),
        Trial::Customers => customers::run(test),
        Trial::Selling => selling::run(),
        Trial::Quota => decisions::quota::run(test),
        Trial::Calls => decisions::calls::run(),
        Trial::Manual => decisions::manual::run(),
        Trial::Languages => decisions::languages::run(test),
        Trial::Penalty => decisions::penalty::run(test),
        Trial::Invoice => decisions::invoice::exact(test),
        Trial::InvoiceKills => decisions::invoice::with_kills(test),
        Trial::Reloads => decisions::reloads::run(test),
        Trial::Throttle => decisions::throttle(test),
    }
}

/// Returns a file with one limit, one service and one route. `service` and `route` are further lines of these.
fn requests(service: &str, route: &str) -> String {
    format!(
        "version = 2
         [[limit]]
         name = 'clients'
         per = ['address']
         rate = '300 requests/min'
         [[service]]
         name = 'app'
         {service}
         [[route]]
         name = 'all'
         path = '/'
         service = 'app'
         {route}"
    )
}

/// Checks that the gate makes no difference between a server and its client.
fn pair(server: &str, requests: &str, client: &str) {
    let _server = serve(server, SERVICE);
    let _gate = gate(requests, &[]);
    compare(client);
}

fn socket_io(slow: &str) {
    let servers = [SERVICE, SERVICE + 1].map(|port| serve("node socket_io_server.mjs PORT", port));
    let service = "endpoints = ['http://127.0.0.1:9000', 'http://127.0.0.1:9001']
                   sticky = 'address'";
    let _gate = gate(&requests(service, ""), &[]);
    compare(&format!("node socket_io_client.mjs PORT{slow}"));
    for server in &servers {
        assert!(
            server
                .log()
                .contains(&format!("session for 127.0.0.1:{GATE}")),
            "a server got no session from the gate"
        );
    }
}

fn chromium() {
    let _server = serve(EXPRESS, SERVICE);
    let with_cors = "[[route]]
                     name = 'echo'
                     path = '/echo'
                     service = 'app'
                     cors = { origins = ['http://127.0.0.1:7000'], credentials = true }
                     [[limit]]
                     name = 'two'
                     routes = ['echo']
                     per = ['address']
                     rate = '2 requests/h'";
    let _gate = gate(&requests(ONE_ENDPOINT, with_cors), &[]);
    print!("{}", client("node cors_client.mjs PORT", GATE));
}

fn haproxy() {
    const FRONT: u16 = 7000;
    const STATISTICS: u16 = 7001;
    /// The number of servers in `haproxy.cfg`.
    const CHECKED: usize = 4;
    let _server = serve(EXPRESS, SERVICE);
    let settings = [TRUST_LOOPBACK, ("client.proxy_protocol", "true")];
    let _gate = gate(&requests(ONE_ENDPOINT, ""), &settings);
    let _haproxy = serve(
        "tools/haproxy/usr/sbin/haproxy -db -f haproxy.cfg",
        STATISTICS,
    );
    wait_until("all health checks pass", || {
        let table = http::get(address(STATISTICS), "/;csv", "")
            .expect("statistics")
            .body;
        assert!(
            !table.contains("L7STS"),
            "a health check got an error status"
        );
        table.matches("L7OK").count() == CHECKED
    });
    let response = http::get(address(FRONT), "/echo", "host: app.test\r\n").expect("a response");
    assert_eq!(response.status, 200, "{response}");
}

fn oidc() {
    const ISSUER: u16 = 7000;
    /// The provider makes a new key at each start.
    const PROVIDER: &str = "node oidc_server.mjs PORT";
    let token = |scope: &str| client(&format!("node oidc_client.mjs PORT {scope}"), ISSUER);
    let status = |token: &str| {
        let headers = format!(
            "host: app.test\r\nauthorization: Bearer {}\r\n",
            token.trim()
        );
        http::get(address(GATE), "/echo", &headers)
            .expect("a response")
            .status
    };
    let _server = serve(EXPRESS, SERVICE);
    let provider = serve(PROVIDER, ISSUER);
    let guard = "auth = ['users']
                 scopes = ['read']
                 [[auth]]
                 name = 'users'
                 jwt = { issuer = 'http://127.0.0.1:7000', audience = 'https://app.test' }";
    let _gate = gate(&requests(ONE_ENDPOINT, guard), &[]);
    let first = token("read");
    assert_eq!(status(&first), 200, "a token of the discovered key");
    assert_eq!(status(&token("write")), 403, "a token with another scope");
    drop(provider);
    assert_eq!(status(&first), 200, "a token while the provider is away");
    let _provider = serve(PROVIDER, ISSUER);
    assert_eq!(status(&token("read")), 200, "a token of the new key");
    assert_eq!(status(&first), 401, "a token of the withdrawn key");
}

fn models() {
    let _server = serve("python3 model_server.py PORT", SERVICE);
    // A quota would begin anew if the trial ran at midnight.
    let budget = "[[limit]]
                  name = 'tokens'
                  rate = '90k tokens/day'
                  cost = 'model-tokens'";
    let _gate = gate(&requests(ONE_ENDPOINT, budget), &[]);
    print!("{}", client("python3 model_client.py PORT", GATE));
}
