//! The arguments of `bench floods`.

use clap::{Args, ValueEnum, value_parser};

/// Longest flood, which is a day.
const MAX_SECONDS: u64 = 86_400;

/// The options of `bench floods`.
#[derive(Debug, Args)]
pub struct Floods {
    /// Run only these floods [default: all except `bans`]
    #[arg(long, value_delimiter = ',')]
    pub rows: Vec<Row>,
    /// Run only these limiters. They run side by side [default: all]
    #[arg(long, value_delimiter = ',')]
    pub columns: Vec<Column>,
    /// Duration of each flood in seconds
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(20..=MAX_SECONDS))]
    pub seconds: u64,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

/// A kind of flood.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Row {
    /// Random sources send 10 times the budget
    #[value(name = "random-10")]
    Random10,
    /// Random sources send 100 times the budget
    #[value(name = "random-100")]
    Random100,
    /// The networks of one IPv6 /48 send 100 times the budget
    OneNetwork,
    /// 100,000 addresses send 10 times the budget
    ManyBots,
    /// 2,000 bots send 10 times the budget
    Bots,
    /// The same bots have sent 0.4 times the budget before the flood
    KnownBots,
    /// The same bots have also begun before the clients
    OlderBots,
    /// Half of a flood of 10 times the budget forges a tenth of the clients
    Forged,
    /// nsd answers dnsperf on three hosts, while random sources send 10 times the budget
    Dns,
    /// Forged clients and strangers exceed a limit with `ban_for`, after eleven calm minutes
    Bans,
}

/// A limiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Column {
    /// Weir with `prefer = "known"`
    Known,
    /// Weir without that key
    Weir,
    /// nftables at netdev ingress
    Nftables,
    /// The match `hashlimit` in the raw table of iptables
    Hashlimit,
}

impl Floods {
    /// Returns the rows to run.
    pub fn rows(&self) -> Vec<Row> {
        let is_wanted = |row: &Row| match self.rows.as_slice() {
            [] => *row != Row::Bans,
            rows => rows.contains(row),
        };
        Row::value_variants()
            .iter()
            .copied()
            .filter(is_wanted)
            .collect()
    }

    /// Returns the columns to run in a row. Only Weir has `ban_for`.
    pub fn columns(&self, row: Row) -> Vec<Column> {
        let is_wanted = |column: &Column| {
            (self.columns.is_empty() || self.columns.contains(column))
                && (row != Row::Bans || matches!(column, Column::Known | Column::Weir))
        };
        Column::value_variants()
            .iter()
            .copied()
            .filter(is_wanted)
            .collect()
    }

    /// Fails if a row has no limiter to run.
    pub fn check(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.rows()
                .into_iter()
                .all(|row| !self.columns(row).is_empty()),
            "the row `bans` needs the column `known` or `weir`"
        );
        Ok(())
    }
}

/// Returns the name of a row or a column on the command line.
pub fn name(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value
        .map(|value| value.get_name().to_owned())
        .unwrap_or_default()
}
