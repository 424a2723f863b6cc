//! The arms of experiments in the kernel: writes their assignment, and reads their counts.
//!
//! Each side of the policy has counters of its own. They are read a last time when no packet uses
//! that side any more, so every packet counts for the stage that decided about it.

use std::{collections::BTreeMap, sync::atomic::Ordering};

use weir_abi::{
    ArmSet, GroupCounters, Rule, SampledUnit, Slots, Split,
    maps::{self, ARM_INDEXES, ARMS_PER_SPLIT, GROUPS, SPLITS_PER_SIDE},
};
use weir_model::{
    Limit, LimitId, Policy, experiment,
    policy::{self, ArmSources, Arms, Match},
};

use crate::{
    error::{DataplaneError, map_error},
    maps::Maps,
    typed::Raw,
};

/// Maximum number of units that a split samples between two readings. Beyond it, the sample is
/// halved for the rest of the experiment, in all arms alike.
const MAX_UNITS_PER_READING: usize = 8_192;
/// Maximum number of counts that wait to be taken. Further ones are dropped.
const MAX_WAITING: usize = 64;

const _: () = {
    assert!(policy::MAX_SPLITS == SPLITS_PER_SIDE && policy::Split::MAX_ARMS == ARMS_PER_SPLIT);
    assert!(experiment::GROUPS == GROUPS && experiment::SLOTS as u64 == Slots::ALL);
    assert!(2 * SPLITS_PER_SIDE * MAX_UNITS_PER_READING <= maps::UNIT_LINES * maps::UNITS_PER_LINE);
};

/// The packets of one experiment since the previous reading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitCounts {
    /// The identity of the experiment.
    pub experiment: u64,
    /// The stage that was enforced.
    pub stage: u32,
    /// The counters of each group, for each arm.
    pub arms: Vec<[GroupCounters; GROUPS]>,
    /// The arm and the hash of each sampled unit that sent a packet.
    pub units: Vec<(usize, u64)>,
}

/// The splits of both sides, and their counters at the last reading.
#[derive(Default)]
pub(crate) struct Splits {
    /// A copy of [`maps::SPLITS`].
    records: [Split; 2 * SPLITS_PER_SIDE],
    /// By index in [`maps::GROUP_COUNTERS`].
    last: Vec<GroupCounters>,
    waiting: Vec<SplitCounts>,
}

impl Splits {
    /// Reads the splits from the kernel. Earlier counts are left out: another daemon may have taken them.
    pub(crate) fn read(kernel: &Maps) -> Result<Self, DataplaneError> {
        let mut splits = Self {
            last: read_counters(kernel, 0, ARM_INDEXES)?,
            ..Self::default()
        };
        for (index, record) in (0..).zip(&mut splits.records) {
            let read = kernel.splits.get(&index, 0);
            *record = read.map_err(map_error(maps::SPLITS))?.0;
        }
        Ok(splits)
    }

    /// Writes the splits of a policy to a side that was [cleared](Self::clear).
    pub(crate) fn write(
        &mut self,
        kernel: &mut Maps,
        side: u32,
        splits: &[policy::Split],
    ) -> Result<(), DataplaneError> {
        for (number, split) in (0..).zip(splits) {
            let same = |other: &&Split| other.arm_count != 0 && other.experiment == split.id;
            let before = self.records.iter().find(same);
            let sample_bound = before.map_or(u32::MAX, |before| before.sample_bound);
            self.set(
                kernel,
                maps::sided(number, side),
                record(split, sample_bound),
            )?;
        }
        Ok(())
    }

    /// Removes the splits of a side that no packet uses, after a last reading.
    pub(crate) fn clear(&mut self, kernel: &mut Maps, side: u32) -> Result<(), DataplaneError> {
        let mut used = self.used();
        used.retain(|index| index & 1 == side);
        if !used.is_empty() {
            self.collect(kernel)?;
        }
        let mut used = used.into_iter();
        used.try_for_each(|index| self.set(kernel, index, Split::default()))
    }

    /// Returns the counts since the last call.
    pub(crate) fn take(&mut self, kernel: &mut Maps) -> Result<Vec<SplitCounts>, DataplaneError> {
        if !self.used().is_empty() {
            self.collect(kernel)?;
        }
        Ok(std::mem::take(&mut self.waiting))
    }

    /// Returns the indexes of the splits that exist.
    fn used(&self) -> Vec<u32> {
        let records = (0..).zip(&self.records);
        let used = records.filter(|(_, record)| record.arm_count != 0);
        used.map(|(index, _)| index).collect()
    }

    fn set(&mut self, kernel: &mut Maps, index: u32, record: Split) -> Result<(), DataplaneError> {
        let written = kernel.splits.set(index, &Raw(record), 0);
        written.map_err(map_error(maps::SPLITS))?;
        self.records[index as usize] = record;
        Ok(())
    }

