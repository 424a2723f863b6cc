//! The actions of each limit. Entries with errors of their own are `None` and left out.

use weir_model::requests::{Action, Conditions, Per};

use super::LimitText;
use crate::{Diagnostic, Table, requests::language::MAX_LIMITS_PER_ROUTE};

/// Adds each limit to its actions, and checks that they fit each other. Returns `None` at the first action with too
/// many limits.
pub(in crate::requests) fn attach(
    actions: &mut [Option<Action>],
    limits: &[Option<LimitText<'_>>],
) -> Option<()> {
    for (position, text) in limits.iter().enumerate() {
        let Some(text) = text else { continue };
        let Some(place) = &text.keys.actions else {
            continue;
        };
        if !text.limit.has_routes {
            check_keys_of_routes(text);
        }
        for &index in &text.actions {
            let Some(action) = &mut actions[index] else {
                continue;
            };
            if action.limits.len() == MAX_LIMITS_PER_ROUTE {
                let message = format!(
                    "more than {MAX_LIMITS_PER_ROUTE} limits apply to action \"{}\"",
                    action.name
                );
                place.error(
                    Diagnostic::new(message).suggest("remove a limit, or divide the action"),
                );
                return None;
            }
            action.limits.push(position);
            if let Some(diagnostic) = route_with_same_name(text, &action.name) {
                place.warning(diagnostic);
            }
        }
    }
    Some(())
}

/// Warns of a limit for all routes in a file that has only actions.
pub(super) fn warn_of_idle_limit(table: &Table<'_>, actions: &[Option<Action>]) {
    if let Some(Action { name, .. }) = actions.iter().flatten().next() {
        table.warning(
            Diagnostic::new(
                "this limit never applies, since it has no `actions` and the file has no [[route]]",
            )
            .suggest(format!("add `actions = [\"{name}\"]`")),
        );
    }
}

fn route_with_same_name(text: &LimitText<'_>, action: &str) -> Option<Diagnostic> {
    (text.limit.per.contains(&Per::Route) && text.routes.as_ref()?.contains(action)).then(|| {
        Diagnostic::new(format!(
            "the route and the action \"{action}\" share their counters, since \"route\" in `per` is the same for both"
        ))
        .suggest("rename one of them to count them apart")
    })
}

/// Reports the keys that have no effect in a limit without routes.
fn check_keys_of_routes(LimitText { limit, keys, .. }: &LimitText<'_>) {
    let error = |key: &str| {
        Diagnostic::new(format!(
            "\"{key}\" does not apply to actions, and this limit has no `routes`"
        ))
    };
    for (value, advice) in [
        (
            &keys.drop_for,
            "remove it; an application can drop an address with `weir ban`",
        ),
        (
            &keys.count,
            "remove it; to give an amount back, call with `hold` and cancel the ticket",
        ),
        (
            &keys.refusal,
            "remove it; the application writes its own response",
        ),
    ] {
        if let Some(value) = value {
            value.key_error(error(value.key()).suggest(advice));
        }
    }
    for (value, conditions) in [(&keys.only, &limit.only), (&keys.except, &limit.except)] {
        if let Some((value, key)) = value.as_ref().zip(condition_of_routes(conditions)) {
            let key = format!("{}.{key}", value.key());
            value.error(
                error(&key)
                    .suggest("remove it, or add `routes`; the only condition on calls is `from`"),
            );
        }
    }
    if let Some(value) = &keys.cost {
        value.warning(
            error("cost").suggest(
                "remove it, and write the amounts in tokens; each call states its `tokens`",
            ),
        );
    }
}

fn condition_of_routes(conditions: &Conditions) -> Option<&'static str> {
    let keys = [
        ("routes", conditions.routes.len()),
        ("methods", conditions.methods.len()),
        ("headers", conditions.headers.len()),
    ];
    keys.into_iter()
        .find_map(|(key, length)| (length > 0).then_some(key))
}
