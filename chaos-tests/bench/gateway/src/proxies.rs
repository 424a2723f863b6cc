//! The proxies and the backend, with their files.
//!
//! Each proxy has one worker, routes by prefix, keeps its connections to the backend, sets
//! `X-Forwarded-For`, `-Host` and `-Proto`, and gives the request and its answer an `X-Request-Id`.
//! Traefik cannot do the last.

use std::{fs, path::PathBuf, process::Command};

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;
use serde_json::{Map, json};
use tempfile::TempDir;
use weir_bench_servers::{Process, command, envoy, free_ports};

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

pub(crate) struct Programs {
    pub(crate) gate: PathBuf,
    pub(crate) tools: PathBuf,
}

pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) port: u16,
    _files: TempDir,
}

impl Server {
    /// Starts an nginx that answers every request with 64 bytes.
    pub(crate) async fn backend(programs: &Programs) -> Result<Self> {
        let setup = Setup::new(programs, Case::Http1, 0)?;
        let (port, answer) = (setup.port, "x".repeat(64));
        let server = format!("server {{ listen 127.0.0.1:{port}; return 200 {answer}; }}");
        let command = setup.nginx_with(&server)?;
        setup.start(command).await
    }

    pub(crate) async fn proxy(
        programs: &Programs,
        proxy: Proxy,
        case: Case,
        backend: u16,
    ) -> Result<Self> {
        let setup = Setup::new(programs, case, backend)?;
        let command = match proxy {
            Proxy::Weir => setup.weir(),
            Proxy::Nginx => setup.nginx(),
            Proxy::Envoy => setup.envoy(),
            Proxy::Haproxy => setup.haproxy(),
            Proxy::Caddy => setup.caddy(),
            Proxy::Traefik => setup.traefik(),
        };
        setup.start(command?).await
    }
}

struct Setup<'a> {
    programs: &'a Programs,
    case: Case,
    port: u16,
    backend: u16,
    files: TempDir,
}

impl<'a> Setup<'a> {
    fn new(programs: &'a Programs, case: Case, backend: u16) -> Result<Self> {
        let (port, files) = (free_ports(1)?[0], tempfile::tempdir()?);
        Ok(Self {
            programs,
            case,
            port,
            backend,
            files,
        })
    }

    async fn start(self, mut command: Command) -> Result<Server> {
        command.current_dir(self.files.path());
        for name in [
            "HOME",
            "XDG_CONFIG_HOME",
            "XDG_DATA_HOME",
            "XDG_RUNTIME_DIR",
        ] {
            command.env(name, self.files.path());
        }
        Ok(Server {
            process: Process::start(&mut command, self.port).await?,
            port: self.port,
            _files: self.files,
        })
    }

    fn write(&self, name: &str, text: impl ToString) -> Result<PathBuf> {
        let path = self.files.path().join(name);
        fs::write(&path, text.to_string())?;
        Ok(path)
    }

    fn tool(&self, path: &str, arguments: &str) -> Command {
        let mut tool = command(&self.programs.tools.join(path));
        tool.args(arguments.split(' '));
        tool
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

    fn weir(&self) -> Result<Command> {
        let Self { port, backend, .. } = self;
        let mut requests = format!(
            "version = 1\n[[service]]\nname = 'backend'\nendpoints = ['http://127.0.0.1:{backend}']\n"
        );
        requests += &self.routes(|number, path| {
            format!("[[route]]\nname = 'route-{number}'\npath = '{path}'\nservice = 'backend'\n")
        });
        let mut host = format!("http.listen = '127.0.0.1:{port}'\n");
        host += &format!("admin.listen = '127.0.0.1:{}'\n", free_ports(1)?[0]);
        if self.case == Case::Limited {
            requests += "[[limit]]\nname = 'wide'\nper = ['address']\nrate = '10M requests/s'\n";
            host += &format!("log.access = {:?}\n", self.write("access.log", "")?);
        }
        let mut gate = command(&self.programs.gate);
        gate.arg("--config").arg(self.write("gate.toml", host)?);
        gate.arg("--requests")
            .arg(self.write("edge.toml", requests)?);
        Ok(gate)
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
        self.nginx_with(&format!(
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

    fn nginx_with(&self, http: &str) -> Result<Command> {
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary
            .map(|kind| format!("{kind}_temp_path .;"))
            .concat();
        let file = format!(
            "daemon off; master_process off; pid nginx.pid; events {{ worker_connections 4096; }}
            http {{ access_log off; keepalive_requests 1000000000; {temporary} {http} }}"
        );
        self.write("nginx.conf", file)?;
        Ok(self.tool("nginx/usr/sbin/nginx", "-e stderr -p . -c nginx.conf"))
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
        let clusters = [envoy::cluster("backend", &[self.backend])];
        let file = json!({"static_resources": {"listeners": [listener], "clusters": clusters}});
        let mut envoy = envoy::command(&self.programs.tools.join("envoy/_bin/envoy"));
        envoy.arg("-c").arg(self.write("envoy.json", file)?);
        Ok(envoy)
    }

    fn haproxy(&self) -> Result<Command> {
        let Self { port, backend, .. } = self;
        self.write(
            "routes.map",
            self.routes(|_, path| format!("{path}/ service\n")),
        )?;
        let file = format!(
            "global
                nbthread 1
                maxconn 400
            defaults
                mode http
                timeout connect 5s
                timeout client 30s
                timeout server 15s
            frontend clients
                bind 127.0.0.1:{port}
                option forwardfor
                unique-id-format %[uuid()]
                unique-id-header X-Request-Id
                http-request set-header X-Forwarded-Host %[req.hdr(host)]
                http-request set-header X-Forwarded-Proto http
                http-response set-header X-Request-Id %[unique-id]
                use_backend %[path,map_beg(routes.map)]
            backend service
                http-reuse always
                server one 127.0.0.1:{backend}\n"
        );
        self.write("haproxy.cfg", file)?;
        Ok(self.tool("haproxy/usr/sbin/haproxy", "-db -f haproxy.cfg"))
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
        self.write("caddy.json", file)?;
        Ok(self.tool("caddy/bin/caddy", "run --config caddy.json"))
    }

    fn traefik(&self) -> Result<Command> {
        let router = |(number, path)| {
            let router = json!({"rule": format!("PathPrefix(`{path}/`)"), "service": "backend"});
            (format!("route-{number}"), router)
        };
        let routers = Map::from_iter(self.case.paths().into_iter().enumerate().map(router));
        let servers = [json!({"url": format!("http://127.0.0.1:{}", self.backend)})];
        let services = json!({"backend": {"loadBalancer": {"servers": servers}}});
        self.write(
            "routes.yaml",
            json!({"http": {"routers": routers, "services": services}}),
        )?;
        let arguments = format!(
            "--global.checkNewVersion=false --global.sendAnonymousUsage=false \
             --entryPoints.web.address=127.0.0.1:{} --providers.file.filename=routes.yaml",
            self.port
        );
        Ok(self.tool("traefik/bin/traefik", &arguments))
    }
}
