//! Follows the registries of a policy, and publishes the endpoints of its services.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tokio::{
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
};
use weir_model::{
    prefix::Prefix,
    requests::{Endpoint, Registry, Service, Source},
};

use super::{
    addresses::allowed,
    directory::{Directory, Listing},
    instance::Unused,
};
use crate::zookeeper::PlainSession;

/// The services whose registries were read at least once, by name.
pub type Discovered = BTreeMap<String, Arc<ServiceEndpoints>>;

/// The content of one service's registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceEndpoints {
    /// The usable endpoints. Their hosts are addresses.
    pub endpoints: BTreeSet<Endpoint>,
    /// The number of znodes without an endpoint for each reason, and the name of the first one.
    pub unused: BTreeMap<Unused, (usize, String)>,
}

impl ServiceEndpoints {
    fn of(listing: &Listing, within: &[Prefix]) -> Self {
        let mut found = Self::default();
        for (name, znode) in &listing.znodes {
            let checked = znode.as_ref().map_err(|reason| *reason);
            match checked.and_then(|(server, addresses)| Ok((server, allowed(addresses, within)?)))
            {
                Ok((server, addresses)) => {
                    found
                        .endpoints
                        .extend(addresses.iter().map(|address| Endpoint {
                            host: address.to_string(),
                            ..*server
                        }))
                }
                Err(reason) => {
                    found
                        .unused
                        .entry(reason)
                        .or_insert_with(|| (0, name.clone()))
                        .0 += 1
                }
            }
        }
        if listing.unread > 0 {
            found
                .unused
                .insert(Unused::TooMany, (listing.unread, String::new()));
        }
        found
    }

    /// Logs each reason when it begins to occur.
    fn log_new_reasons(&self, service: &str, before: Option<&Self>) {
        for (reason, (_, znode)) in &self.unused {
            if *reason != Unused::Disabled
                && !before.is_some_and(|before| before.unused.contains_key(reason))
            {
                tracing::warn!(
                    service,
                    znode,
                    reason = reason.name(),
                    "a registration is not used"
                );
            }
        }
    }
}

fn registries_of(services: &[Service]) -> BTreeMap<String, Registry> {
    let registry = |service: &Service| match &service.source {
        Source::Registry(registry) => Some((service.name.clone(), registry.clone())),
        Source::Endpoints(_) => None,
    };
    services.iter().filter_map(registry).collect()
}

/// Follows the registries of the services in the latest `policy`, until its sender is dropped.
pub async fn follow_registries<P>(
    session: PlainSession,
    mut policy: watch::Receiver<P>,
    services_of: fn(&P) -> &[Service],
    discovered: watch::Sender<Discovered>,
) {
    policy.mark_changed();
    let (sender, mut listings) = mpsc::channel(1);
    let mut registries = BTreeMap::new();
    let mut followed: BTreeMap<Directory, (AbortHandle, Option<Listing>)> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    loop {
        let only = tokio::select! {
            changed = policy.changed() => {
                let Ok(()) = changed else { return };
                registries = registries_of(services_of(&policy.borrow_and_update()));
                None
            }
            Some((directory, listing)) = listings.recv() => {
                if let Some((_, latest)) = followed.get_mut(&directory) {
                    *latest = Some(listing);
                }
                Some(directory)
            }
            Some(_) = tasks.join_next() => continue,
        };
        if only.is_none() {
            let mut former = std::mem::take(&mut followed);
            for directory in registries.values().map(Directory::of) {
                followed.entry(directory).or_insert_with_key(|directory| {
                    let follow = directory.clone().follow(session.clone(), sender.clone());
                    former
                        .remove(directory)
                        .unwrap_or_else(|| (tasks.spawn(follow), None))
                });
            }
            former.values().for_each(|(task, _)| task.abort());
        }
        discovered.send_modify(|discovered| {
            discovered.retain(|service, _| registries.contains_key(service));
            for (service, registry) in &registries {
                let directory = Directory::of(registry);
                let is_affected = only.as_ref().is_none_or(|only| *only == directory);
                if is_affected && let Some((_, Some(listing))) = followed.get(&directory) {
                    let found = ServiceEndpoints::of(listing, &registry.within);
                    found.log_new_reasons(service, discovered.get(service).map(Arc::as_ref));
                    discovered.insert(service.clone(), Arc::new(found));
                }
            }
        });
    }
}
