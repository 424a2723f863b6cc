//! The keys of one `[[limit]]`.

mod actions;
mod body;
mod conditions;
mod minimum;
mod per;
mod reach;
mod responses;
mod routes;

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroU32,
    time::Duration,
};

use weir_model::requests::{
    Allowance, AnswerCost, ApiKey, CostSource, Per, PrefixLengths, RequestLimit, Version,
};

pub(super) use self::{actions::attach as attach_to_actions, routes::attach as attach_to_routes};
use super::{
    action::Actions,
    amount::{self, Counted, Rate},
    cost,
    foreign::absent_feature,
    language::{MAX_LONG_LIST, Scope},
    names::{Entry, Names},
    surprises::REQUESTS_OF_A_PAGE,
    web,
};
use crate::{Diagnostic, Severity, Table, Value, quantity, time_zone, worldwide};

const SHORTEST_WAIT: Duration = Duration::from_millis(1);
const SHORTEST_DROP: Duration = Duration::from_secs(1);
const LONGEST_TIME: Duration = Duration::from_secs(86_400);
/// The excess that the counters keep, in percent.
const KEPT_EXCESS_PERCENT: u64 = 10;
/// The time to refill a bucket from which a customer notices that a larger plan begins empty.
const SLOW_REFILL: Duration = Duration::from_hours(1);

/// A limit, its routes and actions, and the values at which problems with them are reported.
pub(super) struct LimitText<'d> {
    pub(super) limit: RequestLimit,
    /// The names in `routes`; `None` for all routes.
    routes: Option<BTreeSet<String>>,
    /// The positions of the actions in `actions`.
    actions: BTreeSet<usize>,
    keys: Keys<'d>,
}

pub(super) fn read<'d>(
    Entry { name, mut table }: Entry<'d>,
    route_names: &Names<'_>,
    all_actions: &Actions<'_>,
    scope: Scope,
    version: Version,
) -> Option<LimitText<'d>> {
    let keys = Keys::take(&mut table, version);
    let routes = keys.routes(route_names);
    let actions =
        if_present(&keys.actions, |value| all_actions.find(value)).map(Option::unwrap_or_default);
    if routes == Some(None) && route_names.is_empty() && table.is_whole() {
        actions::warn_of_idle_limit(&table, &all_actions.entries);
    }
    let numbers = keys.numbers(&table);
    let is_strict = keys.is_strict(scope);
    let cost = keys.cost();
    let read_per = |value: &Value<'_>| {
        let own = all_actions.at(actions.as_ref()?)?;
        per::parts(value, |text| match own[..] {
            [] => per::part(text, version).map_err(|error| all_actions.advise_on(text, error)),
            _ => per::part_of_calls(text, &own, keys.has_routes(), version),
        })
    };
    let per = if_present(&keys.per, read_per);
    let minimum = if_present(&keys.minimum, |value| minimum::read(value, read_per));
    let prefix = if_present(&keys.prefix, per::prefix);
    let only = if_present(&keys.only, |value| {
        conditions::read(value, route_names, version)
    });
    let except = if_present(&keys.except, |value| {
        conditions::read(value, route_names, version)
    });
    let statuses = if_present(&keys.count, responses::statuses);
    let refusal = if_present(&keys.refusal, responses::refusal);
    let is_shadow = if_present(&keys.mode, |value| {
        value.one_of(&[("enforce", false), ("shadow", true)])
    });
    let wait = if_present(&keys.wait, |value| {
        amount::duration(value, SHORTEST_WAIT..=LONGEST_TIME)
    });
    let drop_for = if_present(&keys.drop_for, |value| {
        amount::duration(value, SHORTEST_DROP..=LONGEST_TIME)
    });
    let block_for = if_present(&keys.block_for, block_time);
    let is_advertised = if_present(&keys.advertise, Value::boolean);
    let is_resettable = if_present(&keys.reset, Value::boolean);
    let time_zone = if_present(&keys.time_zone, |value| value.parsed(zone_name));
    let is_worldwide = if_present(&keys.scope, worldwide::read);
    table.misplaced(&[("slots", "[[service]]")]);
    table.misplaced(&["from", "methods", "headers", "body"].map(|key| (key, "`only` or `except`")));
    table.misplaced(&[
        ("status", "`count` or `refusal`"),
        ("limit_headers", "[[route]]"),
        ("error", "[[route]]"),
    ]);
    table.finish_with(absent_feature);
    let (routes, (allowance, plans)) = (routes?, numbers?);
    let limit = RequestLimit {
        name: name?,
        is_for_all_routes: routes.is_none(),
        has_routes: keys.has_routes(),
        has_actions: keys.actions.is_some(),
        per: per?.unwrap_or_default(),
        prefix: prefix?.unwrap_or(PrefixLengths::CLIENT),
        only: only?.unwrap_or_default(),
        except: except?.unwrap_or_default(),
        counted_statuses: statuses?.unwrap_or_default(),
        is_shadow: is_shadow?.unwrap_or(false),
        refusal: refusal?.unwrap_or_default(),
        allowance,
        plans,
        cost: cost?,
        is_strict: is_strict?,
        wait: wait?,
        drop_for: drop_for?,
        block_for: block_for?,
        is_advertised: is_advertised?.unwrap_or(true),
        minimum: minimum?,
        is_resettable: is_resettable?.unwrap_or(false),
        time_zone: time_zone?,
        is_worldwide: is_worldwide?.unwrap_or(false),
    };
    keys.check_combination(&limit);
    body::check_keys(&keys, &limit);
    keys.check_consequences(&limit, scope);
    Some(LimitText {
        limit,
        routes,
        actions: actions?,
        keys,
    })
}

