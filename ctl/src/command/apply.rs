//! `weir apply`.

use std::{collections::BTreeSet, process::ExitCode};

use tonic::Code;
use weir_language::{
    Draft, FileKind, Scope, Severity,
    requests::{self, is_requests_file},
};
use weir_model::{
    change::{FLEET, heading_and_key},
    names::printable,
    requests::Requests,
    time::millis,
};
use weir_proto::{
    admin::v1,
    gate::v1::{FilesQuestion, gate_question::Kind},
    regions::v1::ApplyRegionsRequest,
};

use super::{
    WRONG_USAGE, ask_requests,
    changed::{Changed, subject_of},
    check::{read_list, verdict},
    confirm::option_of,
    questions::reply_at,
    reading, regions, reporting,
    unclear::{OrAdvise as _, is_unclear},
    warn, with_client,
};
use crate::{
    FAILED,
    author::author,
    cli::{Apply, Cli, Document},
    client::ClientError,
    number::span,
    source::{MAX_FLEET_BYTES, Source},
    table::{Cell, Tone, output_has_colour},
    view::{Applied, Change, Entry},
};

/// The warning about a trial whose start has no reply.
const MAY_BE_CUT_OFF: &str = "the file may be on trial and drop the fleet's own traffic; `weir status` then shows when it is rolled back";

/// Applies a file.
pub(super) fn run(cli: &Cli, arguments: &Apply) -> anyhow::Result<ExitCode> {
    let request = v1::ApplyRequest {
        is_stored: false,
        document: String::new(),
        dry_run: arguments.dry_run,
        expected_version: arguments.expected_version,
        confirm_within_ms: arguments.confirm_within.map(millis),
        author: author(),
        force: arguments.force,
    };
    let of_regions = ApplyRegionsRequest {
        force: arguments.force,
        leave: arguments.leave,
        powered_off: arguments.powered_off.clone(),
        ..ApplyRegionsRequest::default()
    };
    hand_over(cli, &arguments.file, request, of_regions)
}

/// Prints the changes that a file would make.
pub(super) fn diff(cli: &Cli, file: &Source) -> anyhow::Result<ExitCode> {
    let request = v1::ApplyRequest {
        dry_run: true,
        ..v1::ApplyRequest::default()
    };
    hand_over(cli, file, request, ApplyRegionsRequest::default())
}

/// Returns true if the daemon answers, and shares its limits with no other host.
fn is_alone(cli: &Cli) -> bool {
    let asked = with_client(cli, async |mut client| {
        Ok(client.status(v1::StatusRequest {}).await)
    });
    matches!(asked, Ok(Ok(status)) if status.get_ref().zookeeper.is_none())
}

