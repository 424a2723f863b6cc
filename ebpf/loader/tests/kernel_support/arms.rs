//! Policies under experiment.

use std::ops::Range;

use weir_language::{Scope, splits::with_splits};
use weir_model::{
    Policy,
    experiment::{Assignment, Seeds},
    policy::Split,
};

/// Returns a running experiment whose arms have these slots.
pub fn split(id: u64, arms: &[Range<u16>]) -> Split {
    let seeds = Seeds {
        layer: 0x9e37_79b9_7f4a_7c15,
        arm: weir_bucket::mix(id),
        group: weir_bucket::mix(!id),
    };
    let name = format!("e{id}");
    Split {
        id,
        stage: 1,
        is_warming_up: false,
        arm_names: (0..arms.len()).map(|arm| format!("a{arm}")).collect(),
        assignment: Assignment::new(&name, None, seeds, arms.to_vec()),
        experiment: name,
    }
}

/// Returns the policy of these `[[limit]]` tables, and of splits with those of their further arms.
pub fn under_experiment(in_force: &str, splits: &[(&Split, &[String])]) -> Policy {
    let document = |limits: &str| format!("version = 1\n{limits}");
    let splits = splits.iter().map(|(split, arms)| {
        let arms = arms.iter().map(|limits| document(limits));
        ((*split).clone(), arms.collect())
    });
    let splits: Vec<_> = splits.collect();
    weir_language::parse(&with_splits(Scope::Fleet, &document(in_force), &splits).unwrap()).unwrap()
}
