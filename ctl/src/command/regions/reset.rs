//! The reset of a worldwide limit's key in all regions.

use std::process::ExitCode;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use weir_proto::gate::v1::{GateReply, gate_question::Kind};

use super::replies::{Missing, Replies};
use crate::{
    FAILED,
    cli::Cli,
    command::{
        print_json,
        questions::{object_on, print},
    },
    table::{Align, Cell, Table, Tone, output_has_colour, printable},
};

/// Repeats a reset in the other regions if its limit is worldwide, and prints the result. Fails unless all confirm it.
pub(in crate::command) fn reset_elsewhere(
    cli: &Cli,
    question: &Kind,
    own: &GateReply,
) -> anyhow::Result<ExitCode> {
    let mut object: Value = serde_json::from_str(&own.json).unwrap_or_default();
    if object["worldwide"] != true {
        return Ok(print(cli, own));
    }
    let replies = Replies::complete(cli, Ok(object.clone()), |channel| {
        object_on(channel, question.clone())
    });
    let Some(replies) = replies.context("the key was reset only in this region")? else {
        let region = cli
            .region
            .as_ref()
            .map_or("this region".to_owned(), |name| {
                format!("the region {name}")
            });
        let text = format!("the limit is worldwide, and only the part of {region} was reset");
        if cli.json {
            eprintln!("weir: warning: {text}");
        }
        return Ok(print(
            cli,
            &GateReply {
                text,
                ..own.clone()
            },
        ));
    };
    // Only a gate can read the key, and this region may have none.
    let mut all = replies.received.iter().map(|(_, reply)| reply);
    match (
        all.find(|reply| reply.get("key").is_some()),
        replies.missing.first(),
    ) {
        (Some(of_gate), _) => object.clone_from(of_gate),
        (None, Some(Missing { name, error, .. })) => {
            bail!("no gate has confirmed the reset; in the region {name}: {error}")
        }
        (None, None) => {}
    }
    if cli.json {
        let regions = replies
            .received
            .iter()
            .map(|(name, reply)| json!({ "name": name, "existed": reply["existed"] }));
        object["world"] =
            json!({ "regions": Value::from_iter(regions), "missing": replies.missing });
        object["existed"] = replies
            .received
            .iter()
            .any(|(_, reply)| reply["existed"] == true)
            .into();
        print_json(&object)?;
    } else {
        print!("{}", page(&object, &replies));
    }
    for Missing { name, error, .. } in &replies.missing {
        eprintln!(
            "weir: {}",
            printable(&format!(
                "the region {name} has not confirmed the reset: {error}; repeat the command later"
            ))
        );
    }
    Ok(match replies.missing.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(FAILED),
    })
}

fn page(own: &Value, replies: &Replies<Value>) -> String {
    let mut table = Table::new(
        &[("REGION", Align::Left), ("COUNTER", Align::Left)],
        output_has_colour(),
    );
    for (name, reply) in &replies.received {
        let result = if reply["existed"] == true {
            "reset"
        } else {
            "had used nothing"
        };
        table.row([name.into(), result.into()]);
    }
    for missing in &replies.missing {
        table.row([
            missing.name.clone().into(),
            Cell::new("NOT CONFIRMED", Tone::Bad),
        ]);
    }
    let [limit, key] =
        ["limit", "key"].map(|name| printable(own[name].as_str().unwrap_or_default()));
    match key.is_empty() {
        true => format!("reset of the worldwide limit {limit}\n\n{table}"),
        false => format!("reset of the worldwide limit {limit} for {key}\n\n{table}"),
    }
}
