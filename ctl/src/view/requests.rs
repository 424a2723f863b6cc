//! The content of a requests file, as `weir check` shows it.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;
use weir_model::requests::{
    Allowance, Credential, Flag, Minimum, PrefixLengths, RequestLimit, Requests, Route, Source,
};

use crate::table::{Align, Cell, Table, output_has_colour};

#[derive(Default, Serialize)]
pub(crate) struct Summary {
    routes: Vec<RouteRow>,
    actions: Vec<ActionRow>,
    flags: Vec<FlagRow>,
    services: Vec<ServiceRow>,
    auths: Vec<AuthRow>,
    limits: Vec<LimitRow>,
}

#[derive(Serialize)]
struct RouteRow {
    name: String,
    /// Empty for all; so is `methods`.
    hosts: Vec<String>,
    path: String,
    methods: Vec<String>,
    is_exact: bool,
    /// The networks of its clients; empty for all.
    from: Vec<String>,
    /// The name of its service, or a description of its fixed response.
    service: String,
    auth: Vec<String>,
    /// The scopes that a client needs.
    scopes: Vec<String>,
    limits: Vec<String>,
}

#[derive(Serialize)]
struct ActionRow {
    name: String,
    attributes: Vec<String>,
    limits: Vec<String>,
}

#[derive(Serialize)]
struct FlagRow {
    name: String,
    value: serde_json::Value,
    /// The routes with a header that has it.
    routes: Vec<String>,
}

#[derive(Serialize)]
struct ServiceRow {
    name: String,
    endpoints: Vec<String>,
    registry: Option<String>,
}

#[derive(Serialize)]
struct AuthRow {
    name: String,
    kind: &'static str,
}

#[derive(Serialize)]
struct LimitRow {
    name: String,
    per: Vec<String>,
    /// `rate`, `quota` or `concurrent`.
    kind: &'static str,
    allows: String,
    burst: Option<u32>,
    promise: &'static str,
    scope: &'static str,
    plans: BTreeMap<String, String>,
    /// The keys that narrow what the limit counts or refuses, in words.
    notes: Vec<String>,
}

impl Summary {
    pub(crate) fn of(requests: &Requests) -> Self {
        let names_of_limits = |positions: &[usize]| {
            Vec::from_iter(positions.iter().map(|at| requests.limits[*at].name.clone()))
        };
        let actions = requests.actions.iter().map(|action| ActionRow {
            name: action.name.clone(),
            attributes: action.attributes.clone(),
            limits: names_of_limits(&action.limits),
        });
        let route = |route: &Route| RouteRow {
            name: route.name.clone(),
            hosts: route.hosts.clone(),
            path: route.path.clone(),
            methods: route.methods.clone(),
            is_exact: route.is_exact,
            from: route.from.iter().map(ToString::to_string).collect(),
            service: requests.handler_label(route),
            auth: route
                .auth
                .iter()
                .map(|at| requests.auths[*at].name.clone())
                .chain(route.admits_anonymous.then(|| Route::ANONYMOUS.to_owned()))
                .collect(),
            scopes: route.scopes.clone(),
            limits: names_of_limits(&route.limits),
        };
        let services = requests.services.iter().map(|service| {
            let (endpoints, registry) = match &service.source {
                Source::Endpoints(all) => (all.iter().map(ToString::to_string).collect(), None),
                Source::Registry(registry) => (Vec::new(), Some(registry.path.clone())),
            };
            let name = service.name.clone();
            ServiceRow {
                name,
                endpoints,
                registry,
            }
        });
        let auths = requests.auths.iter().map(|auth| AuthRow {
            name: auth.name.clone(),
            kind: match auth.credential {
                Credential::Jwt(_) => "jwt",
                Credential::ApiKeys => "api_keys",
            },
        });
        Self {
            routes: requests.routes.iter().map(route).collect(),
            actions: actions.collect(),
            flags: requests
                .flags
                .iter()
                .map(|flag| FlagRow::of(flag, requests))
                .collect(),
            services: services.collect(),
            auths: auths.collect(),
            limits: requests.limits.iter().map(LimitRow::of).collect(),
        }
    }
}

impl FlagRow {
    fn of(flag: &Flag, requests: &Requests) -> Self {
        let routes = requests
            .routes
            .iter()
            .filter(|route| route.flags().any(|name| name == flag.name));
        Self {
            name: flag.name.clone(),
            value: flag.value.json.parse().unwrap_or_default(),
            routes: routes.map(|route| route.name.clone()).collect(),
        }
    }
}

impl LimitRow {
    fn of(limit: &RequestLimit) -> Self {
        let plans = limit.plans.iter().map(|(plan, allowance)| {
            let allows = allowance.map(|allowance| limit.describe(allowance));
            (
                plan.clone(),
                allows.unwrap_or_else(|| "unlimited".to_owned()),
            )
        });
        let is_rate = matches!(limit.allowance, Allowance::Rate { .. });
        Self {
            name: limit.name.clone(),
            per: limit.per.iter().map(ToString::to_string).collect(),
            kind: limit.allowance.key(),
            allows: limit.describe(limit.allowance),
            burst: is_rate.then(|| limit.allowance.capacity()),
            promise: if limit.is_strict { "strict" } else { "elastic" },
            scope: weir_model::regions::scope_name(limit.is_worldwide),
            plans: plans.collect(),
            notes: notes(limit),
        }
    }
}

