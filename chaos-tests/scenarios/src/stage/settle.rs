//! Intervals without judged utilisation, without I/O.
//!
//! A fault that must have no effect gets no interval: a replaced daemon, or a killed ZooKeeper server. It
//! gets one only where the guarantee does not hold, because a needed part fails *together* with another one.
//! Each such rule is as narrow as its reason.

use std::ops::Range;

use super::{
    fault::{Fault, Party, Server},
    recording::{Episode, Recording},
};
use crate::{
    fleet::{Timing, count_voters},
    series::Bin,
};

/// Ticks after a change of traffic without judged utilisation.
const SETTLE_TICKS: u64 = 5;

/// The rule for the end of a settle interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Settling {
    /// It ends at the time that Weir promises, so utilisation also judges the speed of a recovery.
    InTime,
    /// It goes on until the budget is in use, if that happens before the next action of the script.
    UntilInUse,
}

impl Settling {
    pub(crate) const fn new(judges_times: bool) -> Self {
        if judges_times {
            Self::InTime
        } else {
            Self::UntilInUse
        }
    }
}

/// An interval without judged utilisation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SettleInterval {
    pub bins: Range<Bin>,
    pub why: String,
}

/// Returns all intervals of a run whose traffic changes at `moves`.
pub(super) fn intervals(
    recording: &Recording,
    timing: &Timing,
    moves: &[Bin],
) -> Vec<SettleInterval> {
    let settler = SettleRules {
        recording,
        timing,
        episodes: recording.episodes(),
    };
    let moved = moves.iter().map(|start| SettleInterval {
        bins: *start..*start + SETTLE_TICKS * bins(timing.tick),
        why: "the traffic moved".to_owned(),
    });
    let settle_interval = settler
        .episodes
        .iter()
        .filter_map(|one| settler.settle_interval(one));
    let lost_majorities = settler.lost_majorities();
    moved
        .chain(settle_interval)
        .chain(lost_majorities)
        .collect()
}

fn bins(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("timings are short")
}

struct SettleRules<'a> {
    recording: &'a Recording,
    timing: &'a Timing,
    episodes: Vec<Episode>,
}

