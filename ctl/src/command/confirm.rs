//! `weir confirm`.

use std::process::ExitCode;

use weir_proto::admin::v1;

use super::{
    ask, ask_requests,
    changed::{Changed, subject_of},
    history, regions,
    unclear::{OrAdvise as _, REPEAT},
};
use crate::{
    author::author,
    cli::{Cli, Confirm, Document},
    client::ClientError,
    number::span,
    view::Confirmed,
};

/// Confirms the version on trial.
pub(super) fn run(cli: &Cli, arguments: &Confirm) -> anyhow::Result<ExitCode> {
    let request = v1::ConfirmRequest {
        version: arguments.version,
        author: author(),
    };
    let document = arguments.choice.document.unwrap_or_default();
    let reply = match document {
        Document::Packets => ask(cli, async |mut client| client.confirm(request).await),
        Document::Requests => ask_requests(cli, async |mut client| client.confirm(request).await),
    };
    let reply = reply.or_advise(&format!(
        "{REPEAT}, and `weir history --document {}` shows whether the trial goes on",
        option_of(document)
    ));
    let v1::ConfirmReply { version } =
        reply.map_err(|error| with_other_trial(cli, document, error))?;
    if !cli.json {
        println!("revision {version} stays in force");
    }
    if let Some(trial) = other_trial(cli, document) {
        eprintln!("weir: that was {}; {trial}", document.title());
    }
    let is_regional = cli.region.is_some() && !regions::names_source(cli);
    if is_regional && regions::is_on_trial_at_source(cli, subject_of(document)) {
        eprintln!(
            "weir: warning: the source's revision is still on trial; this region follows its rollback, unless \
             `weir confirm --document {}` keeps it in all regions",
            option_of(document)
        );
    }
    let changed = Changed {
        is_regional,
        ..Changed::new(cli, Some(subject_of(document)))
    };
    changed.finish(|_| Confirmed { version })
}

fn with_other_trial(cli: &Cli, document: Document, error: anyhow::Error) -> anyhow::Error {
    if let Some(ClientError::Other(refusal)) = error.downcast_ref()
        && let Some(trial) = other_trial(cli, document)
    {
        return anyhow::anyhow!("for {}, {refusal}; {trial}", document.title());
    }
    error
}

/// Describes the change that waits in the other document, if there is one.
fn other_trial(cli: &Cli, document: Document) -> Option<String> {
    let other = match document {
        Document::Packets => Document::Requests,
        Document::Requests => Document::Packets,
    };
    let latest = history::in_force(cli, other).ok()??;
    let text = format!(
        "revision {} of {} will be rolled back in {} unless `weir confirm --document {}` keeps it",
        latest.version,
        other.title(),
        span(latest.confirm_within_ms?),
        option_of(other)
    );
    Some(cli.hint(&text))
}

pub(super) const fn option_of(document: Document) -> &'static str {
    match document {
        Document::Packets => "packets",
        Document::Requests => "requests",
    }
}
