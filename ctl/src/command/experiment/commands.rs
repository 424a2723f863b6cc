//! The requests of each command.

use std::process::ExitCode;

use serde_json::json;
use tonic::{Code, Response, Status};
use weir_language::{FileKind, LANGUAGE_LEVEL, Problem, Scope, experiment, requests};
use weir_model::names::printable;
use weir_proto::admin::{
    MAX_REPLY_BYTES,
    v1::{self, experiments_client::ExperimentsClient},
};

use super::{
    plan,
    shown::{Shown, table},
};
use crate::{
    FAILED,
    author::author,
    cli::{Apply, Cli, ExperimentCommand, Experiments},
    client::{Channel, ClientError},
    command::{
        WRONG_USAGE,
        apply::{has_position, policy_kind, print_warnings},
        check::verdict,
        print_json, questions,
        unclear::{OrAdvise as _, REPEAT},
        with_runtime,
    },
    source::{MAX_FLEET_BYTES, Source},
};

/// Runs `weir experiment`.
pub(crate) fn run(cli: &Cli, arguments: &Experiments) -> anyhow::Result<ExitCode> {
    let Some(command) = &arguments.command else {
        return show(cli, arguments);
    };
    if let Some(name) = &arguments.name {
        let example = cli.hint(&format!("`weir experiment stop {name}`"));
        eprintln!("weir: the command comes before the name, as in {example}");
        return Ok(ExitCode::from(WRONG_USAGE));
    }
    match command {
        ExperimentCommand::Plan(arguments) => plan::run(cli, arguments),
        ExperimentCommand::Start { file, dry_run } => start(cli, file, *dry_run, None),
        ExperimentCommand::Stop { name } => {
            let request = v1::StopExperimentRequest { name: name.clone() };
            let reply = ask(cli, async |mut client| client.stop(request).await)?;
            print_change(
                cli,
                &Shown::of(reply.map_err(ClientError::from).or_advise(REPEAT)?)?,
                "",
            )
        }
        ExperimentCommand::Adopt { name, arm, force } => {
            let request = v1::AdoptArmRequest {
                name: name.clone(),
                arm: arm.clone(),
                force: *force,
                author: author(),
            };
            let reply = ask(cli, async |mut client| client.adopt(request).await)?;
            let mut shown = Shown::of(reply.map_err(ClientError::from).or_advise(REPEAT)?)?;
            let stopped = shown
                .summary
                .arms
                .iter()
                .find(|one| one.is_stopped && Some(&one.name) == arm.as_ref());
            shown.warnings.extend(
                stopped.map(|one| format!("a guard has stopped {}, since it did harm", one.name)),
            );
            print_adoption(cli, &shown)
        }
        ExperimentCommand::Arm { name, unit } => find_arm(cli, name, unit),
    }
}

/// Runs `weir apply --to SHARE`.
pub(crate) fn roll_out(cli: &Cli, arguments: &Apply, share: &str) -> anyhow::Result<ExitCode> {
    let rollout = v1::Rollout {
        share: share.to_owned(),
        length: arguments.rollout.length.clone(),
        expected_version: arguments.expected_version,
        force: arguments.force,
    };
    start(cli, &arguments.file, arguments.dry_run, Some(rollout))
}

/// Sends one request. The inner result is the daemon's answer.
fn ask<T>(
    cli: &Cli,
    request: impl AsyncFnOnce(ExperimentsClient<Channel>) -> Result<Response<T>, Status>,
) -> anyhow::Result<Result<T, Status>> {
    with_runtime(async {
        let channel = questions::connect(cli).await?;
        let client = ExperimentsClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES);
        Ok(request(client).await.map(Response::into_inner))
    })
}

