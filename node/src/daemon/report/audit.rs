//! The protection of the fleet, for operators.

use tokio::sync::oneshot;
use weir_coord::{fleet::Fleet, zookeeper::Audit};
use weir_proto::admin::v1::AuditReply;

/// Audits the fleet in the background, and sends the reply; `None` on a host alone.
pub(in crate::daemon) fn audit(
    fleet: Option<&Fleet>,
    own_name: &str,
    reply_to: oneshot::Sender<Option<AuditReply>>,
) {
    let zookeeper = fleet.map(|fleet| fleet.zookeeper().clone());
    let own_name = own_name.to_owned();
    tokio::spawn(async move {
        let _ = reply_to.send(match zookeeper {
            Some(zookeeper) => Some(reply(zookeeper.audit().await, own_name)),
            None => None,
        });
    });
}

fn reply(Audit { own, findings }: Audit, own_name: String) -> AuditReply {
    let open_znodes = findings.as_ref().map(|found| found.open_znodes);
    let mut found = findings.unwrap_or_default();
    // This node may not be registered.
    if own.is_insecure && !found.insecure.contains(&own_name) {
        found.insecure.push(own_name);
    }
    AuditReply {
        secrets: own.secrets.len().try_into().unwrap_or(u32::MAX),
        insecure_members: found.insecure,
        differing_members: found.differing,
        open_znodes,
        open_example: found.open_example,
        admits_members: found.admits_members,
    }
}
