//! `weir customer set`, `unset`, `show` and `list`.

use std::{collections::BTreeMap, path::Path, process::ExitCode};

use anyhow::{Context as _, ensure};
use serde::Serialize;
use weir_model::{
    customer_report::{CustomerReport, OverrideReport},
    requests::Per,
    time::millis,
};
use weir_proto::{
    admin::v1::{self, r#override::Setting},
    gate::v1::{CustomerQuestion, gate_question::Kind},
    regions::v1::Subject,
};
use weir_system::unix_ms;

use super::{import, store::Store, text};
use crate::{
    author::author,
    cli::{Cli, CustomerCommand, Customers, SetOverrides, UnsetOverrides},
    command::{
        changed::Changed,
        questions, regions,
        unclear::{OrAdvise as _, REPEAT},
        warn,
    },
    records_file::RecordsFile,
};

/// The output of `--json`: the overrides that were set, removed or listed.
#[derive(Serialize)]
struct Listing {
    ok: bool,
    overrides: Vec<OverrideReport>,
    warnings: Vec<String>,
}

pub(in crate::command) fn run(cli: &Cli, arguments: &Customers) -> anyhow::Result<ExitCode> {
    let store = arguments
        .file
        .as_deref()
        .map_or(Store::Fleet(cli), Store::File);
    match &arguments.command {
        CustomerCommand::Set(arguments) => print(
            cli,
            store.subject(),
            store.set(to_set(arguments)).or_advise(REPEAT)?,
            text::set,
        ),
        CustomerCommand::Unset(arguments) => print(
            cli,
            store.subject(),
            store.unset(to_unset(arguments)).or_advise(REPEAT)?,
            text::removed,
        ),
        CustomerCommand::Import(arguments) => import::run(cli, store, arguments),
        CustomerCommand::List => print(cli, None, store.list()?, text::list),
        CustomerCommand::Show { customer, plan } => show(
            cli,
            store,
            CustomerQuestion {
                customer: customer.clone(),
                plan: plan.clone(),
            },
        )
        .map(|()| ExitCode::SUCCESS),
    }
}

fn to_set(arguments: &SetOverrides) -> v1::SetOverridesRequest {
    let limits = BTreeMap::from_iter(arguments.limit.clone()).into_iter();
    let settings = (arguments.plan.clone().map(Setting::Plan).into_iter())
        .chain(arguments.suspend.then_some(Setting::Suspended(true)))
        .chain(arguments.month_starts.map(Setting::MonthStarts))
        .chain(limits.map(|(name, numbers)| Setting::Limit(v1::LimitOverride { name, numbers })));
    let ends_at_ms = arguments
        .lifetime
        .map(|time| unix_ms().saturating_add(millis(time)));
    let overrides = settings.map(|setting| v1::Override {
        customer: arguments.customer.clone(),
        setting: Some(setting),
        reason: arguments.reason.clone().unwrap_or_default(),
        ends_at_ms,
        verbatim: arguments.verbatim,
        ..v1::Override::default()
    });
    v1::SetOverridesRequest {
        overrides: overrides.collect(),
        author: author(),
    }
}

fn to_unset(arguments: &UnsetOverrides) -> v1::UnsetOverridesRequest {
    v1::UnsetOverridesRequest {
        customer: arguments.customer.clone(),
        plan: arguments.plan,
        suspension: arguments.suspend,
        limits: arguments.limit.clone(),
        month_starts: arguments.month_starts,
        all: arguments.all,
        author: author(),
    }
}

fn print(
    cli: &Cli,
    subject: Option<Subject>,
    reply: v1::OverridesReply,
    text: fn(&[OverrideReport]) -> String,
) -> anyhow::Result<ExitCode> {
    let listing = Listing {
        ok: true,
        overrides: reply.overrides.into_iter().map(Into::into).collect(),
        warnings: reply.warnings,
    };
    for warning in &listing.warnings {
        warn(cli, warning);
    }
    if !cli.json {
        print!("{}", text(&listing.overrides));
    }
    Changed::new(cli, subject).finish(|ok| Listing { ok, ..listing })
}

fn show(cli: &Cli, store: Store<'_>, question: CustomerQuestion) -> anyhow::Result<()> {
    let question = Kind::Customer(question);
    let own = match store {
        Store::File(_) => {
            let gate = questions::gate_of_file(cli).with_context(|| {
                format!(
                    "{}. `weir customer list` shows the overrides without a gate",
                    questions::NO_GATE_OF_USER
                )
            })?;
            questions::reply_at(cli, &gate, question.clone())
        }
        Store::Fleet(_) => questions::reply_to(cli, question.clone()),
    };
    let (reply, counters) = regions::with_counters(cli, &question, own)?;
    let report: anyhow::Result<CustomerReport> =
        serde_json::from_str(&reply.json).context("the gate is newer than this `weir`; use --json");
    if let (Store::File(path), Ok(report)) = (store, &report) {
        check_same_limits(path, report)?;
    }
    if cli.json {
        println!("{}", crate::command::printable_json(&reply.json));
    } else {
        print!("{}{counters}", text::customer(&report?));
    }
    Ok(())
}

/// Returns an error if the report is of a gate with another requests file, as far as its limits show that.
fn check_same_limits(path: &Path, report: &CustomerReport) -> anyhow::Result<()> {
    let requests = RecordsFile::of_overrides(path)?.requests()?;
    let own = requests
        .limits
        .iter()
        .filter(|limit| limit.per.contains(&Per::Customer));
    ensure!(
        own.map(|limit| &limit.name)
            .eq(report.limits.iter().map(|limit| &limit.name)),
        "the gate that answers has other limits than {}; reload it, or name the right gate with --address",
        path.display()
    );
    Ok(())
}
