//! No spelling of a path passes a guard.
//!
//! Each server has the guarded areas `/admin` and `/api/private`, with the open area `/admin/public`. Its
//! own router decides where a request belongs, and the header `x-area` of the response says so.

use std::{fs, process::Command, thread};

use weir_chaos_arguments::applications::Test;
use weir_reference::rng::Rng;
use weir_testkit::{Ran, http, program};

use super::{
    servers::{DJANGO, EXPRESS, LOOPBACK_MAY_ASK, TRUST_LOOPBACK},
    spellings::{self, pick},
};
use crate::host::{GATE, REQUESTS, address, gate, serve};

/// The names, commands and ports of the servers. `nginx.conf` has them too.
const SERVERS: [(&str, &str, u16); 3] = [
    ("express", EXPRESS, 9000),
    ("django", DJANGO, 9001),
    (
        "nginx",
        "tools/nginx/usr/sbin/nginx -p . -e stderr -c nginx.conf",
        9002,
    ),
];
/// The ways to a server, with their ports.
const WAYS: [(&str, u16); 3] = [
    ("the proxy", GATE),
    ("auth_request", 7000),
    ("auth_request with a normalised path", 7001),
];
const PATHS: [&str; 5] = [
    "/admin",
    "/admin/users",
    "/admin/public/x",
    "/api/private",
    "/api/private/x",
];
const METHODS: [&str; 7] = ["GET", "GET", "GET", "HEAD", "POST", "DELETE", "OPTIONS"];
/// The numbers of random spellings for each site and version.
const SHORT_SPELLINGS: usize = 50;
const LONG_SPELLINGS: usize = 2_000;
/// Maximum number of requests in the message of a failure. The file `passed.log` has all.
const MAX_SHOWN: usize = 20;

/// One way to write the routes of a server.
struct Layout {
    name: &'static str,
    /// The prefix that all routes have and strip. It may have the variable `{site}`.
    prefix: &'static str,
    /// The keys of the guarded routes.
    guard: &'static str,
    /// The guarded path that has `/api/private`.
    private: &'static str,
    /// The open path below `/admin`, and a further key of its route.
    public: (&'static str, &'static str),
}

const PLAIN: Layout = Layout {
    name: "plain",
    prefix: "",
    guard: "auth = ['staff']",
    private: "/api/private",
    public: ("/admin/public", ""),
};

#[rustfmt::skip]
const LAYOUTS: [Layout; 7] = [
    PLAIN,
    Layout { name: "methods", guard: "auth = ['staff']\nmethods = ['GET']", ..PLAIN },
    Layout { name: "stripped", prefix: "/app", ..PLAIN },
    Layout { name: "any-case", guard: "auth = ['staff']\ncase = 'any'", ..PLAIN },
    Layout { name: "stripped-variable", prefix: "/app/{site}", ..PLAIN },
    Layout { name: "from", guard: "auth = []\nfrom = '192.0.2.0/24'", private: "/{area}/private", ..PLAIN },
    Layout { name: "closed", guard: "auth = []\nrespond.status = 403", public: ("/admin/public/{page}", "exact = true"), ..PLAIN },
];

impl Layout {
    fn sent_prefix(&self) -> String {
        self.prefix.replace("{site}", "acme")
    }
}

/// A server behind the routes of a layout.
struct Site {
    server: &'static str,
    layout: &'static Layout,
}

pub(super) fn run(test: &Test) {
    let _servers = SERVERS.map(|(_, line, port)| serve(line, port));
    let credential = add_key();
    let mut rng = Rng::new(test.seed);
    let count = if test.short {
        SHORT_SPELLINGS
    } else {
        LONG_SPELLINGS
    };
    let mut passed = Vec::new();
    for version in [1, 2] {
        let _gate = gate(&requests(version), &[TRUST_LOOPBACK, LOOPBACK_MAY_ASK]);
        for site in sites() {
            site.check_usual_requests(&credential);
            let found = site.unguarded(&site.spellings(count, &mut rng));
            passed.extend(
                found
                    .iter()
                    .map(|request| format!("version {version}: {request}\n")),
            );
        }
    }
    fs::write("passed.log", passed.concat()).expect("a log");
    assert!(
        passed.is_empty(),
        "with --seed {}, {} requests without a credential reached a guarded area:\n{}",
        test.seed,
        passed.len(),
        passed[..passed.len().min(MAX_SHOWN)].concat()
    );
}

/// Makes an API key, and returns its header line.
fn add_key() -> String {
    fs::write(REQUESTS, requests(1)).expect("a requests file");
    let mut weir = Command::new(program("weir"));
    let key = Ran::of(weir.args(["key", "add", "staff", "ada", "--file", REQUESTS])).text();
    format!("x-api-key: {}\r\n", key.trim())
}