fn block_time(value: &Value<'_>) -> Option<Duration> {
    let time = amount::duration(value, SHORTEST_DROP..=LONGEST_TIME)?;
    if time.subsec_nanos() > 0 {
        value.error(
            Diagnostic::new(format!("\"block_for\" is {time:?}, expected whole seconds"))
                .suggest(format!("write \"{}s\"", time.as_secs() + 1)),
        );
    }
    Some(time)
}

/// Returns the name of a time zone in its usual spelling.
fn zone_name(text: &str) -> Result<String, Diagnostic> {
    match time_zone::named(text.trim()) {
        Ok(zone) => Ok(zone.iana_name().unwrap_or(text).to_owned()),
        Err(unknown) => Err(
            Diagnostic::new(format!("unknown time zone {:?}", unknown.name))
                .suggest(unknown.advice),
        ),
    }
}

/// Reads an optional value. The outer `None` stands for an error.
fn if_present<'d, T>(
    value: &Option<Value<'d>>,
    read: impl FnOnce(&Value<'d>) -> Option<T>,
) -> Option<Option<T>> {
    value
        .as_ref()
        .map_or(Some(None), |value| read(value).map(Some))
}

/// The values of a limit that depend on each other.
struct Keys<'d> {
    version: Version,
    /// `rate`, `quota` and `concurrent`, as far as they are present.
    kinds: Vec<Value<'d>>,
    routes: Option<Value<'d>>,
    actions: Option<Value<'d>>,
    per: Option<Value<'d>>,
    prefix: Option<Value<'d>>,
    only: Option<Value<'d>>,
    except: Option<Value<'d>>,
    count: Option<Value<'d>>,
    mode: Option<Value<'d>>,
    refusal: Option<Value<'d>>,
    burst: Option<Value<'d>>,
    plans: Option<Value<'d>>,
    cost: Option<Value<'d>>,
    reserve: Option<Value<'d>>,
    promise: Option<Value<'d>>,
    excess: Option<Value<'d>>,
    wait: Option<Value<'d>>,
    drop_for: Option<Value<'d>>,
    minimum: Option<Value<'d>>,
    block_for: Option<Value<'d>>,
    advertise: Option<Value<'d>>,
    compressed_prompt: Option<Value<'d>>,
    reset: Option<Value<'d>>,
    time_zone: Option<Value<'d>>,
    scope: Option<Value<'d>>,
}

type Plans = BTreeMap<String, Option<Allowance>>;

