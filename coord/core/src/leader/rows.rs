//! The complete rows of the latest proposal to a member, as they are sent.

use alloc::vec::Vec;

use weir_model::{
    message::{Row, Shared},
    prefetch::{BATCH_SIZE, fetch},
    rows::Rows,
};

use crate::ledger::Entry;

/// The rows of the latest proposal to a member.
///
/// There are two copies that alternate. While the sender uses one, the other is updated with the
/// changes, which are far fewer than the rows.
#[derive(Clone, Debug)]
pub(crate) struct LatestRows {
    pub(crate) latest: Shared<Vec<Row>>,
    /// The unique number of `latest` among all rows of this leader.
    number: u64,
    before: Option<Before>,
}

/// The previous copy.
#[derive(Clone, Debug)]
struct Before {
    rows: Shared<Vec<Row>>,
    number: u64,
    /// The indexes, in order, at which the latest copy differs.
    changed: Vec<u32>,
}

impl LatestRows {
    /// Creates the rows from the latest entries in the ledger.
    pub(crate) fn new(number: u64, rows: Vec<Row>) -> Self {
        Self {
            latest: Shared::new(rows),
            number,
            before: None,
        }
    }

    /// Applies the changes of the next proposal, at most one for each row.
    pub(crate) fn change(&mut self, number: u64, mut changes: Vec<(usize, Entry)>) {
        if changes.is_empty() {
            return;
        }
        let (mut changed, mut spare) = (Vec::new(), None);
        if let Some(before) = self.before.take() {
            spare = up_to_date(before.rows, &before.changed, &self.latest);
            changed = before.changed;
        }
        let mut next = spare.unwrap_or_else(|| Shared::new(Vec::clone(&self.latest)));
        let rows = Shared::get_mut(&mut next).expect("no other owner");
        changes.sort_unstable_by_key(|(index, _)| *index);
        changed.clear();
        for some in changes.chunks(BATCH_SIZE) {
            fetch(some.iter().map(|(index, _)| rows[*index].amount.rate.0));
            for (index, entry) in some {
                rows[*index].amount = entry.amount;
                rows[*index].floor = entry.floor;
                changed.push(u32::try_from(*index).expect("fewer than 2^32 rows"));
            }
        }
        self.before = Some(Before {
            rows: core::mem::replace(&mut self.latest, next),
            number: core::mem::replace(&mut self.number, number),
            changed,
        });
    }

    /// Returns the rows in the form that is sent.
    pub(crate) fn rows(&self) -> Rows {
        let rows = Rows::numbered(self.number, self.latest.clone());
        match &self.before {
            Some(before) => rows.since(before.number, before.changed.clone()),
            None => rows,
        }
    }
}

/// Applies the changes to the previous copy; `None` if it is still being sent.
fn up_to_date(
    mut copy: Shared<Vec<Row>>,
    changed: &[u32],
    latest: &[Row],
) -> Option<Shared<Vec<Row>>> {
    let rows = Shared::get_mut(&mut copy)?;
    for some in changed.chunks(BATCH_SIZE) {
        let indexes = || some.iter().map(|index| *index as usize);
        fetch(indexes().map(|index| rows[index].amount.rate.0 ^ latest[index].amount.rate.0));
        for index in indexes() {
            rows[index] = latest[index];
        }
    }
    Some(copy)
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use weir_model::{Amount, UnitsPerSecond};

    use super::*;

    fn entry(rate: u64) -> Entry {
        Entry {
            amount: Amount {
                rate: UnitsPerSecond(rate),
                ..Amount::ZERO
            },
            floor: Amount::ZERO,
        }
    }

    fn rates(rows: &Rows) -> Vec<u64> {
        rows.iter().map(|row| row.amount.rate.0).collect()
    }

    #[test]
    fn sent_rows_stay_and_reported_changes_are_correct() {
        let mut latest = LatestRows::new(1, vec![Row::default(); 3]);
        // The sender keeps the previous rows, and sometimes older ones.
        let mut sent = vec![latest.rows()];
        let mut expected = vec![vec![0, 0, 0]];
        for number in 2..20 {
            let index = number as usize % 2 + 1;
            let mut rates_now = expected.last().unwrap().clone();
            (rates_now[index], rates_now[0]) = (number, 7 * number);
            latest.change(number, vec![(index, entry(number)), (0, entry(7 * number))]);
            let rows = latest.rows();
            let before = sent.last().unwrap();
            assert_eq!(rows.changed(before), Some(&[0, index as u32][..]));
            assert_eq!(rows.changed(&rows.clone()), Some(&[][..]));
            if sent.len() > 1 {
                assert_eq!(
                    rows.changed(&sent[sent.len() - 2]),
                    None,
                    "older than the previous rows"
                );
            }
            if number % 5 == 0 {
                sent.remove(0);
                expected.remove(0);
            }
            sent.push(rows);
            expected.push(rates_now);
            assert_eq!(sent.iter().map(rates).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_proposal_without_changes_reuses_the_rows() {
        let mut latest = LatestRows::new(1, vec![Row::default(); 2]);
        latest.change(2, vec![(1, entry(5))]);
        let first = latest.rows();
        latest.change(3, Vec::new());
        assert_eq!(latest.rows().changed(&first), Some(&[][..]));
        latest.change(4, vec![(0, entry(6))]);
        assert_eq!(latest.rows().changed(&first), Some(&[0][..]));
        assert_eq!(rates(&latest.rows()), [6, 5]);
        let unknown = Rows::from(vec![Row::default(); 2]);
        assert_eq!(latest.rows().changed(&unknown), None);
    }
}
