//! `weir limits reset`.

use std::{path::Path, process::ExitCode};

use anyhow::{Context as _, ensure};
use weir_language::experiment::no_such;
use weir_proto::gate::v1::{FiguresQuestion, ResetQuestion, gate_question::Kind};
use weir_traffic::figures::Figures;

use super::{
    questions::{NO_GATE_OF_USER, gate_of_file, print, reply_at, reply_to},
    regions,
    unclear::OrAdvise as _,
};
use crate::{cli::Cli, records_file::RecordsFile};

/// The step after a reset without a reply. A second one would also forget the requests since the first.
const CHECK_COUNT: &str = "Repeat the command only if `weir explain` still shows the old count";

/// Resets a key in the fleet, or in the gate that serves `file`.
pub(super) fn run(
    cli: &Cli,
    limit: &str,
    key: Option<&str>,
    file: Option<&Path>,
) -> anyhow::Result<ExitCode> {
    let question = Kind::Reset(ResetQuestion {
        limit: limit.to_owned(),
        key: key.unwrap_or_default().to_owned(),
    });
    let Some(file) = file else {
        let own = reply_to(cli, question.clone()).or_advise(CHECK_COUNT)?;
        return regions::reset_elsewhere(cli, &question, &own);
    };
    let requests = RecordsFile::of_overrides(file)?.requests()?;
    let mut names = Vec::from_iter(requests.limits.iter().map(|limit| &*limit.name));
    ensure!(
        names.contains(&limit),
        "{}: {}",
        file.display(),
        no_such("request limit", limit, &names)
    );
    let gate = gate_of_file(cli).context(NO_GATE_OF_USER)?;
    let figures = reply_at(cli, &gate, Kind::Figures(FiguresQuestion::default()))?;
    let figures: Figures =
        serde_json::from_str(&figures.json).context("the gate's reply is malformed")?;
    names.sort_unstable();
    ensure!(
        figures.limits.keys().eq(names),
        "the gate that answers has other limits than {}; reload it, or name the right gate with --address",
        file.display()
    );
    Ok(print(
        cli,
        &reply_at(cli, &gate, question).or_advise(CHECK_COUNT)?,
    ))
}
