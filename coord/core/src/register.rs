//! A voter's copy of the register.
//!
//! It is kept in memory only. All of its content is leases, and floors that ZooKeeper stores too,
//! so it has to survive for one lease only. A voter that lost it abstains for that time (rule 7,
//! *restart*).

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{
    Amount, NodeId, PolicyVersion,
    message::{ProposalId, Shared},
    partition::Table,
    register::{LimitEnvelope, NodeEnvelope, Register, RegisterUpdate},
};

/// A voter's copy of the register.
#[derive(Clone, Debug, Default, Hash)]
pub struct RegisterCopy {
    content: Option<Content>,
    /// An update without one leaves it in place.
    partitions: Option<Shared<Table>>,
}

#[derive(Clone, Debug, Hash)]
struct Content {
    position: ProposalId,
    lease: Duration,
    policy: PolicyVersion,
    /// The limits of each node, ordered by identity.
    nodes: BTreeMap<NodeId, Vec<LimitEnvelope>>,
}

impl RegisterCopy {
    /// Applies the update that came with the proposal at `position`. Returns false if the update is
    /// based on a generation that this copy has not reached. An update can be applied to its base
    /// and to every later generation of the same term, since it has the new values of all entries
    /// changed since the base.
    pub fn take(
        &mut self,
        position: ProposalId,
        policy: PolicyVersion,
        update: &RegisterUpdate,
    ) -> bool {
        self.take_partitions(update);
        let reaches = |content: &Content, base| {
            content.position.term == position.term && content.position.generation >= base
        };
        match update.base {
            Some(base)
                if !self
                    .content
                    .as_ref()
                    .is_some_and(|content| reaches(content, base)) =>
            {
                return false;
            }
            Some(_) => {}
            None => self.content = None,
        }
        let content = self.content.get_or_insert_with(|| Content {
            position,
            lease: update.lease,
            policy,
            nodes: BTreeMap::new(),
        });
        content.position = position;
        content.lease = update.lease;
        content.policy = policy;
        for node in &update.nodes {
            merge(content.nodes.entry(node.node).or_default(), &node.limits);
        }
        true
    }

    /// Stores the partition table of an update, if it has one.
    pub fn take_partitions(&mut self, update: &RegisterUpdate) {
        if update.partitions.is_some() {
            self.partitions.clone_from(&update.partitions);
        }
    }

    /// Returns the position of the latest update; `None` if the register is empty.
    #[must_use]
    pub fn position(&self) -> Option<ProposalId> {
        self.content.as_ref().map(|content| content.position)
    }

    /// Returns the latest partition table that came with an update.
    #[must_use]
    pub const fn partitions(&self) -> Option<&Shared<Table>> {
        self.partitions.as_ref()
    }

    /// Returns the whole register, for a promise.
    #[must_use]
    pub fn record(&self) -> Option<Register> {
        let content = self.content.as_ref()?;
        let nodes = content.nodes.iter().map(|(node, limits)| NodeEnvelope {
            node: *node,
            limits: limits.clone(),
        });
        Some(Register {
            term: content.position.term,
            generation: content.position.generation,
            lease: content.lease,
            policy: content.policy,
            nodes: nodes.collect::<Vec<_>>(),
        })
    }
}

/// Replaces the entries of the same limits by new ones. Both lists are ordered by limit, unless a
/// faulty sender is involved.
fn merge(known: &mut Vec<LimitEnvelope>, new: &[LimitEnvelope]) {
    /// The number of entries after the previous one that are searched first.
    const NEARBY: usize = 16;
    known.reserve(if known.is_empty() { new.len() } else { 0 });
    let mut next = 0;
    for entry in new {
        let end = known.len().min(next + NEARBY);
        let nearby = known[next..end].partition_point(|other| other.limit < entry.limit);
        let is_here = nearby < end - next || end == known.len();
        let is_after = next == 0 || known[next - 1].limit < entry.limit;
        let found = if is_here && is_after {
            match known.get(next + nearby) {
                Some(other) if other.limit == entry.limit => Ok(next + nearby),
                _ => Err(next + nearby),
            }
        } else {
            known.binary_search_by_key(&entry.limit, |other| other.limit)
        };
        next = match found {
            Ok(at) if is_spent_key(entry) => {
                known.remove(at);
                at
            }
            Ok(at) => {
                known[at] = *entry;
                at + 1
            }
            Err(at) if is_spent_key(entry) => at,
            Err(at) => {
                known.insert(at, *entry);
                at + 1
            }
        };
    }
}

