//! The data of a live page, which is sent once in full, and then as changes.
//!
//! Tables have a fixed part (names, budgets) and a changing part (rates). Rates are rounded to four digits, so
//! most rows of a quiet fleet do not change.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};
use weir_proto::admin::v1;
use weir_traffic::outcome::dropped_elsewhere;

use super::topic::Topic;

/// The data of a page at one moment.
#[derive(Debug, Default)]
pub(super) struct PageSnapshot {
    /// Seconds since 1970.
    at: f64,
    head: Value,
    tables: BTreeMap<&'static str, Table>,
}

/// Table rows, each in two parts of JSON text.
#[derive(Debug, Default)]
struct Table {
    fixed: Vec<String>,
    moving: Vec<String>,
}

impl Table {
    fn push(&mut self, fixed: &impl Serialize, moving: &impl Serialize) {
        self.fixed.push(text(fixed));
        self.moving.push(text(moving));
    }
}

fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("tuples of numbers and strings are JSON")
}

/// Rounds to four digits, more than are shown. Values that are not finite become 0.
fn rounded(number: f64) -> f64 {
    if !number.is_finite() || number.abs() < 1e-9 {
        return 0.0;
    }
    let scale = 10_f64.powi(3 - number.abs().log10().floor() as i32);
    (number * scale).round() / scale
}

fn tenths(milliseconds: u64) -> f64 {
    (milliseconds / 100) as f64 / 10.0
}

impl PageSnapshot {
    /// Converts a reply for `topic`, received at this time in seconds since 1970.
    pub(super) fn of(topic: &Topic, reply: &v1::OverviewReply, at: f64) -> Self {
        let mut tables = BTreeMap::new();
        match topic {
            Topic::Fleet => {
                tables.insert("limits", limits(reply.limits.iter()));
                tables.insert("nodes", nodes(reply));
            }
            Topic::Limit(name) => {
                let is_it = |limit: &&v1::OverviewLimit| {
                    limit.row.as_ref().is_some_and(|row| row.name == *name)
                };
                tables.insert("limits", limits(reply.limits.iter().filter(is_it)));
                tables.insert("shares", shares(reply.nodes.iter()));
            }
            Topic::Node(name) => {
                let is_it = |row: &&v1::NodeRow| name_of(row.node.as_ref()) == name;
                tables.insert("shares", shares(reply.nodes.iter().filter(is_it)));
            }
        }
        Self {
            at,
            head: head(reply),
            tables,
        }
    }

    /// Returns all data as one JSON object.
    pub(super) fn full(&self, past: &[[f64; 4]]) -> String {
        let tables = self.tables.iter().map(|(name, table)| {
            let (fixed, moving) = (table.fixed.join(","), table.moving.join(","));
            format!("\"{name}\":{{\"fixed\":[{fixed}],\"moving\":[{moving}]}}")
        });
        let tables = tables.collect::<Vec<_>>().join(",");
        let (begun, past) = (self.begun(), text(&past));
        format!("{begun},\"past\":{past},\"tables\":{{{tables}}}}}")
    }

    /// Returns the difference to `before`; `None` if names or rows have changed too.
    pub(super) fn change(&self, before: &Self) -> Option<String> {
        let mut tables = Vec::new();
        for (name, table) in &self.tables {
            let old = before.tables.get(name)?;
            if old.fixed != table.fixed {
                return None;
            }
            let pairs = old.moving.iter().zip(&table.moving).enumerate();
            let changed = pairs.filter(|(_, (old, new))| old != new);
            let rows = changed.map(|(row, (_, new))| format!("\"{row}\":{new}"));
            let rows = rows.collect::<Vec<_>>().join(",");
            tables.push(format!("\"{name}\":{{{rows}}}"));
        }
        let (begun, tables) = (self.begun(), tables.join(","));
        Some(format!("{begun},\"tables\":{{{tables}}}}}"))
    }

    fn begun(&self) -> String {
        format!("{{\"at\":{},\"head\":{}", self.at, self.head)
    }
}

fn name_of(node: Option<&v1::Node>) -> &str {
    node.map_or("", |node| &node.name)
}

