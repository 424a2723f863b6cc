//! `weir check`.

mod other_kinds;
mod regions_file;

use std::{fmt::Write as _, process::ExitCode};

use serde::Serialize;
use weir_language::{Draft, FileKind, Outcome, Problem, Severity, experiment, regions, requests};
use weir_model::{
    Amount, Cost, Limit, Policy,
    names::join_names,
    policy::{Fragments, Mode, OnExpiry, Promise, Unparsed},
    regions::{RegionsFile, scope_name},
};
use weir_proto::admin::v1;

use self::other_kinds::at_start;
use super::{WRONG_USAGE, experiment::shown::described, print_json};
use crate::{
    FAILED, number,
    source::{MAX_FLEET_BYTES, Source, SourceError},
    table::{Align, Cell, Table, Tone, output_has_colour},
    view::{Key, Summary},
};

/// Maximum number of files in one command, which keeps all in memory.
const MAX_FILES: usize = 64;
/// Maximum number of errors on the screen. The last line counts all, and `--json` has all.
const MAX_PRINTED_ERRORS: usize = 100;
const ONLY_REQUEST_LIMITS: &str = "its limits count requests, so this is a requests file, which `weir apply` refuses without a route or an action; \
    a packet limit has a rate like \"100 packets/s\"";

/// The destination of the results.
enum Output {
    Text,
    Json,
    /// The reports of several files, which are printed as one object.
    JsonList(Vec<serde_json::Value>),
}

/// A file that has been read.
struct Input<'f> {
    file: &'f Source,
    kind: FileKind,
    text: String,
}

