//! Follows the addresses of the host names in `endpoints`. Each name has a task, so a slow one delays no other.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    mem::take,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{
    net::lookup_host,
    runtime::Handle,
    sync::{Semaphore, watch},
    time::timeout,
};
use tracing::{info, warn};

use super::service::Service;

/// The time after which a name is resolved again.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of lookups at once, each of which takes a thread. Further ones wait.
const MAX_LOOKUPS: usize = 32;
/// Maximum number of addresses of one name. The highest ones are not used.
const MAX_ADDRESSES: usize = 256;

static LOOKUPS: Semaphore = Semaphore::const_new(MAX_LOOKUPS);

/// The services that have one name.
type Users = Vec<Arc<Service>>;

/// The names of the policy in force.
pub(crate) struct Names {
    runtime: Handle,
    /// The task of a name ends when its sender is dropped.
    followed: Mutex<BTreeMap<String, watch::Sender<Users>>>,
    /// Each task holds a receiver until its first lookup has ended.
    first_lookups: watch::Sender<()>,
}

impl Names {
    pub(crate) fn new() -> Self {
        Self {
            runtime: Handle::current(),
            followed: Mutex::default(),
            first_lookups: watch::Sender::default(),
        }
    }

    /// Follows the names of these services, and no others.
    pub(crate) fn follow(&self, services: &[Arc<Service>]) {
        let mut wanted = BTreeMap::<_, Users>::new();
        for service in services {
            for name in service.names() {
                wanted.entry(name).or_default().push(service.clone());
            }
        }
        let mut followed = self.followed.lock().unwrap_or_else(PoisonError::into_inner);
        let mut before = take(&mut *followed);
        for (name, users) in wanted {
            let sender = before.remove(&name).unwrap_or_default();
            sender.send_replace(users);
            if sender.is_closed() {
                let first_lookup = self.first_lookups.subscribe();
                self.runtime
                    .spawn(follow(name.clone(), sender.subscribe(), first_lookup));
            }
            followed.insert(name, sender);
        }
    }

    /// Waits until each name has had a lookup, successful or not.
    pub(crate) async fn looked_up(&self) {
        self.first_lookups.closed().await;
    }
}

/// Resolves a name at each interval and for each new policy.
async fn follow(
    name: String,
    mut users: watch::Receiver<Users>,
    first_lookup: watch::Receiver<()>,
) {
    let mut was_failing = update(&name, &mut users, false).await;
    drop(first_lookup);
    while !matches!(timeout(LOOKUP_INTERVAL, users.changed()).await, Ok(Err(_))) {
        was_failing = update(&name, &mut users, was_failing).await;
    }
}

/// Gives the present addresses of a name to its services. Returns true if the lookup has failed.
async fn update(name: &str, users: &mut watch::Receiver<Users>, was_failing: bool) -> bool {
    let found = lookup(name).await;
    if let Ok(addresses) = &found {
        for service in users.borrow_and_update().iter() {
            service.set_addresses(name, addresses);
        }
    }
    match (&found, was_failing) {
        (Err(error), false) => {
            warn!(name, %error, "cannot resolve an endpoint's name; keeping its last addresses")
        }
        (Ok(_), true) => info!(name, "an endpoint's name resolves again"),
        _ => {}
    }
    found.is_err()
}

/// Returns the addresses of a name in a fixed order, since name servers rotate theirs.
async fn lookup(name: &str) -> io::Result<Vec<SocketAddr>> {
    let _permit = LOOKUPS.acquire().await;
    let found: BTreeSet<_> = lookup_host((name, 0)).await?.collect();
    Ok(found.into_iter().take(MAX_ADDRESSES).collect())
}
