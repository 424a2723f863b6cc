//! The changes that restore a backup in a fleet.
//!
//! Data that only the fleet has stays, and versions only grow.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use weir_model::{
    PolicyVersion,
    experiment::{Record, ResultPart},
    names::join_names,
    requests::{MAX_KEYS, Override, RevokedKeys},
};

use super::{
    contents::{Contents, Stored, Versions, WithoutArms},
    table::SavedTable,
};
use crate::zookeeper::{
    Ban,
    origin::Origin,
    path,
    policy::{HISTORY_MAX, json},
    store::catch_up,
    table::Row,
};

/// A kind of data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The limits file in force.
    Limits,
    /// Its other versions.
    LimitsHistory,
    /// The requests file in force.
    Requests,
    /// Its other versions.
    RequestsHistory,
    /// API keys.
    ApiKeys,
    /// The records of experiments.
    Experiments,
    /// Bans that have not ended.
    Bans,
    /// Overrides of customers that have not ended.
    Overrides,
    /// All other znodes.
    Other,
}

/// The treatment of a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The fleet lacks the data.
    Add,
    /// The fleet has other data, which is lost.
    Replace,
    /// The fleet has newer data, which its nodes have carried over a loss of ZooKeeper. It stays.
    Keep,
}

/// One difference between a fleet and a backup.
#[derive(Clone, Debug)]
pub struct Step {
    /// The kind of data.
    pub subject: Subject,
    /// Its treatment.
    pub action: Action,
    /// The number of versions, keys, experiments, bans, overrides or znodes.
    pub count: usize,
    /// The data, for people. It contains names from the backup as they are.
    pub description: String,
}

/// A document that comes into force.
pub struct Activation {
    /// Its text. That of limits has no arms.
    pub text: String,
    /// The version that it replaces; 0 is none.
    pub replaces: PolicyVersion,
    /// Its version in the backup. It keeps this number unless the fleet has used it.
    pub(super) version: PolicyVersion,
    pub(super) origin: Origin,
}

/// The changes of one document.
#[derive(Default)]
pub(super) struct DocumentPlan {
    pub(super) activation: Option<Activation>,
    /// The version to which `weir rollback` returns, if the fleet has none.
    pub(super) before: Option<PolicyVersion>,
}

/// The changes that restore a backup.
#[derive(Default)]
pub struct Plan {
    /// The differences.
    pub steps: Vec<Step>,
    /// Warnings, one line each.
    pub warnings: Vec<String>,
    /// The bans to add. The caller stores them in their table.
    pub bans: Vec<Ban>,
    /// The overrides to add, likewise.
    pub overrides: Vec<Override>,
    /// The states that the table of bans [includes](crate::zookeeper::table::Table::include) afterwards.
    pub ban_states: Vec<(u8, i64)>,
    /// The same for the overrides.
    pub override_states: Vec<(u8, i64)>,
    pub(super) limits: DocumentPlan,
    pub(super) requests: DocumentPlan,
    /// Changes of keys by id, in their order: the record to add, or `None` for a deletion.
    pub(super) keys: Vec<(String, Option<Vec<u8>>)>,
    /// The time of the fleet's keys for which the changes were made.
    pub(super) keys_found_ms: i64,
    /// The time of the backup's keys, if they are newer than the fleet's. A host that returns with still newer keys
    /// then prevails.
    pub(super) keys_recovered_from_ms: Option<i64>,
    /// The revoked keys that the backup remembers. They join those of the fleet, which changes no key.
    pub(super) revoked_keys: RevokedKeys,
    pub(super) experiments: Option<ExperimentsPlan>,
    /// The fence above which later ones have to be.
    pub(super) highest_fence: u64,
    /// Missing znodes, each after its parent.
    pub(super) created: Vec<(String, Arc<[u8]>)>,
    /// Znodes that get other data.
    pub(super) overwritten: Vec<(String, Arc<[u8]>)>,
}

