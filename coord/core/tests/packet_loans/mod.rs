//! One region's side of loans of packet limits, with a partner that sends whatever a test needs.

mod endings;

use std::{collections::BTreeMap, time::Duration};

use weir_coord_core::{
    leader::{Input, PortionDelay},
    record::Register,
    timing::lease_expiry_wait_for,
};
use weir_model::{
    Amount, FleetId, Generation, Limit, LimitId, Nanos, Policy, PolicyVersion, Term, Units,
    UnitsPerSecond,
    loans::{LeaderId, LentLimit, Loan, LoanNews, Offer, OfferId, RegionDemand, loan_length},
    message::{CampaignRequest, FromNode, ToNode},
    policy::{Cost, FleetSettings},
};

use crate::{
    fleet::{
        TIMING, id,
        world::{DISCONNECTED, FIRST, NEWCOMER, World},
    },
    limits::limit,
};

const LOAN: Duration = loan_length(TIMING.lease);
/// The policy with 20 % instead of 60 %.
const LOWERED: PolicyVersion = PolicyVersion(2);
/// The policy in which the limit is regional.
const REGIONAL: PolicyVersion = PolicyVersion(3);
/// The policy with room for a third member, and small floors.
const ROOMY: PolicyVersion = PolicyVersion(4);
/// The policy with floors of two fifths.
const LARGE_FLOORS: PolicyVersion = PolicyVersion(5);
/// The first policy again.
const RESTORED: PolicyVersion = PolicyVersion(6);
/// The policy with less rate than the large floors, and more burst.
const BURSTY: PolicyVersion = PolicyVersion(7);
/// From here on, policies alternate between small and large floors.
const FIRST_GENERATED: PolicyVersion = PolicyVersion(8);
const PARTNER_PERCENT: u32 = 30;

fn whole() -> Limit {
    limit("world", 1_000, 100, 10, false)
}

fn large_floors() -> Limit {
    limit("world", 1_000, 100, 400, false)
}

fn bursty() -> Limit {
    let mut limit = limit("world", 300, 1_000, 10, false);
    limit.floor.burst.0 *= 10;
    limit
}

fn policy(version: PolicyVersion) -> (PolicyVersion, Policy) {
    let policy = Policy {
        fleet: FleetSettings {
            max_members: if version == ROOMY { 3 } else { 2 },
            ..FleetSettings::default()
        },
        limits: vec![Limit {
            is_worldwide: version != REGIONAL,
            ..match version {
                ROOMY => limit("world", 1_000, 100, 1, false),
                LARGE_FLOORS => large_floors(),
                BURSTY => bursty(),
                _ if version >= FIRST_GENERATED && version.0 % 2 == 1 => large_floors(),
                _ => whole(),
            }
        }]
        .into(),
    };
    (
        version,
        policy.with_portion(if version == LOWERED { 20 } else { 60 }),
    )
}

fn partner() -> FleetId {
    FleetId(id(9).0)
}

fn introduce_partner(world: &mut World) {
    let regions = BTreeMap::from([(partner(), PARTNER_PERCENT)]);
    world.leader.set_regions(&regions, world.now);
}

/// Returns a rate in per cent of the worldwide one.
fn percent(amount: Amount) -> u64 {
    (amount.rate.0 * 100).div_ceil(whole().budget.rate.0)
}

/// Returns the amount that a host's kernel may spend.
fn held_by(world: &World, host: usize) -> Amount {
    let grants = world.nodes[&host].held();
    grants.map(|grant| grant.effective(world.now)).sum()
}

/// Returns the per cent that both hosts may spend.
fn held(world: &World) -> u64 {
    percent(held_by(world, FIRST).saturating_add(held_by(world, DISCONNECTED)))
}

/// A region of two idle hosts.
struct Region {
    world: World,
    /// Its latest message.
    news: LoanNews,
}

impl Region {
    fn new() -> Self {
        let mut world = World::with_loans(policy, LOAN);
        let news = Self::meet(&mut world);
        Self { world, news }
    }

    fn meet(world: &mut World) -> LoanNews {
        introduce_partner(world);
        world.ticks(1);
        world.leader.take_loan_news(world.now).remove(0).1
    }

    /// Returns the news of a partner that is idle and offers nothing.
    fn idle_news(&self) -> LoanNews {
        LoanNews {
            sender: LeaderId {
                term: Term(1),
                node: id(9),
                since: Nanos::ZERO,
            },
            timestamp: self.world.now,
            lease: TIMING.lease,
            demands: Vec::new(),
            offer: None,
            acknowledged: None,
        }
    }

