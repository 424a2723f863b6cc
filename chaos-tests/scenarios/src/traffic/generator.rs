//! Thread that sends traffic from a client's namespace.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread::JoinHandle,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow};

use super::{
    frame::Flow,
    pace::Pace,
    socket::{BATCH, FrameSocket},
};
use crate::{clock, namespace::Namespace};

/// Interval between two chunks. It is below a millisecond, so that every bin of the receiver gets packets.
const CHUNK: Duration = Duration::from_micros(500);
/// Maximum number of different frames of a flow, and so of its sources.
const FRAMES_PER_FLOW: u64 = 1_024;

/// Totals of a generator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sent {
    /// Frames that the kernel accepted.
    pub packets: u64,
    /// Frames that the kernel refused.
    pub refused: u64,
    /// Time that was too late to catch up after late wake-ups.
    pub skipped: Duration,
}

/// The frames of a generator, and their order.
pub(super) trait Feed: Send + 'static {
    /// Passes the frames that are due at these rates to `send`, in batches of at most [`BATCH`]. Returns the
    /// nanoseconds that were too late to catch up.
    fn send_due(&mut self, now_ns: u64, rates: &[f64], send: impl Fn(&[&[u8]])) -> u64;
}

/// Flows that repeat prepared frames at even distances.
struct EvenFlows {
    frames: Vec<Vec<Vec<u8>>>,
    next_frame: Vec<usize>,
    pace: Pace,
}

impl Feed for EvenFlows {
    fn send_due(&mut self, now_ns: u64, rates: &[f64], send: impl Fn(&[&[u8]])) -> u64 {
        let skipped = self.pace.advance(now_ns, rates);
        let mut batch: Vec<&[u8]> = Vec::with_capacity(BATCH);
        while let Some(flow) = self.pace.next_flow() {
            batch.push(&self.frames[flow][self.next_frame[flow]]);
            self.next_frame[flow] = (self.next_frame[flow] + 1) % self.frames[flow].len();
            if batch.len() == BATCH {
                send(&batch);
                batch.clear();
            }
        }
        send(&batch);
        skipped
    }
}

/// Sends its flows. Dropping it ends them.
#[derive(Debug)]
pub(crate) struct Generator {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    /// Rate of each flow in packets per second, as the bits of an `f64`.
    rates: Vec<AtomicU64>,
    stop: AtomicBool,
    packets: AtomicU64,
    refused: AtomicU64,
    skipped_ns: AtomicU64,
}

impl Generator {
    /// Starts a thread in `namespace` that sends through `interface`. All rates are zero at first.
    pub(crate) fn start(namespace: &Namespace, interface: &str, flows: &[Flow]) -> Result<Self> {
        let feed = EvenFlows {
            frames: flows.iter().map(frames_of).collect::<Result<_>>()?,
            next_frame: vec![0; flows.len()],
            pace: Pace::new(now_ns(), flows.len()),
        };
        Self::with_feed(namespace, interface, flows.len(), feed)
    }

    /// Like [`Self::start`], for a feed with this number of flows.
    pub(super) fn with_feed(
        namespace: &Namespace,
        interface: &str,
        flows: usize,
        feed: impl Feed,
    ) -> Result<Self> {
        let shared = Arc::new(Shared {
            rates: (0..flows).map(|_| AtomicU64::default()).collect(),
            stop: AtomicBool::default(),
            packets: AtomicU64::default(),
            refused: AtomicU64::default(),
            skipped_ns: AtomicU64::default(),
        });
        let (ready, opened) = mpsc::channel();
        let thread = std::thread::Builder::new()
            .name("generator".to_owned())
            .spawn({
                let (shared, namespace) = (Arc::clone(&shared), namespace.clone());
                let interface = interface.to_owned();
                move || {
                    let socket = namespace
                        .enter()
                        .and_then(|()| FrameSocket::open(&interface));
                    match socket {
                        Ok(socket) => {
                            // The caller waits for this message. If the caller is gone, `stop` is set.
                            let _heard = ready.send(Ok(()));
                            send_until_stopped(&socket, feed, &shared);
                        }
                        Err(error) => {
                            let _heard = ready.send(Err(error));
                        }
                    }
                }
            })?;
        opened
            .recv()
            .map_err(|_| anyhow!("the generator's thread ended"))??;
        Ok(Self {
            shared,
            thread: Some(thread),
        })
    }

    /// Sets the rate of every flow, in packets per second, from the next chunk on.
    pub(crate) fn set_rates(&self, rates: &[f64]) {
        for (shared, rate) in self.shared.rates.iter().zip(rates) {
            shared.store(rate.to_bits(), Ordering::Relaxed);
        }
    }

    /// Returns the totals so far.
    pub(crate) fn sent(&self) -> Sent {
        Sent {
            packets: self.shared.packets.load(Ordering::Relaxed),
            refused: self.shared.refused.load(Ordering::Relaxed),
            skipped: Duration::from_nanos(self.shared.skipped_ns.load(Ordering::Relaxed)),
        }
    }
}

impl Drop for Generator {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already printed.
            let _ended = thread.join();
        }
    }
}

fn frames_of(flow: &Flow) -> Result<Vec<Vec<u8>>> {
    let count = u32::try_from(flow.sources.len().min(FRAMES_PER_FLOW))?;
    let frames = (0..count).map(|index| flow.frame(index));
    frames.collect::<Result<_, _>>().context("invalid flow")
}

/// Returns the time that a [`Feed`] is called with.
pub(super) fn now_ns() -> u64 {
    u64::try_from(clock::boot_time().as_nanos()).unwrap_or(u64::MAX)
}

fn send_until_stopped(socket: &FrameSocket, mut feed: impl Feed, shared: &Shared) {
    let mut due = clock::boot_time();
    while !shared.stop.load(Ordering::Relaxed) {
        let rates: Vec<f64> = shared
            .rates
            .iter()
            .map(|rate| f64::from_bits(rate.load(Ordering::Relaxed)))
            .collect();
        let skipped = feed.send_due(now_ns(), &rates, |batch| flush(socket, batch, shared));
        shared.skipped_ns.fetch_add(skipped, Ordering::Relaxed);
        // A late chunk is sent at once. The schedule falls behind by at most one chunk.
        due = (due + CHUNK).max(clock::boot_time().saturating_sub(CHUNK));
        std::thread::sleep(due.saturating_sub(clock::boot_time()));
    }
}

/// Sends a batch. Frames that the kernel refuses are counted and dropped, as on a full link.
fn flush(socket: &FrameSocket, batch: &[&[u8]], shared: &Shared) {
    let mut rest = batch;
    while !rest.is_empty() {
        let sent = socket.send(rest).unwrap_or(0);
        shared.packets.fetch_add(sent as u64, Ordering::Relaxed);
        rest = &rest[sent..];
        if sent == 0 {
            shared.refused.fetch_add(1, Ordering::Relaxed);
            rest = &rest[1..];
        }
    }
}
