//! The conditions on which a link of a fleet goes on, while the node and the partition table change.

use std::time::Duration;

use tokio::{sync::watch, time::sleep};
use weir_gate_core::GateId;
use weir_model::NodeId;

use super::named::Named;
use crate::protection::Protection;

/// The time for which a link from before the removal of a secret outlasts its gate's place in the table. A gate that
/// stops needs its links until it has drained.
const MAX_UNNAMED: Duration = Duration::from_secs(60);

/// The proof with which a link began.
#[derive(Clone)]
pub(super) struct Proof {
    /// This server's protection at the handshake.
    pub(super) protection: Protection,
    /// The host in the other gate's certificate; `None` in plain text, and outside a fleet.
    pub(super) host: Option<NodeId>,
}

/// The present protection, and the gates of the table.
#[derive(Clone)]
pub(crate) struct PeerAccess {
    pub(crate) protection: watch::Receiver<Protection>,
    pub(crate) named: watch::Receiver<Named>,
}

impl PeerAccess {
    /// Returns the reason why a link may not be used now.
    pub(super) fn objection(&self, member: GateId, proof: &Proof) -> Option<&'static str> {
        let Some(host) = proof.host else {
            let is_kept = (self.protection.borrow()).keeps_plain_text_of(&proof.protection);
            return (!is_kept).then_some("plain text is not allowed any more");
        };
        let is_foreign = (self.named.borrow().get(&member)).is_some_and(|gate| gate.node != host);
        is_foreign.then_some("its certificate names another host than the partition table does")
    }

    /// Returns when a link has to end, with the reason.
    ///
    /// Requests in flight fail with their link. So the removal of a secret spares the gates in the table, whose nodes
    /// have proved the new one.
    pub(super) async fn lapse(mut self, member: GateId, proof: Proof) -> &'static str {
        let mut doubt = None;
        loop {
            if let Some(reason) = self.objection(member, &proof) {
                return reason;
            }
            let is_doubtful = proof.host.is_some()
                && (self.protection.borrow()).has_dropped_secret_of(&proof.protection)
                && !self.named.borrow().contains_key(&member);
            doubt = is_doubtful.then(|| doubt.unwrap_or_else(|| Box::pin(sleep(MAX_UNNAMED))));
            tokio::select! {
                Ok(()) = self.protection.changed() => {}
                Ok(()) = self.named.changed() => {}
                Some(()) = futures::future::OptionFuture::from(doubt.as_mut()) => {
                    return "it began under a secret that was removed";
                }
                else => std::future::pending().await,
            }
        }
    }
}
