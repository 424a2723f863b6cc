//! Usage records: the sums of what this gate has served to each customer, for invoices.
//!
//! Each thread adds its requests to a tally of its own. At the end of each interval the collector takes the tallies
//! and turns them into lines, and the writer appends those to the file. So a request is in exactly one line, and a
//! slow disk delays neither requests nor the collector.

mod account;
mod collector;
mod tally;
mod writer;

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed, mpsc},
    thread,
    time::Duration,
};

use tokio::time::timeout;
use tracing::error;
use weir_model::{
    exposition::{Exposition, Kind},
    usage::Sums,
};
use weir_system::log_file::LogFile;

pub use account::Account;

use collector::{Collector, Signal};
use tally::Tallies;
use writer::{Backlog, Writer};

/// The time that a stopping gate gives the disk for its last lines. Then they are lost.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A gate's usage records. Clones share them.
#[derive(Clone)]
pub struct Usage {
    tallies: Arc<Tallies>,
    collector: mpsc::Sender<Signal>,
    backlog: Arc<Backlog>,
}

/// The usage of a call with a ticket, which is recorded when this is dropped.
pub(crate) struct Deferred {
    usage: Usage,
    account: Vec<u8>,
    /// `None` once the call is cancelled.
    sums: Option<Sums>,
    is_settled: bool,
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

    /// Returns the usage of a call that ends later.
    pub(crate) fn defer(&self, account: Account<'_>, sums: Sums) -> Deferred {
        let mut encoded = Vec::new();
        account.encode(&mut encoded);
        Deferred {
            usage: self.clone(),
            account: encoded,
            sums: Some(sums),
            is_settled: false,
        }
    }

    fn add_encoded(&self, encode: impl FnOnce(&mut Vec<u8>), sums: Sums) {
        if self.tallies.add(encode, sums) {
            // The collector ends only after the last request.
            let _ = self.collector.send(Signal::Full);
        }
    }

    /// Writes all sums, and waits for the disk. Call it after the last request.
    pub async fn close(&self) {
        let _ = self.collector.send(Signal::Close);
        if timeout(CLOSE_TIMEOUT, self.backlog.has_ended.notified())
            .await
            .is_err()
        {
            let bytes = self.backlog.bytes.load(Relaxed);
            error!(bytes, "cannot write the last usage records; they are lost");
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

impl Deferred {
    /// Confirms the tokens of the call, or replaces them.
    pub(crate) const fn settle(&mut self, tokens: Option<u64>) {
        self.is_settled = true;
        if let (Some(sums), Some(tokens)) = (&mut self.sums, tokens) {
            sums.tokens = tokens;
            sums.estimated_tokens = 0;
        }
    }

    /// Leaves the call out of the records.
    pub(crate) const fn cancel(&mut self) {
        self.sums = None;
    }
}

impl Drop for Deferred {
    fn drop(&mut self) {
        let Some(mut sums) = self.sums else { return };
        if !self.is_settled {
            sums.estimated_tokens = sums.tokens;
        }
        self.usage
            .add_encoded(|key| key.extend_from_slice(&self.account), sums);
    }
}
