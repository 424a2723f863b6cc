//! One client's counters in all regions, for `weir explain` and `weir customer show`.

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use weir_proto::gate::v1::{GateReply, gate_question::Kind};

use super::{
    replies::{Replies, missing_lines},
    sums::{Named, Part, Sums},
};
use crate::{
    cli::Cli,
    client::cause,
    command::questions::{NoReply, lacks_gate, reply_on},
    number::grouped,
    table::{Align, printable},
};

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

/// A gate's reply, with its worldwide limits.
#[derive(Clone)]
struct Counted {
    reply: GateReply,
    counters: Vec<Named<Counter>>,
}

impl Counted {
    fn of(reply: GateReply) -> anyhow::Result<Self> {
        let report: Report =
            serde_json::from_str(&reply.json).context("the gate's reply is malformed")?;
        Ok(Self {
            reply,
            counters: report.counters(),
        })
    }

    /// Returns the names of the limits that have a counter for the client.
    fn names(&self) -> Vec<&str> {
        let counters = self.counters.iter();
        let counted = counters.filter(|limit| limit.numbers.capacity.is_some());
        counted.map(|limit| &*limit.name).collect()
    }
}

/// Asks the other regions the question of a reply that has worldwide counters. Returns that reply with the key `world`
/// in its object, and the same as text. If this region has no gate, the reply is that of another one.
pub(in crate::command) fn with_counters(
    cli: &Cli,
    question: &Kind,
    own: anyhow::Result<GateReply>,
) -> anyhow::Result<(GateReply, String)> {
    let has_counters = |counted: &Counted| !counted.names().is_empty();
    let here = match &own {
        Ok(reply) => Counted::of(reply.clone()).ok().filter(has_counters).map(Ok),
        Err(error) => lacks_gate(error).then(|| Err(NoReply::NoGate(cause(error)).into())),
    };
    let mut shown = here.iter().flatten().next().cloned();
    let ask = |channel| {
        let reply = reply_on(channel, question.clone());
        async { Counted::of(reply.await?) }
    };
    let replies = match here.filter(|_| cli.responder.is_in_world()) {
        Some(here) => Replies::complete(cli, here, ask)?,
        None => None,
    };
    let mut received = replies.iter().flat_map(|replies| &replies.received);
    if shown.is_none()
        && let Some((region, counted)) = received.find(|(_, counted)| has_counters(counted))
    {
        eprintln!(
            "weir: warning: this region has no gate for requests, so the page is that of {}",
            printable(region)
        );
        shown = Some(counted.clone());
    }
    let Some((shown, Replies { received, missing })) = shown.zip(replies) else {
        return Ok((own?, String::new()));
    };
    let mut sums = Sums::new(&received, |counted| &counted.counters);
    sums.retain(&shown.names());
    let mut reply = shown.reply;
    let mut object: Map<String, Value> = serde_json::from_str(&reply.json)?;
    object.insert(
        "world".to_owned(),
        json!({ "limits": sums, "missing": missing }),
    );
    reply.json = serde_json::to_string(&object)?;
    Ok((reply, format!("{sums}{}", missing_lines(&missing))))
}
