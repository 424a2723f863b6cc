//! Recording of a run: events and counts.

use std::ops::Range;

use super::fault::{Fault, TargetHost};
use crate::{
    oracle::Budget,
    series::{BINS_PER_SECOND, Bin, Series},
};

/// Minimum sent part of the requested traffic. Below it no time-dependent figure is judged.
pub(crate) const MIN_PACE: f64 = 0.99;

const SECOND: Bin = BINS_PER_SECOND as Bin;

/// Maximum time without samples at either end of a run. Beyond it a daemon's counters are incomplete.
const UNHEARD_BINS: u64 = 2_000;

/// A run with all data for its evaluation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recording {
    /// Hosts in the plan's order.
    pub hosts: Vec<HostRecord>,
    pub events: Vec<Event>,
    /// Leaders in order, one entry for each change.
    pub leaders: Vec<LeaderSeen>,
    /// Samples of each daemon, by host.
    pub samples: Vec<Vec<DaemonSample>>,
    /// Samples of each ZooKeeper server, by server. They exist only if the script has faults of servers.
    pub served: Vec<ServerSamples>,
    pub end: Bin,
}

/// Times at which a ZooKeeper server answered, and whether it served requests.
pub(crate) type ServerSamples = Vec<(Bin, bool)>;

/// Values that a daemon reported at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct DaemonSample {
    pub bin: Bin,
    pub term: u64,
    pub leads: bool,
    /// True if the daemon is connected to ZooKeeper.
    pub connected: bool,
    /// Grant for the first limit, in units per second.
    pub granted: f64,
    /// Number of gaps of more than 300 ms between commits, since the daemon's start.
    pub gaps: u64,
    /// Number of falls to the floor, since the daemon's start.
    pub falls: u64,
    /// Number of events lost to a full ring, since the daemon's start.
    pub events_lost: u64,
}

/// A fault with its time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Episode {
    pub fault: Fault,
    pub hosts: Vec<usize>,
    pub servers: Vec<usize>,
    /// Interval from the start of the injection to the completed end.
    pub bins: Range<Bin>,
    /// Interval in which the fault was certainly active: after its injection was complete, and before its end
    /// began. Either may take a tenth of a second.
    pub in_force: Range<Bin>,
}

/// Counts of one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostRecord {
    pub name: String,
    pub offered: Series,
    pub admitted: Series,
    /// TCP segments behind the limiter.
    pub flows: Series,
    /// Packets of each hot source behind the limiter.
    pub keys: Vec<Series>,
}

/// An event of the run.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    pub bin: Bin,
    pub what: TimelineEvent,
}

/// Kinds of events.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TimelineEvent {
    Shaped {
        label: String,
        /// Rate to each host, in packets per second.
        rates: Vec<f64>,
    },
    Began {
        episode: usize,
        fault: Fault,
        hosts: Vec<usize>,
        servers: Vec<usize>,
        /// Time at which the injection was complete.
        done: Bin,
    },
    Ended {
        episode: usize,
        fault: Fault,
        hosts: Vec<usize>,
        /// Time at which its end began.
        begun: Bin,
    },
}

/// A leader with the time at which it was first seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaderSeen {
    pub bin: Bin,
    pub term: u64,
    pub name: String,
}

/// Limit under test.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct LimitUnderTest {
    pub budget: Budget,
    /// Floor of each member, in packets per second.
    pub floor: f64,
}

impl Recording {
    /// Returns the packets of the whole fleet before the limiters.
    pub(crate) fn offered(&self) -> Series {
        Series::total(self.hosts.iter().map(|host| &host.offered))
    }

    /// Returns the packets of the whole fleet behind the limiters.
    pub(crate) fn admitted(&self) -> Series {
        Series::total(self.hosts.iter().map(|host| &host.admitted))
    }

    /// Returns the offered part of the requested traffic. Senders, limiters and receivers share the machine's
    /// cores. If the senders were too slow, so were all others, and time-dependent figures describe the
    /// machine rather than Weir. Traffic to hosts whose link was down is ignored, since no receiver counts
    /// it.
    pub(crate) fn pace(&self) -> f64 {
        self.pace_within(&(0..self.end))
    }