    /// Returns the news of a partner that could use any amount.
    fn flooded_news(&self) -> LoanNews {
        let flooded = |own: &RegionDemand| RegionDemand {
            demand: UnitsPerSecond::MAX,
            ..*own
        };
        LoanNews {
            demands: self.news.demands.iter().map(flooded).collect(),
            ..self.idle_news()
        }
    }

    /// Passes news to the leader, and lets a tick pass.
    fn receive(&mut self, news: LoanNews) {
        self.world
            .leader
            .receive_loan_news(partner(), news, self.world.now);
        self.world.ticks(1);
        if let Some((_, news)) = self.world.leader.take_loan_news(self.world.now).pop() {
            self.news = news;
        }
    }

    /// Returns an offer of 10 %.
    fn offer(&self, generation: u64) -> Offer {
        let limit = LentLimit {
            id: whole().id,
            cost: Cost::Packets,
            scale: whole().scale,
        };
        let amount = Amount {
            rate: UnitsPerSecond(whole().budget.rate.0 / 10),
            burst: Units(0),
        };
        Offer {
            borrower: self.news.sender,
            generation: Generation(generation),
            anchor: self.news.timestamp,
            length: LOAN,
            loans: vec![Loan { limit, amount }],
        }
    }

    /// Receives an offer, and returns the borrowed per cent.
    fn borrow(&mut self, offer: Offer) -> u64 {
        self.receive(LoanNews {
            offer: Some(offer),
            ..self.idle_news()
        });
        percent(self.world.leader.borrowed(whole().id))
    }

    /// Borrows the whole portion of the partner.
    fn begin_loan(&mut self) {
        let mut offer = self.offer(1);
        offer.loans[0].amount.rate.0 *= 3;
        assert_eq!(self.borrow(offer), 30);
        assert_eq!(held(&self.world), 90);
    }

    fn end_loan(&mut self) {
        let offer = Offer {
            loans: Vec::new(),
            ..self.offer(2)
        };
        assert_eq!(self.borrow(offer), 0);
    }

    /// Creates a region whose loan has ended. The second host holds the portion, and misses all further messages. The
    /// first has shrunk to its floor, while ledger and register keep its 45 %.
    fn with_unconfirmed_return() -> Self {
        let mut region = Self::new();
        region.begin_loan();
        region.world.unconfirming.insert(FIRST);
        region.world.flooded = Some(DISCONNECTED);
        region.world.ticks(2);
        region.end_loan();
        assert!(held(&region.world) <= 60);
        region.world.deaf.insert(DISCONNECTED);
        region
    }

    /// Receives the demand of a flooded partner for some ticks, and returns the lent per cent.
    fn lend(&mut self) -> u64 {
        for _ in 0..3 {
            self.receive(self.flooded_news());
        }
        self.lent()
    }

    /// Returns the register that a new leader would adopt.
    fn register(&self) -> Register {
        let mut voter = self.world.nodes[&FIRST].clone();
        voter.handle(
            ToNode::CampaignRequest(CampaignRequest {
                term: Term(2),
                leader: id(FIRST),
            }),
            self.world.now,
        );
        let Some(weir_coord_core::follower::Command::Send(FromNode::Promise(promise))) =
            voter.poll_command()
        else {
            panic!("the voter makes no promise");
        };
        promise.register.unwrap()
    }

    fn lent(&self) -> u64 {
        percent(self.world.leader.lent(whole().id))
    }
}

/// The partner has recorded the length of loans first.
#[test]
fn an_offer_before_the_term_that_records_loans_is_not_used() {
    let mut world = World::with_loans(policy, Duration::ZERO);
    let news = Region::meet(&mut world);
    let mut region = Region { world, news };
    for generation in 1..=3 {
        assert_eq!(region.borrow(region.offer(generation)), 0);
        assert_eq!(region.news.acknowledged, None);
    }
    assert_eq!(
        region.world.leader.unrecorded_loan(region.world.now),
        Some(LOAN)
    );
}

