//! Servers that are less tolerant than the gate, and therefore pass over its route to a worse one.
//!
//! The gate reads `/users/me;x`, `/users/%6De` and `/users//me` as `/users/me`. Another server may find
//! `/users/{id}` or `/users` there. It may also tolerate one such oddity of a path and not the next.

use alloc::{format, string::String, vec, vec::Vec};

use weir_model::requests::Route;

use crate::{
    fit::{has_spelling, takes},
    guards::Guards,
    path::{NAMELESS, fill_empty_segments, is_unreserved, unescape},
    tree::Groups,
};

/// Maximum number of routes that are remembered as hiding worse ones. Further ones hide none, so the
/// bound can only refuse a path.
const MAX_HIDING_ROUTES: usize = 16;

/// A part of a path that only some servers tolerate. Positions count the segments that have a name.
#[derive(Clone, Copy, PartialEq)]
enum Oddity {
    /// This segment has parameters or a needless escape.
    Spelling(usize),
    /// An empty segment comes before this one.
    Gap(usize),
}

/// Returns the path with its nameless segments skipped, and with them as values of variables. These are
/// empty segments, and a last one with only parameters. A path that all servers read alike has no forms.
pub(super) fn forms(path: &str) -> Vec<String> {
    if !path.contains([';', '%']) && !path.contains("//") {
        return Vec::new();
    }
    let mut forms = vec![String::from(path)];
    if let Some((before, _)) = path.rsplit_once("/;") {
        forms.push(format!("{before}/{NAMELESS}"));
    }
    if path.contains("//") {
        forms.extend(forms.clone().iter().map(|form| fill_empty_segments(form)));
    }
    forms
}

/// Returns true if some server finds a route that is stricter than `taken`. `groups` has the routes that
/// match `path` for a server that tolerates everything.
pub(super) fn reaches_stricter_route(
    routes: &[Route],
    groups: &Groups<'_>,
    method: &str,
    path: &str,
    taken: &Route,
) -> bool {
    let oddities = oddities(path);
    let mut hiding: Vec<Vec<bool>> = Vec::new();
    let guards = Guards { routes, method };
    let mut worse = groups.best_first();
    while let Some(own) = worse.next() {
        let needed = needed_by(&routes[own.routes[0]], &oddities);
        // A server that tolerates enough for this group would have stopped at that better one.
        let hides = |better: &Vec<bool>| better.iter().zip(&needed).all(|(its, own)| its <= own);
        if hiding.iter().any(hides) {
            continue;
        }
        let mut group = own.routes.iter().map(|&index| &routes[index]);
        let certain = group
            .clone()
            .find(|route| takes(route, method) && has_spelling(route, path));
        let is_stricter = match certain {
            Some(route) => route.is_stricter_than(taken),
            None => group.any(|route| {
                route.is_stricter_than(taken)
                    && (takes(route, method) || !route.has_same_guard(taken))
            }),
        };
        if is_stricter {
            return true;
        }
        // An exception from a guard counts only if each server that matches this group matches it too.
        let may_except =
            |other: &Route| has_spelling(other, path) && hides(&needed_by(other, &oddities));
        if certain
            .is_none_or(|route| guards.is_kept_in_any_case(route, own, worse.clone(), may_except))
        {
            continue;
        }
        if !needed.contains(&true) {
            return false;
        }
        if hiding.len() < MAX_HIDING_ROUTES {
            hiding.push(needed);
        }
    }
    false
}

fn oddities(path: &str) -> Vec<Oddity> {
    let is_needless = |byte: u8| is_unreserved(byte) || b"!$&'()+,=:@".contains(&byte);
    let mut oddities = Vec::new();
    let mut position = 0;
    for segment in path.split_terminator('/').skip(1) {
        if segment.is_empty() {
            oddities.push(Oddity::Gap(position));
            continue;
        }
        let mut escaped = segment.as_bytes().windows(3).filter_map(unescape);
        if segment.contains(';') || escaped.any(is_needless) {
            oddities.push(Oddity::Spelling(position));
        }
        position += 1;
    }
    oddities.dedup();
    oddities
}

/// Returns for each oddity whether a server must tolerate it to match the route.
fn needed_by(route: &Route, oddities: &[Oddity]) -> Vec<bool> {
    let segments = Vec::from_iter(route.segments());
    let is_needed = |oddity: &Oddity| match *oddity {
        Oddity::Spelling(position) => matches!(segments.get(position), Some(Some(_))),
        Oddity::Gap(position) => route.is_exact || position < segments.len(),
    };
    oddities.iter().map(is_needed).collect()
}