impl<'d> Keys<'d> {
    fn take(table: &mut Table<'d>, version: Version) -> Self {
        let [routes, actions] = ["routes", "actions"].map(|key| table.optional(key));
        let kinds = ["rate", "quota", "concurrent"].map(|key| table.optional(key));
        Self {
            version,
            routes,
            actions,
            prefix: table.optional("prefix"),
            only: table.optional("only"),
            except: table.optional("except"),
            count: table.optional("count"),
            mode: table.optional("mode"),
            refusal: table.optional("refusal"),
            block_for: table.optional("block_for"),
            advertise: table.optional("advertise"),
            compressed_prompt: table.optional("compressed_prompt"),
            reset: table.optional("reset"),
            time_zone: table.optional("time_zone"),
            per: table.optional("per"),
            kinds: kinds.into_iter().flatten().collect(),
            burst: table.optional("burst"),
            plans: table.optional("plans"),
            cost: table.optional("cost"),
            reserve: table.optional("reserve"),
            promise: table.optional("promise"),
            excess: table.optional("excess"),
            wait: table.optional("wait"),
            drop_for: table.optional("drop_for"),
            minimum: table.optional("minimum"),
            scope: table.optional("scope"),
        }
    }

    const fn has_routes(&self) -> bool {
        self.routes.is_some() || self.actions.is_none()
    }

    /// Returns the names of the routes. The inner `None` stands for all routes.
    fn routes(&self, route_names: &Names<'_>) -> Option<Option<BTreeSet<String>>> {
        let advice = match (&self.routes, &self.actions) {
            (None, Some(_)) => return Some(Some(BTreeSet::new())),
            (_, Some(_)) => "remove \"routes\" to count only the actions",
            (_, None) => "remove \"routes\" to count all routes together",
        };
        if_present(&self.routes, |value| {
            conditions::routes(value.not_empty(advice)?, route_names)
        })
    }

    fn counted(&self) -> Counted {
        match self.kinds.first() {
            _ if self.cost.is_some() => Counted::Cost,
            _ if self.has_routes() => Counted::Requests,
            Some(kind) if kind.key() != "concurrent" => Counted::by_calls(kind.written()),
            _ => Counted::Calls,
        }
    }

    /// Reads a number that is at least 1. `meaning` explains why it has no period.
    fn positive(&self, value: &Value<'_>, meaning: &str) -> Option<NonZeroU32> {
        let count = value.amount(|text| amount::count(text, self.counted(), meaning))?;
        if count == 0 {
            value.error(Diagnostic::new(format!(
                "\"{}\" is 0, expected at least 1",
                value.key()
            )));
        }
        NonZeroU32::new(count)
    }

    fn numbers(&self, table: &Table<'_>) -> Option<(Allowance, Plans)> {
        let [kind] = self.kinds.as_slice() else {
            let error = Diagnostic::new(
                "a limit needs exactly one of \"rate\", \"quota\" and \"concurrent\"",
            );
            match self.kinds.iter().max_by_key(|kind| kind.line()) {
                Some(last) => last.key_error(error),
                None => table.error(error),
            }
            return None;
        };
        let mut allowance = self.allowance(kind.key(), kind);
        let burst = self.burst.as_ref();
        let burst = burst.map(|value| self.positive(value, "a burst is a number, not a rate"));
        let mut plans = self
            .plans
            .as_ref()
            .map_or(Some(Plans::new()), |plans| self.plans(kind.key(), plans));
        if let (Some(burst), Some(allowance), Some(plans)) = (burst, &mut allowance, &mut plans) {
            let (burst, base) = (burst?.get(), *allowance);
            for allowance in plans.values_mut().flatten().chain([allowance]) {
                allowance.scale_burst(burst, base);
            }
        }
        allowance.zip(plans)
    }

