//! A request of Envoy.

use alloc::{string::String, vec::Vec};
use core::num::NonZeroU32;

use thiserror::Error;

use super::{
    entry::Entry,
    limit::{Rate, Unit},
};

/// Maximum number of descriptors in a request. A request with more is refused.
pub const MAX_DESCRIPTORS: usize = 1_024;

/// A request for one decision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The domain whose limits apply.
    pub domain: String,
    /// The descriptors. Each has at most one limit.
    pub descriptors: Vec<Descriptor>,
    /// The hits of descriptors without a number of their own. Zero means one.
    pub hits_addend: u32,
}

/// A list of attributes of the client's request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Descriptor {
    /// The attributes, one for each level of the limits.
    pub entries: Vec<Entry>,
    /// A limit that applies in place of the configured one.
    pub limit: Option<Override>,
    /// Its hits. Zero only reads the counter.
    pub hits_addend: Option<u64>,
    /// True if the hits are subtracted.
    pub is_negative_hits: bool,
}

/// A limit that comes with a descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Override {
    /// The hits that a window allows.
    pub requests_per_unit: u32,
    /// The unit of the window; `None` if it is unknown.
    pub unit: Option<Unit>,
    /// The number of units in a window, if not one.
    pub multiplier: Option<NonZeroU32>,
}

/// The reason why a request gets no decision. Clients of the reference server know these texts.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum RequestError {
    /// The domain is empty.
    #[error("rate limit domain must not be empty")]
    NoDomain,
    /// There is no descriptor.
    #[error("rate limit descriptor list must not be empty")]
    NoDescriptors,
    /// The server has no limits yet.
    #[error("no rate limit configuration loaded")]
    NoConfiguration,
    /// There are more than [`MAX_DESCRIPTORS`].
    #[error("the request has {0} descriptors, expected at most {MAX_DESCRIPTORS}")]
    TooManyDescriptors(usize),
    /// The override of this descriptor, counted from one, has no unit.
    #[error("limit of descriptor {0} has no unit")]
    NoUnit(usize),
}

impl Request {
    /// Checks the request without regard to any limits.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn check(&self) -> Result<(), RequestError> {
        if self.domain.is_empty() {
            return Err(RequestError::NoDomain);
        }
        match self.descriptors.len() {
            0 => return Err(RequestError::NoDescriptors),
            1..=MAX_DESCRIPTORS => {}
            found => return Err(RequestError::TooManyDescriptors(found)),
        }
        let mut overrides = self.descriptors.iter().map(|descriptor| descriptor.limit);
        match overrides.position(|limit| limit.is_some_and(|limit| limit.unit.is_none())) {
            Some(index) => Err(RequestError::NoUnit(index + 1)),
            None => Ok(()),
        }
    }

    /// Returns the hits of one of its descriptors; below zero if they are subtracted.
    #[must_use]
    pub fn hits(&self, descriptor: &Descriptor) -> i64 {
        let default = u64::from(self.hits_addend.max(1));
        let hits = descriptor.hits_addend.unwrap_or(default);
        let hits = i64::try_from(hits).unwrap_or(i64::MAX);
        if descriptor.is_negative_hits {
            -hits
        } else {
            hits
        }
    }
}

impl Entry {
    /// Appends `key_value`.
    pub(super) fn write_composite(&self, text: &mut String) {
        text.push_str(&self.key);
        text.push('_');
        text.push_str(&self.value);
    }

    /// Appends `key_value`, or only the key if the value is empty.
    pub(super) fn write_name(&self, text: &mut String) {
        if self.value.is_empty() {
            text.push_str(&self.key);
        } else {
            self.write_composite(text);
        }
    }
}

impl Override {
    pub(super) fn rate(self) -> Option<Rate> {
        Some(Rate {
            requests: self.requests_per_unit,
            unit: self.unit?,
            multiplier: self.multiplier,
            burst: None,
        })
    }
}
