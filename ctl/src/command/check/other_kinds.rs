//! The checks of files that are no part of a policy. The files of a daemon are checked by that daemon.

use std::{
    io::Write as _,
    path::{self, Path},
    process::{Output, Stdio},
    thread,
};

use weir_language::{
    FileKind, Outcome, Problem, Severity, json_lines, prefix_list, requests::Catalog,
};
use weir_model::requests::{ApiKey, Override, Requests};

use crate::{
    command::{backup, customer, key},
    daemons,
    records_file::RecordsFile,
    source::Source,
    table::printable,
};

/// Returns the problems of a file. The value of a valid one is a summary in whole lines.
pub(super) fn check(
    file: &Source,
    kind: FileKind,
    text: String,
) -> anyhow::Result<Outcome<String>> {
    let count = match kind {
        FileKind::Node => {
            return by_daemon(file, kind, &text, &["weir-node", "--check", "--config"]);
        }
        FileKind::Gate => {
            return by_daemon(file, kind, &text, &["weir-gate", "--check", "--config"]);
        }
        FileKind::Descriptors => {
            return by_daemon(file, kind, &text, &["ratelimit", "-config_dir"]);
        }
        FileKind::PrefixList => prefix_list(text.into_bytes()).map(|prefixes| prefixes.len()),
        FileKind::Keys => records::<ApiKey>(&text),
        FileKind::Overrides => records::<Override>(&text),
        FileKind::Backup => {
            backup::count_znodes(&text).map_err(|error| vec![at_start(Severity::Error, &error)])
        }
        FileKind::Packets | FileKind::Requests | FileKind::Regions | FileKind::Experiment => {
            unreachable!("the caller checks policies")
        }
    };
    Ok(match count {
        Ok(1) => outcome(Some(format!("{} with 1 entry\n", kind.title())), Vec::new()),
        Ok(count) => outcome(
            Some(format!("{} with {count} entries\n", kind.title())),
            Vec::new(),
        ),
        Err(problems) => outcome(None, problems),
    })
}

/// Returns warnings about the keys and overrides beside a requests file: files with which `weir gate` would not
/// start, and entries that do not fit.
pub(super) fn beside_requests(file: &Source, requests: &Requests) -> Vec<Problem> {
    let Source::File(path) = file else {
        return Vec::new();
    };
    let keys = RecordsFile::of_keys(path).map_or(Ok(Vec::new()), |keys| keys.read());
    let overrides =
        RecordsFile::of_overrides(path).map_or(Ok(Vec::new()), |overrides| overrides.read());
    let warnings = match (keys, overrides) {
        (Ok(keys), Ok(mut overrides)) => {
            let catalog = Catalog::new(requests);
            customer::keep_effective(&mut overrides);
            let mut warnings = key::mismatches(&catalog, &keys);
            warnings.extend(catalog.warn_of_misfits(overrides.iter()));
            warnings.extend(catalog.warn_of_missing_keys(&overrides, keys.iter()));
            warnings
        }
        (keys, overrides) => {
            let errors = keys.err().into_iter().chain(overrides.err());
            errors
                .map(|error| format!("`weir gate` would not start, since it cannot use {error:#}"))
                .collect()
        }
    };
    warnings
        .iter()
        .map(|warning| at_start(Severity::Warning, &printable(warning)))
        .collect()
}

fn records<T: json_lines::Record>(text: &str) -> Result<usize, Vec<Problem>> {
    json_lines::parse::<T>(text)
        .map(|records| records.len())
        .map_err(|error| {
            let [line, column] = [error.line(), error.column()].map(|number| number.max(1) as u32);
            vec![Problem {
                line,
                column,
                ..at_start(Severity::Error, &error.to_string())
            }]
        })
}

