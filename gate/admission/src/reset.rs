//! The reset of one key, and the keys that operators type for it.

use std::{collections::BTreeSet, iter::once, net::IpAddr, time::Duration};

use percent_encoding::percent_decode_str;
use weir_counting::{Charge, Clearing, Counting};
use weir_gate_core::crowding;
use weir_model::requests::{Allowance, Per, RequestLimit, Terms, push_attribute};

use crate::{
    block::Block,
    limit::Rule,
    rules::Rules,
    shown::{counted_hash, shown_key},
    subject::hashed,
};

/// The reason why a counter was not reset.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum ResetError {
    #[error("no request limit {name:?}; limits: {known}")]
    UnknownLimit { name: String, known: String },
    #[error("limit {0:?} counts requests in flight; their slots return when they end")]
    Concurrent(String),
    #[error("limit {0:?} has one counter for all; leave out the key")]
    NoKeys(String),
    /// The message does not repeat the key, which may contain a credential.
    #[error("that is no key of limit {name:?}; expected {form}, as `weir explain` shows it")]
    Key { name: String, form: String },
    #[error("it has no worldwide limit {0:?} with `reset = true`")]
    NotResettable(String),
    #[error("the owner of the counter did not confirm the reset; try again")]
    Unconfirmed,
}

/// A key that an operator has reset.
pub struct ResetKey {
    /// The key in its usual spelling.
    pub key: String,
    /// The name and the value of each part, as the gate has read them.
    pub parts: Vec<(String, String)>,
    /// False if the key had neither a count nor a block.
    pub was_used: bool,
    /// True if other regions have further parts of the limit, which this reset has left as they are.
    pub is_worldwide: bool,
}

impl Rule {
    /// Returns the charges that empty a key's counters of all periods, followed by those that end its block.
    pub(crate) fn resets(&self, counting: &Counting, key: &str) -> Vec<Charge> {
        let mut periods = Vec::new();
        let mut charges = Vec::new();
        for allowance in self.limit.allowances() {
            if let Some(period) = allowance
                .period()
                .filter(|period| !periods.contains(period))
            {
                periods.push(period);
                let charge = self.charge(
                    counting,
                    key,
                    allowance,
                    Terms::default(),
                    0,
                    Duration::ZERO,
                );
                charges.push(charge.cleared(Some(Clearing::Reset)));
            }
        }
        let blocks = Vec::from_iter(
            charges
                .iter()
                .filter_map(|&charge| Block::of(&self.limit, charge)),
        );
        charges.extend(blocks.into_iter().flat_map(Block::ending));
        charges
    }
}

impl Rules {
    /// Gives a key its whole limit again.
    pub async fn reset(&self, name: &str, key: &str) -> Result<ResetKey, ResetError> {
        let Some(rule) = self.limits.iter().find(|rule| *rule.name == *name) else {
            let known: Vec<_> = self.limits.iter().map(|rule| &*rule.name).collect();
            let known = if known.is_empty() {
                "none".to_owned()
            } else {
                known.join(", ")
            };
            return Err(ResetError::UnknownLimit {
                name: name.to_owned(),
                known,
            });
        };
        if matches!(rule.limit.allowance, Allowance::Concurrent { .. }) {
            return Err(ResetError::Concurrent(name.to_owned()));
        }
        let (values, only_plan) = split_own_bucket(&rule.limit, key);
        let values = self
            .parse_key(rule, values)
            .ok_or_else(|| key_error(rule))?;
        let counting = self.admission.counting();
        let mut key = values.join(",");
        let mut charges = Vec::new();
        // Arms of experiments, and plans, may have a counter of their own.
        for rule in self.limits.iter().filter(|rule| *rule.name == *name) {
            let plans = once(None).chain(rule.limit.plans.keys().map(|plan| Some(&**plan)));
            let keys = plans
                .filter(|&plan| only_plan.is_none() || plan == only_plan)
                .map(|plan| {
                    let mut key = key.clone();
                    rule.limit.push_own_bucket(&mut key, plan);
                    key
                });
            for key in BTreeSet::from_iter(keys) {
                let own = rule.resets(counting, &key);
                let shared = own
                    .iter()
                    .filter(|charge| charge.clearing.is_some() && rule.crowd.is_watched());
                charges.extend(shared.map(|charge| Charge {
                    key: rule.shared_counter(counting, &key, charge),
                    ..*charge
                }));
                charges.extend(own);
            }
        }
        let used = counting
            .clear(&charges)
            .await
            .ok_or(ResetError::Unconfirmed)?;
        rule.limit.push_own_bucket(&mut key, only_plan);
        let shown = |text| shown_key(counting, &rule.limit, text);
        Ok(ResetKey {
            key: shown(key),
            parts: named_parts(&rule.limit.per, values.into_iter().map(shown).collect()),
            was_used: used > 0,
            is_worldwide: rule.region(counting).is_some(),
        })
    }

