//! The proxies and the backend, with their files.
//!
//! Each proxy has one worker, routes by prefix, keeps its connections to the backend, sets
//! `X-Forwarded-For`, `-Host` and `-Proto`, and gives the request and its answer an `X-Request-Id`.
//! Traefik cannot do the last.

use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;
use serde_json::{Map, json};
use weir_bench_servers::{Programs, Server, Setup, envoy};

use crate::load::Case;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Proxy {
    #[value(skip)]
    Weir,
    Nginx,
    Envoy,
    Haproxy,
    Caddy,
    Traefik,
}

/// Starts an nginx that answers every request with 64 bytes.
pub(crate) async fn start_backend(programs: &Programs) -> Result<Server> {
    let setup = Setup::new(programs)?;
    let (port, answer) = (setup.port, "x".repeat(64));
    let server = format!("server {{ listen 127.0.0.1:{port}; return 200 {answer}; }}");
    let command = setup.nginx(&server)?;
    setup.start(command).await
}

pub(crate) async fn start_proxy(
    programs: &Programs,
    proxy: Proxy,
    case: Case,
    backend: u16,
) -> Result<Server> {
    let setup = Setup::new(programs)?;
    let files = Files {
        setup: &setup,
        case,
        port: setup.port,
        backend,
    };
    let command = match proxy {
        Proxy::Weir => files.weir(),
        Proxy::Nginx => files.nginx(),
        Proxy::Envoy => files.envoy(),
        Proxy::Haproxy => files.haproxy(),
        Proxy::Caddy => files.caddy(),
        Proxy::Traefik => files.traefik(),
    };
    setup.start(command?).await
}

struct Files<'a> {
    setup: &'a Setup<'a>,
    case: Case,
    port: u16,
    backend: u16,
}

impl Files<'_> {
    /// Joins a text for each route, from its number and its path.
    fn routes(&self, text: impl Fn(usize, &str) -> String) -> String {
        let paths = self.case.paths();
        paths
            .iter()
            .enumerate()
            .map(|(number, path)| text(number, path))
            .collect()
    }

    fn weir(&self) -> Result<Command> {
        let backend = self.backend;
        let mut requests = format!(
            "version = 1\n[[service]]\nname = 'backend'\nendpoints = ['http://127.0.0.1:{backend}']\n"
        );
        requests += &self.routes(|number, path| {
            format!("[[route]]\nname = 'route-{number}'\npath = '{path}'\nservice = 'backend'\n")
        });
        let mut host = String::new();
        if self.case == Case::Limited {
            requests += "[[limit]]\nname = 'wide'\nper = ['address']\nrate = '10M requests/s'\n";
            host += &format!("log.access = {:?}\n", self.setup.write("access.log", "")?);
        }
        self.setup.gate(&requests, &host)
    }

    fn nginx(&self) -> Result<Command> {
        let Self { port, backend, .. } = self;
        let protocol = if self.case == Case::Http2 {
            "http2"
        } else {
            ""
        };
        let routes =
            self.routes(|_, path| format!("location {path}/ {{ proxy_pass http://backend; }}\n"));
        self.setup.nginx(&format!(
            "upstream backend {{ server 127.0.0.1:{backend}; keepalive 256; keepalive_requests 1000000000; }}
            server {{
                listen 127.0.0.1:{port} {protocol};
                proxy_http_version 1.1;
                proxy_set_header Connection '';
                proxy_set_header Host $http_host;
                proxy_set_header X-Forwarded-For $remote_addr;
                proxy_set_header X-Forwarded-Host $http_host;
                proxy_set_header X-Forwarded-Proto $scheme;
                proxy_set_header X-Request-Id $request_id;
                add_header X-Request-Id $request_id;
                {routes}
            }}"
        ))
    }

    fn envoy(&self) -> Result<Command> {
        let route = |path| {
            let action = json!({"cluster": "backend"});
            json!({"match": {"path_separated_prefix": path}, "route": action})
        };
        let routes = Vec::from_iter(self.case.paths().into_iter().map(route));
        let mut listener = envoy::listener(self.port, &routes, Vec::new());
        let http = &mut listener["filter_chains"][0]["filters"][0]["typed_config"];
        for option in [
            "use_remote_address",
            "always_set_request_id_in_response",
            "normalize_path",
        ] {
            http[option] = true.into();
        }
        http["route_config"]["request_headers_to_add"] =
            json!([{"header": {"key": "x-forwarded-host", "value": "%REQ(:authority)%"}}]);
        self.setup
            .envoy(&listener, &envoy::cluster("backend", &[self.backend]))
    }

    fn haproxy(&self) -> Result<Command> {
        let backend = self.backend;
        self.setup.write(
            "routes.map",
            self.routes(|_, path| format!("{path}/ service\n")),
        )?;
        let file = format!(
            "option forwardfor
                unique-id-format %[uuid()]
                unique-id-header X-Request-Id
                http-request set-header X-Forwarded-Host %[req.hdr(host)]
                http-request set-header X-Forwarded-Proto http
                http-response set-header X-Request-Id %[unique-id]
                use_backend %[path,map_beg(routes.map)]
            backend service
                http-reuse always
                server one 127.0.0.1:{backend}"
        );
        self.setup.haproxy(400, &file)
    }

    fn caddy(&self) -> Result<Command> {
        let id = json!({"set": {"X-Request-Id": ["{http.request.uuid}"]}});
        let paths = Vec::from_iter(self.case.paths().into_iter().map(|path| path + "/*"));
        let route = json!({"match": [{"path": paths}], "handle": [{
            "handler": "reverse_proxy",
            "upstreams": [{"dial": format!("127.0.0.1:{}", self.backend)}],
            "headers": {"request": id, "response": id},
            "transport": {"protocol": "http", "keep_alive": {"max_idle_conns_per_host": 256}},
        }]});
        let server = json!({
            "listen": [format!("127.0.0.1:{}", self.port)],
            "protocols": ["h1", "h2c"],
            "automatic_https": {"disable": true},
            "routes": [route],
        });
        let file =
            json!({"admin": {"disabled": true}, "apps": {"http": {"servers": {"all": server}}}});
        self.setup.write("caddy.json", file)?;
        Ok(self
            .setup
            .tool("caddy/bin/caddy", "run --config caddy.json"))
    }

    fn traefik(&self) -> Result<Command> {
        let router = |(number, path)| {
            let router = json!({"rule": format!("PathPrefix(`{path}/`)"), "service": "backend"});
            (format!("route-{number}"), router)
        };
        let routers = Map::from_iter(self.case.paths().into_iter().enumerate().map(router));
        self.setup
            .traefik(json!({"routers": routers}), self.backend)
    }
}
