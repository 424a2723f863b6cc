//! Claims of newer terms in messages of nodes.
//!
//! A leader that accepts such a claim steps down, and a host that knows of a term above the one in
//! ZooKeeper refuses to lead. So a single node is not enough: otherwise one faulty node could end
//! every term, and by claiming a term that cannot exist it would keep all hosts from leading for
//! good.
//!
//! A real leader of a newer term has written it to ZooKeeper and holds promises of a majority of
//! voters. So a claim is accepted if ZooKeeper has such a term or if a majority of voters makes the
//! claim. The wait is safe: a leader that was replaced cannot commit, and therefore steps down
//! after half a lease.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use weir_model::{NodeId, Term, message::FromNode};

use super::interface::Event;
use crate::record::TermRecord;

/// The newest terms that voters claim to have promised during this node's current term.
#[derive(Debug, Default)]
pub(super) struct TermClaims {
    /// Contains voters only, which bounds its size.
    claims: BTreeMap<NodeId, Term>,
    /// Members whose claim was rejected with a warning. At most [`MAX_WARNED_ABOUT`].
    warned_about: BTreeSet<NodeId>,
}

/// Maximum number of nodes to warn about.
const MAX_WARNED_ABOUT: usize = 64;

impl TermClaims {
    /// Forgets all claims, because a new term begins.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Filters a message for `leader`, which leads the term `own`. Returns the message unchanged if
    /// it claims no newer term, and otherwise with the newest term that is confirmed.
    ///
    /// # Errors
    ///
    /// If the claim is rejected. The event is for the log, once for each node.
    pub(super) fn filter(
        &mut self,
        message: FromNode,
        (own, leader): (Term, NodeId),
        stored: &TermRecord,
    ) -> Result<FromNode, Option<Event>> {
        let Some((node, claimed)) = claim(&message, own, leader) else {
            return Ok(message);
        };
        if claimed <= stored.term && stored.term > own {
            return Ok(message);
        }
        // ZooKeeper has lost this term once, after this very host had promised it to another leader.
        if node == leader && claimed == own {
            return Ok(message);
        }
        if stored.voters.contains(&node) {
            self.claims.insert(node, claimed);
        }
        let mut claims: Vec<Term> = self.claims.values().copied().collect();
        claims.sort_unstable_by(|one, other| other.cmp(one));
        // At least a majority of voters has promised this term or a newer one.
        let majority = stored.voters.len() / 2 + 1;
        if let Some(believed) = claims.get(majority - 1) {
            return Ok(with_claim(message, claimed.min(*believed)));
        }
        let is_news = self.warned_about.len() < MAX_WARNED_ABOUT && self.warned_about.insert(node);
        Err(is_news.then_some(Event::ClaimIgnored {
            node,
            claimed,
            stored: stored.term,
        }))
    }
}

/// Returns the sender and its term if the message says that `leader`, of term `own`, was
/// superseded.
fn claim(message: &FromNode, own: Term, leader: NodeId) -> Option<(NodeId, Term)> {
    match message {
        FromNode::Report(report) if report.promised > own => Some((report.node, report.promised)),
        // ZooKeeper assigns each term once, so an equal term with another leader is a newer claim.
        // With the same leader the node refuses because its policy differs.
        FromNode::Refuse(refuse)
            if refuse.promised > own
                || refuse.promised == own && refuse.leader.is_some_and(|other| other != leader) =>
        {
            Some((refuse.node, refuse.promised))
        }
        _ => None,
    }
}

fn with_claim(message: FromNode, term: Term) -> FromNode {
    match message {
        FromNode::Report(report) => FromNode::Report(weir_model::message::Report {
            promised: term,
            ..report
        }),
        FromNode::Refuse(refuse) => FromNode::Refuse(weir_model::message::Refuse {
            promised: term,
            ..refuse
        }),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use weir_model::{PolicyVersion, message::Refuse};

    use super::*;

    const OWN: Term = Term(7);
    const LEADER: NodeId = NodeId::from_u128(1);

    fn node(number: u128) -> NodeId {
        NodeId::from_u128(number)
    }

    fn refusal(by: u128, promised: u64) -> FromNode {
        FromNode::Refuse(Refuse {
            node: node(by),
            promised: Term(promised),
            leader: None,
            policy: PolicyVersion(1),
        })
    }

    fn stored(term: u64, voters: u128) -> TermRecord {
        TermRecord {
            term: Term(term),
            voters: (1..=voters).map(node).collect(),
            ..TermRecord::NO_LEADER
        }
    }

    #[test]
    fn a_refusal_because_of_the_policy_claims_no_newer_term() {
        let mut term_claims = TermClaims::default();
        let of_policy = FromNode::Refuse(Refuse {
            node: node(9),
            promised: OWN,
            leader: Some(LEADER),
            policy: PolicyVersion(1),
        });
        let accepted = term_claims.filter(of_policy.clone(), (OWN, LEADER), &stored(7, 3));
        assert_eq!(accepted, Ok(of_policy));
    }

    #[test]
    fn only_the_leaders_own_host_ends_a_term_that_it_has_promised_to_another() {
        let accepted = [LEADER, node(2)].map(|by| {
            let claim = FromNode::Refuse(Refuse {
                node: by,
                promised: OWN,
                leader: Some(node(3)),
                policy: PolicyVersion(1),
            });
            TermClaims::default()
                .filter(claim, (OWN, LEADER), &stored(7, 3))
                .is_ok()
        });
        assert_eq!(accepted, [true, false]);
    }

    #[test]
    fn a_single_node_cannot_end_a_term() {
        let mut term_claims = TermClaims::default();
        let record = stored(7, 3);
        for _ in 0..100 {
            for (liar, term) in [(3, u64::MAX), (3, 8), (9, u64::MAX), (10, 8)] {
                let claim = refusal(liar, term);
                assert!(term_claims.filter(claim, (OWN, LEADER), &record).is_err());
            }
        }
        let honest = refusal(1, 6);
        let accepted = term_claims.filter(honest.clone(), (OWN, LEADER), &record);
        assert_eq!(accepted, Ok(honest), "it claims no newer term");
    }

    #[test]
    fn a_majority_of_voters_confirms_a_term_and_one_false_claim_does_not_raise_it() {
        let mut term_claims = TermClaims::default();
        let record = stored(7, 3);
        assert!(
            term_claims
                .filter(refusal(1, 9), (OWN, LEADER), &record)
                .is_err()
        );
        // The highest term that at least one honest voter has promised.
        let accepted = term_claims.filter(refusal(3, u64::MAX), (OWN, LEADER), &record);
        assert_eq!(accepted, Ok(refusal(3, 9)));
        term_claims.clear();
        assert!(
            term_claims
                .filter(refusal(3, u64::MAX), (OWN, LEADER), &record)
                .is_err()
        );
    }

    #[test]
    fn a_term_that_zookeeper_has_is_accepted_at_once() {
        let mut term_claims = TermClaims::default();
        let record = stored(9, 3);
        let accepted = term_claims.filter(refusal(9, 9), (OWN, LEADER), &record);
        assert_eq!(accepted, Ok(refusal(9, 9)));
        assert!(
            term_claims
                .filter(refusal(9, 10), (OWN, LEADER), &record)
                .is_err()
        );
        // The only voter of a small fleet.
        let record = stored(7, 1);
        assert_eq!(
            term_claims.filter(refusal(1, 8), (OWN, LEADER), &record),
            Ok(refusal(1, 8))
        );
    }
}
