//! The bound on the hosts that the tests of one process run at a time.

use std::{
    sync::{Condvar, LazyLock, Mutex, MutexGuard, PoisonError},
    thread::{self, ThreadId, available_parallelism},
};

/// Maximum number of hosts for each CPU. Further tests wait. Unoptimised hosts under traffic need so much of a
/// busy machine that more of them miss their leases for as long as they run.
const MAX_HOSTS_PER_CPU: usize = 3;

static MAX_HOSTS: LazyLock<usize> =
    LazyLock::new(|| MAX_HOSTS_PER_CPU * available_parallelism().map_or(1, usize::from));
static CLAIMS: Mutex<Vec<Claim>> = Mutex::new(Vec::new());
static RELEASED: Condvar = Condvar::new();

/// The room for the hosts of one fleet. It is released when it is dropped.
#[derive(Debug)]
pub(crate) struct Room(Claim);

impl Room {
    /// Blocks until the machine has room for these hosts.
    pub(crate) fn reserve<const HOSTS: usize>() -> Self {
        const { assert!(HOSTS <= MAX_HOSTS_PER_CPU) };
        let claim = Claim {
            thread: thread::current().id(),
            hosts: HOSTS,
        };
        RELEASED
            .wait_while(claims(), |granted| claim.must_wait(granted, *MAX_HOSTS))
            .unwrap_or_else(PoisonError::into_inner)
            .push(claim);
        Self(claim)
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let mut granted = claims();
        if let Some(index) = granted.iter().position(|claim| *claim == self.0) {
            granted.swap_remove(index);
        }
        RELEASED.notify_all();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Claim {
    thread: ThreadId,
    hosts: usize,
}

impl Claim {
    /// Returns true if the hosts would exceed the bound. A thread that already has a fleet is exempt, since it could
    /// wait for itself. Benchmarks keep several fleets, and load one at a time.
    fn must_wait(self, granted: &[Self], max_hosts: usize) -> bool {
        let running: usize = granted.iter().map(|claim| claim.hosts).sum();
        let has_fleet = granted.iter().any(|claim| claim.thread == self.thread);
        running + self.hosts > max_hosts && !has_fleet
    }
}

fn claims() -> MutexGuard<'static, Vec<Claim>> {
    CLAIMS.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_fleet_of_a_thread_waits_for_room() {
        let claim = || Claim {
            thread: thread::current().id(),
            hosts: 3,
        };
        let own = claim();
        let other = thread::spawn(claim).join().expect("a claim");
        assert!(!own.must_wait(&[other], 6));
        assert!(own.must_wait(&[other], 5));
        assert!(!own.must_wait(&[other, own], 6));
    }
}
