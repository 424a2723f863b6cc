//! Forward authentication, with the real Traefik, Caddy and nginx. Their settings are those of the manual.

use std::{net::SocketAddr, process::Command};

use serde_json::json;
use tokio::net::TcpStream;

use super::{issuer::Issuer, limits::bucket};
use crate::gateway::support::{Backend, Client, Gate, Process, free_address, get, until};

/// The place where `cargo xtask setup` installs the proxies.
const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/tools");
const MANUAL: &str = include_str!("../../../../docs/guides/forward-authentication.md");

/// A gate that decides for a proxy, and the service behind that proxy.
struct Site {
    gate: Gate,
    issuer: Issuer,
    backend: Backend,
    proxy: SocketAddr,
}

impl Site {
    async fn start() -> Self {
        let (issuer, backend) = (Issuer::start().await, Backend::echo().await);
        let more = [
            "auth = []\n[[route]]\nname = \"orders\"\nhost = \"gate.test\"\npath = \"/orders\"\nservice = \"backend\"\n\
             auth = [\"staff\"]\nscopes = [\"orders\"]\nrequest_headers = { set = { x-customer = \"{customer}\" } }\n\
             [[limit]]\nname = \"slots\"\nconcurrent = \"0 requests\"\n",
            "[[route]]\nname = 'page'\npath = '/page'\nauth = []\nrespond.status = 200\n\
             [[route]]\nname = 'old'\npath = '/old'\nauth = []\nrespond = { status = 302, location = '/new' }\n",
            &issuer.auth("staff"),
            &bucket(
                "customer",
                "per = 'customer'\nroutes = ['all', 'orders']",
                2,
            ),
        ];
        let gate = Gate::new(&backend.requests(&more.concat()));
        let gate = gate
            .set("client.forward_auth", r#"["127.0.0.1/32"]"#)
            .start()
            .await;
        Self {
            gate,
            issuer,
            backend,
            proxy: free_address(),
        }
    }

    /// Returns the manual's block of code with this text, for the addresses of the test.
    fn settings(&self, mark: &str) -> String {
        let block = MANUAL
            .split("```")
            .skip(1)
            .step_by(2)
            .find(|block| block.contains(mark));
        let (_language, block) = block.unwrap().split_once('\n').unwrap();
        let block = block.replace("127.0.0.1:8080", &self.gate.http.to_string());
        block.replace("http://orders", &self.backend.url())
    }

    /// Runs a proxy in the gate's directory, and sends requests with a forged customer through it.
    async fn check(&self, program: &str, arguments: &str) {
        let directory = self.gate.directory();
        let mut command = Command::new(format!("{TOOLS}/{program}"));
        command
            .args(arguments.split(' '))
            .current_dir(directory)
            .env_clear()
            .env("HOME", directory);
        let _process = Process::spawn(&mut command, &directory.join("proxy.log"));
        let send = async |path, bearer| {
            let headers = [
                ("authorization", bearer),
                ("x-customer", "admin"),
                ("x-forwarded-uri", "/"),
            ];
            let mut client = Client::from([127, 0, 0, 9].into(), self.proxy).await;
            client.send(get(path, &headers)).await
        };
        until("the proxy asks the gate", async || {
            TcpStream::connect(self.proxy).await.is_ok() && send("/orders", "").await.status == 401
        })
        .await;
        assert!(
            send("/open/../orders", "Bearer wrong")
                .await
                .header("www-authenticate")
                .is_some()
        );
        let [plain, valid] =
            ["other", "orders"].map(|scope| self.issuer.bearer(json!({ "scope": scope })));
        assert_eq!(send("/orders", &plain).await.status, 403);
        assert_eq!(send("/Orders", "").await.status, 404);
        assert_eq!(send("/page", "").await.status, 403);
        let moved = send("/old", "").await;
        let location = moved.header("location").unwrap();
        let at_proxy = format!("http://gate.test:{}/new", self.proxy.port());
        assert!(location == "/new" || location == at_proxy, "{moved:?}");
        assert!(self.backend.received().is_empty());
        for path in ["/orders", "/orders/7?page=2", "/open"] {
            assert_eq!(send(path, &valid).await.status, 200, "{path}");
        }
        let refused = send("/orders", &valid).await;
        assert!(
            refused.status == 429 && refused.header("retry-after").is_some(),
            "{refused:?}"
        );
        let customers = self.backend.received().into_iter().map(|request| {
            let values = request.headers.get_all("x-customer").iter();
            values
                .map(|value| value.to_str().unwrap())
                .collect::<String>()
        });
        assert_eq!(customers.collect::<Vec<_>>(), ["acme", "acme", ""]);
    }
}

#[tokio::test]
async fn traefik_asks_the_gate() {
    let site = Site::start().await;
    let routes = format!(
        "{}[http.routers.all]\nrule = \"PathPrefix(`/`)\"\nmiddlewares = [\"weir\"]\nservice = \"orders\"\n\
         [http.services.orders.loadBalancer]\nservers = [{{ url = \"{}\" }}]\n",
        site.settings("forwardAuth"),
        site.backend.url()
    );
    site.gate.write("routes.toml", &routes);
    let arguments = format!(
        "--global.checkNewVersion=false --global.sendAnonymousUsage=false \
         --entryPoints.web.address={} --providers.file.filename=routes.toml --providers.file.watch=false",
        site.proxy
    );
    site.check("traefik/bin/traefik", &arguments).await;
}

#[tokio::test]
async fn caddy_asks_the_gate() {
    let site = Site::start().await;
    let (host, port, settings) = (
        site.proxy.ip(),
        site.proxy.port(),
        site.settings("copy_headers"),
    );
    let file = format!("{{\nadmin off\n}}\nhttp://:{port} {{\nbind {host}\n{settings}}}\n");
    site.gate.write("Caddyfile", &file);
    site.check("caddy/bin/caddy", "run --config Caddyfile")
        .await;
}

#[tokio::test]
async fn nginx_asks_the_gate() {
    let site = Site::start().await;
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};"));
    let file = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}\n\
         http {{ access_log off; {} server {{ listen {}; {} }} }}",
        paths.concat(),
        site.proxy,
        site.settings("auth_request")
    );
    site.gate.write("nginx.conf", &file);
    site.check("nginx/usr/sbin/nginx", "-e stderr -p . -c nginx.conf")
        .await;
}

