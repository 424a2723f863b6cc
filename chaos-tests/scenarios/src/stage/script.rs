//! Schedule of traffic and faults.

use std::time::Duration;

use super::fault::Fault;

/// A scheduled action.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Shape {
        label: String,
        /// Rate to each host, in packets per second.
        rates: Vec<f64>,
    },
    Begin {
        episode: usize,
        fault: Fault,
    },
    End {
        episode: usize,
    },
}

/// Scheduled actions in the order of their times.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Script {
    pub actions: Vec<(Duration, Action)>,
    pub length: Duration,
    /// True if rates are assigned to the followers in order, and to the leader last.
    pub is_leader_last: bool,
    episodes: usize,
}

impl Script {
    /// Appends an interval with constant traffic.
    pub(crate) fn phase(mut self, label: &str, rates: Vec<f64>, length: Duration) -> Self {
        let label = label.to_owned();
        self.actions
            .push((self.length, Action::Shape { label, rates }));
        self.length += length;
        self
    }

    /// Inserts a fault, which must end before the script does.
    pub(crate) fn fault(mut self, begins: Duration, lasts: Duration, fault: Fault) -> Self {
        let episode = self.episodes;
        self.episodes += 1;
        self.insert(begins, Action::Begin { episode, fault });
        self.insert(begins + lasts, Action::End { episode });
        self
    }

    /// Assigns rates to the followers in order, and to the leader last. The leader is that of the start.
    pub(crate) const fn leader_last(mut self) -> Self {
        self.is_leader_last = true;
        self
    }

    /// Returns the number of faults that may waste a part of a strict quota.
    pub(crate) fn wasteful_faults(&self) -> usize {
        let wastes = |(_, action): &&(Duration, Action)| matches!(action, Action::Begin { fault, .. } if fault.may_waste_quota());
        self.actions.iter().filter(wastes).count()
    }

    /// Returns whether the script changes the fleet permanently.
    pub(crate) fn is_for_good(&self) -> bool {
        let is = |(_, action): &(Duration, Action)| matches!(action, Action::Begin { fault, .. } if fault.is_for_good());
        self.actions.iter().any(is)
    }

    fn insert(&mut self, time: Duration, action: Action) {
        debug_assert!(
            time < self.length,
            "the action comes before the end of the script"
        );
        let later = self.actions.partition_point(|(other, _)| *other <= time);
        self.actions.insert(later, (time, action));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stage::fault::TargetHost;

    #[test]
    fn actions_are_in_order() {
        let second = Duration::from_secs(1);
        let script = Script::default()
            .phase("a", vec![1.0], 3 * second)
            .phase("b", vec![2.0], 3 * second)
            .fault(4 * second, second, Fault::Killed(TargetHost::Leader))
            .fault(2 * second, 2 * second, Fault::Joined);
        let times: Vec<u64> = script
            .actions
            .iter()
            .map(|(time, _)| time.as_secs())
            .collect();
        assert_eq!(times, [0, 2, 3, 4, 4, 5]);
        assert_eq!(script.length, 6 * second);
        assert_eq!(script.episodes, 2);
    }
}