#[test]
fn a_faulty_offer_is_ignored_or_cut() {
    let borrowed = |damage: fn(&mut Offer)| {
        let mut region = Region::new();
        let mut offer = region.offer(1);
        damage(&mut offer);
        region.borrow(offer)
    };
    assert_eq!(borrowed(|_| {}), 10);
    assert_eq!(
        borrowed(|offer| offer.loans[0].amount.rate = UnitsPerSecond::MAX),
        PARTNER_PERCENT.into()
    );
    assert_eq!(
        borrowed(|offer| offer.loans[0].limit.scale.fraction_bits += 1),
        5
    );
    assert_eq!(borrowed(|offer| offer.loans[0].limit.cost = Cost::Bits), 0);
    assert_eq!(borrowed(|offer| offer.loans[0].limit.id = LimitId(1)), 0);
    assert_eq!(borrowed(|offer| offer.borrower.term = Term(2)), 0);
    assert_eq!(borrowed(|offer| offer.anchor = Nanos::NEVER), 0);
    assert_eq!(borrowed(|offer| offer.length = TIMING.lease), 0);
}

#[test]
fn a_loan_stops_counting_a_lease_before_its_recorded_end() {
    let mut region = Region::new();
    assert_eq!(
        region.borrow(Offer {
            length: 10 * LOAN,
            ..region.offer(1)
        }),
        10
    );
    region
        .world
        .ticks(TIMING.ticks_in(LOAN - TIMING.lease) as usize);
    assert_eq!(region.world.leader.borrowed(whole().id), Amount::ZERO);
}

#[test]
fn a_late_offer_does_not_restore_a_returned_loan() {
    let mut region = Region::new();
    let late = region.offer(1);
    assert_eq!(region.borrow(late.clone()), 10);
    region.end_loan();
    assert_eq!(
        region.news.acknowledged.map(|offer| offer.generation),
        Some(Generation(2))
    );
    assert_eq!(region.borrow(late.clone()), 0);

    let mut of_other_term = LoanNews {
        offer: Some(late.clone()),
        ..region.idle_news()
    };
    of_other_term.sender.term = Term(7);
    region.receive(of_other_term);
    assert_eq!(region.world.leader.borrowed(whole().id), Amount::ZERO);

    // The partner leaves the world, and joins again.
    region
        .world
        .leader
        .set_regions(&BTreeMap::new(), region.world.now);
    Region::meet(&mut region.world);
    assert_eq!(region.borrow(late), 0);
}

#[test]
fn a_region_lends_all_but_its_floors_and_ignores_a_faulty_acknowledgement() {
    let mut region = Region::new();
    region.lend();
    let own = policy(PolicyVersion(1)).1.limits[0].clone();
    let lent = region.world.leader.lent(own.id);
    assert!(
        lent.saturating_add(own.floor)
            .saturating_add(own.floor)
            .fits(own.budget),
        "{lent:?}"
    );
    assert_eq!(region.lent(), 59);

    region.receive(region.idle_news());
    let offer = region.news.offer.clone().unwrap();
    assert_eq!(offer.loans, []);
    let mut acknowledge = |term, generation| {
        let lender = LeaderId {
            term,
            ..region.news.sender
        };
        region.receive(LoanNews {
            acknowledged: Some(OfferId { lender, generation }),
            ..region.idle_news()
        });
        region.lent()
    };
    assert_eq!(acknowledge(Term(2), offer.generation), 59);
    assert_eq!(acknowledge(Term(1), Generation(u64::MAX)), 59);
    assert_eq!(acknowledge(Term(1), offer.generation), 0);
}

/// A new leader may give each host all that the register has for it.
#[test]
fn a_loan_returns_only_when_the_register_lacks_it() {
    let registered = |region: &Region| {
        let nodes = region.register().nodes;
        percent(
            nodes
                .iter()
                .flat_map(|node| &node.limits)
                .map(|limit| limit.amount)
                .sum(),
        )
    };
    let mut region = Region::new();
    assert_eq!(region.borrow(region.offer(1)), 10);
    assert_eq!(registered(&region), 70);
    let offer = Offer {
        loans: Vec::new(),
        ..region.offer(2)
    };
    let news = LoanNews {
        offer: Some(offer),
        ..region.idle_news()
    };
    let now = region.world.now;
    region.world.leader.receive_loan_news(partner(), news, now);
    // Any input delivers the leader's messages, and no time passes for a renewal.
    region
        .world
        .tell(Input::Members(region.world.roster.clone()));
    let (_, news) = region.world.leader.take_loan_news(now).remove(0);
    assert_eq!(news.acknowledged.unwrap().generation, Generation(2));
    assert_eq!(registered(&region), 60);
}

