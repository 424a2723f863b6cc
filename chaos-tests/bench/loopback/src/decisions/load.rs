//! The load on a contender. Calls visit all keys in turn, so the right count of each key is known.

use std::{
    cell::Cell,
    iter,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use tokio::sync::Mutex;
use weir_bench_servers::{Cpus, LAST_ANSWERS, Programs, paced};

use super::{
    call::{Call, Verdict},
    connection::Connection,
    report::Report,
    servers::{Contender, LIMIT, Servers},
};

const CONNECTIONS: usize = 64;
/// A prime by which calls step through the keys, so that neighbours in time are not in memory.
const KEY_STEP: usize = 7_919;
/// The pipeline of the calls that create the keys.
const FILL_PIPELINE: usize = 16;
/// Number of keys whose counts are compared with their calls at the end.
const AUDITED_KEYS: usize = 200;
const LOAD_CPU: usize = 0;

/// A running contender with its clients.
pub(super) struct Load {
    pub(super) contender: Contender,
    pub(super) servers: Servers,
    call: Call,
    /// They are spread evenly over the servers.
    connections: Vec<Mutex<Connection>>,
    keys: usize,
    /// Number of calls so far, without repetitions.
    calls: Cell<usize>,
    /// Number of calls that were repeated because their limit was unavailable.
    repeated: Cell<usize>,
}

impl Load {
    /// Starts a contender, and gives each key a counter.
    pub(super) async fn start(
        contender: Contender,
        programs: &Programs,
        keys: usize,
    ) -> Result<Self> {
        eprintln!("starting {contender} with {keys} keys");
        let (servers, call) = Servers::start(contender, programs).await?;
        let ports = servers.ports().into_iter().cycle().take(CONNECTIONS);
        let connections = try_join_all(ports.map(Connection::open)).await?;
        let load = Self {
            contender,
            servers,
            call,
            connections: connections.into_iter().map(Mutex::new).collect(),
            keys,
            calls: Cell::new(0),
            repeated: Cell::new(0),
        };
        load.flood_while(FILL_PIPELINE, || load.calls.get() < keys)
            .await?;
        Ok(load)
    }

    /// Keeps all connections busy for a time, and returns the number of decisions.
    pub(super) async fn flood(&self, pipeline: usize, time: Duration) -> Result<usize> {
        let before = self.calls.get();
        let end = Instant::now() + time;
        self.flood_while(pipeline, || Instant::now() < end).await?;
        Ok(self.calls.get() - before)
    }

    /// Makes calls at a rate, on the connections in turn. Returns their times in ascending order.
    pub(super) async fn pace(&self, count: usize, per_s: u32) -> Result<Vec<Duration>> {
        let cpus = Cpus::new()?;
        cpus.pin(LOAD_CPU)?;
        let call = async |number: usize| {
            let mut connection = self.connections[number % CONNECTIONS].lock().await;
            self.exchange(&mut connection, &mut vec![self.next_key()], &mut Vec::new())
                .await
        };
        let results = paced(count, per_s, call).await.context(self.contender)?;
        let mut times: Vec<_> = results.into_iter().map(|((), time)| time).collect();
        times.sort_unstable();
        Ok(times)
    }

    /// Checks with a sample of the keys that the servers have counted each call once, and ends them.
    pub(super) async fn audit(self, report: &mut Report) -> Result<()> {
        let mut connection = self.connections[0].lock().await;
        let mut wrong = 0;
        for number in (0..self.keys).step_by(self.keys / AUDITED_KEYS) {
            let earlier = i64::try_from((self.calls.get() - number).div_ceil(self.keys))?;
            let remaining = i64::from(LIMIT) - earlier - 1;
            match self.call.make(&mut connection, self.key(number)).await? {
                Verdict::Unavailable => self.repeated.update(|count| count + 1),
                // A call that was refused as unavailable may have been counted.
                Verdict::Admitted { remaining: found }
                    if found < remaining && self.repeated.get() > 0 => {}
                verdict => wrong += u32::from(verdict != Verdict::Admitted { remaining }),
            }
        }
        let gates = self.servers.gates().iter();
        let by_share: u64 = gates
            .map(|gate| gate.metric("weir_decisions_without_owner_total"))
            .sum();
        let without_owner = by_share + self.repeated.get() as u64;
        let name = self.contender;
        if without_owner > 0 {
            // Such calls escape the check below, so the run would show no wrong count.
            report.checks.bound(
                &format!("{name}: calls that no owner decided"),
                without_owner as f64,
                0.0..=0.0,
            );
        }
        // Counts are estimates once a gate has decided by its own share.
        if wrong > 0 && by_share == 0 {
            report.checks.guarantee(
                &format!("{name}: sampled keys with a wrong count"),
                wrong.into(),
                0.0..=0.0,
            );
        }
        Ok(())
    }

    async fn flood_while(&self, pipeline: usize, goes_on: impl Fn() -> bool) -> Result<()> {
        let cpus = Cpus::new()?;
        cpus.pin(LOAD_CPU)?;
        let caller = async |connection: &Mutex<Connection>| {
            let mut connection = connection.lock().await;
            let mut keys = Vec::new();
            let mut buffer = Vec::new();
            while goes_on() {
                keys.extend(iter::repeat_with(|| self.next_key()).take(pipeline));
                self.exchange(&mut connection, &mut keys, &mut buffer)
                    .await?;
            }
            anyhow::Ok(())
        };
        try_join_all(self.connections.iter().map(caller))
            .await
            .context(self.contender)?;
        Ok(())
    }

    /// Sends the calls for some keys in one write, until each is admitted. This empties `keys`.
    async fn exchange(
        &self,
        connection: &mut Connection,
        keys: &mut Vec<usize>,
        buffer: &mut Vec<u8>,
    ) -> Result<()> {
        let begun = Instant::now();
        loop {
            buffer.clear();
            keys.iter()
                .try_for_each(|&key| self.call.write(key, buffer))?;
            connection.send(buffer).await?;
            let sent = keys.len();
            for index in 0..sent {
                match self.call.verdict(&connection.receive().await?)? {
                    Verdict::Admitted { .. } => {}
                    Verdict::Unavailable => keys.push(keys[index]),
                    Verdict::OverLimit => bail!("a call was refused below its limit"),
                }
            }
            keys.drain(..sent);
            if keys.is_empty() {
                return Ok(());
            }
            self.repeated.update(|count| count + keys.len());
            ensure!(
                begun.elapsed() < LAST_ANSWERS,
                "the limit stays unavailable"
            );
        }
    }

    fn next_key(&self) -> usize {
        self.key(self.calls.replace(self.calls.get() + 1))
    }

    fn key(&self, number: usize) -> usize {
        number * KEY_STEP % self.keys
    }
}