/// Returns true for a hot key without a grant. Such entries are removed, since hot keys change all
/// the time and the entries would accumulate.
fn is_spent_key(limit: &LimitEnvelope) -> bool {
    limit.limit.is_key() && limit.amount == Amount::ZERO && limit.floor == Amount::ZERO
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use proptest::prelude::*;
    use weir_model::{Generation, LimitId, Scale, Term, UnitsPerSecond};

    fn update(base: Option<u64>, rows: &[(u128, u64)]) -> RegisterUpdate {
        let nodes = rows.iter().map(|(node, rate)| NodeEnvelope {
            node: NodeId::from_u128(*node),
            limits: vec![LimitEnvelope {
                limit: LimitId(1),
                scale: Scale::default(),
                amount: Amount {
                    rate: UnitsPerSecond(*rate),
                    ..Amount::ZERO
                },
                floor: Amount::ZERO,
            }],
        });
        RegisterUpdate {
            base: base.map(Generation),
            lease: Duration::from_secs(2),
            nodes: nodes.collect(),
            partitions: None,
        }
    }

    const fn at(term: u64, generation: u64) -> ProposalId {
        ProposalId {
            term: Term(term),
            generation: Generation(generation),
        }
    }

    const POLICY: PolicyVersion = PolicyVersion(1);

    #[test]
    fn a_partial_update_needs_its_base() {
        let mut register = RegisterCopy::default();
        assert!(!register.take(at(1, 2), POLICY, &update(Some(1), &[(1, 5)])));
        assert!(register.take(at(1, 3), POLICY, &update(None, &[(1, 5), (2, 7)])));
        assert!(!register.take(at(1, 5), POLICY, &update(Some(4), &[(1, 6)])));
        assert!(register.take(at(1, 5), POLICY, &update(Some(2), &[(1, 6)])));
        assert!(
            !register.take(at(2, 6), POLICY, &update(Some(1), &[(1, 9)])),
            "of another term"
        );
        let record = register.record().unwrap();
        assert_eq!((record.term, record.generation), (Term(1), Generation(5)));
        let rates: Vec<u64> = record
            .nodes
            .iter()
            .map(|node| node.limits[0].amount.rate.0)
            .collect();
        assert_eq!(rates, [6, 7]);
    }

    fn entry(limit: u64, rate: u64) -> LimitEnvelope {
        LimitEnvelope {
            limit: LimitId(limit),
            scale: Scale::default(),
            amount: Amount {
                rate: UnitsPerSecond(rate),
                ..Amount::ZERO
            },
            floor: Amount::ZERO,
        }
    }

    proptest! {
        /// Applies entries in any order, near and far apart. The last entry of each limit stays,
        /// except for keys without a grant.
        #[test]
        fn the_last_entry_of_each_limit_stays(
            updates in prop::collection::vec(
                (prop::collection::vec((0_u64..100, any::<bool>(), 0_u64..3), 0..40), any::<bool>()),
                1..8,
            ),
        ) {
            let (mut known, mut expected) = (Vec::new(), BTreeMap::new());
            for (mut update, is_in_order) in updates {
                if is_in_order {
                    update.sort_unstable();
                }
                let key = |number: u64| LimitId(0xffff << 48 | number);
                let id = |number, is_key: bool| if is_key { key(number) } else { LimitId(number) };
                let mut new: Vec<LimitEnvelope> = Vec::new();
                for (number, is_key, rate) in update {
                    let entry = LimitEnvelope { limit: id(number, is_key), ..entry(number, rate) };
                    if is_spent_key(&entry) {
                        expected.remove(&entry.limit);
                    } else {
                        expected.insert(entry.limit, entry);
                    }
                    new.push(entry);
                }
                merge(&mut known, &new);
                prop_assert!(known.iter().eq(expected.values()));
            }
        }
    }
}
