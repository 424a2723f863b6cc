//! The whole file: the settings of the fleet, the limits, and the checks of all limits together.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_model::{
    identity::LimitId,
    policy::{
        FleetSettings, Limit, MAX_LIMITS, MEMBERS, MIN_LEASES_TO_FORGET, Policy, Promise, Replies,
        Unparsed,
    },
    prefix::Prefix,
};

use crate::{
    compile::{self, Amounts},
    conflict, defaults,
    document::{Table, Value},
    floods,
    language::{
        LIMITS_VERSION, MAX_DESTINATION_PREFIXES, MAX_LISTS, MAX_PREFIXES_PER_LIMIT,
        MAX_SOURCE_LISTS, Scope,
    },
    management, overlap,
    problem::Diagnostic,
    quantity,
    reading::Reading,
    syntax::{self, LimitText},
    terms::Terms,
    terms_error::TermsKey,
    terms_error::TermsWarning,
};

/// Ten of the shortest leases that a node file allows.
const MIN_FORGET_AFTER: Duration = Duration::from_millis(500);
const MAX_FORGET_AFTER: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Reads the root of a limits file. Returns its version, and its policy unless an error leaves none.
pub(super) fn read(mut root: Table<'_>, scope: Scope) -> (u64, Option<Policy>) {
    let version = version(&mut root);
    (version, policy(root, scope, version))
}

fn policy(mut root: Table<'_>, scope: Scope, version: u64) -> Option<Policy> {
    let fleet = root.table("fleet").map_or_else(
        || Some(default(scope)),
        |table| fleet_settings(table, scope),
    );
    let bans = root.optional("bans").map(|value| bans(&value));
    let tables = root.tables("limit");
    let limits_default_management = management::is_marked(root.document_text());
    // A fleet with only gates has a file for these keys alone.
    let is_for_gates =
        bans.is_some() || (fleet.as_ref()).is_some_and(|fleet| fleet.forget_after.is_some());
    if tables.as_ref().is_some_and(Vec::is_empty) && root.is_whole() && !is_for_gates {
        root.warning(Diagnostic::new(
            "the file has no [[limit]]: it would remove every limit",
        ));
    }
    root.misplaced(&[
        ("max_members", "[fleet]"),
        ("unparsed", "[fleet]"),
        ("forget_after", "[fleet]"),
    ]);
    root.finish();
    let tables = tables?;
    if tables.len() > MAX_LIMITS {
        tables[MAX_LIMITS].error(Diagnostic::new(format!(
            "the file has {} limits, expected at most {MAX_LIMITS}",
            tables.len()
        )));
        return None;
    }
    let expected = tables.len();
    let texts: Vec<LimitText<'_>> = tables.into_iter().filter_map(syntax::read).collect();
    check_totals(&texts)?;
    check_names(&texts);
    overlap::check(&texts);
    // Floors depend on `max_members`. Without it, errors about them would be guesses.
    let (never_banned, ban_replies) = bans.unwrap_or_default();
    let fleet = FleetSettings {
        never_banned,
        ban_replies,
        limits_default_management,
        ..fleet?
    };
    let positions: Vec<conflict::LimitPositions<'_>> =
        texts.iter().map(conflict::LimitPositions::of).collect();
    let limits: Vec<Limit> = texts
        .into_iter()
        .filter_map(|text| limit(text, fleet.max_members, scope, version))
        .collect();
    (limits.len() == expected).then(|| {
        conflict::check(&limits, &positions, scope);
        Policy {
            fleet,
            limits: limits.into(),
        }
    })
}

/// Reads `version`. An invalid one is an error, and counts as 1 for the rest of the file.
fn version(root: &mut Table<'_>) -> u64 {
    let value = root.required("version", &LIMITS_VERSION.to_string());
    let version = value.and_then(|value| value.integer(1..=LIMITS_VERSION));
    version.unwrap_or(1)
}

/// Returns the settings that apply without a `[fleet]` table.
fn default(scope: Scope) -> FleetSettings {
    let fleet = FleetSettings::default();
    match scope {
        Scope::Fleet => fleet,
        Scope::OneHost => FleetSettings {
            max_members: 1,
            ..fleet
        },
    }
}

fn fleet_settings(mut table: Table<'_>, scope: Scope) -> Option<FleetSettings> {
    let default = default(scope);
    let bounds = u64::from(*MEMBERS.start())..=u64::from(*MEMBERS.end());
    let max_members = match table.optional("max_members") {
        Some(value) => value.integer(bounds),
        None => Some(u64::from(default.max_members)),
    };
    let unparsed = match table.optional("unparsed") {
        Some(value) => value.one_of(&[("drop", Unparsed::Drop), ("pass", Unparsed::Pass)]),
        None => Some(default.unparsed),
    };
    let forget_after = table
        .optional("forget_after")
        .map_or(Some(None), |value| forget_after(&value, scope));
    table.finish();
    Some(FleetSettings {
        max_members: u32::try_from(max_members?).ok()?,
        unparsed: unparsed?,
        forget_after: forget_after?,
        ..default
    })
}

