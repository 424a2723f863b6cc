//! The data that the pages need.

use weir_experiment::Report;
use weir_model::{customer_report::OverrideReport, experiment::Record};
use weir_proto::{admin::v1, gate::v1::FiguresQuestion};
use weir_traffic::{figures::Figures, history::Excerpt};

use crate::{
    differences::Differences,
    query::{Filter, Listing},
};

/// One of the two documents of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Document {
    /// The limits file.
    Packets,
    /// The requests file.
    Requests,
}

/// A fleet, or a gate alone. Each error is a sentence that the page shows in place of the data.
pub trait Source: Send + Sync + 'static {
    /// Returns the sums of all gates.
    fn figures(
        &self,
        question: FiguresQuestion,
    ) -> impl Future<Output = Result<Figures, String>> + Send;

    /// Returns the past traffic of a subject on all hosts.
    fn history(&self, subject: String) -> impl Future<Output = Result<Excerpt, String>> + Send;

    /// Returns the versions of a document, latest first.
    fn versions(
        &self,
        document: Document,
    ) -> impl Future<Output = Result<Vec<v1::Version>, String>> + Send;

    /// Compares a version with the one before it. Version 0 is the empty document.
    fn differences(
        &self,
        document: Document,
        before: u64,
        after: u64,
    ) -> impl Future<Output = Result<Differences, String>> + Send;

    /// Returns the live experiments and the latest finished ones, with their reports.
    fn experiments(
        &self,
    ) -> impl Future<Output = Result<Vec<(Record, Option<Report>)>, String>> + Send;

    /// Returns the bans that match a filter.
    fn bans(&self, filter: Filter)
    -> impl Future<Output = Result<Listing<v1::Ban>, String>> + Send;

    /// Returns the overrides that match a filter.
    fn overrides(
        &self,
        filter: Filter,
    ) -> impl Future<Output = Result<Listing<OverrideReport>, String>> + Send;
}
