//! The audit of a fleet's protection, on request.

use std::{future::ready, sync::Arc, time::Duration};

use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};
use zookeeper_client::{Client, Error};

use super::{members::Members, tree::walk};
use crate::zookeeper::{link::SharedSession, path, safeguards::Safeguards};

/// Maximum time that a request waits for a new audit, which then goes on for a later request.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The pause after an audit for each znode that it has read, which bounds the load that requests put on ZooKeeper.
const PAUSE_PER_ZNODE: Duration = Duration::from_micros(200);

/// The protection of a fleet.
#[derive(Clone, Debug)]
pub struct Audit {
    /// The protection of this daemon.
    pub own: Safeguards,
    /// The state in ZooKeeper; `None` if that could not be read.
    pub findings: Option<Findings>,
}

/// The live members and the znodes of a fleet. Members are listed by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The members for which znodes stay open.
    pub insecure: Vec<String>,
    /// The members whose secret file differs from this daemon's, if only in the order of its lines, or that have none.
    pub differing: Vec<String>,
    /// The number of open znodes.
    pub open_znodes: u32,
    /// The full path of one of them.
    pub open_example: String,
    /// True if every znode admits all credentials that the members have in common, and none that no member has.
    pub admits_members: bool,
    /// The transaction of the last change of the registrations.
    members_at: i64,
}

/// Requests audits. All clones share one task, which ends with the shell.
#[derive(Clone, Debug)]
pub(in crate::zookeeper) struct Auditor {
    own: Safeguards,
    requested: Arc<Notify>,
    latest: watch::Receiver<Latest>,
}

#[derive(Debug, Default)]
struct Latest {
    begun: u64,
    ended: u64,
    findings: Option<Findings>,
}

impl Auditor {
    pub(in crate::zookeeper) fn start(own: Safeguards, session: SharedSession) -> Self {
        let (results, latest) = watch::channel(Latest::default());
        let requested = Arc::new(Notify::new());
        tokio::spawn(serve(own.clone(), session, requested.clone(), results));
        Self {
            own,
            requested,
            latest,
        }
    }

    /// Returns an audit that has begun after this call. If that takes longer than [`MAX_WAIT`], it returns the previous
    /// one, unless a daemon has registered or stopped since. `client` is `None` without a connection.
    pub(in crate::zookeeper) async fn audit(&self, client: Option<Client>) -> Audit {
        Audit {
            own: self.own.clone(),
            findings: match client {
                Some(client) => self.findings(&client).await,
                None => None,
            },
        }
    }

    async fn findings(&self, client: &Client) -> Option<Findings> {
        let mut latest = self.latest.clone();
        let begun = latest.borrow().begun;
        self.requested.notify_one();
        let ended = async { latest.wait_for(|latest| latest.ended > begun).await.is_ok() };
        let (_, live) = tokio::join!(
            timeout(MAX_WAIT, ended),
            timeout(MAX_WAIT, client.check_stat(path::LIVE))
        );
        let live = live.ok()?.ok()??;
        let findings = latest.borrow().findings.clone();
        findings.filter(|found| found.members_at >= live.pzxid)
    }
}

async fn serve(
    own: Safeguards,
    mut session: SharedSession,
    requested: Arc<Notify>,
    results: watch::Sender<Latest>,
) {
    loop {
        tokio::select! {
            () = requested.notified() => {}
            () = results.closed() => return,
        }
        let Some(client) = session.client().await else {
            return;
        };
        results.send_modify(|latest| latest.begun += 1);
        let found = tokio::select! {
            () = session.changed() => None,
            found = inspect(&client, &own) => found.ok(),
        };
        drop(client);
        let (findings, znodes) = found.unzip();
        results.send_modify(|latest| {
            latest.ended = latest.begun;
            latest.findings = findings;
        });
        let znodes = znodes.unwrap_or_default().try_into().unwrap_or(u32::MAX);
        sleep(PAUSE_PER_ZNODE.saturating_mul(znodes)).await;
    }
}

/// Returns the findings, and the number of znodes.
async fn inspect(client: &Client, own: &Safeguards) -> Result<(Findings, usize), Error> {
    let (names, live) = client.get_children(path::LIVE).await?;
    let members = Members::read(client, names).await?;
    let common = members.common_entries();
    let mut findings = Findings {
        admits_members: common.is_some(),
        members_at: live.pzxid,
        ..Findings::default()
    };
    for member in &members.0 {
        let name = &member.registered.live.name;
        let secrets = member
            .safeguards()
            .map_or(&[][..], |stated| &stated.secrets);
        // Release 0.8.0 may have a password, and still serve its port in plain text.
        let lacks_secret = own.needs_secret && secrets.is_empty();
        findings
            .insecure
            .extend((lacks_secret || !member.is_closed()).then(|| name.clone()));
        findings
            .differing
            .extend((secrets != own.secrets).then(|| name.clone()));
    }
    findings.insecure.sort();
    findings.differing.sort();
    let common = common.unwrap_or_default();
    let mut known = Vec::from_iter(members.0.iter().flat_map(|member| &member.entries));
    known.sort_by_key(|entry| entry.id());
    known.dedup();
    let count = walk(client, |znodes| {
        for znode in znodes {
            let admitted = znode
                .credentials()
                .filter(|entry| common.contains(entry))
                .count();
            let has_only_members = znode.credentials().all(|entry| known.contains(&entry));
            findings.admits_members &= admitted == common.len() && has_only_members;
            // A stranger may have kept a lock for itself, which all can read.
            let is_foreign = admitted == 0 && !common.is_empty();
            if znode.is_open() || is_foreign {
                if findings.open_znodes == 0 {
                    findings.open_example =
                        format!("{}{}", client.path(), znode.path.trim_end_matches('/'));
                }
                findings.open_znodes += 1;
            }
        }
        ready(Ok(()))
    })
    .await?;
    Ok((findings, count))
}
