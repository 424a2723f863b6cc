//! The state of a throttle, for people.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use weir_gate_core::throttle::{Reason, Status};

/// The state of one service's throttle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Snapshot {
    /// The name of the service.
    pub service: String,
    /// The limit of requests in flight that the throttle found.
    pub limit: u32,
    /// The requests at the service.
    pub in_flight: u32,
    /// The requests that wait for a slot.
    pub queued: usize,
    /// The mean latency of the service without load, once it is known.
    pub base_latency_ms: Option<f64>,
    /// The higher of this gate's level and the fleet's. Zero without overload.
    pub level: u32,
    /// The priority of that level. Some of its requests are refused, and all of lower priorities.
    pub refusing: Option<String>,
    /// The requests that have had to wait since the start.
    pub waited: u64,
    /// The requests that were refused since the start, by reason.
    pub refused: BTreeMap<String, u64>,
}

/// The decision that a request would get now.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Explanation {
    /// `passes`, `queued` or `refused`.
    pub verdict: String,
    /// The reason of a refusal, as in the metrics.
    pub reason: Option<String>,
    /// The verdict and its cause, in words.
    pub summary: String,
    /// The state of the throttle.
    #[serde(flatten)]
    pub state: Snapshot,
}

impl Snapshot {
    pub(super) fn new(
        service: &str,
        status: Status,
        waited: u64,
        refused: [u64; Reason::ALL.len()],
    ) -> Self {
        let level = status.level.max(status.fleet_level);
        let reasons = Reason::ALL.map(|reason| reason.as_str().to_owned());
        Self {
            service: service.to_owned(),
            limit: status.limit,
            in_flight: status.in_flight,
            queued: status.queued,
            base_latency_ms: status.base_latency.map(|one| one.as_micros() as f64 / 1e3),
            level: level.0,
            refusing: level.priority().map(|priority| priority.name().to_owned()),
            waited,
            refused: reasons.into_iter().zip(refused).collect(),
        }
    }
}

impl Explanation {
    pub(super) fn new(state: Snapshot, must_wait: Result<bool, Reason>) -> Self {
        let (verdict, cause) = match must_wait {
            Ok(false) => ("passes", "a slot is free"),
            Ok(true) => ("queued", "all slots are taken"),
            Err(Reason::FleetLevel) => ("refused", "the service is overloaded at another gate"),
            Err(Reason::QueueTimeout) => ("refused", "all slots are taken, and no request waits"),
            Err(Reason::Overload) => ("refused", "the service is overloaded"),
        };
        Self {
            verdict: verdict.to_owned(),
            reason: must_wait.err().map(|reason| reason.as_str().to_owned()),
            summary: format!("{verdict}, because {cause}"),
            state,
        }
    }
}

impl fmt::Display for Snapshot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (limit, in_flight, queued) = (self.limit, self.in_flight, self.queued);
        write!(out, "limit {limit}, {in_flight} in flight, {queued} queued")?;
        if let Some(latency) = self.base_latency_ms {
            write!(out, ", {latency:.1} ms without load")?;
        }
        match &self.refusing {
            Some(priority) => write!(out, ", refusing up to priority {priority}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} ({})", self.summary, self.state)
    }
}
