//! The walk over the ACLs of a fleet's znodes, and the ACL that each should have.

use futures::future::try_join_all;
use zookeeper_client::{Acl, AuthId, Client, Error, Permission};

use crate::zookeeper::{lock_znodes::READABLE_ZNODES, path, store::if_present};

/// Maximum number of requests under way at once. A server takes 1,000 from all its clients.
pub(super) const BATCH: usize = 128;
/// The fleet's root.
pub(super) const ROOT: &str = "/";

/// A znode with its ACL.
#[derive(Clone, Debug)]
pub(super) struct Znode {
    pub(super) path: String,
    /// `None` if it does not admit this host.
    acl: Option<Vec<Acl>>,
}

/// Returns true if an entry admits clients that have proved nothing.
pub(super) fn is_for_strangers(entry: &Acl) -> bool {
    matches!(entry.scheme(), "world" | "ip")
}

/// Returns true if two ACLs differ at most in their order.
pub(crate) fn have_same_entries(acl: &[Acl], other: &[Acl]) -> bool {
    acl.len() == other.len() && other.iter().all(|entry| acl.contains(entry))
}

impl Znode {
    /// Returns true if a stranger can change it, or can read more than a lock. One that does not admit this host belongs
    /// to a stranger.
    pub(super) fn is_open(&self) -> bool {
        let is_harmless = |entry: &Acl| self.is_of_lock() && entry.permission() == Permission::READ;
        self.acl.as_ref().is_none_or(|acl| {
            acl.iter()
                .any(|entry| is_for_strangers(entry) && !is_harmless(entry))
        })
    }

    /// Returns the ACL to give it among members with these credentials; `None` if its own is right.
    pub(super) fn correction(&self, common: &[Acl]) -> Option<Vec<Acl>> {
        // A registration shows all credentials of its daemon.
        if self.top() == &path::LIVE[1..] && self.path != path::LIVE && !self.is_open() {
            return None;
        }
        let readers = Acl::new(Permission::READ, AuthId::anyone());
        let mut wanted = common.to_vec();
        wanted.extend(self.is_of_lock().then_some(readers));
        let acl = self.acl.as_deref().unwrap_or_default();
        (!have_same_entries(acl, &wanted)).then_some(wanted)
    }

    /// Returns the entries of its ACL that need credentials.
    pub(super) fn credentials(&self) -> impl Iterator<Item = &Acl> {
        self.acl
            .iter()
            .flatten()
            .filter(|entry| !is_for_strangers(entry))
    }

    fn is_of_lock(&self) -> bool {
        READABLE_ZNODES.contains(&self.top())
    }

    fn top(&self) -> &str {
        self.path.split('/').nth(1).unwrap_or_default()
    }
}

/// Passes the root and all znodes below it to `visit` in batches, each parent before its children are listed. Returns their
/// number.
pub(super) async fn walk<F>(
    client: &Client,
    mut visit: impl FnMut(Vec<Znode>) -> F,
) -> Result<usize, Error>
where
    F: Future<Output = Result<(), Error>>,
{
    let mut waiting = vec![ROOT.to_owned()];
    let mut count = 0;
    while !waiting.is_empty() {
        let paths = waiting.split_off(waiting.len().saturating_sub(BATCH));
        let found = try_join_all(paths.into_iter().map(|path| read(client, path))).await?;
        let (znodes, have_children): (Vec<_>, Vec<_>) = found.into_iter().flatten().unzip();
        let parents = znodes.iter().zip(have_children).filter(|(_, has)| *has);
        let parents = Vec::from_iter(parents.map(|(znode, _)| znode.path.clone()));
        count += znodes.len();
        visit(znodes).await?;
        let listed = try_join_all(parents.iter().map(|parent| children(client, parent))).await?;
        waiting.extend(listed.into_iter().flatten());
    }
    Ok(count)
}

/// Returns a znode, and true if it has children; `None` if it was deleted meanwhile.
async fn read(client: &Client, path: String) -> Result<Option<(Znode, bool)>, Error> {
    let (acl, has_children) = match client.get_acl(&path).await {
        Ok((acl, stat)) => (Some(acl), stat.num_children > 0),
        Err(Error::NoAuth) => (None, false),
        Err(Error::NoNode) => return Ok(None),
        Err(error) => return Err(error),
    };
    Ok(Some((Znode { path, acl }, has_children)))
}

async fn children(client: &Client, parent: &str) -> Result<Vec<String>, Error> {
    let names = match client.list_children(parent).await {
        Err(Error::NoAuth) => None,
        listed => if_present(listed)?,
    };
    let parent = parent.trim_end_matches('/');
    let paths = names
        .into_iter()
        .flatten()
        .map(|name| format!("{parent}/{name}"));
    Ok(paths.collect())
}
