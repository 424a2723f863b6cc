//! The sums of worldwide limits, with the part of each region.

use std::fmt;

use serde::Serialize;

use crate::table::{Align, Cell, Table, output_has_colour};

/// The numbers of one limit in one region, or their sum.
pub(super) trait Part: Clone {
    /// The title of the column with the names of the limits.
    const SUBJECT: &'static str;
    const COLUMNS: &'static [(&'static str, Align)];

    /// Adds the numbers of another region.
    fn add(&mut self, other: &Self);

    fn cells(&self) -> Vec<String>;
}

/// Several limits. Their text is a table after an empty line, if there are any.
#[derive(Serialize)]
pub(super) struct Sums<P>(Vec<Sum<P>>);

#[derive(Serialize)]
struct Sum<P> {
    #[serde(flatten)]
    limit: Named<P>,
    regions: Vec<Named<P>>,
}

/// The numbers of a limit or of a region.
#[derive(Clone, Serialize)]
pub(super) struct Named<P> {
    pub(super) name: String,
    #[serde(flatten)]
    pub(super) numbers: P,
}

impl<P: Part> Sums<P> {
    /// Adds up the limits in the replies of regions.
    pub(super) fn new<T>(replies: &[(String, T)], limits: impl Fn(&T) -> &[Named<P>]) -> Self {
        let mut sums: Vec<Sum<P>> = Vec::new();
        for (region, reply) in replies {
            for limit in limits(reply) {
                let part = Named {
                    name: region.clone(),
                    numbers: limit.numbers.clone(),
                };
                match sums.iter_mut().find(|sum| sum.limit.name == limit.name) {
                    Some(sum) => {
                        sum.limit.numbers.add(&limit.numbers);
                        sum.regions.push(part);
                    }
                    None => sums.push(Sum {
                        limit: limit.clone(),
                        regions: vec![part],
                    }),
                }
            }
        }
        Self(sums)
    }

    /// Keeps the limits with these names.
    pub(super) fn retain(&mut self, names: &[&str]) {
        self.0.retain(|sum| names.contains(&&*sum.limit.name));
    }
}

impl<P: Part> fmt::Display for Sums<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(
            &[&[(P::SUBJECT, Align::Left)], P::COLUMNS].concat(),
            output_has_colour(),
        );
        let mut row = |name, numbers: &P| {
            table.row([name].into_iter().chain(numbers.cells()).map(Cell::from))
        };
        for Sum { limit, regions } in &self.0 {
            row(limit.name.clone(), &limit.numbers);
            for region in regions {
                row(format!("  {}", region.name), &region.numbers);
            }
        }
        write!(f, "\n{table}")
    }
}
