//! Playing and recording a script on a fleet.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, bail};

use super::{
    fault::Fault,
    fault_injector::{ActiveFault, FaultInjector},
    recording::{Event, HostRecord, LeaderSeen, Recording, TimelineEvent},
    script::{Action, Script},
    traffic::Stage,
    watch::Watch,
};
use crate::{
    clock,
    fleet::Fleet,
    interrupt,
    series::{Bin, Series},
};

/// Delay of the view, since the newest bins may still change.
const LAG_BINS: u64 = 30;
/// Maximum time by which a run outlasts its script. The recording ends then, however the fleet is doing.
const MAX_OVERTIME_BINS: u64 = 30_000;

/// State of a run in one tick, for a view.
#[derive(Debug)]
pub(crate) struct Moment<'a> {
    /// Time since the start.
    pub elapsed: Duration,
    pub length: Duration,
    pub label: &'a str,
    pub event: Option<&'a Event>,
    pub leader: Option<&'a LeaderSeen>,
    /// Rate before each host's limiter over the last tick, in packets per second.
    pub offered: Vec<f64>,
    /// Rate behind each host's limiter over the last tick, in packets per second.
    pub admitted: Vec<f64>,
}

/// Plays `script`, passes each tick to `view`, and returns the recording. The last traffic goes on until
/// `may_end` accepts the recording.
pub(crate) fn perform(
    fleet: &mut Fleet,
    stage: &mut Stage,
    script: &Script,
    mut view: impl FnMut(&Moment<'_>),
    may_end: impl Fn(&Recording) -> bool,
) -> Result<Recording> {
    let is_of_servers = |(_, action): &(Duration, Action)| matches!(action, Action::Begin { fault, .. } if fault.is_of_servers());
    let asks_servers = script.actions.iter().any(is_of_servers);
    let watch = Watch::start(fleet, asks_servers);
    clock::wait_for("a leader", Duration::from_secs(10), || watch.leader())?;
    let tick = bins(fleet.timing.tick);
    let begin = clock::this_bin();
    let end = begin + bins(script.length);
    let mut player = Player {
        begin,
        events: Vec::new(),
        order: order(script, watch.leader(), fleet.plan.hosts.len()),
        injector: FaultInjector::default(),
        active: BTreeMap::new(),
    };
    let mut todo = script.actions.iter().peekable();
    let mut next_view = begin + tick;
    while clock::this_bin() < end {
        interrupt::check()?;
        while let Some((_, action)) =
            todo.next_if(|(time, _)| begin + bins(*time) <= clock::this_bin())
        {
            player.act(action, fleet, stage, &watch)?;
        }
        if clock::this_bin() >= next_view {
            if let Some(how) = fleet.exited_daemon() {
                bail!(how);
            }
            stage.read()?;
            player.show(stage, tick, script.length, &watch.leaders(), &mut view);
            next_view = (next_view + tick).max(clock::this_bin());
        }
        let next_action = todo.peek().map_or(end, |(time, _)| begin + bins(*time));
        clock::sleep_until(next_action.min(next_view).min(end));
    }
    let mut last = end;
    loop {
        clock::sleep_until(last + 2 * LAG_BINS);
        interrupt::check()?;
        if let Some(how) = fleet.exited_daemon() {
            bail!(how);
        }
        stage.read()?;
        let recording = player.recording(fleet, stage, last, &watch);
        if last >= end + MAX_OVERTIME_BINS || may_end(&recording) {
            stage.shape(&vec![0.0; fleet.plan.hosts.len()]);
            return Ok(recording);
        }
        last = clock::this_bin() + tick;
    }
}

fn bins(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("a script is shorter than 584 million years")
}

/// Returns the hosts in the order that the script uses.
fn order(script: &Script, leader: Option<usize>, hosts: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..hosts).collect();
    if script.is_leader_last {
        order.sort_by_key(|host| Some(*host) == leader);
    }
    order
}

