//! Usage records: the sums of what this gate has served to each customer, for invoices.
//!
//! Each thread adds its requests to a tally of its own. At the end of each interval the collector takes the tallies
//! and turns them into lines, and the writer appends those to the file. So a request is in exactly one line, and a
//! slow disk delays neither requests nor the collector. Only the first line of a process is awaited, briefly.

mod account;
mod backlog;
mod collector;
mod deferred;
mod first_lines;
mod tally;
mod writer;

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed, mpsc},
    thread,
    time::{Duration, Instant},
};

use tokio::{task::spawn_blocking, time::timeout};
use tracing::error;
use weir_model::{
    exposition::{Exposition, Kind},
    usage::Sums,
};
use weir_system::log_file::LogFile;

pub use account::Account;
pub(crate) use deferred::Deferred;

use backlog::Backlog;
use collector::{Collector, Signal};
use first_lines::FirstLines;
use tally::{NewAccount, Tallies, present_interval};
use writer::Writer;

/// The time that a stopping gate gives the disk for its last lines. Then it prints them to its log.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that it gives the log for them. Then the rest is lost.
const PRINT_TIMEOUT: Duration = Duration::from_secs(3);

/// A gate's usage records. Clones share them.
#[derive(Clone)]
pub struct Usage {
    tallies: Arc<Tallies>,
    collector: mpsc::Sender<Signal>,
    backlog: Arc<Backlog>,
    first_lines: Arc<FirstLines>,
}

impl Usage {
    /// Opens the file, and starts the threads. `threads` is the number of those that serve clients.
    pub fn start(path: &Path, threads: usize) -> io::Result<Self> {
        let writer = Writer::start(LogFile::open(path)?)?;
        let (sender, signals) = mpsc::channel();
        let usage = Self {
            tallies: Arc::new(Tallies::new(threads)),
            collector: sender,
            backlog: writer.backlog.clone(),
            first_lines: Arc::new(FirstLines::new()),
        };
        let collector = Collector::new(usage.tallies.clone(), writer)?;
        thread::Builder::new()
            .name("usage".into())
            .spawn(move || collector.run(&signals))?;
        Ok(usage)
    }

    /// Records a request that ends now.
    pub fn add(&self, account: Account<'_>, sums: Sums) {
        self.add_encoded(|key| account.encode(key), sums);
    }

    fn add_encoded(&self, encode: impl FnOnce(&mut Vec<u8>), sums: Sums) {
        if let Some(new) = self.tallies.add(encode, sums) {
            self.flush_if_due(&new);
        }
    }

    #[cold]
    fn flush_if_due(&self, new: &NewAccount) {
        if self.first_lines.records.advance(new.interval) || new.fills_tally {
            // The collector ends only after the last request.
            let _ = self.collector.send(Signal::Flush);
        }
        self.first_lines.wait(&self.backlog);
    }

    /// Notes an open call of an encoded account, so that the file shows a kill before the call is recorded.
    fn announce(&self, account: &[u8]) {
        if self.first_lines.tickets.advance(present_interval().0) {
            let _ = self.collector.send(Signal::Announce(account.into()));
        }
        self.first_lines.wait(&self.backlog);
    }

    /// Returns the file and the cause, while records cannot be written.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.backlog.problem(Instant::now())
    }

    /// Writes all sums and the mark `closed`, and waits for the disk. Call it after the last request.
    pub async fn close(&self) {
        let _ = self.collector.send(Signal::Close);
        if timeout(CLOSE_TIMEOUT, self.backlog.has_ended.notified())
            .await
            .is_err()
        {
            let bytes = self.backlog.bytes.load(Relaxed);
            let requests = self.backlog.requests();
            error!(
                bytes,
                requests,
                "cannot write the last usage records; they are lost unless you copy them from this log"
            );
            // The log's queue is too short for them, and `weir usage` needs them without a prefix.
            let backlog = self.backlog.clone();
            let printing = spawn_blocking(move || backlog.print(io::stderr()));
            let _ = timeout(PRINT_TIMEOUT, printing).await;
        }
    }

    /// Appends the metrics, which are zero on a gate without records.
    pub(crate) fn write_metrics(usage: Option<&Self>, page: &mut Exposition) {
        let backlog = usage.map(|usage| &usage.backlog);
        page.family(
            "weir_usage_lost_total",
            Kind::Counter,
            "Requests whose usage records found no room.",
        )
        .sample(
            &[],
            backlog.map_or(0, |backlog| backlog.lost_requests.load(Relaxed)),
        );
        page.gauge(
            "weir_usage_waiting_bytes",
            "Usage records that wait for the disk.",
            backlog.map_or(0, |backlog| backlog.bytes.load(Relaxed)),
        );
    }
}
