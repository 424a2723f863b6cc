//! `weir ban`.

use std::process::ExitCode;

use serde::Serialize;
use weir_model::time::millis;
use weir_proto::admin::v1;

use super::{
    change::{self, Shortfall},
    crowdsec,
    targets::{Problem, Targets},
};
use crate::{
    cli::{self, Cli},
    command::{print_json, regions::BanGaps, with_runtime},
    number::span,
    table::printable,
};

/// Maximum number of prefixes that the text names. It gives only the number of more.
const MAX_NAMED: usize = 10;

/// The output of `--json`.
#[derive(Serialize)]
struct Outcome<'a> {
    ok: bool,
    stored: u64,
    /// The origin of the bans; `None` if it is that of a node which has not replied.
    origin: Option<&'a str>,
    duration_ms: u64,
    problems: &'a [Problem],
    old_members: &'a [String],
    open_management: &'a [String],
    #[serde(flatten)]
    gaps: &'a BanGaps,
    #[serde(flatten)]
    shortfall: &'a Shortfall,
}

pub(in crate::command) fn run(cli: &Cli, arguments: &cli::Ban) -> anyhow::Result<ExitCode> {
    // The command line has either `--for` or `--crowdsec`.
    let Some(duration_ms) = arguments.duration.map(millis) else {
        return crowdsec::run(cli, arguments.origin.clone());
    };
    let mut targets = Targets::read(&arguments.targets)?;
    let bans = targets.prefixes().map(|prefix| v1::NewBan {
        prefix: prefix.to_string(),
        duration_ms,
        origin: arguments.origin.clone().unwrap_or_default(),
        reason: arguments.reason.clone().unwrap_or_default(),
    });
    let bans = bans.collect();
    let (reply, shortfall) = with_runtime(async { Ok(store(cli, bans, &mut targets).await) })?;
    let default_origin = Some(&*reply.default_origin).filter(|name| !name.is_empty());
    let origin = arguments.origin.as_deref().or(default_origin);
    let in_region = reply.region.as_ref().zip(origin);
    let listed = in_region.map(|(region, origin)| format!("{region}/{origin}"));
    let origin = listed.as_deref().or(origin);
    targets.print_problems();
    // The error has one line for all of these, and only the JSON names each.
    for position in &reply.without_room {
        targets.reject(*position, "has no room in the store");
    }
    let gaps = match &reply.region {
        Some(region) if reply.stored > 0 => BanGaps::of_ban(cli, region),
        _ => BanGaps::default(),
    };
    if cli.json {
        print_json(&Outcome {
            ok: shortfall.error.is_none(),
            stored: reply.stored,
            origin,
            duration_ms,
            problems: &targets.problems,
            old_members: &reply.old_members,
            open_management: &reply.open_management,
            gaps: &gaps,
            shortfall: &shortfall,
        })?;
    } else if reply.stored > 0 || shortfall.error.is_none() {
        let (what, time) = (stored(&targets, reply.stored), span(duration_ms));
        let origin = printable(origin.unwrap_or_default());
        println!("banned {what} for {time}, with the origin {origin}");
    }
    if reply.stored > 0 {
        for gap in change::gaps(&reply) {
            eprintln!("weir: {gap}");
        }
    }
    gaps.warn(cli, "lacks the ban");
    Ok(shortfall.report())
}

/// Stores the bans unless a target has a problem. It adds the problems that only the daemon can find.
async fn store(
    cli: &Cli,
    bans: Vec<v1::NewBan>,
    targets: &mut Targets,
) -> (v1::BanReply, Shortfall) {
    let entries = bans.len();
    let only_checks = !targets.problems.is_empty();
    let request = v1::BanRequest {
        bans,
        only_checks,
        ..v1::BanRequest::default()
    };
    let mut reply = match change::ban(cli, request).await {
        Ok(reply) => reply,
        // The bad lines have to be corrected first in any case.
        Err(_) if only_checks => v1::BanReply::default(),
        Err(error) => return (v1::BanReply::default(), Shortfall::of_call(error, entries)),
    };
    for protected in &reply.protected {
        targets.reject(protected.position, change::overlap(protected));
    }
    if !targets.problems.is_empty() {
        return (reply, Shortfall::refused(targets.refusal(), entries));
    }
    let mut shortfall = Shortfall::of_reply(reply.failure.take());
    if let Some(first) = reply.without_room.first() {
        let example = targets.prefixes().nth(*first as usize);
        shortfall.unchanged += reply.without_room.len() as u64;
        (shortfall.error).get_or_insert(change::lack_of_room(&reply, example));
    }
    (reply, shortfall)
}

/// Names the stored prefixes, or counts them.
fn stored(targets: &Targets, stored: u64) -> String {
    match targets.prefixes().len() {
        all if stored < all as u64 => format!("{stored} of {all} prefixes"),
        1..=MAX_NAMED => {
            Vec::from_iter(targets.prefixes().map(|prefix| prefix.to_string())).join(", ")
        }
        all => format!("{all} prefixes"),
    }
}
