//! ZooKeeper servers from the Debian package.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};

use super::{
    log,
    plan::{Plan, Site, ZOOKEEPER_PORT},
};
use crate::{clock, command, namespace::Namespace};

/// ZooKeeper's tick. A session lasts at least two ticks.
const SERVER_TICK: Duration = Duration::from_millis(500);
/// The shortest session that these servers grant.
pub(super) const SHORTEST_SESSION: Duration = Duration::from_secs(1);
const _: () = assert!(SHORTEST_SESSION.as_millis() == 2 * SERVER_TICK.as_millis());
/// The ticks for which a server goes on without the others: 10 s, as with ZooKeeper's usual settings. No pause of its
/// leader may last that long. If both followers give up on a leader that then returns, ZooKeeper 3.8.0 can lose their
/// acknowledgements while they rejoin it, and never commits again.
const SYNC_LIMIT_TICKS: u32 = 20;

/// Start script of the Debian package.
const SCRIPT: &str = "/usr/share/zookeeper/bin/zkServer.sh";
/// Options for a small heap and a fast start, since test ensembles are tiny.
const JAVA_FLAGS: &str = "-Xms48m -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 \
                          -Dzookeeper.root.logger=WARN,CONSOLE";
/// Niceness of the servers relative to the daemons. In production their elections would not load the daemons'
/// machines.
const NICENESS: &str = "10";
/// The directory of a server's snapshots and logs, and that of their copy.
const DATA: &str = "data/version-2";
const DATA_COPY: &str = "copy";
const READY_WITHIN: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// ZooKeeper servers of a fleet.
#[derive(Debug)]
pub(crate) struct Ensemble {
    servers: Vec<Server>,
}

#[derive(Debug)]
struct Server {
    namespace: Namespace,
    address: Ipv4Addr,
    home: PathBuf,
    child: Option<Child>,
}

impl Ensemble {
    /// Returns the servers of a plan, with data and logs below `directory`, without starting them.
    pub(super) fn of(plan: &Plan, directory: &Path) -> Self {
        let server = |site: &Site| Server {
            namespace: site.namespace.clone(),
            address: site.v4(),
            home: directory.join(&site.name),
            child: None,
        };
        Self {
            servers: plan.servers.iter().map(server).collect(),
        }
    }

    /// Writes the configuration and starts all servers.
    pub(super) fn begin(&mut self, plan: &Plan) -> Result<()> {
        if !Path::new(SCRIPT).exists() {
            bail!("no ZooKeeper at {SCRIPT}: install it with `cargo xtask setup`");
        }
        for server in 0..self.servers.len() {
            let Server { address, home, .. } = &self.servers[server];
            fs::create_dir_all(home.join("data"))?;
            fs::write(home.join("data/myid"), format!("{}\n", server + 1))?;
            let text = configuration(plan, *address, &home.join("data"));
            fs::write(home.join("zoo.cfg"), text)?;
            self.start(server)?;
        }
        Ok(())
    }

    /// Returns the number of servers.
    pub(crate) fn len(&self) -> usize {
        self.servers.len()
    }

    /// Returns the log files, in the order of servers.
    pub(super) fn logs(&self) -> impl Iterator<Item = PathBuf> {
        self.servers.iter().map(|server| server.home.join("log"))
    }

