//! A group of customers who spend daily quotas through Envoy.

use std::{
    net::SocketAddr,
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Result, bail, ensure};

use crate::{
    deployment::sandbox::ROUTER, finding::Finding, interrupt::Flag, namespace::Namespace, progress,
    traffic::requests,
};

/// The number of customers in a group.
const CUSTOMERS: u16 = 100;
const ENVOY_PORT: u16 = 10_000;
/// The pause between two requests of a steady load. Quotas then last for longer than a server needs to stop.
const PAUSE: Duration = Duration::from_millis(100);
const DAY_SECONDS: u64 = 86_400;
/// No request is sent in this time before midnight UTC. It exceeds a request's timeouts, so each has a known day.
const QUIET_SECONDS: u64 = 10;

/// Customers with the requests that were admitted today. Their counts start again at midnight UTC, as the servers' do.
#[derive(Debug)]
pub(super) struct Customers {
    network: Namespace,
    /// The number of the first customer, among those of all groups.
    first: u16,
    quota: u16,
    day: u64,
    admitted: [u16; CUSTOMERS as usize],
}

impl Customers {
    /// Returns the group with this number, which shares no customer with another.
    pub(super) fn new(network: Namespace, group: u16, quota: u16) -> Self {
        Self {
            network,
            first: group * CUSTOMERS,
            quota,
            day: 0,
            admitted: [0; CUSTOMERS as usize],
        }
    }

    /// Sends one request for each customer whose number is chosen.
    pub(super) fn spend(&mut self, is_chosen: impl Fn(u16) -> bool) -> Result<()> {
        (0..CUSTOMERS)
            .filter(|customer| is_chosen(*customer))
            .try_for_each(|customer| self.request(customer))
    }

    /// Sends the customers' requests in turn while `event` runs. Returns the errors of those that failed.
    pub(super) fn spend_during(
        &mut self,
        event: impl FnOnce() -> Result<()>,
    ) -> Result<Vec<anyhow::Error>> {
        let stop = Flag::default();
        thread::scope(|scope| {
            let load = scope.spawn(|| {
                let mut failures = Vec::new();
                for customer in (0..CUSTOMERS).cycle().take_while(|_| !stop.is_raised()) {
                    failures.extend(self.request(customer).err());
                    thread::sleep(PAUSE);
                }
                failures
            });
            let result = event();
            stop.raise();
            result.map(|()| load.join().expect("the load does not panic"))
        })
    }

    /// Asks for more than the rest of each quota, and counts the customers who got exactly their quota in all.
    pub(super) fn use_up(mut self, event: &str) -> Result<Finding> {
        let mut day = None;
        // A second pass is needed only after midnight.
        while day != Some(self.day) {
            day = Some(self.day);
            for customer in 0..CUSTOMERS {
                while self.is_admitted(customer)? && self.count(customer) <= self.quota {}
            }
        }
        let exact = self.admitted.iter().filter(|count| **count == self.quota);
        let finding = Finding::new(
            format!("{event}: got exactly {}", self.quota),
            exact.count() as f64,
            (CUSTOMERS.into(), CUSTOMERS.into()),
            "customers",
        );
        if !finding.holds() {
            progress::note(&format!("the customers got {:?}", self.admitted));
        }
        Ok(finding)
    }

    /// Sends a request, which may be refused only if the quota is used up.
    fn request(&mut self, customer: u16) -> Result<()> {
        ensure!(
            self.is_admitted(customer)? || self.count(customer) >= self.quota,
            "customer {customer} was refused after {} requests",
            self.count(customer)
        );
        Ok(())
    }

    /// Sends a request, and counts it if it is admitted.
    fn is_admitted(&mut self, customer: u16) -> Result<bool> {
        let (day, wait) = sending_time(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
        thread::sleep(wait);
        if day != self.day {
            self.day = day;
            self.admitted.fill(0);
        }
        let envoy = SocketAddr::from((ROUTER, ENVOY_PORT));
        let send = || requests::request_to(envoy, self.first + customer);
        match self.network.inside(send)?? {
            200 => {
                self.admitted[usize::from(customer)] += 1;
                Ok(true)
            }
            429 => Ok(false),
            status => bail!("Envoy has responded to customer {customer} with {status}"),
        }
    }

    fn count(&self, customer: u16) -> u16 {
        self.admitted[usize::from(customer)]
    }
}

/// Returns the day on which a request counts that is due at this Unix time, and the time that it must wait.
fn sending_time(now_seconds: u64) -> (u64, Duration) {
    let day = (now_seconds + QUIET_SECONDS) / DAY_SECONDS;
    // The further second allows for a server that reads a coarse clock.
    let wait_seconds = (day * DAY_SECONDS + 1).saturating_sub(now_seconds);
    (day, Duration::from_secs(wait_seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_near_midnight_wait_for_the_new_day() {
        for (now, day, wait) in [
            (86_389, 0, 0),
            (86_390, 1, 11),
            (86_400, 1, 1),
            (86_401, 1, 0),
        ] {
            assert_eq!(sending_time(now), (day, Duration::from_secs(wait)), "{now}");
        }
    }
}
