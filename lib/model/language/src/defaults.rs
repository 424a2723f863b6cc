//! The defaults of a limit: its burst, and its `on_expiry`.

use std::time::Duration;

use weir_model::policy::{Cost, OnExpiry, Promise};

use crate::{
    compile::default_burst_tokens, keyed::MAX_DEBT_NANOS, problem::Diagnostic, quantity::counted,
    syntax::LimitText, terms::Terms,
};

/// A browser opens six to eight connections at once.
const MIN_CONNECTION_BURST: u64 = 10;

/// The number of segments that TCP sends before the first acknowledgement (RFC 6928).
const TCP_INITIAL_SEGMENTS: u64 = 10;

/// The lowest default burst of packets in version 2. A telephone or a resolver sends several at once.
const MIN_PACKET_BURST: u64 = 10;

/// Adds defaults to the terms of a limit in a file of this version.
pub(super) fn completed(text: &LimitText<'_>, terms: Terms, version: u64) -> Terms {
    with_keep(text, with_burst(text, terms, version))
}

/// Returns true if `keep` is the default of a limit, and its terms do not have it.
pub(super) fn lacks_keep(text: &LimitText<'_>, terms: &Terms) -> bool {
    let has_chosen = text.writes_strict() || terms.on_expiry.is_some() || terms.floor.is_some();
    terms.promise != Promise::Local && !has_chosen
}

/// Returns true if the burst of a leased limit is a default, which grows with the members. `terms` are the `written`
/// ones with their defaults.
pub(super) fn has_default_burst(written: &Terms, terms: &Terms, version: u64) -> bool {
    // A stored document of version 1 has some defaults in its text.
    let is_stored_default = |burst: u64| {
        terms.on_expiry == Some(OnExpiry::Keep)
            && terms.rate.cost != Cost::Packets
            && burst == burst_tokens(terms)
    };
    let is_default = match version {
        1 => terms.burst_tokens.is_none_or(is_stored_default),
        _ => written.burst_tokens.is_none(),
    };
    terms.is_leased() && is_default
}

/// Writes `keep` into the document, since a stored one without `on_expiry` means `floor`.
fn with_keep(text: &LimitText<'_>, terms: Terms) -> Terms {
    let rate = &text.rate.value;
    if !rate.is_draft() || !lacks_keep(text, &terms) {
        return terms;
    }
    rate.store_before("on_expiry", OnExpiry::Keep.name());
    Terms {
        on_expiry: Some(OnExpiry::Keep),
        ..terms
    }
}

fn with_burst(text: &LimitText<'_>, terms: Terms, version: u64) -> Terms {
    // A rate of zero has its own error.
    if terms.burst_tokens.is_some() || terms.rate.tokens == 0 {
        return terms;
    }
    let of_old = default_burst_tokens(terms.rate, terms.least());
    let burst = burst_tokens(&terms).max(of_old);
    let rate = &text.rate.value;
    if version == 1 {
        if burst == of_old || !rate.is_draft() {
            return terms;
        }
        if terms.rate.cost == Cost::Packets {
            rate.warning(small_burst(of_old, burst));
            return terms;
        }
        // A stored document of format 1 without this key has another default.
        rate.store_before("burst", &counted(burst, terms.rate.cost));
    }
    Terms {
        burst_tokens: Some(burst),
        ..terms
    }
}

fn small_burst(found: u64, better: u64) -> Diagnostic {
    let [found, better] = [found, better].map(|packets| counted(packets, Cost::Packets));
    Diagnostic::new(format!(
        "the default burst is only {found}, so packets that arrive together are dropped far below the rate"
    ))
    .suggest(format!("write `burst = \"{better}\"`, which is the default with `version = 2`"))
}

/// Returns the burst for simultaneous traffic: the packets or connections of one client, or the segments of
/// one TCP connection.
fn burst_tokens(terms: &Terms) -> u64 {
    let wanted = match terms.rate.cost {
        Cost::Packets => MIN_PACKET_BURST,
        Cost::Connections => MIN_CONNECTION_BURST,
        Cost::Bits => bits_for_tcp(terms),
    };
    if terms.per.is_none() {
        return wanted;
    }
    // The burst of a key must be repaid in bounded time.
    let period = terms.rate.period.as_nanos();
    let repaid = u128::from(terms.rate.tokens) * MAX_DEBT_NANOS / period;
    wanted.min(u64::try_from(repaid).unwrap_or(u64::MAX))
}

/// Returns a quarter of a second of the rate, and at least TCP's first ten segments. A sender whose last
/// segments were dropped waits for 200 ms, whatever the round trip time, and it loses the tokens that the
/// bucket cannot hold meanwhile. With a tenth of a second, one connection reaches half of the rate.
fn bits_for_tcp(terms: &Terms) -> u64 {
    let tokens = u128::from(terms.rate.tokens) * Duration::from_millis(250).as_nanos();
    let bits = u64::try_from(tokens / terms.rate.period.as_nanos()).unwrap_or(u64::MAX);
    bits.max(TCP_INITIAL_SEGMENTS * terms.least())
}
