//! Gates with peers, one on each host, and clients that spend quotas through a load balancer.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use super::none;
use crate::{
    command,
    finding::{Finding, MORE},
    fleet::{
        Fleet, Plan,
        daemon::{INSECURE, SECRET_FILE},
    },
    process::Server,
    progress,
    shared::Shared,
    traffic::requests::{self, Worker},
    world::poll,
};

/// The requests that each customer may send. Gates with peers count so small a limit exactly.
const QUOTA: usize = 25;
/// Each customer sends half as many requests as the one before, so quotas run out throughout the rounds.
const CUSTOMERS: u16 = 10;
/// Pause between two requests.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of failed requests that are shown.
const MAX_SHOWN: usize = 10;

/// The source of the gates' certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protection {
    /// The fleet's secret file, which they get with the new release.
    SecretFile,
    /// `WEIR_PEERS_SECRET`, which they have from the beginning.
    Seed,
}

impl Protection {
    const fn name(self) -> &'static str {
        match self {
            Self::SecretFile => "peers-with-file",
            Self::Seed => "peers-with-seed",
        }
    }

    /// Returns the ports for clients, for peers and for metrics.
    const fn ports(self) -> [u16; 3] {
        match self {
            Self::SecretFile => [8101, 8102, 8103],
            Self::Seed => [8201, 8202, 8203],
        }
    }
}

/// The state of the load balancer, which is locked during a request.
#[derive(Default)]
struct Balancer {
    /// The gate that gets no requests, since it restarts.
    drained: Option<usize>,
    sent: usize,
    failed: usize,
    admitted: [usize; CUSTOMERS as usize],
}

/// One gate's program and process.
struct Member {
    program: PathBuf,
    is_insecure: bool,
    starts: usize,
    process: Option<Server>,
}

/// Running gates that share their counters, under steady requests.
pub(super) struct Peers {
    sender: Option<Worker>,
    balancer: Shared<Balancer>,
    members: Vec<Member>,
    protection: Protection,
    plan: Plan,
    directory: PathBuf,
    secret_file: PathBuf,
    logs: PathBuf,
}

impl Peers {
    /// Starts the gates with the programs that the hosts have now, and then the requests.
    pub(super) fn start(fleet: &Fleet, protection: Protection, logs: &Path) -> Result<Self> {
        let member = |host| Member {
            program: fleet.program_of(host, "weir-gate"),
            // Release 0.8.0 ignores this variable, and that of the secret file.
            is_insecure: true,
            starts: 0,
            process: None,
        };
        let mut peers = Self {
            sender: None,
            balancer: Shared::default(),
            members: (0..fleet.plan.hosts.len()).map(member).collect(),
            protection,
            plan: fleet.plan.clone(),
            directory: fleet.directory().join(protection.name()),
            secret_file: fleet.secret_file(),
            logs: logs.to_owned(),
        };
        peers.configure()?;
        (0..peers.members.len()).try_for_each(|host| peers.launch(host))?;
        peers.wait_until_linked()?;
        peers.sender = Some(peers.send());
        Ok(peers)
    }

    /// Returns the port on which the gates reach each other.
    pub(super) const fn port(&self) -> u16 {
        self.protection.ports()[1]
    }

    /// Replaces a host's gate with another program.
    pub(super) fn upgrade(&mut self, host: usize, program: &Path) -> Result<()> {
        program.clone_into(&mut self.members[host].program);
        self.restart(host)
    }

    /// Restarts a host's gate without `WEIR_INSECURE`.
    pub(super) fn close(&mut self, host: usize) -> Result<()> {
        self.members[host].is_insecure = false;
        self.restart(host)
    }

    /// Restarts a host's gate if it reads the secret file.
    pub(super) fn read_secret_again(&mut self, host: usize) -> Result<()> {
        match self.protection {
            Protection::SecretFile => self.restart(host),
            Protection::Seed => Ok(()),
        }
    }

    fn configure(&self) -> Result<()> {
        let [http, peers, admin] = self.protection.ports();
        let (directory, client) = (self.directory.display(), self.plan.clients[0].v4());
        fs::create_dir_all(&self.directory)?;
        let requests = format!(
            "version = 2\nroute = [{{ name = \"all\", path = \"/\", respond.status = 200 }}]\n\
             limit = [{{ name = \"monthly\", per = [\"address\"], quota = \"{QUOTA} requests/month\" }}]\n"
        );
        fs::write(self.directory.join("edge.toml"), requests)?;
        let hosts = &self.plan.hosts;
        let members = Vec::from_iter(hosts.iter().map(|site| format!("{}:{peers}", site.v4())));
        for (host, site) in hosts.iter().enumerate() {
            let text = format!(
                r#"workers = 1
requests = "{directory}/edge.toml"
state_dir = "{directory}/{host}"
http.listen = "{address}:{http}"
admin.listen = "127.0.0.1:{admin}"
client.trusted_proxies = ["{client}/32"]
peers.members = {members:?}
"#,
                address = site.v4(),
            );
            fs::write(self.directory.join(format!("{host}.toml")), text)?;
        }
        Ok(())
    }

