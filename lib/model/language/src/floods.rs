//! The checks of the keys against floods: `prefer` and `ban_for`.

use std::time::Duration;

use weir_model::{
    ban::{MAX_LENGTH_V6, MIN_DURATION, MIN_LENGTH_V4, MIN_LENGTH_V6},
    policy::{Key, Limit},
};

use crate::{
    document::Value,
    problem::Diagnostic,
    quantity::{self, counted},
    reading::{ParsedValue, Reading},
};

/// The burst of one host, in packets, below which its half is too small to absorb ordinary bursts.
const MIN_PACKETS_OF_HOST: u64 = 20;

/// Reads `prefer`, and returns its position.
pub(super) fn prefer(value: Value<'_>) -> Option<Value<'_>> {
    value.one_of(&[("known", ())]).map(|()| value)
}

/// Reads `ban_for`.
pub(super) fn ban_for(value: &Value<'_>) -> Option<Duration> {
    // The usual advice for durations names milliseconds, which are too short here.
    let duration = |text: &str| {
        let advice = match (text.parse::<u32>(), quantity::from_clock_notation(text)) {
            (Ok(number), _) => format!("write \"{number}s\" or \"{number}min\""),
            (_, Some(meant)) => format!("write \"{meant}\""),
            _ => "write one number with s, min or h, such as \"90min\"".into(),
        };
        quantity::duration(text).map_err(|fault| fault.suggest(advice))
    };
    value.amount(|text| match duration(text)? {
        found if found < MIN_DURATION => Err(Diagnostic::new(format!(
            "`ban_for` is \"{}\", expected at least {MIN_DURATION:?}",
            text.escape_debug()
        ))
        .suggest("write a time such as \"5min\", or remove it")),
        found if found > Limit::MAX_BAN_FOR => Err(Diagnostic::new("`ban_for` is above one day")
            .suggest("write at most \"24h\"; `weir ban` sets longer bans")),
        found => Ok(Reading::plain(found)),
    })
}

/// Checks that both keys fit the `per` of their limit.
pub(super) fn check_keys(
    per: Option<Key>,
    prefer: Option<&Value<'_>>,
    ban_for: Option<&ParsedValue<'_, Duration>>,
) {
    if let Some(prefer) = prefer.filter(|_| per.is_some()) {
        prefer.key_error(
            Diagnostic::new("`prefer` with `per`, expected a limit whose budget all sources share")
                .suggest("move it to a limit without `per` on the same packets"),
        );
    }
    if let Some(ban_for) = ban_for
        && let Some(obstacle) = obstacle_to_bans(per)
    {
        ban_for.value.key_error(obstacle);
    }
}

/// Returns the reason why the keys of a limit cannot be banned.
fn obstacle_to_bans(per: Option<Key>) -> Option<Diagnostic> {
    let Some(key) = per else {
        return Some(
            Diagnostic::new(
                "`ban_for` without `per`, so no source has a rate of its own to exceed",
            )
            .suggest("move it to a limit with `per`"),
        );
    };
    if !key.address.is_source() {
        return Some(
            Diagnostic::new("`ban_for` with `per` by destination, but only sources can be banned")
                .suggest("move it to a limit with `per` by source"),
        );
    }
    let lengths = [
        ("source_v4", key.length_v4, MIN_LENGTH_V4..=32),
        ("source_v6", key.length_v6, MIN_LENGTH_V6..=MAX_LENGTH_V6),
    ];
    let mut lengths = lengths.into_iter();
    let (name, found, bounds) = lengths.find(|(_, found, bounds)| !bounds.contains(found))?;
    let (shortest, longest) = bounds.into_inner();
    Some(
        Diagnostic::new(format!(
            "`ban_for` with `{name} = {found}`, but a ban covers a prefix of {shortest} to {longest} bits"
        ))
        .suggest(format!("write `{name} = {}`", found.clamp(shortest, longest))),
    )
}

/// Returns a warning for `prefer` if the burst of a host is too small to keep half of it back.
pub(super) fn small_burst(limit: &Limit, max_members: u32) -> Option<Diagnostic> {
    let hosts = if limit.is_leased() { max_members } else { 1 };
    let packet = limit.cost.of_largest_packet(limit.overhead_bytes);
    let enough = MIN_PACKETS_OF_HOST * packet * u64::from(hosts);
    let burst = limit.budget.burst.0 >> limit.scale.fraction_bits;
    if burst >= enough {
        return None;
    }
    let [found, enough] = [burst, enough].map(|tokens| counted(tokens, limit.cost));
    let (of_hosts, or_fewer) = match hosts {
        1 => Default::default(),
        _ => (
            format!(" for each of {hosts} hosts"),
            ", or lower `max_members`",
        ),
    };
    Some(
        Diagnostic::new(format!(
            "the burst of {found} is less than {MIN_PACKETS_OF_HOST} packets{of_hosts}, and unknown sources get \
             only half of it, so packets that arrive together are dropped below the rate"
        ))
        .suggest(format!("write `burst = \"{enough}\"`{or_fewer}")),
    )
}
