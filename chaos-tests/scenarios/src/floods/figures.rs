//! Results of the benchmark, and their table. No I/O.

use serde::Serialize;
use weir_plot::thousands;

/// The result of one limiter in one flood.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Cell {
    pub(super) row: String,
    pub(super) column: String,
    #[serde(flatten)]
    pub(super) figures: Figures,
}

/// Figures over the whole flood. Those that a row does not measure are `None`.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Figures {
    /// Packets that were really sent, of all classes.
    pub offered_per_second: f64,
    /// Packets of established clients that passed, or their queries that were answered.
    pub established_percent: Option<f64>,
    /// The same in the last minute, or in the second half of a flood of less than two minutes.
    pub established_at_end_percent: Option<f64>,
    pub newcomers_percent: Option<f64>,
    pub budget_used_percent: Option<f64>,
    /// Median time until a newcomer is protected; `None` if most never were.
    pub newcomer_protected_seconds: Option<f64>,
    pub banned: Option<Bans>,
}

/// Numbers of sources that are banned at the end.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Bans {
    pub forged_clients: u32,
    pub strangers: u32,
    /// Number of sources of each kind that exceeded their limit.
    pub of_each: u32,
}

/// Returns a part of a whole in per cent; `None` if the whole is empty.
pub(super) fn percent(part: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| 100.0 * part / whole)
}

/// Returns a table with one line for each cell.
pub(crate) fn table(cells: &[Cell]) -> String {
    let line = |row: &str, column: &str, values: [String; 6]| {
        let values = values.map(|value| format!("{value:>13}")).concat();
        format!("{row:<13}{column:<10}{values}\n")
    };
    let head = [
        "packets/s",
        "established",
        "at the end",
        "newcomers",
        "protected in",
        "budget used",
    ];
    let mut text = line("flood", "limiter", head.map(str::to_owned));
    let shown = |value: Option<f64>, unit| {
        value.map_or("-".to_owned(), |value| format!("{value:.1} {unit}"))
    };
    for Cell {
        row,
        column,
        figures,
    } in cells
    {
        let values = [
            thousands(figures.offered_per_second),
            shown(figures.established_percent, "%"),
            shown(figures.established_at_end_percent, "%"),
            shown(figures.newcomers_percent, "%"),
            shown(figures.newcomer_protected_seconds, "s"),
            shown(figures.budget_used_percent, "%"),
        ];
        text += &line(row, column, values);
        if let Some(Bans {
            forged_clients,
            strangers,
            of_each,
        }) = figures.banned
        {
            text += &format!(
                "    banned: {forged_clients} of {of_each} forged clients, {strangers} of {of_each} strangers\n"
            );
        }
    }
    text
}
