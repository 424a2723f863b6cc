//! The settings of a limit.

use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{Settings, text, time};
use crate::{
    change::list,
    regions::scope_name,
    requests::{Allowance, AnswerCost, Conditions, RefusalTemplate, RequestLimit},
};

pub(super) fn limit(limit: &RequestLimit, routes: &[&str], actions: &[&str]) -> Settings<28> {
    let RequestLimit {
        name: _,
        // `routes` is empty for a limit on all routes.
        is_for_all_routes: _,
        has_routes,
        has_actions: _,
        per,
        prefix,
        only,
        except,
        counted_statuses,
        is_shadow,
        refusal:
            RefusalTemplate {
                status,
                content_type,
                body,
            },
        allowance,
        plans,
        cost,
        is_strict,
        wait,
        drop_for,
        block_for,
        is_advertised,
        minimum,
        is_resettable,
        time_zone,
        is_worldwide,
    } = limit;
    let numbers = |key| text((allowance.key() == key).then(|| limit.describe(*allowance)));
    let amount = |amount: u32| format!("{amount} {}", limit.unit());
    let burst = matches!(allowance, Allowance::Rate { .. }).then(|| allowance.capacity());
    let plan = |(plan, allowance): (&String, &Option<Allowance>)| match allowance {
        Some(allowance) => format!("{plan} = {}", limit.describe(*allowance)),
        None => format!("{plan} = unlimited"),
    };
    let mode = if *is_shadow { "shadow" } else { "enforce" };
    let (cost, reserve, compressed_prompt) = match cost {
        Some(AnswerCost {
            source,
            reserve,
            compressed_prompt,
            // It is part of each amount.
            credit_unit: _,
        }) => (source.to_string(), *reserve, *compressed_prompt),
        None => (String::new(), None, None),
    };
    let promise = if *is_strict { "strict" } else { "elastic" };
    [
        (
            "routes",
            if *has_routes {
                list(routes)
            } else {
                "no route".to_string()
            },
        ),
        ("actions", list(actions)),
        ("only", conditions(only)),
        ("except", conditions(except)),
        ("per", list(per)),
        ("prefix", format!("v4 = {}, v6 = {}", prefix.v4, prefix.v6)),
        ("count.status", list(&sorted(counted_statuses))),
        ("mode", mode.to_string()),
        ("refusal.status", text(*status)),
        ("refusal.content_type", content_type.clone()),
        (
            "refusal.body",
            text(body.as_ref().map(|body| format!("{body:?}"))),
        ),
        ("rate", numbers("rate")),
        ("burst", text(burst.map(amount))),
        ("quota", numbers("quota")),
        ("concurrent", numbers("concurrent")),
        ("plans", list(&plans.iter().map(plan).collect::<Vec<_>>())),
        ("cost", cost),
        (
            "reserve",
            text(reserve.map(|reserve| amount(reserve.get()))),
        ),
        (
            "compressed_prompt",
            text(compressed_prompt.map(|tokens| amount(tokens.get()))),
        ),
        ("promise", promise.to_string()),
        ("wait", time(*wait)),
        ("drop_for", time(*drop_for)),
        ("block_for", time(*block_for)),
        ("advertise", text((!is_advertised).then_some(false))),
        ("minimum", text(minimum.as_ref())),
        ("reset", text(is_resettable.then_some(true))),
        ("time_zone", text(time_zone.as_ref())),
        ("scope", scope_name(*is_worldwide).to_string()),
    ]
}

/// Formats conditions in a fixed order, since their order has no meaning.
fn conditions(
    Conditions {
        from,
        routes,
        methods,
        headers,
        body,
    }: &Conditions,
) -> String {
    let by_name = |conditions: &[(String, Vec<String>)]| {
        let each = conditions
            .iter()
            .map(|(name, texts)| (name.clone(), sorted(texts)));
        sorted(&Vec::from_iter(each))
    };
    let ordered = Conditions {
        from: sorted(from),
        routes: routes.clone(),
        methods: sorted(methods),
        headers: by_name(headers),
        body: by_name(body),
    };
    ordered.to_string()
}

pub(super) fn sorted<T: Clone + Ord>(values: &[T]) -> Vec<T> {
    let mut values = values.to_vec();
    values.sort();
    values
}