fn notes(limit: &RequestLimit) -> Vec<String> {
    let statuses = Vec::from_iter(limit.counted_statuses.iter().map(ToString::to_string));
    let PrefixLengths { v4, v6 } = limit.prefix;
    let mut notes = Vec::from_iter(limit.is_shadow.then(|| "in shadow mode".to_owned()));
    for (label, text) in [
        ("only", limit.only.to_string()),
        ("except", limit.except.to_string()),
        ("counts status", statuses.join(", ")),
    ] {
        notes.extend((!text.is_empty()).then(|| format!("{label} {text}")));
    }
    notes.extend((limit.prefix != PrefixLengths::CLIENT).then(|| format!("by /{v4} and /{v6}")));
    notes.extend(limit.notes());
    notes.extend(limit.minimum.as_ref().map(minimum));
    notes
}

/// Describes a minimum, such as `minimum of 5% per customer, gold: 30%`.
fn minimum(minimum: &Minimum) -> String {
    let per = Vec::from_iter(minimum.per.iter().map(ToString::to_string)).join(",");
    let plans = minimum
        .plans
        .iter()
        .map(|(plan, part)| format!(", {plan}: {part}"));
    format!(
        "minimum of {} per {per}{}",
        minimum.part,
        String::from_iter(plans)
    )
}

fn table<const N: usize>(names: [&'static str; N]) -> Table {
    Table::new(&names.map(|name| (name, Align::Left)), output_has_colour())
}

impl Summary {
    fn table_of_routes(&self) -> Table {
        let list = |names: &[String], none: &str| match names {
            [] => none.to_owned(),
            names => names.join(","),
        };
        let mut routes = table([
            "ROUTE", "HOST", "PATH", "METHODS", "AUTH", "LIMITS", "SERVICE",
        ]);
        for route in &self.routes {
            let networks = match &route.from[..] {
                [] => String::new(),
                [only] => format!(" from {only}"),
                all => format!(" from {} networks", all.len()),
            };
            let scopes = match &route.scopes[..] {
                [] => String::new(),
                [only] => format!(" with scope {only}"),
                all => format!(" with scopes {}", all.join(",")),
            };
            let cells = [
                route.name.clone(),
                list(&route.hosts, "any"),
                route.path.clone() + if route.is_exact { " (exact)" } else { "" },
                list(&route.methods, "any"),
                list(&route.auth, "everyone") + &scopes + &networks,
                route.limits.join(","),
                route.service.clone(),
            ];
            routes.row(cells.map(Cell::or_missing));
        }
        routes
    }

    fn table_of_actions(&self) -> Table {
        let mut actions = table(["ACTION", "ATTRIBUTES", "LIMITS"]);
        for action in &self.actions {
            let cells = [
                action.name.clone(),
                action.attributes.join(","),
                action.limits.join(","),
            ];
            actions.row(cells.map(Cell::or_missing));
        }
        actions
    }

    fn table_of_flags(&self) -> Table {
        let mut flags = table(["FLAG", "ROUTES", "VALUE"]);
        for flag in &self.flags {
            flags.row(
                [
                    flag.name.clone(),
                    flag.routes.join(","),
                    flag.value.to_string(),
                ]
                .map(Cell::or_missing),
            );
        }
        flags
    }

    fn table_of_limits(&self) -> Table {
        let mut limits = table([
            "LIMIT", "PER", "KIND", "ALLOWS", "BURST", "PROMISE", "PLANS",
        ]);
        for limit in &self.limits {
            let plans = limit
                .plans
                .iter()
                .map(|(plan, allows)| format!("{plan}: {allows}"));
            let cells = [
                limit.name.clone(),
                limit.per.join(","),
                limit.kind.to_owned(),
                limit.allows.clone(),
                limit
                    .burst
                    .map(|burst| burst.to_string())
                    .unwrap_or_default(),
                limit.promise.to_owned(),
                plans.collect::<Vec<_>>().join(", "),
            ];
            limits.row(cells.map(Cell::or_missing));
        }
        limits
    }
}

/// Formats the tables of routes, actions, flags and limits.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has_actions = !self.actions.is_empty();
        let has_flags = !self.flags.is_empty();
        let tables = [
            (!self.routes.is_empty() || !(has_actions || has_flags))
                .then(|| self.table_of_routes()),
            has_actions.then(|| self.table_of_actions()),
            has_flags.then(|| self.table_of_flags()),
            (!self.limits.is_empty()).then(|| self.table_of_limits()),
        ];
        let tables: Vec<_> = tables.iter().flatten().map(Table::to_string).collect();
        f.write_str(&tables.join("\n"))?;
        for limit in self.limits.iter().filter(|limit| !limit.notes.is_empty()) {
            writeln!(f, "{}: {}", limit.name, limit.notes.join("; "))?;
        }
        Ok(())
    }
}
