//! The arguments of `weir key import` and `weir customer import`.

use clap::Args;

use crate::source::Source;

#[derive(Args, Debug)]
pub(crate) struct Import {
    /// A file in CSV with a header, or with one JSON object on each line; - is standard input.
    #[arg(value_name = "FILE")]
    pub(crate) source: Source,
    /// Check all rows and count the changes, but store nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
}
