//! Rate limit for the messages of one node. Excess messages stay unread, so that only the sender's
//! own stream backs up.

use std::time::{Duration, Instant};

use weir_model::message::FromNode;

/// Sustained messages a second. The shortest tick is 10 ms and sends one report and at most a dozen
/// answers.
const MESSAGES_PER_SECOND: f64 = 2_000.0;
/// Burst of messages. After an outage a node sends several at once, a promise among them.
const MESSAGE_BURST: f64 = 1_000.0;
/// Number of rows that cost as much as one message.
const ROWS_PER_MESSAGE: usize = 256;

/// A token bucket of messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct MessageLimiter {
    left: f64,
    at: Instant,
}

impl MessageLimiter {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            left: MESSAGE_BURST,
            at: now,
        }
    }

    /// Returns the pause after this message until the next one may be read.
    pub(super) fn until_next(&mut self, message: &FromNode, now: Instant) -> Duration {
        let elapsed = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = now;
        self.left = (self.left + elapsed * MESSAGES_PER_SECOND).min(MESSAGE_BURST) - cost(message);
        Duration::from_secs_f64((-self.left).max(0.0) / MESSAGES_PER_SECOND)
    }
}

fn cost(message: &FromNode) -> f64 {
    let rows = match message {
        FromNode::Report(report) => report.limits.len() + report.heavy.len(),
        // Rows of the envelope, which a leader requests once when it takes over.
        FromNode::Promise(promise) => {
            let nodes = promise.register.iter().flat_map(|register| &register.nodes);
            nodes.map(|node| node.limits.len()).sum::<usize>() / ROWS_PER_MESSAGE
        }
        FromNode::Ack(_) | FromNode::Refuse(_) => 0,
    };
    1.0 + (rows / ROWS_PER_MESSAGE) as f64
}

#[cfg(test)]
mod tests {
    use weir_model::{
        LimitId, NodeId, PolicyVersion, Term,
        message::{LimitReport, ProposalId, Refuse, Report, Timestamp},
    };

    use super::*;

    fn report(rows: u64) -> FromNode {
        let row = |limit| LimitReport {
            limit: LimitId(limit),
            ..LimitReport::default()
        };
        FromNode::Report(Report {
            node: NodeId::from_u128(1),
            timestamp: Timestamp::default(),
            promised: Term(1),
            seen: ProposalId::default(),
            policy: PolicyVersion(1),
            prepared: PolicyVersion(1),
            heavy: Vec::new(),
            lists: Vec::new(),
            has_open_interface: false,
            abstains: false,
            is_stopping: false,
            period: None,
            limits: (0..rows).map(row).collect(),
            gates: Default::default(),
            health: Default::default(),
        })
    }

    fn refuse() -> FromNode {
        FromNode::Refuse(Refuse {
            node: NodeId::from_u128(1),
            promised: Term(1),
            leader: None,
            policy: PolicyVersion(1),
        })
    }

    /// Returns the number of messages that are read within `span` under maximum load.
    fn read_within(message: &FromNode, span: Duration) -> u32 {
        let begin = Instant::now();
        let mut limiter = MessageLimiter::new(begin);
        let (mut now, mut count) = (begin, 0);
        while now - begin <= span {
            now += limiter.until_next(message, now);
            count += 1;
        }
        count
    }

    #[test]
    fn a_node_that_sends_once_a_tick_never_waits() {
        let begin = Instant::now();
        let mut limiter = MessageLimiter::new(begin);
        for tick in 0..10_000 {
            let now = begin + Duration::from_millis(10) * tick;
            assert!(limiter.until_next(&report(1_000), now).is_zero());
            for _ in 0..10 {
                assert!(limiter.until_next(&refuse(), now).is_zero());
            }
        }
    }

    #[test]
    fn a_flood_is_read_at_a_bounded_rate() {
        let of_messages = read_within(&refuse(), Duration::from_secs(10));
        assert!((20_000..21_100).contains(&of_messages), "{of_messages}");
        // The maximum number of rows in a report: a dozen reports in a tick of 100 ms.
        let of_rows = read_within(&report(4_096), Duration::from_secs(10));
        assert!((1_170..1_300).contains(&of_rows), "{of_rows}");
    }
}