/// Runs the program and the options in `words` with the file.
fn by_daemon(
    file: &Source,
    kind: FileKind,
    text: &str,
    words: &[&str],
) -> anyhow::Result<Outcome<String>> {
    let path = match file {
        Source::File(path) if path.is_file() && !path.starts_with("/dev") => path::absolute(path)?,
        // A pipe cannot be read again.
        _ => "/dev/stdin".into(),
    };
    let output = match run(words, &path, text) {
        Ok(output) => output,
        Err(error) => {
            let message = format!(
                "this is {}, which `{} FILE` checks, but {error}",
                kind.title(),
                words.join(" ")
            );
            return Ok(outcome(None, vec![at_start(Severity::Error, &message)]));
        }
    };
    let is_valid = output.status.success();
    let printed = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    let name = path.display().to_string();
    let mut problems = Vec::from_iter(printed.lines().filter_map(|line| problem(line, &name)));
    if !is_valid
        && problems
            .iter()
            .all(|problem| problem.severity != Severity::Error)
    {
        problems.push(at_start(
            Severity::Error,
            &format!(
                "{} has failed ({}): {}",
                words[0],
                output.status,
                printed.trim()
            ),
        ));
    }
    Ok(outcome(
        is_valid.then(|| format!("{}, checked on this host by {}\n", kind.title(), words[0])),
        problems,
    ))
}

fn run(words: &[&str], path: &Path, input: &str) -> anyhow::Result<Output> {
    let mut command = daemons::command(words[0]);
    command
        .args(&words[1..])
        .arg(path)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .spawn()
        .map_err(|error| daemons::failure(&command, &error))?;
    let pipe = child.stdin.take();
    thread::scope(|scope| {
        // The write fails if the program reads the file itself.
        scope.spawn(|| pipe.map(|mut pipe| pipe.write_all(input.as_bytes())));
        Ok(child.wait_with_output()?)
    })
}

/// Parses a line such as `FILE:3:7: error: MESSAGE` or `error: MESSAGE`. A place in another file stays in the message.
fn problem(line: &str, file: &str) -> Option<Problem> {
    let own = line
        .strip_prefix(file)
        .and_then(|rest| rest.strip_prefix(':'));
    let parts = [Severity::Error, Severity::Warning, Severity::Note]
        .into_iter()
        .filter_map(|severity| {
            let (place, message) = own.unwrap_or(line).split_once(&format!("{severity}: "))?;
            Some((place, severity, message))
        });
    let (place, severity, message) = parts.min_by_key(|(place, ..)| place.len())?;
    if own.is_none() {
        return Some(at_start(severity, &format!("{place}{message}")));
    }
    let mut numbers = place.split(':').map_while(|number| number.parse().ok());
    Some(Problem {
        line: numbers.next().unwrap_or(1),
        column: numbers.next().unwrap_or(1),
        ..at_start(severity, message)
    })
}

pub(super) fn at_start(severity: Severity, message: &str) -> Problem {
    Problem {
        line: 1,
        column: 1,
        severity,
        message: message.to_owned(),
        suggestion: None,
    }
}

const fn outcome(value: Option<String>, problems: Vec<Problem>) -> Outcome<String> {
    Outcome {
        value,
        problems,
        need: None,
        lists: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_problem_is_read_back() {
        const PIECES: [&str; 7] = ["error: ", "warning: ", "note: ", ":", "7", "ü", " "];
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let [file, message] =
                [(); 2].map(|()| String::from_iter((0..4).filter_map(|_| random.choice(PIECES))));
            let severity = random
                .choice([Severity::Error, Severity::Warning, Severity::Note])
                .unwrap();
            let printed = Problem {
                line: random.u32(1..),
                column: random.u32(1..),
                ..at_start(severity, &message)
            };
            assert_eq!(
                problem(&format!("{file}:{printed}"), &file),
                Some(printed),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn other_lines_keep_their_places_or_are_no_problem() {
        let message = |line| problem(line, "/gate.toml").map(|problem| problem.message);
        assert_eq!(
            message("/edge.toml:3:1: error: no").unwrap(),
            "/edge.toml:3:1: no"
        );
        assert_eq!(message("warning: no").unwrap(), "no");
        assert_eq!(message("/gate.toml: no errors"), None);
    }
}