    /// Returns the lowest pace of any second. A short stall of the machine hardly lowers the pace of a whole
    /// run.
    pub(crate) fn lowest_pace(&self) -> f64 {
        // Windows overlap, so that one of them contains the whole of a short stall.
        const STEP: usize = SECOND as usize / 4;
        let begin = self.events.first().map_or(self.end, |event| event.bin);
        let starts = (begin..self.end.saturating_sub(SECOND)).step_by(STEP);
        starts
            .map(|start| self.pace_within(&(start..start + SECOND)))
            .fold(self.final_pace().min(1.0), f64::min)
    }

    /// Returns the pace of the last second.
    pub(crate) fn final_pace(&self) -> f64 {
        self.pace_within(&(self.end.saturating_sub(SECOND)..self.end))
    }

    fn pace_within(&self, window: &Range<Bin>) -> f64 {
        let shapes = self.events.iter().filter_map(|event| match &event.what {
            TimelineEvent::Shaped { rates, .. } => Some((event.bin, rates.as_slice())),
            _ => None,
        });
        let shapes: Vec<(Bin, &[f64])> = shapes.collect();
        let ends = shapes.iter().skip(1).map(|(bin, _)| *bin).chain([self.end]);
        let episodes = self.episodes();
        let is_unreached = |host: usize, bin: Bin| {
            let holds = |episode: &&Episode| episode.bins.contains(&bin);
            let mut down = episodes.iter().filter(holds);
            down.any(|episode| episode.fault.is_link_down() && episode.hosts.contains(&host))
        };
        let (mut asked, mut sent) = (0.0, 0.0);
        for ((begin, rates), end) in shapes.iter().zip(ends) {
            for (host, (rate, record)) in rates.iter().zip(&self.hosts).enumerate() {
                let bins = window.start.max(*begin)..window.end.min(end);
                for bin in bins.filter(|bin| !is_unreached(host, *bin)) {
                    asked += rate / BINS_PER_SECOND;
                    sent += f64::from(record.offered.at(bin));
                }
            }
        }
        sent / asked
    }

    /// Returns all bins as comma-separated values: milliseconds since the first event, then the packets
    /// offered to and admitted by each host.
    pub(crate) fn csv(&self) -> String {
        let begin = self.events.first().map_or(self.end, |event| event.bin);
        let mut text = String::from("ms");
        for host in &self.hosts {
            text.push_str(&format!(",{0} offered,{0} admitted", host.name));
        }
        text.push('\n');
        for bin in begin..self.end {
            text.push_str(&(bin - begin).to_string());
            for host in &self.hosts {
                text.push_str(&format!(
                    ",{},{}",
                    host.offered.at(bin),
                    host.admitted.at(bin)
                ));
            }
            text.push('\n');
        }
        text
    }

    /// Returns the time at which the leader was killed, and its host; `None` if it was not.
    pub(crate) fn kill(&self) -> Option<(Bin, usize)> {
        let episodes = self.episodes();
        let killed = episodes
            .iter()
            .find(|episode| episode.fault == Fault::Killed(TargetHost::Leader))?;
        Some((killed.bins.start, *killed.hosts.first()?))
    }

    /// Returns all faults in the order of their start. A fault without an end lasts until the end of the run.
    pub(crate) fn episodes(&self) -> Vec<Episode> {
        let begun = self.events.iter().filter_map(|event| match &event.what {
            TimelineEvent::Began {
                episode,
                fault,
                hosts,
                servers,
                done,
            } => {
                let whom = (fault.clone(), hosts.clone(), servers.clone());
                Some((event.bin, *episode, *done, whom))
            }
            _ => None,
        });
        let end_of = |number: usize| {
            let end = self.events.iter().find_map(|event| match event.what {
                TimelineEvent::Ended { episode, begun, .. } if episode == number => {
                    Some((begun, event.bin))
                }
                _ => None,
            });
            end.unwrap_or((self.end, self.end))
        };
        begun
            .map(|(bin, number, done, (fault, hosts, servers))| {
                let (begun, ended) = end_of(number);
                Episode {
                    fault,
                    hosts,
                    servers,
                    bins: bin..ended,
                    in_force: done..begun,
                }
            })
            .collect()
    }