struct Player {
    begin: Bin,
    events: Vec<Event>,
    /// Hosts in the order of the script's rates.
    order: Vec<usize>,
    injector: FaultInjector,
    /// Active faults by number.
    active: BTreeMap<usize, (Fault, ActiveFault)>,
}

impl Player {
    fn act(
        &mut self,
        action: &Action,
        fleet: &mut Fleet,
        stage: &Stage,
        watch: &Watch,
    ) -> Result<()> {
        let bin = clock::this_bin();
        let what = match action {
            Action::Shape { label, rates } => {
                let mut ordered = vec![0.0; rates.len()];
                for (host, rate) in self.order.iter().zip(rates) {
                    ordered[*host] = *rate;
                }
                stage.shape(&ordered);
                TimelineEvent::Shaped {
                    label: label.clone(),
                    rates: ordered,
                }
            }
            Action::Begin { episode, fault } => {
                let begun = self.injector.begin(fault, watch.leader(), fleet);
                let Some(active) = begun.with_context(|| fault.label())? else {
                    return Ok(());
                };
                let hosts = active.hosts.clone();
                let servers = active.servers.clone();
                self.active.insert(*episode, (fault.clone(), active));
                TimelineEvent::Began {
                    episode: *episode,
                    fault: fault.clone(),
                    hosts,
                    servers,
                    done: clock::this_bin(),
                }
            }
            Action::End { episode } => {
                let Some((fault, active)) = self.active.remove(episode) else {
                    return Ok(());
                };
                let begun = bin;
                let ended = self.injector.end(&fault, &active, fleet);
                ended.with_context(|| format!("the end of {}", fault.label()))?;
                // The fault lasted until now.
                self.events.push(Event {
                    bin: clock::this_bin(),
                    what: TimelineEvent::Ended {
                        episode: *episode,
                        fault,
                        hosts: active.hosts,
                        begun,
                    },
                });
                return Ok(());
            }
        };
        self.events.push(Event { bin, what });
        Ok(())
    }

    fn show(
        &self,
        stage: &Stage,
        tick: u64,
        length: Duration,
        leaders: &[LeaderSeen],
        view: &mut impl FnMut(&Moment<'_>),
    ) {
        let now = clock::this_bin();
        let window = now - LAG_BINS - tick..now - LAG_BINS;
        let rates = |series: &Series| series.rate(window.clone());
        let label = self
            .events
            .iter()
            .rev()
            .find_map(|event| match &event.what {
                TimelineEvent::Shaped { label, .. } => Some(label.as_str()),
                _ => None,
            });
        view(&Moment {
            elapsed: Duration::from_millis(now - self.begin),
            length,
            label: label.unwrap_or(""),
            event: self
                .events
                .iter()
                .rev()
                .find(|event| !matches!(event.what, TimelineEvent::Shaped { .. })),
            leader: leaders.last(),
            offered: stage.offered().map(rates).collect(),
            admitted: stage.admitted().map(rates).collect(),
        });
    }

    fn recording(&self, fleet: &Fleet, stage: &Stage, end: Bin, watch: &Watch) -> Recording {
        let counted = stage.offered().zip(stage.admitted()).zip(stage.flows());
        let hosts = fleet.plan.hosts.iter().zip(counted).enumerate();
        Recording {
            hosts: hosts
                .map(|(host, (site, ((offered, admitted), flows)))| HostRecord {
                    name: site.name.clone(),
                    offered: offered.clone(),
                    admitted: admitted.clone(),
                    flows: flows.clone(),
                    keys: stage.keys(host).cloned().collect(),
                })
                .collect(),
            events: self.events.clone(),
            leaders: watch.leaders(),
            samples: watch.samples(),
            served: watch.served(),
            end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_last_on_request() {
        let script = Script::default();
        assert_eq!(order(&script, Some(0), 3), [0, 1, 2]);
        let script = script.leader_last();
        assert_eq!(order(&script, Some(0), 3), [1, 2, 0]);
        assert_eq!(order(&script, Some(1), 3), [0, 2, 1]);
        assert_eq!(order(&script, None, 3), [0, 1, 2]);
    }
}
