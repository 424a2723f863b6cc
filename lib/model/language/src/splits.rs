//! The arms of experiments in a stored limits document.
//!
//! Arms follow the limits in force in the same text. So they are part of an ordinary version of the
//! policy, which all hosts prepare, activate and save. Each split is a TOML table, followed by the
//! whole limits documents of its arms from the second on. A character that TOML forbids separates
//! the parts, so no limits file can contain arms.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use weir_model::{
    experiment::Seeds,
    identity::LimitId,
    policy::{
        ArmSources, Arms, FleetSettings, Limit, MAX_RULES_PER_SERVICE, MAX_SPLITS, Policy, Split,
    },
    shared::Shared,
};

use crate::{
    document::Document,
    language::{MAX_SOURCE_LISTS, Scope},
    management,
    outcome::Outcome,
    overlap,
    problem::{Problem, Severity},
};

/// The record separator of ASCII.
pub(super) const SEPARATOR: char = '\u{1e}';

/// Returns a stored document without its arms and its [portion](crate::portion).
#[must_use]
pub fn base(stored: &str) -> &str {
    stored.split(SEPARATOR).next().unwrap_or_default()
}

/// Returns the document to store for the limits in force and these splits. Each split comes with
/// the limits documents of its arms from the second on.
///
/// # Errors
///
/// A sentence that says why the arms cannot be enforced.
pub fn with_splits(
    scope: Scope,
    base: &str,
    splits: &[(Split, Vec<String>)],
) -> Result<String, String> {
    let mut stored = base.to_owned();
    for (split, documents) in splits {
        for part in [&table(split)].into_iter().chain(documents) {
            stored.push(SEPARATOR);
            stored.push_str(part);
        }
    }
    parse(scope, &stored).map(|_| stored)
}

/// Formats a split as a TOML table.
fn table(split: &Split) -> String {
    let Split {
        experiment,
        id,
        stage,
        is_warming_up,
        arm_names,
        assignment,
    } = split;
    let range = |slots: &Range<u16>| format!("{{ start = {}, end = {} }}", slots.start, slots.end);
    let arms: Vec<String> = assignment.arms.iter().map(range).collect();
    let Seeds { layer, arm, group } = assignment.seeds;
    format!(
        "experiment = {experiment:?}\nid = {id}\nstage = {stage}\n\
         is_warming_up = {is_warming_up}\narm_names = {arm_names:?}\n\
         [assignment]\nsalt = {:?}\nlayer_salt = {:?}\n\
         seeds = {{ layer = {layer}, arm = {arm}, group = {group} }}\n\
         source = {{ source_v4 = {}, source_v6 = {} }}\nlayer = {}\narms = [{}]\n",
        assignment.salt,
        assignment.layer_salt,
        assignment.source.length_v4,
        assignment.source.length_v6,
        range(&assignment.layer),
        arms.join(", "),
    )
}

/// Reads one limits document.
fn read(scope: Scope, text: &str) -> Outcome<Policy> {
    let document = Document::parse(text);
    let (_, policy) = crate::policy::read(document.root(), scope);
    document.finish(policy)
}

/// Reads a stored document, with its arms if it has any.
pub(super) fn check(scope: Scope, stored: &str) -> Outcome<Policy> {
    let mut outcome = read(scope, base(stored));
    if !stored.contains(SEPARATOR) {
        return outcome;
    }
    // A split's table is not a limits document, and has no needs as one.
    let arms = stored.split(SEPARATOR).skip(1);
    let needs = arms.filter_map(|arm| read(scope, arm).need);
    outcome.need = needs.chain(outcome.need).max_by_key(|need| need.level);
    match parse(scope, stored) {
        Ok(policy) => outcome.value = Some(policy),
        Err(message) => {
            outcome.value = None;
            outcome.problems.push(Problem {
                line: 1,
                column: 1,
                severity: Severity::Error,
                message,
                suggestion: None,
            });
        }
    }
    outcome
}

