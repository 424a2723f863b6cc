//! Sends this host's counts to the leader.

use tonic::{Code, transport::Channel};
use tracing::debug;
use weir_coord::{grpc::Security, zookeeper::Store};
use weir_model::Term;
use weir_proto::tallies::v1::{TallyReport, tallies_client::TalliesClient};

use super::PendingTallies;
use crate::{rpc::permission::forwarded_request, serve::admin::channel_to};

/// The way to the leader.
pub(super) struct Sender {
    store: Store,
    security: Security,
    link: Option<(Term, TalliesClient<Channel>)>,
}

impl Sender {
    pub(super) const fn new(store: Store, security: Security) -> Self {
        Self {
            store,
            security,
            link: None,
        }
    }

    /// Sends all pending counts. Those that surely have not arrived stay pending.
    pub(super) async fn send(&mut self, pending: &PendingTallies) {
        let tallies = pending.take();
        if tallies.is_empty() {
            self.link = None;
            return;
        }
        self.connect().await;
        for (key, tally) in tallies {
            let Some((_, leader)) = &mut self.link else {
                pending.add(key, tally);
                continue;
            };
            let report = forwarded_request(TallyReport::new(key, &tally));
            if let Err(status) = leader.add(report).await {
                debug!(%status, "could not send the counts of an experiment");
                self.link = None;
                if status.code() == Code::FailedPrecondition {
                    pending.add(key, tally);
                }
            }
        }
    }

    /// Connects to the leader of a new term. Without ZooKeeper the last connection stays in use.
    async fn connect(&mut self) {
        let Ok(current) = self.store.term().await else {
            return;
        };
        self.link.take_if(|(term, _)| *term != current.term);
        if let (None, Some(leader)) = (&self.link, current.leader) {
            match channel_to(leader, &current.address, &self.security).await {
                Ok(channel) => self.link = Some((current.term, TalliesClient::new(channel))),
                Err(error) => {
                    debug!(%error, "cannot reach the leader with the counts of experiments")
                }
            }
        }
    }
}
