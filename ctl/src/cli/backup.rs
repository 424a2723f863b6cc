//! The command lines of `weir backup` and `weir restore`.

use std::path::PathBuf;

use clap::Args;

use crate::source::Source;

#[derive(Args, Debug)]
#[command(after_help = "Example: weir backup edge-$(date +%F).json\n\n\
                  The file contains secrets, so only its owner may read it. The counters of request \
                  limits are not in it: they are on the gates' disks.")]
pub(crate) struct Backup {
    /// The file to write or replace; - for standard output.
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  weir restore edge.json           add what the fleet lacks\n  \
                  weir restore edge.json --force   also replace what differs\n\n\
                  If data of the fleet would be replaced, the first form lists it, changes nothing, and \
                  exits with 1."
)]
pub(crate) struct Restore {
    /// A file from `weir backup`; - for standard input.
    #[arg(value_name = "FILE")]
    pub(crate) file: Source,
    /// Replace data of the fleet that differs from the backup, accept revoked API keys again, and renew lifted bans.
    #[arg(long)]
    pub(crate) force: bool,
}