fn parse(scope: Scope, stored: &str) -> Result<Policy, String> {
    let policy = |text: Option<&str>| {
        let parsed = read(scope, text.ok_or("the limits of an arm are missing")?).into_result();
        parsed.map_err(|problems| {
            problems
                .first()
                .map(ToString::to_string)
                .unwrap_or_default()
        })
    };
    let mut parts = stored.split(SEPARATOR);
    let base = policy(parts.next())?;
    let mut experiments = Vec::new();
    while let Some(table) = parts.next() {
        // The parser's message would quote the seeds.
        let split = toml::from_str::<Split>(table).ok();
        let split = split.filter(|split| {
            let arms = split.arm_names.len();
            (2..=Split::MAX_ARMS).contains(&arms) && arms == split.assignment.arms.len()
        });
        let split = split.ok_or("the arms of an experiment cannot be read")?;
        if experiments.len() == MAX_SPLITS {
            return Err(format!(
                "at most {MAX_SPLITS} experiments can change packet limits at a time; stop one first"
            ));
        }
        let arms = split.arm_names.iter().skip(1).map(|_| policy(parts.next()));
        let arms = arms.collect::<Result<Vec<_>, String>>()?;
        experiments.push(Comparison::new(&base, split, &arms)?);
    }
    check_layers(&experiments)?;
    let policy = combined(&base, &experiments);
    check_capacity(&policy)?;
    Ok(policy)
}

/// A split with the limits that its arms change.
struct Comparison {
    split: Split,
    /// The limits in force that an arm changes or removes, with the index of the arm.
    replaced: Vec<(Limit, usize)>,
    /// The limits that an arm changes or adds, with the index of the arm.
    added: Vec<(Limit, usize)>,
}

impl Comparison {
    fn new(base: &Policy, mut split: Split, arms: &[Policy]) -> Result<Self, String> {
        let (mut replaced, mut added) = (Vec::new(), Vec::new());
        for (arm, policy) in (1..).zip(arms) {
            // The documents of arms have no comments, and so no mark.
            let fleet = FleetSettings {
                limits_default_management: base.fleet.limits_default_management,
                ..policy.fleet.clone()
            };
            if fleet != base.fleet {
                return Err(
                    "[fleet] and [bans] apply to all sources, so arms cannot differ in them; \
                            apply that change first"
                        .to_owned(),
                );
            }
            replaced.extend(missing(base, policy).map(|limit| (limit.clone(), arm)));
            added.extend(missing(policy, base).map(|limit| (limit.clone(), arm)));
        }
        if replaced.is_empty() && added.is_empty() {
            return Err("no packet limit differs from those in force".to_owned());
        }
        for (limit, _) in replaced.iter().chain(&added) {
            check_flood_keys(limit)?;
            let per = limit.per.ok_or_else(|| {
                format!(
                    "\"{}\" is an aggregate limit: all sources share its budget, so it cannot be \
                     split between arms. It needs turns, which this version does not have; try it \
                     with `mode = \"shadow\"`",
                    limit.name
                )
            })?;
            if limit.is_per_destination() {
                return Err(shared_by_sources(&limit.name));
            }
            // A key must not have sources in two arms.
            let source = &mut split.assignment.source;
            source.length_v4 = source.length_v4.min(per.length_v4);
            source.length_v6 = source.length_v6.min(per.length_v6);
        }
        Ok(Self {
            split,
            replaced,
            added,
        })
    }

    fn changed(&self) -> impl Iterator<Item = &str> {
        let limits = self.replaced.iter().chain(&self.added);
        limits.map(|(limit, _)| limit.name.as_str())
    }
}

/// Returns the reason why arms cannot differ in a limit with keys by destination.
pub(super) fn shared_by_sources(name: &str) -> String {
    format!(
        "\"{name}\" counts by destination: all sources share its buckets, so it cannot be split between \
         arms; try it with `mode = \"shadow\"`"
    )
}

/// Checks that a limit has neither `prefer` nor `ban_for`. Each arm is a limit of its own in the kernel, with no
/// history of its sources, and a ban acts on other limits too.
pub(super) fn check_flood_keys(limit: &Limit) -> Result<(), String> {
    let key = match (limit.prefers_known, limit.ban_for) {
        (true, _) => "prefer",
        (_, Some(_)) => "ban_for",
        _ => return Ok(()),
    };
    Err(format!(
        "\"{}\" has `{key}`, so it cannot be split between arms; apply the change with --confirm-within",
        limit.name
    ))
}

/// Returns the limits of one policy that another lacks, or has with other settings.
fn missing<'p>(of: &'p Policy, other: &'p Policy) -> impl Iterator<Item = &'p Limit> {
    let limits = of.limits.iter();
    limits.filter(|limit| other.limit(limit.id) != Some(*limit))
}