/// The lender frees a loan by time too, so shares of different proposals have to fit the portion together.
#[test]
fn no_host_grows_back_to_its_share_of_an_ended_loan() {
    for has_new_leader in [true, false] {
        let world = &mut Region::with_unconfirmed_return().world;
        world.flooded = Some(FIRST);
        if has_new_leader {
            // Both hosts report before the campaign ends.
            world.start_leader(PolicyVersion(1));
            world.deaf.insert(FIRST);
        }
        world.ticks(2);
        world.deaf.remove(&FIRST);
        world.unconfirming.clear();
        world.ticks(1);
        assert!(held(world) <= 60, "{} %, {has_new_leader}", held(world));

        world.deaf.clear();
        world.ticks(3);
        assert_eq!(held(world), 60);
    }
}

#[test]
fn a_raised_floor_waits_until_an_ended_loan_has_returned() {
    let world = &mut Region::with_unconfirmed_return().world;
    world.begin_to_prepare(LARGE_FLOORS);
    for tick in 0..TIMING.ticks_in(2 * TIMING.lease) {
        if world.in_force.version == LARGE_FLOORS {
            world.unconfirming.clear();
        }
        world.ticks(1);
        assert!(held(world) <= 60, "{} % in tick {tick}", held(world));
    }

    world.deaf.clear();
    world.ticks(TIMING.ticks_in(2 * TIMING.lease) as usize);
    assert_eq!(percent(held_by(world, FIRST)), 24);
    assert_eq!(held(world), 60);
}

/// The region has lent nearly all, so the larger floors cannot be reserved.
#[test]
fn a_floor_that_is_not_reserved_keeps_no_share_of_an_ended_loan() {
    let mut region = Region::new();
    region.lend();
    assert_eq!(region.borrow(region.offer(1)), 10);
    region.world.begin_to_prepare(LARGE_FLOORS);
    region.world.ticks(2);
    assert_eq!(region.world.in_force.version, LARGE_FLOORS);
    assert_eq!((held(&region.world), region.lent()), (12, 59));
    region.end_loan();
    assert_eq!((held(&region.world), region.lent()), (2, 59));
}

#[test]
fn a_lowered_floor_keeps_its_room_when_a_loan_ends() {
    let mut region = Region::new();
    region.world.prepare(LARGE_FLOORS);
    region.receive(region.idle_news());
    region.begin_loan();
    region.world.flooded = Some(DISCONNECTED);
    region.world.ticks(2);
    region.world.unconfirming.insert(FIRST);
    region.world.begin_to_prepare(RESTORED);
    region.world.ticks(2);
    assert_eq!(region.world.in_force.version, RESTORED);
    region.end_loan();
    let world = &mut region.world;
    world.ticks(TIMING.ticks_in(TIMING.proposal_timeout()) as usize);
    // The first host may still hold its floor of 24 %.
    assert_eq!(percent(held_by(world, DISCONNECTED)), 36);

    world.unconfirming.clear();
    world.ticks(TIMING.ticks_in(2 * TIMING.lease) as usize);
    assert_eq!(percent(held_by(world, DISCONNECTED)), 60);
}

/// The smaller rate of a floor is written after its larger burst.
#[test]
fn a_floor_gains_burst_while_its_rate_exceeds_the_budget() {
    let world = &mut Region::new().world;
    world.prepare(LARGE_FLOORS);
    world.prepare(BURSTY);
    assert_eq!(world.leader.over_budget().count(), 0);
}

/// A voter without recent reports is not in the plan, and gets the proposal without shares.
#[test]
fn a_reminder_does_not_renew_a_share_of_an_ended_loan() {
    let mut region = Region::new();
    region.begin_loan();
    region.world.flooded = Some(FIRST);
    region.world.ticks(2);
    region.world.disconnected.insert(FIRST);
    region.world.ticks(2);
    region.end_loan();
    let world = &mut region.world;
    let proposed = |world: &World| percent(world.rows[&FIRST].iter().map(|row| row.amount).sum());
    assert!(proposed(world) > 60);
    world.ticks(TIMING.ticks_in(TIMING.proposal_timeout()) as usize);
    assert_eq!(proposed(world), 0);

    world.disconnected.clear();
    world.unconfirming.insert(FIRST);
    world.rows.clear();
    world.ticks(1);
    assert!(proposed(world) <= 60, "{} %", proposed(world));

    world.unconfirming.clear();
    world.ticks(TIMING.ticks_in(TIMING.lease) as usize);
    assert_eq!(held(world), 60);
}

