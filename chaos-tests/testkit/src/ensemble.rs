//! A ZooKeeper ensemble for one test. It ends when it is dropped.

use std::{
    io, thread,
    time::{Duration, Instant},
};

use super::server::{Options, ZooKeeperServer, free_port};

/// Time limit for the election of a ZooKeeper leader.
const LED_DEADLINE: Duration = Duration::from_secs(30);
/// The pause between two checks for a leader.
const LED_POLL: Duration = Duration::from_millis(25);

/// Servers on the loopback interface that form an ensemble. Each can be killed, paused and
/// restarted.
#[derive(Debug)]
pub struct Ensemble {
    servers: Vec<ZooKeeperServer>,
}

impl Ensemble {
    /// Starts `count` servers and waits until each of them serves.
    ///
    /// # Errors
    ///
    /// If a server does not start, or no leader is elected in time.
    pub fn start(count: usize, options: &Options) -> io::Result<Self> {
        let mut settings = options.settings.clone();
        settings.extend(["initLimit=50", "syncLimit=20"].map(str::to_owned));
        for number in 1..=count {
            let (peers, election) = (free_port()?, free_port()?);
            settings.push(format!("server.{number}=127.0.0.1:{peers}:{election}"));
        }
        let mut servers = Vec::with_capacity(count);
        for number in 1..=count {
            let mut server = ZooKeeperServer::stopped(Options {
                settings: settings.clone(),
                number: Some(number),
                ..options.clone()
            })?;
            server.restart()?;
            servers.push(server);
        }
        let ensemble = Self { servers };
        for server in 0..count {
            ensemble.wait_until_serving(server)?;
        }
        Ok(ensemble)
    }

    /// Returns `host:port` of each server, separated by commas.
    #[must_use]
    pub fn connect_string(&self) -> String {
        let servers = self.servers.iter().map(ZooKeeperServer::connect_string);
        servers.collect::<Vec<_>>().join(",")
    }

    /// Returns the index of the server that leads.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let leads = |server: &ZooKeeperServer| server.mode().as_deref() == Some("leader");
        self.servers.iter().position(leads)
    }

    /// Returns one of the servers.
    #[must_use]
    pub fn server(&self, server: usize) -> &ZooKeeperServer {
        &self.servers[server]
    }

    /// Kills a server at once.
    pub fn kill(&mut self, server: usize) {
        self.servers[server].kill();
    }

    /// Restarts a server with its data, without waiting until it serves.
    ///
    /// # Errors
    ///
    /// If it does not start.
    pub fn restart(&mut self, server: usize) -> io::Result<()> {
        self.servers[server].restart()
    }

    /// Waits until a server leads or follows a leader.
    ///
    /// # Errors
    ///
    /// If it does not within the time limit.
    pub fn wait_until_serving(&self, server: usize) -> io::Result<()> {
        let by = Instant::now() + LED_DEADLINE;
        while self.servers[server].mode().is_none() {
            if Instant::now() > by {
                let waited = format!("server {server} does not serve after {LED_DEADLINE:?}");
                return Err(io::Error::other(waited));
            }
            thread::sleep(LED_POLL);
        }
        Ok(())
    }
}
