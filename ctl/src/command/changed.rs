//! The end of a command that changes a document, API keys or overrides. In a world it waits for all regions.

use std::{process::ExitCode, time::Duration};

use serde::Serialize;
use weir_proto::regions::v1::Subject;

use super::{print_json, regions::Spread, with_runtime};
use crate::{
    FAILED,
    cli::{Cli, Document},
    client,
    table::{output_has_colour, printable},
};

/// A change that is stored.
pub(super) struct Changed<'c> {
    pub(super) cli: &'c Cli,
    /// `None` if no fleet was changed, as by a dry run or in a file.
    pub(super) subject: Option<Subject>,
    /// True if the change stays in the region that `--region` names.
    pub(super) is_regional: bool,
    pub(super) time_limit: Duration,
    /// The consequence in a region that lacks the change, such as "accepts the key".
    pub(super) effect: Option<&'static str>,
    /// True if standard output is reserved for a secret.
    pub(super) prints_secret: bool,
}

#[derive(Serialize)]
struct Output<'o, T> {
    #[serde(flatten)]
    result: T,
    #[serde(flatten)]
    spread: &'o Spread,
}

pub(super) const fn subject_of(document: Document) -> Subject {
    match document {
        Document::Packets => Subject::Limits,
        Document::Requests => Subject::Requests,
    }
}

impl<'c> Changed<'c> {
    pub(super) const fn new(cli: &'c Cli, subject: Option<Subject>) -> Self {
        Self {
            cli,
            subject,
            // API keys and overrides change only at the source.
            is_regional: cli.region.is_some()
                && matches!(subject, Some(Subject::Limits | Subject::Requests)),
            time_limit: cli.timeout,
            effect: None,
            prints_secret: false,
        }
    }

    /// Waits for the regions, and prints their rows. The caller has printed its text. With `--json` they join the
    /// object of `result`, whose argument is true if no region is missing.
    pub(super) fn finish<T: Serialize>(
        self,
        result: impl FnOnce(bool) -> T,
    ) -> anyhow::Result<ExitCode> {
        let spread = self.wait();
        let failures = spread.failures(self.effect);
        if self.cli.json {
            print_json(&Output {
                result: result(failures.is_empty()),
                spread: &spread,
            })?;
        } else if self.prints_secret {
            eprint!("{}", spread.table(false));
        } else {
            print!("{}", spread.table(output_has_colour()));
        }
        for failure in &failures {
            eprintln!("weir: {}", printable(failure));
        }
        Ok(if failures.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(FAILED)
        })
    }

    fn wait(&self) -> Spread {
        let is_worldwide = !self.is_regional && self.cli.responder.is_in_world();
        let Some(subject) = self.subject.filter(|_| is_worldwide) else {
            return Spread::default();
        };
        let waited = with_runtime(async {
            let channel = client::channel(self.cli, self.time_limit)
                .await?
                .in_region(None);
            Ok(Spread::wait(&channel, subject, self.time_limit).await?)
        });
        waited.unwrap_or_else(|error| Spread::unknown(&error))
    }
}
