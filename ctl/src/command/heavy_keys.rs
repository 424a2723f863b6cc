//! The heaviest keys of request limits, as a part of `weir limits --top`.

use weir_traffic::{
    figures::Figures,
    number::{grouped, percent},
};

use crate::table::{Align, Cell, Table, output_has_colour};

/// Prints the most refused keys and the nearest ones, if the gates have sent any summaries.
pub(super) fn print(figures: &Figures) {
    let mut refused = Vec::new();
    let mut nearest = Vec::new();
    for (name, limit) in &figures.limits {
        let Some(top) = &limit.top else { continue };
        let name = if limit.is_shadow {
            format!("{name} (shadow)")
        } else {
            name.clone()
        };
        let rest = (top.unlisted() > 0).then(|| ("(all others)", top.unlisted()));
        for (key, refusals) in top
            .refused
            .iter()
            .map(|one| (&*one.key, one.refusals))
            .chain(rest)
        {
            refused.push([
                name.clone(),
                grouped(refusals),
                percent(refusals as f64 / top.refusals as f64),
                key.to_owned(),
            ]);
        }
        for one in &top.nearest {
            let used = format!(
                "{} of {}",
                grouped(one.used.into()),
                grouped(one.capacity.into())
            );
            nearest.push([name.clone(), used, percent(one.part()), one.key.clone()]);
        }
    }
    if figures.limits.values().any(|limit| limit.top.is_some()) {
        section("most refused keys", "REFUSALS", refused);
        section("other keys nearest to their limit", "USED", nearest);
    }
}

/// Prints a table whose keys come last, so that a long one moves no other column.
fn section(title: &str, amount: &'static str, rows: Vec<[String; 4]>) {
    print!("\n{title}, in the last 1 to 2 minutes:");
    if rows.is_empty() {
        return println!(" none");
    }
    let columns = [
        ("REQUEST LIMIT", Align::Left),
        (amount, Align::Right),
        ("PART", Align::Right),
        ("KEY", Align::Left),
    ];
    let mut table = Table::new(&columns, output_has_colour());
    rows.into_iter()
        .for_each(|row| table.row(row.map(Cell::from)));
    print!("\n{table}");
}
