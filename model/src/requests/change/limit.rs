//! The settings of a limit.

use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{Settings, text, time};
use crate::{
    change::list,
    requests::{Allowance, AnswerCost, RequestLimit},
};

pub(super) fn limit(limit: &RequestLimit, routes: &[&str]) -> Settings<12> {
    let RequestLimit {
        name: _,
        // `routes` is empty for a limit on all routes.
        is_for_all_routes: _,
        per,
        allowance,
        plans,
        cost,
        is_strict,
        wait,
        drop_for,
    } = limit;
    let numbers = |key| text((allowance.key() == key).then(|| limit.describe(*allowance)));
    let amount = |amount: u32| format!("{amount} {}", limit.unit());
    let burst = matches!(allowance, Allowance::Rate { .. }).then(|| allowance.capacity());
    let plan = |(plan, allowance): (&String, &Option<Allowance>)| match allowance {
        Some(allowance) => format!("{plan} = {}", limit.describe(*allowance)),
        None => format!("{plan} = unlimited"),
    };
    let per: Vec<&str> = per.iter().map(|per| per.name()).collect();
    let (cost, reserve) = match cost {
        Some(AnswerCost { source, reserve }) => (source.to_string(), *reserve),
        None => (String::new(), None),
    };
    let promise = if *is_strict { "strict" } else { "elastic" };
    [
        ("routes", list(routes)),
        ("per", list(&per)),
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
        ("promise", promise.to_string()),
        ("wait", time(*wait)),
        ("drop_for", time(*drop_for)),
    ]
}
