//! `weir explain`.

mod advice;
mod bans;
mod known;
mod other_hosts;
mod unjudged;

use std::{fmt::Write as _, net::IpAddr, process::ExitCode};

use weir_proto::admin::v1;

use super::{print_json, regions::WorldLimits, with_client};
use crate::{
    cli::Cli,
    client::ClientError,
    number::{about, for_each, short, span},
    table::{Align, Cell, Table, Tone, output_has_colour},
    view::{Dropped, Explained, ExplainedExperiment, ExplainedLimit, PastMinute},
};

/// Prints a node's data about a source.
pub(super) fn run(cli: &Cli, source: IpAddr) -> anyhow::Result<ExitCode> {
    let address = source.to_string();
    let (explained, elsewhere) = with_client(cli, async |mut client| {
        let reply = client.explain(v1::ExplainRequest { address }).await;
        let reply = reply.map_err(ClientError::from)?.into_inner();
        let explained = Explained::from(reply);
        let is_known = cli.json || explained.limits.is_empty() || is_seen(&explained);
        let elsewhere = match is_known {
            true => String::new(),
            false => other_hosts::suggest(client, &explained.node).await,
        };
        Ok((explained, elsewhere))
    })?;
    let world = WorldLimits::of_source(cli, &explained)?;
    if cli.json {
        print_json(&world.with(&explained))?;
    } else {
        print!("{}", cli.hint(&page(&explained, output_has_colour())));
        world.print();
        print!("{}", cli.hint(&elsewhere));
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns true if packets of the source were sampled here.
fn is_seen(explained: &Explained) -> bool {
    explained.offence.is_some()
        || bans::is_banned(explained)
        || !explained.drops.is_empty()
        || explained.limits.iter().any(has_offered)
}

fn has_offered(limit: &ExplainedLimit) -> bool {
    limit.offered.unwrap_or(0.0) > limit.error.unwrap_or(0.0)
}

fn page(explained: &Explained, has_colour: bool) -> String {
    let mut page = String::new();
    for line in bans::before(verdict(explained), explained) {
        let _ = writeln!(page, "{line}");
    }
    if !explained.limits.is_empty() {
        let _ = write!(page, "\n{}", limits(&explained.limits, has_colour));
    }
    let exempt: Vec<_> = explained
        .limits
        .iter()
        .filter_map(|limit| Some((&limit.name, limit.exempt.as_ref()?)))
        .collect();
    if !exempt.is_empty() {
        page += "\n";
    }
    for (name, why) in exempt {
        let _ = writeln!(page, "{name} never applies to it: {why}");
    }
    for limit in explained
        .limits
        .iter()
        .filter(|limit| limit.exempt.is_none())
    {
        if limit.passes_replies {
            let _ = writeln!(
                page,
                "\n{} does not apply to its replies on connections that {} has opened",
                limit.name, explained.node.name
            );
        }
        if let Some(reason) = &limit.never_matched {
            let _ = writeln!(
                page,
                "\n{} has never matched a packet here: {reason}",
                limit.name
            );
        }
    }
    page += &unjudged::of(explained);
    if !explained.drops.is_empty() {
        let _ = write!(page, "\n{}", drops(&explained.drops, has_colour));
    }
    let dropping = explained.limits.iter().filter(|limit| has_dropped(limit));
    for limit in dropping.take(MAX_LIMITS_WITH_PAST) {
        let _ = write!(
            page,
            "\nthe last minutes of {} on {}, all sources together:\n{}",
            limit.name,
            explained.node.name,
            past(limit, has_colour)
        );
    }
    let advice = advice::of(explained);
    if !advice.is_empty() {
        page += "\nfor it to pass:\n";
    }
    for line in advice {
        let _ = writeln!(page, "  {line}");
    }
    page
}

/// Maximum number of limits whose last minutes are printed.
const MAX_LIMITS_WITH_PAST: usize = 3;

fn has_dropped(limit: &ExplainedLimit) -> bool {
    let of_source = limit.dropped.is_some_and(|dropped| dropped > 0.0);
    of_source || limit.past.iter().any(|minute| !minute.dropped.is_empty())
}

fn past(limit: &ExplainedLimit, has_colour: bool) -> Table {
    let columns = [
        ("MINUTE", Align::Left),
        ("SHARE", Align::Right),
        ("OFFERED", Align::Right),
        ("ADMITTED", Align::Right),
        ("DROPPED PACKETS", Align::Left),
    ];
    let mut table = Table::new(&columns, has_colour);
    let is_keyed = limit.per.is_some();
    for minute in &limit.past {
        table.row([
            match minute.minutes_ago {
                0 => "now".into(),
                ago => format!("{ago} min ago").into(),
            },
            share(minute, is_keyed).into(),
            short(minute.offered).into(),
            short(minute.admitted).into(),
            reasons(minute).into(),
        ]);
    }
    table
}

fn share(minute: &PastMinute, is_keyed: bool) -> String {
    let [least, most] = [minute.share_least, minute.share_most].map(short);
    match (least == most, is_keyed) {
        (true, true) => format!("{most}/key"),
        (true, false) => most,
        (false, _) => format!("{least}..{most}"),
    }
}

fn reasons(minute: &PastMinute) -> String {
    let dropped = minute.dropped.iter();
    let dropped = dropped.map(|(reason, packets)| format!("{} {reason}", short(*packets as f64)));
    dropped.collect::<Vec<_>>().join(", ")
}

/// Returns the current treatment of the source, followed by the data behind it.
fn verdict(explained: &Explained) -> Vec<String> {
    let Explained { address, node, .. } = explained;
    let node = &node.name;
    if let Some(offence) = &explained.offence {
        return vec![format!(
            "{address} is being dropped at {node} for another {}: the request limit {} has `drop_for`, and refused {} without a pause",
            span(offence.left_ms),
            offence.limit,
            offence.source
        )];
    }
    if explained.limits.is_empty() {
        return vec![format!("{address}: {node} enforces no limits")];
    }
    let dropping = explained.limits.iter();
    let dropping = dropping.filter(|limit| limit.dropped.is_some_and(|dropped| dropped > 0.0));
    let (shadows, enforced): (Vec<_>, Vec<_>) = dropping.partition(|limit| limit.mode == "shadow");
    let culprits: Vec<String> = enforced
        .into_iter()
        .map(culprit)
        .chain(explained.drops_by_destination().map(|(limit, dropped)| {
            format!("{} drops packets to {}", limit.name, dropped.destination)
        }))
        .collect();
    let first = if !culprits.is_empty() {
        format!(
            "{address} is being dropped at {node}: {}",
            culprits.join(", ")
        )
    } else if !explained.drops.iter().all(Dropped::is_shadow) {
        format!("{address} was dropped at {node} before; not in the last seconds")
    } else if explained.limits.iter().any(has_offered) || !explained.drops.is_empty() {
        format!("{address} passes at {node}: no drop of it was sampled")
    } else {
        format!("{address}: {node} sampled nothing of it that a limit applies to")
    };
    let sampled = match explained.sampled_one_in {
        0 => String::from("no packets are sampled"),
        1 => String::from("every packet is sampled"),
        one_in => format!("about 1 packet in {one_in} is sampled"),
    };
    let second = format!(
        "policy revision {}, term {}; {sampled}; drops are kept for {}",
        explained.policy_version,
        explained.term,
        span(explained.drops_since_ms)
    );
    let managed = explained.management.iter();
    let managed = managed.map(|entry| {
        format!(
            "{entry} pass {node} before any limit: `management` in its node file, or the default without one"
        )
    });
    let arms = explained.experiments.iter().map(arm);
    let shadows = shadows
        .into_iter()
        .map(|limit| format!("in shadow mode, {}", culprit(limit)));
    [first]
        .into_iter()
        .chain(shadows)
        .chain([second])
        .chain(known::of(&explained.limits))
        .chain(managed)
        .chain(arms)
        .collect()
}

fn arm(experiment: &ExplainedExperiment) -> String {
    let place = match &experiment.arm {
        Some(arm) => &format!("it is in arm {arm}"),
        None if experiment.arm_hidden => {
            "only the limits of its arm apply, and the role `operate` is needed to see which"
        }
        None => "it takes no part",
    };
    let phase = match experiment.warming_up {
        true => " (warming up)",
        false => "",
    };
    format!("experiment {}{phase}: {place}", experiment.name)
}

fn culprit(limit: &ExplainedLimit) -> String {
    let [offered, dropped, error] =
        [limit.offered, limit.dropped, limit.error].map(Option::unwrap_or_default);
    format!(
        "{} {} {} of {} {}/s",
        limit.name,
        if limit.mode == "shadow" {
            "would drop"
        } else {
            "drops"
        },
        about(dropped, (dropped + error).min(offered)),
        about(offered - error, offered),
        limit.unit
    )
}

fn limits(limits: &[ExplainedLimit], has_colour: bool) -> Table {
    let columns = [
        ("LIMIT", Align::Left),
        ("MODE", Align::Left),
        ("COUNTED AS", Align::Left),
        ("MAY SEND", Align::Right),
        ("BURST", Align::Right),
        ("UNSPENT", Align::Right),
        ("LEASE LEFT", Align::Right),
        ("OFFERED", Align::Right),
        ("DROPPED", Align::Right),
        ("UNIT", Align::Left),
    ];
    let mut table = Table::new(&columns, has_colour);
    for limit in limits.iter().filter(|limit| limit.applies) {
        let is_keyed = limit.per.is_some();
        table.row([
            limit.name.clone().into(),
            limit.mode.into(),
            if limit.is_per_destination() {
                "its destination".into()
            } else if limit.hot {
                format!("{} (hot)", limit.source).into()
            } else if is_keyed {
                limit.source.clone().into()
            } else {
                Cell::new("all together", Tone::Quiet)
            },
            for_each(limit.rate, is_keyed).into(),
            for_each(limit.burst, is_keyed).into(),
            limit
                .unspent
                .map_or_else(Cell::missing, |unspent| short(unspent).into()),
            lease(limit),
            traffic(limit, false, |offered, _, error| (offered - error, offered)),
            traffic(limit, limit.mode == "shadow", |offered, dropped, error| {
                (dropped, (dropped + error).min(offered))
            }),
            format!("{}/s", limit.unit).into(),
        ]);
    }
    table
}

fn lease(limit: &ExplainedLimit) -> Cell {
    match (limit.expired, limit.lease_left_ms) {
        (Some("open"), _) => Cell::new("over: OPEN", Tone::Bad),
        (Some(expired), _) => Cell::new(format!("over: {expired}"), Tone::Bad),
        (None, Some(left)) => span(left).into(),
        (None, None) => Cell::missing(),
    }
}

/// Returns a rate of the source. One that only a limit in shadow mode would cause is in brackets.
fn traffic(
    limit: &ExplainedLimit,
    is_shadow: bool,
    of: impl Fn(f64, f64, f64) -> (f64, f64),
) -> Cell {
    match (limit.offered, limit.dropped, limit.error) {
        (Some(offered), Some(dropped), Some(error)) => {
            let (least, most) = of(offered, dropped, error);
            match about(least, most) {
                rate if is_shadow => format!("[{rate}]").into(),
                rate => rate.into(),
            }
        }
        _ => Cell::new("not followed", Tone::Quiet),
    }
}

fn drops(drops: &[Dropped], has_colour: bool) -> Table {
    let columns = [
        ("DROPPED", Align::Left),
        ("BY", Align::Left),
        ("REASON", Align::Left),
        ("OVER BY", Align::Right),
        ("PASSES IN", Align::Right),
        ("FROM", Align::Left),
        ("TO", Align::Left),
    ];
    let mut table = Table::new(&columns, has_colour);
    for dropped in drops {
        table.row([
            format!("{} ago", span(dropped.ago_ms)).into(),
            match dropped.limit.as_str() {
                "" => Cell::new("(no longer in force)", Tone::Quiet),
                name => name.into(),
            },
            dropped.reason.as_str().into(),
            if dropped.over > 0.0 {
                format!("{} {}", short(dropped.over), dropped.unit).into()
            } else {
                Cell::missing()
            },
            dropped
                .passes_in_ms
                .map_or_else(Cell::missing, |ms| passes_in(ms).into()),
            dropped.source.as_str().into(),
            destination(dropped).into(),
        ]);
    }
    table
}

/// Formats a time that is often much shorter than a millisecond.
fn passes_in(milliseconds: f64) -> String {
    if milliseconds < 1_000.0 {
        format!("{} ms", short(milliseconds))
    } else {
        span(milliseconds as u64)
    }
}

fn destination(dropped: &Dropped) -> String {
    let Dropped {
        destination, port, ..
    } = dropped;
    let is_v6 = destination.contains(':');
    match (dropped.protocol, is_v6) {
        (6, false) => format!("{destination}:{port} tcp"),
        (6, true) => format!("[{destination}]:{port} tcp"),
        (17, false) => format!("{destination}:{port} udp"),
        (17, true) => format!("[{destination}]:{port} udp"),
        (1 | 58, _) => format!("{destination} icmp"),
        (protocol, _) => format!("{destination} protocol {protocol}"),
    }
}
