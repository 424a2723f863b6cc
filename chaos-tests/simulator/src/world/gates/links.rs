//! The links between gates. As with TCP, a cut delays messages and keeps their order, until an end gives up.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use weir_gate_core::{Engine, GateId, Message};

use super::state::{GateEvent, Link, Stage};
use crate::{network::Stream, world::World};

/// The time without a message after which a gate closes a link.
const MAX_SILENCE: Duration = Duration::from_secs(2);

impl World {
    /// Returns true if the gates of one host reach those of another without delay.
    pub(super) fn gates_connect(&self, from: usize, to: usize) -> bool {
        let is_cut =
            |&(one, other, until): &(_, _, _)| (one, other) == (from, to) && self.now < until;
        from == to || (self.hosts_connect(from, to) && !self.gates.cuts.iter().any(is_cut))
    }

    /// Returns true if the network carries messages from one host to another without delay.
    pub(super) fn hosts_connect(&self, from: usize, to: usize) -> bool {
        from == to
            || (self.network.connects(from, to, self.now)
                && self.network.extra_delay(to, self.now).is_none())
    }

    /// Returns true if a link carries messages now.
    fn carries(&self, from: usize, to: usize, is_tunnelled: bool) -> bool {
        let runs = |host: usize| self.hosts[host].daemon.is_some() && !self.is_paused(host);
        if is_tunnelled {
            self.hosts_connect(from, to) && runs(from) && runs(to)
        } else {
            self.gates_connect(from, to)
        }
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
        let mut latency = self.latency();
        if let Some(peer) = self.gates.processes.get(&to) {
            let stream = (Stream::OfGates, self.gates.processes[&from].host, peer.host);
            latency += self
                .network
                .retransmissions(stream, &mut self.sickness_rng, self.now);
        }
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
        if link.is_none_or(|link| {
            link.inbox.is_empty() || !self.carries(link.host, host, link.is_tunnelled)
        }) {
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
    pub fn close_link(&mut self, gate: GateId, peer: GateId) {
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

    /// Dials the host of each gate that the table names or that is unreached, unless it has a direct link.
    pub(super) fn dial_named(&mut self, gate: GateId) {
        let process = &self.gates.processes[&gate];
        let rows = process
            .engine
            .newest_table()
            .into_iter()
            .flat_map(|table| &table.rows);
        let named = rows.flat_map(|(_, row)| row.gates());
        let named = named.chain(process.engine.unreached(self.gate_time(process.host)));
        let lacks_link = |other| {
            process
                .links
                .get(&other)
                .is_none_or(|link| link.is_tunnelled)
        };
        let missing = named.filter(|other| other.id != gate && lacks_link(other.id));
        let hosts: BTreeSet<_> = missing
            .map(|other| self.index_of_node[&other.node])
            .collect();
        for host in hosts {
            let own = self.gates.processes[&gate].host;
            let is_lossy = [own, host]
                .iter()
                .any(|end| self.network.is_lossy(*end, self.now));
            // A handshake needs three packets to arrive.
            if is_lossy && !self.sickness_rng.one_in(8) {
                continue;
            }
            let handshake = self.latency() * 3;
            self.schedule_gate(handshake, gate, GateEvent::Dial(host));
        }
    }

    /// Links a gate to one that accepts connections on a host: directly, or else through their nodes.
    pub(super) fn connect(&mut self, gate: GateId, host: usize) {
        let (now, own) = (self.now, self.gates.processes[&gate].host);
        // A gate that is stopping accepts links, unless it has a successor.
        let has_successor =
            (self.gates.processes.values()).any(|one| one.host == host && one.is_serving());
        let accepting = self.gates.matching(|peer| {
            let accepts = peer.is_serving() || !(has_successor || peer.stage.0 == Stage::Starting);
            peer.host == host && accepts && peer.stopped_until <= now
        });
        let chosen = accepting.get(self.gates.rng.index(accepting.len()));
        let Some(&peer) = chosen.filter(|&&peer| peer != gate) else {
            return;
        };
        let works = |is_tunnelled| {
            self.carries(own, host, is_tunnelled) && self.carries(host, own, is_tunnelled)
        };
        let is_tunnelled = !works(false);
        let process = &self.gates.processes[&gate];
        let needs_tunnel = !process.links.contains_key(&peer)
            && (process.engine.unreached(self.gate_time(own))).any(|one| one.id == peer);
        if is_tunnelled && !(needs_tunnel && works(true)) {
            return;
        }
        // The gate with the lower number keeps a link that it has, and the other one follows its choice. Only a
        // direct link replaces a tunnel.
        let (lower, higher) = (gate.min(peer), gate.max(peer));
        let kept = self.gates.processes[&lower].links.get(&higher);
        if kept.is_some_and(|old| is_tunnelled || !old.is_tunnelled) {
            return;
        }
        for (end, other) in [(higher, lower), (lower, higher)] {
            if self.gates.processes[&end].links.contains_key(&other) {
                self.close_link(end, other);
            }
        }
        let number = self.gates.next_number();
        for (end, other, host) in [(gate, peer, host), (peer, gate, own)] {
            let link = Link {
                number,
                host,
                is_tunnelled,
                inbox: VecDeque::new(),
                received_at: now,
            };
            self.gates.process(end).links.insert(other, link);
        }
        let link = if is_tunnelled {
            Engine::link_by_tunnel
        } else {
            Engine::link
        };
        self.with_engine(gate, |engine, now| link(engine, peer, now));
        self.with_engine(peer, |engine, now| link(engine, gate, now));
    }
}