/// Returns the summary of the fleet.
fn head(reply: &v1::OverviewReply) -> Value {
    let nobody = v1::StatusReply::default();
    let fleet = reply.fleet.as_ref().unwrap_or(&nobody);
    let members = &fleet.members;
    let count = |is: fn(&v1::Member) -> bool| members.iter().filter(|member| is(member)).count();
    let broken = reply.limits.iter().filter(|limit| !limit.promise_kept);
    let pending = reply.limits.iter().map(|limit| limit.pending).max();
    let is_led = fleet.leader.is_some() || members.len() <= 1;
    let is_partial = reply.alone || !is_led;
    let zookeeper = fleet.zookeeper.as_ref().map(|zookeeper| {
        json!({
            "connected": zookeeper.connected,
            "since": zookeeper.since_ms / 1_000,
            "servers": zookeeper.servers,
        })
    });
    let describe = |source: &v1::OverviewSource| {
        let who = source.source.as_ref()?;
        Some(json!([
            source.limit,
            who.source,
            rounded(who.offered),
            rounded(who.dropped),
            unit(source.unit()),
            rounded(who.offered - who.error),
        ]))
    };
    json!({
        "node": name_of(fleet.node.as_ref()),
        "leader": name_of(fleet.leader.as_ref()),
        "term": fleet.term,
        "zookeeper": zookeeper,
        "members": members.len(),
        "live": count(|member| member.live),
        "onFloor": count(|member| member.on_floor),
        "policy": fleet.policy_version,
        "pending": pending.unwrap_or(0),
        "trial": fleet.trial.as_ref().and_then(|trial| trial.confirm_within_ms).map(|left| left / 1_000),
        "trialVersion": fleet.trial.as_ref().map(|trial| trial.version),
        "limits": reply.limits.len(),
        "broken": broken.count(),
        "partial": is_partial,
        "version": fleet.daemon_version,
        "sources": Vec::from_iter(reply.sources.iter().filter_map(describe)),
        "networks": Vec::from_iter(reply.networks.iter().filter_map(describe)),
    })
}

fn limits<'a>(limits: impl Iterator<Item = &'a v1::OverviewLimit>) -> Table {
    let mut table = Table::default();
    for limit in limits {
        let nothing = v1::LimitRow::default();
        let row = limit.row.as_ref().unwrap_or(&nothing);
        table.push(
            &(
                &row.name,
                unit(row.unit()),
                row.promise().name().unwrap_or_default(),
                row.mode().name().unwrap_or_default(),
                rounded(row.rate),
                rounded(row.burst),
                key(row.per.as_ref()),
                row.block(),
            ),
            &(
                rounded(row.offered),
                rounded(row.admitted),
                rounded(row.dropped),
                limit.promise_kept,
                limit.nodes_on_floor,
                limit.nodes_failing_open,
                limit.pending,
                rounded(dropped_elsewhere(row.offered, row.admitted, row.dropped)),
            ),
        );
    }
    table
}

fn nodes(reply: &v1::OverviewReply) -> Table {
    let mut table = Table::default();
    let members = reply.fleet.iter().flat_map(|fleet| &fleet.members);
    for member in members {
        let node = member.node.as_ref();
        let address = node.map_or("", |node| &node.address);
        table.push(
            &(name_of(node), address),
            &(
                member.live,
                member.is_leader,
                member.on_floor,
                member.policy_version,
                member.last_report_ms.map(tenths),
            ),
        );
    }
    table
}

/// Returns the table of nodes' shares of limits.
fn shares<'a>(nodes: impl Iterator<Item = &'a v1::NodeRow>) -> Table {
    let mut table = Table::default();
    for node in nodes {
        for share in &node.limits {
            table.push(
                &(
                    name_of(node.node.as_ref()),
                    &share.limit,
                    unit(share.unit()),
                    rounded(share.rate),
                    rounded(share.floor),
                    key(share.per.as_ref()),
                    share.block(),
                ),
                &(
                    rounded(share.share),
                    rounded(share.offered),
                    rounded(share.admitted),
                    rounded(share.dropped),
                    share.lease_left_ms.map(tenths),
                    share.on_floor,
                    node.live,
                    node.is_leader,
                    rounded(dropped_elsewhere(
                        share.offered,
                        share.admitted,
                        share.dropped,
                    )),
                ),
            );
        }
    }
    table
}