/// Checks that no source can be in two experiments of a layer, or in two that change the same limit.
fn check_layers(experiments: &[Comparison]) -> Result<(), String> {
    for (index, one) in experiments.iter().enumerate() {
        let changed: BTreeSet<&str> = one.changed().collect();
        for other in &experiments[..index] {
            let (a, b) = (&other.split, &one.split);
            let both = format!("the experiments {} and {}", a.experiment, b.experiment);
            let (a, b) = (&a.assignment, &b.assignment);
            let is_one_layer = a.seeds.layer == b.seeds.layer;
            if is_one_layer && a.source != b.source {
                return Err(format!(
                    "{both} are in one layer, but their limits count by prefixes of different \
                     lengths; use another layer"
                ));
            }
            let are_apart = a.layer.end <= b.layer.start || b.layer.end <= a.layer.start;
            if !(is_one_layer && are_apart)
                && let Some(limit) = other.changed().find(|name| changed.contains(name))
            {
                return Err(format!(
                    "{both} both change the limit \"{limit}\"; put them into one layer, or stop one"
                ));
            }
        }
    }
    Ok(())
}

/// Returns the policy with the limits of all arms.
fn combined(base: &Policy, experiments: &[Comparison]) -> Policy {
    let splits: Shared<[Split]> = experiments.iter().map(|one| one.split.clone()).collect();
    let under_experiment = |mut limit: Limit, watched_by, sources, replaces| {
        limit.matches.arms = Some(Arms {
            splits: splits.clone(),
            watched_by,
            sources,
            replaces,
        });
        limit
    };
    let mut replaced: BTreeMap<LimitId, Vec<(usize, usize)>> = BTreeMap::new();
    let mut added = Vec::new();
    for (index, experiment) in experiments.iter().enumerate() {
        let split = &experiment.split;
        for (limit, arm) in &experiment.replaced {
            replaced.entry(limit.id).or_default().push((index, *arm));
        }
        for (limit, arm) in &experiment.added {
            let arm_name = &split.arm_names[*arm];
            let name = format!("{}@{}.{arm_name}", limit.name, split.experiment);
            let replaces = Some(limit.id);
            let limit = Limit {
                id: LimitId::of(&name),
                name,
                ..limit.clone()
            };
            let sources = match split.is_warming_up {
                true => ArmSources::Nobody,
                false => ArmSources::Only(index, *arm),
            };
            added.push(under_experiment(
                limit,
                Vec::from([index]),
                sources,
                replaces,
            ));
        }
    }
    let in_force = base.limits.iter().cloned().map(|limit| {
        let Some(mut arms) = replaced.remove(&limit.id) else {
            return limit;
        };
        let mut watched_by: Vec<usize> = arms.iter().map(|(split, _)| *split).collect();
        watched_by.dedup();
        arms.retain(|(split, _)| !splits[*split].is_warming_up);
        under_experiment(limit, watched_by, ArmSources::Except(arms), None)
    });
    let mut fleet = base.fleet.clone();
    // Limits in force that name no management traffic needed no mark, but those of an arm may.
    fleet.limits_default_management |=
        management::is_usually_named(&added) && !management::is_usually_named(base.limits.iter());
    Policy {
        fleet,
        limits: in_force.chain(added).collect(),
    }
}

/// Checks that the data plane has room for the limits of all arms.
fn check_capacity(policy: &Policy) -> Result<(), String> {
    if let Some(limit) = policy.limits.iter().find(|limit| limit.id.is_key()) {
        return Err(format!(
            "the hash of \"{}\" is reserved for hot keys; choose another name for the experiment",
            limit.name
        ));
    }
    let matches = || policy.limits.iter().map(|limit| &limit.matches);
    let rules = overlap::most_rules(&matches().collect::<Vec<_>>());
    if rules > MAX_RULES_PER_SERVICE {
        return Err(format!(
            "with those of the arms, {rules} limits apply to one destination, expected at most \
             {MAX_RULES_PER_SERVICE}; change fewer limits at a time"
        ));
    }
    let lists = matches().filter_map(|one| one.sources());
    let lists = lists.collect::<BTreeSet<_>>().len();
    if lists > MAX_SOURCE_LISTS {
        return Err(format!(
            "with those of the arms, there are {lists} different lists of `from` and `except`, \
             expected at most {MAX_SOURCE_LISTS}; change fewer limits at a time"
        ));
    }
    Ok(())
}
