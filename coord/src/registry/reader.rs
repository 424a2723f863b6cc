//! Follows the registries of a policy, and publishes the endpoints of its services.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use tokio::{
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
};
use weir_model::requests::{Endpoint, Registry, RegistryFormat, Service, Source};

use super::{
    addresses::allowed,
    directory::{Directory, Listing},
    dubbo::Variant,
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
    /// The variants of the endpoints, as far as the registry does not select them.
    variants: BTreeSet<Variant>,
}

impl ServiceEndpoints {
    fn of(listing: &Listing, registry: &Registry) -> Self {
        let mut found = Self::default();
        for (name, znode) in &listing.znodes {
            let added = match znode {
                Ok((server, addresses)) => found.add(name, server, addresses, registry),
                Err(reason) => Err(*reason),
            };
            if let Err(reason) = added {
                let unused = found.unused.entry(reason);
                unused.or_insert_with(|| (0, name.clone())).0 += 1;
            }
        }
        if listing.unread > 0 {
            found
                .unused
                .insert(Unused::TooMany, (listing.unread, String::new()));
        }
        found
    }

    /// Adds the endpoints of one znode.
    fn add(
        &mut self,
        znode: &str,
        server: &Endpoint,
        addresses: &[IpAddr],
        registry: &Registry,
    ) -> Result<(), Unused> {
        let variant = match registry.format {
            RegistryFormat::Dubbo => Variant::select(znode, registry)?,
            RegistryFormat::Curator => Variant::default(),
        };
        for address in allowed(addresses, &registry.within)? {
            let host = address.to_string();
            self.endpoints.insert(Endpoint { host, ..*server });
        }
        self.variants.insert(variant);
        Ok(())
    }

    fn is_mixed(&self) -> bool {
        self.variants.len() > 1
    }

    /// Logs each problem when it begins to occur.
    fn log_new_problems(&self, service: &str, before: Option<&Self>) {
        if self.is_mixed() && !before.is_some_and(Self::is_mixed) {
            tracing::warn!(
                service,
                examples = ?Vec::from_iter(self.variants.iter().take(2)),
                "providers of several versions or groups get requests; select one with registry.version and registry.group"
            );
        }
        for (reason, (_, znode)) in &self.unused {
            if !reason.is_intended()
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
                    let found = ServiceEndpoints::of(listing, registry);
                    found.log_new_problems(service, discovered.get(service).map(Arc::as_ref));
                    discovered.insert(service.clone(), Arc::new(found));
                }
            }
        });
    }
}
