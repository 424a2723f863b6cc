//! The key `minimum`.

use std::collections::{BTreeMap, BTreeSet};

use weir_model::{
    names::join_names,
    requests::{Allowance, ApiKey, Minimum, Part, Per, RequestLimit, Route},
};

use super::LimitText;
use crate::{
    Diagnostic, Value, closest, quantity,
    requests::{language::MAX_LONG_LIST, web},
};

/// Maximum number of warnings about plans, each of which searches all names. Further ones are left out.
const MAX_PLAN_WARNINGS: usize = 20;

pub(super) fn read(
    value: &Value<'_>,
    read_per: impl Fn(&Value<'_>) -> Option<Vec<Per>>,
) -> Option<Minimum> {
    if value.is_number() || value.is_string() || value.is_list() {
        value.error(
            Diagnostic::new("\"minimum\" names its holders and their part")
                .suggest("write it like `minimum = { per = [\"customer\"], part = \"5%\" }`"),
        );
        return None;
    }
    let mut table = value.table()?;
    let per = table.required("per", "[\"customer\"]");
    let per =
        per.and_then(|per| read_per(per.not_empty("name the holders, such as \"customer\"")?));
    let part = table.required("part", "\"5%\"").as_ref().and_then(part);
    let plans = table.optional_as("plans", |value| plans(&value));
    table.finish();
    Some(Minimum {
        per: per?,
        part: part?,
        plans: plans?.unwrap_or_default(),
    })
}

fn part(value: &Value<'_>) -> Option<Part> {
    let fraction = value.amount(quantity::percentage)?;
    let part = Part(fraction.of(Part::WHOLE).try_into().ok()?);
    let error = if part > Part::MAX {
        format!("a part is at most {}, not {part}", Part::MAX)
    } else if part == Part(0) && fraction.numerator > 0 {
        format!("a part above zero is at least {}", Part(1))
    } else {
        return Some(part);
    };
    value.error(Diagnostic::new(error));
    None
}

fn plans(value: &Value<'_>) -> Option<BTreeMap<String, Part>> {
    let mut plans = BTreeMap::new();
    for (plan, value) in value.entries(MAX_LONG_LIST)? {
        if !ApiKey::is_name(plan) {
            value.error(web::is_not(plan, "the name of a plan"));
        }
        plans.extend(part(&value).map(|part| (plan.to_string(), part)));
    }
    Some(plans)
}

/// Checks a minimum against its limit and the limit's routes.
pub(super) fn check(LimitText { limit, keys, .. }: &LimitText<'_>, routes: &[&Route]) {
    let (Some(minimum), Some(place), Allowance::Rate { .. }) =
        (&limit.minimum, &keys.minimum, limit.allowance)
    else {
        return;
    };
    let errors = [
        single_holder(limit, minimum),
        overbooking(limit, minimum),
        small_burst(limit, minimum, routes),
    ];
    errors
        .into_iter()
        .flatten()
        .for_each(|error| place.error(error));
    if let Some(part) = own_parts(limit, minimum).find(|part| part.is_chosen_by_client()) {
        place.warning(
            Diagnostic::new(format!(
                "clients choose \"{part}\", so they get another minimum with each new value"
            ))
            .suggest("write \"customer\", \"user\" or \"plan\""),
        );
    }
    if !limit.has_actions && !routes.is_empty() && routes.iter().all(|route| route.auth.is_empty())
    {
        place.warning(
            Diagnostic::new("no client has a minimum, since that needs a credential")
                .suggest("give the limit's routes an `auth`"),
        );
    }
}

/// Warns of plans that only minimums name. In a file whose limits have no `plans`, the minimums define them.
pub(super) fn check_plans(limits: &[Option<LimitText<'_>>]) {
    let limits = || limits.iter().flatten();
    let known = BTreeSet::from_iter(
        limits()
            .flat_map(|text| text.limit.plans.keys())
            .map(String::as_str),
    );
    let Some(names) = join_names(known.iter().copied()) else {
        return;
    };
    let unknown = limits()
        .filter_map(|text| text.limit.minimum.as_ref().zip(text.keys.minimum.as_ref()))
        .flat_map(|(minimum, place)| minimum.plans.keys().map(move |plan| (plan, place)))
        .filter(|(plan, _)| !known.contains(plan.as_str()));
    for (plan, place) in unknown.take(MAX_PLAN_WARNINGS) {
        let advice = match closest(plan, known.iter().copied()) {
            Some(meant) => format!("did you mean {meant:?}?"),
            None => format!(
                "the limits have {names}; if it is meant, list it in the `plans` of one of them"
            ),
        };
        place.warning(
            Diagnostic::new(format!("only a minimum names the plan {plan:?}")).suggest(advice),
        );
    }
}

/// Returns the values in which the holders within one counter can differ.
fn own_parts<'m>(limit: &RequestLimit, minimum: &'m Minimum) -> impl Iterator<Item = &'m Per> {
    let is_implied = |part: &Per| {
        limit.per.contains(part) || *part == Per::Customer && limit.per.contains(&Per::User)
    };
    minimum.per.iter().filter(move |part| !is_implied(part))
}