    /// Reads the numbers of the limit or of a plan. A rate gets its default burst.
    fn allowance(&self, kind: &str, value: &Value<'_>) -> Option<Allowance> {
        let counted = self.counted();
        Some(match kind {
            "rate" => {
                let rate = value.amount(|text| amount::rate(text, counted))?;
                Allowance::Rate {
                    seconds: rate.seconds,
                    tokens: rate.tokens,
                    burst: self.default_burst(rate, value)?,
                }
            }
            "quota" => {
                let (window, quota) = value.amount(|text| amount::quota(text, counted))?;
                Allowance::Quota { window, quota }
            }
            _ => {
                let meaning = "\"concurrent\" counts requests in flight";
                let slots = value.amount(|text| amount::count(text, counted, meaning))?;
                Allowance::Concurrent { slots }
            }
        })
    }

    /// Returns the burst of a rate without `burst`, and warns if it is far below the written amount.
    fn default_burst(&self, rate: Rate, value: &Value<'_>) -> Option<u32> {
        let Rate {
            tokens,
            seconds,
            written,
        } = rate;
        if self.version.defaults().bursts_written_amount {
            return Some(written.max(1));
        }
        let burst = u32::try_from(u64::from(tokens.get()) / seconds)
            .ok()?
            .max(1);
        let is_small =
            burst < written && (burst < REQUESTS_OF_A_PAGE || self.counted().is_tokens());
        if is_small && self.burst.is_none() && value.key() == "rate" {
            let unit = if self.counted().is_tokens() {
                "tokens"
            } else {
                "requests"
            };
            value.warning(
                Diagnostic::new(format!("the burst is one second of the rate, so only {burst} of the {written} {unit} can pass at once"))
                    .suggest(format!("write `burst = \"{written} {unit}\"`, or `version = 2`")),
            );
        }
        Some(burst)
    }

    fn plans(&self, kind: &str, value: &Value<'_>) -> Option<Plans> {
        let plans = value
            .entries(MAX_LONG_LIST)?
            .into_iter()
            .filter_map(|(plan, value)| {
                if !ApiKey::is_name(plan) {
                    value.error(web::is_not(plan, "the name of a plan"));
                }
                let allowance = match value.is_string() && amount::is_unlimited(value.string()?) {
                    true => None,
                    false => Some(self.allowance(kind, &value)?),
                };
                Some((plan.to_string(), allowance))
            });
        Some(plans.collect())
    }

    fn cost(&self) -> Option<Option<AnswerCost>> {
        let source = match &self.cost {
            Some(cost) => cost::read(cost, self.version),
            None if self.counted().is_tokens() => Some(CostSource::Caller),
            None => return Some(None),
        };
        let reserve = self.reserve.as_ref();
        let reserve =
            reserve.map(|value| self.positive(value, "a reserve is taken for each request"));
        let compressed_prompt = if_present(&self.compressed_prompt, |value| {
            self.positive(value, "it is the size of one prompt")
        });
        Some(Some(AnswerCost {
            source: source?,
            credit_unit: (self.actions.as_ref().and(self.kinds.first()))
                .and_then(|kind| amount::credit_unit(kind.written())),
            compressed_prompt: compressed_prompt?,
            reserve: reserve.map_or(Some(None), |reserve| reserve.map(Some))?,
        }))
    }

    fn is_strict(&self, scope: Scope) -> Option<bool> {
        if let Some(excess) = &self.excess
            && excess
                .amount(quantity::percentage)
                .is_some_and(|part| part.of(100) < KEPT_EXCESS_PERCENT)
        {
            excess.error(
                Diagnostic::new(format!(
                    "an elastic limit may be exceeded by {KEPT_EXCESS_PERCENT}%"
                ))
                .suggest("write at least that, or promise = \"strict\""),
            );
        }
        let Some(promise) = &self.promise else {
            return Some(false);
        };
        let is_strict = promise.one_of(&[("elastic", false), ("strict", true)])?;
        if is_strict && scope != Scope::Fleet {
            promise.error(
                Diagnostic::new("without ZooKeeper limits are elastic")
                    .suggest("remove promise = \"strict\""),
            );
        }
        Some(is_strict)
    }