#[test]
fn an_excess_of_the_burst_leaves_the_rates_alone() {
    let mut region = Region::new();
    let mut offer = region.offer(1);
    offer.loans[0].amount = Amount {
        burst: whole().budget.burst,
        ..Amount::ZERO
    };
    region.borrow(offer);
    let world = &mut region.world;
    // The hosts get the borrowed burst when their rates change.
    world.flooded = Some(FIRST);
    world.ticks(2);
    world.flooded = Some(DISCONNECTED);
    world.ticks(2);
    world.start_leader(PolicyVersion(1));
    world.unconfirming.insert(DISCONNECTED);
    world.deaf.insert(FIRST);
    world.ticks(1);
    world.deaf.clear();
    world.ticks(1);
    assert_eq!(held_by(world, DISCONNECTED).burst, whole().floor.burst);
    assert!(percent(held_by(world, DISCONNECTED)) >= 30);
}

#[test]
fn a_limit_that_becomes_worldwide_shrinks_only_to_its_portion() {
    let world = &mut Region::new().world;
    world.prepare(REGIONAL);
    world.take_over(REGIONAL);
    world.unconfirming.insert(DISCONNECTED);
    world.begin_to_prepare(ROOMY);
    world.ticks(2);
    let row = world.rows[&DISCONNECTED].iter().next().unwrap();
    assert_eq!(percent(row.amount), 30);
}

/// Its floor is less than the change of a loan that is otherwise ignored.
#[test]
fn a_region_that_has_lent_all_takes_back_the_floor_of_a_new_host() {
    let mut region = Region::new();
    region.world.disconnected.insert(NEWCOMER);
    region.world.prepare(ROOMY);
    region.receive(region.idle_news());
    assert_eq!(region.lend(), 60);
    region.world.disconnected.clear();
    let newcomer = region.world.nodes.get_mut(&NEWCOMER).unwrap();
    newcomer.set_policy(ROOMY, []);
    for _ in 0..10 {
        let latest = region.news.offer.as_ref().map(|offer| OfferId {
            lender: region.news.sender,
            generation: offer.generation,
        });
        region.receive(LoanNews {
            acknowledged: latest,
            ..region.flooded_news()
        });
    }
    assert!(region.world.is_admitted());
    assert_eq!(region.lent(), 60);
}

#[test]
fn a_lowered_portion_waits_for_the_loans() {
    for version in [LOWERED, REGIONAL] {
        let mut region = Region::new();
        region.lend();
        region.world.begin_to_prepare(version);
        region.world.ticks(15);
        assert_eq!(
            region.world.leader.check_portion(20),
            Err(PortionDelay::Leases),
            "{version}"
        );
        region.world.ticks(TIMING.ticks_in(LOAN) as usize);
        assert_eq!(region.world.leader.check_portion(20), Ok(()), "{version}");
    }
}

#[test]
fn the_register_states_the_length_of_a_loan_and_a_silent_host_is_still_awaited_for_a_lease() {
    let mut region = Region::new();
    region.lend();
    // A leader of an older release waits this long for all that the register has.
    assert_eq!(region.register().lease, LOAN);

    let mut region = Region::new();
    region.lend();
    region.world.disconnected.insert(DISCONNECTED);
    let floor = policy(PolicyVersion(1)).1.limits[0].floor;
    let silent = |region: &Region| region.world.leader.envelope(id(DISCONNECTED), whole().id);
    region.world.take_over(PolicyVersion(1));
    assert_ne!(silent(&region), floor);
    region
        .world
        .ticks(TIMING.ticks_in(TIMING.lease_expiry_wait()) as usize);
    assert_eq!((silent(&region), region.lent()), (floor, 59));
    region
        .world
        .ticks(TIMING.ticks_in(lease_expiry_wait_for(LOAN) - TIMING.lease) as usize);
    assert_eq!(region.lent(), 0);
}

#[test]
fn a_longer_loan_needs_a_new_term() {
    let mut region = Region::new();
    region
        .world
        .ticks(TIMING.ticks_in(3 * TIMING.lease) as usize);
    region.receive(LoanNews {
        lease: 2 * TIMING.lease,
        ..region.flooded_news()
    });
    assert_eq!(region.news.offer, None);
    assert_eq!(
        region.world.leader.unrecorded_loan(region.world.now),
        Some(loan_length(2 * TIMING.lease))
    );
}