/// The change of the records of experiments.
pub(super) struct ExperimentsPlan {
    pub(super) found: Vec<Record>,
    pub(super) records: Vec<Record>,
}

/// The two sides of a restore.
struct Sides<'c> {
    backup: &'c Contents,
    fleet: &'c Contents,
    /// The time of the backup, in milliseconds since 1970.
    taken_at_ms: i64,
    is_forced: bool,
}

/// The properties in which the two documents differ.
struct Document {
    name: &'static str,
    directory: &'static str,
    subjects: [Subject; 2],
    versions: fn(&Contents) -> &Versions,
    /// Returns the part of a stored text that its author wrote.
    authored: fn(&str) -> &str,
}

/// The properties in which the two tables differ.
struct TableKind<R> {
    noun: &'static str,
    subject: Subject,
    table: fn(&Contents) -> &SavedTable<R>,
    name: fn(&R) -> String,
}

const BANS: TableKind<Ban> = TableKind {
    noun: "ban",
    subject: Subject::Bans,
    table: |contents| &contents.bans,
    name: |ban| ban.prefix.to_string(),
};

const OVERRIDES: TableKind<Override> = TableKind {
    noun: "override",
    subject: Subject::Overrides,
    table: |contents| &contents.overrides,
    name: |one| format!("{} {}", one.customer, one.setting.subject()),
};

impl Plan {
    /// Compares a backup with a fleet. With `is_forced`, no step is [`Action::Keep`].
    ///
    /// # Errors
    ///
    /// The reason why the backup cannot be restored now.
    pub fn new(
        backup: &Contents,
        (taken_at_ms, now_ms): (i64, u64),
        fleet: &Contents,
        is_forced: bool,
        without_arms: WithoutArms,
    ) -> Result<Self, String> {
        let sides = Sides {
            backup,
            fleet,
            taken_at_ms,
            is_forced,
        };
        let mut plan = Self {
            highest_fence: backup.highest_fence,
            revoked_keys: backup.revoked_keys.clone(),
            ban_states: backup.bans.states_missing_in(&fleet.bans),
            override_states: backup.overrides.states_missing_in(&fleet.overrides),
            ..Self::default()
        };
        let limits = Document {
            name: "limits file",
            directory: path::POLICY,
            subjects: [Subject::Limits, Subject::LimitsHistory],
            versions: |contents| &contents.limits,
            authored: without_arms,
        };
        let requests = Document {
            name: "requests file",
            directory: path::REQUESTS,
            subjects: [Subject::Requests, Subject::RequestsHistory],
            versions: |contents| &contents.requests,
            authored: |text| text,
        };
        plan.limits = plan.compare_document(&sides, &limits)?;
        plan.requests = plan.compare_document(&sides, &requests)?;
        plan.compare_keys(&sides)?;
        plan.compare_experiments(&sides);
        plan.bans = plan.compare_table(&sides, &BANS, now_ms);
        plan.overrides = plan.compare_table(&sides, &OVERRIDES, now_ms);
        plan.compare_other(&sides);
        if backup
            .seed
            .zip(fleet.seed)
            .is_some_and(|(old, new)| old != new)
        {
            plan.warnings.push(
                "the gates count under another seed than at the time of the backup, so their counters have begun \
                 anew since then; the present counters stay"
                    .to_owned(),
            );
        }
        Ok(plan)
    }

    /// Returns true if data of the fleet would be lost.
    #[must_use]
    pub fn replaces_data(&self) -> bool {
        self.steps.iter().any(|step| step.action == Action::Replace)
    }

    /// Returns the limits document that comes into force.
    #[must_use]
    pub const fn limits(&self) -> Option<&Activation> {
        self.limits.activation.as_ref()
    }

    /// Returns the requests document that comes into force.
    #[must_use]
    pub const fn requests(&self) -> Option<&Activation> {
        self.requests.activation.as_ref()
    }