    fn launch(&mut self, host: usize) -> Result<()> {
        let (member, site) = (&mut self.members[host], &self.plan.hosts[host]);
        let mut gate = site.namespace.command(&member.program);
        gate.arg("--config")
            .arg(self.directory.join(format!("{host}.toml")));
        // All hosts share this machine's CPUs, and a busy gate must not look like a lost one.
        gate.env("WEIR_PEERS_TIMEOUT", "2s");
        gate.env(
            "XDG_RUNTIME_DIR",
            self.directory.join(format!("{host}-run")),
        );
        gate.envs(member.is_insecure.then_some((INSECURE, "true")));
        match self.protection {
            Protection::SecretFile => gate.env(SECRET_FILE, &self.secret_file),
            Protection::Seed => gate.env("WEIR_PEERS_SECRET", "a short seed"),
        };
        member.starts += 1;
        let log = format!(
            "{}-{}-{}.log",
            site.name,
            self.protection.name(),
            member.starts
        );
        member.process = Some(Server::start(&mut gate, &self.logs.join(log))?);
        Ok(())
    }

    fn restart(&mut self, host: usize) -> Result<()> {
        self.balancer.lock().drained = Some(host);
        self.members[host].process = None;
        self.launch(host)?;
        self.wait_until_linked()?;
        self.balancer.lock().drained = None;
        Ok(())
    }

    /// Waits until each gate is ready, has a link to all others, and has a copy of its counters on one.
    fn wait_until_linked(&self) -> Result<()> {
        let admin = self.protection.ports()[2];
        let expected = [
            format!("weir_peers_reachable {}", self.members.len() - 1),
            "weir_partitions_without_backup 0".to_owned(),
        ];
        for site in &self.plan.hosts {
            let mut curl = site.namespace.command("curl");
            curl.args([
                "--silent",
                "--fail",
                "--fail-early",
                "--noproxy",
                "*",
                "--max-time",
                "5",
            ]);
            curl.args(["readyz", "metrics"].map(|page| format!("http://127.0.0.1:{admin}/{page}")));
            let what = format!("the links of {} on {}", self.protection.name(), site.name);
            poll(&what, || {
                let pages = command::run(&mut curl).ok()?;
                let has = |line: &String| pages.lines().any(|found| found == line);
                expected.iter().all(has).then_some(())
            })?;
        }
        Ok(())
    }

    fn gates(&self) -> Vec<SocketAddr> {
        let with_port = |address: Ipv4Addr| (address, self.protection.ports()[0]).into();
        self.plan
            .hosts
            .iter()
            .map(|site| with_port(site.v4()))
            .collect()
    }

    fn send(&self) -> Worker {
        let (gates, balancer) = (self.gates(), self.balancer.clone());
        Worker::start(self.plan.clients[0].namespace.clone(), PAUSE, move || {
            let mut balancer = balancer.lock();
            let number = balancer.sent;
            balancer.sent += 1;
            let mut gate = number % gates.len();
            if balancer.drained == Some(gate) {
                gate = (gate + 1) % gates.len();
            }
            let customer = (number / gates.len()).trailing_ones() as u16 % CUSTOMERS;
            match requests::request_to(gates[gate], customer) {
                Ok(200) => balancer.admitted[usize::from(customer)] += 1,
                Ok(429) => {}
                other => {
                    balancer.failed += 1;
                    if balancer.failed <= MAX_SHOWN {
                        progress::note(&format!("{}: {other:?}", gates[gate]));
                    }
                }
            }
        })
    }

    /// Ends the traffic, uses up the quotas, and returns the figures.
    pub(super) fn judge(mut self) -> Result<[Finding; 4]> {
        self.sender = None;
        let (gate, name) = (self.gates()[0], self.protection.name());
        let balancer = self.balancer.lock();
        let (mut above, mut lost) = (0, 0);
        for (customer, earlier) in (0..).zip(balancer.admitted) {
            let rest = self.plan.clients[0]
                .namespace
                .inside(|| use_up(gate, customer))?;
            let admitted = earlier + rest.context(name)?;
            above += admitted.saturating_sub(QUOTA);
            lost += QUOTA.saturating_sub(admitted);
        }
        Ok([
            Finding::new(
                format!("requests to {name}"),
                balancer.sent as f64,
                (1.0, MORE),
                "",
            ),
            none("of these, failed", balancer.failed),
            none("admitted above their quotas", above),
            none("lost from their quotas", lost),
        ])
    }
}

/// Sends requests until one is refused, or more than the quota have passed. Returns the number that have passed.
fn use_up(gate: SocketAddr, customer: u16) -> Result<usize> {
    for admitted in 0..=QUOTA {
        match requests::request_to(gate, customer)? {
            429 => return Ok(admitted),
            status => ensure!(status == 200, "{gate} has responded with {status}"),
        }
    }
    Ok(QUOTA + 1)
}