/// Prints the problems of each file, or the limits of a valid one.
pub(super) fn run(
    files: &[Source],
    requests: Option<&Source>,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let inputs = match read_all(files, requests.is_some()) {
        Ok(inputs) => inputs,
        Err(error) => {
            eprintln!("weir: {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let world = inputs.iter().find(|input| input.kind == FileKind::Regions);
    let world = world.and_then(|input| regions::check(&input.text).value);
    let output = &mut match (json, files) {
        (false, _) => Output::Text,
        (true, [_]) => Output::Json,
        (true, _) => Output::JsonList(Vec::new()),
    };
    let mut are_valid = true;
    for (index, Input { file, kind, text }) in inputs.into_iter().enumerate() {
        if index > 0 && !json {
            println!();
        }
        are_valid &= match kind {
            FileKind::Packets => run_for_packets(file, &text, world.as_ref(), output),
            FileKind::Requests => run_for_requests(file, &text, world.as_ref(), output),
            FileKind::Regions => regions_file::run(file, &text, output),
            FileKind::Experiment => run_for_experiment(file, &text, requests, output),
            _ => run_for_other(file, kind, text, output),
        }?;
    }
    if let Output::JsonList(reports) = output {
        print_json(&serde_json::json!({ "ok": are_valid, "files": reports }))?;
    }
    Ok(if are_valid {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(FAILED)
    })
}

/// Reads the files, and checks that they can be checked together.
fn read_all(files: &[Source], has_requests: bool) -> anyhow::Result<Vec<Input<'_>>> {
    anyhow::ensure!(
        files.len() <= MAX_FILES,
        "there are {} files, expected at most {MAX_FILES}",
        files.len()
    );
    let mut inputs: Vec<Input<'_>> = Vec::new();
    for file in files {
        let (kind, text) = read(file)?;
        anyhow::ensure!(
            !has_requests || kind == FileKind::Experiment,
            "--requests is for experiment files, and {file} is {}",
            kind.title()
        );
        anyhow::ensure!(
            kind != FileKind::Regions || inputs.iter().all(|earlier| earlier.kind != kind),
            "{file} is a second regions file; check one world at a time"
        );
        inputs.push(Input { file, kind, text });
    }
    Ok(inputs)
}

/// Returns the kind of a file, and its text. A file without any sign of its kind counts as packet limits.
fn read(file: &Source) -> Result<(FileKind, String), SourceError> {
    let (kind, bytes) = file.read_any()?;
    let text = match kind {
        Some(FileKind::PrefixList) => weir_language::list_text(bytes),
        _ => file.decode(bytes)?,
    };
    Ok((
        kind.or_else(|| FileKind::of(&text))
            .or_else(|| file.kind_by_name().filter(|_| !text.contains("version")))
            .unwrap_or(FileKind::Packets),
        text,
    ))
}

/// Checks a file that is no part of a policy.
fn run_for_other(
    file: &Source,
    kind: FileKind,
    text: String,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let outcome = other_kinds::check(file, kind, text)?;
    let report = || {
        let problems = Vec::from_iter(outcome.problems.iter().map(ProblemReport::of));
        serde_json::json!({ "file": file.to_string(), "document": kind.name(), "ok": outcome.value.is_some(), "problems": problems })
    };
    print(file, &outcome, output, report, String::clone)
}

/// Checks a packet limits file.
fn run_for_packets(
    file: &Source,
    text: &str,
    world: Option<&RegionsFile>,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let Draft {
        outcome,
        document,
        is_for_fleet,
        ..
    } = Draft::of(text);
    let mut outcome = outcome.with_lists(Severity::Warning, read_list);
    if outcome.value.is_some() && document.len() as u64 > MAX_FLEET_BYTES {
        outcome.problems.push(too_large(document.len(), "weir run"));
    }
    if let Some(policy) = outcome.value.as_ref().filter(|_| is_for_fleet) {
        outcome
            .problems
            .extend(weir_language::expiry_notes(text, policy));
    }
    check_further(&mut outcome, |policy| {
        regions::packet_problems(world, text, policy)
    });
    let report = || Report::of(file, &outcome);
    print(file, &outcome, output, report, |policy| {
        summary(policy, is_for_fleet)
    })
}

/// Does the same for a requests file. A fleet accepts all that `weir gate` does.
fn run_for_requests(
    file: &Source,
    text: &str,
    world: Option<&RegionsFile>,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let mut outcome = requests::check(text, requests::Scope::Fleet);
    if outcome.value.is_some() && text.len() as u64 > MAX_FLEET_BYTES {
        outcome.problems.push(too_large(text.len(), "weir gate"));
    }
    if let Some(content) = &outcome.value {
        let lacks_routes = !requests::is_requests_file(text);
        outcome
            .problems
            .extend(lacks_routes.then(|| at_start(Severity::Warning, ONLY_REQUEST_LIMITS)));
        outcome
            .problems
            .extend(other_kinds::beside_requests(file, content));
    }
    check_further(&mut outcome, |content| {
        regions::request_problems(world, text, content)
    });
    let report = || RequestsReport {
        file: file.to_string(),
        document: "requests",
        ok: outcome.value.is_some(),
        problems: outcome.problems.iter().map(ProblemReport::of).collect(),
        content: outcome.value.as_ref().map(Summary::of).unwrap_or_default(),
    };
    print(file, &outcome, output, report, |requests| {
        Summary::of(requests).to_string()
    })
}

/// Does the same for an experiment file, as far as it can be checked without a fleet.
fn run_for_experiment(
    file: &Source,
    text: &str,
    requests: Option<&Source>,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let requests = requests.map(valid_requests).transpose()?;
    let documents = requests.as_deref().map(experiment::Documents::of_requests);
    let outcome = experiment::check(text, documents.as_ref());
    let report = || {
        let problems: Vec<_> = outcome.problems.iter().map(ProblemReport::of).collect();
        serde_json::json!({
            "file": file.to_string(),
            "document": "experiment",
            "ok": outcome.value.is_some(),
            "problems": problems,
            "name": outcome.value.as_ref().map(|experiment| &experiment.name),
        })
    };
    let advice = match documents {
        Some(_) => "",
        None => {
            "`weir experiment start FILE --dry-run` checks its arms against the files in force.\n"
        }
    };
    print(file, &outcome, output, report, |experiment| {
        described(experiment) + advice
    })
}

fn valid_requests(file: &Source) -> anyhow::Result<String> {
    let text = file.read(FileKind::Requests.max_bytes())?;
    file.kind_among(&text, &[FileKind::Requests])?;
    anyhow::ensure!(
        requests::parse(&text, requests::Scope::Fleet).is_ok(),
        "{file} is not a valid requests file; `weir check {file}` shows why"
    );
    Ok(text)
}

/// Adds the problems that `check` finds in valid content. An error among them makes it invalid.
fn check_further<T>(outcome: &mut Outcome<T>, check: impl FnOnce(&T) -> Vec<Problem>) {
    let problems = outcome.value.as_ref().map(check).unwrap_or_default();
    if problems.iter().any(|one| one.severity == Severity::Error) {
        outcome.value = None;
    }
    outcome.problems.extend(problems);
}

/// Prints the report for `--json`, and otherwise the problems and the summary. Returns true if the file is valid.
fn print<T, R: Serialize>(
    file: &Source,
    outcome: &Outcome<T>,
    output: &mut Output,
    report: impl FnOnce() -> R,
    summary: impl FnOnce(&T) -> String,
) -> anyhow::Result<bool> {
    match output {
        Output::Json => print_json(&report())?,
        Output::JsonList(reports) => reports.push(serde_json::to_value(report())?),
        Output::Text => {
            let mut errors = 0;
            for problem in &outcome.problems {
                errors += usize::from(problem.severity == Severity::Error);
                if errors > MAX_PRINTED_ERRORS {
                    break;
                }
                println!("{file}:{problem}");
            }
            match &outcome.value {
                Some(content) => println!("{}{file}: ok", summary(content)),
                None => println!("{}", verdict(file, &outcome.problems)),
            }
        }
    }
    Ok(outcome.value.is_some())
}

/// Reads this host's copy of a prefix list.
pub(super) fn read_list(path: &str) -> Result<Vec<u8>, String> {
    // Opening a pipe could block.
    if std::fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err("it is not a regular file".to_owned());
    }
    let bytes = Source::File(path.into()).read_bytes(weir_language::MAX_LIST_BYTES);
    bytes.map_err(|error| error.to_string())
}

/// Returns the problem of a file that only a single host accepts.
fn too_large(bytes: usize, command: &str) -> Problem {
    Problem {
        line: 1,
        column: 1,
        severity: Severity::Warning,
        message: format!(
            "{bytes} bytes exceed ZooKeeper's maximum for one fleet's limits, {MAX_FLEET_BYTES}"
        ),
        suggestion: Some(format!(
            "write fewer or shorter limits; `{command}` accepts it on a single host",
        )),
    }
}

/// Counts errors and warnings. Notes do not count, since they are not problems.
pub(super) fn verdict(file: &Source, problems: &[Problem]) -> String {
    let count = |severity: Severity| {
        let found = problems
            .iter()
            .filter(|problem| problem.severity == severity);
        match found.count() {
            1 => format!("1 {severity}"),
            more => format!("{more} {severity}s"),
        }
    };
    format!(
        "{file}: {}, {}",
        count(Severity::Error),
        count(Severity::Warning)
    )
}

/// Returns the table of limits. Floors appear for fleets only.
fn summary(policy: &Policy, is_for_fleet: bool) -> String {
    let columns = [
        ("LIMIT", Align::Left),
        ("PER", Align::Left),
        ("PROMISE", Align::Left),
        ("MODE", Align::Left),
        ("RATE", Align::Right),
        ("BURST", Align::Right),
        ("UNIT", Align::Left),
        ("FLOOR", Align::Right),
        ("RESERVED", Align::Right),
    ];
    let shown = columns.len() - if is_for_fleet { 0 } else { 2 };
    let mut table = Table::new(&columns[..shown], output_has_colour());
    for limit in &policy.limits {
        let row = Row::of(limit, policy.fleet.max_members);
        table.row([
            row.name.clone().into(),
            row.per
                .map_or_else(Cell::missing, |per| Cell::new(per.to_string(), Tone::Plain)),
            row.promise.name().into(),
            row.mode.name().into(),
            match row.block {
                true => "block".into(),
                false => format!("{}/s", number::short(row.rate)).into(),
            },
            number::short(row.burst).into(),
            row.unit.name().into(),
            row.floor_rate.map_or_else(Cell::missing, |floor| {
                format!("{}/s", number::short(floor)).into()
            }),
            row.reserved.map_or_else(Cell::missing, |reserved| {
                format!("{:.1} %", reserved * 100.0).into()
            }),
        ]);
    }
    let members = policy.fleet.max_members;
    let mut text = table.to_string();
    let has_keys = policy.limits.iter().any(|limit| limit.per.is_some());
    let worldwide = policy.limits.iter().filter(|limit| limit.is_worldwide);
    let worldwide = join_names(worldwide.map(|limit| &limit.name));
    if is_for_fleet || has_keys || worldwide.is_some() {
        text.push('\n');
    }
    if is_for_fleet {
        let _ = writeln!(
            text,
            "FLOOR is the rate that each of up to {members} members may always admit; together they \
             reserve RESERVED of the rate."
        );
    }
    if has_keys {
        text += "RATE and BURST of a limit with PER are those of one prefix.\n";
    }
    if let Some(names) = worldwide {
        let _ = writeln!(
            text,
            "Each region has its portion of the worldwide limits and of their floors: {names}."
        );
    }
    text
}

/// The output of `--json`.
#[derive(Serialize)]
struct Report {
    file: String,
    ok: bool,
    problems: Vec<ProblemReport>,
    max_members: Option<u32>,
    /// The verdict for packets whose headers cannot be parsed.
    unparsed: Option<Unparsed>,
    limits: Vec<Row>,
}

#[derive(Serialize)]
struct ProblemReport {
    line: u32,
    column: u32,
    severity: String,
    message: String,
    suggestion: Option<String>,
}

impl ProblemReport {
    fn of(problem: &Problem) -> Self {
        Self {
            line: problem.line,
            column: problem.column,
            severity: problem.severity.to_string(),
            message: problem.message.clone(),
            suggestion: problem.suggestion.clone(),
        }
    }
}

/// The output of `--json` for a requests file.
#[derive(Serialize)]
struct RequestsReport {
    file: String,
    document: &'static str,
    ok: bool,
    problems: Vec<ProblemReport>,
    #[serde(flatten)]
    content: Summary,
}

impl Report {
    fn of(file: &Source, outcome: &Outcome<Policy>) -> Self {
        let rows = |policy: &Policy| {
            let members = policy.fleet.max_members;
            policy
                .limits
                .iter()
                .map(|limit| Row::of(limit, members))
                .collect()
        };
        let policy = outcome.value.as_ref();
        Self {
            file: file.to_string(),
            ok: policy.is_some(),
            problems: outcome.problems.iter().map(ProblemReport::of).collect(),
            max_members: policy.map(|policy| policy.fleet.max_members),
            unparsed: policy.map(|policy| policy.fleet.unparsed),
            limits: policy.map(rows).unwrap_or_default(),
        }
    }
}

/// A limit, with amounts in tokens.
#[derive(Serialize)]
struct Row {
    name: String,
    /// The prefix lengths of a keyed limit's keys.
    per: Option<Key>,
    promise: Promise,
    mode: Mode,
    unit: Cost,
    /// True if the limit drops all that it matches.
    block: bool,
    /// For each key if the limit is keyed; so is `burst`.
    rate: f64,
    burst: f64,
    /// The budget of one key on one host, for a keyed limit.
    key: Option<KeyRow>,
    /// The floor of each member; `None` for a limit that is not shared, or whose budget moves as a
    /// whole.
    floor_rate: Option<f64>,
    /// The fraction of the rate that the floors of all members reserve.
    reserved: Option<f64>,
    /// The behaviour without a lease; `None` for a limit that is not leased.
    on_expiry: Option<OnExpiry>,
    /// Maximum excess of an elastic limit above its rate.
    excess: Option<f64>,
    /// Maximum excess of an elastic aggregate limit above its rate and burst, in tokens.
    excess_tokens: Option<f64>,
    /// Bytes that are added to the length of each frame.
    overhead: u32,
    quic: bool,
    fragments: Fragments,
    /// The sources that are served first in a flood; `None` if all are equal.
    prefer: Option<&'static str>,
    /// The longest time by which a ban outlasts the excess of a key; `None` if the limit bans nobody.
    ban_for_seconds: Option<f64>,
    scope: &'static str,
}

#[derive(Serialize)]
struct KeyRow {
    rate: f64,
    burst: f64,
}

impl Row {
    fn of(limit: &Limit, max_members: u32) -> Self {
        let tokens = |amount: Amount| KeyRow {
            rate: limit.scale.tokens_per_second(amount.rate),
            burst: limit.scale.tokens(amount.burst),
        };
        let has_floors = limit.is_leased() && limit.floor != Amount::ZERO;
        let floor_rate = limit.scale.tokens_per_second(limit.floor.rate);
        let KeyRow { rate, burst } = tokens(limit.budget);
        let lent = limit.scale.tokens(limit.elastic_burst());
        Self {
            name: limit.name.clone(),
            per: limit.per.map(|key| v1::Key::from(key).into()),
            promise: limit.promise,
            mode: limit.mode,
            unit: limit.cost,
            block: limit.is_block(),
            rate,
            burst: burst - lent,
            excess_tokens: (limit.is_leased() && limit.excess.is_some()).then_some(lent),
            key: limit.key_amount().map(tokens),
            floor_rate: has_floors.then_some(floor_rate),
            reserved: has_floors.then(|| floor_rate * f64::from(max_members) / rate),
            on_expiry: (limit.is_leased() || limit.is_kept()).then_some(limit.on_expiry),
            excess: limit.excess.map(|excess| f64::from(excess.0) / 1e6),
            overhead: limit.overhead_bytes,
            quic: limit.quic,
            fragments: limit.matches.fragments,
            prefer: limit.prefers_known.then_some("known"),
            ban_for_seconds: limit.ban_for.map(|time| time.as_secs_f64()),
            scope: scope_name(limit.is_worldwide),
        }
    }
}