    /// Returns true if the records of experiments change, and any runs afterwards.
    #[must_use]
    pub fn starts_experiments(&self) -> bool {
        let mut records = self.experiments.iter().flat_map(|plan| &plan.records);
        records.any(|record| record.phase.is_live())
    }

    fn step(&mut self, subject: Subject, action: Action, count: usize, description: String) {
        if count > 0 {
            self.steps.push(Step {
                subject,
                action,
                count,
                description,
            });
        }
    }

    fn compare_document(
        &mut self,
        sides: &Sides<'_>,
        document: &Document,
    ) -> Result<DocumentPlan, String> {
        let Document { name, authored, .. } = document;
        let [backup, fleet] = [sides.backup, sides.fleet].map(document.versions);
        let (version, replaces) = (backup.confirmed(), fleet.in_force);
        let Some(wanted) = backup.stored.get(&version) else {
            return Ok(DocumentPlan::default());
        };
        let present = fleet.stored.get(&replaces);
        let is_same = present.is_some_and(|present| present.digest == wanted.digest);
        let is_carried_over = |present: &Stored| {
            present.origin.is_recovered
                && present.created_at_ms > sides.taken_at_ms
                && replaces > version
        };
        let action = match present {
            Some(_) if is_same => (replaces < version).then_some(Action::Add),
            Some(present) => Some(sides.conflict(is_carried_over(present))),
            None => Some(Action::Add),
        };
        if let Some(action) = action {
            let description = match action {
                Action::Add => format!("revision {version} of the {name}"),
                Action::Replace => {
                    format!(
                        "revision {replaces} of the {name}, by revision {version} of the backup"
                    )
                }
                Action::Keep => {
                    format!("revision {replaces} of the {name}; the backup has revision {version}")
                }
            };
            self.step(document.subjects[0], action, 1, description);
        }
        let activation = action
            .filter(|action| *action != Action::Keep)
            .map(|_| Activation {
                text: authored(&wanted.text).to_owned(),
                replaces,
                version,
                origin: wanted.restored_origin(),
            });
        if activation.is_some() && fleet.trial.is_some() {
            return Err(format!(
                "revision {replaces} of the {name} waits to be confirmed; confirm it or roll it back first"
            ));
        }
        let in_force = activation
            .as_ref()
            .map_or(replaces, |_| version.max(replaces.next()));
        let history = self.compare_history(sides, document, in_force);
        let before = if is_same || present.is_none() {
            backup.before
        } else {
            version
        };
        let before = Some(before).filter(|before| history.contains(before));
        Ok(DocumentPlan { activation, before })
    }

    /// Adds the missing versions below the one in force, and returns them.
    fn compare_history(
        &mut self,
        sides: &Sides<'_>,
        document: &Document,
        in_force: PolicyVersion,
    ) -> BTreeSet<PolicyVersion> {
        let [backup, fleet] = [sides.backup, sides.fleet].map(document.versions);
        let earlier = backup.stored.range(..in_force).map(|(version, _)| *version);
        let all: BTreeSet<_> = earlier
            .chain(fleet.stored.keys().copied())
            .chain([in_force])
            .collect();
        let oldest = all
            .iter()
            .nth_back(HISTORY_MAX - 1)
            .copied()
            .unwrap_or_default();
        let mut added = BTreeSet::new();
        let mut taken = 0;
        for (version, stored) in backup.stored.range(oldest..) {
            let origin = (
                path::origin_in(document.directory, *version),
                json(&stored.restored_origin()).into(),
            );
            match fleet.stored.get(version) {
                None if *version < in_force => {
                    let path = path::document_in(document.directory, *version);
                    self.created
                        .extend([(path, stored.text.clone().into()), origin]);
                    added.insert(*version);
                }
                Some(present) if present.digest != stored.digest => taken += 1,
                // Nodes do not know the author of a version that they store again.
                Some(present) if present.origin.is_recovered => self.overwritten.push(origin),
                _ => {}
            }
        }
        let name = document.name;
        let description = format!("{} of the {name}", counted(added.len(), "earlier version"));
        self.step(document.subjects[1], Action::Add, added.len(), description);
        if taken > 0 {
            self.warnings.push(format!(
                "the history of the {name} lacks {} of the backup, since the fleet has used the same numbers",
                counted(taken, "version")
            ));
        }
        added
    }

