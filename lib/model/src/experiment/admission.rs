//! The start of an experiment among those of a fleet: names, layers and conflicts.

use alloc::{format, string::String, vec::Vec};
use core::ops::Range;

use super::{
    definition::Experiment,
    listed::{ListedUsers, user_identity},
    record::{ExperimentId, MAX_LIVE, Phase, Record},
};
use crate::{
    change::decimal,
    policy::assignment::{Assignment, SLOTS, Seeds},
};

/// Maximum number of finished experiments that are kept. A start drops those that began first.
pub const MAX_FINISHED: usize = 32;

/// Maximum number of live experiments with metrics, each of which keeps rows of users. A further one is refused.
const MAX_LIVE_WITH_METRICS: usize = 4;

/// An experiment that is about to start.
#[derive(Clone, Debug)]
pub struct Start {
    /// The definition.
    pub experiment: Experiment,
    /// True for `weir apply --to`.
    pub is_rollout: bool,
    /// A new random identity.
    pub id: ExperimentId,
    /// New random seeds.
    pub seeds: Seeds,
    /// The time, in milliseconds since 1970.
    pub at_ms: i64,
    /// The name of the operator.
    pub author: Option<String>,
}

impl Start {
    /// Adds the experiment to the records of a fleet, and returns its position.
    ///
    /// A rollout of the same changes as a running one replaces it, and keeps its name and seeds. So a
    /// larger share only moves units into the new arm.
    ///
    /// # Errors
    ///
    /// A sentence that says why it cannot run beside the others. The records are then of no further use.
    pub fn admit(mut self, records: &mut Vec<Record>) -> Result<usize, String> {
        if self.is_rollout {
            let is_earlier = |one: &Record| {
                let has_same_edits = one.experiment.edits().eq(self.experiment.edits());
                one.is_rollout && one.phase.is_live() && has_same_edits
            };
            match records.iter().position(is_earlier) {
                Some(earlier) => {
                    self.experiment
                        .name
                        .clone_from(&records[earlier].experiment.name);
                    if self.experiment == records[earlier].experiment {
                        return Ok(earlier);
                    }
                    self.seeds = records.remove(earlier).assignment.seeds;
                }
                None => self.experiment.name = numbered(&self.experiment.name, records),
            }
        }
        // Otherwise one user would have two slots in the layer, and could be in both experiments.
        if let Some(neighbour) = self.neighbour(records) {
            self.experiment.decodes_cookie = neighbour.decodes_cookie;
        }
        let live: Vec<&Record> = records.iter().filter(|one| one.phase.is_live()).collect();
        let assignment = self.assignment(&live)?;
        records.retain(|one| one.experiment.name != self.experiment.name);
        let finished = records.iter().filter(|one| !one.phase.is_live()).count();
        let mut surplus = finished.saturating_sub(MAX_FINISHED);
        records.retain(|one| {
            let is_dropped = surplus > 0 && !one.phase.is_live();
            surplus -= usize::from(is_dropped);
            !is_dropped
        });
        records.push(Record {
            id: self.id,
            phase: match self.experiment.warm_up.is_zero() {
                true => Phase::Running,
                false => Phase::WarmingUp,
            },
            experiment: self.experiment,
            assignment,
            is_rollout: self.is_rollout,
            started_at_ms: self.at_ms,
            author: self.author,
            stopped: Vec::new(),
        });
        Ok(records.len() - 1)
    }

    /// Describes the effects that this start has on other experiments.
    #[must_use]
    pub fn warnings(&self, records: &[Record]) -> Vec<String> {
        let warning = |other: &Record| {
            let name = &other.experiment.name;
            if other.phase.is_live() {
                let entry = shared_edit(&self.experiment, &other.experiment)?;
                Some(format!(
                    "the experiment {name} also changes {entry}, so adopting an arm of either ends the other"
                ))
            } else {
                (*name == self.experiment.name).then(|| format!("this replaces the results of the earlier experiment {name}, and divides named users as that did"))
            }
        };
        let undecoded = self
            .neighbour(records)
            .filter(|other| self.experiment.decodes_cookie && !other.decodes_cookie);
        let undecoded = undecoded.map(|Experiment { name, .. }| format!(
            "the cookie is not decoded, since the experiment {name} in the same layer does not decode it; \
             calls must name each user as the Cookie header does"
        ));
        records
            .iter()
            .filter(|_| !self.is_rollout)
            .filter_map(warning)
            .chain(undecoded)
            .collect()
    }

