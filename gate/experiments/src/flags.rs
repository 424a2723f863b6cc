//! The value of each flag in force, and in the arms of experiments.

use std::{collections::BTreeMap, sync::Arc};

use http::HeaderValue;
use weir_model::requests::{FlagValue, Requests};

use crate::{enrolment::Enrolment, live::Live};

/// The flags of one policy.
#[derive(Default)]
pub struct Flags {
    by_name: BTreeMap<String, Arc<FlagArms>>,
    /// The experiments whose arms change nothing. Every evaluation is an exposure to them.
    unchanging: Vec<Arc<Live>>,
}

/// One flag.
#[derive(Clone)]
pub struct FlagArms {
    in_force: Prepared,
    /// The experiments that set it, with its value in each arm. They share a layer, so a user is in at most one.
    experiments: Vec<(Arc<Live>, Vec<Prepared>)>,
}

/// A value in the forms in which it is sent.
#[derive(Clone)]
pub struct Prepared {
    pub json: String,
    /// `None` if it is empty.
    pub header: Option<HeaderValue>,
}

impl Prepared {
    fn new(value: &FlagValue) -> Self {
        Self {
            json: value.json.clone(),
            header: value
                .in_header
                .parse()
                .ok()
                .filter(|_| !value.in_header.is_empty()),
        }
    }

    /// Returns its text in a header.
    pub fn text(&self) -> &str {
        self.header
            .as_ref()
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    }
}

/// The value of a flag for one user.
pub struct Evaluation<'f> {
    /// The flag's name.
    pub flag: &'f str,
    /// Its value for this user.
    pub value: &'f Prepared,
    /// The names of the experiment and of the arm that gave the value.
    pub split: Option<[&'f str; 2]>,
}

impl Flags {
    pub(crate) fn new(in_force: &Requests) -> Self {
        let flags = in_force.flags.iter().map(|flag| {
            (
                flag.name.clone(),
                Arc::new(FlagArms {
                    in_force: Prepared::new(&flag.value),
                    experiments: Vec::new(),
                }),
            )
        });
        Self {
            by_name: flags.collect(),
            unchanging: Vec::new(),
        }
    }

    /// Adds an experiment, of which `arms` has the document of each arm.
    pub(crate) fn add(&mut self, live: &Arc<Live>, arms: &[Requests]) {
        let experiment = &live.record.experiment;
        if experiment.edits().next().is_none() {
            self.unchanging.push(live.clone());
        }
        for (name, flag) in &mut self.by_name {
            if experiment.flags().any(|set| set == name) {
                let values = arms
                    .iter()
                    .map(|arm| {
                        let own = arm.flag_position(name).filter(|_| live.arms_differ());
                        own.map_or_else(
                            || flag.in_force.clone(),
                            |position| Prepared::new(&arm.flags[position].value),
                        )
                    })
                    .collect();
                Arc::make_mut(flag).experiments.push((live.clone(), values));
            }
        }
    }

    /// Returns the flag with this name.
    pub fn find(&self, name: &str) -> Option<&Arc<FlagArms>> {
        self.by_name.get(name)
    }

    /// Returns the names of all flags.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }

    /// Returns the value of a flag for a call, and exposes its user.
    pub fn evaluate(&self, name: &str, user: Option<&str>) -> Option<Evaluation<'_>> {
        let (flag, arms) = self.by_name.get_key_value(name)?;
        for live in &self.unchanging {
            user.and_then(|user| live.expose_by_call(user));
        }
        let of_arm = arms.experiments.iter().find_map(|(live, values)| {
            let arm = live.expose_by_call(user?).filter(|_| live.arms_differ())?;
            let experiment = &live.record.experiment;
            Some((
                &values[arm],
                [experiment.name.as_str(), &experiment.arms[arm].name],
            ))
        });
        let (value, split) = of_arm.unzip();
        Some(Evaluation {
            flag,
            value: value.unwrap_or(&arms.in_force),
            split,
        })
    }
}

impl FlagArms {
    /// Returns the value for a request.
    #[inline]
    pub fn value(&self, enrolment: &Enrolment) -> &Prepared {
        let of_arm = self
            .experiments
            .iter()
            .find_map(|(live, values)| values.get(enrolment.arm_in(live)?));
        of_arm.unwrap_or(&self.in_force)
    }
}
