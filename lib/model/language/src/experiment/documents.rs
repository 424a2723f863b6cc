//! The documents in force, and those that arms enforce in their place.

use std::{collections::BTreeMap, sync::OnceLock};

use weir_model::{
    experiment::{Arm, Edit, Experiment, Keys, Phase, Record, Section},
    policy::Split,
    requests::Requests,
};

use super::outline::Outline;
use crate::{Need, Problem, Scope, requests, splits};

/// The two documents of a fleet.
#[derive(Clone)]
pub struct Documents<'t> {
    /// The limits file, without the arms of experiments.
    pub(super) limits: &'t str,
    pub(super) requests: &'t str,
    limits_outline: Outline,
    requests_outline: Outline,
    parsed_requests: OnceLock<Result<Requests, String>>,
}

/// The relation of an experiment to the documents in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparability {
    /// All entries that it compares are still those of its first arm.
    Comparable,
    /// They are those of the arm at this position.
    Adopted(usize),
    /// They have changed in another way, or an arm is no longer valid.
    Superseded,
}

impl<'t> Documents<'t> {
    /// Reads the stored texts of the limits file and the requests file.
    #[must_use]
    pub fn new(limits: &'t str, requests: &'t str) -> Self {
        let limits = splits::base(limits);
        Self {
            limits,
            requests,
            limits_outline: Outline::of(limits),
            requests_outline: Outline::of(requests),
            parsed_requests: OnceLock::new(),
        }
    }

    /// Reads a requests file, beside which there are no packet limits.
    #[must_use]
    pub fn of_requests(requests: &'t str) -> Self {
        Self::new("version = 1\n", requests)
    }

    pub(super) const fn outline(&self, section: Section) -> &Outline {
        match section.is_for_packets() {
            true => &self.limits_outline,
            false => &self.requests_outline,
        }
    }

    /// Returns the content of the requests file, or its first problem. Only the first call parses it.
    pub(super) fn parsed_requests(&self) -> Result<&Requests, &String> {
        self.parsed_requests
            .get_or_init(|| parse_requests(self.requests))
            .as_ref()
    }

    /// Compares the entries of an experiment with those in force.
    #[must_use]
    pub fn standing(&self, experiment: &Experiment) -> Comparability {
        let is_in_force = |arm: &Arm| {
            entries_of(experiment, arm)
                .all(|((section, name), keys)| self.outline(section).has(section, name, keys))
        };
        // An arm may need entries that it does not change, such as the service of its route.
        let is_valid = |arm: &Arm| match self.requests_with(&arm.edits) {
            Ok(Some(text)) => requests::parse(&text, requests::Scope::Fleet).is_ok(),
            unchanged => unchanged.is_ok(),
        };
        match experiment.arms.iter().position(is_in_force) {
            Some(0) if !experiment.arms.iter().all(is_valid) => Comparability::Superseded,
            Some(0) => Comparability::Comparable,
            Some(arm) => Comparability::Adopted(arm),
            None => Comparability::Superseded,
        }
    }

    /// Returns the entries that the files must get for an arm to be in force, as TOML; nothing if they have them.
    #[must_use]
    pub fn edit_for(&self, experiment: &Experiment, arm: usize) -> String {
        let entries: BTreeMap<_, _> = entries_of(experiment, &experiment.arms[arm]).collect();
        let differing = entries
            .into_iter()
            .filter(|&((section, name), keys)| !self.outline(section).has(section, name, keys));
        let texts = Vec::from_iter(differing.map(|((section, name), keys)| {
            let table = section.table();
            let Some(keys) = keys else {
                return format!("# Remove the [[{table}]] with the name \"{name}\".\n");
            };
            let others = keys.iter().filter(|(key, _)| *key != "name");
            let lines = Vec::from_iter(others.map(|(key, value)| format!("{key} = {value}\n")));
            format!("[[{table}]]\nname = \"{name}\"\n{}", lines.concat())
        }));
        texts.join("\n")
    }

    /// Returns the limits file with these edits; `None` if they change nothing in it.
    ///
    /// # Errors
    ///
    /// A sentence, if an entry is neither as before an edit nor as after it.
    pub fn limits_with(&self, edits: &[Edit]) -> Result<Option<String>, String> {
        edited(&self.limits_outline, edits, true)
    }

