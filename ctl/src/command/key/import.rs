//! `weir key import`. Only the hash of a key leaves this process.

use weir_language::quantity;
use weir_proto::admin::v1;
use weir_system::unix_time;

use super::{
    secret::{self, MAX_INPUT_BYTES, MIN_SAFE_BYTES},
    store::Store,
};
use crate::{
    author::author,
    cli::{Cli, Import},
    command::import,
    sheet::{Columns, Row, Sheet},
};

const COLUMNS: Columns = Columns {
    required: &["auth", "customer", "key"],
    optional: &["plan", "scopes", "expires"],
    aliases: &[
        ("api_key", "key"),
        ("scope", "scopes"),
        ("expires_at", "expires"),
        ("expires_at_seconds", "expires"),
    ],
    end: "expires",
};

pub(super) fn run(cli: &Cli, store: &Store<'_>, arguments: &Import) -> anyhow::Result<()> {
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
    import::run(cli, arguments, "API key", sheet, |keys| {
        store.import(v1::ImportRequest {
            keys,
            dry_run: arguments.dry_run,
            author: author(),
            ..v1::ImportRequest::default()
        })
    })
}

fn entry(row: &Row, now_seconds: u64) -> Result<v1::ImportedKey, String> {
    let key = row.intact("key")?;
    // Anyone could guess a key such as `NULL` or `false`.
    if row.has_placeholder("key") || row.flag("key").is_ok() {
        return Err("the row has no `key`, but only a placeholder".to_owned());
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
    let scopes = row
        .verbatim("scopes")
        .split([',', ';'])
        .flat_map(str::split_whitespace);
    Ok(v1::ImportedKey {
        key: Some(v1::ApiKey {
            hash: secret::hash(key).into(),
            auth: row.intact("auth")?.to_owned(),
            customer: row.intact("customer")?.to_owned(),
            plan: row.text("plan").map(str::to_owned),
            scopes: scopes.map(str::to_owned).collect(),
            created_at_seconds: now_seconds,
            expires_at_seconds,
        }),
        has_relative_end: lifetime.is_some(),
    })
}