    /// Reports keys that have no meaning in this limit.
    fn check_combination(&self, limit: &RequestLimit) {
        let is_rate = matches!(limit.allowance, Allowance::Rate { .. });
        let is_concurrent = matches!(limit.allowance, Allowance::Concurrent { .. });
        let is_address = limit.is_address_limit();
        // The address stands in for a value that a request lacks. A call must have all values.
        let can_be_address = |part: &Per| {
            *part == Per::Address || limit.has_routes && !matches!(part, Per::Route | Per::Plan)
        };
        let follows_calendar = |allowance| matches!(allowance, Allowance::Quota { window, .. } if window.follows_calendar());
        for (value, is_allowed, message) in [
            (
                &self.reset,
                limit.has_actions || !limit.is_resettable,
                "applications reset a limit through its actions, so \"reset\" needs `actions`; operators can use `weir limits reset` on any limit",
            ),
            (
                &self.reset,
                !(is_concurrent && limit.is_resettable),
                "only a limit with \"rate\" or \"quota\" can be reset; slots return when their tickets end",
            ),
            (
                &self.time_zone,
                limit.allowances().any(follows_calendar),
                "only a \"quota\" per day or month has a time zone",
            ),
            (
                &self.burst,
                is_rate,
                "only a limit with \"rate\" has a burst",
            ),
            (
                &self.wait,
                is_rate,
                match is_concurrent {
                    true => {
                        "only a limit with \"rate\" can hold requests; `slots` in a [[service]] lets them queue"
                    }
                    false => "only a limit with \"rate\" can hold requests",
                },
            ),
            (
                &self.block_for,
                !limit.per.is_empty(),
                "without \"per\", one refusal would block all clients; add `per = [\"address\"]` or `per = [\"customer\"]`",
            ),
            (
                &self.block_for,
                !is_concurrent,
                "only a limit with \"rate\" or \"quota\" can block a key; add such a limit beside this one",
            ),
            (
                &self.block_for,
                limit.minimum.is_none(),
                "a block would also refuse the requests within a \"minimum\"; give \"block_for\" a limit of its own",
            ),
            (
                &self.compressed_prompt,
                limit
                    .cost
                    .as_ref()
                    .is_some_and(|cost| cost.source == CostSource::ModelTokens),
                "only a limit with `cost = \"model-tokens\"` estimates prompts",
            ),
            (
                &self.drop_for,
                is_address || !limit.has_routes,
                "only limits per address can drop packets",
            ),
            (
                &self.drop_for,
                limit.prefix == PrefixLengths::CLIENT,
                "packets are dropped for single clients, so \"drop_for\" needs a limit without \"prefix\"",
            ),
            (
                &self.prefix,
                limit.all_parts().any(can_be_address),
                "\"prefix\" needs a limit that counts addresses, as with `per = [\"address\"]`",
            ),
            (
                &self.count,
                !is_concurrent,
                "\"concurrent\" counts requests in flight, which have no status yet",
            ),
            (
                &self.plans,
                !is_address || !limit.has_routes,
                "a limit per address applies before the plan is known",
            ),
            (
                &self.cost,
                !is_concurrent,
                "\"concurrent\" counts requests in flight, not costs",
            ),
            (
                &self.reserve,
                limit.cost.is_some(),
                match limit.has_routes {
                    true => "only a limit with \"cost\" has a reserve",
                    false => "only a limit in tokens has a reserve",
                },
            ),
            (
                &self.excess,
                !limit.is_strict,
                "a strict limit has no excess",
            ),
            (
                &self.minimum,
                is_rate,
                "only a limit with \"rate\" has minimums",
            ),
            (
                &self.minimum,
                limit.wait.is_none(),
                "a limit with \"wait\" has no minimums, since the requests that wait would take their tokens",
            ),
            (
                &self.minimum,
                !is_address,
                "a limit per address applies before authentication, so it has no minimums",
            ),
            (
                &self.scope,
                !(limit.is_worldwide && is_concurrent),
                "a limit with \"concurrent\" cannot be worldwide; remove \"scope\", so that each region has these slots for its own services",
            ),
            (
                &self.scope,
                !limit.is_worldwide || limit.minimum.is_none(),
                "a limit with \"minimum\" cannot be worldwide, since it divides one bucket; write a limit with the minimum beside the worldwide one",
            ),
            (
                &self.scope,
                !limit.is_worldwide || limit.wait.is_none(),
                "a limit with \"wait\" cannot be worldwide, since its requests queue at one bucket; remove one of the keys",
            ),
        ] {
            if let Some(value) = value.as_ref().filter(|_| !is_allowed) {
                value.key_error(Diagnostic::new(message));
            }
        }
    }

