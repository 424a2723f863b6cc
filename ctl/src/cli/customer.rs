//! The command line of `weir customer`.

use std::{path::PathBuf, time::Duration};

use clap::{ArgGroup, Args, Subcommand};
use weir_model::requests::Setting;

use super::{import::Import, key::lifetime};

#[derive(Args, Debug)]
pub(crate) struct Customers {
    /// The requests file of `weir gate`, instead of a fleet. The overrides of edge.toml are in edge.customers.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: CustomerCommand,
}

#[derive(Subcommand, Debug)]
pub(crate) enum CustomerCommand {
    /// Give a customer another plan or other numbers, or suspend it. All gates follow within a second.
    #[command(
        after_help = "Examples:\n  weir customer set partners/acme --plan gold\n  \
                      weir customer set partners/acme --limit exports=\"250k requests/month\" --for 30day\n  \
                      weir customer set partners/acme --month-starts 17\n  \
                      weir customer set partners/acme --suspend --reason \"unpaid invoice\"\n\n\
                      A quota keeps its count when its numbers change."
    )]
    Set(SetOverrides),
    /// Remove overrides of a customer.
    #[command(after_help = "Example: weir customer unset partners/acme --limit exports")]
    Unset(UnsetOverrides),
    /// Set the overrides of many customers, from CSV or JSON lines.
    #[command(
        after_help = "Example: weir customer import customers.csv --dry-run\n\n\
                      The columns are customer, and any of plan, suspended, month_starts, reason, ends_at_ms, and\n\
                      limit with one of rate, quota, concurrent and unlimited.\n\
                      A file with a wrong row changes nothing. The same command finishes an interrupted import."
    )]
    Import(Import),
    /// Show a customer's plan, its overrides, and its use of each limit. This needs a running gate.
    #[command(after_help = "Example: weir customer show partners/acme")]
    Show {
        /// The customer as AUTH/NAME, or as the calls of actions name it.
        #[arg(value_name = "CUSTOMER")]
        customer: String,
        /// The plan in the customer's tokens or calls, which the gate does not know.
        #[arg(long, value_name = "PLAN")]
        plan: Option<String>,
    },
    /// List the overrides of all customers, and mark those that no longer fit the requests file.
    #[command(after_help = "Example: weir customer list --json | jq '.overrides[].customer'")]
    List,
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("settings").required(true).multiple(true)))]
pub(crate) struct SetOverrides {
    /// The customer as AUTH/NAME, or as the calls of actions name it.
    #[arg(value_name = "CUSTOMER")]
    pub(crate) customer: String,
    /// A plan that replaces the one of the customer's tokens, keys and calls. "default" selects the limits' own numbers.
    #[arg(long, value_name = "PLAN", group = "settings")]
    pub(crate) plan: Option<String>,
    /// The numbers for one limit, as a plan has them in the file, or "unlimited". It may be repeated.
    #[arg(long, value_name = "LIMIT=NUMBERS", value_parser = limit, group = "settings")]
    pub(crate) limit: Vec<(String, String)>,
    /// Refuse all requests of the customer with 403, and all its calls.
    #[arg(long, group = "settings")]
    pub(crate) suspend: bool,
    /// The day from 1 to 31 on which the customer's monthly quotas begin. A shorter month takes its last day.
    #[arg(long, value_name = "DAY", value_parser = day, group = "settings")]
    pub(crate) month_starts: Option<u32>,
    /// Accept a customer of calls whose name looks like a misspelt AUTH/NAME.
    #[arg(long)]
    pub(crate) verbatim: bool,
    /// The time after which these overrides end, in s, min, h or day, such as 30day.
    #[arg(long = "for", value_name = "DURATION", value_parser = lifetime)]
    pub(crate) lifetime: Option<Duration>,
    /// A note for other operators, of at most 64 bytes.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("settings").required(true).multiple(true)))]
pub(crate) struct UnsetOverrides {
    /// The customer as AUTH/NAME, or as the calls of actions name it.
    #[arg(value_name = "CUSTOMER")]
    pub(crate) customer: String,
    /// Return to the plan of the customer's tokens, keys and calls.
    #[arg(long, group = "settings")]
    pub(crate) plan: bool,
    /// Return to the plan's numbers for this limit. It may be repeated.
    #[arg(long, value_name = "LIMIT", group = "settings")]
    pub(crate) limit: Vec<String>,
    /// End the suspension.
    #[arg(long, group = "settings")]
    pub(crate) suspend: bool,
    /// Let the customer's monthly quotas begin on the first day again.
    #[arg(long, group = "settings")]
    pub(crate) month_starts: bool,
    /// Remove all overrides of the customer.
    #[arg(long, group = "settings")]
    pub(crate) all: bool,
}

fn day(text: &str) -> Result<u32, &'static str> {
    let day = text.parse().ok().filter(|day| Setting::DAYS.contains(day));
    day.map(u32::from)
        .ok_or("expected a day as a number from 1 to 31, such as 17")
}

/// Quotation marks around the numbers arrive here if no shell has removed them.
fn limit(text: &str) -> Result<(String, String), &'static str> {
    let (name, numbers) = text
        .split_once('=')
        .ok_or("expected a name and numbers, such as exports=\"250k requests/month\"")?;
    Ok((
        name.trim().to_owned(),
        numbers.trim().trim_matches(['"', '\'']).to_owned(),
    ))
}