/// Reads `[bans]`, and returns the prefixes of its `except`, and its `replies`.
fn bans(value: &Value<'_>) -> (Vec<Prefix>, Replies) {
    let Some(mut table) = value.table() else {
        return Default::default();
    };
    let replies = table
        .optional("replies")
        .and_then(|replies| replies.one_of(&[("limit", Replies::Limit), ("pass", Replies::Pass)]));
    let except = table
        .optional("except")
        .filter(|except| !except.is_empty_list());
    table.finish();
    let prefixes = except.and_then(|except| except.prefixes(MAX_PREFIXES_PER_LIMIT));
    let prefixes = prefixes.into_iter().flatten();
    (
        prefixes.map(|(_, prefix)| prefix).collect(),
        replies.unwrap_or_default(),
    )
}

/// Reads `forget_after`. A host alone has nobody to forget, and keeps its limits without a daemon.
fn forget_after(value: &Value<'_>, scope: Scope) -> Option<Option<Duration>> {
    let silence = value.amount(|text| quantity::duration(text).map(Reading::plain))?;
    if silence < MIN_FORGET_AFTER || silence > MAX_FORGET_AFTER {
        let (problem, remedy) = match silence < MIN_FORGET_AFTER {
            true => (
                too_short_to_forget(silence, None),
                "write a time such as \"1h\"",
            ),
            false => (
                "`forget_after` is above 365 days".into(),
                "leave it out to keep members for ever",
            ),
        };
        value.error(Diagnostic::new(problem).suggest(remedy));
        return None;
    }
    Some((scope == Scope::Fleet).then_some(silence))
}

/// Returns the reason why `forget_after` is refused. Only a fleet knows its lease.
#[must_use]
pub fn too_short_to_forget(silence: Duration, lease: Option<Duration>) -> String {
    let lease = lease.map_or_else(String::new, |lease| format!(" of {lease:?}"));
    format!(
        "`forget_after` is {silence:?}, expected at least {MIN_LEASES_TO_FORGET} leases{lease}: strict limits \
         admit nothing after that long without a leader, so an ordinary restart would stop their traffic"
    )
}