    /// Returns the increase of a daemon's counter within a range, over all restarts.
    pub(crate) fn grew(
        &self,
        host: usize,
        bins: &Range<Bin>,
        count: fn(&DaemonSample) -> u64,
    ) -> u64 {
        let empty = Vec::new();
        let samples = self.samples.get(host).unwrap_or(&empty);
        let within = samples
            .windows(2)
            .filter(|pair| bins.contains(&pair[1].bin));
        within
            .map(|pair| {
                let (before, after) = (count(&pair[0]), count(&pair[1]));
                // Counters start from zero after a restart.
                after.checked_sub(before).unwrap_or(after)
            })
            .sum()
    }

    /// Returns whether a daemon has samples at both ends of the run, so that its counters are complete.
    pub(crate) fn was_heard(&self, host: usize) -> bool {
        let begin = self.events.first().map_or(self.end, |event| event.bin);
        let samples = self.samples.get(host).map_or(&[][..], Vec::as_slice);
        let is_early = samples
            .first()
            .is_some_and(|samples| samples.bin <= begin + UNHEARD_BINS);
        let is_late = samples
            .last()
            .is_some_and(|samples| samples.bin + UNHEARD_BINS >= self.end);
        is_early && is_late
    }

    /// Returns the time from which a majority of ZooKeeper servers served requests until the end; `None` if
    /// there is no such time or no samples.
    pub(crate) fn quorum_since(&self) -> Option<Bin> {
        let since = self.served.iter().map(|served| {
            let (last_without, after) = match served.iter().rposition(|(_, serves)| !serves) {
                Some(last) => (served[last].0, &served[last + 1..]),
                None => (0, served.as_slice()),
            };
            // The majority returned after the last sample without one.
            (!after.is_empty()).then_some(last_without)
        });
        let mut since: Vec<Bin> = since.flatten().collect();
        since.sort_unstable();
        since.get(self.served.len() / 2).copied()
    }

    /// Returns the applied rate at a time. It is `initial` until the first change.
    pub(crate) fn rate_at(&self, bin: Bin, initial: f64) -> f64 {
        let mut rates = self.events.iter().filter_map(|event| match event.what {
            TimelineEvent::Began {
                fault: Fault::Rate(rate),
                ..
            } if event.bin <= bin => Some(rate as f64),
            _ => None,
        });
        rates.next_back().unwrap_or(initial)
    }

    /// Returns the latest leader before a time.
    pub(crate) fn leader_at(&self, bin: Bin) -> Option<usize> {
        let seen = self.leaders.iter().rev().find(|seen| seen.bin <= bin)?;
        self.hosts.iter().position(|host| host.name == seen.name)
    }

    /// Returns the number of changes of leader, without the first election.
    pub(crate) fn leader_changes(&self) -> usize {
        self.leaders.len().saturating_sub(1)
    }
}

