//! The keys of one `[[limit]]`.

use std::time::Duration;

use weir_model::policy::{Cost, Key, KeyAddress, Limit, Mode, OnExpiry, Promise};

use crate::{
    document::{Table, Value},
    floods,
    matching::{self, MatchText},
    problem::Diagnostic,
    quantity::{self, Fraction, Rate},
    reading::{ParsedValue, Reading},
    worldwide,
};

/// Maximum length of a name.
pub(super) const MAX_NAME_BYTES: usize = 63;
/// A key for each destination address.
const EACH_DESTINATION: Key = Key {
    address: KeyAddress::Destination,
    length_v4: 32,
    length_v6: 128,
};
/// The keys that a limit with `block = true` cannot have.
const KEYS_OF_BUDGETS: [&str; 11] = [
    "rate",
    "burst",
    "per",
    "overhead",
    "quic",
    "promise",
    "excess",
    "floor",
    "on_expiry",
    "prefer",
    "ban_for",
];

/// The content of a `[[limit]]`.
pub(super) struct LimitText<'d> {
    pub(super) name: ParsedValue<'d, String>,
    pub(super) matching: MatchText<'d>,
    pub(super) per: Option<ParsedValue<'d, Key>>,
    /// True for `block = true`, which stands in `rate` as no packets a second.
    pub(super) blocks: bool,
    pub(super) rate: ParsedValue<'d, Rate>,
    pub(super) burst_tokens: Option<ParsedValue<'d, u64>>,
    pub(super) overhead_bytes: u32,
    pub(super) quic: bool,
    pub(super) promise: Option<ParsedValue<'d, Promise>>,
    pub(super) excess: Option<ParsedValue<'d, Fraction>>,
    pub(super) floor: Option<ParsedValue<'d, Fraction>>,
    pub(super) on_expiry: Option<ParsedValue<'d, OnExpiry>>,
    pub(super) mode: Mode,
    /// The position of `prefer = "known"`.
    pub(super) prefer: Option<Value<'d>>,
    pub(super) ban_for: Option<Duration>,
    /// True for `scope = "world"`.
    pub(super) is_worldwide: bool,
}

impl LimitText<'_> {
    /// Returns true if the limit writes `promise = "strict"`.
    pub(super) fn writes_strict(&self) -> bool {
        let promise = self.promise.as_ref();
        promise.is_some_and(|promise| promise.meaning == Promise::Strict)
    }
}

/// Reads a `[[limit]]`; `None` if an error leaves too little to continue.
pub(super) fn read(mut table: Table<'_>) -> Option<LimitText<'_>> {
    let name = table
        .required("name", "\"my-limit\"")
        .and_then(|value| parsed(value, name));
    let matching = matching::read(&mut table);
    let per = table.optional_as("per", |value| placed(value, key));
    let block = table.optional_as("block", |value| placed(value, Value::boolean));
    let blocks = matches!(&block, Some(Some(block)) if block.meaning);
    let rate = match block {
        Some(Some(block)) if blocks => no_packets(block.value, &mut table),
        Some(_) => table
            .required("rate", "\"100k packets/s\"")
            .and_then(|value| amount(value, quantity::rate)),
        None => table.optional("rate").and(None),
    };
    let burst = table.optional_as("burst", |value| amount(value, quantity::size));
    let overhead = table.optional_as("overhead", |value| {
        placed(value, |value| {
            let bytes = value.integer(0..=u64::from(Limit::MAX_OVERHEAD_BYTES))?;
            u32::try_from(bytes).ok()
        })
    });
    let quic = table.optional_as("quic", |value| placed(value, Value::boolean));
    let promise = table.optional_as("promise", |value| {
        placed(value, |value| {
            value.one_of(&[
                ("strict", Promise::Strict),
                ("local", Promise::Local),
                ("elastic", Promise::Elastic),
            ])
        })
    });
    let excess = table.optional_as("excess", |value| amount(value, quantity::percentage));
    let floor = table.optional_as("floor", |value| amount(value, quantity::percentage));
    let on_expiry = table.optional_as("on_expiry", |value| {
        placed(value, |value| {
            value.one_of(&[
                ("floor", OnExpiry::Floor),
                ("keep", OnExpiry::Keep),
                ("closed", OnExpiry::Closed),
                ("open", OnExpiry::Open),
            ])
        })
    });
    let mode = table.optional("mode").map_or(Some(Mode::Enforce), |value| {
        value.one_of(&[("enforce", Mode::Enforce), ("shadow", Mode::Shadow)])
    });
    let prefer = table.optional_as("prefer", floods::prefer);
    let ban_for = table.optional_as("ban_for", |value| placed(value, floods::ban_for));
    let scope = table.optional_as("scope", |value| placed(value, worldwide::read));
    table.misplaced(&[
        ("max_members", "[fleet]"),
        ("unparsed", "[fleet]"),
        ("forget_after", "[fleet]"),
    ]);
    table.finish();

    if let Some(quic) = &quic {
        matching::check(&matching, rate.as_ref(), quic.as_ref());
    }
    if let Some(per) = per.as_ref().filter(|_| !blocks) {
        floods::check_keys(
            per.as_ref().map(|per| per.meaning),
            prefer.as_ref().and_then(Option::as_ref),
            ban_for.as_ref().and_then(Option::as_ref),
        );
    }
    if let Some(Some(scope)) = &scope
        && scope.meaning
    {
        let promise = promise.as_ref().and_then(Option::as_ref);
        let promise = promise.map_or(Promise::Strict, |promise| promise.meaning);
        worldwide::check_packets(&scope.value, blocks, !matches!(per, Some(None)), promise);
    }
    let rate = rate?;
    let burst_tokens = match burst? {
        Some(burst) => Some(burst_tokens(burst, &rate)?),
        None => None,
    };
    let overhead = overhead?;
    if let Some(overhead) = &overhead {
        check_overhead(overhead, &rate);
    }
    Some(LimitText {
        name: name?,
        matching,
        per: per?,
        blocks,
        rate,
        burst_tokens,
        overhead_bytes: overhead.map_or(0, |overhead| overhead.meaning),
        quic: quic?.is_some_and(|quic| quic.meaning),
        promise: promise?,
        excess: excess?,
        floor: floor?,
        on_expiry: on_expiry?,
        mode: mode?,
        prefer: prefer?,
        ban_for: ban_for?.map(|ban_for| ban_for.meaning),
        is_worldwide: scope?.is_some_and(|scope| scope.meaning),
    })
}

/// Returns the rate of a limit that blocks; `None` if the limit also has keys of a budget.
fn no_packets<'d>(block: Value<'d>, table: &mut Table<'d>) -> Option<ParsedValue<'d, Rate>> {
    let others: Vec<Value<'_>> = KEYS_OF_BUDGETS
        .iter()
        .filter_map(|key| table.optional(key))
        .collect();
    for other in &others {
        other.key_error(
            Diagnostic::new(format!(
                "`{}` with `block = true`, which drops all that matches",
                other.key()
            ))
            .suggest("remove one of them"),
        );
    }
    others.is_empty().then_some(ParsedValue {
        meaning: Rate {
            cost: Cost::Packets,
            tokens: 0,
            period: Duration::from_secs(1),
        },
        value: block,
    })
}

fn placed<'d, T>(
    value: Value<'d>,
    read: impl FnOnce(&Value<'d>) -> Option<T>,
) -> Option<ParsedValue<'d, T>> {
    let meaning = read(&value)?;
    Some(ParsedValue { meaning, value })
}