/// Checks that all limits together fit the capacity of the data plane. The first limit beyond it
/// gets an error, and the rest of the file is skipped to bound the work.
fn check_totals(texts: &[LimitText<'_>]) -> Option<()> {
    let mut destinations: BTreeSet<Prefix> = BTreeSet::new();
    let mut source_lists = BTreeSet::new();
    let mut lists: BTreeSet<&str> = BTreeSet::new();
    for text in texts {
        let matches = &text.matching.matches;
        destinations.extend(&matches.to);
        source_lists.extend(matches.sources());
        lists.extend(matches.lists());
        for (what, found, most) in [
            (
                "different `to` prefixes",
                destinations.len(),
                MAX_DESTINATION_PREFIXES,
            ),
            (
                "different lists of `from` and `except`",
                source_lists.len(),
                MAX_SOURCE_LISTS,
            ),
            (
                "different files of `from_file`, `except_file` and `to_file`",
                lists.len(),
                MAX_LISTS,
            ),
        ] {
            if found > most {
                text.name.value.error(
                    Diagnostic::new(format!(
                        "up to this limit the file has {found} {what}, expected at most {most}"
                    ))
                    .suggest("use wider prefixes"),
                );
                return None;
            }
        }
    }
    Some(())
}

/// Checks that names and their identities are unique, and that none belongs to a hot key.
fn check_names(texts: &[LimitText<'_>]) {
    let mut first: BTreeMap<LimitId, &LimitText<'_>> = BTreeMap::new();
    for text in texts {
        let name = &text.name.meaning;
        if LimitId::of(name).is_key() {
            text.name.value.error(
                Diagnostic::new(format!("the hash of \"{name}\" is reserved for hot keys"))
                    .suggest("choose another name; this affects one in 65,536"),
            );
        }
        let Some(other) = first.insert(LimitId::of(name), text) else {
            continue;
        };
        let diagnostic = if other.name.meaning == *name {
            Diagnostic::new(format!(
                "the name \"{name}\" is already used on line {}",
                other.name.value.line()
            ))
            .suggest("every limit needs a name of its own")
        } else {
            // One pair in 2^64; two limits must never share a bucket by accident.
            Diagnostic::new(format!(
                "the names \"{name}\" and \"{}\" have the same hash",
                other.name.meaning
            ))
            .suggest("rename one")
        };
        text.name.value.error(diagnostic);
    }
}

/// Compiles the text of a limit, and adds its errors and warnings.
fn limit(text: LimitText<'_>, max_members: u32, scope: Scope, version: u64) -> Option<Limit> {
    if text.blocks {
        let terms = terms(&text, max_members, scope);
        return Some(assembled(text, &terms, compile::block(&terms)));
    }
    let written = terms(&text, max_members, scope);
    let terms = defaults::completed(&text, written, version);
    let has_default_burst = defaults::has_default_burst(&written, &terms, version);
    let lacks_default_keep = defaults::lacks_keep(&text, &terms) && scope == Scope::Fleet;
    match compile::compile(&terms) {
        Ok((amounts, warnings)) => {
            let mut warnings = Vec::from_iter(
                warnings
                    .into_iter()
                    .map(|warning| (value_of(&text, warning.key()).clone(), warning)),
            );
            let prefer = text.prefer.clone().filter(|_| terms.per.is_none());
            let limit = Limit {
                default_burst: has_default_burst.then_some(amounts.budget.burst),
                lacks_default_keep,
                ..assembled(text, &terms, amounts)
            };
            if let Some(prefer) = prefer
                && let Some(diagnostic) = floods::small_burst(&limit, max_members)
            {
                prefer.warning(diagnostic);
                // The burst that it advises is also enough for these.
                warnings.retain(|(_, warning)| {
                    !matches!(
                        warning,
                        TermsWarning::NoFloors { .. } | TermsWarning::NoJumboFrames { .. }
                    )
                });
            }
            for (value, warning) in warnings {
                let diagnostic = Diagnostic {
                    message: warning.to_string(),
                    suggestion: warning.suggestion(),
                };
                value.remark(warning.severity(), diagnostic);
            }
            Some(limit)
        }
        Err(errors) => {
            for error in errors {
                value_of(&text, error.key())
                    .error(Diagnostic::new(error.to_string()).suggest(error.suggestion()));
            }
            None
        }
    }
}

fn terms(text: &LimitText<'_>, max_members: u32, scope: Scope) -> Terms {
    let default_promise = match text.per {
        Some(_) => Promise::Elastic,
        None if text.blocks => Promise::Local,
        None => Promise::Strict,
    };
    Terms {
        rate: text.rate.meaning,
        burst_tokens: text.burst_tokens.as_ref().map(|burst| burst.meaning),
        floor: text.floor.as_ref().map(|floor| floor.meaning),
        promise: text
            .promise
            .as_ref()
            .map_or(default_promise, |promise| promise.meaning),
        excess: text.excess.as_ref().map(|excess| excess.meaning),
        per: text.per.as_ref().map(|per| per.meaning),
        on_expiry: text.on_expiry.as_ref().map(|on_expiry| on_expiry.meaning),
        overhead_bytes: text.overhead_bytes,
        quic: text.quic,
        max_members,
        scope,
    }
}

fn assembled(text: LimitText<'_>, terms: &Terms, amounts: Amounts) -> Limit {
    let is_exact = text.writes_strict();
    let name = text.name.meaning;
    Limit {
        id: LimitId::of(&name),
        name,
        revision: amounts.revision,
        matches: text.matching.matches,
        per: terms.per,
        cost: terms.rate.cost,
        overhead_bytes: terms.overhead_bytes,
        quic: terms.quic,
        scale: amounts.scale,
        budget: amounts.budget,
        default_burst: None,
        floor: amounts.floor,
        smallest_burst: amounts.smallest_burst,
        promise: terms.promise,
        is_exact,
        excess: amounts.excess,
        on_expiry: amounts.on_expiry,
        lacks_default_keep: false,
        mode: text.mode,
        prefers_known: text.prefer.is_some(),
        ban_for: text.ban_for,
        is_worldwide: text.is_worldwide,
        portion: None,
    }
}

/// Returns the value of a key, or the value from which it is derived if it is absent.
fn value_of<'t, 'd>(text: &'t LimitText<'d>, key: TermsKey) -> &'t Value<'d> {
    let rate = &text.rate.value;
    let per = text.per.as_ref().map(|per| &per.value);
    let written = match key {
        TermsKey::Rate => None,
        TermsKey::Burst => text.burst_tokens.as_ref().map(|burst| &burst.value),
        TermsKey::Floor => text.floor.as_ref().map(|floor| &floor.value),
        TermsKey::Per => per,
        TermsKey::Promise => text.promise.as_ref().map(|promise| &promise.value).or(per),
        TermsKey::Excess => text.excess.as_ref().map(|excess| &excess.value),
        TermsKey::OnExpiry => text.on_expiry.as_ref().map(|on_expiry| &on_expiry.value),
    };
    written.unwrap_or(rate)
}