    /// Returns the requests file with these edits; `None` if they change nothing in it.
    ///
    /// # Errors
    ///
    /// As [`Self::limits_with`].
    pub fn requests_with(&self, edits: &[Edit]) -> Result<Option<String>, String> {
        edited(&self.requests_outline, edits, false)
    }

    /// Returns the newest key that hosts must be able to read in the requests documents of these arms.
    #[must_use]
    pub fn need_of_requests(&self, arms: &[Arm]) -> Option<Need> {
        let texts = arms
            .iter()
            .filter_map(|arm| self.requests_with(&arm.edits).ok()?);
        let needs = texts.filter_map(|text| requests::check(&text, requests::Scope::Fleet).need);
        needs.max_by_key(|need| need.level)
    }
}

/// Returns each entry that an experiment compares, as one of its arms has it.
fn entries_of<'e>(
    experiment: &'e Experiment,
    arm: &'e Arm,
) -> impl Iterator<Item = ((Section, &'e str), Option<&'e Keys>)> {
    experiment.edits().map(|edit| {
        let own = arm.edits.iter().find(|own| own.is_for_entry_of(edit));
        (
            (edit.section, edit.name.as_str()),
            own.map_or(&edit.before, |own| &own.after).as_ref(),
        )
    })
}

fn edited(
    in_force: &Outline,
    edits: &[Edit],
    is_for_packets: bool,
) -> Result<Option<String>, String> {
    let mut outline = None;
    for edit in edits {
        let has = |keys: &Option<Keys>| in_force.has(edit.section, &edit.name, keys.as_ref());
        if edit.section.is_for_packets() != is_for_packets || has(&edit.after) {
            continue;
        }
        if !has(&edit.before) {
            let (table, name) = (edit.section.table(), &edit.name);
            return Err(format!(
                "{table} \"{name}\" has changed since the experiment began"
            ));
        }
        outline.get_or_insert_with(|| in_force.clone()).apply(edit);
    }
    Ok(outline.as_ref().map(ToString::to_string))
}

/// Returns the requests document that an arm enforces, from the text of the one in force.
///
/// # Errors
///
/// A sentence, if the arm does not fit that document.
pub fn edited_requests(in_force: &str, arm: &Arm) -> Result<Requests, String> {
    let text = edited(&Outline::of(in_force), &arm.edits, false)?;
    parse_requests(text.as_deref().unwrap_or(in_force))
}

/// Parses a requests document of a fleet. The error is its first problem, as a [`sentence`].
pub(super) fn parse_requests(text: &str) -> Result<Requests, String> {
    requests::parse(text, requests::Scope::Fleet).map_err(|problems| sentence(&problems))
}

/// Returns the limits document to store: its limits, and the arms of these experiments that change them.
///
/// # Errors
///
/// A sentence that says why the arms cannot be enforced.
pub fn with_arms(stored: &str, records: &[Record]) -> Result<String, String> {
    let base = splits::base(stored);
    let is_enforced = |one: &&Record| one.phase.is_live() && one.experiment.changes_packets();
    let records: Vec<&Record> = records.iter().filter(is_enforced).collect();
    if records.is_empty() {
        return Ok(base.to_string());
    }
    let outline = Outline::of(base);
    let split = |record: &Record| {
        let arms = &record.experiment.arms;
        let texts = arms.iter().skip(1).map(|arm| {
            let text = edited(&outline, &arm.edits, true)?;
            Ok(text.unwrap_or_else(|| base.to_string()))
        });
        let split = Split {
            experiment: record.experiment.name.clone(),
            id: record.id.0,
            stage: record.stage(),
            is_warming_up: record.phase == Phase::WarmingUp,
            arm_names: arms.iter().map(|arm| arm.name.clone()).collect(),
            assignment: record.assignment.clone(),
        };
        Ok((split, texts.collect::<Result<_, String>>()?))
    };
    let all: Result<Vec<_>, String> = records.into_iter().map(split).collect();
    splits::with_splits(Scope::Fleet, base, &all?)
}

/// Returns the first problem of a generated document, without its position, which no user can look up.
pub(super) fn sentence(problems: &[Problem]) -> String {
    let described = |problem: &Problem| match &problem.suggestion {
        Some(suggestion) => format!("{}; {suggestion}", problem.message),
        None => problem.message.clone(),
    };
    problems.first().map(described).unwrap_or_default()
}
