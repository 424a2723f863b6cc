//! Passes each request from gRPC and HTTP to the part of the daemon that replies.

use super::{Daemon, Mode, report};
use crate::rpc::{DaemonRequest, Leader, Reply};

impl Daemon {
    pub(super) fn handle_request(&mut self, request: DaemonRequest) {
        // The client may have gone away, so errors of `send` are ignored.
        match request {
            DaemonRequest::Apply(request, reply_to) => self.apply(request, reply_to),
            DaemonRequest::Confirm(request, reply_to) => self.confirm(request, reply_to),
            DaemonRequest::Rollback(request, reply_to) => self.rollback(request, reply_to),
            DaemonRequest::Drain(request, reply_to) => self.drain(request, reply_to),
            DaemonRequest::Remove(request, reply_to) => self.remove(request, reply_to),
            DaemonRequest::Drop(offenders) => {
                if let Some(dataplane) = self.enforcement.dataplane_mut() {
                    self.bans.add_offenders(offenders, dataplane);
                }
            }
            DaemonRequest::Release(prefixes, reply_to) => {
                let dataplane = self.enforcement.dataplane_mut();
                let released = dataplane.map(|maps| self.bans.release_offenders(&prefixes, maps));
                let _ = reply_to.send(released.unwrap_or_default());
            }
            DaemonRequest::LiftLimitBans(prefixes, reply_to) => {
                let _ = reply_to.send(self.bans.lift_limit_bans(&prefixes, &mut self.enforcement));
            }
            DaemonRequest::PacketStep(reply_to) => {
                let _ = reply_to.send(self.view().packet_step());
                self.traffic_history.begin_step();
            }

            // The other requests change nothing.
            DaemonRequest::History(reply_to) => self.history(reply_to),
            DaemonRequest::Document(version, reply_to) => self.document(version, reply_to),
            DaemonRequest::Metrics(reply_to) => self.send_metrics(reply_to),
            DaemonRequest::Audit(reply_to) => {
                report::audit(self.mode.fleet(), &self.node_info.name, reply_to);
            }
            DaemonRequest::Status(reply_to) => drop(reply_to.send(self.with_leader(self.status()))),
            DaemonRequest::Limits { top, reply_to } => {
                let _ = reply_to.send(self.with_leader(self.view().limits(top)));
            }
            DaemonRequest::Overview(request, reply_to) => {
                let overview = self.view().overview(&request, self.trial());
                let _ = reply_to.send(self.with_leader(overview));
            }
            DaemonRequest::Nodes(reply_to) => {
                let _ = reply_to.send(self.with_leader(self.view().nodes()));
            }
            DaemonRequest::Explain {
                source,
                shows_arms,
                reply_to,
            } => drop(reply_to.send(self.explain(source, shows_arms))),
            DaemonRequest::LastSecond(reply_to) => drop(reply_to.send(self.view().last_second())),
            DaemonRequest::Demand(reply_to) => drop(reply_to.send(self.view().demand())),
            DaemonRequest::TimeLine(limit, reply_to) => {
                let _ = reply_to.send(self.view().time_line(&limit));
            }
            DaemonRequest::LimitBans(reply_to) => drop(reply_to.send(self.bans.limit_bans())),
            DaemonRequest::Alive(reply_to) => {
                let _ = reply_to.send(());
            }
            DaemonRequest::Ready(reply_to) => {
                let _ = reply_to.send(self.readiness());
            }
            DaemonRequest::Experiments(reply_to) => {
                let Mode::Fleet(mode) = &self.mode else {
                    let reason = "Experiments need a fleet with ZooKeeper.";
                    return drop(reply_to.send(Err(reason.to_owned())));
                };
                let judging = mode.services.judging.clone();
                tokio::spawn(async move {
                    let latest = judging.latest().await;
                    let _ = reply_to.send(latest.map_err(|status| status.message().to_owned()));
                });
            }
        }
    }

    /// Returns a complete reply if this node leads, otherwise its own part and the leader's address.
    fn with_leader<T>(&self, own: T) -> Reply<T> {
        match self.remote_leader() {
            Some(leader) => Reply::LocalOnly(own, leader),
            None => Reply::Complete(own),
        }
    }

    /// Returns the leader if it is another node.
    pub(super) fn remote_leader(&self) -> Option<Leader> {
        self.mode.in_fleet()?.remote_leader()
    }
}