/// Returns the first limit's rates: offered, admitted, dropped.
pub(super) fn rates(topic: &Topic, reply: &v1::OverviewReply) -> Option<[f64; 3]> {
    let Topic::Limit(name) = topic else {
        return None;
    };
    let mut rows = reply.limits.iter().filter_map(|limit| limit.row.as_ref());
    let row = rows.find(|row| row.name == *name)?;
    Some([row.offered, row.admitted, row.dropped].map(rounded))
}

fn unit(unit: v1::Unit) -> &'static str {
    unit.name().unwrap_or("tokens")
}

fn key(key: Option<&v1::Key>) -> Option<String> {
    let key = key?;
    Some(match (key.source_v4, key.source_v6) {
        (0, _) => match (key.destination_v4, key.destination_v6) {
            (32, 128) => "destination".to_owned(),
            (v4, v6) => format!("destination /{v4}, IPv6 /{v6}"),
        },
        (32, 128) => "source".to_owned(),
        (v4, v6) => format!("source /{v4}, IPv6 /{v6}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(offered: f64, names: &[&str]) -> v1::OverviewReply {
        let limit = |name: &&str| v1::OverviewLimit {
            row: Some(v1::LimitRow {
                name: (*name).to_owned(),
                unit: v1::Unit::Packets.into(),
                rate: 1_000.0,
                offered: if *name == "a" { offered } else { 5.0 },
                ..v1::LimitRow::default()
            }),
            promise_kept: true,
            ..v1::OverviewLimit::default()
        };
        v1::OverviewReply {
            limits: names.iter().map(limit).collect(),
            ..v1::OverviewReply::default()
        }
    }

    fn snapshot(offered: f64, names: &[&str]) -> PageSnapshot {
        PageSnapshot::of(&Topic::Fleet, &reply(offered, names), 1.5)
    }

    fn json(text: &str) -> Value {
        serde_json::from_str(text).expect("JSON")
    }

    #[test]
    fn changes_only_contain_changed_rows() {
        let before = snapshot(7.0, &["b", "a"]);
        let after = snapshot(8.0, &["b", "a"]);
        let change = json(&after.change(&before).expect("a change of numbers"));
        let limits = &change["tables"]["limits"];
        assert_eq!(limits.as_object().expect("rows").len(), 1);
        assert_eq!(limits["1"][0], 8.0);
        let same = snapshot(8.000_01, &["b", "a"]).change(&after);
        let same = json(&same.expect("no other limits"));
        assert_eq!(same["tables"]["limits"], json!({}), "four digits");
    }

    #[test]
    fn changed_rows_are_sent_in_full() {
        let before = snapshot(7.0, &["b", "a"]);
        for names in [&["a", "b"][..], &["a"], &["b", "a", "c"]] {
            assert!(snapshot(7.0, names).change(&before).is_none(), "{names:?}");
        }
        let full = json(&snapshot(7.0, &["a", "b"]).full(&[]));
        assert_eq!(full["tables"]["limits"]["fixed"][0][0], "a");
    }

    #[test]
    fn names_are_escaped_in_json() {
        let hostile = "\"},\n\n</script><img src=x>\u{2028}";
        let full = snapshot(7.0, &[hostile]).full(&[]);
        assert!(!full.contains('\n'), "an event is one line");
        assert_eq!(json(&full)["tables"]["limits"]["fixed"][0][0], hostile);
    }

    #[test]
    fn values_that_are_not_finite_are_replaced() {
        for (number, expected) in [
            (f64::NAN, 0.0),
            (f64::INFINITY, 0.0),
            (0.0, 0.0),
            (123_456.0, 123_500.0),
            (0.012_345, 0.012_35),
            (7.0, 7.0),
        ] {
            assert!((rounded(number) - expected).abs() < 1e-12, "{number}");
        }
    }
}
