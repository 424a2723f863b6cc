//! The arms of packet limits on this host: their counts for the leader, and a source's arm for operators.

use std::net::IpAddr;

use weir_experiment::{Counter, Tally, TallyKey};
use weir_loader::SplitCounts;
use weir_model::policy::{ArmSources, Arms, Split};
use weir_proto::admin::v1;

/// Converts the kernel's counts of an experiment.
pub(super) fn tally(counts: &SplitCounts) -> (TallyKey, Tally) {
    let mut tally = Tally::new(counts.arms.len());
    for (arm, groups) in counts.arms.iter().enumerate() {
        for (group, counted) in groups.iter().enumerate() {
            tally.add(arm, group, Counter::Packets, counted.packets);
            tally.add(arm, group, Counter::Dropped, counted.dropped);
            tally.add(arm, group, Counter::Syns, counted.syns);
            tally.add(arm, group, Counter::Reconnects, counted.reconnects);
        }
    }
    for (arm, hash) in &counts.units {
        tally.sample(*arm, *hash);
    }
    let key = TallyKey {
        experiment: counts.experiment,
        stage: counts.stage,
    };
    (key, tally)
}

/// Returns the place of a source in an experiment. `source` is `None` if its arm must stay secret.
pub(super) fn explained(split: &Split, source: Option<IpAddr>) -> v1::ExplainedExperiment {
    let arm = source.and_then(|source| split.arm_of(source));
    v1::ExplainedExperiment {
        name: split.experiment.clone(),
        arm: arm.map(|arm| split.arm_names[arm].clone()),
        is_arm_hidden: source.is_none(),
        is_warming_up: split.is_warming_up,
    }
}

/// Returns the reason why a limit under experiment does not apply to a source; `None` if it may.
pub(super) fn reason_for_no_effect(arms: &Arms, source: Option<IpAddr>) -> Option<String> {
    let named = |split: usize, arm: usize| {
        let split = &arms.splits[split];
        format!("arm {} of {}", split.arm_names[arm], split.experiment)
    };
    match &arms.sources {
        ArmSources::Nobody => Some("its experiment is warming up".to_owned()),
        _ if arms.include(source?) => None,
        ArmSources::Only(split, arm) => {
            Some(format!("the source is not in {}", named(*split, *arm)))
        }
        ArmSources::Except(others) => {
            let source = source?;
            let is_own =
                |(split, arm): &&(usize, usize)| arms.splits[*split].arm_of(source) == Some(*arm);
            let (split, arm) = others.iter().find(is_own)?;
            let own = named(*split, *arm);
            Some(format!(
                "the source is in {own}, which changes or removes it"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use weir_abi::{GroupCounters, maps::GROUPS};
    use weir_language::{Scope, splits::with_splits};
    use weir_model::experiment::{Assignment, Seeds};

    use super::*;

    #[test]
    fn each_counter_of_the_kernel_has_its_place_in_a_tally() {
        let mut arms = vec![[GroupCounters::default(); GROUPS]; 2];
        arms[1][5] = GroupCounters {
            packets: 9,
            dropped: 4,
            syns: 3,
            reconnects: 1,
        };
        let (key, tally) = tally(&SplitCounts {
            experiment: 7,
            stage: 1,
            arms,
            units: vec![(1, 1 << 40), (1, 2 << 40)],
        });
        assert_eq!((key.experiment, key.stage), (7, 1));
        let counters = [
            Counter::Packets,
            Counter::Dropped,
            Counter::Syns,
            Counter::Reconnects,
        ];
        assert_eq!(counters.map(|one| tally.groups(1, one)[5]), [9, 4, 3, 1]);
        assert_eq!(tally.sampled_units(), [0, 2]);
    }

    #[test]
    fn reasons_name_the_arm_unless_it_is_secret() {
        let document = |rate| {
            format!("version = 1\n[[limit]]\nname = \"a\"\nper = {{}}\nrate = \"{rate} packets/s\"")
        };
        let seeds = Seeds {
            layer: 1,
            arm: 2,
            group: 3,
        };
        let reasons = |arms, is_warming_up, source| {
            let split = Split {
                experiment: "faster".to_owned(),
                id: 1,
                stage: 1,
                is_warming_up,
                arm_names: vec!["now".to_owned(), "new".to_owned()],
                assignment: Assignment::new("faster", None, seeds, arms),
            };
            let shown = explained(&split, source).arm;
            let stored = with_splits(Scope::Fleet, &document(10), &[(split, vec![document(20)])]);
            let policy = weir_language::parse(&stored.unwrap()).unwrap();
            let arms = policy.limits.iter().flat_map(|limit| &limit.matches.arms);
            let reasons = arms.map(|arms| reason_for_no_effect(arms, source));
            let all = [shown].into_iter().chain(reasons);
            all.map(Option::unwrap_or_default).collect::<Vec<_>>()
        };
        let source = Some(IpAddr::from([192, 0, 2, 1]));
        let (now, new) = (|| vec![0..10_000, 0..0], || vec![0..0, 0..10_000]);
        let not_in_new = "the source is not in arm new of faster";
        assert_eq!(reasons(now(), false, source), ["now", "", not_in_new]);
        assert_eq!(reasons(vec![0..0; 2], false, source), ["", "", not_in_new]);
        let in_new = "the source is in arm new of faster, which changes or removes it";
        assert_eq!(reasons(new(), false, source), ["new", in_new, ""]);
        let warming_up = "its experiment is warming up";
        assert_eq!(reasons(new(), true, source), ["new", "", warming_up]);
        assert_eq!(reasons(new(), false, None), ["", "", ""]);
    }
}
