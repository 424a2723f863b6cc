//! Conditions that can never hold, or that leave no request to their limit.

use std::collections::BTreeSet;

use weir_model::{
    prefix::Prefix,
    requests::{Conditions, RequestLimit, Route},
};

use super::LimitText;
use crate::Diagnostic;

/// Checks the conditions of a limit against each other and against its routes.
pub(super) fn check(text: &LimitText<'_>, routes: &[&Route]) {
    let LimitText { limit, keys, .. } = text;
    let Some(place) = keys.only.as_ref().or(keys.except.as_ref()) else {
        return;
    };
    if let Some((cause, advice)) =
        contradiction(&limit.only, &limit.except).or_else(|| mismatch(limit, routes))
    {
        let message = format!("limit \"{}\" never applies, since {cause}", limit.name);
        place.error(Diagnostic::new(message).suggest(advice));
    } else if let Some((place, (key, cause))) =
        keys.except.as_ref().zip(idle_exception(text, routes))
    {
        place.warning(
            Diagnostic::new(format!("`except.{key}` never holds, since {cause}"))
                .suggest("correct or remove it"),
        );
    }
}

/// Returns the cause and the remedy if `except` holds for every request for which `only` does.
fn contradiction(only: &Conditions, except: &Conditions) -> Option<(&'static str, &'static str)> {
    let clients = if only.from.is_empty() {
        &Prefix::ANYWHERE[..]
    } else {
        &only.from
    };
    let is_excepted = |(name, texts): &(String, Vec<String>)| {
        let exceptions = except
            .headers
            .iter()
            .filter(|(other, _)| other == name)
            .flat_map(|(_, texts)| texts);
        texts
            .iter()
            .all(|text| exceptions.clone().any(|exception| text.contains(exception)))
    };
    let cause = if covers(&except.from, clients) {
        "`except.from` has all its clients"
    } else if !only.methods.is_empty()
        && only
            .methods
            .iter()
            .all(|method| except.methods.contains(method))
    {
        "`except.methods` has all methods of `only`"
    } else if only.headers.iter().any(is_excepted) {
        "`except.headers` holds for all texts of `only`"
    } else {
        return None;
    };
    Some((
        cause,
        "one key of `except` is enough to leave a request out, so make it narrower",
    ))
}

/// Returns the cause and the remedy if no route has a request that the conditions leave.
fn mismatch(limit: &RequestLimit, routes: &[&Route]) -> Option<(&'static str, &'static str)> {
    let RequestLimit { only, except, .. } = limit;
    let is_counted = |method| {
        (only.methods.is_empty() || only.methods.contains(method))
            && !except.methods.contains(method)
    };
    let has_client = |from: &&Vec<Prefix>| {
        overlap(from, &only.from) && (from.is_empty() || !covers(&except.from, from))
    };
    // Thousands of routes may have the same list from `[defaults]`.
    let lists: BTreeSet<_> = routes.iter().map(|route| &route.from).collect();
    if limit.counts_unknown_paths() || limit.has_actions {
        None
    } else if routes.is_empty() {
        Some((
            "no route is left",
            "a route must be in both `routes` and `only.routes`, and not in `except.routes`",
        ))
    } else if !routes
        .iter()
        .any(|route| route.methods.is_empty() || route.methods.iter().any(is_counted))
    {
        Some((
            "its routes accept none of its methods",
            "compare `methods` of the routes with those of `only` and `except`",
        ))
    } else if !limit.is_address_limit() && !lists.iter().any(has_client) {
        Some((
            "its routes admit none of its clients",
            "compare `from` of the routes with that of `only` and `except`",
        ))
    } else {
        None
    }
}

/// Returns a key of `except` that leaves nothing out, and the cause.
fn idle_exception(text: &LimitText<'_>, routes: &[&Route]) -> Option<(&'static str, &'static str)> {
    let RequestLimit { only, except, .. } = &text.limit;
    let has_method = |methods: &[String]| {
        methods.is_empty() || methods.iter().any(|method| except.methods.contains(method))
    };
    let routes_have_method = || {
        text.limit.counts_unknown_paths() || routes.iter().any(|route| has_method(&route.methods))
    };
    let mut listed = text
        .routes
        .iter()
        .chain([&only.routes])
        .filter(|names| !names.is_empty());
    if !overlap(&only.from, &except.from) {
        Some(("from", "it lies outside `only.from`"))
    } else if !text.limit.has_routes {
        None
    } else if !(except.methods.is_empty() || has_method(&only.methods) && routes_have_method()) {
        Some(("methods", "the limit gets no request with these methods"))
    } else if !except.routes.is_empty() && listed.any(|names| names.is_disjoint(&except.routes)) {
        Some(("routes", "the limit has none of these routes"))
    } else {
        None
    }
}

fn covers(wide: &[Prefix], narrow: &[Prefix]) -> bool {
    narrow
        .iter()
        .all(|&inner| wide.iter().any(|outer| outer.contains(inner)))
}

/// Returns true if two lists have an address in common. An empty list has all addresses.
fn overlap(one: &[Prefix], other: &[Prefix]) -> bool {
    one.is_empty()
        || other.is_empty()
        || one
            .iter()
            .any(|&own| other.iter().any(|network| network.overlaps(own)))
}