    /// Returns the values of a key in their usual spelling, if some request or call can have them.
    fn parse_key(&self, rule: &Rule, text: &str) -> Option<Vec<String>> {
        let per = &rule.limit.per;
        if per.is_empty() {
            return text.is_empty().then(Vec::new);
        }
        let mut pieces = text.split(',');
        // Further commas belong to the customer's name, or to the only value.
        let surplus = pieces.clone().count().checked_sub(per.len())?;
        let values = per.iter().map(|part| {
            let count = if *part == Per::Customer || per.len() == 1 {
                1 + surplus
            } else {
                1
            };
            let value: Vec<_> = pieces.by_ref().take(count).collect();
            self.parse_value(rule, part, &value.join(","))
        });
        let values: Vec<_> = values.collect::<Option<_>>()?;
        pieces.next().is_none().then_some(values)
    }

    /// Parses a part of a key as `weir explain` shows it, or the value that a client sends.
    fn parse_value(&self, rule: &Rule, part: &Per, text: &str) -> Option<String> {
        let trimmed = text.trim();
        let is_auth = |(auth, name): (&str, &str)| {
            !name.is_empty() && self.entries.iter().any(|entry| entry.name == auth)
        };
        let network = parse_network(trimmed, rule);
        let counting = self.admission.counting();
        let hash =
            |value: &str| hashed(counting, rule.region(counting).as_deref(), value.as_bytes());
        match part {
            Per::Route => {
                let mut routes = self.routes.iter().flat_map(|route| &route.declared);
                let is_route = rule.limit.has_routes && routes.any(|route| route.name == trimmed);
                let is_action = rule.limit.has_actions && self.actions.contains_key(trimmed);
                (is_route || is_action).then(|| trimmed.to_owned())
            }
            Per::Customer | Per::User | Per::Attribute(_) if text.is_empty() => None,
            // A call can name any customer. On a route, an address stands for an anonymous one.
            Per::Customer if rule.limit.has_actions => network
                .filter(|_| rule.limit.has_routes)
                .or_else(|| Some(text.to_owned())),
            Per::Customer if text.trim_start().split_once('/').is_some_and(is_auth) => {
                Some(text.trim_start().to_owned())
            }
            Per::Customer | Per::Address => network,
            Per::User if rule.limit.has_routes && network.is_some() => network,
            Per::User if !rule.limit.has_actions && !text.split_once('/').is_some_and(is_auth) => {
                None
            }
            Per::User => Some(parse_user(text)),
            Per::Plan => Some(
                part.label().to_owned()
                    + &parse_attribute(text.strip_prefix(part.label()).unwrap_or(text)),
            ),
            Per::Attribute(_) => Some(parse_attribute(text)),
            _ if network.is_some() => network,
            _ if part.is_hashed() && trimmed.starts_with(part.label()) => {
                counted_hash(counting, trimmed)
            }
            _ if trimmed.starts_with(part.label()) => Some(trimmed.to_owned()),
            Per::Host => part.encode(weir_routing::host_name(trimmed).as_bytes()),
            Per::Path(_) => part.encode(&weir_routing::variable(&format!("/{trimmed}"), 0)?),
            Per::Query(_) => hash(&trimmed.replace('+', " ")),
            Per::Body(_) => hash(text),
            Per::Header(_) | Per::Cookie(_) => hash(trimmed),
        }
    }
}