#[cfg(test)]
impl Recording {
    /// Adds a fault of hosts and ZooKeeper servers. Its end takes `undoing` bins.
    pub(crate) fn with_fault(
        mut self,
        fault: &Fault,
        (hosts, servers): (&[usize], &[usize]),
        bins: Range<Bin>,
        undoing: Bin,
    ) -> Self {
        let episode = self.events.len();
        let (fault, hosts) = (fault.clone(), hosts.to_vec());
        let ended = TimelineEvent::Ended {
            episode,
            fault: fault.clone(),
            hosts: hosts.clone(),
            begun: bins.end - undoing,
        };
        let began = TimelineEvent::Began {
            episode,
            fault,
            hosts,
            servers: servers.to_vec(),
            done: bins.start,
        };
        for (bin, what) in [(bins.start, began), (bins.end, ended)] {
            self.events.push(Event { bin, what });
        }
        self.events.sort_by_key(|event| event.bin);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pace_is_the_sent_part_of_the_requested_traffic() {
        let host = HostRecord {
            offered: Series::new(10, vec![2, 2, 2, 2, 0, 0, 3, 3]),
            ..HostRecord::default()
        };
        let shaped = |bin, rates: Vec<f64>| Event {
            bin,
            what: TimelineEvent::Shaped {
                label: String::new(),
                rates,
            },
        };
        let recording = Recording {
            hosts: vec![host],
            events: vec![shaped(10, vec![2_000.0]), shaped(16, vec![3_000.0])],
            end: 18,
            ..Recording::default()
        };
        assert!(
            (recording.pace() - 14.0 / 18.0).abs() < 1e-9,
            "{}",
            recording.pace()
        );
    }

    #[test]
    fn a_short_stall_lowers_the_pace_of_its_second() {
        let mut offered = vec![2; 30_000];
        offered[10_950..11_050].fill(0);
        let shaped = TimelineEvent::Shaped {
            label: String::new(),
            rates: vec![2_000.0],
        };
        let recording = Recording {
            hosts: vec![HostRecord {
                offered: Series::new(0, offered),
                ..HostRecord::default()
            }],
            events: vec![Event {
                bin: 0,
                what: shaped,
            }],
            end: 30_000,
            ..Recording::default()
        };
        assert!(recording.pace() > MIN_PACE);
        assert!((recording.lowest_pace() - 0.9).abs() < 1e-9);
    }

    #[test]
    fn traffic_to_disconnected_hosts_does_not_lower_the_pace() {
        let host = HostRecord {
            offered: Series::new(0, vec![2, 2, 0, 0, 2]),
            ..HostRecord::default()
        };
        let shaped = TimelineEvent::Shaped {
            label: String::new(),
            rates: vec![2_000.0],
        };
        let link_down = Fault::LinkDown(TargetHost::Host(0));
        let recording = Recording {
            hosts: vec![host],
            events: vec![Event {
                bin: 0,
                what: shaped,
            }],
            end: 5,
            ..Recording::default()
        };
        let mut recording = recording.with_fault(&link_down, (&[0], &[]), 2..4, 0);
        assert!((recording.pace() - 1.0).abs() < 1e-9);
        recording.events.truncate(1);
        assert!((recording.pace() - 0.6).abs() < 1e-9);
    }

    #[test]
    fn counters_continue_over_restarts() {
        let samples = |bin, gaps| DaemonSample {
            bin,
            gaps,
            ..DaemonSample::default()
        };
        let killed = Fault::Killed(TargetHost::Leader);
        let recording = Recording {
            samples: vec![vec![
                samples(1, 3),
                samples(5, 4),
                samples(8, 1),
                samples(12, 2),
            ]],
            end: 20,
            ..Recording::default()
        };
        let recording = recording.with_fault(&killed, (&[2], &[]), 4..6, 0);
        let mut recording = recording.with_fault(&Fault::Joined, (&[], &[]), 7..9, 0);
        // A fault without an end lasts until the end of the run.
        recording.events.pop();
        assert_eq!(recording.grew(0, &(0..10), |samples| samples.gaps), 2);
        assert_eq!(recording.grew(0, &(0..20), |samples| samples.gaps), 3);
        assert_eq!(recording.grew(3, &(0..20), |samples| samples.gaps), 0);
        let bins: Vec<_> = recording
            .episodes()
            .into_iter()
            .map(|episode| episode.bins)
            .collect();
        assert_eq!(bins, [4..6, 7..20]);
        assert_eq!(recording.kill(), Some((4, 2)));
    }

    #[test]
    fn values_begin_with_the_first_event() {
        let host = HostRecord {
            name: "a".to_owned(),
            offered: Series::new(8, vec![9, 9, 3, 4]),
            admitted: Series::new(10, vec![1, 2]),
            flows: Series::default(),
            keys: Vec::new(),
        };
        let killed = Fault::Killed(TargetHost::Leader);
        let recording = Recording {
            hosts: vec![host],
            end: 12,
            ..Recording::default()
        };
        let recording = recording.with_fault(&killed, (&[0], &[]), 10..11, 0);
        assert_eq!(recording.csv(), "ms,a offered,a admitted\n0,3,1\n1,4,2\n");
    }
}
