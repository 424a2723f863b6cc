//! An experiment as operators see it. It has no seeds.

use alloc::{
    collections::BTreeSet,
    format,
    string::{String, ToString},
    vec::Vec,
};

use serde::{Deserialize, Serialize};

use super::{
    definition::{Arm, DescriptorRate},
    edit::Edit,
    record::{End, Phase, Record},
};
use crate::policy::assignment::SLOTS;

/// A started experiment. A node sends it as JSON, and `--json` prints it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// The identity, which tells runs with one name apart.
    pub id: u64,
    /// The name.
    pub name: String,
    /// `warming up`, `running`, `ended` or `adopted`.
    pub state: String,
    /// `guard`, `time`, `operator` or `policy`, if it has ended.
    pub ended_by: Option<String>,
    /// The cause of the end, or the adopted arm, in words.
    pub outcome: Option<String>,
    /// The unit, as in a file.
    pub unit: String,
    /// True if the unit is a cookie whose value is decoded.
    pub decodes_cookie: bool,
    /// The part of all units that takes part, from 0 to 1; for `weir apply --to`, the part in the new arm.
    pub share: f64,
    /// The layer.
    pub layer: Option<String>,
    /// The time before the arms differ, in seconds.
    pub warm_up_s: u64,
    /// The planned time for which they differ, in seconds.
    pub length_s: u64,
    /// The conversion window in seconds, if the application reports metrics.
    pub within_s: Option<u64>,
    /// The arms.
    pub arms: Vec<ArmSummary>,
    /// The time of the start, in milliseconds since 1970.
    pub started_at_ms: i64,
    /// The operator who started it.
    pub author: Option<String>,
}

/// One arm of a [`Summary`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArmSummary {
    /// The name.
    pub name: String,
    /// Its part of all units, from 0 to 1.
    pub share: f64,
    /// Its first slot, and the one after its last.
    pub slots: [u16; 2],
    /// Its changes, a line for each.
    pub changes: Vec<String>,
    /// True if a guard has stopped it.
    pub is_stopped: bool,
    /// The number of its `users`. Their names are left out, since a cookie or a header may be a credential.
    pub listed_users: usize,
}

impl Summary {
    /// Returns true until it has ended, or an arm was adopted.
    #[must_use]
    pub const fn is_live(&self) -> bool {
        self.outcome.is_none()
    }

    /// Returns the name of the arm that changes nothing.
    #[must_use]
    pub fn first_arm(&self) -> &str {
        self.arms.first().map_or("", |arm| &arm.name)
    }

    /// Summarises a record.
    #[must_use]
    pub fn of(record: &Record) -> Self {
        let (experiment, assignment) = (&record.experiment, &record.assignment);
        let name = |arm: usize| experiment.arms.get(arm).map_or("", |arm| &arm.name);
        let (ended_by, outcome) = match record.phase {
            Phase::WarmingUp | Phase::Running => (None, None),
            Phase::Adopted { arm } => (None, Some(format!("{} became the policy", name(arm)))),
            Phase::Ended(end) => Some(match end {
                End::Guard { metric, arm } => (
                    "guard",
                    format!(
                        "the guard on {} rolled {} back",
                        experiment.name_of(metric),
                        name(arm)
                    ),
                ),
                End::Time => ("time", "its length has passed".to_string()),
                End::Operator => ("operator", "an operator stopped it".to_string()),
                End::Policy => (
                    "policy",
                    "a new policy changed what it compares".to_string(),
                ),
            })
            .unzip(),
        };
        let all = f64::from(SLOTS);
        let in_layer = assignment.layer.len() as f64;
        let arms = experiment.arms.iter().zip(&assignment.arms);
        let arms = arms.enumerate().map(|(position, (arm, slots))| ArmSummary {
            is_stopped: record.stopped.contains(&position)
                || matches!(record.phase, Phase::Ended(End::Guard { arm, .. }) if arm == position),
            name: arm.name.clone(),
            share: slots.len() as f64 * in_layer / (all * all),
            slots: [slots.start, slots.end],
            changes: changes(arm),
            listed_users: arm.users.len(),
        });
        let share = match experiment.arms.last().filter(|_| record.is_rollout) {
            Some(new) => new.weight,
            None => experiment.share.into(),
        };
        Self {
            id: record.id.0,
            name: experiment.name.clone(),
            state: record.phase.name().to_string(),
            ended_by: ended_by.map(ToString::to_string),
            outcome,
            unit: experiment.unit.to_string(),
            decodes_cookie: experiment.decodes_cookie,
            share: f64::from(share) / all,
            layer: experiment.layer.clone(),
            warm_up_s: experiment.warm_up.as_secs(),
            length_s: experiment.length.as_secs(),
            within_s: (!experiment.metrics.is_empty()).then_some(experiment.within.as_secs()),
            arms: arms.collect(),
            started_at_ms: record.started_at_ms,
            author: record.author.clone(),
        }
    }
}

fn changes(arm: &Arm) -> Vec<String> {
    let rate = |DescriptorRate {
                    path,
                    requests,
                    seconds,
                }: &DescriptorRate| {
        format!(
            "limit {}: {requests} requests in {seconds} s",
            path.escape_debug()
        )
    };
    let rates = arm.descriptor_rates.iter().map(rate);
    arm.edits.iter().map(described).chain(rates).collect()
}

fn described(edit: &Edit) -> String {
    let change = match (&edit.before, &edit.after) {
        (before, after) if before == after => "unchanged".to_string(),
        (Some(before), Some(after)) => {
            let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
            let changed = keys.into_iter().filter_map(|key| {
                let [old, new] = [before, after].map(|keys| keys.get(key));
                let [from, to] = [old, new].map(|value| value.map_or("(unset)", String::as_str));
                (old != new).then(|| format!("{key} {from} → {to}"))
            });
            changed.collect::<Vec<_>>().join(", ")
        }
        (None, _) => "added".to_string(),
        (_, None) => "removed".to_string(),
    };
    format!("{} {}: {change}", edit.section.table(), edit.name)
}
