//! `weir experiment plan`: the smallest effect that an experiment will find.

use std::{process::ExitCode, time::Duration};

use anyhow::{Context as _, bail, ensure};
use weir_experiment::{
    Baseline, Counter, Forecast, Tally,
    text::{amount, grouped, percent, points},
};
use weir_language::{
    FileKind,
    experiment::{LENGTHS, check},
};
use weir_model::{
    experiment::{Experiment, Metric, OwnMetric, SLOTS},
    time::millis,
};

use crate::{
    access_log,
    cli::{Cli, Plan},
    command::{WRONG_USAGE, check::verdict, print_json},
    number::span,
    source::{MAX_FLEET_BYTES, Source},
};

const WITHOUT_LOG: &str =
    "; or state the new users in a day and the metric's value, like --users 5000 --baseline 4%";
const DAY: Duration = Duration::from_secs(86_400);

/// The requests of an access log.
struct Traffic {
    log: String,
    tally: Tally,
    time: Duration,
}

/// Prints the prospects of an experiment.
pub(super) fn run(cli: &Cli, plan: &Plan) -> anyhow::Result<ExitCode> {
    let wrong_usage = |error: String| {
        eprintln!("weir: {error}");
        Ok(ExitCode::from(WRONG_USAGE))
    };
    let experiment = match plan.file.read(MAX_FLEET_BYTES) {
        Ok(text) => checked(&plan.file, &text)?,
        Err(error) => return wrong_usage(error.to_string()),
    };
    let own = experiment.own(experiment.decide.metric);
    let (forecast, basis) = match (own, plan.users) {
        (Some(metric), Some(users)) => by_users(&experiment, metric, plan, users)?,
        (None, users) if users.is_some() || plan.baseline.is_some() => {
            return wrong_usage(
                "--users and --baseline are for experiments that a [[metric]] decides; use --log"
                    .to_owned(),
            );
        }
        _ => {
            let entries = match access_log::open(plan.log.as_ref()) {
                Ok(entries) => entries,
                Err(error) => return wrong_usage(error + own.map_or("", |_| WITHOUT_LOG)),
            };
            let log = entries.name.clone();
            let other_kind = entries.other_kind;
            let (tally, time) =
                access_log::tally(&experiment, entries).with_context(|| log.clone())?;
            if let Some(kind) = other_kind.filter(|_| tally.total(0, Counter::Requests) == 0) {
                bail!("{log}: {}", kind.in_place_of("a gate's access log"));
            }
            by_traffic(&experiment, plan, &Traffic { log, tally, time })?
        }
    };
    if cli.json {
        print_json(&forecast)?;
    } else {
        print(&experiment, &forecast, &basis);
        if plan.users.is_none() {
            println!("If the same users return, it needs longer.");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the forecast from a log, and a description of its basis.
fn by_traffic(
    experiment: &Experiment,
    plan: &Plan,
    Traffic { log, tally, time }: &Traffic,
) -> anyhow::Result<(Forecast, String)> {
    if let Some(metric) = experiment
        .own(experiment.decide.metric)
        .filter(|_| !time.is_zero())
    {
        return by_users(
            experiment,
            metric,
            plan,
            tally.estimated_units() * DAY.div_duration_f64(*time),
        );
    }
    let requests = tally.total(0, Counter::Requests);
    let forecast = Forecast::new(experiment, tally, *time).with_context(|| {
        format!(
            "{log} has {requests} requests, too few or of too few users; a gate's access log has one JSON \
             object a line in UTF-8"
        )
    })?;
    let basis = format!(
        "{} in {requests} requests of {}",
        percent(forecast.value),
        span(millis(*time))
    );
    Ok((forecast, basis))
}

/// Returns the same for a metric of the application, whose value no log has.
fn by_users(
    experiment: &Experiment,
    metric: &OwnMetric,
    plan: &Plan,
    users_per_day: f64,
) -> anyhow::Result<(Forecast, String)> {
    let name = &metric.name;
    let value = plan
        .baseline
        .map_or(metric.cap().unwrap_or(1.0) / 2.0, |given| given.number);
    let shown = if let Some(cap) = metric.cap() {
        ensure!(
            !plan.baseline.is_some_and(|given| given.has_percent_sign),
            "{name} is an amount: give --baseline as its mean for each user, like 2.5"
        );
        ensure!(
            value < cap,
            "--baseline is the mean of {name} for each user, so it must be below the cap, {cap}"
        );
        amount(value)
    } else {
        ensure!(
            value < 1.0 && plan.deviation.is_none(),
            "{name} is a share of users: give --baseline like 4%, below 100%, and no --deviation"
        );
        // Two decimals would round these to a share that the option refuses.
        match value {
            ..0.000_05 => "below 0.01 %".to_owned(),
            0.999_95.. => "above 99.99 %".to_owned(),
            _ => percent(value),
        }
    };
    let forecast = Forecast::of_users(
        experiment,
        Baseline {
            users_per_day,
            value,
            deviation: plan.deviation,
        },
    );
    let users = match users_per_day {
        ..1.0 => "fewer than 1".to_owned(),
        1e12.. => format!("{users_per_day:.1e}"),
        _ => grouped(users_per_day, 0),
    };
    let forecast = forecast.with_context(|| {
        format!("{users} new users a day are too few for this length and share; raise `length` or `share` in [experiment]")
    })?;
    let assumed = match (plan.baseline, plan.deviation, metric.cap()) {
        (None, ..) => " (assumed, for lack of --baseline)",
        (_, None, Some(_)) => " (at its widest spread, for lack of --deviation)",
        _ => "",
    };
    Ok((
        forecast,
        format!("{shown}{assumed} with {users} new users a day"),
    ))
}

/// Rounds a long time up to whole days, so that a length which is too short is never advised.
fn rounded_up(seconds: u64) -> u64 {
    let day = DAY.as_secs();
    if seconds < 2 * day {
        seconds.max(1)
    } else {
        seconds.div_ceil(day).saturating_mul(day)
    }
}

fn print(experiment: &Experiment, forecast: &Forecast, basis: &str) {
    let is_amount = experiment
        .own(experiment.decide.metric)
        .and_then(OwnMetric::cap)
        .is_some();
    let [found, least] =
        [forecast.detectable, forecast.least].map(if is_amount { amount } else { points });
    println!("{}: {} is {basis}.", experiment.name, forecast.metric);
    println!(
        "In {} it finds a difference of {found} in four of five cases.",
        span(millis(experiment.length))
    );
    let longest = LENGTHS.end().as_secs();
    match forecast
        .needed_s
        .map(|seconds| span(rounded_up(seconds).saturating_mul(1_000)))
    {
        _ if forecast.detectable <= forecast.least => {
            println!("That is enough for `least`, {least}.")
        }
        Some(needed) if forecast.needed_s > Some(longest) => println!(
            "For `least`, {least}, it needs {needed}, but an experiment lasts at most {}. Raise `least`, or let more users take part.",
            span(longest * 1_000)
        ),
        Some(needed) if experiment.share < SLOTS => {
            println!("For `least`, {least}, it needs {needed}, or a larger share.")
        }
        Some(needed) => println!("For `least`, {least}, it needs {needed}."),
        None if forecast.least > 0.0 => {
            println!("For `least`, {least}, it would need more users than an experiment keeps.")
        }
        None => {}
    }
}

/// Returns the experiment of a file, if the metric that decides it can be planned.
fn checked(file: &Source, text: &str) -> anyhow::Result<Experiment> {
    let outcome = check(text, None).expecting(FileKind::Experiment, text);
    for problem in &outcome.problems {
        eprintln!("{file}:{problem}");
    }
    let Some(experiment) = outcome.value else {
        bail!("{}", verdict(file, &outcome.problems));
    };
    let metric = experiment.decide.metric;
    ensure!(
        !matches!(metric, Metric::Retries | Metric::Reconnects),
        "an access log does not count {}; start the experiment, and `weir experiment {}` shows what it \
         will find while it warms up",
        experiment.name_of(metric),
        experiment.name
    );
    Ok(experiment)
}
