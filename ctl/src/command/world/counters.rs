//! One client's counters in all regions, for `weir explain` and `weir customer show`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use weir_proto::gate::v1::{GateReply, gate_question::Kind};

use super::{
    replies::{Replies, missing_lines},
    sums::{Named, Part, Sums},
};
use crate::{cli::Cli, command::questions::object_on, number::grouped, table::Align};

/// The keys that an explanation and a customer's report have in common.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Report {
    limits: Vec<Limit>,
}

/// An explanation has `remaining`, and a customer's report has `used`.
#[derive(Deserialize)]
struct Limit {
    name: String,
    #[serde(default, rename = "worldwide")]
    is_worldwide: bool,
    part: Option<u64>,
    used: Option<u64>,
    remaining: Option<u64>,
}

impl Report {
    fn counters(self) -> Vec<Named<Counter>> {
        let worldwide = self.limits.into_iter().filter(|limit| limit.is_worldwide);
        Vec::from_iter(worldwide.map(|limit| {
            let rest = |amount: Option<u64>| Some(limit.part?.saturating_sub(amount?));
            let numbers = Counter {
                capacity: limit.part,
                used: limit.used.or(rest(limit.remaining)),
                remaining: limit.remaining.or(rest(limit.used)),
            };
            Named {
                name: limit.name,
                numbers,
            }
        }))
    }
}

/// A number is unknown if a gate cannot read its counter, and then so is the sum.
#[derive(Clone, Serialize)]
struct Counter {
    capacity: Option<u64>,
    used: Option<u64>,
    remaining: Option<u64>,
}

impl Part for Counter {
    const SUBJECT: &'static str = "WORLDWIDE LIMIT";
    const COLUMNS: &'static [(&'static str, Align)] = &[
        ("ALLOWS", Align::Right),
        ("USED", Align::Right),
        ("LEFT", Align::Right),
    ];

    fn add(&mut self, other: &Self) {
        let sum = |one: Option<u64>, other: Option<u64>| one?.checked_add(other?);
        self.capacity = sum(self.capacity, other.capacity);
        self.used = sum(self.used, other.used);
        self.remaining = sum(self.remaining, other.remaining);
    }

    fn cells(&self) -> Vec<String> {
        [self.capacity, self.used, self.remaining]
            .map(|number| number.map_or("?".to_owned(), grouped))
            .into()
    }
}

/// Asks the other regions the question of a reply that has worldwide counters. Adds the key `world` to its object, and
/// returns the same as text.
pub(in crate::command) fn add_counters(
    cli: &Cli,
    question: &Kind,
    reply: &mut GateReply,
) -> anyhow::Result<String> {
    let own = serde_json::from_str::<Report>(&reply.json)
        .unwrap_or_default()
        .counters();
    let counted = own.iter().filter(|limit| limit.numbers.capacity.is_some());
    let names = Vec::from_iter(counted.map(|limit| &*limit.name));
    if names.is_empty() {
        return Ok(String::new());
    }
    let ask = |channel| {
        let report = object_on(channel, question.clone());
        async { report.await.map(Report::counters) }
    };
    let Some(Replies { received, missing }) = Replies::complete(cli, own.clone(), ask)? else {
        return Ok(String::new());
    };
    let mut sums = Sums::new(&received, Vec::as_slice);
    sums.retain(&names);
    let mut object: Map<String, Value> = serde_json::from_str(&reply.json)?;
    object.insert(
        "world".to_owned(),
        json!({ "limits": sums, "missing": missing }),
    );
    reply.json = serde_json::to_string(&object)?;
    Ok(format!("{sums}{}", missing_lines(&missing)))
}
