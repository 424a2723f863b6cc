//! The whole file.

use weir_model::requests::{Requests, Version};

use super::{
    action::Actions,
    auth,
    flag::Flags,
    foreign::absent_feature,
    language::{MAX_ACTIONS, MAX_AUTHS, MAX_FLAGS, MAX_LIMITS, MAX_ROUTES, MAX_SERVICES, Scope},
    limit,
    names::Names,
    overlaps,
    route::RouteReader,
    service, surprises,
};
use crate::{Diagnostic, Document, Outcome, Problem, Table};

/// Keys that only a requests file has, with a plural that people write by mistake. The gate file has
/// `[services]`, so only `[[services]]` is such a mistake.
const OWN_KEYS: [&str; 4] = ["route", "routes", "service", "auth"];
/// The same for tables. A stray `action = "drop"` is more likely meant for a packet limit.
const OWN_TABLES: [&str; 4] = ["action", "actions", "flag", "flags"];

/// Returns true if a text is a requests file, valid or not, rather than a limits file.
#[must_use]
pub fn is_requests_file(text: &str) -> bool {
    // Most files need not be parsed.
    if text.lines().any(|line| {
        ["[[route]]", "[[action]]", "[[flag]]", "[[services]]"]
            .iter()
            .any(|start| line.starts_with(start))
    }) {
        return true;
    }
    (OWN_KEYS.iter().any(|key| text.contains(key)) || text.lines().any(may_begin_own_table)) && {
        let document = Document::parse(text);
        OWN_KEYS.iter().any(|key| document.has(key))
            || OWN_TABLES.iter().any(|key| document.has_table(key))
    }
}

fn may_begin_own_table(line: &str) -> bool {
    line.contains('[') && OWN_TABLES.iter().any(|key| line.contains(key))
}

/// Parses a requests file.
///
/// # Errors
///
/// Returns every problem that prevents its use, in the order of the file.
pub fn parse(text: &str, scope: Scope) -> Result<Requests, Vec<Problem>> {
    check(text, scope).into_result()
}

/// Parses a requests file, and returns warnings too.
#[must_use]
pub fn check(text: &str, scope: Scope) -> Outcome<Requests> {
    let document = Document::with_quoted_keys(text);
    let requests = read(document.root(), scope);
    document.finish(requests)
}

fn read(mut root: Table<'_>, scope: Scope) -> Option<Requests> {
    let version = version(&mut root);
    let defaults = root.table_or_empty("defaults");
    let auths = Names::read(&mut root, "auth", MAX_AUTHS);
    let services = Names::read(&mut root, "service", MAX_SERVICES);
    let routes = Names::read(&mut root, "route", MAX_ROUTES);
    let actions = Names::read(&mut root, "action", MAX_ACTIONS).map(Actions::read);
    let flags = Names::read(&mut root, "flag", MAX_FLAGS).map(Flags::read);
    let limits = Names::read(&mut root, "limit", MAX_LIMITS);
    let lacks_routes =
        root.is_whole() && routes.as_ref().is_some_and(|(names, _)| names.is_empty());
    if lacks_routes
        && flags.as_ref().is_some_and(|flags| flags.entries.is_empty())
        && actions
            .as_ref()
            .is_some_and(|actions| actions.entries.is_empty())
    {
        root.warning(Diagnostic::new(
            "the file has no [[route]]: every request would get 404",
        ));
    }
    root.misplaced(&[("host", "[defaults]"), ("fleet", "the packet limits file")]);
    root.finish_with(|key| setting_of_gate(key).or_else(|| absent_feature(key)));
    let ((auth_names, auths), (service_names, services)) = (auths?, services?);
    let ((route_names, routes), (_, limits)) = (routes?, limits?);
    let mut actions = actions?;
    let flags = flags?;

    let auths: Vec<_> = auths
        .into_iter()
        .map(|entry| auth::read(entry, version))
        .collect();
    let services = services.into_iter();
    let services: Vec<_> = services
        .map(|entry| service::read(entry, scope, version))
        .collect();
    let reader = RouteReader::new(defaults?, &service_names, &auth_names, &flags, version);
    let mut routes: Vec<_> = routes.into_iter().map(|entry| reader.read(entry)).collect();
    let limits = limits.into_iter();
    let limits = limits.map(|entry| limit::read(entry, &route_names, &actions, scope, version));
    let limits: Vec<_> = limits.collect();
    overlaps::check(&routes);
    limit::attach_to_routes(&mut routes, &limits)?;
    limit::attach_to_actions(&mut actions.entries, &limits)?;

    let routes = routes
        .into_iter()
        .map(|text| text.map(|text| (text.route, text.path)));
    let (routes, places): (Vec<_>, Vec<_>) = routes.collect::<Option<_>>()?;
    let limits = limits.into_iter().map(|text| Some(text?.limit));
    let requests = Requests {
        version,
        routes,
        actions: actions.entries.into_iter().collect::<Option<_>>()?,
        flags: flags.entries.into_iter().collect::<Option<_>>()?,
        services: services.into_iter().collect::<Option<_>>()?,
        auths: auths.into_iter().collect::<Option<_>>()?,
        limits: limits.collect::<Option<_>>()?,
    };
    overlaps::check_methods(&requests, &places);
    surprises::check(&requests, &places);
    Some(requests)
}

/// Returns the advice for a key that belongs to one host, and not to the policy.
fn setting_of_gate(key: &str) -> Option<String> {
    let advice = match key {
        "listen" | "port" | "bind" => {
            "run `weir gate FILE --listen ADDRESS`, or write `listen` in [http] of the gate file"
        }
        "http" | "https" | "client" | "peers" | "api" | "admin" | "log" | "state_dir"
        | "secrets" | "workers" => "write it in the gate file, which `--config` names",
        _ => return None,
    };
    Some(advice.to_owned())
}

/// Reads `version`. After an error the rest of the file is checked as the newest version.
fn version(root: &mut Table<'_>) -> Version {
    let Some(value) = root.required("version", "2") else {
        return Version::Two;
    };
    if value.integer(1..=2) == Some(1) {
        return Version::One;
    }
    Version::Two
}
