//! The files and commands of proxies. Each proxy has one worker and a directory of its own.

use std::{fs, path::PathBuf, process::Command};

use anyhow::Result;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    envoy,
    process::{Process, command, free_ports},
};

/// The places of the programs under test.
#[derive(Debug, clap::Args)]
pub struct Programs {
    /// The program `weir-gate`
    #[arg(long, env = "WEIR_GATE")]
    pub gate: PathBuf,
    /// The directory into which the chores install the rivals
    #[arg(long, env = "WEIR_TOOLS")]
    pub tools: PathBuf,
}

/// A running server with its files.
pub struct Server {
    /// Its process.
    pub process: Process,
    /// Its port on loopback.
    pub port: u16,
    _files: TempDir,
}

/// A server that is about to start.
pub struct Setup<'a> {
    /// The port on which it is to listen.
    pub port: u16,
    programs: &'a Programs,
    files: TempDir,
}

impl<'a> Setup<'a> {
    /// Chooses a port, and makes a directory.
    pub fn new(programs: &'a Programs) -> Result<Self> {
        Ok(Self {
            port: free_ports(1)?[0],
            programs,
            files: tempfile::tempdir()?,
        })
    }

    /// Runs a command in the directory, and waits until it listens.
    pub async fn start(self, mut command: Command) -> Result<Server> {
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

    /// Writes a file into the directory, and returns its path.
    pub fn write(&self, name: &str, text: impl ToString) -> Result<PathBuf> {
        let path = self.files.path().join(name);
        fs::write(&path, text.to_string())?;
        Ok(path)
    }

    /// Returns the command of a rival.
    pub fn tool(&self, path: &str, arguments: &str) -> Command {
        let mut tool = command(&self.programs.tools.join(path));
        tool.args(arguments.split(' '));
        tool
    }

    /// Returns the command of a gate, with a requests file and further keys of its gate file.
    pub fn gate(&self, requests: &str, host: &str) -> Result<Command> {
        self.gate_with("http", requests, host)
    }

    /// Returns the command of a gate whose port serves this scheme.
    pub fn gate_with(&self, scheme: &str, requests: &str, host: &str) -> Result<Command> {
        let (port, admin) = (self.port, free_ports(1)?[0]);
        let host = format!(
            "{scheme}.listen = '127.0.0.1:{port}'\nadmin.listen = '127.0.0.1:{admin}'\n{host}"
        );
        let mut gate = command(&self.programs.gate);
        let host = self.write("gate.toml", host)?;
        // No run continues the counters of another.
        gate.env(
            "XDG_STATE_HOME",
            host.with_file_name(format!("state-{admin}")),
        );
        // Gates with peers use TLS between them, as in production.
        gate.env("WEIR_PEERS_SECRET", "the secret of a benchmark on loopback");
        gate.arg("--config").arg(host);
        gate.arg("--requests")
            .arg(self.write("edge.toml", requests)?);
        Ok(gate)
    }

    /// Returns the command of nginx, with the content of its block `http`.
    pub fn nginx(&self, http: &str) -> Result<Command> {
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary
            .map(|kind| format!("{kind}_temp_path .;"))
            .concat();
        let file = format!(
            "daemon off; master_process off; pid nginx.pid; events {{ worker_connections 8192; }}
            http {{ access_log off; keepalive_requests 1000000000; {temporary} {http} }}"
        );
        self.write("nginx.conf", file)?;
        Ok(self.tool("nginx/usr/sbin/nginx", "-e stderr -p . -c nginx.conf"))
    }

    /// Returns the command of Envoy.
    pub fn envoy(&self, listener: &Value, cluster: &Value) -> Result<Command> {
        let file = json!({"static_resources": {"listeners": [listener], "clusters": [cluster]}});
        let mut envoy = envoy::command(&self.programs.tools.join("envoy/_bin/envoy"));
        envoy.arg("-c").arg(self.write("envoy.json", file)?);
        Ok(envoy)
    }

    /// Returns the command of HAProxy, with the options of its port, the lines of its frontend and the sections after it.
    pub fn haproxy(&self, connections: u32, bind: &str, frontend: &str) -> Result<Command> {
        let file = format!(
            "global
                nbthread 1
                maxconn {connections}
            defaults
                mode http
                timeout connect 5s
                timeout client 30s
                timeout server 15s
            frontend clients
                bind 127.0.0.1:{} {bind}
                {frontend}\n",
            self.port
        );
        self.write("haproxy.cfg", file)?;
        Ok(self.tool("haproxy/usr/sbin/haproxy", "-db -f haproxy.cfg"))
    }

    /// Returns the command of Traefik, with the table `http` of its routes and one service, `backend`.
    pub fn traefik(&self, mut http: Value, backend: u16) -> Result<Command> {
        let servers = [json!({"url": format!("http://127.0.0.1:{backend}")})];
        http["services"] = json!({"backend": {"loadBalancer": {"servers": servers}}});
        self.write("routes.yaml", json!({"http": http}))?;
        let arguments = format!(
            "--global.checkNewVersion=false --global.sendAnonymousUsage=false \
             --entryPoints.web.address=127.0.0.1:{} --providers.file.filename=routes.yaml",
            self.port
        );
        Ok(self.tool("traefik/bin/traefik", &arguments))
    }
}
