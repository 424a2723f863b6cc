//! `weir experiment plan`: the smallest effect that an experiment will find, from an access log.

use std::process::ExitCode;

use anyhow::{Context as _, bail, ensure};
use weir_experiment::{
    Counter, Forecast,
    text::{percent, points},
};
use weir_model::{
    experiment::{Experiment, Metric},
    file::experiment::check,
    time::millis,
};

use crate::{
    access_log,
    cli::Cli,
    command::{WRONG_USAGE, check::verdict, print_json},
    number::span,
    source::{MAX_FLEET_BYTES, Source},
};

/// Prints the prospects of the experiment in `file`.
pub(super) fn run(cli: &Cli, file: &Source, log: Option<&Source>) -> anyhow::Result<ExitCode> {
    let opened = file
        .read(MAX_FLEET_BYTES)
        .map_err(|error| error.to_string());
    let (text, entries) = match opened.and_then(|text| Ok((text, access_log::open(log)?))) {
        Ok(opened) => opened,
        Err(error) => {
            eprintln!("weir: {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let experiment = checked(file, &text)?;
    let log = entries.name.clone();
    let (tally, recorded) = access_log::tally(&experiment, entries).with_context(|| log.clone())?;
    let requests = tally.total(0, Counter::Requests);
    let forecast = Forecast::new(&experiment, &tally, recorded).with_context(|| {
        format!(
            "{log} has {requests} requests, too few or of too few users; a gate's access log has one JSON \
             object a line in UTF-8"
        )
    })?;
    if cli.json {
        print_json(&forecast)?;
        return Ok(ExitCode::SUCCESS);
    }
    println!(
        "{}: {} is {} in {requests} requests of {}.\nIn {} it finds a difference of {} in four of five cases.",
        experiment.name,
        forecast.metric,
        percent(forecast.value),
        span(millis(recorded)),
        span(millis(experiment.length)),
        points(forecast.detectable),
    );
    if let Some(needed_s) = forecast.needed_s {
        let (least, needed) = (
            points(forecast.least),
            span(needed_s.max(1).saturating_mul(1_000)),
        );
        match forecast.detectable <= forecast.least {
            true => println!("That is enough for `least`, {least}."),
            false => println!("For `least`, {least}, it needs {needed}, or a larger share."),
        }
    }
    println!("It finds less if the same users return.");
    Ok(ExitCode::SUCCESS)
}

/// Returns the experiment of a file, if an access log has the metric that decides it.
fn checked(file: &Source, text: &str) -> anyhow::Result<Experiment> {
    let outcome = check(text, None);
    for problem in &outcome.problems {
        eprintln!("{file}:{problem}");
    }
    let Some(experiment) = outcome.value else {
        bail!("{}", verdict(file, &outcome.problems));
    };
    let metric = experiment.decide.metric;
    ensure!(
        !matches!(metric, Metric::Retries | Metric::Reconnects),
        "an access log does not count {metric}; start the experiment, and `weir experiment {}` shows what it \
         will find while it warms up",
        experiment.name
    );
    Ok(experiment)
}