    /// Reports consequences that are easily missed.
    fn check_consequences(&self, limit: &RequestLimit, scope: Scope) {
        let is_concurrent = matches!(limit.allowance, Allowance::Concurrent { .. });
        if let Some(value) = self
            .drop_for
            .as_ref()
            .filter(|_| limit.has_routes && limit.is_address_limit() && scope != Scope::Fleet)
        {
            value.warning(Diagnostic::new(
                "without a fleet no packets are dropped; offenders get 429",
            ));
        }
        if let Some(value) = self
            .plans
            .as_ref()
            .filter(|_| limit.has_buckets_for_plans() && limit.plans.values().any(Option::is_some))
        {
            value.warning(
                Diagnostic::new(
                    "the plans do not share this rate: each plan has buckets of its own, and `per` does not tell its customers apart",
                )
                .suggest("add \"customer\" or \"plan\" to `per`, or divide one rate with `minimum`"),
            );
        }
        if let Some(value) = self
            .plans
            .as_ref()
            .filter(|_| limit.is_strict && upgrades_slowly(limit))
        {
            value.remark(
                Severity::Note,
                Diagnostic::new("under a strict rate, the added burst of a larger plan starts empty, so an upgrade takes an hour or more to apply in full")
                    .suggest("write \"quota\" instead of \"rate\" to serve an upgrade at once"),
            );
        }
        let reserve = limit.cost.as_ref().and_then(|cost| cost.reserve);
        if let Some((reserve, value)) = reserve.zip(self.reserve.as_ref()) {
            check_reserve(limit, reserve.get(), value);
        } else if let Some(value) = self
            .cost
            .as_ref()
            .filter(|_| limit.has_routes && !is_concurrent)
        {
            value.remark(
                if limit.is_strict {
                    Severity::Warning
                } else {
                    Severity::Note
                },
                Diagnostic::new(format!(
                    "the cost is known only at the end, so answers in flight can exceed the {}",
                    limit.allowance.key()
                ))
                .suggest("`reserve = \"4k tokens\"` takes that much before each request"),
            );
        }
    }
}

/// Returns true if the bucket of some plan needs [`SLOW_REFILL`] to fill.
fn upgrades_slowly(limit: &RequestLimit) -> bool {
    limit.plans.values().flatten().any(|&allowance| {
        matches!(allowance, Allowance::Rate { seconds, tokens, burst }
            if seconds.get() * u64::from(burst) / u64::from(tokens.get()) >= SLOW_REFILL.as_secs())
    })
}

fn check_reserve(limit: &RequestLimit, reserve: u32, value: &Value<'_>) {
    if let Some((severity, shortfall)) = shortfall(limit, reserve) {
        let message = format!("each request reserves {reserve}, but {shortfall}");
        value.remark(severity, Diagnostic::new(message));
    }
}

/// Describes why a limit never admits `hits`: an error, or a warning if it affects only a plan. A limit
/// of 0 refuses on purpose.
fn shortfall(limit: &RequestLimit, hits: u32) -> Option<(Severity, String)> {
    let describe = |allowance: &Allowance| {
        let (name, most) = (&limit.name, allowance.capacity());
        (1..hits)
            .contains(&most)
            .then(|| format!("limit \"{name}\" admits at most {most} at once"))
    };
    let of_plan = |(plan, allowance): (&String, &Option<Allowance>)| {
        let text = describe(allowance.as_ref()?)?;
        Some((
            Severity::Warning,
            format!("{text} with the plan \"{plan}\""),
        ))
    };
    let own = describe(&limit.allowance).map(|text| (Severity::Error, text));
    own.or_else(|| limit.plans.iter().find_map(of_plan))
}
