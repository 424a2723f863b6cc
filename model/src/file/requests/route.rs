//! The keys of one `[[route]]`, and their `[defaults]`.

use core::time::Duration;
use std::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{
    amount, foreign, headers,
    language::{APPLICATIONS_LEVEL, MAX_LIST},
    names::{Entry, Names},
    web,
};
use crate::{
    file::{Diagnostic, Table, Value},
    requests::{ApiKey, Cors, Priority, RequestHeaders, Route, Version},
};

const SHORTEST_TIMEOUT: Duration = Duration::from_millis(1);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(86_400);

/// A route, still without its limits, and the values at which problems with other entries are reported.
pub(super) struct RouteText<'d> {
    pub(super) route: Route,
    pub(super) path: Value<'d>,
    pub(super) cost: Option<Value<'d>>,
}

/// The keys that both a route and `[defaults]` may have; `None` if absent.
#[derive(Clone)]
struct Inherited {
    hosts: Option<Vec<String>>,
    ignores_case: Option<bool>,
    auth: Option<Access>,
    scopes: Option<Vec<String>>,
    timeout: Option<Duration>,
    max_body_bytes: Option<Option<u64>>,
    priority: Option<Priority>,
    request_headers: Option<RequestHeaders>,
    cors: Option<Option<Cors>>,
}

/// The value of `auth`.
#[derive(Clone, Default)]
struct Access {
    entries: Vec<usize>,
    admits_anonymous: bool,
}

impl Access {
    fn read(value: &Value<'_>, auths: &Names<'_>) -> Option<Self> {
        let elements = value.each(MAX_LIST, |name| {
            if !name.string()?.eq_ignore_ascii_case(Route::ANONYMOUS)
                || auths.contains(Route::ANONYMOUS)
            {
                return auths.find(name).map(Some);
            }
            name.needs(APPLICATIONS_LEVEL, "`anonymous` in `auth`");
            Some(None)
        })?;
        if elements.iter().rev().skip(1).any(Option::is_none) {
            value.error(Diagnostic::new(
                "\"anonymous\" must be the last element of \"auth\"",
            ));
        }
        Some(Self {
            admits_anonymous: elements.contains(&None),
            entries: elements.into_iter().flatten().collect(),
        })
    }

    const fn is_open(&self) -> bool {
        self.entries.is_empty() || self.admits_anonymous
    }
}

impl Inherited {
    fn read(table: &mut Table<'_>, auths: &Names<'_>, version: Version) -> Option<Self> {
        let hosts = table.optional_as("host", |value| {
            let value = value.not_empty("remove \"host\" to serve every host")?;
            value.each(MAX_LIST, |host| host.parsed(web::host))
        });
        let auth = table.optional_as("auth", |value| Access::read(&value, auths));
        let ignores_case = table.optional_as("case", |value| {
            value.needs(APPLICATIONS_LEVEL, "`case`");
            value.one_of(&[("exact", false), ("any", true)])
        });
        let scopes = table.optional_as("scopes", |value| {
            value.each(ApiKey::MAX_SCOPES, |value| value.parsed(scope))
        });
        let timeout = table.optional_as("timeout", |value| {
            amount::duration(&value, SHORTEST_TIMEOUT..=LONGEST_TIMEOUT)
        });
        let max_body_bytes = table.optional_as("max_body", |value| value.amount(amount::bytes));
        let priority = table.optional_as("priority", |value| {
            value.one_of(&Priority::ALL.map(|priority| (priority.name(), priority)))
        });
        let request_headers = table.optional_as("request_headers", |value| {
            headers::request_headers(&value, version)
        });
        let cors = table.optional_as("cors", |value| headers::cors(&value));
        table.not_supported_yet(&["response_headers", "add_prefix"]);
        Some(Self {
            hosts: hosts?,
            ignores_case: ignores_case?,
            auth: auth?,
            scopes: scopes?,
            timeout: timeout?,
            max_body_bytes: max_body_bytes?,
            priority: priority?,
            request_headers: request_headers?,
            cors: cors?,
        })
    }

    fn or(self, defaults: &Self) -> Self {
        let defaults = defaults.clone();
        // A route for everyone does not inherit scopes, which nobody could have there.
        let is_open = self
            .auth
            .as_ref()
            .is_some_and(|access| access.entries.is_empty());
        Self {
            hosts: self.hosts.or(defaults.hosts),
            ignores_case: self.ignores_case.or(defaults.ignores_case),
            auth: self.auth.or(defaults.auth),
            scopes: self.scopes.or(defaults.scopes.filter(|_| !is_open)),
            timeout: self.timeout.or(defaults.timeout),
            max_body_bytes: self.max_body_bytes.or(defaults.max_body_bytes),
            priority: self.priority.or(defaults.priority),
            request_headers: self.request_headers.or(defaults.request_headers),
            cors: self.cors.or(defaults.cors),
        }
    }
}

/// Reads routes with the defaults and names of their file.
pub(super) struct RouteReader<'r> {
    /// `None` if `[defaults]` has errors.
    defaults: Option<Inherited>,
    services: &'r Names<'r>,
    auths: &'r Names<'r>,
    version: Version,
}

impl<'r> RouteReader<'r> {
    pub(super) fn new(
        mut table: Table<'_>,
        services: &'r Names<'r>,
        auths: &'r Names<'r>,
        version: Version,
    ) -> Self {
        let defaults = Inherited::read(&mut table, auths, version);
        table.finish();
        Self {
            defaults,
            services,
            auths,
            version,
        }
    }

