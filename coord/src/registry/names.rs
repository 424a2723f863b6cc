//! The addresses of registered host names. Gates get addresses only, so a name cannot change after its check.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use futures::{StreamExt as _, stream};
use tokio::{
    net::lookup_host,
    time::{Instant, timeout_at},
};

/// Time after which a name is resolved again.
const REFRESH_PERIOD: Duration = Duration::from_secs(5);
/// Time limit for all lookups of one round. The remaining names come first in the next one.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of concurrent lookups, each of which takes a thread.
const MAX_LOOKUPS: usize = 8;
/// Maximum number of addresses of one name. Further ones are ignored.
const MAX_ADDRESSES: usize = 16;

/// The names of one directory.
#[derive(Default)]
pub(super) struct Names(BTreeMap<String, Name>);

#[derive(Default)]
struct Name {
    /// The result of the latest successful lookup.
    addresses: Vec<IpAddr>,
    /// `None` before the first lookup.
    due: Option<Instant>,
}

impl Names {
    /// Keeps the names among these hosts, and resolves those that are new or due.
    pub(super) async fn refresh(&mut self, mut hosts: BTreeSet<&str>) {
        hosts.retain(|host| host.parse::<IpAddr>().is_err());
        self.0.retain(|name, _| hosts.contains(name.as_str()));
        for host in hosts {
            self.0.entry(host.to_owned()).or_default();
        }
        let now = Instant::now();
        let deadline = now + ROUND_TIMEOUT;
        let mut due: Vec<_> = self
            .0
            .iter_mut()
            .filter(|(_, name)| name.due <= Some(now))
            .collect();
        due.sort_by_key(|(_, name)| name.due);
        let lookups =
            stream::iter(due).for_each_concurrent(MAX_LOOKUPS, |(host, name)| name.resolve(host));
        let _ = timeout_at(deadline, lookups).await;
    }

    /// Returns the addresses of a name, or the address that `host` is.
    pub(super) fn addresses(&self, host: &str) -> Vec<IpAddr> {
        match self.0.get(host) {
            Some(name) => name.addresses.clone(),
            None => host.parse().into_iter().collect(),
        }
    }

    /// Returns the time of the next lookup.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0
            .values()
            .map(|name| name.due.unwrap_or_else(Instant::now))
            .min()
    }
}

impl Name {
    async fn resolve(&mut self, host: &str) {
        self.due = Some(Instant::now() + REFRESH_PERIOD);
        if let Ok(found) = lookup_host((host, 0)).await {
            let found: BTreeSet<IpAddr> = found.map(|found| found.ip()).collect();
            self.addresses = found.into_iter().take(MAX_ADDRESSES).collect();
        }
    }
}
