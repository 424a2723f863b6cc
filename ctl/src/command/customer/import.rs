//! `weir customer import`.

use std::process::ExitCode;

use weir_proto::admin::v1::{self, r#override::Setting};

use super::store::Store;
use crate::{
    author::author,
    cli::{Cli, Import},
    command::import,
    sheet::{Columns, Row, Sheet},
};

/// The keys of a line of `edge.customers`, and `auth` as in a file of keys. The author is always the user who imports.
const COLUMNS: Columns = Columns {
    required: &["customer"],
    optional: &[
        "plan",
        "suspended",
        "month_starts",
        "limit",
        "rate",
        "quota",
        "concurrent",
        "unlimited",
        "reason",
        "ends_at_ms",
        "verbatim",
        "author",
        "auth",
    ],
    aliases: &[("ends_at", "ends_at_ms")],
    end: "ends_at_ms",
    further: |_| None,
    remedies: &[],
};

pub(super) fn run(cli: &Cli, store: Store<'_>, arguments: &Import) -> anyhow::Result<ExitCode> {
    let sheet = Sheet::read(&arguments.source, &COLUMNS, entries)?;
    import::run(
        cli,
        arguments,
        "override",
        store.subject(),
        sheet,
        |overrides, dry_run| {
            store.import(v1::ImportRequest {
                overrides,
                dry_run,
                author: author(),
                ..v1::ImportRequest::default()
            })
        },
    )
}

/// Returns an override for each setting in a row.
fn entries(row: &Row) -> Result<Vec<v1::ImportedOverride>, String> {
    let verbatim = row.flag("verbatim")?;
    let name = match verbatim {
        true => row.verbatim("customer"),
        false => row.name("customer")?,
    };
    let common = v1::Override {
        customer: row
            .text("auth")
            .map_or_else(|| name.to_owned(), |auth| format!("{auth}/{name}")),
        verbatim,
        reason: row.text("reason").unwrap_or_default().to_owned(),
        ends_at_ms: row.end_ms("ends_at_ms")?,
        ..v1::Override::default()
    };
    let (limit, kind) = limit(row)?;
    let settings = [
        row.text("plan").map(|plan| Setting::Plan(plan.to_owned())),
        row.flag("suspended")?.then_some(Setting::Suspended(true)),
        row.number("month_starts")?.map(Setting::MonthStarts),
        limit,
    ];
    if settings.iter().all(Option::is_none) {
        return Err("the row sets nothing; it needs `plan`, `limit`, `month_starts`, or true in `suspended`. The plan `default` selects the limits' own numbers".to_owned());
    }
    let entry = |setting| v1::ImportedOverride {
        content: Some(v1::Override {
            setting: Some(setting),
            ..common.clone()
        }),
        kind: kind.map(str::to_owned),
    };
    Ok(settings.into_iter().flatten().map(entry).collect())
}

/// Returns the row's setting of a limit, and the kind of its numbers.
fn limit(row: &Row) -> Result<(Option<Setting>, Option<&'static str>), String> {
    let kinds = ["rate", "quota", "concurrent"].into_iter();
    let mut numbers = Vec::from_iter(kinds.filter_map(|kind| Some((Some(kind), row.text(kind)?))));
    numbers.extend(row.flag("unlimited")?.then_some((None, "unlimited")));
    match (row.text("limit"), &numbers[..]) {
        (None, []) => Ok((None, None)),
        (None, _) => Err("the row has numbers, but no `limit`".to_owned()),
        (Some(name), &[(kind, numbers)]) => {
            let limit = v1::LimitOverride {
                name: name.to_owned(),
                numbers: numbers.to_owned(),
            };
            Ok((Some(Setting::Limit(limit)), kind))
        }
        (Some(_), _) => Err(
            "`limit` needs exactly one of `rate`, `quota`, `concurrent` and `unlimited`".to_owned(),
        ),
    }
}
