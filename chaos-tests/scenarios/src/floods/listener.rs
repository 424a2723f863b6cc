//! A UDP socket that counts the queries of each class.
//!
//! The kernel runs the usual receivers before netfilter. A socket is behind every limiter.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::{Arc, Mutex, PoisonError},
    thread::JoinHandle,
    time::Duration,
};

use anyhow::Result;
use nix::sys::socket::{setsockopt, sockopt};

use crate::{
    clock, fleet::plan::LIMITED_PORT, interrupt::Flag, namespace::Namespace, traffic::Class,
};

/// Interval between two checks for the end.
const POLL: Duration = Duration::from_millis(100);
/// Size of the socket's buffer, which holds the budget of several seconds.
const BUFFER_BYTES: usize = 8 << 20;
/// Number of consecutive queries that show a protected source. With the odds of one in ten, chance does not.
const PROTECTED_RUN: u16 = 10;

/// The queries that have arrived.
#[derive(Clone, Debug, Default)]
pub(super) struct Arrivals {
    packets: [u64; Class::ALL.len()],
    /// Newcomers and forged clients, of which a row has a few dozen.
    sources: BTreeMap<IpAddr, Source>,
}

/// The queries of one source. Times are since boot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    class: Class,
    pub last_at: Duration,
    /// Start of its first run of [`PROTECTED_RUN`] queries without a loss.
    pub protected_at: Option<Duration>,
    run_began_at: Duration,
    run_length: u16,
    last_number: u16,
}

impl Arrivals {
    fn add(&mut self, from: SocketAddr, number: u16, now: Duration) {
        let is_of = |class: &Class| class.source_port() == from.port();
        let Some(class) = Class::ALL.into_iter().find(is_of) else {
            return;
        };
        self.packets[class as usize] += 1;
        if !matches!(class, Class::Newcomer | Class::Forged) {
            return;
        }
        let source = self.sources.entry(from.ip()).or_insert(Source {
            class,
            last_at: now,
            protected_at: None,
            run_began_at: now,
            run_length: 0,
            last_number: number,
        });
        if number != source.last_number.wrapping_add(1) {
            source.run_began_at = now;
            source.run_length = 0;
        }
        source.run_length = source.run_length.saturating_add(1);
        source.last_number = number;
        source.last_at = now;
        if source.run_length == PROTECTED_RUN {
            source.protected_at.get_or_insert(source.run_began_at);
        }
    }

    pub(super) const fn packets(&self, class: Class) -> u64 {
        self.packets[class as usize]
    }

    /// Returns the newcomers or the forged clients of which a query has arrived.
    pub(super) fn sources(&self, class: Class) -> impl Iterator<Item = &Source> {
        self.sources
            .values()
            .filter(move |source| source.class == class)
    }
}

/// Listens at the limited port of a host, in both families. Dropping it closes the socket.
pub(super) struct Listener {
    arrivals: Arc<Mutex<Arrivals>>,
    stop: Flag,
    thread: Option<JoinHandle<()>>,
}

impl Listener {
    pub(super) fn start(host: &Namespace) -> Result<Self> {
        let socket = host.inside(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, LIMITED_PORT)))??;
        setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES)?;
        socket.set_read_timeout(Some(POLL))?;
        let arrivals = Arc::new(Mutex::new(Arrivals::default()));
        let stop = Flag::default();
        let thread = std::thread::spawn({
            let (arrivals, stop) = (Arc::clone(&arrivals), stop.clone());
            move || {
                let mut number = [0; 2];
                while !stop.is_raised() {
                    if let Ok((_, from)) = socket.recv_from(&mut number) {
                        let mut arrivals = arrivals.lock().unwrap_or_else(PoisonError::into_inner);
                        arrivals.add(from, u16::from_be_bytes(number), clock::boot_time());
                    }
                }
            }
        });
        Ok(Self {
            arrivals,
            stop,
            thread: Some(thread),
        })
    }

    /// Returns the queries so far.
    pub(super) fn arrivals(&self) -> Arrivals {
        self.arrivals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.stop.raise();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already printed.
            let _ended = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protection_begins_with_the_first_long_run() {
        let from = SocketAddr::from(([241, 0, 0, 1], Class::Newcomer.source_port()));
        let protected_at = |numbers: Vec<u16>| {
            let mut arrivals = Arrivals::default();
            for &number in &numbers {
                arrivals.add(from, number, Duration::from_secs(number.into()));
            }
            assert_eq!(arrivals.packets(Class::Newcomer), numbers.len() as u64);
            let source = arrivals.sources(Class::Newcomer).next().unwrap();
            source.protected_at.map(|time| time.as_secs())
        };
        assert_eq!(protected_at((1..=10).collect()), Some(1));
        assert_eq!(protected_at((1..=9).chain(11..=19).collect()), None);
        assert_eq!(
            protected_at((1..=9).chain(11..=20).chain(30..60).collect()),
            Some(11)
        );
    }
}
