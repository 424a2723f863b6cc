//! Messages between two servers. A link delivers them in order, until it breaks.

use alloc::vec::Vec;

use crate::{Charge, Counter, Key, Outcome, Partition, Phase, Row};

/// Maximum number of counters in a message. A larger partition travels in several.
pub const MAX_COUNTERS_PER_MESSAGE: usize = 16_384;

/// A message to another server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The sender's phase, with each tick; all its rows on a new link; a row when it becomes the owner.
    Status {
        /// The sender's phase.
        phase: Phase,
        /// Owners of partitions.
        rows: Vec<(Partition, Row)>,
    },
    /// A charge for the owner. A server that is not the owner passes it on.
    Ask {
        /// The sender's number for it.
        id: u64,
        /// The request.
        ask: Ask,
    },
    /// The reply to [`Message::Ask`].
    Answer {
        /// The number of the request.
        id: u64,
        /// The owner's answer; `None` if no owner was found and nothing was counted.
        answer: Option<Answer>,
    },
    /// The unused part of a block.
    Refund {
        /// The key and its limit, with zero hits.
        charge: Charge,
        /// The unused tokens.
        block: Block,
        /// The number of servers that have sent this message.
        hops: u8,
    },
    /// Counters that the sender has removed. The receiver adds them to its own.
    Counters {
        /// The counters.
        counters: Vec<(Key, Counter)>,
        /// The partition that the receiver owns from now on, and its new row.
        hand_over: Option<(Partition, Row)>,
    },
}

/// A request to the owner of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The charge.
    pub charge: Charge,
    /// True if the request was admitted already, so that its hits count in any case.
    pub is_admitted: bool,
    /// The size of the block that the sender wants.
    pub wanted: u32,
    /// The number of servers that have sent this request.
    pub hops: u8,
}

/// The owner's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The outcome of the charge, without the block.
    pub outcome: Outcome,
    /// Tokens for later requests.
    pub block: Option<Block>,
}

/// Tokens that an owner lends to another server. The owner counts them as spent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    /// The number of tokens.
    pub tokens: u32,
    /// The partition's epoch. Tokens return to this epoch only.
    pub epoch: u64,
    /// The end of the window in seconds since the Unix epoch, or 0 for a bucket. Tokens return to
    /// this window only.
    pub window_end_s: u64,
}
