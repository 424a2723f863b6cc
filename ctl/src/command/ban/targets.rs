//! The prefixes of a command, from its arguments and its list, and the problems of each.

use std::{collections::BTreeMap, fmt};

use anyhow::{anyhow, ensure};
use serde::Serialize;
use weir_language::{FileKind, MAX_LIST_BYTES};
use weir_model::{ban::banned_prefix, prefix::Prefix};
use weir_proto::bans::MAX_BANS;

use crate::{cli, number::counted, source::Source};

/// A prefix or a line that cannot be used.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Problem {
    /// Its line in the list; `None` for an argument, and in a list without lines, such as JSON.
    line: Option<u32>,
    message: String,
}

/// The prefixes of a command. An entry of a request has the position of its prefix here.
#[derive(Debug, Default)]
pub(super) struct Targets {
    /// Each prefix once and in order, with the lines that name it. An argument has no line.
    prefixes: Vec<(Prefix, Vec<Option<u32>>)>,
    /// The problems so far, by line.
    pub(super) problems: Vec<Problem>,
    list: Option<Source>,
}

impl Targets {
    /// Reads the list, if there is one. Bad lines are no error, but become problems.
    pub(super) fn read(arguments: &cli::Targets) -> anyhow::Result<Self> {
        let mut prefixes = BTreeMap::<_, Vec<_>>::new();
        let mut problems = Vec::new();
        for prefix in &arguments.prefixes {
            prefixes.insert(*prefix, vec![None]);
        }
        if let Some(list) = &arguments.file {
            let bytes = list.read_bytes(MAX_LIST_BYTES)?;
            // A failed download leaves an empty file.
            ensure!(
                !bytes.trim_ascii().is_empty(),
                "{list}: the list is empty; write a comment such as `# none` if it should be"
            );
            let other_kind =
                FileKind::of_start(&bytes).filter(|kind| *kind != FileKind::PrefixList);
            let read = weir_language::list_entries(bytes, |line, entry| {
                let written = entry.map_err(|diagnostic| diagnostic.to_string());
                match written
                    .and_then(|prefix| banned_prefix(prefix).map_err(|wide| wide.to_string()))
                {
                    Ok(prefix) => prefixes.entry(prefix).or_default().push(line),
                    Err(message) => problems.push(Problem { line, message }),
                }
            });
            if let Some(kind) = other_kind.filter(|_| read.is_err() || !problems.is_empty()) {
                anyhow::bail!("{list}: {}", kind.in_place_of(FileKind::PrefixList.title()));
            }
            read.map_err(|problem| anyhow!("{list}:{problem}"))?;
        }
        ensure!(
            prefixes.len() <= MAX_BANS,
            "found {} different prefixes, expected at most {MAX_BANS}; for longer lists use a limit with \
             `block = true` and `from_file`",
            prefixes.len()
        );
        Ok(Self {
            prefixes: prefixes.into_iter().collect(),
            problems,
            list: arguments.file.clone(),
        })
    }

    pub(super) fn prefixes(&self) -> impl ExactSizeIterator<Item = Prefix> {
        self.prefixes.iter().map(|(prefix, _)| *prefix)
    }

    /// Adds a problem for each line that names the prefix at a position. `predicate` follows the prefix.
    pub(super) fn reject(&mut self, position: u32, predicate: impl fmt::Display) {
        let Some((prefix, lines)) = self.prefixes.get(position as usize) else {
            return;
        };
        self.problems.extend(lines.iter().map(|&line| Problem {
            line,
            message: format!("{prefix} {predicate}"),
        }));
    }

    /// Returns the message of a command that has done nothing because of the problems.
    pub(super) fn refusal(&self) -> String {
        let errors = counted(self.problems.len(), "error");
        format!("{errors}; nothing was changed")
    }

    /// Sorts the problems by line, and prints them as a compiler does.
    pub(super) fn print_problems(&mut self) {
        self.problems.sort_unstable();
        for Problem { line, message } in &self.problems {
            match self.list.as_ref().zip(*line) {
                Some((list, line)) => eprintln!("{list}:{line}: error: {message}"),
                None => eprintln!("weir: {message}"),
            }
        }
    }
}