#[tokio::test]
async fn only_listed_proxies_may_ask() {
    let site = Site::start().await;
    let headers = [
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "gate.test"),
        ("x-forwarded-uri", "/open"),
        ("x-forwarded-for", "192.0.2.7"),
    ];
    let allowed = site.gate.get("/weir/authorize", &headers).await;
    assert_eq!(allowed.status, 200);
    assert!(
        allowed
            .header("ratelimit")
            .unwrap()
            .starts_with(r#""customer";r=1;"#)
    );
    let mut stranger = Client::from([127, 0, 0, 9].into(), site.gate.http).await;
    assert_eq!(
        stranger.send(get("/weir/authorize", &headers)).await.status,
        404
    );
    assert!(site.backend.received().is_empty());
}

#[tokio::test]
async fn each_list_of_proxies_grants_only_its_own_right() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests("from = '192.0.2.7'"))
        .set("client.trusted_proxies", "['127.0.0.1/32']")
        .set("client.forward_auth", "['127.0.0.9/32']")
        .start()
        .await;
    let headers = [
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "gate.test"),
        ("x-forwarded-uri", "/"),
        ("x-forwarded-for", "192.0.2.7"),
    ];
    for (peer, target, status) in [
        (1, "/", 200),
        (1, "/weir/authorize", 404),
        (9, "/", 403),
        (9, "/weir/authorize", 200),
    ] {
        let mut proxy = Client::from([127, 0, 0, peer].into(), gate.http).await;
        let reply = proxy.send(get(target, &headers)).await;
        assert_eq!(reply.status, status, "{peer} {target}");
    }
    gate.logs("add `forward_auth = [").await;
    assert!(gate.log().contains("127.0.0.1/32"));
}

#[tokio::test]
async fn answers_have_no_secrets_and_permit_nothing_ambiguous() {
    let set = "request_headers.set = { authorization = 'Bearer a', x-api-key = 'a{plan}', \
               x-origin = '0123456789abcdef', x-route = 'all', x-auth = '{auth}/{customer}' }";
    let gate = Gate::new(&Backend::echo().await.requests(set));
    let gate = gate.set("client.forward_auth", "['127.0.0.1/32']");
    let gate = gate.start().await;
    let ask = async |target, header| {
        let headers = [
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "gate.test"),
            ("x-forwarded-uri", target),
            (header, "forged"),
        ];
        gate.get("/weir/authorize", &headers).await
    };
    let reply = ask("/.well-known/%7Ea//b?next=/../c", "x_other").await;
    let found = [
        "authorization",
        "x-api-key",
        "x-origin",
        "x-route",
        "x-auth",
    ];
    assert_eq!(
        found.map(|name| reply.header(name)),
        [None, None, None, Some("all"), Some("/")]
    );
    for target in [
        "/admin/../open",
        "/admin/%2e%2E/open",
        "/./open",
        "/open#/../admin",
    ] {
        assert_eq!(ask(target, "x-other").await.status, 403, "{target}");
    }
    assert_eq!(ask("//open/admin", "x-other").await.status, 400);
    assert_eq!(ask("/open", "x_route").await.status, 403);
}