fn single_holder(limit: &RequestLimit, minimum: &Minimum) -> Option<Diagnostic> {
    own_parts(limit, minimum).next().is_none().then(|| {
        Diagnostic::new("`per` of the minimum adds nothing to that of the limit, so each counter has one holder")
            .suggest("remove the value from the limit's `per`, or name another, such as \"user\" within \"customer\"")
    })
}

fn overbooking(limit: &RequestLimit, minimum: &Minimum) -> Option<Diagnostic> {
    let sum = Part(
        minimum
            .plans
            .values()
            .fold(minimum.part.0, |sum, part| sum + part.0),
    );
    (own_parts(limit, minimum).eq([&Per::Plan]) && sum > Part::MAX).then(|| {
        Diagnostic::new(format!(
            "the parts add up to {sum}, and at most {} can be guaranteed",
            Part::MAX
        ))
        .suggest("lower some of them; `part` counts once, for all plans that are not listed")
    })
}

/// Reports the holder that needs the largest burst for one request, if the limit's is smaller.
fn small_burst(limit: &RequestLimit, minimum: &Minimum, routes: &[&Route]) -> Option<Diagnostic> {
    let hits = routes
        .iter()
        .map(|route| limit.hits(route))
        .fold(limit.base_hits(), u32::max);
    let plans = limit.plans.keys().chain(minimum.plans.keys());
    let lacking = plans
        .map(|plan| Some(&**plan))
        .chain([None])
        .filter_map(|plan| {
            let part = minimum.part_for(plan);
            let allowance = limit.allowance_for(plan)?;
            let needed = part.burst_for(hits);
            (u64::from(allowance.capacity()) < needed).then(|| {
                (
                    written_burst(limit.allowance, allowance, needed),
                    part,
                    plan,
                )
            })
        });
    let (needed, part, plan) = lacking.max_by_key(|(needed, ..)| *needed)?;
    let plan = plan.map(|plan| format!(" with the plan \"{plan}\""));
    let cause = match part {
        Part(0) => "it can borrow only half of the burst".to_string(),
        _ => format!("a holder gets only {part} of half of the burst"),
    };
    let message = format!(
        "a request{} takes {hits} and never fits, since {cause}",
        plan.unwrap_or_default()
    );
    Some(Diagnostic::new(message).suggest(format!(
        "write at least `burst = \"{needed} {}\"`",
        limit.unit()
    )))
}

/// Returns the least `burst` of a limit with the rate `base` that gives a plan's rate the burst `needed`.
fn written_burst(base: Allowance, plan: Allowance, needed: u64) -> u128 {
    let rate = |allowance| match allowance {
        Allowance::Rate {
            seconds, tokens, ..
        } => (u128::from(tokens.get()), u128::from(seconds.get())),
        Allowance::Quota { .. } | Allowance::Concurrent { .. } => (1, 1),
    };
    let [(base_tokens, base_seconds), (tokens, seconds)] = [base, plan].map(rate);
    (u128::from(needed) * base_tokens * seconds).div_ceil(tokens * base_seconds)
}