    /// Compares the keys. A key that only the older side has was revoked, or belongs to another history. A key
    /// that was added again with another record counts as another key.
    fn compare_keys(&mut self, sides: &Sides<'_>) -> Result<(), String> {
        let Sides { backup, fleet, .. } = sides;
        let only_in = |one: &Contents, other: &Contents| -> Vec<String> {
            one.keys
                .keys()
                .filter(|id| other.keys.get(*id) != one.keys.get(*id))
                .cloned()
                .collect()
        };
        let describe = |side: &Contents, ids: &[String], state: &str| {
            let names = join_names(ids.iter().map(|id| side.describe_key(id))).unwrap_or_default();
            format!("{} {state}: {names}", counted(ids.len(), "API key"))
        };
        let mut added = only_in(backup, fleet);
        let mut deleted = Vec::new();
        if backup.keys_age.changed_at_ms > fleet.keys_age.changed_at_ms {
            deleted = only_in(fleet, backup);
            self.keys_recovered_from_ms = Some(backup.keys_age.changed_at_ms);
            self.step(
                Subject::ApiKeys,
                Action::Add,
                added.len(),
                counted(added.len(), "API key"),
            );
            let description = describe(fleet, &deleted, "to revoke, which the newer backup lacks");
            self.step(
                Subject::ApiKeys,
                Action::Replace,
                deleted.len(),
                description,
            );
        } else {
            let action = sides.conflict(fleet.keys_age.is_recovered);
            let description = format!(
                "the revocation of {}",
                describe(backup, &added, "that only the backup has")
            );
            self.step(Subject::ApiKeys, action, added.len(), description);
            if action == Action::Keep {
                added.clear();
            }
            deleted.extend(
                added
                    .iter()
                    .filter(|id| fleet.keys.contains_key(*id))
                    .cloned(),
            );
        }
        let count = fleet.keys.len() + added.len() - deleted.len();
        if count > MAX_KEYS && !added.is_empty() {
            return Err(format!(
                "the fleet would have {count} API keys, and at most {MAX_KEYS} are possible; revoke some first"
            ));
        }
        self.keys_found_ms = fleet.keys_age.changed_at_ms;
        self.keys.extend(deleted.into_iter().map(|id| (id, None)));
        self.keys.extend(added.into_iter().map(|id| {
            let record = backup.keys.get(&id).cloned();
            (id, record)
        }));
        Ok(())
    }

    /// Compares the experiments. No phase goes back, so an experiment that a guard has ended stays ended.
    fn compare_experiments(&mut self, sides: &Sides<'_>) {
        let Sides { backup, fleet, .. } = sides;
        let mut records = backup.experiments.clone();
        for record in &mut records {
            if let Some(present) = fleet.experiments.iter().find(|one| one.id == record.id) {
                catch_up(record, present);
            }
        }
        let names = |records: &[Record], others: &[Record]| -> Vec<String> {
            let only = records.iter().filter(|record| !others.contains(record));
            only.map(|record| record.experiment.name.clone()).collect()
        };
        let added = names(&records, &fleet.experiments);
        let replaced = names(&fleet.experiments, &records);
        let describe = |names: &[String]| {
            format!(
                "{}: {}",
                counted(names.len(), "experiment"),
                join_names(names).unwrap_or_default()
            )
        };
        let is_newer = fleet.experiments_age.changed_at_ms >= backup.experiments_age.changed_at_ms;
        let action = sides.conflict(fleet.experiments_age.is_recovered && is_newer);
        if !added.is_empty() {
            self.step(
                Subject::Experiments,
                action,
                replaced.len(),
                describe(&replaced),
            );
        }
        let is_changed = !added.is_empty() && (replaced.is_empty() || action == Action::Replace);
        self.compare_results(
            sides,
            if is_changed {
                &records
            } else {
                &fleet.experiments
            },
        );
        if is_changed {
            self.step(
                Subject::Experiments,
                Action::Add,
                added.len(),
                describe(&added),
            );
            let found = fleet.experiments.clone();
            self.experiments = Some(ExperimentsPlan { found, records });
        }
    }