impl SettleRules<'_> {
    /// Returns the settle interval of a fault. If the fleet lost its leader, or a daemon has to find the
    /// fleet, while ZooKeeper has no quorum, the interval ends only after the quorum is back: until then no
    /// leader can be elected or found. Faults that do not need ZooKeeper get no longer interval.
    fn settle_interval(&self, episode: &Episode) -> Option<SettleInterval> {
        let ordinary = episode.fault.unsettles(self.timing);
        let outages = self.outages();
        // A fault ends when its daemon starts, and that has yet to find the fleet.
        let needed = episode.bins.start..episode.bins.end + SETTLE_TICKS * bins(self.timing.tick);
        let overlapping = outages.iter().filter(|outage| meet(outage, &needed));
        let back = overlapping
            .map(|outage| outage.end)
            .max()
            .filter(|_| self.needs_zookeeper(episode));
        let (Some(after), end) = (match (ordinary, back) {
            (Some(after), back) => (Some(after), back.unwrap_or(0).max(episode.bins.end)),
            (None, Some(back)) => (Some(self.after()), back.max(episode.bins.end)),
            (None, None) => (None, 0),
        }) else {
            return None;
        };
        let why = match back {
            Some(_) => format!("{}, while ZooKeeper had no quorum", episode.fault.label()),
            None => episode.fault.label(),
        };
        Some(SettleInterval {
            bins: episode.bins.start..end + bins(after),
            why,
        })
    }

    /// Returns the time from the return of the missing part until the fleet is settled: W and five ticks.
    fn after(&self) -> std::time::Duration {
        self.timing.wait_out() + 5 * self.timing.tick
    }

    /// Returns the intervals in which ZooKeeper had no quorum: a fault affected its leader, a majority, or
    /// two servers at a time. The quorum is back when the servers report it, which is after the fault's end.
    fn outages(&self) -> Vec<Range<Bin>> {
        let of_servers = self.episodes.iter().filter(|one| !one.servers.is_empty());
        let of_servers: Vec<&Episode> = of_servers.collect();
        let again = |end: Bin| end.max(self.recording.quorum_since().unwrap_or(end));
        let mut outages = Vec::new();
        for (number, one) in of_servers.iter().enumerate() {
            let is_enough = matches!(
                one.fault,
                Fault::ServersKilled(Server::Leader | Server::Majority)
                    | Fault::ServersPaused(Server::Leader | Server::Majority)
            );
            if is_enough {
                outages.push(one.bins.start..again(one.bins.end));
            }
            for other in &of_servers[number + 1..] {
                let both = one.bins.start.max(other.bins.start)..one.bins.end.min(other.bins.end);
                if both.start < both.end {
                    outages.push(both.start..again(both.end));
                }
            }
        }
        outages
    }

    /// Returns whether the affected part needs ZooKeeper to recover.
    fn needs_zookeeper(&self, episode: &Episode) -> bool {
        match episode.fault {
            // Any connection may be lost, including those of the leader.
            Fault::Rough { .. } | Fault::Slow { .. } => true,
            // A starting daemon reads the leader from ZooKeeper.
            Fault::Killed(_)
            | Fault::PoweredOff(_)
            | Fault::Rebooted(_)
            | Fault::Upgraded(_)
            | Fault::Joined => true,
            Fault::Paused(_) | Fault::LinkDown(_) | Fault::Cut { .. } => {
                let leads = |bin| self.recording.leader_at(bin);
                let leader = leads(episode.bins.start);
                // While the leader works, no node needs ZooKeeper.
                episode.fault.unsettles(self.timing).is_some()
                    && leader.is_some_and(|leader| episode.hosts.contains(&leader))
            }
            _ => false,
        }
    }

    /// Returns the intervals in which a majority of voters was unavailable or abstained after a start. No
    /// proposal can be committed then, and leases run out as designed. For a replaced daemon this is the only
    /// excuse.
    fn lost_majorities(&self) -> Vec<SettleInterval> {
        let majority = count_voters(self.recording.hosts.len()) / 2 + 1;
        let non_voting_hosts: Vec<(usize, Range<Bin>)> = self
            .episodes
            .iter()
            .flat_map(|one| self.non_voting_hosts(one))
            .collect();
        let mut edges: Vec<Bin> = non_voting_hosts
            .iter()
            .flat_map(|(_, bins)| [bins.start, bins.end])
            .collect();
        edges.sort_unstable();
        edges.dedup();
        let has_none = |bin: Bin| {
            let mut hosts: Vec<usize> = non_voting_hosts
                .iter()
                .filter(|(_, bins)| bins.contains(&bin))
                .map(|(host, _)| *host)
                .collect();
            hosts.sort_unstable();
            hosts.dedup();
            self.recording.hosts.len() - hosts.len() < majority
        };
        let stretches = edges.windows(2).filter(|pair| has_none(pair[0]));
        stretches
            .map(|pair| SettleInterval {
                bins: pair[0]..pair[1] + bins(self.after()),
                why: "a majority of the voters was unavailable or abstained".to_owned(),
            })
            .collect()
    }

    /// Returns the hosts that a fault prevents from voting, with the times. A starting daemon abstains for W.
    fn non_voting_hosts(&self, episode: &Episode) -> Vec<(usize, Range<Bin>)> {
        let Range { start, end } = episode.bins;
        let end = match episode.fault {
            Fault::Killed(_) | Fault::PoweredOff(_) | Fault::Rebooted(_) | Fault::Upgraded(_) => {
                end + bins(self.timing.wait_out())
            }
            Fault::Paused(_) | Fault::LinkDown(_) => end,
            Fault::Cut { from, to, .. } if ![from, to].contains(&Party::Servers) => end,
            _ => return Vec::new(),
        };
        episode
            .hosts
            .iter()
            .map(|host| (*host, start..end))
            .collect()
    }
}

fn meet(a: &Range<Bin>, b: &Range<Bin>) -> bool {
    a.start < b.end && b.start < a.end
}

