//! The proxies, with their files.
//!
//! Each proxy has one worker, routes by prefix, keeps its connections to the backend, sets
//! `X-Forwarded-For`, `-Host` and `-Proto`, and gives the request and its answer an `X-Request-Id`.
//! Traefik cannot do the last.
//!
//! With a limit, nginx and HAProxy send the same headers as Weir, but with fixed values. Their logs have the same
//! fields in JSON, and go to a file. HAProxy has no buffer for that.
//!
//! HAProxy checks the algorithm, the issuer, the audience, the expiry and the signature of a JWT, as Weir does. The free
//! nginx cannot verify one.

use std::{path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use serde::Serialize;
use serde_json::{Map, json};
use weir_bench_servers::{Programs, Server, Setup, callgrind, command, envoy};

use crate::{
    case::Case,
    idle,
    issuer::{self, Issuer},
};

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

impl Proxy {
    /// Returns true if the benchmark has files for this proxy in a case.
    pub(crate) fn takes_part_in(self, case: Case) -> bool {
        match (self, case) {
            (Self::Weir, _) | (_, Case::Http1 | Case::Http2) => true,
            (_, Case::ManyRoutes | Case::ManyPatterns) | (Self::Nginx, Case::Jwt) => false,
            _ => matches!(self, Self::Nginx | Self::Haproxy),
        }
    }
}

/// The headers of a response under a limit.
const LIMIT_HEADERS: [(&str, &str); 2] = [
    ("RateLimit", "'\"each\";r=0;t=1'"),
    ("RateLimit-Policy", "'\"each\";q=1;w=60'"),
];

pub(crate) async fn start_proxy(
    programs: &Programs,
    issuer: &Issuer,
    proxy: Proxy,
    case: Case,
    backend: u16,
) -> Result<Server> {
    let setup = Setup::new(programs)?;
    let files = Files::new(&setup, issuer, case, backend)?;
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

/// Starts Weir under Callgrind, which writes to `counts`.
pub(crate) async fn start_counted_gate(
    programs: &Programs,
    issuer: &Issuer,
    case: Case,
    backend: u16,
    counts: &Path,
) -> Result<Server> {
    let setup = Setup::new(programs)?;
    let gate = Files::new(&setup, issuer, case, backend)?.weir()?;
    let [valgrind, options @ ..] = callgrind::WRAPPER;
    let mut counted = command(Path::new(valgrind));
    counted.args(options).arg(callgrind::output_option(counts));
    counted.args(gate.get_args().skip_while(|&word| word != programs.gate));
    counted.envs(
        gate.get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    setup.start(counted).await
}

struct Files<'a> {
    setup: &'a Setup<'a>,
    issuer: &'a Issuer,
    case: Case,
    port: u16,
    backend: u16,
}

impl<'a> Files<'a> {
    fn new(setup: &'a Setup<'a>, issuer: &'a Issuer, case: Case, backend: u16) -> Result<Self> {
        let files = Self {
            setup,
            issuer,
            case,
            port: setup.port,
            backend,
        };
        if case.has_tls() {
            files.write_certificate()?;
        }
        Ok(files)
    }

    /// Joins a text for each route, from its number and its path.
    fn routes(&self, text: impl Fn(usize, &str) -> String) -> String {
        let paths = self.case.paths();
        paths
            .iter()
            .enumerate()
            .map(|(number, path)| text(number, path))
            .collect()
    }

    /// Writes `site.crt` and `site.key`, and the key again under the name that HAProxy expects.
    fn write_certificate(&self) -> Result<()> {
        let key = self.setup.write("site.key", "")?;
        let mut openssl = Command::new("openssl");
        openssl.args("req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256".split(' '));
        openssl.args([
            "-subj",
            "/CN=localhost",
            "-addext",
            "subjectAltName=DNS:localhost",
        ]);
        openssl
            .arg("-keyout")
            .arg(&key)
            .arg("-out")
            .arg(key.with_extension("crt"));
        let output = openssl.output().context("cannot run openssl")?;
        ensure!(output.status.success(), "openssl has failed: {output:?}");
        std::fs::copy(&key, key.with_extension("crt.key"))?;
        Ok(())
    }

    fn weir(&self) -> Result<Command> {
        let backend = self.backend;
        let mut requests = format!(
            "version = 1\n[[service]]\nname = 'backend'\nendpoints = ['http://127.0.0.1:{backend}']\n"
        );
        let mut auth = "";
        if self.case == Case::Jwt {
            let jwks = self.setup.write("jwks.json", &self.issuer.jwks)?;
            requests += &format!(
                "[[auth]]\nname = 'users'\njwt = {{ issuer = '{}', audience = '{}', jwks = {jwks:?} }}\n",
                issuer::NAME,
                issuer::AUDIENCE
            );
            auth = "auth = ['users']\n";
        }
        requests += &self.routes(|number, path| {
            format!(
                "[[route]]\nname = 'route-{number}'\npath = '{path}'\nservice = 'backend'\n{auth}"
            )
        });
        let mut host = String::new();
        if self.case.has_limit() {
            requests += "[[limit]]\nname = 'each'\nper = ['address']\n";
            requests += match self.case {
                Case::Refused => "rate = '1 requests/min'\n",
                _ => "rate = '1M requests/s'\n",
            };
        }
        let log = self.setup.write("access.log", "")?;
        if self.case.has_log() {
            host += &format!("log.access = {log:?}\n");
        }
        if self.case.has_tls() {
            host += &format!("https.certificates = {:?}\n", log.with_file_name(""));
            return self.setup.gate_with("https", &requests, &host);
        }
        self.setup.gate(&requests, &host)
    }

    /// Returns the lines of nginx for the limit and the log: those of the block `http`, and those of the server.
    fn nginx_features(&self) -> (String, String) {
        let (mut http, mut server) = (String::new(), String::new());
        if self.case.has_limit() {
            let (rate, rest) = match self.case {
                Case::Refused => ("1r/m", "; add_header Retry-After 60 always"),
                _ => ("1000000r/s", " burst=1000000 nodelay"),
            };
            http += &format!("limit_req_zone $binary_remote_addr zone=each:1m rate={rate};");
            server += &format!(
                "limit_req_status 429; limit_req_log_level info; limit_req zone=each{rest};"
            );
            server.extend(
                LIMIT_HEADERS.map(|(name, value)| format!("add_header {name} {value} always;")),
            );
        }
        if self.case.has_log() {
            http += r#"log_format json escape=json '{"time":"$time_iso8601","request_id":"$request_id",'
                '"address":"$remote_addr","method":"$request_method","host":"$host","path":"$uri",'
                '"endpoint":"$upstream_addr","route":"$proxy_host","status":$status,'
                '"duration_ms":$request_time,"bytes":$body_bytes_sent}';"#;
            server += "access_log access.log json buffer=64k flush=200ms;";
        }
        (http, server)
    }

    fn nginx(&self) -> Result<Command> {
        let Self { port, backend, .. } = self;
        let protocol = match self.case {
            Case::Http2 => "http2",
            Case::Tls => {
                "ssl http2; ssl_protocols TLSv1.3; ssl_certificate site.crt; ssl_certificate_key site.key"
            }
            Case::TlsHttp1 => {
                "ssl; ssl_protocols TLSv1.3; ssl_certificate site.crt; ssl_certificate_key site.key"
            }
            // The default buffers are small, overflow into files, and hold events back.
            Case::Large | Case::Browser | Case::Events => {
                "; proxy_buffering off; proxy_buffer_size 64k; proxy_buffers 4 64k"
            }
            _ => "",
        };
        let (http, server) = self.nginx_features();
        let routes =
            self.routes(|_, path| format!("location {path}/ {{ proxy_pass http://backend; }}\n"));
        self.setup.nginx(&format!(
            "upstream backend {{ server 127.0.0.1:{backend}; keepalive 1024; keepalive_requests 1000000000; }}
             {http}
            server {{
                listen 127.0.0.1:{port} backlog=4096 {protocol};
               {server}
                proxy_http_version 1.1;
                proxy_set_header Connection '';
                proxy_set_header Host $http_host;
                proxy_set_header X-Forwarded-For $remote_addr;
                proxy_set_header X-Forwarded-Host $http_host;
                proxy_set_header X-Forwarded-Proto $scheme;
                proxy_set_header X-Request-Id $request_id;
                add_header X-Request-Id $request_id always;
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

    /// Returns the lines of HAProxy for the limit and the log.
    fn haproxy_features(&self) -> String {
        let mut lines = String::new();
        if self.case.has_limit() {
            let most = if self.case == Case::Refused {
                1
            } else {
                60_000_000
            };
            lines += &format!(
                "stick-table type ip size 100k expire 1h store http_req_rate(1m)
                 http-request track-sc0 src
                 http-request return status 429 content-type text/plain string 'Too Many Requests' \
                   hdr Retry-After 60 if {{ sc_http_req_rate(0) gt {most} }}\n"
            );
            lines.extend(
                LIMIT_HEADERS.map(|(name, value)| {
                    format!("http-after-response set-header {name} {value}\n")
                }),
            );
        }
        if self.case.has_log() {
            lines += concat!(
                "http-request capture req.hdr(host) len 64\nlog stdout format raw local0\n",
                r#"log-format '{"time":"%tr","request_id":"%ID","address":"%ci","method":"%HM","#,
                r#""host":"%[capture.req.hdr(0),json]","path":%{+Q,+E}HPO,"endpoint":"%si","#,
                r#""route":"%b","status":%ST,"duration_ms":%Ta,"bytes":%B}'"#,
            );
        }
        lines
    }

    /// Returns the lines of HAProxy that check a JWT.
    fn haproxy_jwt(&self) -> Result<String> {
        self.setup.write("issuer.pem", &self.issuer.pem)?;
        let conditions = [
            "jwt_header_query('$.alg') -m str RS256".to_owned(),
            format!("jwt_payload_query('$.iss') -m str {}", issuer::NAME),
            format!("jwt_payload_query('$.aud') -m str {}", issuer::AUDIENCE),
            "jwt_payload_query('$.exp','int'),sub(txn.now) -m int gt 0".to_owned(),
            "jwt_verify(RS256,issuer.pem) -m int 1".to_owned(),
        ];
        let conditions = conditions.map(|one| format!("{{ http_auth_bearer,{one} }}"));
        Ok(format!(
            "\nhttp-request set-var(txn.now) date\nhttp-request deny deny_status 401 unless {}",
            conditions.join(" ")
        ))
    }

    fn haproxy(&self) -> Result<Command> {
        let mut features = self.haproxy_features();
        match self.case {
            Case::Jwt => features += &self.haproxy_jwt()?,
            // Otherwise it lets the kernel hold events back, for up to 200 ms.
            Case::Events => features += "\noption http-no-delay",
            _ => {}
        }
        let backend = self.backend;
        self.setup.write(
            "routes.map",
            self.routes(|_, path| format!("{path}/ service\n")),
        )?;
        let file = format!(
            "{features}
               option forwardfor
                unique-id-format %[uuid()]
                unique-id-header X-Request-Id
                http-request set-header X-Forwarded-Host %[req.hdr(host)]
                http-request set-header X-Forwarded-Proto http
                http-after-response set-header X-Request-Id %[unique-id]
                use_backend %[path,map_beg(routes.map)]
            backend service
                http-reuse always
                server one 127.0.0.1:{backend}"
        );
        let tls = match self.case {
            Case::Tls => "ssl crt site.crt alpn h2",
            Case::TlsHttp1 => "ssl crt site.crt alpn http/1.1",
            _ => "",
        };
        self.setup.haproxy(idle::connections()? as u32, tls, &file)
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
