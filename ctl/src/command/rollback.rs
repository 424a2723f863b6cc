//! `weir rollback`.

use std::process::ExitCode;

use weir_proto::admin::v1;

use super::{apply, ask, ask_requests};
use crate::{
    author::author,
    cli::{Cli, Document, Rollback},
    view::Applied,
};

/// Restores an earlier version.
pub(super) fn run(cli: &Cli, arguments: &Rollback) -> anyhow::Result<ExitCode> {
    let request = v1::RollbackRequest {
        version: arguments.version,
        author: author(),
    };
    let document = arguments.choice.document;
    let reply = match document {
        Document::Packets => ask(cli, async |mut client| client.rollback(request).await),
        Document::Requests => ask_requests(cli, async |mut client| client.rollback(request).await),
    }?;
    apply::print(cli, document, &Applied::of(reply, false))
}
