//! The state of a customer, as a gate reports it and `weir customer --json` prints it.

use alloc::{string::String, vec::Vec};

use serde::{Deserialize, Serialize};

/// A customer's plan, its overrides, and its use of each limit.
#[derive(Debug, Serialize, Deserialize)]
pub struct CustomerReport {
    /// The customer's name.
    pub customer: String,
    /// The plan that applies.
    pub plan: Option<String>,
    /// The origin of the plan; `None` if the gate does not know the plan.
    pub plan_source: Option<PlanSource>,
    /// True if all its requests are refused.
    #[serde(rename = "suspended")]
    pub is_suspended: bool,
    /// The day on which its monthly quotas begin, if an override names one.
    pub month_starts: Option<u8>,
    /// Its overrides that have not ended.
    pub overrides: Vec<OverrideReport>,
    /// The limits whose `per` has the customer.
    pub limits: Vec<LimitUse>,
}

/// The origin of a customer's plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlanSource {
    /// An override names it.
    Override,
    /// The operator has supplied it.
    Given,
    /// All API keys of the customer have it.
    ApiKey,
}

/// An override. It has a plan, a suspension, a limit with numbers, or the first day of a month.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OverrideReport {
    /// The customer's name.
    pub customer: String,
    /// The plan that it sets.
    pub plan: Option<String>,
    /// True if it suspends the customer.
    #[serde(rename = "suspended")]
    pub is_suspension: bool,
    /// The limit that it changes.
    pub limit: Option<String>,
    /// The numbers of that limit, as in a file.
    pub numbers: Option<String>,
    /// The unit of that limit, such as `credits`, if the override fits it.
    pub unit: Option<String>,
    /// The day on which it lets monthly quotas begin.
    pub month_starts: Option<u32>,
    /// The operator who has set it; empty if that is unknown.
    pub author: String,
    /// The operator's note, which may be empty.
    pub reason: String,
    /// The end, in milliseconds since 1970.
    pub ends_at_ms: Option<u64>,
    /// The reason why it does not fit the document in force.
    pub ignored: Option<String>,
}

/// A customer's numbers and count in one limit.
#[derive(Debug, Serialize, Deserialize)]
pub struct LimitUse {
    /// The limit's name.
    pub name: String,
    /// The numbers, as in a file.
    pub numbers: String,
    /// The limit's unit, such as `credits`.
    pub unit: Option<String>,
    /// The origin of the numbers.
    pub source: NumbersSource,
    /// The quota, the burst or the slots; `None` if the customer is unlimited.
    pub capacity: Option<u32>,
    /// True if the regions of a world divide the limit. The count is then that of this region.
    #[serde(
        rename = "worldwide",
        default,
        skip_serializing_if = "core::ops::Not::not"
    )]
    pub is_worldwide: bool,
    /// This region's part of the capacity, if the customer has one counter in such a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<u32>,
    /// False if the customer is unlimited, or has several counters in this limit.
    pub has_counter: bool,
    /// The count; `None` without a counter, or while that has no owner.
    pub used: Option<u64>,
    /// The time until the counter is restored, if it is known and has a period.
    pub reset_ms: Option<u64>,
}

/// The origin of a customer's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NumbersSource {
    /// The customer has an override for the limit.
    Override,
    /// The limit lists the customer's plan.
    Plan,
    /// They are the limit's own.
    Limit,
}
