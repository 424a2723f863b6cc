//! The keys that a route can take from `[defaults]`.

use std::time::Duration;

use weir_model::{
    prefix::Prefix,
    requests::{ApiKey, Cors, ErrorPage, HeaderChanges, LimitHeaders, Priority, Route, Version},
    shared::Shared,
};

use super::client_prefix;
use crate::{
    Diagnostic, Table, Value,
    requests::{
        amount,
        flag::Flags,
        headers,
        language::{MAX_LIST, MAX_LONG_LIST},
        names::Names,
        pages, web,
    },
};

const SHORTEST_TIMEOUT: Duration = Duration::from_millis(1);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(86_400);
/// Protocols that carry further requests of HTTP, which would pass no route.
const HTTP_CARRIERS: [&str; 7] = ["h2", "h2c", "h3", "http", "http2", "https", "tls"];

/// The keys that both a route and `[defaults]` may have; `None` if absent.
#[derive(Clone)]
pub(super) struct Inherited {
    pub(super) hosts: Option<Vec<String>>,
    pub(super) ignores_case: Option<bool>,
    pub(super) auth: Option<Access>,
    pub(super) scopes: Option<Vec<String>>,
    pub(super) timeout: Option<Duration>,
    pub(super) max_body_bytes: Option<Option<u64>>,
    pub(super) priority: Option<Priority>,
    pub(super) request_headers: Option<HeaderChanges>,
    pub(super) response_headers: Option<HeaderChanges>,
    pub(super) limit_headers: Option<LimitHeaders>,
    pub(super) from: Option<Vec<Prefix>>,
    pub(super) upgrades: Option<Vec<String>>,
    pub(super) cors: Option<Option<Cors>>,
    pub(super) error: Option<Option<Shared<ErrorPage>>>,
}

/// The value of `auth`.
#[derive(Clone, Default)]
pub(super) struct Access {
    pub(super) entries: Vec<usize>,
    pub(super) admits_anonymous: bool,
}

impl Access {
    fn read(value: &Value<'_>, auths: &Names<'_>) -> Option<Self> {
        let elements = value.each(MAX_LIST, |name| {
            if !name.string()?.eq_ignore_ascii_case(Route::ANONYMOUS)
                || auths.contains(Route::ANONYMOUS)
            {
                return auths.find(name).map(Some);
            }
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

    pub(super) const fn is_open(&self) -> bool {
        self.entries.is_empty() || self.admits_anonymous
    }
}

impl Inherited {
    pub(super) fn read(
        table: &mut Table<'_>,
        auths: &Names<'_>,
        flags: &Flags<'_>,
        version: Version,
    ) -> Option<Self> {
        let hosts = table.optional_as("host", |value| hosts(&value));
        let from = table.optional_as("from", |value| networks(&value));
        let auth = table.optional_as("auth", |value| Access::read(&value, auths));
        let ignores_case = table.optional_as("case", |value| {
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
            headers::request_headers(&value, flags, version)
        });
        let cors = table.optional_as("cors", |value| headers::cors(&value));
        let response_headers = table.optional_as("response_headers", |value| {
            headers::response_headers(&value, flags)
        });
        let limit_headers =
            table.optional_as("limit_headers", |value| headers::limit_headers(&value));
        let upgrades = table.optional_as("upgrades", |value| upgrades(&value));
        let error = table.optional_as("error", |value| pages::error(&value));
        Some(Self {
            hosts: hosts?,
            ignores_case: ignores_case?,
            auth: auth?,
            scopes: scopes?,
            timeout: timeout?,
            max_body_bytes: max_body_bytes?,
            priority: priority?,
            request_headers: request_headers?,
            response_headers: response_headers?,
            limit_headers: limit_headers?,
            from: from?,
            upgrades: upgrades?,
            cors: cors?,
            error: error?,
        })
    }

    pub(super) fn or(self, defaults: &Self) -> Self {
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
            response_headers: self.response_headers.or(defaults.response_headers),
            limit_headers: self.limit_headers.or(defaults.limit_headers),
            from: self.from.or(defaults.from),
            upgrades: self.upgrades.or(defaults.upgrades),
            cors: self.cors.or(defaults.cors),
            error: self.error.or(defaults.error),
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

fn hosts(value: &Value<'_>) -> Option<Vec<String>> {
    let value = value.not_empty("remove \"host\" to serve every host")?;
    value.each(MAX_LIST, |host| host.parsed(web::host))
}

/// Reads `from`. An empty list is an error, so that a template without addresses opens no route.
fn networks(value: &Value<'_>) -> Option<Vec<Prefix>> {
    if value.is_string() && value.string()?.trim().eq_ignore_ascii_case("any") {
        return Some(Vec::new());
    }
    let value = value.not_empty("list networks, or write `from = \"any\"` to admit all")?;
    let mut networks = value.each(MAX_LONG_LIST, |network| network.parsed(client_prefix))?;
    networks.sort_unstable();
    networks.dedup_by(|next, kept| kept.contains(*next));
    if networks == Prefix::ANYWHERE {
        networks.clear();
    }
    Some(networks)
}

fn upgrades(value: &Value<'_>) -> Option<Vec<String>> {
    let mut protocols = value.each(MAX_LIST, |name| name.parsed(protocol))?;
    protocols.retain(|protocol| protocol != "websocket");
    Some(protocols)
}

/// Parses `NAME` or `NAME/VERSION`.
fn protocol(text: &str) -> Result<String, Diagnostic> {
    let protocol = web::bounded(text)?.to_ascii_lowercase();
    let is_token = |part: &str| !part.is_empty() && web::is_token(part);
    if !protocol.splitn(2, '/').all(is_token) {
        return Err(web::is_not(text, "a protocol").suggest(
            "write a list of values of the header Upgrade, like [\"SPDY/3.1\", \"tcp\"]",
        ));
    }
    let name = protocol.split('/').next().unwrap_or_default();
    // Drafts have names like `h2c-14`.
    let of_draft = name.trim_end_matches(char::is_numeric).strip_suffix('-');
    if HTTP_CARRIERS.contains(&of_draft.unwrap_or(name)) {
        return Err(Diagnostic::new(format!(
            "after an upgrade to \"{protocol}\", a client could request any path without its guards and limits"
        ))
        .suggest("remove it; the gate speaks HTTP/2 and TLS itself, also to endpoints with h2c:// and https://"));
    }
    Ok(protocol)
}
