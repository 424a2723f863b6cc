//! Loans that end among generated faults. The faults change with each proposal, far more often than in the simulator.

use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use weir_model::{Amount, Nanos, PolicyVersion};

use super::{FIRST_GENERATED, LOAN, Region, held, introduce_partner, policy, whole};
use crate::fleet::{
    TIMING,
    world::{DISCONNECTED, FIRST},
};

const HOSTS: [usize; 2] = [FIRST, DISCONNECTED];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Health {
    Good,
    Deaf,
    Unconfirming,
    Disconnected,
}

/// The conditions during some ticks, and the changes at their start.
#[derive(Clone, Copy, Debug)]
struct Phase {
    ticks: u32,
    health: [Health; 2],
    /// Without a flooded host, the partner is flooded instead.
    flooded: Option<usize>,
    has_loan: bool,
    changes_floors: bool,
    changes_leader: bool,
}

prop_compose! {
    fn phase()(
        ticks in select(vec![1, 2, TIMING.ticks_in(TIMING.proposal_timeout())]),
        health in prop::array::uniform2(select(vec![
            Health::Good,
            Health::Good,
            Health::Good,
            Health::Deaf,
            Health::Unconfirming,
            Health::Disconnected,
        ])),
        flooded in prop::option::weighted(0.9, select(HOSTS.to_vec())),
        has_loan in prop::bool::ANY,
        changes_floors in prop::bool::weighted(0.2),
        changes_leader in prop::bool::weighted(0.1),
    ) -> Phase {
        Phase { ticks, health, flooded, has_loan, changes_floors, changes_leader }
    }
}

struct Run {
    region: Region,
    policy: PolicyVersion,
    offers: u64,
    /// The time from which the lender may use its whole portion again.
    loan_end: Nanos,
    /// The amounts that the region has offered, with their ends. The partner acknowledges none.
    lent: Vec<(Amount, Nanos)>,
}

impl Run {
    fn new() -> Self {
        let mut region = Region::new();
        region.world.replaces_leaders = true;
        Self {
            policy: region.world.in_force.version,
            region,
            offers: 0,
            loan_end: Nanos::ZERO,
            lent: Vec::new(),
        }
    }

    fn go_through(&mut self, phase: Phase) {
        let hosts_with = |wanted: Health| {
            let hosts = HOSTS.into_iter().zip(phase.health);
            let hosts = hosts.filter(|(_, health)| *health == wanted);
            hosts.map(|(host, _)| host).collect()
        };
        let world = &mut self.region.world;
        world.deaf = hosts_with(Health::Deaf);
        world.unconfirming = hosts_with(Health::Unconfirming);
        world.disconnected = hosts_with(Health::Disconnected);
        world.flooded = phase.flooded;
        if phase.changes_floors {
            self.policy = FIRST_GENERATED.max(PolicyVersion(self.policy.0 + 1));
        }
        if phase.changes_leader {
            world.start_leader(world.in_force.version);
        }
        for _ in 0..phase.ticks {
            self.tick(phase.has_loan);
            self.check();
        }
    }

    /// Lets a tick pass. A loan of 30 % counts only in the tick of its offer.
    fn tick(&mut self, has_loan: bool) {
        // A new leader and a returning host read the regions and the policy again.
        introduce_partner(&mut self.region.world);
        self.region.world.begin_to_prepare(self.policy);
        let mut news = match self.region.world.flooded {
            Some(_) => self.region.idle_news(),
            None => self.region.flooded_news(),
        };
        if has_loan {
            self.offers += 1;
            let mut offer = self.region.offer(self.offers);
            offer.loans[0].amount.rate.0 *= 3;
            offer.loans[0].amount.burst.0 = whole().budget.burst.0 * 3 / 10;
            offer.length = TIMING.lease_expiry_wait() + TIMING.tick * 3 / 2;
            self.loan_end = offer.anchor + offer.length;
            news.offer = Some(offer);
        }
        self.region.receive(news);
        self.lent.retain(|(_, end)| *end > self.region.world.now);
        if let Some(offer) = &self.region.news.offer {
            let end = offer.anchor + offer.length;
            (self.lent).extend(offer.loans.iter().map(|loan| (loan.amount, end)));
        }
    }

    /// Checks that the grants and the largest offer fit the portion from the end of the loan on.
    fn check(&self) {
        let world = &self.region.world;
        let at = world.now.max(self.loan_end);
        let grants = HOSTS.iter().flat_map(|host| world.nodes[host].held());
        let lasting: Amount = grants.map(|grant| grant.effective(at)).sum();
        let offers = self.lent.iter().filter(|(_, end)| *end > at);
        let lent = offers.fold(Amount::ZERO, |most, (amount, _)| most.max(*amount));
        let portion = policy(PolicyVersion(1)).1.limits[0].budget;
        assert!(
            lasting.saturating_add(lent).fits(portion),
            "{lasting:?} and {lent:?}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_grant_outlasts_its_loan_and_the_portion_is_used_again(phases in prop::collection::vec(phase(), 0..400)) {
        let recovery = Phase {
            ticks: TIMING.ticks_in(2 * LOAN),
            health: [Health::Good; 2],
            flooded: Some(FIRST),
            has_loan: false,
            changes_floors: false,
            changes_leader: false,
        };
        let mut run = Run::new();
        for phase in phases.into_iter().chain([recovery]) {
            run.go_through(phase);
        }
        prop_assert_eq!(held(&run.region.world), 60);
    }
}