    /// Adds the new counts of all splits to the waiting ones.
    fn collect(&mut self, kernel: &mut Maps) -> Result<(), DataplaneError> {
        let cells = kernel.units.iter();
        let cells = cells.filter(|cell| cell.load(Ordering::Relaxed) != 0);
        let sampled: Vec<_> = cells
            .map(|cell| SampledUnit(cell.swap(0, Ordering::Relaxed)))
            .collect();
        for index in self.used() {
            let record = self.records[index as usize];
            let first = maps::arm_index(index, 0);
            let units = sampled.iter().filter_map(|unit| {
                let arm = unit.arm_index().checked_sub(first)?;
                (arm < record.arm_count).then_some((arm as usize, unit.hash()))
            });
            let counts = SplitCounts {
                experiment: record.experiment,
                stage: record.stage,
                arms: self.new_counts(kernel, first, record.arm_count as usize)?,
                units: units.collect(),
            };
            let times = counts.units.len().div_ceil(MAX_UNITS_PER_READING);
            let mut groups = counts.arms.iter().flatten();
            let is_new = times > 0 || groups.any(|group| *group != GroupCounters::default());
            if is_new && self.waiting.len() < MAX_WAITING {
                self.waiting.push(counts);
            }
            if times > 1 {
                let sample_bound = record.sample_bound / times.next_power_of_two() as u32;
                // All other bytes stay the same, so concurrent readers are not affected.
                let lowered = Split {
                    sample_bound,
                    ..record
                };
                self.set(kernel, index, lowered)?;
            }
        }
        Ok(())
    }

    /// Returns what the counters of these arms have gained since the last reading.
    fn new_counts(
        &mut self,
        kernel: &Maps,
        first: u32,
        arms: usize,
    ) -> Result<Vec<[GroupCounters; GROUPS]>, DataplaneError> {
        let mut counts = read_counters(kernel, first, arms)?;
        let last = &mut self.last[first as usize * GROUPS..];
        for (count, last) in counts.iter_mut().zip(last) {
            let before = std::mem::replace(last, *count);
            *count = combined(*count, before, u64::wrapping_sub);
        }
        Ok(counts.as_chunks().0.to_vec())
    }
}

/// Returns the counters of each group of these arms, summed over all CPUs.
fn read_counters(
    kernel: &Maps,
    first: u32,
    arms: usize,
) -> Result<Vec<GroupCounters>, DataplaneError> {
    let keys: Vec<u32> = (first * GROUPS as u32..).take(arms * GROUPS).collect();
    let mut sums = vec![GroupCounters::default(); keys.len()];
    let read = kernel.group_counters.read(&keys, |index, of_cpus| {
        for counters in of_cpus {
            sums[index] = combined(sums[index], *counters, u64::wrapping_add);
        }
    });
    read.map_err(|source| DataplaneError::System {
        what: "reading the counters of experiments",
        source,
    })?;
    Ok(sums)
}

fn combined(a: GroupCounters, b: GroupCounters, with: fn(u64, u64) -> u64) -> GroupCounters {
    GroupCounters {
        packets: with(a.packets, b.packets),
        dropped: with(a.dropped, b.dropped),
        syns: with(a.syns, b.syns),
        reconnects: with(a.reconnects, b.reconnects),
    }
}

/// Compiles a split.
fn record(split: &policy::Split, sample_bound: u32) -> Split {
    let assignment = &split.assignment;
    let slots = |range: &std::ops::Range<u16>| Slots {
        first: range.start,
        count: range.end.saturating_sub(range.start),
    };
    let mask = |length: u8| (!u64::MAX.unbounded_shr(length.into())).swap_bytes();
    Split {
        layer_seed: assignment.seeds.layer,
        arm_seed: assignment.seeds.arm,
        group_seed: assignment.seeds.group,
        mask6: mask(assignment.source.length_v6),
        mask4: mask(assignment.source.length_v4) as u32,
        sample_bound,
        layer: slots(&assignment.layer),
        arms: std::array::from_fn(|arm| assignment.arms.get(arm).map(slots).unwrap_or_default()),
        arm_count: assignment.arms.len() as u32,
        experiment: split.id,
        stage: split.stage,
        ..Split::default()
    }
}

/// Adds the condition of a limit under experiment to its rule.
pub(crate) fn with_arms(rule: Rule, arms: Option<&Arms>) -> Rule {
    let Some(arms) = arms else {
        return rule;
    };
    let one = |split: usize, arm: usize| ArmSet::one(split as u32, arm as u32);
    let (first, others) = arms.watched_by.split_first().unwrap_or((&0, &[]));
    let excluded = match &arms.sources {
        ArmSources::Except(arms) => {
            let arms = arms.iter().map(|(split, arm)| one(*split, *arm));
            arms.fold(ArmSet::default(), ArmSet::with)
        }
        ArmSources::Only(split, arm) => ArmSet::all_of(*split as u32).without(one(*split, *arm)),
        ArmSources::Nobody => ArmSet::all_of(*first as u32),
    };
    Rule {
        split: *first as u8 + 1,
        other_splits: others.iter().map(|split| 1 << split).sum(),
        excluded,
        ..rule
    }
}

/// Returns the [alternative](Rule::alternative) of each limit that has one, by their indexes. A limit
/// in force is followed by those of the arms that replace it and match the same packets.
pub(crate) fn alternatives(policy: &Policy) -> BTreeMap<usize, usize> {
    let packets = |limit: &Limit| {
        let matches = Match {
            arms: None,
            ..limit.matches.clone()
        };
        // Limits of connections match fewer packets.
        (matches, limit.cost, limit.quic)
    };
    let mut alternatives = BTreeMap::new();
    // The latest limit of each chain. Limits in force come before those of arms.
    let mut latest: BTreeMap<LimitId, usize> = BTreeMap::new();
    for (index, limit) in policy.limits.iter().enumerate() {
        let Some(arms) = &limit.matches.arms else {
            continue;
        };
        let Some(replaced) = arms.replaces else {
            latest.insert(limit.id, index);
            continue;
        };
        if let Some(latest) = latest.get_mut(&replaced)
            && packets(&policy.limits[*latest]) == packets(limit)
        {
            alternatives.insert(std::mem::replace(latest, index), index);
        }
    }
    alternatives
}
