//! The arguments of `weir tail`.

use clap::Args;
use weir_model::prefix::Prefix;

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  weir tail\n  \
    weir tail --limit each-client --client 198.51.100.0/24\n  \
    weir tail --customer partners/acme --json\n\n\
    Times are in UTC. Beyond about 100 refusals a second it prints a sample, and says so on standard error. Filters \
    apply before that. With --json it prints a line for each refusal.")]
pub(crate) struct Tail {
    /// Print only the refusals of this route or action.
    #[arg(long, value_name = "NAME")]
    pub(crate) route: Option<String>,
    /// Print only the refusals by this limit.
    #[arg(long, value_name = "NAME")]
    pub(crate) limit: Option<String>,
    /// Print only the refusals of this customer.
    #[arg(long, value_name = "[AUTH/]NAME")]
    pub(crate) customer: Option<String>,
    /// Print only the refusals of this client's address, or of this network.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) client: Option<Prefix>,
    /// End after this number of refusals.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) count: Option<u64>,
}
