//! The resources of a fleet over time, and the verdict on their growth.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::Result;

use crate::{
    finding::{Finding, MORE},
    fleet::Fleet,
    process,
};

/// The samples of which only the least counts. They span a minute, in which ZooKeeper deletes its empty containers.
const WINDOW: usize = 15;
/// The bar for the growth of memory in the last third, in per cent.
const MAX_MEMORY_GROWTH: f64 = 2.0;

/// The samples of each resource.
#[derive(Debug, Default)]
pub(super) struct Growth {
    counts: BTreeMap<String, Vec<u64>>,
    memory_kib: BTreeMap<String, Vec<u64>>,
}

impl Growth {
    /// Measures ZooKeeper, and the programs of the leader and of a follower.
    pub(super) fn sample(&mut self, fleet: &Fleet, hosts: [usize; 2]) -> Result<()> {
        // A busy server may not answer in time, and the other samples of its window remain.
        self.counts
            .entry("znodes".to_owned())
            .or_default()
            .push(fleet.ensemble.count_znodes().unwrap_or(u64::MAX));
        for (role, host) in ["first", "second"].into_iter().zip(hosts) {
            for (program, (pid, state)) in
                ["node", "gate"].into_iter().zip(fleet.programs_of(host)?)
            {
                let of = |resource| format!("{resource} of the {role} {program}");
                self.counts
                    .entry(of("descriptors"))
                    .or_default()
                    .push(fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64);
                self.counts
                    .entry(of("files"))
                    .or_default()
                    .push(count_files(&state));
                self.memory_kib
                    .entry(of("memory"))
                    .or_default()
                    .push(process::memory_kib(pid, "RssAnon")?);
            }
        }
        Ok(())
    }

    /// Returns the latest samples in one line.
    pub(super) fn latest(&self) -> String {
        let last = |all: &BTreeMap<String, Vec<u64>>| {
            Vec::from_iter(all.values().filter_map(|samples| samples.last().copied()))
        };
        format!(
            "descriptors, files and znodes {:?}; memory in KiB {:?}",
            last(&self.counts),
            last(&self.memory_kib)
        )
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let counts = self.counts.iter().map(|(name, samples)| {
            let added = earlier_and_last(samples).map(|(earlier, last)| last - earlier);
            Finding::new(
                format!("{name} above the earlier maximum"),
                added,
                (-MORE, 0.0),
                "",
            )
        });
        let memory = self.memory_kib.iter().map(|(name, samples)| {
            let percent =
                earlier_and_last(samples).map(|(earlier, last)| 100.0 * (last / earlier - 1.0));
            Finding::new(
                format!("growth of the {name}"),
                percent,
                (-MORE, MAX_MEMORY_GROWTH),
                "%",
            )
        });
        counts.chain(memory).collect()
    }
}

/// Returns the maxima of the first two thirds and of the last one, without what lasts less than a window.
fn earlier_and_last(samples: &[u64]) -> Option<(f64, f64)> {
    let most = |part: &[u64]| {
        part.windows(WINDOW.min(part.len()).max(1))
            .filter_map(|window| window.iter().min())
            .max()
            .map(|most| *most as f64)
    };
    let (earlier, last) = samples.split_at(samples.len() - samples.len() / 3);
    most(earlier).zip(most(last))
}

fn count_files(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| 1 + count_files(&entry.path())).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_leak_shows_and_a_short_peak_does_not() {
        let leak = Vec::from_iter((0..300).map(|sample| 50 + sample / 90));
        assert_eq!(earlier_and_last(&leak), Some((52.0, 53.0)));

        let mut steady = vec![50; 300];
        steady[250..260].fill(70);
        assert_eq!(earlier_and_last(&steady), Some((50.0, 50.0)));
        assert_eq!(earlier_and_last(&[]), None);
    }
}