#[cfg(test)]
mod tests {
    #![expect(
        clippy::single_range_in_vec_init,
        reason = "one interval is meant, not its bins"
    )]

    use super::*;
    use crate::stage::{
        fault::TargetHost,
        recording::{HostRecord, LeaderSeen},
    };

    const W: u64 = 2_024;
    const TICKS: u64 = 500;

    /// A fault with its hosts, its servers and its interval.
    type Made<'a> = (Fault, &'a [usize], &'a [usize], Range<Bin>);

    /// Returns the settle intervals of three hosts with these faults; the first host leads.
    fn found(faults: &[Made<'_>]) -> Vec<Range<Bin>> {
        let mut recording = Recording {
            hosts: ["a", "b", "c"].map(host).to_vec(),
            leaders: vec![LeaderSeen {
                bin: 0,
                term: 1,
                name: "a".to_owned(),
            }],
            end: 60_000,
            ..Recording::default()
        };
        for (fault, hosts, servers, bins) in faults {
            recording = recording.with_fault(fault, (hosts, servers), bins.clone(), 0);
        }
        let found = intervals(&recording, &Timing::default(), &[]);
        found.into_iter().map(|settle| settle.bins).collect()
    }

    fn host(name: &str) -> HostRecord {
        HostRecord {
            name: name.to_owned(),
            ..HostRecord::default()
        }
    }

    const UPGRADED: Fault = Fault::Upgraded(TargetHost::Leader);
    const KILLED: Fault = Fault::Killed(TargetHost::Leader);
    const PAUSED: Fault = Fault::Paused(TargetHost::Leader);
    const NO_QUORUM: Fault = Fault::ServersPaused(Server::Majority);

    #[test]
    fn faults_without_effect_get_no_interval() {
        assert_eq!(found(&[(UPGRADED, &[1], &[], 1_000..1_100)]), []);
        assert_eq!(found(&[(NO_QUORUM, &[], &[0, 1], 1_000..9_000)]), []);
        let one_after_the_other = [
            (UPGRADED, &[1_usize][..], &[][..], 1_000..1_100),
            (UPGRADED, &[2][..], &[][..], 3_500..3_600),
        ];
        assert_eq!(found(&one_after_the_other), []);
    }

    #[test]
    fn only_a_lost_majority_excuses_an_upgrade() {
        // A resumed host votes again, so two of three voters remain.
        let paused = (PAUSED, &[2_usize][..], &[][..], 1_000..1_900);
        let settled = found(&[paused.clone(), (UPGRADED, &[1], &[], 2_000..2_100)]);
        assert_eq!(settled, [1_000..1_900 + W + TICKS]);
        // A paused host does not vote.
        let settled = found(&[paused, (UPGRADED, &[1], &[], 1_500..1_600)]);
        assert_eq!(
            settled,
            [1_000..1_900 + W + TICKS, 1_500..1_900 + W + TICKS]
        );
        // A started host abstains.
        let settled = found(&[
            (UPGRADED, &[2], &[], 1_000..1_100),
            (UPGRADED, &[1], &[], 2_000..2_100),
        ]);
        assert_eq!(settled, [2_000..1_100 + W + W + TICKS]);
    }

    #[test]
    fn only_recoveries_that_need_zookeeper_are_excused_by_its_outage() {
        let no_quorum = (NO_QUORUM, &[][..], &[0_usize, 1][..], 1_000..9_000);
        let with = |fault: Fault, host: usize| {
            let all = found(&[no_quorum.clone(), (fault, &[host], &[], 2_000..3_000)]);
            all.into_iter()
                .map(|bins| bins.end - W - TICKS)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            with(PAUSED, 1),
            [3_000],
            "a resumed follower gets messages from its leader"
        );
        assert_eq!(with(PAUSED, 0), [9_000], "no other host can take over");
        assert_eq!(
            with(KILLED, 1),
            [9_000],
            "a starting daemon reads the leader"
        );
        assert_eq!(with(UPGRADED, 1), [9_000]);
        let one_server = (
            Fault::ServersPaused(Server::Follower),
            &[][..],
            &[2_usize][..],
            1_000..9_000,
        );
        let settled = found(&[one_server, (KILLED, &[0], &[], 2_000..3_000)]);
        assert_eq!(
            settled,
            [2_000..3_000 + W + TICKS],
            "two of three servers are a quorum"
        );
    }

    #[test]
    fn an_outage_just_after_a_start_delays_the_daemon_too() {
        let with_outage_from = |start: Bin| {
            found(&[
                (KILLED, &[1], &[], 2_000..3_000),
                (NO_QUORUM, &[], &[0, 1], start..9_000),
            ])
        };
        assert_eq!(with_outage_from(3_100), [2_000..9_000 + W + TICKS]);
        assert_eq!(
            with_outage_from(3_000 + TICKS),
            [2_000..3_000 + W + TICKS],
            "the daemon has had the time to find its leader"
        );
    }

    #[test]
    fn two_servers_at_a_time_are_no_quorum() {
        let server = |server, bins| {
            let servers: &[usize] = if server == 0 { &[0] } else { &[1] };
            (
                Fault::ServersKilled(Server::Follower),
                &[][..],
                servers,
                bins,
            )
        };
        let killed = (KILLED, &[0_usize][..], &[][..], 2_000..3_000);
        let settled = found(&[
            server(0, 1_000..6_000),
            killed.clone(),
            server(1, 2_500..9_000),
        ]);
        assert_eq!(settled, [2_000..6_000 + W + TICKS]);
        let settled = found(&[server(0, 1_000..2_000), killed, server(1, 2_500..9_000)]);
        assert_eq!(settled, [2_000..3_000 + W + TICKS]);
    }
}
