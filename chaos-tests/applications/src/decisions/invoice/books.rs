//! The sums of each customer and action, as the service has booked them or as an invoice has them.

use std::collections::BTreeMap;

use serde_json::Value;

/// Amounts by customer, action and column of `weir usage`.
#[derive(Default)]
pub(super) struct Books(BTreeMap<(String, String, &'static str), u64>);

/// The columns that are compared. The service books none of the last three, so an invoice must have 0 there.
const COLUMNS: [&str; 7] = [
    "requests",
    "succeeded",
    "cost",
    "tokens",
    "estimated_tokens",
    "failed",
    "abandoned",
];

impl Books {
    /// Reads the output of `weir usage --json`.
    pub(super) fn of_invoice(invoice: &Value) -> Self {
        let mut books = Self::default();
        for row in invoice["rows"].as_array().expect("rows") {
            let [customer, action] = ["customer", "route"].map(|key| row[key].as_str().expect(key));
            for column in COLUMNS {
                books.add(
                    customer,
                    action,
                    column,
                    row[column].as_u64().expect(column),
                );
            }
        }
        books
    }

    pub(super) fn add(&mut self, customer: &str, action: &str, column: &'static str, amount: u64) {
        *self
            .0
            .entry((customer.to_owned(), action.to_owned(), column))
            .or_default() += amount;
    }

    /// Returns the sum of a column.
    pub(super) fn total(&self, column: &str) -> u64 {
        let entries = self.0.iter().filter(|((.., name), _)| *name == column);
        entries.map(|(_, amount)| amount).sum()
    }

    /// Returns each customer with its amount in a column for an action.
    pub(super) fn amounts(&self, action: &str, column: &str) -> impl Iterator<Item = (&str, u64)> {
        let entries = self
            .0
            .iter()
            .filter(move |(key, _)| key.1 == action && key.2 == column);
        entries.map(|((customer, ..), &amount)| (customer.as_str(), amount))
    }

    /// Describes each amount that is higher here than in other books.
    pub(super) fn excess_over(&self, other: &Self) -> Vec<String> {
        let excess = self.0.iter().filter_map(|(key, amount)| {
            let expected = other.0.get(key).unwrap_or(&0);
            (amount > expected).then(|| format!("{key:?}: {amount} against {expected}"))
        });
        excess.collect()
    }
}
