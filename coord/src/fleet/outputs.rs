//! Performs the outputs of the core's member.

use tracing::{debug, error, info, warn};
use weir_coord_core::member::{Event, Output, Request, TakeOver};
use weir_model::{Nanos, message::ToNode};

use super::{Fleet, trace::TakeOverTrace};
use crate::zookeeper::Revisions as _;

impl Fleet {
    pub(super) fn perform_outputs(&mut self, now: Nanos) {
        while let Some(output) = self.member.poll_output() {
            match output {
                Output::Send { to, message } => {
                    if matches!(message, ToNode::Commit(_)) {
                        self.take_over_trace.take_if(TakeOverTrace::committed);
                    }
                    if to == self.node {
                        self.local_messages.push_back(message);
                    } else {
                        self.streams.send(to, message);
                    }
                }
                Output::Follow(leader) => self.link.follow(leader),
                Output::Ask {
                    voter,
                    address,
                    term,
                } => self.inquiry.ask(voter, address, term),
                Output::AcceptNodes(true) => self.streams.open(),
                Output::AcceptNodes(false) => self.streams.close(),
                Output::ZooKeeper(request) => self.request(request, now),
                Output::UpdateHost(update) => {
                    self.roster.send_replace(self.member.members().to_vec());
                    self.updates.push_back(update);
                }
                Output::Log(event) => self.log(event),
            }
        }
    }

    fn request(&mut self, request: Request, now: Nanos) {
        let zookeeper = &self.zookeeper;
        let sent = match &request {
            Request::TakeOver(how) => {
                let trace = TakeOverTrace::begin(self.node, reason(how));
                self.take_over_trace = Some(trace);
                zookeeper.take_over(TakeOver::clone(how))
            }
            Request::DropFormer(term) => zookeeper.drop_former(*term),
            Request::Admit(member) => {
                if self.members().iter().all(|known| known.node != member.node) {
                    info!(node = %member.node, name = member.name, "admitting a member");
                }
                zookeeper.admit(member.clone())
            }
            Request::Remove(node) => {
                info!(%node, "removing a member");
                zookeeper.remove(*node)
            }
            Request::StorePartitions(table) => {
                zookeeper.store_partitions(table.clone());
                Ok(())
            }
            Request::Resign => {
                zookeeper.resign();
                Ok(())
            }
            Request::Activate(..)
            | Request::RollBack(_)
            | Request::Confirm(_)
            | Request::NoteTrial(_) => {
                self.change_policy(request);
                return;
            }
        };
        if let Err(busy) = sent {
            if let Some(trace) = self
                .take_over_trace
                .take_if(|_| matches!(request, Request::TakeOver(_)))
            {
                trace.failed(&busy.to_string());
            }
            self.member.request_failed(request, now);
        }
    }

    /// Changes the active policy or its trial. The result shows in the znodes. If nothing changed, the member
    /// repeats the request.
    fn change_policy(&self, request: Request) {
        let zookeeper = self.zookeeper.clone();
        tokio::spawn(async move {
            let done = match request {
                Request::Activate(version, places) => zookeeper.activate(version, places).await,
                Request::RollBack(version) => zookeeper.expire(version).await,
                Request::Confirm(version) => zookeeper.confirm(Some(version), None).await,
                Request::NoteTrial(trial) => zookeeper.note(trial).await,
                _ => return,
            };
            match (done, &request) {
                (Ok(_), _) => {}
                (Err(error), Request::Activate(version, _)) => {
                    warn!(%version, %error, "could not record the active policy in ZooKeeper; will retry");
                }
                (Err(error), _) => {
                    debug!(%error, ?request, "could not update the trial of a policy; will retry");
                }
            }
        });
    }

    fn log(&mut self, event: Event) {
        match event {
            Event::LeaderLost(leader) => {
                info!(%leader, "a majority of voters lost contact with the leader");
            }
            Event::LeaderFound(found) => {
                let (term, leader) = (found.term, found.address);
                info!(%term, leader, "a majority of voters named the leader");
            }
            Event::RecordingLoans(length) => info!(
                ?length,
                "recording the length of loans between regions; starting a new term"
            ),
            Event::ChangingVoters(voters) => info!(?voters, "changing voters; starting a new term"),
            Event::Resigned { term, reason } => {
                warn!(%term, reason, "no longer leading");
                if let Some(trace) = self.take_over_trace.take_if(|trace| trace.leads_term()) {
                    trace.failed(reason);
                }
            }
            Event::TermIsStale { stored, promised } => error!(
                %stored,
                %promised,
                "refusing to lead: `term` in ZooKeeper is below the term that this host saved under an \
                 older release, without its voters. If no other host leads, write a term above the \
                 promised one with the fleet's voters. To start a new fleet instead, stop all of its \
                 daemons and empty their state directories"
            ),
            Event::Repairing => warn!(
                "ZooKeeper has lost data, as after a restore from an older copy; writing the term, the \
                 roster and the limits again"
            ),
            Event::MemoryDropped { stored, known } => warn!(
                %stored,
                %known,
                "this host remembers a term that its fleet does not know; joining the fleet anew"
            ),
            Event::ClaimIgnored {
                node,
                claimed,
                stored,
            } => warn!(
                %node,
                %claimed,
                %stored,
                "a node claims to have promised a term that is not in ZooKeeper; ignoring it. Was \
                 ZooKeeper restored from an old backup? If not, check that node"
            ),
            Event::FleetIsFull(member) => warn!(
                node = %member.node,
                name = member.name,
                "not admitted: the fleet has `max_members` members, counting every policy that a \
                 member may still enforce; raise `max_members`, or remove members that are gone with \
                 `weir remove --powered-off` or `forget_after`"
            ),
            Event::NoPlace { places, absent } => warn!(
                max_members = places,
                absent_members = absent,
                "this host cannot join, since the roster is full; remove members that are gone for good with \
                 `weir remove NODE --powered-off`, or raise `max_members`. `forget_after` removes them by itself"
            ),
            Event::Forgetting(node) => {
                warn!(%node, "a member has been silent for `forget_after`");
            }
            Event::Removed => {
                warn!("this node was removed from the fleet; restart the daemon to join again");
            }
        }
    }
}

/// Returns the reason of a take-over for its trace.
const fn reason(how: &TakeOver) -> &'static str {
    match (&how.instead_of, &how.voters) {
        _ if how.repair.is_some() => "ZooKeeper has lost data",
        (_, Some(_)) => "voters change",
        (Some(_), None) => "the leader is silent",
        (None, None) => "nobody leads",
    }
}
