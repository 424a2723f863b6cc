//! The ACLs of the znodes that a node creates in a registry.

use std::path::Path;

use zookeeper_client::{Acl, Acls, AuthId, Client, Permission};

use crate::zookeeper::{Settings, login::DERIVED_USER};

/// The ACL of new registrations and of their directories.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ownership {
    pub(super) acls: Acls<'static>,
    is_derived: bool,
}

impl Ownership {
    pub(super) fn of(settings: &Settings) -> Self {
        Self {
            acls: settings.readable_acls(),
            is_derived: settings.closes_by_secret(),
        }
    }

    /// Gives the present passwords to a directory and its parents, if a derived password has created them. They would
    /// otherwise admit no host after a change of the secret. The write that follows reports any failure.
    pub(super) async fn renew(self, client: &Client, directory: &str) {
        let paths = Path::new(directory).ancestors().filter_map(Path::to_str);
        for path in paths.filter(|_| self.is_derived) {
            if let Ok((acl, stat)) = client.get_acl(path).await
                && acl.iter().all(is_of_node)
                && acl.contains(&readers())
            {
                let _ = client.set_acl(path, &self.acls, Some(stat.aversion)).await;
            }
        }
    }
}

fn is_of_node(entry: &Acl) -> bool {
    let user = entry.id().split_once(':').map(|(user, _)| user);
    (entry.scheme(), user) == ("digest", Some(DERIVED_USER)) || *entry == readers()
}

fn readers() -> Acl {
    Acl::new(Permission::READ, AuthId::anyone())
}