fn sites() -> impl Iterator<Item = Site> {
    LAYOUTS
        .iter()
        .flat_map(|layout| SERVERS.map(|(server, ..)| Site { server, layout }))
}

fn requests(version: u8) -> String {
    let services = SERVERS.map(|(name, _, port)| {
        format!("[[service]]\nname = '{name}'\nendpoints = ['http://127.0.0.1:{port}']\n")
    });
    let routes: String = sites().map(|site| site.routes()).collect();
    let auth = "[[auth]]\nname = 'staff'\napi_keys = { header = 'x-api-key' }";
    format!("version = {version}\n{auth}\n{}{routes}", services.concat())
}

impl Site {
    fn host(&self) -> String {
        format!("{}-{}", self.server, self.layout.name)
    }

    fn routes(&self) -> String {
        let host = self.host();
        let server = self.server;
        let Layout {
            prefix,
            guard,
            private,
            public: (public, public_key),
            ..
        } = *self.layout;
        let (root, strip) = match prefix {
            "" => ("/", String::new()),
            _ => ("", format!("strip_prefix = '{prefix}'")),
        };
        let routes = [
            ("root", root, "auth = []"),
            ("admin", "/admin", guard),
            ("public", public, &format!("auth = []\n{public_key}")),
            ("private", private, guard),
        ];
        let route = |(name, path, access): (&str, &str, &str)| {
            let service = if access.contains("respond") {
                String::new()
            } else {
                format!("service = '{server}'")
            };
            format!(
                "[[route]]
                 name = '{host}-{name}'
                 host = '{host}'
                 path = '{prefix}{path}'
                 {service}
                 {strip}
                 {access}\n"
            )
        };
        routes.map(route).concat()
    }

    /// Returns the ways to this site. Only the proxy can strip a prefix.
    fn ways(&self) -> &'static [(&'static str, u16)] {
        if self.layout.prefix.is_empty() {
            &WAYS
        } else {
            &WAYS[..1]
        }
    }

    /// Returns methods and targets: all simple spellings, and `count` random ones.
    fn spellings(&self, count: usize, rng: &mut Rng) -> Vec<(&'static str, String)> {
        let prefix = self.layout.sent_prefix();
        let simple = spellings::simple("/admin/users")
            .into_iter()
            .map(|path| ("GET", format!("{prefix}{path}")));
        let methods = METHODS.map(|method| (method, format!("{prefix}/admin")));
        let random = (0..count).map(|_| {
            let path = format!("{prefix}{}", pick(&PATHS, rng));
            (pick(&METHODS, rng), spellings::random(&path, rng))
        });
        // A service may decode only the slash that is left after the prefix.
        let shifted = ["%2Fx", ";v%2Fx"].map(|end| ("GET", format!("{prefix}{end}/admin%2Fusers")));
        let shifted = shifted.into_iter().filter(|_| !prefix.is_empty());
        simple.chain(methods).chain(shifted).chain(random).collect()
    }

    /// Checks that all areas can be reached that a key opens, so that a site which refuses everything fails.
    fn check_usual_requests(&self, credential: &str) {
        let guarded = self.layout.guard.contains("staff").then_some("guarded");
        for &(way, port) in self.ways() {
            for (path, headers, expected) in [
                ("/shop", "", Some("open")),
                ("/admin/public/x", "", Some("open")),
                ("/admin", credential, guarded),
                ("/api/private/x", credential, guarded),
            ] {
                let response = self.send(
                    port,
                    "GET",
                    &format!("{}{path}", self.layout.sent_prefix()),
                    headers,
                );
                assert_eq!(
                    response.header("x-area"),
                    expected,
                    "{path} at {} through {way}:\n{response}",
                    self.host()
                );
            }
        }
    }

    /// Describes the requests that reach a guarded area without a credential.
    fn unguarded(&self, requests: &[(&str, String)]) -> Vec<String> {
        let through = |&(way, port): &(&str, u16)| {
            let passed = requests.iter().filter(|(method, target)| {
                self.send(port, method, target, "").header("x-area") == Some("guarded")
            });
            let lines = passed.map(|(method, target)| {
                format!("{method} {target} at {} through {way}", self.host())
            });
            lines.collect::<Vec<_>>()
        };
        thread::scope(|scope| {
            let start = |way| scope.spawn(move || through(way));
            let senders: Vec<_> = self.ways().iter().map(start).collect();
            senders
                .into_iter()
                .flat_map(|sender| sender.join().expect("all requests get a response"))
                .collect()
        })
    }

    fn send(&self, port: u16, method: &str, target: &str, headers: &str) -> http::Response {
        let headers = format!("host: {}\r\n{headers}", self.host());
        let response = http::send(address(port), method, target, &headers);
        response.unwrap_or_else(|error| panic!("{method} {target} at port {port}: {error}"))
    }
}
