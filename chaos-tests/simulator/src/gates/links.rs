//! The links between gates. As with TCP, a cut delays messages and keeps their order, until an end gives up.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use weir_gate_core::{GateId, Message};

use super::state::{GateEvent, Link};
use crate::world::World;

/// The time without a message after which a gate closes a link.
const MAX_SILENCE: Duration = Duration::from_secs(2);

impl World {
    /// Returns true if the gates of one host reach those of another without delay.
    pub(super) fn gates_connect(&self, from: usize, to: usize) -> bool {
        let is_cut =
            |&(one, other, until): &(_, _, _)| (one, other) == (from, to) && self.now < until;
        from == to
            || (self.network.connects(from, to, self.now)
                && self.network.extra_delay(to, self.now).is_none()
                && !self.gates.cuts.iter().any(is_cut))
    }

    pub(super) fn peers_of(&self, gate: GateId) -> Vec<GateId> {
        self.gates.processes[&gate].links.keys().copied().collect()
    }

    fn latency(&mut self) -> Duration {
        let most_ms = if self.settings.faults { 8 } else { 1 };
        Duration::from_micros(100) + self.gates.rng.up_to_ms(most_ms)
    }

    /// Sends a message, or with `None` the end of the connection.
    pub(super) fn transmit(&mut self, from: GateId, to: GateId, message: Option<Message>) {
        let latency = self.latency();
        let number = self.gates.processes[&from]
            .links
            .get(&to)
            .map(|link| link.number);
        let end = self
            .gates
            .processes
            .get_mut(&to)
            .and_then(|peer| peer.links.get_mut(&from));
        if let Some(end) = end.filter(|end| Some(end.number) == number) {
            end.inbox.push_back((self.now + latency, message));
            self.schedule_gate(latency, to, GateEvent::Delivery(from));
        }
    }

    /// Passes the messages that have arrived on a link to the engine.
    pub(super) fn deliver(&mut self, from: GateId, to: GateId) {
        let (now, host) = (self.now, self.gates.processes[&to].host);
        let link = self.gates.processes[&to].links.get(&from);
        if link.is_none_or(|link| link.inbox.is_empty() || !self.gates_connect(link.host, host)) {
            return;
        }
        while let Some(link) = self.gates.process(to).links.get_mut(&from)
            && let Some((_, message)) = link.inbox.pop_front_if(|(at, _)| *at <= now)
        {
            link.received_at = now;
            let Some(message) = message else {
                return self.close_link(to, from);
            };
            if !matches!(message, Message::Status { .. }) {
                self.note(|| format!("{from:?} -> {to:?}: {message:?}"));
            }
            self.with_engine(to, |engine, now| engine.receive(from, message, now));
        }
    }

    /// Closes one end of a link. Its unread messages are lost.
    pub(super) fn close_link(&mut self, gate: GateId, peer: GateId) {
        self.note(|| format!("{gate:?} closes its link to {peer:?}"));
        self.gates
            .oracle
            .record_broken_link(self.gates.processes.contains_key(&peer));
        self.transmit(gate, peer, None);
        self.gates.process(gate).links.remove(&peer);
        self.with_engine(gate, |engine, now| engine.unlink(peer, now));
    }

    /// Delivers the messages that a cut has held back, and closes silent links.
    pub(super) fn keep_links(&mut self, gate: GateId) {
        for peer in self.peers_of(gate) {
            self.deliver(peer, gate);
            let link = self.gates.processes[&gate].links.get(&peer);
            if link.is_some_and(|link| self.now - link.received_at > MAX_SILENCE) {
                self.close_link(gate, peer);
            }
        }
    }

    /// Dials the host of each gate that the table names, unless there is a link to that gate.
    pub(super) fn dial_named(&mut self, gate: GateId) {
        let process = &self.gates.processes[&gate];
        let rows = process
            .engine
            .table()
            .into_iter()
            .flat_map(|table| &table.rows);
        let named = rows.flat_map(|(_, row)| row.gates());
        let missing =
            named.filter(|other| other.id != gate && !process.links.contains_key(&other.id));
        let hosts: BTreeSet<_> = missing
            .map(|other| self.index_of_node[&other.node])
            .collect();
        for host in hosts {
            let handshake = self.latency() * 3;
            self.schedule_gate(handshake, gate, GateEvent::Dial(host));
        }
    }

    /// Links a gate to one that accepts connections on a host.
    pub(super) fn connect(&mut self, gate: GateId, host: usize) {
        let (now, own) = (self.now, self.gates.processes[&gate].host);
        let accepting = self
            .gates
            .matching(|peer| peer.host == host && peer.is_serving() && peer.stopped_until <= now);
        let chosen = accepting.get(self.gates.rng.index(accepting.len()));
        let is_reached = self.gates_connect(own, host) && self.gates_connect(host, own);
        let Some(&peer) = chosen.filter(|&&peer| peer != gate && is_reached) else {
            return;
        };
        // The gate with the lower number keeps a link that it has, and the other one follows its choice.
        let (lower, higher) = (gate.min(peer), gate.max(peer));
        if self.gates.processes[&lower].links.contains_key(&higher) {
            return;
        }
        if self.gates.processes[&higher].links.contains_key(&lower) {
            self.close_link(higher, lower);
        }
        let number = self.gates.next_number();
        for (end, other, host) in [(gate, peer, host), (peer, gate, own)] {
            let link = Link {
                number,
                host,
                inbox: VecDeque::new(),
                received_at: now,
            };
            self.gates.process(end).links.insert(other, link);
        }
        self.with_engine(gate, |engine, now| engine.link(peer, now));
        self.with_engine(peer, |engine, now| engine.link(gate, now));
    }
}
