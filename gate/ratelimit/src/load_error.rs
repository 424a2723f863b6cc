//! A problem of a limits file or of a resource of xDS.

use std::fmt;

use weir_gate_core::descriptors::{DocumentError, Position};

/// A problem of the limits, and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadError {
    /// The path of the file, or the name of the resource.
    pub origin: String,
    /// The place in the file.
    pub position: Option<Position>,
    /// The problem.
    pub message: String,
}

impl LoadError {
    /// Returns a problem of the whole origin.
    pub(crate) fn new(origin: impl fmt::Display, message: impl fmt::Display) -> Self {
        Self {
            origin: origin.to_string(),
            position: None,
            message: message.to_string(),
        }
    }

    pub(crate) fn of_document(origin: impl fmt::Display, error: &DocumentError) -> Self {
        Self {
            position: error.position,
            ..Self::new(origin, error)
        }
    }

    /// Returns `FILE:LINE:COLUMN`, or only the origin.
    #[must_use]
    pub fn place(&self) -> String {
        match self.position {
            Some(Position { line, column }) => format!("{}:{line}:{column}", self.origin),
            None => self.origin.clone(),
        }
    }
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place(), self.message)
    }
}

impl std::error::Error for LoadError {}
