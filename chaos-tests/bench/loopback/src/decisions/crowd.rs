//! Clients that spend one quota together. They have a thread of their own, so a kill can come at any point of a call.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Result, bail};
use futures::{TryStreamExt as _, stream::FuturesUnordered};
use tokio::{
    runtime,
    time::{Instant, MissedTickBehavior, interval_at},
};
use weir_bench_servers::wait_until;

use super::{
    call::{Call, Verdict},
    connection::Connection,
    redis,
};

pub(super) const CLIENTS: u32 = 100;
/// Number of admitted calls for which [`Crowd::advance`] waits.
const STEP: u32 = 40;
/// Number of further admitted calls after which the clients pause, so that the quota lasts for all kills.
const OVERRUN: u32 = 100;

/// The way in which clients find their server.
pub(super) enum Discovery {
    /// Each client stays with one of these ports, as an application stays with the gate of its host.
    Gates([u16; 3]),
    /// A client asks the Sentinel on this port before it connects.
    Sentinel(u16),
}

pub(super) struct Crowd {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Result<()>>>,
}

struct Shared {
    call: Call,
    discovery: Discovery,
    /// The clients pause while this many calls are admitted.
    pause_at: AtomicU32,
    admitted: AtomicU32,
    undecided: AtomicU32,
}

impl Crowd {
    /// Starts the clients, which pause at first. The rate is that of all together.
    pub(super) fn start(call: Call, discovery: Discovery, calls_per_s: u32) -> Self {
        let period = Duration::from_secs(CLIENTS.into()) / calls_per_s;
        let shared = Arc::new(Shared {
            call,
            discovery,
            pause_at: 0.into(),
            admitted: 0.into(),
            undecided: 0.into(),
        });
        let own = Arc::clone(&shared);
        let thread = thread::spawn(move || {
            let runtime = runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let clients = (0..CLIENTS).map(|number| own.client(number, period));
            runtime.block_on(clients.collect::<FuturesUnordered<_>>().try_collect())
        });
        Self {
            shared,
            thread: Some(thread),
        }
    }

    pub(super) fn admitted(&self) -> u32 {
        self.shared.admitted.load(Relaxed)
    }

    pub(super) fn undecided(&self) -> u32 {
        self.shared.undecided.load(Relaxed)
    }

    /// Lets the clients make some more calls.
    pub(super) fn resume(&self) {
        self.shared
            .pause_at
            .store(self.admitted() + STEP + OVERRUN, Relaxed);
    }

    /// Waits until some more calls are admitted. The clients are still calling then.
    pub(super) async fn advance(&mut self) -> Result<()> {
        let goal = self.admitted() + STEP;
        self.resume();
        wait_until("admitted calls", async || {
            if self.has_ended()? {
                bail!(
                    "the quota is spent before the last kill, with {} admitted calls",
                    self.admitted()
                );
            }
            Ok(self.admitted() >= goal)
        })
        .await
    }

    /// Waits until each client has been refused as over the limit, or `most` calls are admitted.
    pub(super) async fn finish(&mut self, most: u32) -> Result<()> {
        self.shared.pause_at.store(most, Relaxed);
        while !self.has_ended()? && self.admitted() < most {
            let before = self.admitted();
            wait_until("the end of the quota", async || {
                Ok(self.has_ended()? || self.admitted() > before)
            })
            .await?;
        }
        Ok(())
    }

    fn has_ended(&mut self) -> Result<bool> {
        if let Some(thread) = self.thread.take_if(|thread| thread.is_finished()) {
            thread.join().expect("the clients do not panic")?;
        }
        Ok(self.thread.is_none())
    }
}

impl Shared {
    async fn client(&self, number: u32, period: Duration) -> Result<()> {
        let mut ticks = interval_at(Instant::now() + period * number / CLIENTS, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut connection = None;
        loop {
            ticks.tick().await;
            if self.admitted.load(Relaxed) >= self.pause_at.load(Relaxed) {
                continue;
            }
            let counter = match self.call(number, &mut connection).await {
                Ok(Verdict::Admitted { .. }) => &self.admitted,
                Ok(Verdict::OverLimit) => return Ok(()),
                Ok(Verdict::Unavailable) => &self.undecided,
                Err(error) if error.is::<io::Error>() => &self.undecided,
                Err(error) => return Err(error),
            };
            counter.fetch_add(1, Relaxed);
        }
    }

    /// Makes a call, and keeps the connection unless it has failed.
    async fn call(&self, client: u32, kept: &mut Option<Connection>) -> Result<Verdict> {
        let mut connection = match kept.take() {
            Some(connection) => connection,
            None => Connection::open(self.port(client).await?).await?,
        };
        let verdict = self.call.make(&mut connection, 0).await?;
        *kept = Some(connection);
        Ok(verdict)
    }

    async fn port(&self, client: u32) -> Result<u16> {
        match self.discovery {
            Discovery::Gates(ports) => Ok(ports[client as usize % ports.len()]),
            Discovery::Sentinel(port) => redis::primary_port(port).await,
        }
    }
}
