//! `weir key add`, `list` and `revoke`. A key is made here, and only its hash leaves this process.

use std::{process::ExitCode, time::UNIX_EPOCH};

use anyhow::{anyhow, ensure};
use aws_lc_rs::{digest, rand};
use serde::Serialize;
use weir_model::requests::ApiKey;

use super::{file::KeysFile, store::Store};
use crate::{
    cli::{AddKey, Cli, KeyCommand, Keys},
    command::print_json,
    number::ago,
    table::{Align, Cell, Table, output_has_colour},
};

/// The start of every key, by which scanners for leaked secrets can find it.
const PREFIX: &str = "weir_";
/// Random bytes in a key. Nobody can search that many values, so a fast hash is enough.
const SECRET_BYTES: usize = 24;

/// A key in the output of `--json`.
#[derive(Serialize)]
struct Shown<'k> {
    id: String,
    /// The key itself, only when it is new.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'k str>,
    #[serde(flatten)]
    record: &'k ApiKey,
}

impl<'k> Shown<'k> {
    fn of(record: &'k ApiKey) -> Self {
        let (id, key) = (record.id(), None);
        Self { id, key, record }
    }
}

pub(in crate::command) fn run(cli: &Cli, arguments: &Keys) -> anyhow::Result<ExitCode> {
    let store = match &arguments.file {
        Some(file) => Store::File(KeysFile::beside(file)?),
        None => Store::Fleet(cli),
    };
    match &arguments.command {
        KeyCommand::Add(arguments) => add(cli, &store, arguments),
        KeyCommand::List => list(cli, &store),
        KeyCommand::Revoke { target, customer } => {
            revoke(cli, &store, target.trim(), customer.as_deref())
        }
    }?;
    Ok(ExitCode::SUCCESS)
}

fn hash(key: &str) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, key.as_bytes()).as_ref());
    hash
}

fn add(cli: &Cli, store: &Store<'_>, arguments: &AddKey) -> anyhow::Result<()> {
    let mut secret = [0; SECRET_BYTES];
    rand::fill(&mut secret).map_err(|_| anyhow!("the system has no random numbers"))?;
    let key = PREFIX.to_owned() + &secret.map(|byte| format!("{byte:02x}")).concat();
    let scopes = arguments
        .scopes
        .iter()
        .flat_map(|scopes| scopes.split_whitespace());
    let record = ApiKey {
        hash: hash(&key),
        auth: arguments.auth.clone(),
        customer: arguments.customer.clone(),
        plan: arguments.plan.clone(),
        scopes: scopes.map(str::to_owned).collect(),
        created_at_seconds: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
    };
    store.add(record.clone())?;
    warn_of_unused(store, &record.scopes);
    if cli.json {
        let key = Some(key.as_str());
        return print_json(&Shown {
            key,
            ..Shown::of(&record)
        });
    }
    println!("{key}");
    eprintln!(
        "added key {} for {}; it cannot be shown again",
        record.id(),
        owner(&record)
    );
    Ok(())
}

/// Names scopes that no route needs. They are no error, since the route may follow.
fn warn_of_unused(store: &Store<'_>, scopes: &[String]) {
    let Some(requests) = scopes.first().and_then(|_| store.requests()) else {
        return;
    };
    let is_used = |scope| {
        requests
            .routes
            .iter()
            .any(|route| route.scopes.contains(scope))
    };
    for scope in scopes.iter().filter(|scope| !is_used(scope)) {
        eprintln!("weir: warning: no route has the scope {scope:?}");
    }
}

fn owner(key: &ApiKey) -> String {
    format!("{}/{}", key.auth, key.customer)
}

fn list(cli: &Cli, store: &Store<'_>) -> anyhow::Result<()> {
    let mut keys = store.list()?;
    keys.sort_by_cached_key(|key| (owner(key), key.created_at_seconds));
    if cli.json {
        return print_keys("keys", &keys);
    }
    if keys.is_empty() {
        println!("no API keys yet; create one with `weir key add AUTH CUSTOMER`");
        return Ok(());
    }
    let columns = ["ID", "AUTH", "CUSTOMER", "PLAN", "SCOPES", "CREATED"];
    let mut table = Table::new(
        &columns.map(|name| (name, Align::Left)),
        output_has_colour(),
    );
    for key in keys {
        let created_at_ms = key.created_at_seconds.saturating_mul(1_000).cast_signed();
        let (id, plan) = (key.id(), key.plan.unwrap_or_default());
        let cells = [
            id,
            key.auth,
            key.customer,
            plan,
            key.scopes.join(","),
            ago(created_at_ms),
        ];
        table.row(cells.map(Cell::or_missing));
    }
    print!("{table}");
    Ok(())
}

fn revoke(
    cli: &Cli,
    store: &Store<'_>,
    target: &str,
    customer: Option<&str>,
) -> anyhow::Result<()> {
    // A key is replaced by its id, so that no message contains it.
    let target = match customer {
        Some(customer) => format!("{target}/{customer}"),
        None if target.starts_with(PREFIX) => ApiKey::id_of(&hash(target)),
        None => target.to_owned(),
    };
    let mut keys = store.list()?;
    keys.retain(|key| key.id().eq_ignore_ascii_case(&target) || owner(key) == target);
    ensure!(
        !keys.is_empty(),
        "no key has the id or the owner {target:?}; `weir key list` shows them"
    );
    store.revoke(&keys)?;
    if cli.json {
        return print_keys("revoked", &keys);
    }
    for key in &keys {
        println!("revoked key {} of {}", key.id(), owner(key));
    }
    Ok(())
}

fn print_keys(name: &str, keys: &[ApiKey]) -> anyhow::Result<()> {
    let keys: Vec<Shown<'_>> = keys.iter().map(Shown::of).collect();
    print_json(&serde_json::json!({ name: keys }))
}