    /// Adds the missing results of these experiments. Those of the fleet are newer.
    fn compare_results(&mut self, sides: &Sides<'_>, records: &[Record]) {
        let names = records.iter().flat_map(|record| {
            let counts = record.phase.is_live().then_some(ResultPart::Counts);
            counts
                .into_iter()
                .chain([ResultPart::Report])
                .map(|part| part.name(record.id))
        });
        let missing = names.filter(|name| !sides.fleet.results.contains_key(name));
        let results = missing.filter_map(|name| {
            let data = sides.backup.results.get(&name)?.clone();
            Some((format!("{}/{name}", path::EXPERIMENT_RESULTS), data))
        });
        let results: Vec<_> = results.collect();
        if !results.is_empty() {
            let description = format!("{} of experiments", counted(results.len(), "result"));
            self.step(
                Subject::Experiments,
                Action::Add,
                results.len(),
                description,
            );
            self.created
                .push((path::EXPERIMENT_RESULTS.to_owned(), Arc::default()));
            self.created.extend(results);
        }
    }

    /// Compares the rows that last, and returns those to add. Where both sides have one, that of the fleet stays.
    fn compare_table<R: Row>(
        &mut self,
        sides: &Sides<'_>,
        kind: &TableKind<R>,
        now_ms: u64,
    ) -> Vec<R> {
        let TableKind {
            noun,
            subject,
            table,
            name,
        } = *kind;
        let [backup, fleet] = [sides.backup, sides.fleet].map(table);
        let (mut added, lifted) = backup.missing_in(fleet, now_ms);
        self.step(
            subject,
            Action::Add,
            added.len(),
            counted(added.len(), noun),
        );

        let action = sides.conflict(fleet.is_carried_over_from(backup));
        let description = format!(
            "the removal of {} that only the backup has: {}",
            counted(lifted.len(), noun),
            join_names(lifted.iter().map(name)).unwrap_or_default()
        );
        self.step(subject, action, lifted.len(), description);
        if action == Action::Replace {
            added.extend(lifted);
        }
        if let Some(paths) = join_names(&backup.unreadable) {
            self.warnings.push(format!(
                "the {noun}s in {paths} are malformed or from a newer version of Weir, and are left out"
            ));
        }
        added
    }

    fn compare_other(&mut self, sides: &Sides<'_>) {
        let present: BTreeMap<_, _> = sides
            .fleet
            .other
            .iter()
            .map(|(path, data)| (path, data))
            .collect();
        let differing = sides
            .backup
            .other
            .iter()
            .filter(|(path, data)| present.get(path) != Some(&data));
        let (overwritten, created): (Vec<_>, Vec<_>) = differing
            .cloned()
            .partition(|(path, _)| present.contains_key(path));
        for (action, znodes) in [(Action::Add, &created), (Action::Replace, &overwritten)] {
            let paths = join_names(znodes.iter().map(|(path, _)| path)).unwrap_or_default();
            let description = format!("{}: {paths}", counted(znodes.len(), "znode"));
            self.step(Subject::Other, action, znodes.len(), description);
        }
        self.created.extend(created);
        self.overwritten.extend(overwritten);
    }
}

impl Sides<'_> {
    /// Returns the treatment of data in which the sides differ.
    const fn conflict(&self, is_carried_over: bool) -> Action {
        if is_carried_over && !self.is_forced {
            Action::Keep
        } else {
            Action::Replace
        }
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests;