    /// Returns a live experiment of the same layer.
    fn neighbour<'r>(&self, records: &'r [Record]) -> Option<&'r Experiment> {
        let live = records.iter().filter(|one| one.phase.is_live());
        live.map(|one| &one.experiment)
            .find(|other| other.shares_layer_with(&self.experiment))
    }

    /// Checks that another experiment of the layer lists none of this one's users.
    fn check_users(&self, neighbour: &Experiment) -> Result<(), String> {
        let theirs = ListedUsers::new(neighbour, &[]);
        let mut users = self.experiment.arms.iter().flat_map(|arm| &arm.users);
        match users.find(|user| {
            user_identity(neighbour, user).is_some_and(|user| theirs.find(&user).is_some())
        }) {
            Some(user) => Err(format!(
                "the experiment {} already lists the user {user:?}, and a user is in only one experiment of a layer; \
                 remove the user from `users`",
                neighbour.name
            )),
            None => Ok(()),
        }
    }

    fn assignment(&self, live: &[&Record]) -> Result<Assignment, String> {
        let Experiment { name, layer, .. } = &self.experiment;
        if live.iter().any(|one| one.experiment.name == *name) {
            return Err(format!(
                "the experiment {name} has not ended; `weir experiment stop {name}` ends it"
            ));
        }
        if live.len() >= MAX_LIVE {
            return Err(format!(
                "{MAX_LIVE} experiments are running, which is the most; stop one first"
            ));
        }
        let with_metrics = live.iter().filter(|one| !one.experiment.metrics.is_empty());
        if !self.experiment.metrics.is_empty() && with_metrics.count() >= MAX_LIVE_WITH_METRICS {
            return Err(format!(
                "{MAX_LIVE_WITH_METRICS} experiments with [[metric]] are running, which is the most; stop one first"
            ));
        }
        let (neighbours, others): (Vec<&Record>, _) =
            (live.iter()).partition(|one| one.experiment.shares_layer_with(&self.experiment));
        let mut arms = self.experiment.arm_slots();
        if self.is_rollout {
            // The new arm owns the slots from 0 on.
            let border = SLOTS - arms[1].start;
            arms = Vec::from([border..SLOTS, 0..border]);
        }
        let mut assignment = Assignment::new(name, layer.as_deref(), self.seeds, arms);
        if let Some(layer) = layer {
            assignment.layer = self.place_in(layer, &neighbours)?;
        }
        if let Some(neighbour) = neighbours.first() {
            assignment.seeds.layer = neighbour.assignment.seeds.layer;
        }
        for neighbour in neighbours {
            self.check_users(&neighbour.experiment)?;
        }
        for other in others {
            if let Some(entry) = shared_entry(&self.experiment, &other.experiment) {
                let other = &other.experiment.name;
                return Err(format!(
                    "the experiment {other} already changes {entry}; `weir experiment stop {other}` \
                     ends it. Only experiments of one layer can change the same thing"
                ));
            }
        }
        Ok(assignment)
    }

    /// Returns the first free range of a layer that is large enough.
    fn place_in(&self, layer: &str, neighbours: &[&Record]) -> Result<Range<u16>, String> {
        let Experiment { share, unit, .. } = &self.experiment;
        let all = || {
            neighbours
                .iter()
                .map(|one| &one.experiment)
                .chain([&self.experiment])
        };
        let sum: u32 = all().map(|one| u32::from(one.share)).sum();
        if sum > u32::from(SLOTS) {
            let part = |one: &Experiment| format!("{} {}", one.name, percent(one.share.into()));
            let parts: Vec<String> = all().map(part).collect();
            return Err(format!(
                "the experiments of the layer \"{layer}\" would have {} of all units: {}; lower `share`, \
                 or stop one",
                percent(sum),
                parts.join(" + ")
            ));
        }
        if let Some(other) = all().find(|one| one.unit != *unit) {
            return Err(format!(
                "the layer \"{layer}\" divides units by \"{}\", as {} does, not by \"{unit}\"; use \
                 another layer",
                other.unit, other.name
            ));
        }
        let taken = || neighbours.iter().map(|one| &one.assignment.layer);
        let is_free = |start: &u16| {
            let end = start + share;
            end <= SLOTS && taken().all(|other| other.end <= *start || end <= other.start)
        };
        let start = taken()
            .map(|other| other.end)
            .chain([0])
            .filter(is_free)
            .min();
        start.map(|start| start..start + share).ok_or_else(|| {
            format!(
                "the free units of the layer \"{layer}\" lie between its experiments, and no gap has {}; \
                 lower `share`, or stop one",
                percent((*share).into())
            )
        })
    }
}

fn percent(slots: u32) -> String {
    format!("{}%", decimal(f64::from(slots) * 100.0 / f64::from(SLOTS)))
}

/// Returns a name with a number above those of all records: `limits-3`.
fn numbered(name: &str, records: &[Record]) -> String {
    let number = |record: &Record| {
        let suffix = record.experiment.name.strip_prefix(name)?;
        suffix.strip_prefix('-')?.parse::<u32>().ok()
    };
    let last = records.iter().filter_map(number).max().unwrap_or(0);
    format!("{name}-{}", u64::from(last) + 1)
}

/// Describes an entry that both experiments change.
fn shared_entry(one: &Experiment, other: &Experiment) -> Option<String> {
    let mut paths = one.descriptor_paths();
    let path = paths.find(|path| other.descriptor_paths().any(|theirs| theirs == *path));
    shared_edit(one, other).or(path.map(|path| format!("limit {path:?}")))
}

/// Does the same for the entries of Weir's own files.
fn shared_edit(one: &Experiment, other: &Experiment) -> Option<String> {
    let mut edits = one.edits();
    let edit = edits.find(|edit| other.edits().any(|theirs| theirs.is_for_entry_of(edit)));
    edit.map(|edit| format!("{} \"{}\"", edit.section.table(), edit.name))
}
