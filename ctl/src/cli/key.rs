//! The command line of `weir key`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use weir_language::quantity;

use super::import::Import;

#[derive(Args, Debug)]
pub(crate) struct Keys {
    /// The requests file of `weir gate`, instead of a fleet. The keys of edge.toml are in edge.keys.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: KeyCommand,
}

#[derive(Subcommand, Debug)]
pub(crate) enum KeyCommand {
    /// Create an API key and print it. Only its hash is stored, so it cannot be shown again.
    #[command(
        after_help = "Examples:\n  weir key add partners acme --plan gold --scopes orders\n  \
                      weir key add partners acme --expires 90day --from-stdin < key.txt\n  \
                      weir key add partners acme --file edge.toml   for `weir gate edge.toml`"
    )]
    Add(AddKey),
    /// Store the keys that customers have already, from CSV or JSON lines.
    #[command(after_help = "Example: weir key import keys.csv --dry-run\n\n\
                      The columns are auth, customer and key, and optionally plan, scopes and expires.\n\
                      A file with a wrong row changes nothing. The same command finishes an interrupted import.\n\
                      Keys that were revoked are skipped; the last 100,000 are remembered.")]
    Import(ImportKeys),
    /// List the API keys with their ids.
    #[command(after_help = "Example: weir key list --json | jq '.keys[].customer'")]
    List,
    /// Revoke API keys. Within a second all gates refuse them with 401.
    #[command(
        after_help = "Examples:\n  weir key revoke 3f2a9c01b7de    one key, by its id\n  \
                      weir key revoke partners acme   all keys of a customer"
    )]
    Revoke {
        /// A key's id, the key itself, AUTH/CUSTOMER, or AUTH before a customer.
        #[arg(value_name = "ID")]
        target: String,
        /// The customer whose keys are revoked.
        #[arg(value_name = "CUSTOMER")]
        customer: Option<String>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct AddKey {
    /// The name of the auth entry with api_keys that accepts the key.
    #[arg(value_name = "AUTH")]
    pub(crate) auth: String,
    /// The customer's name. A customer may have several keys, which share its limits.
    #[arg(value_name = "CUSTOMER")]
    pub(crate) customer: String,
    /// A plan that a limit has, or "default" for the limits' own numbers.
    #[arg(long, value_name = "PLAN")]
    pub(crate) plan: Option<String>,
    /// The scopes that the key grants, separated by commas.
    #[arg(long, alias = "scope", value_name = "SCOPES", value_delimiter = ',')]
    pub(crate) scopes: Vec<String>,
    /// Store the key on standard input, which the customer has already, instead of a new one.
    #[arg(long)]
    pub(crate) from_stdin: bool,
    /// The time after which the key gets 401, in s, min, h or day, such as 90day.
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    pub(crate) expires: Option<Duration>,
}

#[derive(Args, Debug)]
pub(crate) struct ImportKeys {
    #[command(flatten)]
    pub(crate) import: Import,
    /// Also store the keys that were revoked, so that they work again.
    #[arg(long)]
    pub(crate) revive: bool,
}

pub(super) fn lifetime(text: &str) -> Result<Duration, String> {
    match quantity::duration(text) {
        Ok(time) if time.as_secs() > 0 => Ok(time),
        _ => Err("expected a duration of at least 1s, such as 12h or 90day".to_owned()),
    }
}
