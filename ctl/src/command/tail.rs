//! `weir tail`.

use std::{process::ExitCode, time::Duration};

use tokio::time::{Instant, sleep};
use weir_proto::gate::v1::{TailQuestion, gate_question::Kind};
use weir_system::random_id;
use weir_traffic::tail::{Batch, Refusal};

use super::{
    print_json,
    questions::{connect, object_on},
    with_runtime,
};
use crate::{
    cli::{Cli, Tail},
    number::grouped,
    table::printable,
};

/// The pause between two questions.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RESUMED: &str =
    "a gate has begun to report, as after a reload; its refusals before this line may be missing";

/// Prints refusals until it is interrupted. It outlasts reloads, and gives up after `--timeout` without a reply.
pub(super) fn run(cli: &Cli, arguments: &Tail) -> anyhow::Result<ExitCode> {
    let question = Kind::Tail(TailQuestion {
        reader: random_id(),
        route: arguments.route.clone(),
        limit: arguments.limit.clone(),
        customer: arguments.customer.clone(),
        client: arguments
            .client
            .map(|network| network.unmapped().unwrap_or(network).to_string()),
    });
    with_runtime(async {
        let channel = connect(cli).await?;
        let mut batch: Batch = object_on(channel.clone(), question.clone()).await?;
        eprintln!("weir: waiting for refusals");
        let mut replied = Instant::now();
        let mut warned = Vec::new();
        let mut printed = 0;
        loop {
            report_gaps(&batch, &warned);
            warned = batch.warnings;
            for refusal in &batch.refusals {
                match cli.json {
                    true => print_json(refusal)?,
                    false => println!("{}", line(refusal)),
                }
                printed += 1;
                if arguments.count == Some(printed) {
                    return Ok(ExitCode::SUCCESS);
                }
            }
            sleep(POLL_INTERVAL).await;
            batch = match object_on(channel.clone(), question.clone()).await {
                Ok::<Batch, _>(mut batch) => {
                    batch
                        .warnings
                        .extend(batch.is_first.then(|| RESUMED.to_owned()));
                    replied = Instant::now();
                    batch
                }
                Err(error) if replied.elapsed() > cli.timeout => return Err(error),
                Err(_) => Batch {
                    warnings: vec![
                        "no gate replies, so refusals may be missing; trying again".to_owned(),
                    ],
                    ..Batch::default()
                },
            };
        }
    })
}

fn report_gaps(batch: &Batch, warned: &[String]) {
    for warning in batch
        .warnings
        .iter()
        .filter(|warning| !warned.contains(warning))
    {
        eprintln!("weir: warning: {}", printable(warning));
    }
    let shown = batch.refusals.len() as u64;
    if shown < batch.matched {
        eprintln!(
            "weir: a sample follows: {shown} of {} refusals",
            grouped(batch.matched)
        );
    }
}

fn line(refusal: &Refusal) -> String {
    let time = refusal.time.split_once('T').map_or("", |(_, time)| time);
    let status = refusal
        .status
        .map_or("call".to_owned(), |status| status.to_string());
    let mut line = format!("{time} {status} {}", refusal.reason);
    for (label, value) in [
        ("limit=", refusal.limit.as_ref()),
        (
            if refusal.status.is_some() {
                "route="
            } else {
                "action="
            },
            refusal.route.as_ref(),
        ),
        ("client=", refusal.address.as_ref()),
        ("customer=", refusal.customer.as_ref()),
        ("gate=", Some(&refusal.node).filter(|node| !node.is_empty())),
        ("", refusal.method.as_ref()),
        ("", refusal.path.as_ref()),
    ] {
        match value {
            Some(value) if value.contains([' ', '"']) => line += &format!(" {label}{value:?}"),
            Some(value) => line += &format!(" {label}{value}"),
            None => {}
        }
    }
    printable(&line)
}
