//! The links to other servers, and the work for the code around the engine.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::partition::{GateId, Partition};

use crate::{
    calls::{Call, Caller, Reply},
    counter::Counter,
    key::Key,
    limit::Outcome,
    loan_role::{LoanRole, RegionId},
    message::{Backup, MAX_COUNTERS_PER_MESSAGE, Message, Record},
    owners::{Phase, Row},
    peer::{Peer, Pending},
    slots::Slot,
    table::Table,
    time::Time,
};

/// Maximum number of servers that send one message. After that it has no owner.
pub(crate) const MAX_HOPS: u8 = 3;
/// Maximum number of counters in the whole copies that begin in one tick, so that links stay free for requests.
pub(crate) const COPY_BUDGET: usize = 32_768;

/// The number of a charge that waits for its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(crate) u64);

/// Work for the code around the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message.
    Send(GateId, Message),
    /// Pass an outcome to the caller that waits for it.
    Decided(Ticket, Outcome),
    /// Append records to the file, with `Engine::table` if that has changed, and call `Engine::stored` once they are
    /// on the disk. A record replaces earlier ones of its key. No other write is requested before that.
    Store(Vec<Record>),
    /// Send the next report now.
    Report,
    /// Send a call to some gate of another region, if there is a link.
    Call(RegionId, Call),
    /// Send a reply on the stream of its call.
    Reply(Caller, Reply),
}

/// The servers with a link to this one. A link delivers messages in order, until it breaks.
#[derive(Debug)]
pub(crate) struct Links {
    pub(crate) me: GateId,
    pub(crate) peers: BTreeMap<GateId, Peer>,
    pub(crate) outputs: Vec<Output>,
}

impl Links {
    pub(crate) const fn new(me: GateId) -> Self {
        Self {
            me,
            peers: BTreeMap::new(),
            outputs: Vec::new(),
        }
    }

    pub(crate) fn has(&self, gate: GateId) -> bool {
        self.peers.contains_key(&gate)
    }

    /// Returns true for this server, and for one with a link.
    pub(crate) fn reaches(&self, gate: GateId) -> bool {
        gate == self.me || self.has(gate)
    }

    pub(crate) fn is_silent(&self, gate: GateId, now: Duration) -> bool {
        self.peers.get(&gate).is_none_or(|peer| peer.is_silent(now))
    }

    /// Returns the servers with a link.
    pub(crate) fn linked(&self) -> impl Iterator<Item = GateId> {
        self.peers.keys().copied()
    }

    /// Sends a message, if there is a link.
    pub(crate) fn send(&mut self, to: GateId, message: Message) {
        if self.has(to) {
            self.outputs.push(Output::Send(to, message));
        }
    }

    /// Sends this server's phase and some rows to all others. They close a link that stays silent.
    pub(crate) fn announce(&mut self, phase: Phase, has_lease: bool, rows: &[(Partition, Row)]) {
        for &to in self.peers.keys() {
            let rows = rows.to_vec();
            (self.outputs).push(Output::Send(
                to,
                Message::Status {
                    phase,
                    rows,
                    has_lease,
                },
            ));
        }
    }

    /// Sends a request towards the owner. Returns false if that server does not take it.
    pub(crate) fn ask(&mut self, to: GateId, id: u64, pending: Pending, now: Duration) -> bool {
        let peer = self.peers.get_mut(&to);
        let Some(peer) =
            peer.filter(|peer| pending.ask.hops < MAX_HOPS && peer.accepts_requests(now))
        else {
            return false;
        };
        peer.insert(id, pending);
        let mut ask = pending.ask;
        ask.hops += 1;
        if let LoanRole::HasWaited(waited_ms) = &mut ask.loan_role {
            let waited = now.saturating_sub(pending.asked_at);
            *waited_ms = waited.as_millis().try_into().unwrap_or(u16::MAX);
        }
        self.outputs
            .push(Output::Send(to, Message::Ask { id, ask }));
        true
    }

    /// Returns an open request, with the server that has it.
    pub(crate) fn request(&mut self, id: u64) -> Option<(GateId, &mut Pending)> {
        let mut peers = self.peers.iter_mut();
        peers.find_map(|(&gate, peer)| Some((gate, peer.request(id)?)))
    }

    /// Removes an open request. Returns it with the server that has it.
    pub(crate) fn remove_request(&mut self, id: u64) -> Option<(GateId, Pending)> {
        let mut peers = self.peers.iter_mut();
        peers.find_map(|(&gate, peer)| Some((gate, peer.remove(id)?)))
    }

    /// Sends counters that this server has removed. The last message carries `hand_over`.
    pub(crate) fn send_counters(
        &mut self,
        to: GateId,
        mut counters: Vec<(Key, Counter)>,
        hand_over: Option<(Partition, Row)>,
    ) {
        while counters.len() > MAX_COUNTERS_PER_MESSAGE {
            let counters = counters.split_off(counters.len() - MAX_COUNTERS_PER_MESSAGE);
            let hand_over = None;
            self.send(
                to,
                Message::Counters {
                    counters,
                    hand_over,
                },
            );
        }
        self.send(
            to,
            Message::Counters {
                counters,
                hand_over,
            },
        );
    }

    /// Sends a copy of a partition's counters, and returns their number.
    pub(crate) fn send_copy(
        &mut self,
        to: GateId,
        message: fn(Vec<Record>) -> Backup,
        table: &Table,
        partition: Partition,
        now: Time,
    ) -> usize {
        let records: Vec<_> = (table.counters(partition))
            .map(|(key, counter)| Record::elastic(key, Some(counter), now))
            .collect();
        for records in records.chunks(MAX_COUNTERS_PER_MESSAGE) {
            self.send(to, Message::Backup(message(records.to_vec())));
        }
        records.len()
    }

    /// Sends slots that are in use. With `hops` at 0 the receiver stores them before it owns their partition.
    pub(crate) fn send_slots(&mut self, to: GateId, slots: &[Slot], hops: u8) {
        for slots in slots.chunks(MAX_COUNTERS_PER_MESSAGE) {
            let slots = slots.to_vec();
            self.send(to, Message::Slots { slots, hops });
        }
    }
}
