//! The differences between two documents, entry by entry.
//!
//! Each entry is taken apart by a pattern without `..`, so that a new field does not compile until it is
//! named here. Otherwise `weir diff` and the checks of experiments would overlook its changes.

mod auth;
mod limit;
mod route;
mod service;

use alloc::{
    collections::BTreeMap,
    format,
    string::{String, ToString},
    vec::Vec,
};
use core::time::Duration;

use self::{auth::auth, limit::limit, route::route, service::service};
use super::{action::Action, document::Requests, flag::Flag};
use crate::change::{Change, differences, list};

/// A change to one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryChange {
    /// The name of its table: `auth`, `service`, `route`, `action`, `flag` or `limit`; or `file` for the keys outside all tables.
    pub table: &'static str,
    /// The name of the entry.
    pub name: String,
    /// The change.
    pub change: Change,
}

/// The settings of an entry by key, always the same keys in the same order. An absent one is empty.
type Settings<const N: usize> = [(&'static str, String); N];

/// Lists the changes from `before` to `after`, table by table: the entries in the order of the new
/// document, then removed ones. A changed default appears in every route that it affects.
#[must_use]
pub fn changes(before: &Requests, after: &Requests) -> Vec<EntryChange> {
    let both = [before, after];
    let auths = both.map(|all| all.auths.iter().map(|one| (&one.name, auth(one))));
    let services = both.map(|all| all.services.iter().map(|one| (&one.name, service(one))));
    let routes = both.map(|all| all.routes.iter().map(|one| (&one.name, route(one, all))));
    let actions = both.map(|all| all.actions.iter().map(|one| (&one.name, action(one))));
    let flags = both.map(|all| {
        all.flags
            .iter()
            .map(|Flag { name, value }| (name, [("value", value.json.clone())]))
    });
    let limits = both.map(|all| {
        let routes = names_by_limit(all, all.routes.iter().map(|one| (&one.name, &one.limits)));
        let actions = names_by_limit(all, all.actions.iter().map(|one| (&one.name, &one.limits)));
        let limits = all.limits.iter().zip(routes).zip(actions);
        limits.map(|((one, routes), actions)| (&one.name, limit(one, &routes, &actions)))
    });
    let mut changes = Vec::from_iter(version_change(before, after));
    changes.extend(compare("auth", auths));
    changes.extend(compare("service", services));
    changes.extend(compare("route", routes));
    changes.extend(compare("action", actions));
    changes.extend(compare("flag", flags));
    changes.extend(compare("limit", limits));
    changes
}

/// Returns the change of `version`. The first document of a fleet has none.
fn version_change(before: &Requests, after: &Requests) -> Option<EntryChange> {
    let is_empty = |requests: &Requests| *requests == Requests::default();
    if before.version == after.version || is_empty(before) || is_empty(after) {
        return None;
    }
    let [before, after] = [before, after].map(|all| [("version", (all.version as u8).to_string())]);
    Some(EntryChange {
        table: "file",
        name: "defaults".to_string(),
        change: Change::Changed(differences(before, after)),
    })
}

fn compare<'r, const N: usize>(
    table: &'static str,
    [before, after]: [impl Iterator<Item = (&'r String, Settings<N>)>; 2],
) -> Vec<EntryChange> {
    let mut before: BTreeMap<&String, Settings<N>> = before.collect();
    let mut changes = Vec::new();
    for (name, settings) in after {
        match before.remove(name).map(|old| differences(old, settings)) {
            None => changes.push((name, Change::Added)),
            Some(fields) if fields.is_empty() => {}
            Some(fields) => changes.push((name, Change::Changed(fields))),
        }
    }
    changes.extend(before.into_keys().map(|name| (name, Change::Removed)));
    let entry = |(name, change): (&String, Change)| EntryChange {
        table,
        name: name.clone(),
        change,
    };
    changes.into_iter().map(entry).collect()
}

/// Returns the sorted names of the routes or actions of each limit; none for a limit on all routes.
fn names_by_limit<'r>(
    requests: &Requests,
    entries: impl Iterator<Item = (&'r String, &'r Vec<usize>)>,
) -> Vec<Vec<&'r str>> {
    let mut names = alloc::vec![Vec::new(); requests.limits.len()];
    for (name, limits) in entries {
        for limit in limits {
            if !requests.limits[*limit].is_for_all_routes {
                names[*limit].push(name.as_str());
            }
        }
    }
    names.iter_mut().for_each(|names| names.sort_unstable());
    names
}

fn action(
    Action {
        name: _,
        attributes,
        limits: _,
    }: &Action,
) -> Settings<1> {
    [("attributes", list(&limit::sorted(attributes)))]
}

fn text(value: Option<impl ToString>) -> String {
    value.as_ref().map(ToString::to_string).unwrap_or_default()
}

fn time(duration: Option<Duration>) -> String {
    text(duration.map(|duration| format!("{duration:?}")))
}
