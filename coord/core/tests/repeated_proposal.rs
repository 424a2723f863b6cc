//! A test of rule 5, *anchor*: a repeated proposal renews nothing. By then there may be votes for
//! it, and the voters may have promised a new leader, which counts older leases only up to those
//! promises.

use crate::successive_leaders::{FIRST, NON_VOTER, SECOND, TIMING, World, the_limit};

#[test]
fn a_repeated_proposal_does_not_renew_leases_beyond_a_take_over() {
    let mut world = World::new();
    world.begin();
    // A proposal gets its votes, but the answer of a non-voter is lost.
    world.lost_answers_of = Some(NON_VOTER);
    let before = world.nodes[&3].seen();
    while world.nodes[&3].seen() == before {
        world.next_tick(FIRST);
    }
    // The voters promise a new leader, and return the register of that proposal.
    world.cut = vec![FIRST, NON_VOTER];
    world.take_over();
    world.tick(SECOND);
    assert!(!world.leaders[&SECOND].is_campaigning());
    // The first leader continues as long as it may, and receives the answer to a repeated proposal.
    for tick in 1..=30 {
        world.lost_answers_of = (tick < 3).then_some(NON_VOTER);
        world.now = world.now + TIMING.tick;
        if tick < 9 {
            world.tick(FIRST);
        }
        world.tick(SECOND);
        world.expect_no_more_than_the_budget();
    }
    let budget = the_limit().budget.rate.0;
    assert!(
        world.in_use() > budget / 100 * 70,
        "the budget is used again"
    );
}
