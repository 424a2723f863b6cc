//! The entrance of a route's requests to an experiment: their unit, and its arm.

use std::sync::Arc;

use http::HeaderMap;
use weir_fields::first_cookie;
use weir_model::{
    experiment::{Assigned, MAX_ARMS, Unit},
    requests::{Per, RequestFacts, RequestLimit, Route},
};

use crate::live::Live;

/// A point on the path of a request at which units become known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The head has been read.
    Arrived,
    /// The credential has been checked.
    Authenticated,
}

/// An experiment on one route.
#[derive(Clone)]
pub struct Entrance {
    pub(crate) live: Arc<Live>,
    /// The position of the experiment in the overlay.
    pub(crate) position: usize,
    /// One of the changed limits, if their key is the unit.
    pub(crate) keyed_like: Option<Arc<RequestLimit>>,
    /// The route as each arm has it, if it has another service or timeout.
    pub(crate) routes: [Option<Arc<Route>>; MAX_ARMS],
}

impl Entrance {
    /// Returns the point at which the unit of a request is known.
    pub fn moment(&self) -> Moment {
        if self
            .keyed_like
            .as_ref()
            .is_some_and(|limit| limit.per.iter().any(Per::is_from_credential))
        {
            Moment::Authenticated
        } else {
            Moment::Arrived
        }
    }

    /// Returns the place of a request; `None` if it lacks the unit, or its unit takes no part.
    pub fn assign(&self, request: &impl RequestFacts, headers: &HeaderMap) -> Option<Assigned> {
        let value = match &self.live.record.experiment.unit {
            Unit::Source => return self.live.assign_address(request.address()),
            Unit::Key => {
                let key = self
                    .keyed_like
                    .as_ref()
                    .map(|limit| limit.key_of_parts(request));
                return self.live.assign_bytes(key.unwrap_or_default().as_bytes());
            }
            Unit::Id => return None,
            Unit::Header(name) => headers.get(name)?.as_bytes(),
            Unit::Cookie(name) => first_cookie(headers, name)?,
        };
        self.live.assign_value(value)
    }
}