/// Checks a file locally, so that its problems are printed even without a daemon, and sends it.
fn hand_over(
    cli: &Cli,
    file: &Source,
    request: v1::ApplyRequest,
    of_regions: ApplyRegionsRequest,
) -> anyhow::Result<ExitCode> {
    let document = match file.read(MAX_FLEET_BYTES) {
        Ok(document) => document,
        Err(error) => {
            eprintln!("weir: {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let is_regions_file = FileKind::of(&document) == Some(FileKind::Regions);
    if let Some(misuse) = regions::misuse_of_apply(is_regions_file, &request, &of_regions) {
        eprintln!("weir: {file}: {misuse}");
        return Ok(ExitCode::from(WRONG_USAGE));
    }
    if is_regions_file {
        let request = ApplyRegionsRequest {
            document,
            dry_run: request.dry_run,
            ..of_regions
        };
        return regions::apply(cli, file, request);
    }
    let request = v1::ApplyRequest {
        document,
        ..request
    };
    let is_dry_run = request.dry_run;
    let result = match policy_kind(file, &request.document)? {
        FileKind::Requests => hand_over_requests(cli, file, request),
        _ => hand_over_packets(cli, file, request),
    };
    reporting(cli, if is_dry_run { reading(result) } else { result })
}

/// Checks a packet limits file locally, and sends its draft.
fn hand_over_packets(
    cli: &Cli,
    file: &Source,
    request: v1::ApplyRequest,
) -> anyhow::Result<ExitCode> {
    // A host alone accepts more than a fleet, and needs no notes about members.
    let mut draft = Scope::Fleet.draft(&request.document);
    let alone = Scope::OneHost.draft(&request.document);
    let differs = alone.outcome.problems != draft.outcome.problems;
    if draft.outcome.value.is_none() || differs && is_alone(cli) {
        draft = alone;
    }
    draft.outcome = draft.outcome.with_lists(Severity::Warning, read_list);
    for problem in &draft.outcome.problems {
        eprintln!("{file}:{problem}");
    }
    if draft.outcome.value.is_none() {
        let verdict = verdict(file, &draft.outcome.problems);
        eprintln!("{verdict}; nothing was applied");
        return Ok(ExitCode::from(FAILED));
    }
    let (dry_run, within) = (request.dry_run, request.confirm_within_ms);
    let request = v1::ApplyRequest {
        document: draft.document.clone(),
        ..request
    };
    let answer = with_client(cli, async |mut client| Ok(client.apply(request).await))?;
    let reply = match answer {
        Ok(reply) => reply.into_inner(),
        Err(status) if status.code() == Code::InvalidArgument => {
            return Ok(refused(file, &draft, status.message()));
        }
        Err(status) => {
            let error = ClientError::from(status).into();
            if is_unclear(&error) && within.is_some() && !dry_run {
                warn(cli, MAY_BE_CUT_OFF);
            }
            return advised(Err(error), Document::Packets, dry_run);
        }
    };
    print_warnings(cli, &reply.warnings);
    let applied = Applied {
        confirm_within_ms: within,
        ..Applied::of(reply, dry_run)
    };
    print(cli, Document::Packets, &applied)
}

/// Returns the kind of a file that is to replace one of a fleet's two.
pub(super) fn policy_kind(file: &Source, text: &str) -> anyhow::Result<FileKind> {
    anyhow::ensure!(
        FileKind::of(text) != Some(FileKind::Regions),
        "{file}: a regions file cannot be tried on some users; leave out --to"
    );
    let kind = file.kind_among(text, &[FileKind::Packets, FileKind::Requests])?;
    // A wrong unit in a packet limit must not remove all routes of a fleet.
    anyhow::ensure!(
        kind == FileKind::Packets || is_requests_file(text),
        "{file}: this is a requests file without a [[route]] or an [[action]], so every request would get 404; add one, or count packets"
    );
    Ok(kind)
}

/// Checks a requests file locally, and sends it as it is.
fn hand_over_requests(
    cli: &Cli,
    file: &Source,
    request: v1::ApplyRequest,
) -> anyhow::Result<ExitCode> {
    let outcome = requests::check(&request.document, requests::Scope::Fleet);
    let problems: Vec<String> = outcome.problems.iter().map(ToString::to_string).collect();
    for problem in &problems {
        eprintln!("{file}:{problem}");
    }
    let Some(requests) = &outcome.value else {
        eprintln!("{}; nothing was applied", verdict(file, &outcome.problems));
        return Ok(ExitCode::from(FAILED));
    };
    // This comes first, so that it uses none of the time for a confirmation.
    let about_files = warnings_about_files(cli, requests);
    let (dry_run, confirm_within_ms) = (request.dry_run, request.confirm_within_ms);
    let reply = ask_requests(cli, async |mut client| client.apply(request).await);
    let mut reply = advised(reply, Document::Requests, dry_run)?;
    reply.warnings.extend(about_files);
    // Losses are printed with their entries.
    let losses = reply
        .changes
        .iter()
        .filter_map(|change| change.loss.as_ref());
    let shown: BTreeSet<&String> = losses.map(|loss| &loss.message).chain(&problems).collect();
    for warning in reply.warnings.iter().filter(|one| !shown.contains(one)) {
        warn(cli, warning);
    }
    let applied = Applied {
        confirm_within_ms,
        ..Applied::of(reply, dry_run)
    };
    print(cli, Document::Requests, &applied)
}

/// Adds the advice for an unclear end. After a blind repetition, a rollback would restore the same file.
fn advised<T>(result: anyhow::Result<T>, document: Document, dry_run: bool) -> anyhow::Result<T> {
    match dry_run {
        true => result,
        false => result.or_advise(&format!(
            "Apply the file again unless `weir history --document {}` shows a new revision in force",
            option_of(document)
        )),
    }
}

/// Returns true if a warning of a daemon is about a line of the file.
pub(super) fn has_position(warning: &str) -> bool {
    warning.starts_with(|first: char| first.is_ascii_digit())
}

/// Prints the warnings of a daemon, except for those about the file.
pub(super) fn print_warnings(cli: &Cli, warnings: &[String]) {
    for warning in warnings.iter().filter(|warning| !has_position(warning)) {
        warn(cli, warning);
    }
}

/// Prints the actual or possible changes.
pub(super) fn print(cli: &Cli, document: Document, applied: &Applied) -> anyhow::Result<ExitCode> {
    if !cli.json {
        print!(
            "{}",
            cli.hint(&summary(document, applied, output_has_colour()))
        );
        if let Some(region) = cli.region.as_ref().filter(|_| !applied.dry_run) {
            println!("only {region} has this change");
        }
    }
    Changed::new(cli, (!applied.dry_run).then_some(subject_of(document))).finish(|_| applied)
}

/// Prints the problems that only the fleet's daemons found, because their version is stricter.
fn refused(file: &Source, draft: &Draft, problems: &str) -> ExitCode {
    for problem in problems.lines() {
        let placed = problem.split_once(':');
        match placed.and_then(|(line, rest)| Some((line.parse().ok()?, rest))) {
            Some((line, rest)) => eprintln!("{file}:{}:{rest}", draft.line_in_file(line)),
            None => eprintln!("{file}: {problem}"),
        }
    }
    eprintln!("{file}: refused by the fleet; nothing was applied");
    ExitCode::from(FAILED)
}

fn summary(document: Document, applied: &Applied, has_colour: bool) -> String {
    let mut text = String::new();
    for change in &applied.changes {
        text += &described(document, change, |text, tone| {
            Cell::new(text, tone).shown(has_colour)
        });
    }
    let is_fleet = |change: &&Change| matches!(&change.entry, Entry::Limit(name) if name == FLEET);
    let settings = applied.changes.iter().filter(is_fleet).count();
    let (one, several, confirm) = match document {
        Document::Packets => ("limit", "limits", "weir confirm"),
        Document::Requests => ("entry", "entries", "weir confirm --document requests"),
    };
    let changes = match (applied.changes.len() - settings, settings) {
        (0, 0) => format!("no {one} changes"),
        (0, _) => String::from("only settings of the fleet change"),
        (1, _) => format!("1 {one} changes"),
        (more, _) => format!("{more} {several} change"),
    };
    let mut losses = applied
        .changes
        .iter()
        .filter_map(|change| change.loss.as_ref());
    if applied.dry_run && losses.any(|loss| loss.needs_force) {
        text +=
            "this file needs --force, since it drops the counts of a quota or locks API keys out\n";
    }
    let version = applied.version;
    text += &match (applied.dry_run, version, applied.confirm_within_ms) {
        (true, 0, _) => format!("{changes}; dry run: no policy is in force\n"),
        (true, _, _) => format!("{changes}; dry run: revision {version} stays in force\n"),
        (false, _, None) => format!("{changes}; revision {version} is in force\n"),
        (false, _, Some(within)) => format!(
            "{changes}; revision {version} is in force for {}: `{confirm}` keeps it\n",
            span(within)
        ),
    };
    text
}

/// Returns the lines about a change. `paint` gives a text its colour.
pub(super) fn described(
    document: Document,
    change: &Change,
    paint: impl Fn(String, Tone) -> String,
) -> String {
    let name = match (document, change.entry.parts()) {
        (Document::Packets, (_, name)) => name.to_owned(),
        (Document::Requests, (table, name)) => format!("{table} {name}"),
    };
    let line = |mark: &str, heading: &str, tone| paint(format!("{mark} {heading}"), tone) + "\n";
    let entry = match change.change {
        "added" => line("+", &name, Tone::Good),
        "removed" => line("-", &name, Tone::Bad),
        _ if change.fields.is_empty() => line("~", &name, Tone::Changed),
        _ => {
            let unset = |text: &str| match text {
                "" => String::from("(unset)"),
                text => text.to_owned(),
            };
            let mut text = String::new();
            let mut last_heading = None;
            for field in &change.fields {
                let (heading, key) = heading_and_key(&name, &field.field);
                if last_heading.replace(heading) != Some(heading) {
                    text += &line("~", heading, Tone::Changed);
                }
                let before = paint(unset(&field.before), Tone::Bad);
                let after = paint(unset(&field.after), Tone::Good);
                text += &format!("    {key}: {before} → {after}\n");
            }
            text
        }
    };
    match &change.loss {
        Some(loss) => format!(
            "{entry}    {}\n",
            paint(format!("! {}", loss.message), Tone::Bad)
        ),
        None => entry,
    }
}

/// Returns a warning for each secret or file of `requests` that a gate of the fleet cannot use.
///
/// There is none if the node does not tell: it is older, or the caller lacks the role `operate`.
fn warnings_about_files(cli: &Cli, requests: &Requests) -> Vec<String> {
    let question = FilesQuestion {
        secrets: requests.secrets().into_iter().map(str::to_owned).collect(),
        ca_files: requests.ca_files().into_iter().map(str::to_owned).collect(),
        key_files: requests
            .key_files()
            .into_iter()
            .map(str::to_owned)
            .collect(),
    };
    if question == FilesQuestion::default() {
        return Vec::new();
    }
    let reply = reply_at(cli, &cli.address, Kind::Files(question)).ok();
    let warnings: Option<Vec<String>> =
        reply.and_then(|reply| serde_json::from_str(&reply.json).ok());
    warnings
        .iter()
        .flatten()
        .map(|warning| printable(warning))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::Field;

    fn applied() -> Applied {
        let change = |limit: &str, change, fields| Change {
            entry: Entry::Limit(limit.to_owned()),
            change,
            fields,
            loss: None,
        };
        let rate = Field {
            field: "rate".to_owned(),
            before: "1000 packets/s".to_owned(),
            after: String::new(),
        };
        Applied {
            version: 4,
            dry_run: true,
            confirm_within_ms: None,
            changes: vec![
                change("new", "added", Vec::new()),
                change("old", "removed", Vec::new()),
                change("dns", "changed", vec![rate]),
            ],
            warnings: Vec::new(),
        }
    }

    #[test]
    fn differences_have_the_same_text_with_and_without_colours() {
        let coloured = summary(Document::Packets, &applied(), true);
        for part in [
            "\x1b[32m+ new\x1b[0m\n",
            "\x1b[1;31m- old\x1b[0m\n",
            "\x1b[33m~ dns\x1b[0m\n",
            "rate: \x1b[1;31m1000 packets/s\x1b[0m → \x1b[32m(unset)\x1b[0m\n",
        ] {
            assert!(coloured.contains(part), "{coloured:?}");
        }
        let mut plain = coloured;
        for code in ["\x1b[32m", "\x1b[1;31m", "\x1b[33m", "\x1b[0m"] {
            plain = plain.replace(code, "");
        }
        assert_eq!(plain, summary(Document::Packets, &applied(), false));
    }
}