/// Pairs values with the names of their parts. A user's value includes its customer, which is named apart.
fn named_parts(per: &[Per], values: Vec<String>) -> Vec<(String, String)> {
    let mut parts = Vec::new();
    for (part, value) in per.iter().zip(values) {
        let is_user = |(customer, _): &(&str, &str)| {
            *part == Per::User && customer.parse::<IpAddr>().is_err()
        };
        match value.rsplit_once('/').filter(is_user) {
            Some((customer, user)) => {
                parts.extend(
                    (!per.contains(&Per::Customer))
                        .then(|| (Per::Customer.to_string(), customer.to_owned())),
                );
                parts.push((part.to_string(), user.replace("%2F", "/")));
            }
            None if *part == Per::User => parts.push((part.to_string(), value.replace("%2F", "/"))),
            None => parts.push((part.to_string(), value)),
        }
    }
    parts
}

/// Divides a key into the values of `per` and the plan whose own bucket it names. Without a plan it names all buckets.
fn split_own_bucket<'a>(limit: &'a RequestLimit, key: &'a str) -> (&'a str, Option<&'a str>) {
    let (values, last) = key.rsplit_once(',').unwrap_or(("", key));
    let is_named = |plan: &&String| {
        let mut own = String::new();
        limit.push_own_bucket(&mut own, Some(plan));
        !own.is_empty() && own == last.trim()
    };
    match limit.plans.keys().find(is_named) {
        Some(plan) => (values, Some(plan)),
        None => (key, None),
    }
}

/// Encodes the value of an attribute, unless it is encoded already.
fn parse_attribute(text: &str) -> String {
    let encode = |value: &[u8]| {
        let mut key = String::new();
        push_attribute(&mut key, value);
        key
    };
    match encode(&Vec::from_iter(percent_decode_str(text))) {
        key if key == text => key,
        _ => encode(text.as_bytes()),
    }
}

/// Parses `USER` or `CUSTOMER/USER`. A slash in the user's name is written as `%2F`.
fn parse_user(text: &str) -> String {
    let pieces: Vec<_> = text.split("%2F").map(parse_attribute).collect();
    pieces.join("%2F")
}

/// Parses an address, the network by which a limit counts it, or a wider one that may share a counter.
fn parse_network(text: &str, rule: &Rule) -> Option<String> {
    let (address, length) = text.split_once('/').unwrap_or((text, ""));
    let address: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
    let mut networks = crowding::networks(address, rule.limit.prefix, true);
    if !rule.crowd.is_watched() {
        networks.truncate(1);
    }
    let network = networks
        .into_iter()
        .find(|network| length.is_empty() || length.parse() == Ok(network.length()))?;
    let mut value = String::new();
    RequestLimit::push_network(&mut value, network);
    Some(value)
}

fn key_error(rule: &Rule) -> ResetError {
    let name = rule.name.to_string();
    let forms = rule.limit.per.iter().map(|part| match part {
        Per::Address => "ADDRESS",
        Per::Customer if !rule.limit.has_routes => "CUSTOMER",
        Per::Customer => "AUTH/CUSTOMER",
        Per::User if !rule.limit.has_routes => "[CUSTOMER/]USER",
        Per::User => "AUTH/CUSTOMER/USER",
        Per::Plan => "PLAN",
        Per::Route if !rule.limit.has_routes => "ACTION",
        Per::Route => "ROUTE",
        Per::Host => "HOST",
        Per::Path(_)
        | Per::Header(_)
        | Per::Cookie(_)
        | Per::Query(_)
        | Per::Body(_)
        | Per::Attribute(_) => "VALUE",
    });
    let mut form = forms.collect::<Vec<_>>().join(",");
    if rule.limit.has_buckets_for_plans() {
        form += if form.is_empty() {
            "[plan:NAME]"
        } else {
            "[,plan:NAME]"
        };
    }
    match form {
        form if form.is_empty() => ResetError::NoKeys(name),
        form => ResetError::Key { name, form },
    }
}
