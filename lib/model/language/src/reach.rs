//! Warnings about addresses that no packet has, and about lists that cover only one address family.

use weir_model::prefix::Prefix;

use crate::{document::Value, problem::Diagnostic};

/// Warns about a prefix that no packet on an interface has. In `to` it is a destination, in all
/// other lists a source.
pub(super) fn check_address(value: &Value<'_>, prefix: Prefix) {
    let is_source = value.key != "to";
    let (address, found) = (prefix.address(), value.written());
    let is_single = prefix.length() == if address.is_ipv4() { 32 } else { 128 };
    let why_and_advice = if let Some(meant) = prefix.unmapped() {
        Some((
            "is an IPv4-mapped address, which no packet has",
            format!("write \"{meant}\""),
        ))
    } else if address.is_unspecified() && is_single {
        Some((
            "is the unspecified address, not a wildcard",
            format!("remove `{}` to match any address", value.key),
        ))
    } else if is_loopback(prefix) {
        Some((
            "is a loopback address: no packet on an interface has it",
            String::from("write the address that others use"),
        ))
    } else if is_source && address.is_multicast() && prefix.length() >= 4 {
        Some((
            "is a multicast address: no packet has it as its source",
            String::from("write it in `to`"),
        ))
    } else {
        None
    };
    if let Some((why, advice)) = why_and_advice {
        value.warning(Diagnostic::new(format!("{found} {why}")).suggest(advice));
    }
}

fn is_loopback(prefix: Prefix) -> bool {
    prefix.address().is_loopback() && (prefix.address().is_ipv6() || prefix.length() >= 8)
}

/// A list of prefixes with their positions.
type PositionedPrefixes<'l, 'd> = (&'l [Value<'d>], &'l [Prefix]);

/// Warns about address families that the `to` and `from` of a limit exclude.
pub(super) fn check_families(to: PositionedPrefixes<'_, '_>, from: PositionedPrefixes<'_, '_>) {
    for (key, (places, prefixes), others) in [("to", to, from.1), ("from", from, to.1)] {
        let (Some(place), Some(is_v4)) = (places.first(), family(prefixes)) else {
            continue;
        };
        match family(others) {
            Some(other) if other == is_v4 => {}
            // Reported once, at `from`.
            Some(_) if key == "to" => {}
            Some(_) => place.warning(
                Diagnostic::new(
                    "no packet can match: `to` and `from` have no address family in common",
                )
                .suggest("write IPv4 prefixes in both, or IPv6 prefixes"),
            ),
            None => check_anywhere(key, places, prefixes, is_v4),
        }
    }
}

/// Warns about `0.0.0.0/0` without `::/0`, and the reverse.
fn check_anywhere(key: &str, places: &[Value<'_>], prefixes: &[Prefix], is_v4: bool) {
    let Some(index) = prefixes.iter().position(|prefix| prefix.length() == 0) else {
        return;
    };
    let [(found, this), (missing, other)] = match is_v4 {
        true => [("0.0.0.0/0", "IPv4"), ("::/0", "IPv6")],
        false => [("::/0", "IPv6"), ("0.0.0.0/0", "IPv4")],
    };
    places[index].warning(
        Diagnostic::new(format!(
            "{found} is every {this} address: {other} is not limited"
        ))
        .suggest(format!(
            "add \"{missing}\", or remove `{key}` to match any address"
        )),
    );
}

/// Returns true if all prefixes are IPv4, false if all are IPv6, and `None` for both or for no
/// prefix.
fn family(prefixes: &[Prefix]) -> Option<bool> {
    let is_v4 = prefixes.first()?.address().is_ipv4();
    let is_same = |prefix: &Prefix| prefix.address().is_ipv4() == is_v4;
    prefixes.iter().all(is_same).then_some(is_v4)
}