fn parsed<'d, T>(
    value: Value<'d>,
    read: impl FnOnce(&'d str) -> Result<T, Diagnostic>,
) -> Option<ParsedValue<'d, T>> {
    placed(value, |value| value.parsed(read))
}

fn amount<'d, T>(
    value: Value<'d>,
    read: impl FnOnce(&str) -> Result<Reading<T>, Diagnostic>,
) -> Option<ParsedValue<'d, T>> {
    placed(value, |value| value.amount(read))
}

pub(super) fn name(text: &str) -> Result<String, Diagnostic> {
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(allowed) {
        return Ok(text.to_owned());
    }
    let diagnostic = Diagnostic::new(format!(
        "\"{}\" is not a name: 1 to {MAX_NAME_BYTES} of a-z, 0-9 and -",
        text.escape_debug()
    ));
    let meant: String = text
        .to_lowercase()
        .chars()
        .map(|letter| {
            if matches!(letter, '_' | ' ' | '.') {
                '-'
            } else {
                letter
            }
        })
        .collect();
    let usable = (1..=MAX_NAME_BYTES).contains(&meant.len()) && meant.bytes().all(allowed);
    Err(if usable {
        diagnostic.suggest(format!("write \"{meant}\""))
    } else {
        diagnostic
    })
}

/// Parses `{ source_v4 = 32, source_v6 = 64 }` or `{ destination_v4 = 32, destination_v6 = 128 }`. These are
/// also the defaults for missing keys.
fn key(value: &Value<'_>) -> Option<Key> {
    let mut table = value.table()?;
    let sources = ["source_v4", "source_v6"].map(|key| table.optional(key));
    let destinations = ["destination_v4", "destination_v6"].map(|key| table.optional(key));
    table.finish();
    let (default, [v4, v6]) = match destinations.iter().flatten().next() {
        None => (Key::default(), &sources),
        Some(destination) if sources.iter().any(Option::is_some) => {
            destination.key_error(
                Diagnostic::new("`per` has both sources and destinations, expected one of them")
                    .suggest("write a limit for each"),
            );
            return None;
        }
        Some(_) => (EACH_DESTINATION, &destinations),
    };
    let length = |value: &Option<Value<'_>>, default: u8, most| match value {
        Some(value) => u8::try_from(value.integer(1..=most)?).ok(),
        None => Some(default),
    };
    let length_v4 = length(v4, default.length_v4, 32);
    let length_v6 = length(v6, default.length_v6, 128);
    Some(Key {
        address: default.address,
        length_v4: length_v4?,
        length_v6: length_v6?,
    })
}

/// Rejects `overhead` unless the rate counts bits, since only their number depends on the length of
/// a frame.
fn check_overhead(overhead: &ParsedValue<'_, u32>, rate: &ParsedValue<'_, Rate>) {
    let cost = rate.meaning.cost;
    if cost != Cost::Bits {
        overhead.value.key_error(
            Diagnostic::new(format!(
                "`overhead` with a rate of {}, whose cost does not depend on their length",
                cost.name()
            ))
            .suggest("remove it, or give the rate in bit or byte"),
        );
    }
}

/// Returns the tokens of a burst, which must have the same unit as the rate.
fn burst_tokens<'d>(
    burst: ParsedValue<'d, quantity::Size>,
    rate: &ParsedValue<'_, Rate>,
) -> Option<ParsedValue<'d, u64>> {
    let ParsedValue { meaning, value } = burst;
    let cost = rate.meaning.cost;
    if meaning.cost != cost {
        let [counted, rated] = [meaning.cost, cost].map(Cost::name);
        value.error(
            Diagnostic::new(format!("the burst counts {counted}, the rate {rated}"))
                .suggest(format!("give the burst in {rated}")),
        );
        return None;
    }
    Some(ParsedValue {
        meaning: meaning.tokens,
        value,
    })
}
