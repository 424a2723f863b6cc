//! Usage records, which gates write and `weir usage` adds up. Each is a CloudEvent in its JSON format.

use alloc::borrow::Cow;
use core::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// The usage of one customer with one plan on one route, in one interval of one gate.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record<'a> {
    /// The version of CloudEvents: [`Record::SPEC_VERSION`].
    #[serde(borrow)]
    pub specversion: Cow<'a, str>,
    /// The type of the event: [`Record::TYPE`].
    #[serde(borrow, rename = "type")]
    pub kind: Cow<'a, str>,
    /// A random name of the gate's process.
    #[serde(borrow)]
    pub source: Cow<'a, str>,
    /// The number of the record within its source, from 1 on.
    #[serde(borrow)]
    pub id: Cow<'a, str>,
    /// The start of the interval in which the requests ended, in UTC.
    #[serde(borrow)]
    pub time: Cow<'a, str>,
    /// The customer.
    #[serde(borrow)]
    pub subject: Cow<'a, str>,
    /// [`Record::FORMAT`] if the source writes marks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weirformat: Option<u32>,
    /// The state of the source, if this record is a mark. A mark has sums of 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weirmark: Option<Cow<'a, str>>,
    /// The usage.
    #[serde(borrow)]
    pub data: Data<'a>,
}

impl Record<'_> {
    /// The value of `specversion`.
    pub const SPEC_VERSION: &'static str = "1.0";
    /// The value of `type`.
    pub const TYPE: &'static str = "weir.usage";
    /// The value of `weirformat`.
    pub const FORMAT: u32 = 2;
    /// The `weirmark` of a source that runs, and has written the usage of all earlier intervals.
    pub const ALIVE: &'static str = "alive";
    /// The `weirmark` of a source that has written all its usage.
    pub const CLOSED: &'static str = "closed";
    /// The `weirmark` of a killed source whose saved sums another process has written. It has the source's last id.
    pub const RECOVERED: &'static str = "recovered";
    /// The `weirmark` of a killed source whose saved sums cannot be used. It has the id 0, which no other record has.
    pub const LOST: &'static str = "lost";
}

/// The content of a record.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "FlatData<'a>")]
pub struct Data<'a> {
    /// The route, or the action.
    #[serde(borrow)]
    pub route: Cow<'a, str>,
    /// The plan that applied, if any.
    pub plan: Option<Cow<'a, str>>,
    /// The sums.
    #[serde(flatten)]
    pub sums: Sums,
    /// True if the record was read without `succeeded` or `abandoned`, as releases before 0.5.0 write it.
    #[serde(skip)]
    pub lacks_outcomes: bool,
}

/// [`Data`] as it is read. To read a flattened field, serde would buffer all values of each record.
#[derive(Deserialize)]
#[serde(expecting = "struct Data")]
struct FlatData<'a> {
    #[serde(borrow)]
    route: Cow<'a, str>,
    plan: Option<Cow<'a, str>>,
    requests: u64,
    failed: u64,
    refused: u64,
    cost: u64,
    tokens: u64,
    estimated_tokens: u64,
    succeeded: Option<u64>,
    abandoned: Option<u64>,
}

impl<'a> From<FlatData<'a>> for Data<'a> {
    #[inline]
    fn from(flat: FlatData<'a>) -> Self {
        Self {
            route: flat.route,
            plan: flat.plan,
            sums: Sums {
                requests: flat.requests,
                failed: flat.failed,
                refused: flat.refused,
                cost: flat.cost,
                tokens: flat.tokens,
                estimated_tokens: flat.estimated_tokens,
                succeeded: flat.succeeded.unwrap_or(0),
                abandoned: flat.abandoned.unwrap_or(0),
            },
            lacks_outcomes: flat.succeeded.is_none() || flat.abandoned.is_none(),
        }
    }
}

/// The sums over some requests. They saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sums {
    /// Requests that a service received, or that forward authentication or an action admitted.
    pub requests: u64,
    /// Those of them with a status of 500 or above.
    pub failed: u64,
    /// Requests that a limit or the throttle refused.
    pub refused: u64,
    /// The `cost` of `requests`.
    pub cost: u64,
    /// The settled costs of their responses.
    pub tokens: u64,
    /// The part of `tokens` that was estimated.
    pub estimated_tokens: u64,
    /// The `requests` with 2xx, 3xx or gRPC's OK that the service did not break off, and all subrequests and calls.
    pub succeeded: u64,
    /// The `requests` that their client ended before the service's status.
    pub abandoned: u64,
}

impl Sums {
    /// The sums of one refused request.
    pub const REFUSAL: Self = Self {
        requests: 0,
        failed: 0,
        refused: 1,
        cost: 0,
        tokens: 0,
        estimated_tokens: 0,
        succeeded: 0,
        abandoned: 0,
    };
}

impl AddAssign for Sums {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.failed = self.failed.saturating_add(other.failed);
        self.refused = self.refused.saturating_add(other.refused);
        self.cost = self.cost.saturating_add(other.cost);
        self.tokens = self.tokens.saturating_add(other.tokens);
        self.estimated_tokens = self.estimated_tokens.saturating_add(other.estimated_tokens);
        self.succeeded = self.succeeded.saturating_add(other.succeeded);
        self.abandoned = self.abandoned.saturating_add(other.abandoned);
    }
}
