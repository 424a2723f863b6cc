//! The definition of an experiment: its arms, and the rules by which they are judged.

use alloc::{borrow::Cow, string::String, vec::Vec};
use core::{fmt, ops::Range, time::Duration};

use serde::{Deserialize, Serialize};

use super::{
    edit::{Edit, Section},
    metric::{Metric, OwnMetric},
};
use crate::{
    cookie,
    policy::{
        PartsPerMillion,
        assignment::{SLOTS, arm_ranges},
    },
};

/// Maximum number of arms, including the one in force.
pub const MAX_ARMS: usize = 4;

/// An experiment, checked against the documents in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Experiment {
    /// The name: `[a-z0-9-]{1,63}`. It is also the salt of units that are text.
    pub name: String,
    /// The thing that is assigned to an arm.
    pub unit: Unit,
    /// The part of all units that takes part, in [slots](SLOTS).
    pub share: u16,
    /// The layer. Its experiments share no unit.
    pub layer: Option<String>,
    /// The time before `length` in which all arms get the same treatment; may be zero.
    pub warm_up: Duration,
    /// The planned time for which the arms differ.
    pub length: Duration,
    /// The time above which a request is slow.
    pub slow: Duration,
    /// Two to [`MAX_ARMS`] arms. The first one changes nothing.
    pub arms: Vec<Arm>,
    /// The metric that decides.
    pub decide: Decide,
    /// The guards, each on another metric.
    pub guards: Vec<Guard>,
    /// The metrics that the application reports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<OwnMetric>,
    /// The time after a user's first exposure in which outcomes count; zero without `metrics`.
    #[serde(default, skip_serializing_if = "Duration::is_zero")]
    pub within: Duration,
    /// True if a guard stops only the harmful arm while other new arms remain.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub stops_arms_alone: bool,
    /// True if the unit is a cookie, and all spellings of a value are one user. It never changes after the start, since
    /// users would change arms.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub decodes_cookie: bool,
}

impl Experiment {
    /// Returns the bytes that stand for a user, whether a request, a call or a command names that user.
    #[inline]
    #[must_use]
    pub fn canonical_user<'u>(&self, user: &'u [u8]) -> Cow<'u, [u8]> {
        match self.decodes_cookie {
            true => cookie::canonical(user),
            false => user.into(),
        }
    }

    /// Returns true if both experiments name the same layer.
    pub(super) fn shares_layer_with(&self, other: &Self) -> bool {
        self.layer.is_some() && self.layer == other.layer
    }

    /// Returns the definition of a metric that the application reports.
    #[must_use]
    pub fn own(&self, metric: Metric) -> Option<&OwnMetric> {
        match metric {
            Metric::Own(position) => self.metrics.get(position),
            _ => None,
        }
    }

    /// Returns the name of a metric in files and output.
    #[must_use]
    pub fn name_of(&self, metric: Metric) -> &str {
        let own = self.own(metric).map(|own| own.name.as_str());
        own.or(metric.built_in_name()).unwrap_or_default()
    }

    /// Returns true if a higher value of a metric is better.
    #[must_use]
    pub fn is_higher_better(&self, metric: Metric) -> bool {
        self.own(metric)
            .map_or(metric == Metric::Good, |own| own.is_higher_better)
    }

    /// Converts `least` or `worse_by` into a fraction, or into an amount if the metric is one.
    #[must_use]
    pub fn difference(&self, metric: Metric, parts: PartsPerMillion) -> f64 {
        f64::from(parts.0) * self.own(metric).and_then(OwnMetric::cap).unwrap_or(1.0) / 1e6
    }

    /// Returns the names of the flags that arms set.
    pub fn flags(&self) -> impl Iterator<Item = &str> {
        self.edits()
            .filter(|edit| edit.section == Section::Flag)
            .map(|edit| edit.name.as_str())
    }

    /// Returns the slots of each arm. In a layer the share is a range of the layer's slots instead, so
    /// the arms divide all of their own.
    #[must_use]
    pub fn arm_slots(&self) -> Vec<Range<u16>> {
        let weights: Vec<u32> = self.arms.iter().map(|arm| arm.weight).collect();
        arm_ranges(&weights, self.layer.as_ref().map_or(self.share, |_| SLOTS))
    }

    /// Returns the limits of the rate limit service that arms change.
    pub fn descriptor_paths(&self) -> impl Iterator<Item = &str> {
        let rates = self.arms.iter().flat_map(|arm| &arm.descriptor_rates);
        rates.map(|rate| rate.path.as_str())
    }

    /// Returns the edits of all arms.
    pub fn edits(&self) -> impl Iterator<Item = &Edit> {
        self.arms.iter().flat_map(|arm| &arm.edits)
    }

    /// Returns true if an arm changes the limits file. The unit is then [`Unit::Source`].
    #[must_use]
    pub fn changes_packets(&self) -> bool {
        self.edits().any(|edit| edit.section.is_for_packets())
    }

    /// Returns true if an arm changes the requests file.
    #[must_use]
    pub fn changes_requests(&self) -> bool {
        self.edits().any(|edit| !edit.section.is_for_packets())
    }

    /// Returns true if an arm changes a limit of the rate limit service. Then no arm changes anything else.
    #[must_use]
    pub fn changes_descriptors(&self) -> bool {
        self.descriptor_paths().next().is_some()
    }
}

/// The key of the descriptor's entry in which Envoy sends the client's address.
pub const ADDRESS_KEY: &str = "remote_address";

/// The thing that is assigned to an arm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    /// The client's address; for IPv6 its /64.
    Source,
    /// The value of a header, whose name is in lower case.
    Header(String),
    /// The value of a cookie.
    Cookie(String),
    /// The key by which the changed limits count, as text.
    Key,
    /// The name that the application gives a user in its calls. No request has this unit.
    Id,
}

/// Formats the unit as in a file.
impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source => f.write_str("source"),
            Self::Header(name) => write!(f, "header:{name}"),
            Self::Cookie(name) => write!(f, "cookie:{name}"),
            Self::Key => f.write_str("key"),
            Self::Id => f.write_str("id"),
        }
    }
}

/// One treatment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arm {
    /// The name, unique in the experiment.
    pub name: String,
    /// The size in relation to the other arms; at least 1.
    pub weight: u32,
    /// The changes to the documents in force, at most one for each entry.
    pub edits: Vec<Edit>,
    /// The changes to limits of the rate limit service.
    pub descriptor_rates: Vec<DescriptorRate>,
    /// The users who get this arm whatever their slots are, and who are not counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
}

/// Another rate for a limit in the files of the rate limit service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescriptorRate {
    /// The domain and the descriptors, as in the service's metrics: `edge.user`.
    pub path: String,
    /// The requests in each period.
    pub requests: u32,
    /// The period: a second, a minute, an hour or a day.
    pub seconds: u64,
}

/// The rule for the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decide {
    /// The metric.
    pub metric: Metric,
    /// The smallest difference that matters; one percentage point, or a hundredth of an amount's cap, is 10,000.
    pub least: PartsPerMillion,
}

/// A rule that ends the experiment as soon as an arm is surely worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guard {
    /// The metric.
    pub metric: Metric,
    /// The tolerated harm; one percentage point, or a hundredth of an amount's cap, is 10,000.
    pub worse_by: PartsPerMillion,
}
