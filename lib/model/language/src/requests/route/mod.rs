//! The keys of one `[[route]]`.

mod inherited;
mod respond;

use std::{cell::RefCell, collections::BTreeSet};

use weir_model::{
    prefix::Prefix,
    requests::{Handler, Route, Version},
};

use self::inherited::{Access, Inherited};
use super::{
    flag::Flags,
    foreign,
    language::MAX_LIST,
    names::{Entry, Names},
    web,
};
use crate::{Diagnostic, Table, Value, network};

/// Maximum number of secrets in a file. Every gate reads each of them once a second.
const MAX_SECRETS: usize = 256;

/// A route, still without its limits, and the values at which problems with other entries are reported.
pub(super) struct RouteText<'d> {
    pub(super) route: Route,
    pub(super) path: Value<'d>,
    pub(super) cost: Option<Value<'d>>,
}

/// Reads routes with the defaults and names of their file.
pub(super) struct RouteReader<'r> {
    /// `None` if `[defaults]` has errors.
    defaults: Option<Inherited>,
    services: &'r Names<'r>,
    auths: &'r Names<'r>,
    flags: &'r Flags<'r>,
    version: Version,
    /// The secrets of the routes so far.
    secrets: RefCell<BTreeSet<String>>,
}

impl<'r> RouteReader<'r> {
    pub(super) fn new(
        mut table: Table<'_>,
        services: &'r Names<'r>,
        auths: &'r Names<'r>,
        flags: &'r Flags<'r>,
        version: Version,
    ) -> Self {
        let defaults = Inherited::read(&mut table, auths, flags, version);
        table.misplaced(&["path", "exact", "respond", "add_prefix"].map(|key| (key, "[[route]]")));
        table.finish_with(foreign::absent_feature);
        Self {
            defaults,
            services,
            auths,
            flags,
            version,
            secrets: RefCell::default(),
        }
    }

    pub(super) fn read<'d>(&self, Entry { name, mut table }: Entry<'d>) -> Option<RouteText<'d>> {
        let path_value = table.required("path", "\"/\"");
        let path = path_value.as_ref().and_then(|value| self.path(value));
        let is_exact = table.optional_as("exact", |value| value.boolean());
        let methods = table.optional_as("methods", |value| methods(&value));
        let handler = self.handler(&mut table);
        let cost_value = table.optional("cost");
        let cost = cost_value.as_ref().map_or(Some(1), |value| {
            u32::try_from(value.integer(1..=u32::MAX.into())?).ok()
        });
        let strip_prefix = table.optional_as("strip_prefix", |value| {
            value.parsed(|text| strip_prefix(text, path.as_deref()))
        });
        let add_prefix = table.optional_as("add_prefix", |value| self.add_prefix(&value));
        let own = Inherited::read(&mut table, self.auths, self.flags, self.version);
        let inherited = own.zip(self.defaults.as_ref());
        let inherited = inherited.map(|(own, defaults)| own.or(defaults));
        if let Some(inherited) = &inherited {
            self.check_access(&table, name.as_deref().unwrap_or_default(), inherited);
        }
        table.misplaced(&[
            ("endpoints", "[[service]]"),
            ("throttle", "[[service]]"),
            ("slots", "[[service]]"),
            ("rate", "[[limit]]"),
            ("quota", "[[limit]]"),
            ("block_for", "[[limit]]"),
            ("advertise", "[[limit]]"),
        ]);
        table.finish_with(foreign::absent_feature);
        let inherited = inherited?;
        let access = inherited.auth.unwrap_or_default();
        let defaults = self.version.defaults();
        let max_body = Some(Route::DEFAULT_MAX_BODY_BYTES);
        let max_grpc_body = max_body.filter(|_| !defaults.passes_long_grpc_streams);
        let route = Route {
            name: name?,
            hosts: inherited.hosts.unwrap_or_default(),
            path: path?,
            is_exact: is_exact?.unwrap_or(false),
            from: inherited.from.unwrap_or_default(),
            limit_headers: inherited.limit_headers.unwrap_or_default(),
            add_prefix: add_prefix?.filter(|prefix| prefix != "/"),
            ignores_case: inherited.ignores_case.unwrap_or(false),
            methods: methods?.unwrap_or_default(),
            handler: handler?,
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
            response_headers: inherited.response_headers.unwrap_or_default(),
            upgrades: inherited.upgrades.unwrap_or_default(),
            cors: inherited.cors.flatten(),
            error: inherited.error.flatten(),
        };
        self.count_secrets(&route, path_value.as_ref()?);
        Some(RouteText {
            route,
            path: path_value?,
            cost: cost_value,
        })
    }

    fn path(&self, value: &Value<'_>) -> Option<String> {
        let path = value.parsed(web::path)?;
        foreign::report(value, self.version, foreign::in_path);
        Some(path)
    }

    fn add_prefix(&self, value: &Value<'_>) -> Option<String> {
        let prefix = self.path(value)?;
        if prefix.contains('{') {
            value.error(
                Diagnostic::new("`add_prefix` has no variables")
                    .suggest("write fixed segments, like \"/api/v2\""),
            );
        }
        Some(prefix)
    }

    /// Reads `service` or `respond`.
    fn handler(&self, table: &mut Table<'_>) -> Option<Handler> {
        let Some(respond) = table.optional("respond") else {
            let service = table.required("service", "\"my-service\"")?;
            return self.services.find(&service).map(Handler::Service);
        };
        if let Some(service) = table.optional("service") {
            service.key_error(
                Diagnostic::new("a route has either `service` or `respond`")
                    .suggest("remove one of them"),
            );
        }
        for key in ["request_headers", "upgrades"] {
            if let Some(value) = table.optional(key) {
                let message =
                    format!("`{key}` is for a service, and a route with `respond` has none");
                value.warning(Diagnostic::new(message).suggest("remove it"));
            }
        }
        Some(Handler::Respond(Box::new(respond::read(&respond)?)))
    }

    fn count_secrets(&self, route: &Route, place: &Value<'_>) {
        let mut known = self.secrets.borrow_mut();
        for name in route.secrets() {
            if known.insert(name.to_string()) && known.len() == MAX_SECRETS + 1 {
                place.error(Diagnostic::new(format!(
                    "with this route, the file names more than {MAX_SECRETS} secrets"
                )));
            }
        }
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

pub(super) fn methods(value: &Value<'_>) -> Option<Vec<String>> {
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

/// Parses a network of clients.
pub(super) fn client_prefix(text: &str) -> Result<Prefix, Diagnostic> {
    let prefix = network::prefix(text)?;
    if let Some(meant) = prefix.unmapped() {
        return Err(Diagnostic::new("no client has an IPv4-mapped address")
            .suggest(format!("write \"{meant}\"")));
    }
    Ok(prefix)
}
