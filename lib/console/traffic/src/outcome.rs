//! The outcomes of requests and packets. Each has exactly one, so that rows add up.

use crate::figures::{Count, Route};

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The response had a status below 300.
    Success,
    /// It had a status from 300 to 399.
    Redirect,
    /// It had a status from 400 to 499.
    ClientError,
    /// It had a status from 500 on, or a server error of gRPC.
    ServerError,
    /// The service gave no response.
    Failed,
    /// The gate refused the request.
    Refused,
    /// The client's connection ended before the response.
    Abandoned,
}

impl Outcome {
    /// All outcomes.
    pub const ALL: [Self; 7] = [
        Self::Success,
        Self::Redirect,
        Self::ClientError,
        Self::ServerError,
        Self::Failed,
        Self::Refused,
        Self::Abandoned,
    ];

    /// Returns its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        ["2xx", "3xx", "4xx", "5xx", "failed", "refused", "abandoned"][self as usize]
    }

    /// Returns the outcome for its own name, or for a reason of the access log.
    #[must_use]
    pub fn of(column: &str) -> Self {
        match column {
            "broken" | "no_connection" | "no_endpoint" | "timeout" | "unprocessed"
            | "unreachable" => Self::Failed,
            "cancelled" | "client_stalled" | "evicted" | "idle" | "protocol_error" | "stopped" => {
                Self::Abandoned
            }
            _ => Self::ALL
                .into_iter()
                .find(|one| one.name() == column)
                .unwrap_or(Self::Refused),
        }
    }
}

impl Route {
    /// Returns the counts by class of status or by reason. They add up to all requests.
    pub fn columns(&self) -> impl Iterator<Item = (&str, Count)> {
        let columns = self.statuses.iter().chain(&self.refused);
        columns.map(|(name, count)| (name.as_str(), *count))
    }

    /// Returns the requests with one of these outcomes.
    #[must_use]
    pub fn with(&self, outcomes: &[Outcome]) -> Count {
        let columns = self
            .columns()
            .filter(|(name, _)| outcomes.contains(&Outcome::of(name)));
        Count::sum(columns.map(|(_, count)| count))
    }

    /// Returns the requests that the service has failed.
    #[must_use]
    pub fn errors(&self) -> Count {
        self.with(&[Outcome::ServerError, Outcome::Failed])
    }

    /// Returns the errors as a part of the requests that were neither refused nor abandoned; `None` without any.
    pub fn error_part(&self, amount: impl Fn(Count) -> f64) -> Option<f64> {
        error_part(
            self.columns()
                .map(|(column, count)| (column, amount(count))),
        )
    }

    /// Returns a rank that puts failing routes first, and then busy ones.
    #[must_use]
    pub fn urgency(&self) -> [f64; 4] {
        let [errors, requests] = [self.errors(), self.requests()];
        [
            errors.rate,
            requests.rate,
            errors.total as f64,
            requests.total as f64,
        ]
    }
}

/// Returns [`Route::error_part`] for the amounts of columns.
pub(crate) fn error_part<'a>(columns: impl Iterator<Item = (&'a str, f64)>) -> Option<f64> {
    let [mut errors, mut others] = [0.0; 2];
    for (column, amount) in columns {
        match Outcome::of(column) {
            Outcome::ServerError | Outcome::Failed => errors += amount,
            Outcome::Refused | Outcome::Abandoned => {}
            _ => others += amount,
        }
    }
    (errors + others > 0.0).then(|| errors / (errors + others))
}

/// Returns the rate at which a packet limit had room for packets that another limit dropped.
#[must_use]
pub fn dropped_elsewhere(offered: f64, admitted: f64, dropped: f64) -> f64 {
    /// The part of the offered rate below which a rest comes from rounding.
    const ROUNDING: f64 = 1e-3;
    let rest = offered - admitted - dropped;
    if rest > ROUNDING * offered { rest } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_add_up() {
        let counts = |all: &[(&str, u64)]| {
            all.iter()
                .map(|&(name, total)| (name.to_owned(), Count::of(total)))
                .collect()
        };
        let route = Route {
            forwarded: Count::of(97),
            statuses: counts(&[("2xx", 90), ("4xx", 6), ("5xx", 1)]),
            refused: counts(&[
                ("no_endpoint", 1),
                ("timeout", 2),
                ("over_limit", 40),
                ("of_a_newer_gate", 2),
                ("cancelled", 5),
            ]),
            ..Route::default()
        };
        let totals = Outcome::ALL.map(|one| route.with(&[one]).total);
        assert_eq!(totals, [90, 0, 6, 1, 3, 42, 5]);
        assert_eq!(totals.iter().sum::<u64>(), route.requests().total);
        assert_eq!(
            route.error_part(|count| count.total as f64),
            Some(4.0 / 100.0)
        );
    }
}