/// Checks a file locally, so that its problems are printed even without a daemon, and sends it.
fn start(
    cli: &Cli,
    file: &Source,
    dry_run: bool,
    rollout: Option<v1::Rollout>,
) -> anyhow::Result<ExitCode> {
    let document = match file.read(MAX_FLEET_BYTES) {
        Ok(document) => document,
        Err(error) => {
            eprintln!("weir: {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let (is_valid, problems) = check(file, &document, rollout.is_some())?;
    let printed: Vec<String> = problems.iter().map(ToString::to_string).collect();
    for problem in &printed {
        eprintln!("{file}:{problem}");
    }
    anyhow::ensure!(
        is_valid,
        "{}; nothing was started",
        verdict(file, &problems)
    );
    let request = v1::StartExperimentRequest {
        document,
        rollout,
        dry_run,
        author: author(),
    };
    let mut reply = match ask(cli, async |mut client| client.start(request).await)? {
        Ok(reply) => reply,
        Err(status) if status.code() == Code::InvalidArgument => {
            let lines = status
                .message()
                .lines()
                .map(|line| format!("\n{file}:{line}"));
            anyhow::bail!(
                "{file} does not fit the files in force; nothing was started{}",
                lines.collect::<String>()
            );
        }
        Err(status) if dry_run => return Err(ClientError::from(status).into()),
        Err(status) => {
            let step = "Repeat the command only if `weir experiment` does not list the experiment";
            return Err(ClientError::from(status)).or_advise(step);
        }
    };
    reply.warnings.retain(|warning| !printed.contains(warning));
    for warning in reply.warnings.iter().filter(|one| has_position(one)) {
        eprintln!("{file}:{warning}");
    }
    let shown = Shown {
        dry_run: Some(dry_run),
        ..Shown::of(reply)?
    };
    let name = &shown.summary.name;
    let advice = match dry_run {
        true => "Dry run: nothing was started.\n".to_owned(),
        false => format!(
            "`weir experiment {name}` shows the verdict, `weir experiment stop {name}` ends it.\n"
        ),
    };
    print_change(cli, &shown, &advice)
}

/// Returns true if a file is valid, and its problems. The error is advice for a file of the wrong kind.
fn check(file: &Source, text: &str, is_rollout: bool) -> anyhow::Result<(bool, Vec<Problem>)> {
    let kind = match FileKind::of(text) {
        _ if is_rollout => policy_kind(file, text)?,
        Some(kind @ (FileKind::Packets | FileKind::Requests)) => {
            let advice = "`weir apply FILE --to 10%` tries it on some users";
            anyhow::bail!(
                "{file}: {}",
                kind.in_place_of(FileKind::Experiment.title())
                    .suggest(advice)
            );
        }
        _ => file.kind_among(text, &[FileKind::Experiment])?,
    };
    Ok(match kind {
        FileKind::Experiment => {
            let outcome = experiment::check(text, None);
            (outcome.value.is_some(), outcome.problems)
        }
        FileKind::Requests => {
            let outcome = requests::check(text, requests::Scope::Fleet);
            (outcome.value.is_some(), outcome.problems)
        }
        _ => {
            let outcome = Scope::Fleet.draft(text).outcome;
            (outcome.value.is_some(), outcome.problems)
        }
    })
}

fn print_change(cli: &Cli, shown: &Shown, advice: &str) -> anyhow::Result<ExitCode> {
    print_warnings(cli, &shown.warnings);
    match cli.json {
        true => print_json(shown)?,
        false => print!("{}{}{}", shown.heading(), shown.arms(), cli.hint(advice)),
    }
    Ok(ExitCode::SUCCESS)
}

fn print_adoption(cli: &Cli, shown: &Shown) -> anyhow::Result<ExitCode> {
    match shown.edit.as_deref() {
        None => print_change(
            cli,
            shown,
            "Bring your files in line with it, or the next `weir apply` takes it back.\n",
        ),
        Some(edit) if edit.is_empty() || cli.json => print_change(cli, shown, ""),
        Some(edit) => {
            print_warnings(cli, &shown.warnings);
            println!(
                "This gate follows its own requests file. Change these entries there, and the arm is adopted when you save it:"
            );
            print!("\n{edit}");
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn show(cli: &Cli, Experiments { name, details, .. }: &Experiments) -> anyhow::Result<ExitCode> {
    let request = v1::ListExperimentsRequest {
        name: name.clone(),
        // Release 0.8.0 tests this.
        reads: LANGUAGE_LEVEL,
    };
    let reply =
        ask(cli, async |mut client| client.list(request).await)?.map_err(ClientError::from)?;
    let all = reply.experiments.into_iter().map(Shown::of);
    let all = all.collect::<anyhow::Result<Vec<_>>>()?;
    let one = all.first().filter(|_| name.is_some());
    match (one, cli.json) {
        (Some(one), true) => print_json(one)?,
        (Some(one), false) => print!("{}", cli.hint(&one.text(*details))),
        (None, true) => print_json(&json!({ "experiments": all }))?,
        (None, false) => print!("{}", cli.hint(&table(&all))),
    }
    Ok(match one.and_then(|one| one.summary.ended_by.as_deref()) {
        Some("guard") => ExitCode::from(FAILED),
        _ => ExitCode::SUCCESS,
    })
}

fn find_arm(cli: &Cli, name: &str, unit: &str) -> anyhow::Result<ExitCode> {
    let request = v1::FindArmRequest {
        name: name.to_owned(),
        unit: unit.to_owned(),
    };
    let reply = ask(cli, async |mut client| client.find_arm(request).await)?;
    let v1::FindArmReply {
        arm,
        slot,
        layer_slot,
        is_stopped,
        is_listed,
    } = reply.map_err(ClientError::from)?;
    if cli.json {
        let found = json!({ "experiment": name, "unit": unit, "arm": arm, "slot": slot, "layer_slot": layer_slot, "is_stopped": is_stopped, "is_listed": is_listed });
        print_json(&found)?;
    } else {
        let place = arm.as_ref().map_or_else(
            || "takes no part in".to_owned(),
            |arm| {
                format!(
                    "is in the {}arm {arm} of",
                    if is_stopped { "stopped " } else { "" }
                )
            },
        );
        let in_layer = layer_slot
            .map(|slot| format!(", slot {slot} in its layer"))
            .unwrap_or_default();
        let cause = match (is_listed, arm) {
            (true, Some(_)) => "listed in `users`, and not counted".to_owned(),
            (true, None) => "listed by another experiment of its layer".to_owned(),
            (false, _) => format!("slot {slot}{in_layer}"),
        };
        println!("{} {place} {name}: {cause}", printable(unit));
    }
    Ok(ExitCode::SUCCESS)
}
