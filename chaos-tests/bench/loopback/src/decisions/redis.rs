//! Redis as a rival: alone, with a library's script, and with a replica and Sentinel.

use std::{os::unix::fs::symlink, path::PathBuf, process::Command};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;
use weir_bench_servers::{Programs, Server, Setup, command, wait_until};
use weir_testkit::Ran;

use super::connection::Connection;

/// Sentinel's name for the pair of servers.
const GROUP: &str = "quota";
/// Sentinel's default of 30 s would only make the trial longer. With a time below its second between pings, it
/// takes healthy servers for dead.
const DOWN_AFTER_MS: u32 = 1_500;
/// Debian's program among the tools. Its name decides what it does, so a link makes it the server.
const DEBIAN_PROGRAM: &str = "redis-tools/usr/bin/redis-check-rdb";
/// Prints the script that the library registers with its Redis client.
const PRINT_SCRIPT: &str = "
    const { RateLimiterRedis } = require('rate-limiter-flexible');
    const storeClient = { defineCommand: (name, { lua }) => process.stdout.write(lua) };
    new RateLimiterRedis({ storeClient, points: 1, duration: 1 });";

/// Starts a server that keeps its keys only in memory, with further lines of its configuration.
pub(super) async fn start(setup: Setup<'_>, settings: &str) -> Result<Server> {
    launch(
        setup,
        "redis-server",
        &format!("save ''\nrepl-diskless-sync-delay 0\n{settings}"),
    )
    .await
}

/// Starts such a server with Debian's program.
pub(super) async fn start_of_debian(setup: Setup<'_>, programs: &Programs) -> Result<Server> {
    let file = configure(&setup, "save ''")?;
    let program = file.with_file_name("redis-server");
    symlink(programs.tools.join(DEBIAN_PROGRAM), &program)?;
    let mut server = command(&program);
    server.arg(file);
    setup.start(server).await
}

fn configure(setup: &Setup<'_>, settings: &str) -> Result<PathBuf> {
    setup.write(
        "redis.conf",
        format!("bind 127.0.0.1\nport {}\n{settings}\n", setup.port),
    )
}

async fn launch(setup: Setup<'_>, program: &str, settings: &str) -> Result<Server> {
    configure(&setup, settings)?;
    let command = setup.tool(&format!("redis/bin/{program}"), "redis.conf");
    setup.start(command).await
}

/// Loads the script of the installed rate-limiter-flexible into a server, and returns its hash.
pub(super) async fn load_script(programs: &Programs, server: &Server) -> Result<String> {
    let mut node = Command::new("node");
    node.current_dir(programs.tools.join("rate-limiter-flexible"));
    let script = Ran::of(node.args(["--eval", PRINT_SCRIPT])).text();
    let mut connection = Connection::open(server.port).await?;
    let reply = connection.ask(&["SCRIPT", "LOAD", &script]).await?;
    Ok(reply.text(0)?.to_owned())
}

/// Asks the Sentinel on a port for the port of the primary.
pub(super) async fn primary_port(sentinel: u16) -> Result<u16> {
    let mut connection = Connection::open(sentinel).await?;
    let reply = connection
        .ask(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP])
        .await?;
    Ok(reply.text(1)?.parse()?)
}

/// A primary, its replica, and a Sentinel.
pub(super) struct Replicated<'a> {
    programs: &'a Programs,
    servers: [Server; 2],
    pub(super) sentinel: Server,
}

impl<'a> Replicated<'a> {
    pub(super) async fn start(programs: &'a Programs) -> Result<Self> {
        let primary = start(Setup::new(programs)?, "").await?;
        let replica = start_replica(Setup::new(programs)?, &primary).await?;
        let settings = format!(
            "sentinel monitor {GROUP} 127.0.0.1 {} 1
            sentinel down-after-milliseconds {GROUP} {DOWN_AFTER_MS}",
            primary.port
        );
        let sentinel = launch(Setup::new(programs)?, "redis-sentinel", &settings).await?;
        wait_for_replica(&sentinel).await?;
        Ok(Self {
            programs,
            servers: [primary, replica],
            sentinel,
        })
    }

    /// Kills the primary, and returns its index.
    pub(super) async fn kill_primary(&mut self) -> Result<usize> {
        let port = primary_port(self.sentinel.port).await?;
        let index = self.servers.iter().position(|server| server.port == port);
        let index = index.context("Sentinel names an unknown server")?;
        self.servers[index].process.end(Signal::SIGKILL).await?;
        Ok(index)
    }

    /// Returns the number of fail-overs that Sentinel has begun, up to its last successful one.
    pub(super) async fn failovers(&self) -> Result<u32> {
        let mut connection = Connection::open(self.sentinel.port).await?;
        let reply = connection.ask(&["SENTINEL", "MASTER", GROUP]).await?;
        Ok(reply
            .field("config-epoch")
            .context("Sentinel names no epoch")?
            .parse()?)
    }

    /// Starts a killed server as a replica of the other, and waits until it could take over.
    pub(super) async fn rejoin(&mut self, index: usize) -> Result<()> {
        let mut setup = Setup::new(self.programs)?;
        setup.port = self.servers[index].port;
        self.servers[index] = start_replica(setup, &self.servers[1 - index]).await?;
        wait_for_replica(&self.sentinel).await
    }
}

/// Starts a replica, and waits until it has acknowledged a write. Before that, it may not receive any.
async fn start_replica(setup: Setup<'_>, primary: &Server) -> Result<Server> {
    let replica = start(setup, &format!("replicaof 127.0.0.1 {}", primary.port)).await?;
    let mut connection = Connection::open(primary.port).await?;
    wait_until("the replica", async || {
        connection.ask(&["INCR", "probe"]).await?;
        Ok(connection.ask(&["WAIT", "1", "100"]).await?.number(0)? == 1)
    })
    .await?;
    Ok(replica)
}

async fn wait_for_replica(sentinel: &Server) -> Result<()> {
    let mut connection = Connection::open(sentinel.port).await?;
    wait_until("a replica that Sentinel can promote", async || {
        let reply = connection.ask(&["SENTINEL", "REPLICAS", GROUP]).await?;
        Ok(
            reply.field("flags") == Some("slave")
                && reply.field("master-link-status") == Some("ok"),
        )
    })
    .await
}
