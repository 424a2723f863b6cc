//! The states of gates. An engine cannot be copied, so each state keeps the inputs that lead to it.

use std::{
    collections::HashMap,
    net::{Ipv4Addr, SocketAddr},
    rc::Rc,
    time::Duration,
};

use weir_gate_core::{Engine, GateId, Message, Mutation, Output, Partition, Phase, Time};
use weir_model::{
    NodeId,
    partition::{GateLease, GateReport, StoreId},
};

use crate::fingerprint::{ByFingerprint, Numbered, fingerprint};

/// An input of an engine. Leases and messages are given by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Input {
    Lease(usize),
    Receive(GateId, usize),
    Link(GateId),
    Unlink(GateId),
    Tick,
    Leave,
    Nothing,
}

/// The result of an input.
pub(super) struct Step {
    pub(super) state: usize,
    pub(super) sent: Vec<(GateId, usize)>,
    pub(super) is_owner: bool,
    pub(super) report: GateReport,
}

#[derive(Clone)]
struct History {
    host: usize,
    gate: GateId,
    inputs: Vec<(Duration, Input)>,
}

/// All states of gates so far, and the steps between them.
pub(super) struct Engines {
    broken: Option<Mutation>,
    states: Numbered<History>,
    steps: HashMap<(usize, Duration, Input), Rc<Step>, ByFingerprint>,
    pub(super) messages: Numbered<Message>,
    pub(super) leases: Numbered<GateLease>,
}

/// Returns the identity of a host.
pub(super) fn node(host: usize) -> NodeId {
    NodeId::from_u128(host as u128 + 1)
}

impl Engines {
    pub(super) fn new(broken: Option<Mutation>) -> Self {
        Self {
            broken,
            states: Numbered::new(),
            steps: HashMap::default(),
            messages: Numbered::new(),
            leases: Numbered::new(),
        }
    }

    /// Returns the state of a new gate, which has its host's file.
    pub(super) fn start(&mut self, host: usize, gate: GateId) -> usize {
        let inputs = Vec::new();
        self.states
            .number(fingerprint(&gate), History { host, gate, inputs })
    }

    pub(super) fn gate(&self, state: usize) -> GateId {
        self.states.values[state].gate
    }

    pub(super) fn step(&mut self, state: usize, now: Duration, input: Input) -> Rc<Step> {
        if let Some(step) = self.steps.get(&(state, now, input)) {
            return step.clone();
        }
        let mut history = self.states.values[state].clone();
        history.inputs.push((now, input));
        let mut engine = self.replay(&history);
        // A status only shows that a link works, and the lack of one is the harder case.
        let sent = engine.outputs().filter_map(|output| match output {
            Output::Send(to, message @ Message::Replication { .. }) => Some((
                to,
                self.messages
                    .number(fingerprint(&format!("{message:?}")), message),
            )),
            _ => None,
        });
        let sent = sent.collect();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let report = engine.report(node(history.host), address, time(now));
        let print = fingerprint(&format!("{:?}", engine.protocol_state()));
        let step = Rc::new(Step {
            state: self.states.number(print, history),
            sent,
            is_owner: engine.owns(Partition(0), time(now)),
            report: report.expect("the gate is in a fleet"),
        });
        self.steps.insert((state, now, input), step.clone());
        step
    }

    /// Returns the engine after its inputs, with the outputs of the last one.
    fn replay(&self, history: &History) -> Engine {
        let store = StoreId(history.host as u64);
        let mut engine = Engine::in_fleet(history.gate, 1, store, Vec::new(), time(Duration::ZERO));
        if let Some(mutation) = self.broken {
            engine.break_rule(mutation);
        }
        for &(at, input) in &history.inputs {
            engine.outputs().for_each(drop);
            let now = time(at);
            match input {
                Input::Lease(lease) => engine.accept_lease(&self.leases.values[lease], now),
                Input::Receive(from, message) => {
                    engine.receive(from, self.messages.values[message].clone(), now)
                }
                Input::Link(peer) => engine.link(peer, now),
                Input::Unlink(peer) => engine.unlink(peer, now),
                Input::Tick => engine.tick(now),
                Input::Leave => engine.enter(Phase::Leaving, now),
                Input::Nothing => {}
            }
        }
        engine
    }
}

const fn time(now: Duration) -> Time {
    Time {
        monotonic: now,
        unix: now,
    }
}
