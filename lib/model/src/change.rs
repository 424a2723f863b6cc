//! The differences between two policies, limit by limit.

use alloc::{format, string::String, string::ToString, vec::Vec};
use core::fmt::Display;

use crate::{
    policy::{Cost, FleetSettings, Limit, Policy, PortRange, TcpFlags},
    regions::scope_name,
};

/// The name under which changes of the fleet's settings are listed among the limits. It is not a
/// valid name of a limit.
pub const FLEET: &str = "[fleet]";

/// Returns the heading and the key under which a text shows a changed setting of the entry `name`. The settings of
/// `[bans]` are listed in [`FLEET`], with keys such as `bans.except`.
#[must_use]
pub fn heading_and_key<'a>(name: &'a str, field: &'a str) -> (&'a str, &'a str) {
    match field.strip_prefix("bans.") {
        Some(key) if name == FLEET => ("[bans]", key),
        _ => (name, field),
    }
}

/// A change to one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The limit is new.
    Added,
    /// The limit stays, with these settings changed.
    Changed(Vec<FieldChange>),
    /// The limit was removed.
    Removed,
}

/// One changed setting, formatted as in a limits file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldChange {
    /// The key of the setting.
    pub field: &'static str,
    /// The earlier value; empty if it was not set.
    pub before: String,
    /// The new value; empty if it is no longer set.
    pub after: String,
}

/// Lists the changes from `before` to `after`: first the settings of the fleet as [`FLEET`], then
/// the limits in the order of the new document, then removed limits. Unchanged limits are left out.
#[must_use]
pub fn changes(before: &Policy, after: &Policy) -> Vec<(String, Change)> {
    let fleet = differences(fleet_settings(&before.fleet), fleet_settings(&after.fleet));
    let fleet = (!fleet.is_empty()).then(|| (FLEET.to_string(), Change::Changed(fleet)));
    let added_or_changed = after.limits.iter().filter_map(|limit| {
        let change = match before.limit(limit.id) {
            None => Change::Added,
            Some(old) => {
                let fields = differences(settings(old), settings(limit));
                if fields.is_empty() {
                    return None;
                }
                Change::Changed(fields)
            }
        };
        Some((limit.name.clone(), change))
    });
    let removed = before
        .limits
        .iter()
        .filter(|limit| after.limit(limit.id).is_none())
        .map(|limit| (limit.name.clone(), Change::Removed));
    fleet
        .into_iter()
        .chain(added_or_changed)
        .chain(removed)
        .collect()
}

/// Compares two lists of the same keys in the same order.
pub(crate) fn differences<const N: usize>(
    before: [(&'static str, String); N],
    after: [(&'static str, String); N],
) -> Vec<FieldChange> {
    before
        .into_iter()
        .zip(after)
        .filter(|((_, before), (_, after))| before != after)
        .map(|((field, before), (_, after))| FieldChange {
            field,
            before,
            after,
        })
        .collect()
}

fn fleet_settings(fleet: &FleetSettings) -> [(&'static str, String); 5] {
    let forget_after = fleet.forget_after.map(|time| format!("{time:?}"));
    [
        ("max_members", fleet.max_members.to_string()),
        ("unparsed", fleet.unparsed.name().to_string()),
        ("forget_after", forget_after.unwrap_or_default()),
        ("bans.except", list(&fleet.never_banned)),
        ("bans.replies", fleet.ban_replies.name().to_string()),
    ]
}

/// Returns the settings of a limit by key: always the same keys in the same order. A setting that
/// the limit does not have is empty.
fn settings(limit: &Limit) -> [(&'static str, String); 28] {
    let unit = match limit.cost {
        Cost::Bits => "bit",
        cost => cost.name(),
    };
    let rate = |rate| decimal(limit.scale.tokens_per_second(rate));
    let tokens = |units| decimal(limit.scale.tokens(units));
    let if_leased = |text: String| {
        if limit.is_leased() {
            text
        } else {
            String::new()
        }
    };
    let unless_block = |text: String| {
        if limit.is_block() {
            String::new()
        } else {
            text
        }
    };
    let length = limit.matches.length.map(|length| length.to_string());
    let per = limit.per.map_or_else(String::new, |key| {
        let address = key.address.name();
        format!(
            "{address}_v4 {}, {address}_v6 {}",
            key.length_v4, key.length_v6
        )
    });
    let excess = limit.excess.map_or_else(String::new, |excess| {
        format!("{}%", decimal(f64::from(excess.0) / 10_000.0))
    });
    let prefer = if limit.prefers_known { "known" } else { "" };
    let ban_for = limit.ban_for.map(|time| format!("{time:?}"));
    let on_expiry = match limit.is_kept() {
        true => limit.on_expiry.name().to_string(),
        false => if_leased(limit.on_expiry.name().to_string()),
    };
    let floor = format!("{} {unit}/s", rate(limit.floor.rate));
    [
        ("to", list(&limit.matches.to)),
        ("to_file", path(&limit.matches.to_file)),
        ("from", list(&limit.matches.from)),
        ("from_file", path(&limit.matches.from_file)),
        ("except", list(&limit.matches.except)),
        ("except_file", path(&limit.matches.except_file)),
        ("replies", limit.matches.replies.name().to_string()),
        ("proto", limit.matches.protocol.to_string()),
        ("icmp_types", list(&limit.matches.icmp_types)),
        ("length", length.unwrap_or_default()),
        ("ports", ports(&limit.matches.ports)),
        ("source_ports", ports(&limit.matches.source_ports)),
        ("tcp_flags", tcp_flags(limit.matches.tcp_flags)),
        ("fragments", limit.matches.fragments.name().to_string()),
        ("per", per),
        ("block", limit.is_block().to_string()),
        (
            "rate",
            unless_block(format!("{} {unit}/s", rate(limit.budget.rate))),
        ),
        (
            "burst",
            unless_block(format!("{} {unit}", tokens(limit.budget.burst))),
        ),
        ("overhead", limit.overhead_bytes.to_string()),
        ("quic", limit.quic.to_string()),
        ("promise", unless_block(limit.promise.name().to_string())),
        ("excess", excess),
        ("floor", if_leased(floor)),
        ("on_expiry", on_expiry),
        ("mode", limit.mode.name().to_string()),
        ("prefer", prefer.to_string()),
        ("ban_for", ban_for.unwrap_or_default()),
        ("scope", scope_name(limit.is_worldwide).to_string()),
    ]
}

/// Formats a number with at most three decimals, and a whole number with none.
pub fn decimal(value: f64) -> String {
    let text = format!("{value:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_string()
}

/// Formats items with commas between them.
pub fn list<T: Display>(items: &[T]) -> String {
    items
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

fn path(path: &Option<String>) -> String {
    path.clone().unwrap_or_default()
}

fn ports(ranges: &[PortRange]) -> String {
    let text = |range: &PortRange| {
        if range.first == range.last {
            range.first.to_string()
        } else {
            format!("{}-{}", range.first, range.last)
        }
    };
    ranges.iter().map(text).collect::<Vec<_>>().join(", ")
}

/// Formats flags as `syn, !ack`.
fn tcp_flags(flags: TcpFlags) -> String {
    let compared = TcpFlags::NAMES
        .iter()
        .filter(|(_, bit)| flags.mask & bit != 0);
    let text = |(name, bit): &(&str, u8)| {
        let not = if flags.value & bit == 0 { "!" } else { "" };
        format!("{not}{name}")
    };
    compared.map(text).collect::<Vec<_>>().join(", ")
}
