//! One region: a host that is the only voter, and the leaders of its terms.

use std::{collections::BTreeMap, time::Duration};

use weir_coord_core::{
    follower::{self, Follower, FollowerConfig},
    leader::{Command, Input, Leader, TermStart},
    record::{MemberRecord, PolicyRecord, TermRecord},
    rules::Rules,
    timing::Timing,
};
use weir_model::{
    Amount, FleetId, Incarnation, Limit, LimitId, Nanos, NodeId, Policy, PolicyVersion, Scale,
    Term, Units, UnitsPerSecond,
    loans::{LoanNews, loan_length},
    message::{FromNode, LimitReport},
    policy::FleetSettings,
};

/// The default lease, with the longest tick that it allows.
pub(super) const TIMING: Timing = Timing {
    tick: Duration::from_millis(400),
    ..Timing::DEFAULT
};
const SCALE: Scale = Scale { fraction_bits: 10 };
/// Two packets a second. Each region keeps one packet of its burst, and can lend the other.
pub(super) const WHOLE: Amount = Amount {
    rate: UnitsPerSecond(2 << SCALE.fraction_bits),
    burst: Units(4 << SCALE.fraction_bits),
};
const PERCENT: u32 = 50;
const LIMIT: &str = "world";
const HOST: NodeId = NodeId::from_u128(1);
/// The name under which each region has the other.
const OTHER: FleetId = FleetId(HOST.0);
const POLICY: PolicyVersion = PolicyVersion(1);
/// The packets of a flood in one tick.
const FLOOD: u64 = 100;

#[derive(Clone, Hash)]
pub(super) struct Region {
    host: Follower,
    /// By ascending term.
    leaders: Vec<Leader>,
    offered: u64,
    pub(super) is_flooded: bool,
    /// True while the messages between the host and the leaders are lost.
    pub(super) is_isolated: bool,
    /// True while the host's kernel takes no grants.
    pub(super) is_stalled: bool,
    /// True while the messages of the newest leader to the other region are lost.
    pub(super) is_mute: bool,
}

impl Region {
    pub(super) fn new(rules: Rules, now: Nanos) -> Self {
        let config = FollowerConfig {
            node: HOST,
            incarnation: Incarnation(1),
            term: Term(0),
            abstains_until: Nanos::ZERO,
        };
        let mut region = Self {
            host: Follower::new(config, POLICY, [], rules),
            leaders: Vec::new(),
            offered: 0,
            is_flooded: false,
            is_isolated: false,
            is_stalled: false,
            is_mute: false,
        };
        region.add_leader(rules, now);
        region
    }

    /// Starts the next term.
    pub(super) fn add_leader(&mut self, rules: Rules, now: Nanos) {
        let limit = Limit {
            is_worldwide: true,
            ..Limit::strict(LIMIT, SCALE, WHOLE)
        };
        let policy = Policy {
            fleet: FleetSettings {
                max_members: 1,
                ..FleetSettings::default()
            },
            limits: vec![limit].into(),
        };
        let start = TermStart {
            node: HOST,
            record: TermRecord {
                term: Term(self.leaders.len() as u64 + 1),
                leader: Some(HOST),
                voters: vec![HOST],
                lease: TIMING.lease,
                loan: loan_length(TIMING.lease),
                ..TermRecord::NO_LEADER
            },
            members: vec![MemberRecord {
                node: HOST,
                name: String::new(),
                weight: 1,
                floors: Vec::new(),
                is_drained: false,
                is_powered_off: false,
                membership_lease: None,
            }],
            policy: (POLICY, policy.with_portion(PERCENT)),
            in_force: PolicyRecord::settled(POLICY),
        };
        let mut leader = Leader::with_rules(start, TIMING, rules, now);
        leader.set_regions(&BTreeMap::from([(OTHER, PERCENT)]), now);
        self.leaders.push(leader);
    }

    /// Returns the amount that the host may spend.
    pub(super) fn held(&self, now: Nanos) -> Amount {
        self.host.held().map(|grant| grant.effective(now)).sum()
    }

    /// Lets the host report to the newest leader, and that one tick. Deposed leaders are paused until a message arrives.
    /// Returns the most that the host has held meanwhile.
    pub(super) fn tick(&mut self, now: Nanos) -> Amount {
        self.offered += FLOOD * u64::from(self.is_flooded);
        let counted = LimitReport {
            limit: LimitId::of(LIMIT),
            offered: self.offered,
            admitted: self.offered,
            dropped: 0,
            held: Amount::ZERO,
            expires: Nanos::ZERO,
            usual: 0,
        };
        let leader = self.leaders.last_mut().expect("a region has a leader");
        if !self.is_isolated {
            leader.handle(
                Input::FromNode(FromNode::Report(self.host.report(now, &[counted]))),
                now,
            );
        }
        let most = self.settle(now);
        let leader = self.leaders.last_mut().expect("a region has a leader");
        leader.handle(Input::Tick(Duration::ZERO), now);
        most.max(self.settle(now))
    }

    /// Passes a message of the other region to all leaders. Returns the most that the host has held meanwhile.
    pub(super) fn receive(&mut self, news: &LoanNews, now: Nanos) -> Amount {
        for leader in &mut self.leaders {
            leader.receive_loan_news(OTHER, news.clone(), now);
        }
        self.settle(now)
    }

    /// Returns the messages for the other region that are due, and not lost.
    pub(super) fn take_news(&mut self, now: Nanos) -> Vec<LoanNews> {
        let audible = self.leaders.len() - usize::from(self.is_mute);
        let all = self
            .leaders
            .iter_mut()
            .map(|leader| leader.take_loan_news(now));
        let all = Vec::from_iter(all);
        all.into_iter()
            .take(audible)
            .flatten()
            .map(|(_, news)| news)
            .collect()
    }

    /// Exchanges the messages within the region. Leaders ignore their own commands to step down.
    fn settle(&mut self, now: Nanos) -> Amount {
        let mut most = self.held(now);
        for index in 0..self.leaders.len() {
            while let Some(command) = self.leaders[index].poll_command() {
                if let Command::Send { message, .. } = command
                    && !self.is_isolated
                {
                    self.host.handle(message, now);
                }
                while let Some(command) = self.host.poll_command() {
                    match command {
                        follower::Command::Install { acknowledge, .. } if self.is_stalled => {
                            acknowledge
                                .into_iter()
                                .for_each(|position| self.host.vote(position, now));
                        }
                        follower::Command::Install {
                            grants,
                            acknowledge,
                        } => {
                            self.host.installed(&grants, acknowledge, now);
                            most = most.max(self.held(now));
                        }
                        follower::Command::Send(message) => {
                            self.leaders[index].handle(Input::FromNode(message), now)
                        }
                        _ => {}
                    }
                }
            }
        }
        most
    }
}
