//! Explains why a source is, or is not, being dropped: the effect of each limit, and the sampled drops.

use std::net::IpAddr;

use weir_abi::{Reason, Totals};
use weir_language::management;
use weir_model::{
    Amount, HotKey, Limit, Nanos, Units, UnitsPerSecond,
    policy::{OnExpiry, Promise, Replies},
    prefix::Prefix,
    time::millis,
};
use weir_proto::admin::v1;

use super::{
    sums::{is_endless, world_budget},
    view::View,
};
use crate::{
    bans::LIMIT_ORIGIN,
    daemon::{
        arms,
        lists::Lists,
        observation::{self, DroppedPacket, key_of, prefix_of},
    },
};

/// Maximum number of sampled drops in a reply.
const MAX_DROPS_IN_REPLY: usize = 20;

impl View<'_> {
    /// Returns this node's data about a source. Without `shows_arms`, the limits of all arms seem to apply.
    pub(super) fn explain(&self, source: IpAddr, shows_arms: bool) -> v1::ExplainReply {
        let now = weir_loader::now();
        // IPv4-mapped addresses are limited as IPv4.
        let source = source.to_canonical();
        let seen = self.enforcement.observation();
        let policy = self.policy();
        let drops = seen
            .drops()
            .filter(|dropped| match policy.limit(dropped.limit) {
                Some(limit) if limit.revision == dropped.revision => {
                    prefix_of(limit, dropped.source) == prefix_of(limit, source)
                }
                _ => dropped.source == source,
            })
            .take(MAX_DROPS_IN_REPLY)
            .map(|dropped| self.to_reply(dropped, now))
            .collect();
        let totals = self
            .enforcement
            .dataplane()
            .and_then(|maps| maps.totals().ok());
        let unmatched = self.unmatched();
        let splits = policy.splits().iter();
        let bans = self.bans.explain(source);
        v1::ExplainReply {
            node: Some(self.this_node()),
            address: source.to_string(),
            policy_version: self.enforcement.policy_version().0,
            limits: policy
                .limits
                .iter()
                .map(|limit| v1::ExplainedLimit {
                    never_matched: unmatched.reason(limit).unwrap_or_default(),
                    ..self.explain_limit(limit, source, shows_arms, now)
                })
                .collect(),
            drops,
            sampled_one_in: seen.one_in(),
            drops_since_ms: millis(now - seen.drops_since()),
            samples_lost: totals.as_ref().map_or(0, |totals| totals.events_lost),
            term: self.term(),
            experiments: splits
                .map(|split| arms::explained(split, shows_arms.then_some(source)))
                .collect(),
            management: self.managed_from(source, &bans),
            bans,
            bans_pass_replies: policy.fleet.ban_replies == Replies::Pass,
            offence: self
                .bans
                .offenders()
                .find(source, now)
                .map(|(prefix, offence)| v1::Offence {
                    source: prefix.to_string(),
                    limit: offence.limit.clone(),
                    left_ms: millis(offence.until - now),
                }),
            unjudged: totals
                .as_ref()
                .map(packets_without_check)
                .unwrap_or_default(),
        }
    }

    /// Returns the limits that name traffic of the default `management`, if their revision lets that pass.
    pub(super) fn limits_sparing_management(&self) -> Vec<String> {
        let policy = self.policy();
        let is_spared =
            !policy.fleet.limits_default_management && self.enforcement.dataplane().is_some();
        let Some(ports) = self
            .node_info
            .default_fleet_ports
            .as_ref()
            .filter(|_| is_spared)
        else {
            return Vec::new();
        };
        let naming = policy
            .limits
            .iter()
            .filter(|limit| management::is_named_by(limit, ports));
        naming.map(|limit| limit.name.clone()).collect()
    }

    /// Describes the entries of `management` that a source with these bans passes.
    fn managed_from(&self, source: IpAddr, bans: &[v1::Ban]) -> Vec<String> {
        let entries = self.node_info.management.iter();
        let entries = entries.filter(|entry| entry.is_from(source));
        let policy = self.enforcement.policy();
        let is_default = self.node_info.default_fleet_ports.is_some();
        let is_stored = |ban: &v1::Ban| ban.protected_by.is_none() && ban.origin != LIMIT_ORIGIN;
        let is_closed = is_default && bans.iter().any(is_stored);
        let yields = is_default
            && policy.is_some_and(|active| active.policy.fleet.limits_default_management);
        let condition = if yields {
            ", unless a limit names them,"
        } else {
            ""
        };
        entries
            .map(|entry| match is_closed && !entry.ports.is_empty() {
                true => format!("established connections and UDP to {entry}{condition}"),
                false => format!("{entry}{condition}"),
            })
            .collect()
    }

    fn explain_limit(
        &self,
        limit: &Limit,
        source: IpAddr,
        shows_arms: bool,
        now: Nanos,
    ) -> v1::ExplainedLimit {
        let by_arm = || {
            let arms = limit.matches.arms.as_ref()?;
            arms::reason_for_no_effect(arms, shows_arms.then_some(source))
        };
        let exempt = match self.enforcement.dataplane() {
            Some(_) => reason_for_no_effect(limit, source, self.enforcement.lists())
                .or_else(by_arm)
                .unwrap_or_default(),
            None => String::from("this host has no interfaces with packet limits"),
        };
        let seen = self.enforcement.observation();
        let traffic = seen.of(limit, source, now).filter(|_| exempt.is_empty());
        // The grant takes time to read, and does not matter for limits that do not apply.
        let hot = self
            .hot_limit(limit, prefix_of(limit, source))
            .filter(|_| !limit.is_per_destination());
        let allowance = match &hot {
            _ if !exempt.is_empty() => Allowance::of_policy(limit),
            None => self.allowance(limit, now),
            Some(hot)
                if self
                    .enforcement
                    .dataplane()
                    .is_some_and(|maps| maps.has_unleased_share()) =>
            {
                self.allowance(hot, now).with_share(limit)
            }
            Some(hot) => self.allowance(hot, now),
        };
        v1::ExplainedLimit {
            name: limit.name.clone(),
            promise: v1::Promise::from(limit.promise).into(),
            mode: v1::Mode::from(limit.mode).into(),
            unit: v1::Unit::from(limit.cost).into(),
            per: limit.per.map(Into::into),
            source: prefix_of(limit, source).to_string(),
            rate: limit.scale.tokens_per_second(allowance.amount.rate),
            burst: limit.scale.tokens(allowance.amount.burst),
            unspent: allowance.unspent,
            lease_left_ms: allowance.lease_left_ms,
            expired: allowance.expired.into(),
            traffic: traffic.map(Into::into),
            traffic_seconds: seen.span(limit.id, now).as_secs_f64(),
            hot: hot.is_some(),
            block: Some(limit.is_block()),
            passes_replies: limit.matches.replies == Replies::Pass,
            budget: limit.scale.tokens_per_second(limit.budget.rate),
            world: world_budget(limit),
            offered_by_all: limit
                .scale
                .tokens_per_second(self.enforcement.rates(limit.id).offered),
            past: if exempt.is_empty() {
                self.last_minutes(limit, now)
            } else {
                Vec::new()
            },
            known: self.enforcement.known().explain(limit.id, source, now),
            exempt,
            never_matched: String::new(),
        }
    }

    /// Returns a hot key of a limit as the limit that it is in the kernel; `None` if the key is not hot.
    pub(super) fn hot_limit(&self, limit: &Limit, key: Prefix) -> Option<Limit> {
        limit.per?;
        let hot = HotKey::new(limit, key);
        let is_hot = self.enforcement.dataplane()?.is_hot(hot.id);
        is_hot.then(|| self.policy().hot_limit(&hot))?
    }

    fn allowance(&self, limit: &Limit, now: Nanos) -> Allowance {
        let of_policy = Allowance::of_policy(limit);
        if limit.per.is_some() {
            return of_policy;
        }
        let Some(Ok(Some(held))) = self.enforcement.dataplane().map(|maps| maps.held(limit.id))
        else {
            return of_policy;
        };
        let unspent = Some(limit.scale.tokens(held.unspent));
        if limit.promise == Promise::Local {
            return Allowance {
                unspent,
                ..of_policy
            };
        }
        let left = held.expires - now;
        let is_expired = left.is_zero();
        Allowance {
            amount: if is_expired { held.floor } else { held.amount },
            unspent,
            lease_left_ms: (!is_endless(left)).then(|| millis(left)),
            expired: match limit.on_expiry {
                OnExpiry::Keep
                    if (is_expired || is_endless(left)) && held.floor.rate > limit.floor.rate =>
                {
                    v1::Expiry::Keep
                }
                _ if !is_expired => v1::Expiry::Unspecified,
                OnExpiry::Floor | OnExpiry::Keep => v1::Expiry::Floor,
                OnExpiry::Closed => v1::Expiry::Closed,
                OnExpiry::Open => v1::Expiry::Open,
            },
        }
    }

    fn to_reply(&self, dropped: &DroppedPacket, now: Nanos) -> v1::SampledDrop {
        let limit = self.policy().limit(dropped.limit);
        let limit = limit.filter(|limit| limit.revision == dropped.revision);
        let rate = limit.map(|limit| {
            let hot = self.hot_limit(limit, key_of(limit, dropped.source, dropped.destination));
            self.allowance(hot.as_ref().unwrap_or(limit), now)
                .amount
                .rate
                .0
        });
        v1::SampledDrop {
            ago_ms: millis(now - dropped.at),
            limit: limit.map(|limit| limit.name.clone()).unwrap_or_default(),
            reason: dropped.reason_name().to_owned(),
            unit: limit
                .map_or(v1::Unit::Unspecified, |limit| limit.cost.into())
                .into(),
            over: limit.map_or(0.0, |limit| dropped.over.tokens(limit)),
            passes_in_ms: dropped.over.wait_ms(rate.unwrap_or(0)),
            source: dropped.source.to_string(),
            destination: dropped.destination.to_string(),
            protocol: dropped.protocol.into(),
            port: dropped.port.into(),
            bytes: dropped.bytes,
            weight: dropped.weight,
        }
    }
}