    pub(super) fn read<'d>(&self, Entry { name, mut table }: Entry<'d>) -> Option<RouteText<'d>> {
        let path_value = table.required("path", "\"/\"");
        let path = path_value.as_ref().and_then(|value| {
            let path = value.parsed(web::path)?;
            foreign::report(value, self.version, foreign::in_path);
            Some(path)
        });
        let methods = table.optional_as("methods", |value| methods(&value));
        let service = table.required("service", "\"my-service\"");
        let service = service.and_then(|value| self.services.find(&value));
        let cost_value = table.optional("cost");
        let cost = cost_value.as_ref().map_or(Some(1), |value| {
            u32::try_from(value.integer(1..=u32::MAX.into())?).ok()
        });
        let strip_prefix = table.optional_as("strip_prefix", |value| {
            value.parsed(|text| strip_prefix(text, path.as_deref()))
        });
        let own = Inherited::read(&mut table, self.auths, self.version);
        let inherited = own.zip(self.defaults.as_ref());
        let inherited = inherited.map(|(own, defaults)| own.or(defaults));
        if let Some(inherited) = &inherited {
            self.check_access(&table, name.as_deref().unwrap_or_default(), inherited);
        }
        table.misplaced(&[
            ("endpoints", "[[service]]"),
            ("throttle", "[[service]]"),
            ("rate", "[[limit]]"),
            ("quota", "[[limit]]"),
        ]);
        table.finish();
        let inherited = inherited?;
        let access = inherited.auth.unwrap_or_default();
        let defaults = self.version.defaults();
        let max_body = Some(Route::DEFAULT_MAX_BODY_BYTES);
        let max_grpc_body = max_body.filter(|_| !defaults.passes_long_grpc_streams);
        let route = Route {
            name: name?,
            hosts: inherited.hosts.unwrap_or_default(),
            path: path?,
            is_exact: false,
            from: Vec::new(),
            limit_headers: Default::default(),
            add_prefix: None,
            ignores_case: inherited.ignores_case.unwrap_or(false),
            methods: methods?.unwrap_or_default(),
            service: service?,
            auth: access.entries,
            admits_anonymous: access.admits_anonymous,
            scopes: inherited.scopes.unwrap_or_default(),
            limits: Vec::new(),
            cost: cost?,
            states_timeout: inherited.timeout.is_some(),
            timeout: inherited.timeout.unwrap_or(defaults.timeout),
            max_body_bytes: inherited.max_body_bytes.unwrap_or(max_body),
            max_grpc_body_bytes: inherited.max_body_bytes.unwrap_or(max_grpc_body),
            priority: inherited.priority.unwrap_or_default(),
            strip_prefix: strip_prefix?.filter(|prefix| prefix != "/"),
            request_headers: inherited.request_headers.unwrap_or_default(),
            cors: inherited.cors.flatten(),
        };
        Some(RouteText {
            route,
            path: path_value?,
            cost: cost_value,
        })
    }

    /// Checks that no route is open by accident, or closed to all.
    fn check_access(&self, table: &Table<'_>, name: &str, inherited: &Inherited) {
        let is_open = inherited.auth.as_ref().is_none_or(Access::is_open);
        if inherited.auth.is_none() && !self.auths.is_empty() {
            table.error(
                Diagnostic::new(format!(
                    "route \"{name}\" needs \"auth\", since the file has [[auth]]"
                ))
                .suggest("write it here or in [defaults]; `auth = []` admits everyone"),
            );
        } else if is_open
            && inherited
                .scopes
                .as_ref()
                .is_some_and(|scopes| !scopes.is_empty())
        {
            table.error(
                Diagnostic::new(format!(
                    "route \"{name}\" has \"scopes\", but admits everyone"
                ))
                .suggest(match &inherited.auth {
                    Some(access) if access.admits_anonymous => {
                        "remove \"anonymous\" from \"auth\", or write `scopes = []`"
                    }
                    _ => "name an [[auth]] in \"auth\"",
                }),
            );
        }
    }
}

fn scope(text: &str) -> Result<String, Diagnostic> {
    let scope = text.trim();
    if ApiKey::is_scope(scope) {
        return Ok(scope.to_string());
    }
    Err(web::is_not(text, "a scope")
        .suggest("write a list of words, like [\"orders\", \"export\"]"))
}

fn methods(value: &Value<'_>) -> Option<Vec<String>> {
    let value = value.not_empty("remove \"methods\" to allow all")?;
    let mut methods = value.each(MAX_LIST, |method| method.parsed(web::method))?;
    if methods.iter().any(|method| method == "GET") {
        methods.push("HEAD".to_string());
    }
    methods.sort();
    methods.dedup();
    Some(methods)
}

/// Parses `strip_prefix`. `path` is `None` if it has errors.
fn strip_prefix(text: &str, path: Option<&str>) -> Result<String, Diagnostic> {
    let prefix = web::path(text)?;
    match path {
        Some(path) if prefix != "/" && !format!("{path}/").starts_with(&format!("{prefix}/")) => {
            Err(Diagnostic::new(format!(
                "the path \"{path}\" does not begin with \"{prefix}\""
            )))
        }
        _ => Ok(prefix),
    }
}
