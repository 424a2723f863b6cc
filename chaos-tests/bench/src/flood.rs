//! Floods of frames from a pool of sources, sent in bursts through a packet socket.

use std::{
    net::Ipv4Addr,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use weir_chaos::{
    clock,
    traffic::{BATCH, FrameSocket},
};

use crate::{
    frame::{self, Family},
    testbed::Site,
    traffic::Traffic,
};

/// Frames of a full burst. The ring of a veth interface holds 256.
pub(crate) const FULL_BURST: u32 = 192;
/// Interval between two bursts.
const PERIOD: Duration = Duration::from_millis(1);
/// The rate of full bursts.
pub(crate) const FRAMES_PER_SECOND: u32 = FULL_BURST * (1_000 / PERIOD.as_millis() as u32);

/// Step between successive sources in the second order. It is prime, so every source gets its turn.
const SECOND_STEP: u32 = 611_953;

/// Sends to one site from each source of a pool in turn.
pub(crate) struct Flood {
    socket: FrameSocket,
    family: Family,
    sources: u32,
    next_source: u32,
    step: u32,
    /// The frames to send instead of those of the pool.
    traffic: Option<Traffic>,
    frames: Vec<Vec<u8>>,
    offered: u64,
}

impl Flood {
    /// Opens a flood with `sources` sources.
    pub(crate) fn open(site: &Site, family: Family, sources: u32) -> Result<Self> {
        Ok(Self {
            socket: site.open_socket()?,
            family,
            sources,
            next_source: 0,
            step: 1,
            traffic: None,
            frames: vec![frame::template(family); BATCH],
            offered: 0,
        })
    }

    /// Returns the number of sent frames, including those for which the receiver's ring had no room.
    pub(crate) const fn offered(&self) -> u64 {
        self.offered
    }

    /// Changes the order of sources. A table that was filled in the first order is then read at random
    /// places, as with real traffic.
    pub(crate) const fn reorder(&mut self) {
        self.step = SECOND_STEP;
    }

    /// Replaces the pool by a kind of traffic.
    pub(crate) const fn switch_to(&mut self, traffic: Traffic) {
        self.traffic = Some(traffic);
    }

    /// Sends frames from the next sources.
    pub(crate) fn burst(&mut self, frames: u32) -> Result<()> {
        let mut left = frames as usize;
        while left > 0 {
            let batch = left.min(BATCH);
            for (number, frame) in (self.offered..).zip(&mut self.frames[..batch]) {
                if let Some(traffic) = self.traffic {
                    *frame = traffic.frame(number as u32);
                    continue;
                }
                frame::set_source(frame, self.family, self.next_source);
                self.next_source = (self.next_source + self.step) % self.sources;
            }
            self.send(batch)?;
            left -= batch;
        }
        Ok(())
    }

    /// Sends a client's request, which contains the time of sending. Needs IPv4.
    pub(crate) fn request(&mut self, client: Ipv4Addr) -> Result<()> {
        frame::set_source4(&mut self.frames[0], client);
        frame::set_time4(&mut self.frames[0], clock::boot_time());
        self.send(1)
    }

    /// Sends the first frames of the batch. Frames without room are dropped, as on a full link.
    fn send(&mut self, count: usize) -> Result<()> {
        let frames: Vec<&[u8]> = self.frames[..count].iter().map(Vec::as_slice).collect();
        let mut rest = frames.as_slice();
        while !rest.is_empty() {
            let sent = self.socket.send(rest).context("cannot send frames")?;
            rest = &rest[sent.max(1)..];
        }
        self.offered += count as u64;
        Ok(())
    }
}

/// Calls `burst` every `PERIOD` until `length` is over, and returns the elapsed time. In between the receiver
/// processes the packets on the same CPU.
pub(crate) fn paced(length: Duration, mut burst: impl FnMut() -> Result<()>) -> Result<Duration> {
    let begun = Instant::now();
    let mut due = begun;
    while begun.elapsed() < length {
        burst()?;
        // Yield to the receiver, even if this burst took longer than its period.
        thread::yield_now();
        due = (due + PERIOD).max(Instant::now());
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(begun.elapsed())
}
