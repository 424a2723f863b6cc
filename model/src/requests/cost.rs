//! Costs that a response states.

use alloc::{string::String, vec::Vec};
use core::{fmt, num::NonZeroU32};

/// A cost that is known only from the answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnswerCost {
    /// The place of the number.
    pub source: CostSource,
    /// The amount that is taken before the request, and settled after it.
    pub reserve: Option<NonZeroU32>,
}

/// The keys that lead to the number in the response's JSON: `["usage", "total_tokens"]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CostSource(pub Vec<String>);

/// Formats the source as in a file.
impl fmt::Display for CostSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("."))
    }
}