/// Returns the packets that passed without a check by any limit, by reason.
fn packets_without_check(totals: &Totals) -> Vec<v1::PassedFor> {
    let reasons = Reason::ALL.into_iter();
    let reasons = reasons.filter(|reason| reason.passes() && !reason.is_of_limits());
    let counted = reasons.map(|reason| v1::PassedFor {
        reason: reason.name().to_owned(),
        packets: totals.by_reason[reason as usize].packets,
    });
    counted.filter(|passed| passed.packets > 0).collect()
}

/// The amount that this host may admit now, in total or for one key.
struct Allowance {
    amount: Amount,
    /// Tokens left in the bucket.
    unspent: Option<f64>,
    lease_left_ms: Option<u64>,
    expired: v1::Expiry,
}

impl Allowance {
    /// Returns what follows from the policy alone.
    const fn of_policy(limit: &Limit) -> Self {
        Self {
            amount: limit.floor,
            unspent: None,
            lease_left_ms: None,
            expired: v1::Expiry::Unspecified,
        }
    }

    /// Adds the key's unleased share to its lease.
    fn with_share(self, limit: &Limit) -> Self {
        let share = match (limit.promise, limit.key_amount()) {
            (Promise::Strict, Some(share)) => share,
            _ => Amount::ZERO,
        };
        Self {
            amount: Amount {
                rate: UnitsPerSecond(self.amount.rate.0 + share.rate.0),
                burst: Units(self.amount.burst.0 + share.burst.0),
            },
            ..self
        }
    }
}