    /// Starts a server. Later failures show in the log.
    pub(crate) fn start(&mut self, server: usize) -> Result<()> {
        let Server {
            namespace,
            home,
            child,
            ..
        } = &mut self.servers[server];
        let log = log::open(&home.join("log"))?;
        let started = namespace
            .command("nice")
            .args(["-n", NICENESS, SCRIPT, "start-foreground"])
            .arg(home.join("zoo.cfg"))
            .env("JVMFLAGS", JAVA_FLAGS)
            .env("JMXDISABLE", "true")
            .current_dir(&home)
            .process_group(0)
            .stdin(std::process::Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("cannot start ZooKeeper")?;
        *child = Some(started);
        Ok(())
    }

    /// Copies the data of all servers while they run.
    pub(crate) fn copy_data(&self) -> Result<()> {
        self.servers.iter().try_for_each(|server| {
            let mut copy = Command::new("cp");
            copy.current_dir(&server.home)
                .args(["-aT", DATA, DATA_COPY]);
            command::run(&mut copy).map(drop)
        })
    }

    /// Replaces the data of a server that does not run by the copy, or by nothing.
    pub(crate) fn lose_data(&self, server: usize, is_empty: bool) -> Result<()> {
        let home = &self.servers[server].home;
        fs::remove_dir_all(home.join(DATA))?;
        if !is_empty {
            fs::rename(home.join(DATA_COPY), home.join(DATA))?;
        }
        Ok(())
    }

    /// Kills a server with SIGKILL.
    pub(crate) fn kill(&mut self, server: usize) -> Result<()> {
        self.signal(server, Signal::SIGKILL)?;
        if let Some(mut child) = self.servers[server].child.take() {
            child.wait()?;
        }
        Ok(())
    }

    /// Stops a server's processes without closing its connections.
    pub(crate) fn pause(&self, server: usize) -> Result<()> {
        self.signal(server, Signal::SIGSTOP)
    }

    /// Resumes a paused server.
    pub(crate) fn resume(&self, server: usize) -> Result<()> {
        self.signal(server, Signal::SIGCONT)
    }

    /// Signals the whole process group, since the script may be the parent of the server.
    fn signal(&self, server: usize, signal: Signal) -> Result<()> {
        let child = self.servers[server].child.as_ref();
        let child = child.context("this ZooKeeper server does not run")?;
        let group = Pid::from_raw(i32::try_from(child.id())?);
        Ok(killpg(group, signal)?)
    }

    /// Returns the server that leads the ensemble. A single server leads itself.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |server: &Server| {
            let mode = server.mode();
            mode.is_some_and(|mode| mode == "leader" || mode == "standalone")
        };
        self.servers.iter().position(leads)
    }

    /// Returns whether a server serves requests.
    pub(crate) fn serves(&self, server: usize) -> bool {
        self.servers[server].mode().is_some()
    }

    /// Returns the number of znodes on the first server.
    pub(crate) fn count_znodes(&self) -> Result<u64> {
        let server = &self.servers[0];
        let answer = server.namespace.inside(|| ask(server.address))??;
        let count = answer
            .lines()
            .find_map(|line| line.strip_prefix("Node count: "));
        Ok(count
            .with_context(|| format!("no count in: {answer}"))?
            .trim()
            .parse()?)
    }

    /// Returns a probe for each server, for use in other threads.
    pub(crate) fn probes(&self) -> Vec<Probe> {
        let probe = |server: &Server| Probe {
            namespace: server.namespace.clone(),
            address: server.address,
        };
        self.servers.iter().map(probe).collect()
    }

    /// Waits until every server serves requests. The error has the end of its log.
    pub(crate) fn wait_until_serving(&self) -> Result<()> {
        for (number, server) in self.servers.iter().enumerate() {
            let what = format!("ZooKeeper server {} to serve", number + 1);
            clock::wait_for(&what, READY_WITHIN, || self.serves(number).then_some(()))
                .with_context(|| log::tail(&server.home.join("log")))?;
        }
        Ok(())
    }
}

/// Queries the mode of one server.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    namespace: Namespace,
    address: Ipv4Addr,
}

impl Probe {
    /// Returns whether the server reports a quorum. A server that does not answer has none.
    pub(crate) fn serves(&self) -> bool {
        let mode = self.namespace.inside(|| mode(self.address));
        mode.is_ok_and(|mode| mode.is_some())
    }
}

impl Server {
    /// Returns the server's mode. The query runs in its own namespace, so network faults do not affect it.
    fn mode(&self) -> Option<String> {
        self.namespace.inside(|| mode(self.address)).ok()?
    }
}

fn configuration(plan: &Plan, address: Ipv4Addr, data: &Path) -> String {
    let mut text = format!(
        "tickTime={tick}\ninitLimit=20\nsyncLimit={SYNC_LIMIT_TICKS}\ndataDir={data}\nclientPort={ZOOKEEPER_PORT}\n\
         clientPortAddress={address}\nminSessionTimeout={session}\nmaxClientCnxns=0\n\
         admin.enableServer=false\n4lw.commands.whitelist=srvr\n",
        tick = SERVER_TICK.as_millis(),
        session = SHORTEST_SESSION.as_millis(),
        data = data.display(),
    );
    if plan.servers.len() > 1 {
        for (number, peer) in (1..).zip(plan.zookeeper_addresses()) {
            text.push_str(&format!("server.{number}={peer}:2888:3888\n"));
        }
    }
    text
}

/// Returns the mode that a server reports; `None` without a quorum or an answer.
fn mode(address: Ipv4Addr) -> Option<String> {
    mode_of(&ask(address).ok()?)
}

/// Returns a server's answer to `srvr`.
fn ask(address: Ipv4Addr) -> std::io::Result<String> {
    let server = SocketAddr::from((address, ZOOKEEPER_PORT));
    let mut stream = TcpStream::connect_timeout(&server, ANSWER_WITHIN)?;
    stream.set_read_timeout(Some(ANSWER_WITHIN))?;
    stream.write_all(b"srvr")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

fn mode_of(answer: &str) -> Option<String> {
    let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
    mode.map(|mode| mode.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ensembles_list_their_members() {
        let text = |servers| {
            let plan = Plan::new("t", 1, 1, servers).unwrap();
            let address = plan.zookeeper_addresses().next().unwrap();
            configuration(&plan, address, Path::new("/d"))
        };
        assert!(text(1).contains("clientPortAddress=198.18.51.1\n"));
        assert!(!text(1).contains("server.1"));
        assert!(text(3).contains("server.3=198.18.53.1:2888:3888\n"));
    }

    #[test]
    fn a_server_without_quorum_has_no_mode() {
        let serves = "Zookeeper version: 3.8.0\nMode: leader\nNode count: 5\n";
        assert_eq!(mode_of(serves).as_deref(), Some("leader"));
        let lost = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(mode_of(lost), None);
    }
}
