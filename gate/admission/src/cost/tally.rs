//! The numbers of one response, and the amount of output that none of them covers.

use std::{collections::BTreeMap, mem::take};

use super::{
    paths::{Leaf, Node, NodeId, Role},
    scanner::Sink,
};

/// The bytes of text that an estimate takes for one token.
pub(super) const BYTES_PER_TOKEN: u64 = 4;

/// The output after the last number that covers output.
#[derive(Clone, Copy, Default)]
pub(super) struct Uncovered {
    pub(super) events: u64,
    pub(super) text_bytes: u64,
}

impl Uncovered {
    pub(super) fn tokens(self) -> u64 {
        self.events.max(self.text_bytes / BYTES_PER_TOKEN)
    }

    /// Returns true for at most one event without text, such as Anthropic's `message_stop`.
    pub(super) const fn is_only_closing(self) -> bool {
        self.events <= 1 && self.text_bytes == 0
    }
}

#[derive(Default)]
pub(super) struct Tally {
    /// The last number at each path of the tariff, with the position of its document.
    numbers: BTreeMap<NodeId, (f64, u64)>,
    ended_documents: u64,
    /// The position of the first document with more than zero.
    first_counted: Option<u64>,
    /// True if the present document has a number for its text, which may precede or follow it.
    is_covered: bool,
    /// The total of the present document, less its numbers for anything but output.
    output_in_total: f64,
    uncovered: Uncovered,
}

impl Tally {
    pub(super) fn at(&self, id: NodeId) -> Option<f64> {
        self.numbers.get(&id).map(|&(number, _)| number)
    }

    pub(super) const fn uncovered(&self) -> Uncovered {
        self.uncovered
    }

    /// Returns true if the first document with a count has not ended, so that it may have further ones.
    pub(super) fn is_in_first_count(&self) -> bool {
        self.first_counted == Some(self.ended_documents)
    }

    pub(super) const fn has_one_document(&self) -> bool {
        self.ended_documents == 1
    }

    const fn cover(&mut self) {
        self.uncovered.events = 0;
        self.is_covered = true;
    }
}

impl Sink for Tally {
    fn begin_event(&mut self) {
        self.uncovered.events += 1;
    }

    fn end_document(&mut self) {
        self.ended_documents += 1;
        if take(&mut self.output_in_total) > 0.0 {
            self.cover();
        }
        if take(&mut self.is_covered) {
            self.uncovered.text_bytes = 0;
        }
    }

    fn number(&mut self, id: NodeId, node: &Node, number: f64) {
        let (kept, document) = self.numbers.entry(id).or_default();
        let is_summed = node.is_repeated && *document == self.ended_documents;
        *kept = if is_summed { *kept + number } else { number };
        *document = self.ended_documents;
        // Some servers send zeros in each event until they have counted.
        if number == 0.0 {
            return;
        }
        self.first_counted.get_or_insert(self.ended_documents);
        match node.leaf {
            Some(Leaf::Number(Role::Total)) => self.output_in_total += number,
            Some(Leaf::Number(role)) if role.covers_output() => self.cover(),
            _ => self.output_in_total -= number,
        }
    }

    fn text(&mut self, _: u8) {
        self.uncovered.text_bytes += 1;
    }
}
