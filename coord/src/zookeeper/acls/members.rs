//! The credentials of the live members, as the ACLs of their registrations show them.

use futures::future::try_join_all;
use zookeeper_client::{Acl, Client, Error};

use super::tree::{BATCH, is_for_strangers};
use crate::zookeeper::{
    link::{parse, read_all},
    path,
    safeguards::{Registered, Safeguards},
    store::if_present,
};

/// The live members, in the order of their identities.
#[derive(Debug)]
pub(super) struct Members(pub(super) Vec<Member>);

#[derive(Debug)]
pub(super) struct Member {
    pub(super) registered: Registered,
    /// The entries of its credentials. Empty if its registration is open.
    pub(super) entries: Vec<Acl>,
}

impl Members {
    /// Reads the registrations with these names.
    pub(super) async fn read(client: &Client, mut names: Vec<String>) -> Result<Self, Error> {
        names.sort();
        let paths = Vec::from_iter(names.iter().map(|name| format!("{}/{name}", path::LIVE)));
        let found = read_all(client, &paths).await?;
        let found: Vec<Registered> = Vec::from_iter(found.iter().flat_map(|(data, _)| parse(data)));
        let mut members = Vec::new();
        for batch in found.chunks(BATCH) {
            let read = batch.iter().map(|one| Member::read(client, one));
            members.extend(try_join_all(read).await?.into_iter().flatten());
        }
        Ok(Self(members))
    }

    /// Returns true if no znode may be open: every member has credentials, and none is insecure.
    pub(super) fn are_closed(&self) -> bool {
        self.0.iter().all(Member::is_closed)
    }

    /// Returns the entries that all members have. `None` while znodes have to stay as they are: a member is insecure,
    /// signs with another secret, or shares no credentials with the others.
    pub(super) fn common_entries(&self) -> Option<Vec<Acl>> {
        let mut signers = self
            .0
            .iter()
            .filter_map(|member| member.safeguards()?.secrets.first());
        let first = signers.next();
        if !self.are_closed() || signers.any(|signer| Some(signer) != first) {
            return None;
        }
        // A registration that somebody has opened shows nothing. Another daemon with the same secrets stands for it.
        let (opened, known): (Vec<_>, Vec<_>) =
            self.0.iter().partition(|one| one.entries.is_empty());
        let has_twin = |one: &&Member| {
            known
                .iter()
                .any(|other| other.safeguards() == one.safeguards())
        };
        let mut common = known.first()?.entries.clone();
        common.retain(|entry| known.iter().all(|member| member.entries.contains(entry)));
        (opened.iter().all(has_twin) && !common.is_empty()).then_some(common)
    }
}

impl Member {
    /// Returns `None` if the registration has ended.
    async fn read(client: &Client, registered: &Registered) -> Result<Option<Self>, Error> {
        let acl = if_present(client.get_acl(&path::live(registered.live.node)).await)?;
        Ok(acl.map(|(acl, _)| Self {
            registered: registered.clone(),
            entries: match acl.iter().any(is_for_strangers) {
                true => Vec::new(),
                false => acl,
            },
        }))
    }

    pub(super) fn safeguards(&self) -> Option<&Safeguards> {
        self.registered.safeguards.as_ref()
    }

    /// Returns true unless it is insecure. A daemon of release 0.8.0 is, unless it has a password.
    pub(super) fn is_closed(&self) -> bool {
        self.safeguards()
            .map_or(!self.entries.is_empty(), |stated| !stated.is_insecure)
    }
}
