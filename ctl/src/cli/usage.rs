//! The command line of `weir usage`.

use std::{fmt, str::FromStr};

use clap::Args;

use crate::{log_time::Time, source::Source};

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  weir usage edge-*/usage.log --month 2026-12\n  \
                  zcat -f usage.log* | weir usage - --month 2026-12 --csv > december.csv\n\n\
                  There is one row for each customer, plan and route. A record that appears twice counts once. \
                  Skipped lines and missing records are named on standard error."
)]
pub(crate) struct Usage {
    /// The files of `[log] usage` of all gates, in any order; - for standard input.
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<Source>,
    /// Count only this month of UTC time [default: all records].
    #[arg(long, value_name = "YYYY-MM")]
    pub(crate) month: Option<Month>,
    /// Print CSV for a spreadsheet instead of a table.
    #[arg(long, conflicts_with = "json")]
    pub(crate) csv: bool,
}

/// A number of months since the year 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Month(pub(crate) u64);

impl FromStr for Month {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let start = Time::parse(&format!("{}-01T00:00:00Z", text.trim()));
        Ok(Self(
            start
                .ok_or("expected a year and a month, such as 2026-12")?
                .month,
        ))
    }
}

impl fmt::Display for Month {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:02}", self.0 / 12, self.0 % 12 + 1)
    }
}
