//! Hosts that form several fleets, with one ZooKeeper and one secret.

use std::{fs, path::Path};

use anyhow::Result;

use super::{build, gate::Gate, plan::MANAGEMENT, running::Fleet};
use crate::command;

/// Port of the gates for Redis clients, on the loopback interface of each host.
pub(crate) const CALLS_PORT: u16 = 9603;

/// The settings in which the hosts of regions differ.
pub(crate) struct RegionalHost {
    /// The name of its fleet.
    pub region: &'static str,
    /// The prefixes from which it accepts management traffic.
    pub management: Vec<String>,
}

impl Fleet {
    /// Starts ZooKeeper, daemons and gates on a bare network, without waiting for the daemons and gates.
    pub(crate) fn start_regions(
        &mut self,
        hosts: &[RegionalHost],
        has_certificates: bool,
    ) -> Result<()> {
        build::start_zookeeper(self)?;
        if has_certificates {
            self.run_cert(&["ca"])?;
        }
        for (host, settings) in hosts.iter().enumerate() {
            let gate = self.configure_regional(host, settings)?;
            if has_certificates {
                self.certify(
                    host,
                    "node",
                    &self.daemons[host].configuration(),
                    "grpc.tls",
                )?;
                self.certify(host, "gate", &gate.configuration(), "peers.tls")?;
            }
            self.gates.push(gate);
            self.start_with_gate(host)?;
        }
        Ok(())
    }

    fn configure_regional(&self, host: usize, settings: &RegionalHost) -> Result<Gate> {
        let site = &self.plan.hosts[host];
        let daemon = &self.daemons[host];
        daemon.configure(&self.plan, &self.footprint, site, &self.timing)?;
        let fleet_line = |name: &str| format!("fleet = \"{name}\"");
        let text = fs::read_to_string(daemon.configuration())?
            .replace(&fleet_line(&self.plan.name), &fleet_line(settings.region))
            .replace(MANAGEMENT, &settings.management.join("\", \""));
        fs::write(daemon.configuration(), text)?;

        let gate = Gate::configure(daemon.directory(), site, &self.plan.clients[0])?;
        let text = fs::read_to_string(gate.configuration())?;
        let api = format!("[api]\nredis = \"127.0.0.1:{CALLS_PORT}\"\n");
        fs::write(gate.configuration(), text + &api)?;
        Ok(gate)
    }

    /// Creates the certificate of a node or a gate, and adds its table to a file.
    fn certify(&self, host: usize, kind: &str, file: &Path, table: &str) -> Result<()> {
        let id = self.run_daemon(host, "--identity")?;
        let name = format!("{}-{kind}", self.plan.hosts[host].name);
        self.run_cert(&[kind, &name, "--id", id.trim()])?;
        let tls = format!(
            "[{table}]\nca_file = \"{0}/ca.pem\"\ncertificate_file = \"{0}/{name}.pem\"\nkey_file = \"{0}/{name}.key\"\n",
            self.directory().display()
        );
        Ok(fs::write(file, fs::read_to_string(file)? + &tls)?)
    }

    fn run_cert(&self, arguments: &[&str]) -> Result<()> {
        let mut weir = self.operator.weir(0);
        command::run(
            weir.current_dir(self.directory())
                .arg("cert")
                .args(arguments),
        )
        .map(drop)
    }
}
