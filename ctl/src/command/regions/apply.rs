//! `weir apply` and `weir diff` for a regions file.

use std::{process::ExitCode, time::Duration};

use anyhow::{Context as _, bail};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tonic::Code;
use weir_model::time::millis;
use weir_proto::regions::{
    Currency,
    v1::{
        ApplyRegionsReply, ApplyRegionsRequest, LinkState, RegionView,
        regions_client::RegionsClient,
    },
};

use super::{
    REGION_TIMEOUT, Regions,
    asking::{consult_source, survey},
};
use crate::{
    FAILED,
    cli::Cli,
    client::{self, Channel, ClientError},
    command::{
        check::verdict,
        print_json, reporting,
        unclear::{OrAdvise as _, REPEAT},
        warn, with_runtime,
    },
    number::counted,
    source::Source,
    table::printable,
};

/// Pause between two surveys.
const POLL_PAUSE: Duration = Duration::from_millis(100);
/// Time for which the table waits for new portions and copies. Then it shows them as unfinished.
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// Checks a regions file locally, and sends it. Fails if a region that has joined lacks the change.
pub(in crate::command) fn apply(
    cli: &Cli,
    file: &Source,
    request: ApplyRegionsRequest,
) -> anyhow::Result<ExitCode> {
    let outcome = weir_language::regions::check(&request.document);
    for problem in &outcome.problems {
        eprintln!("{file}:{problem}");
    }
    if outcome.value.is_none() {
        eprintln!("{}; nothing was applied", verdict(file, &outcome.problems));
        return Ok(ExitCode::from(FAILED));
    }
    reporting(cli, with_runtime(hand_over(cli, request)))
}

async fn hand_over(cli: &Cli, request: ApplyRegionsRequest) -> anyhow::Result<ExitCode> {
    let is_dry_run = request.dry_run;
    let channel = client::channel(cli, cli.timeout).await?;
    let reply = match RegionsClient::new(channel.clone()).apply(request).await {
        Ok(reply) => reply.into_inner(),
        Err(status) if status.code() == Code::Unimplemented => {
            bail!("regions need a fleet, but this is a gate without a fleet")
        }
        Err(status) if is_dry_run => bail!(ClientError::from(status)),
        Err(status) => return Err(ClientError::from(status)).or_advise(REPEAT),
    };
    if !cli.json {
        print_changes(&reply, is_dry_run);
    }
    for warning in &reply.warnings {
        warn(cli, warning);
    }
    let (views, mut lacking) = match is_dry_run || reply.serial == 0 {
        true => Default::default(),
        false => wait_for_record(&channel, reply.serial)
            .await
            .context("the file is applied, but the state of the regions is unknown")?,
    };
    lacking.retain(|_| !reply.changes.is_empty());
    let regions = Regions::ask(&channel, &views, None).await;
    if cli.json {
        print_json(&regions.with(&json!({
            "ok": lacking.is_empty(),
            "dry_run": is_dry_run,
            "serial": reply.serial,
            "changes": reply.changes,
            "warnings": reply.warnings,
        })))?;
    } else {
        regions.print();
    }
    for view in &lacking {
        let remedy = match view.link() {
            LinkState::Refused => &printable(&view.reason),
            _ => "it catches up by itself once it is reachable",
        };
        eprintln!(
            "weir: the region {} lacks this change; {remedy}",
            printable(&view.name)
        );
    }
    Ok(match lacking.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(FAILED),
    })
}

fn print_changes(reply: &ApplyRegionsReply, is_dry_run: bool) {
    for change in &reply.changes {
        println!("{}", printable(change));
    }
    let changes = match reply.changes.len() {
        0 => "no changes".to_owned(),
        count => counted(count, "change"),
    };
    match (is_dry_run, reply.serial) {
        (true, _) => println!("{changes}; dry run: nothing was applied"),
        (false, 0) => println!("{changes}; this fleet belongs to no world"),
        (false, _) => println!("{changes}; the regions file is in force"),
    }
}

/// Returns all regions and those without the record, once all reachable ones have it, or when the time is up.
async fn wait_for_record(
    channel: &Channel,
    serial: u64,
) -> Result<(Vec<RegionView>, Vec<RegionView>), ClientError> {
    let start = Instant::now();
    let is_awaited = |view: &RegionView| view.down_for_ms < millis(REGION_TIMEOUT);
    loop {
        let views = survey(channel).await?;
        let mut lacking = views.clone();
        let seems_behind = |view: &RegionView| !view.is_reached() && lacks_record(view, serial);
        consult_source(channel, &mut lacking, seems_behind).await;
        lacking.retain(|view| lacks_record(view, serial));
        let time_limit = if views.is_empty() || lacking.iter().any(is_awaited) {
            REGION_TIMEOUT
        } else if views.iter().any(|view| is_settling(view, &views)) {
            SETTLING_TIME
        } else {
            Duration::ZERO
        };
        if start.elapsed() >= time_limit {
            return Ok((views, lacking));
        }
        sleep(POLL_PAUSE).await;
    }
}

fn lacks_record(view: &RegionView, serial: u64) -> bool {
    view.link() != LinkState::NotJoined && view.serial < serial
}

fn is_settling(view: &RegionView, all: &[RegionView]) -> bool {
    let has_portion = view.condition.as_ref().is_some_and(|condition| {
        condition.held_percent == view.percent && condition.problems.is_empty()
    });
    view.is_reached()
        && !(has_portion && (view.is_removed || Currency::of(view, all) == Currency::Current))
}
