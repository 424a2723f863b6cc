//! A leader behind the real gRPC service, on one thread as in a daemon.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result};
use tokio::{
    net::TcpListener,
    time::{Interval, MissedTickBehavior, interval, timeout},
};
use tonic::transport::Server;
use weir_coord::grpc::{self, AttachService, Inbound, Security, Streams};
use weir_coord_core::{
    leader::{Command, Input, Leader, StepDown, TermStart},
    timing::Timing,
};
use weir_model::{
    Generation,
    message::{FromNode, ToNode},
};

use super::{
    clock::Clock,
    payload::{Counted, Payload},
    reach::{Proposal, Tick},
};
use crate::processor::thread_time;

/// Keep-alive interval, as in a daemon.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// The gRPC service, with one address for each kind of node, so that their traffic is counted separately.
pub(super) struct Service<const KINDS: usize> {
    pub(super) addresses: [String; KINDS],
    pub(super) payloads: [Payload; KINDS],
    streams: Streams,
    inbound: Inbound,
}

impl<const KINDS: usize> Service<KINDS> {
    /// Starts the service on loopback.
    pub(super) async fn start(security: &Security) -> Result<Self> {
        let streams = Streams::default();
        let (service, inbound) = AttachService::new(streams.clone());
        let payloads: [Payload; KINDS] = std::array::from_fn(|_| Payload::default());
        let mut addresses = [const { String::new() }; KINDS];
        for (address, payload) in addresses.iter_mut().zip(&payloads) {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            *address = listener.local_addr()?.to_string();
            let router = Server::builder()
                .http2_keepalive_interval(Some(KEEP_ALIVE))
                .http2_keepalive_timeout(Some(KEEP_ALIVE))
                .add_service(Counted {
                    service: service.clone(),
                    payload: payload.clone(),
                });
            tokio::spawn(router.serve_with_incoming(grpc::incoming(listener, security.clone())));
        }
        streams.open();
        Ok(Self {
            addresses,
            payloads,
            streams,
            inbound,
        })
    }

    /// Waits until `nodes` nodes have reported. Returns false after the timeout.
    pub(super) async fn wait_for_nodes(&mut self, nodes: usize, patience: Duration) -> bool {
        let mut heard = BTreeSet::new();
        let all = async {
            while heard.len() < nodes {
                match self.inbound.recv().await {
                    Some(FromNode::Report(report)) => heard.insert(report.node),
                    _ => continue,
                };
            }
        };
        timeout(patience, all).await.is_ok()
    }
}

/// A leader with regular ticks.
pub(super) struct TickingLeader {
    leader: Leader,
    streams: Streams,
    inbound: Inbound,
    clock: Clock,
    ticks: Interval,
    proposed: Generation,
    /// Time between two proposals.
    pub(super) period: Duration,
    /// Proposals since the last call that took them.
    pub(super) proposals: Vec<Proposal>,
    spent: ThreadTime,
    /// CPU time of its thread at the end of the last tick.
    thread: Duration,
    pub(super) stepped_down: Option<StepDown>,
}

/// CPU time of the leader's thread from one tick to the next.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ThreadTime {
    /// Time for reports and the tick itself.
    pub(super) tick: Duration,
    /// Time for acknowledgements.
    pub(super) answers: Duration,
    /// Total time, including decoding, encoding and sending of all messages.
    pub(super) thread: Duration,
}

impl TickingLeader {
    pub(super) fn begin<const KINDS: usize>(
        service: Service<KINDS>,
        term_start: TermStart,
        clock: Clock,
    ) -> Result<Self> {
        let mut ticks = interval(Timing::DEFAULT.tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Ok(Self {
            leader: Leader::new(term_start, Timing::DEFAULT, clock.now()),
            streams: service.streams,
            inbound: service.inbound,
            clock,
            ticks,
            proposed: Generation(0),
            period: Timing::DEFAULT.tick,
            proposals: Vec::new(),
            spent: ThreadTime::default(),
            thread: thread_time()?,
            stepped_down: None,
        })
    }

    /// Receives messages until the next tick is due, then performs it.
    pub(super) async fn tick(&mut self) -> Result<(Tick, ThreadTime)> {
        let due = loop {
            tokio::select! {
                biased;
                due = self.ticks.tick() => break due,
                message = self.inbound.recv() => {
                    let message = message.context("the service has ended")?;
                    self.handle(Input::FromNode(message))?;
                }
            }
        };
        let thread = thread_time()?;
        self.handle(Input::Tick(thread - self.thread))?;
        let mut spent = std::mem::take(&mut self.spent);
        spent.thread = thread - std::mem::replace(&mut self.thread, thread);
        let tick = Tick {
            due: self.clock.at(due.into_std()),
            proposed: self.proposed,
            period: self.period,
        };
        Ok((tick, spent))
    }

    fn handle(&mut self, input: Input) -> Result<()> {
        let begun = thread_time()?;
        let is_answer = matches!(input, Input::FromNode(FromNode::Ack(_)));
        self.leader.handle(input, self.clock.now());
        while let Some(command) = self.leader.poll_command() {
            match command {
                Command::Send { to, message } => {
                    if let ToNode::Propose(propose) = &message {
                        self.period = propose.period.unwrap_or(Timing::DEFAULT.tick);
                        self.proposed(propose.position.generation);
                    }
                    self.streams.send(to, message);
                }
                Command::StepDown(why) => self.stepped_down = Some(why),
                // Membership does not change, and there is no ZooKeeper.
                _ => {}
            }
        }
        let spent = thread_time()? - begun;
        if is_answer {
            self.spent.answers += spent;
        } else {
            self.spent.tick += spent;
        }
        Ok(())
    }

    fn proposed(&mut self, generation: Generation) {
        if generation > self.proposed {
            self.proposed = generation;
            let at = self.clock.now();
            self.proposals.push(Proposal { generation, at });
        }
    }
}
