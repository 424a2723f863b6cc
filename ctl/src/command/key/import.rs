//! `weir key import`. Only the hash of a key leaves this process.

use std::process::ExitCode;

use weir_language::quantity;
use weir_model::requests::{ApiKey, ImportReport};
use weir_proto::admin::v1;
use weir_system::unix_time;

use super::{
    secret::{self, MAX_INPUT_BYTES, MIN_SAFE_BYTES},
    state,
    store::Store,
};
use crate::{
    author::author,
    cli::{Cli, ImportKeys},
    command::import,
    sheet::{Columns, Row, Sheet},
};

const COLUMNS: Columns = Columns {
    required: &["auth", "customer", "key"],
    optional: &["plan", "scopes", "expires"],
    aliases: &[
        ("api_key", "key"),
        ("scope", "scopes"),
        ("exp", "expires"),
        ("expires_at", "expires"),
        ("expires_at_seconds", "expires"),
    ],
    end: "expires",
    further: state::kind_of,
    remedies: &[(
        "auth",
        "add it, with the name of an [[auth]] with api_keys in each row",
    )],
};

pub(super) fn run(
    cli: &Cli,
    store: &Store<'_>,
    arguments: &ImportKeys,
) -> anyhow::Result<ExitCode> {
    let ImportKeys {
        import: arguments,
        revive,
    } = arguments;
    let now_seconds = unix_time().as_secs();
    let mut short = 0;
    let mut sheet = Sheet::read(&arguments.source, &COLUMNS, |row| {
        short += usize::from(row.intact("key")?.len() < MIN_SAFE_BYTES);
        Ok(vec![entry(row, now_seconds)?])
    })?;
    let ends = sheet
        .entries
        .iter()
        .filter_map(|entry| entry.key.as_ref()?.expires_at_seconds);
    let expired = ends.filter(|end| *end <= now_seconds).count();
    let warnings = &mut sheet.report.warnings;
    if short > 0 {
        warnings.push(format!("keys of fewer than {MIN_SAFE_BYTES} characters, which may be guessed from their hashes: {short}"));
    }
    if expired > 0 {
        warnings.push(format!(
            "keys that have expired already, and get 401: {expired}"
        ));
    }
    let ids = sheet.entries.iter().map(id_of);
    let rows = Vec::from_iter(sheet.lines.iter().copied().zip(ids));
    import::run(
        cli,
        arguments,
        "API key",
        store.subject(),
        sheet,
        |keys, dry_run| {
            let mut reply = store.import(v1::ImportRequest {
                keys,
                dry_run,
                revive: *revive,
                author: author(),
                ..v1::ImportRequest::default()
            })?;
            reply
                .warnings
                .extend(warn_of_skipped(&reply.skipped, &rows));
            Ok(reply)
        },
    )
}

fn id_of(entry: &v1::ImportedKey) -> String {
    let hash = entry.key.as_ref().and_then(|key| key.hash.as_array());
    hash.map(ApiKey::id_of).unwrap_or_default()
}

/// Names the first rows at the `skipped` positions. `rows` has the line and the id of each entry.
fn warn_of_skipped(skipped: &[u32], rows: &[(u32, String)]) -> Vec<String> {
    let (first, further) = skipped.split_at(skipped.len().min(ImportReport::MAX_PROBLEMS));
    let first = first
        .iter()
        .filter_map(|&position| rows.get(position as usize));
    let mut warnings = Vec::from_iter(first.map(|(line, id)| {
        format!("line {line} is skipped, since its key {id} was revoked; --revive stores it again")
    }));
    if !further.is_empty() {
        warnings.push(format!(
            "further rows with revoked keys are skipped: {}; --json lists all lines",
            further.len()
        ));
    }
    warnings
}

fn entry(row: &Row, now_seconds: u64) -> Result<v1::ImportedKey, String> {
    let key = row.intact("key")?;
    // Anyone could guess a key such as `NULL` or `false`.
    if row.has_placeholder("key") || row.flag("key").is_ok() {
        return Err("the row has no `key`, but only a placeholder".to_owned());
    }
    state::check(row)?;
    if secret::is_masked(key) {
        return Err(
            "`key` is masked; export the whole keys, or give these customers new ones".to_owned(),
        );
    }
    if !secret::is_key(key) {
        return Err(format!(
            "`key` is not a word of at most {MAX_INPUT_BYTES} printable ASCII characters"
        ));
    }
    let lifetime = row
        .text("expires")
        .and_then(|text| quantity::duration(text).ok())
        .filter(|time| time.as_secs() > 0);
    let expires_at_seconds = match lifetime {
        Some(time) => Some(now_seconds.saturating_add(time.as_secs())),
        None => row.end_ms("expires")?.map(|ms| ms / 1_000),
    };
    let auth = row
        .intact("auth")
        .map_err(|cause| cause + &COLUMNS.remedy("auth"))?;
    Ok(v1::ImportedKey {
        key: Some(v1::ApiKey {
            hash: secret::hash(key).into(),
            auth: auth.to_owned(),
            customer: row.name("customer")?.to_owned(),
            plan: row.text("plan").map(str::to_owned),
            scopes: scopes(row),
            created_at_seconds: now_seconds,
            expires_at_seconds,
        }),
        has_relative_end: lifetime.is_some(),
    })
}

/// Reads words, or a list such as `{read,write}` or `["read", "write"]`.
fn scopes(row: &Row) -> Vec<String> {
    let cell = row
        .text("scopes")
        .filter(|_| !row.has_placeholder("scopes"))
        .unwrap_or_default();
    let within = |open, close| cell.strip_prefix(open)?.strip_suffix(close);
    let words = match within('{', '}').or_else(|| within('[', ']')) {
        Some(list) => list.replace(['"', '\''], ""),
        None => cell.to_owned(),
    };
    words
        .split([',', ';'])
        .flat_map(str::split_whitespace)
        .map(str::to_owned)
        .collect()
}