/// Returns the reason why a limit cannot apply to a source; `None` if it can.
fn reason_for_no_effect(limit: &Limit, source: IpAddr, lists: &Lists) -> Option<String> {
    let family = |is_v4: bool| if is_v4 { "IPv4" } else { "IPv6" };
    let host = Prefix::containing(source, if source.is_ipv4() { 32 } else { 128 })
        .expect("as long as the address");
    let matches = &limit.matches;
    let is_listed = |list: &String| lists.contains(list, host);
    let is_named = matches.from.iter().any(|prefix| prefix.contains(host))
        || matches.from_file.as_ref().is_some_and(is_listed);
    if !matches.is_from_any() && !is_named {
        let keys = match &matches.from_file {
            Some(list) => format!("`from`, nor of {list}"),
            None => "`from`".to_owned(),
        };
        return Some(format!("the source is in none of the prefixes of {keys}"));
    }
    if matches.except.iter().any(|prefix| prefix.contains(host)) {
        return Some("the source is in one of the prefixes of `except`".to_owned());
    }
    if let Some(list) = &matches.except_file {
        if is_listed(list) {
            return Some(format!("the source is in one of the prefixes of {list}"));
        }
        if limit.is_block() && lists.is_missing(list) {
            return Some(format!(
                "the list {list} cannot be used on this host; see the daemon's log"
            ));
        }
    }
    let is_same_family = |prefix: &Prefix| prefix.address().is_ipv4() == source.is_ipv4();
    if !matches.is_to_any() && matches.to_file.is_none() && !matches.to.iter().any(is_same_family) {
        let others = family(!source.is_ipv4());
        return Some(format!("all prefixes of `to` are {others}"));
    }
    None
}

impl From<observation::Rates> for v1::HeavySource {
    fn from(rates: observation::Rates) -> Self {
        Self {
            source: rates.source.to_string(),
            offered: rates.offered,
            dropped: rates.dropped,
            error: rates.error,
            leased: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn limits_that_cannot_apply_have_a_reason() {
        let policy = weir_language::parse(
            "version = 1\n\
             [[limit]]\nname = \"all\"\nrate = \"9 packets/s\"\n\
             [[limit]]\nname = \"some\"\nrate = \"9 packets/s\"\n\
             from = [\"198.18.0.0/16\", \"2001:db8::/48\"]\n\
             [[limit]]\nname = \"v6\"\nrate = \"9 packets/s\"\nto = [\"2001:db8::53\"]\n\
             [[limit]]\nname = \"others\"\nrate = \"9 packets/s\"\nexcept = [\"198.18.7.0/24\"]\n",
        )
        .unwrap();
        for (source, expected) in [
            (
                "198.18.7.1",
                [
                    None,
                    None,
                    Some("all prefixes of `to` are IPv6"),
                    Some("`except`"),
                ],
            ),
            ("2001:db8::9", [None, None, None, None]),
            (
                "198.19.7.1",
                [
                    None,
                    Some("none of the prefixes of `from`"),
                    Some("IPv6"),
                    None,
                ],
            ),
            ("2001:db8:1::9", [None, Some("`from`"), None, None]),
        ] {
            for (limit, expected) in policy.limits.iter().zip(expected) {
                let said = reason_for_no_effect(
                    limit,
                    source.parse().unwrap(),
                    &Lists::new(Path::new("")),
                );
                match (&said, expected) {
                    (None, None) => {}
                    (Some(said), Some(expected)) if said.contains(expected) => {}
                    _ => panic!("{source}, {}: {said:?}", limit.name),
                }
            }
        }
    }
}
