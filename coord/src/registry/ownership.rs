//! The ACLs of the directories that a node creates in a registry.

use std::path::Path;

use zookeeper_client::{Acl, AuthId, Client, Error, Permission};

use crate::zookeeper::{have_same_entries, login::DERIVED_USER};

/// Gives the credentials of the fleet's root to a directory and its parents, if a derived password has created them. They
/// would otherwise admit no host after a change of the secret.
pub(super) async fn follow_root(client: &Client, root: &str, directory: &str) -> Result<(), Error> {
    let readers = Acl::new(Permission::READ, AuthId::anyone());
    let (mut wanted, _) = client.get_acl(root).await?;
    if wanted.iter().any(|entry| entry.scheme() == "world") {
        return Ok(());
    }
    wanted.push(readers.clone());
    for path in Path::new(directory).ancestors().filter_map(Path::to_str) {
        let Ok((acl, stat)) = client.get_acl(path).await else {
            continue;
        };
        let is_own = acl.contains(&readers)
            && acl.iter().any(is_derived)
            && acl
                .iter()
                .all(|entry| is_derived(entry) || wanted.contains(entry));
        if is_own && !have_same_entries(&acl, &wanted) {
            client.set_acl(path, &wanted, Some(stat.aversion)).await?;
        }
    }
    Ok(())
}

fn is_derived(entry: &Acl) -> bool {
    let user = entry.id().split_once(':').map(|(user, _)| user);
    (entry.scheme(), user) == ("digest", Some(DERIVED_USER))
}
