//! A log on standard error that never makes its program wait.
//!
//! A write to a full pipe blocks, for example while a log driver hangs. Lines therefore pass through a bounded queue
//! to a thread, and those that find no room are counted.
#![forbid(unsafe_code)]

use std::{
    io::{self, Write},
    os::fd::AsFd as _,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Maximum number of bytes that wait. Further lines are lost.
const MAX_WAITING_BYTES: usize = 1 << 20;
/// The time without progress after which the log counts as blocked, and after which a program ends without it.
const MAX_STALL: Duration = Duration::from_secs(1);

static QUEUE: Queue = Queue::new();

/// Standard error: directly, or through the queue while a [`Detached`] exists. Each write should be a whole line.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match QUEUE.push(line) {
            true => Ok(line.len()),
            false => io::stderr().write(line),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The thread that writes the log. Dropping it waits for the last lines, unless the log is blocked.
#[derive(Debug)]
#[must_use]
pub struct Detached(());

/// Starts the thread. If there can be none, lines are written directly. Call it once, after privileges are dropped.
pub fn detach() -> Detached {
    let started = thread::Builder::new()
        .name("log".to_owned())
        .spawn(|| QUEUE.write_to(io::stderr()));
    QUEUE.lock().is_used = started.is_ok();
    Detached(())
}

impl Drop for Detached {
    fn drop(&mut self) {
        QUEUE.finish();
    }
}

/// Returns the number of lines that found no room.
#[must_use]
pub fn lost_lines() -> u64 {
    QUEUE.lock().lost_lines
}

/// Returns true if standard error has taken nothing for a second. Call it regularly: a full pipe counts from the first
/// call that finds it, even if no line waits.
#[must_use]
pub fn is_blocked() -> bool {
    let stderr = io::stderr();
    let is_full = poll(
        &mut [PollFd::new(stderr.as_fd(), PollFlags::POLLOUT)],
        PollTimeout::ZERO,
    ) == Ok(0);
    let mut state = QUEUE.lock();
    state.full_since = is_full.then(|| state.full_since.unwrap_or_else(Instant::now));
    let mut stalls = state.full_since.into_iter().chain(state.writes_since);
    stalls.any(|since| since.elapsed() >= MAX_STALL)
}

struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    is_used: bool,
    waiting: Vec<u8>,
    lost_lines: u64,
    /// The start of the running write.
    writes_since: Option<Instant>,
    full_since: Option<Instant>,
}

impl Queue {
    const fn new() -> Self {
        Self {
            state: Mutex::new(State {
                is_used: false,
                waiting: Vec::new(),
                lost_lines: 0,
                writes_since: None,
                full_since: None,
            }),
            changed: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line, or counts it as lost. Returns false if the queue is not in use.
    fn push(&self, line: &[u8]) -> bool {
        let mut state = self.lock();
        if state.is_used && state.waiting.len() >= MAX_WAITING_BYTES {
            state.lost_lines += 1;
        } else if state.is_used {
            state.waiting.extend_from_slice(line);
            self.changed.notify_all();
        }
        state.is_used
    }

    /// Writes the lines one by one, so that those of other processes on the same pipe stay whole.
    fn write_to(&self, mut output: impl Write) {
        loop {
            let woken = self
                .changed
                .wait_while(self.lock(), |state| state.waiting.is_empty());
            let mut state = woken.unwrap_or_else(PoisonError::into_inner);
            let lines = std::mem::take(&mut state.waiting);
            for line in lines.split_inclusive(|byte| *byte == b'\n') {
                state.writes_since = Some(Instant::now());
                drop(state);
                // The reader may have gone.
                let _ = output.write_all(line);
                state = self.lock();
            }
            state.writes_since = None;
            self.changed.notify_all();
        }
    }

    /// Waits for the lines in the queue. Later ones are written directly, unless the log is blocked.
    fn finish(&self) {
        let is_busy = |state: &mut State| state.writes_since.is_some() || !state.waiting.is_empty();
        let waited = self
            .changed
            .wait_timeout_while(self.lock(), MAX_STALL, is_busy);
        let (mut state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        state.is_used = wait.timed_out();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_log_that_nobody_reads_loses_only_the_lines_beyond_its_queue() {
        static TESTED: Queue = Queue::new();
        const LINES: u64 = 50_000;
        let (reader, writer) = io::pipe().unwrap();
        TESTED.lock().is_used = true;
        thread::spawn(|| TESTED.write_to(writer));
        for number in 0..LINES {
            assert!(TESTED.push(format!("{number:099}\n").as_bytes()));
        }
        let lost = TESTED.lock().lost_lines;
        assert!((1..LINES - 10_000).contains(&lost), "{lost}");
        let lines = BufReader::new(reader).lines().take((LINES - lost) as usize);
        let numbers: Vec<u64> = lines.map(|line| line.unwrap().parse().unwrap()).collect();
        assert!(numbers[0] == 0 && numbers.is_sorted());
    }
}
