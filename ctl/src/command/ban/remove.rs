//! `weir unban`.

use std::{collections::BTreeSet, process::ExitCode};

use serde::Serialize;
use weir_proto::{admin::v1, bans::split_listed_origin};

use super::{
    change::{self, Shortfall},
    targets::{Problem, Targets},
};
use crate::{
    cli::{Cli, Unban},
    command::{
        print_json,
        regions::{BanGaps, Removal},
        with_runtime,
    },
    number::counted,
    table::printable,
    view::Ban,
};

/// Maximum number of lines of each kind in the text. The JSON has all bans.
const MAX_LINES: usize = 20;

/// The output of `--json`.
#[derive(Serialize)]
struct Outcome<'a> {
    ok: bool,
    removed: Vec<Ban>,
    /// The bans that still cover a prefix of the command.
    remaining: Vec<Ban>,
    /// The regions that have not confirmed the removal.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unreached_regions: Vec<String>,
    #[serde(flatten)]
    gaps: BanGaps,
    problems: &'a [Problem],
    #[serde(flatten)]
    shortfall: &'a Shortfall,
}

pub(in crate::command) fn run(cli: &Cli, arguments: &Unban) -> anyhow::Result<ExitCode> {
    let mut targets = Targets::read(&arguments.targets)?;
    targets.print_problems();
    let origin = arguments.origin.as_deref();
    let (reply, shortfall) = with_runtime(async { Ok(remove(cli, &targets, origin).await) })?;
    let writers = reply.removed.iter().filter(|_| cli.responder.is_in_world());
    let writers = writers.filter_map(|ban| Some(split_listed_origin(&ban.origin)?.0));
    let removal = Removal {
        writers: writers.collect(),
        silent: &reply.unreached_regions,
        has_asked_all: origin.is_none(),
    };
    let outcome = Outcome {
        gaps: BanGaps::of_removal(cli, &removal),
        ok: shortfall.error.is_none(),
        removed: reply.removed.into_iter().map(Ban::from).collect(),
        remaining: reply.remaining.into_iter().map(Ban::from).collect(),
        unreached_regions: reply.unreached_regions,
        problems: &targets.problems,
        shortfall: &shortfall,
    };
    if cli.json {
        print_json(&outcome)?;
    } else {
        print_page(&outcome, &targets, origin);
    }
    outcome
        .gaps
        .warn(cli, "keeps its copy of the ban, if it has one");
    let is_of_all_regions = outcome.ok && origin.is_none();
    for region in outcome
        .unreached_regions
        .iter()
        .filter(|_| is_of_all_regions)
    {
        eprintln!(
            "weir: warning: the region {region} did not respond; if it has made such a ban itself, that will return"
        );
    }
    Ok(shortfall.report())
}

async fn remove(cli: &Cli, targets: &Targets, origin: Option<&str>) -> (v1::UnbanReply, Shortfall) {
    let entries = targets.prefixes().len();
    let nothing = v1::UnbanReply::default();
    if !targets.problems.is_empty() {
        return (nothing, Shortfall::refused(targets.refusal(), entries));
    }
    let selectors = targets.prefixes().map(|prefix| v1::BanSelector {
        prefix: prefix.to_string(),
        origin: origin.map(str::to_owned),
    });
    match change::unban(cli, selectors.collect(), v1::UnbanReach::Unspecified).await {
        Ok(mut reply) => {
            let shortfall = Shortfall::of_reply(reply.failure.take());
            (reply, shortfall)
        }
        Err(error) => (nothing, Shortfall::of_call(error, entries)),
    }
}

fn print_page(outcome: &Outcome<'_>, targets: &Targets, origin: Option<&str>) {
    let removed = outcome.removed.iter();
    print_some(removed.clone().map(|ban| format!("lifted: {ban}")));
    if outcome.ok {
        let removed: BTreeSet<&str> = removed.map(|ban| &*ban.prefix).collect();
        let by = origin.map(|origin| format!(" by {}", printable(origin)));
        let by = by.unwrap_or_default();
        let prefixes = targets.prefixes().map(|prefix| prefix.to_string());
        let absent = prefixes.filter(|prefix| !removed.contains(&**prefix));
        print_some(absent.map(|prefix| format!("{prefix} has no ban of its own{by}")));
    }
    let remaining = outcome.remaining.iter();
    let enforced = remaining.filter(|ban| ban.protected_by.is_none());
    print_some(enforced.map(|ban| format!("still banned: {ban}")));
}

fn print_some(mut lines: impl Iterator<Item = String>) {
    for line in lines.by_ref().take(MAX_LINES) {
        println!("{line}");
    }
    if let more @ 1.. = lines.count() {
        println!("and {} of this kind", counted(more, "more line"));
    }
}
