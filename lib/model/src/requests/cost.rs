//! Costs that a response or an application states.

use alloc::{string::String, vec::Vec};
use core::{fmt, num::NonZeroU32};

/// A cost that is known only from the answer, or from the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnswerCost {
    /// The place of the number.
    pub source: CostSource,
    /// The amount that is taken before the request, and settled after it.
    pub reserve: Option<NonZeroU32>,
    /// The most tokens that a compressed prompt is assumed to have, if the file states that.
    pub compressed_prompt: Option<NonZeroU32>,
    /// `credits` or `units`, if a limit with actions has that unit. A call without `tokens` then takes its `cost`.
    pub credit_unit: Option<&'static str>,
}

/// The place of the cost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CostSource {
    /// The input and output tokens, wherever the providers of language models state them.
    ModelTokens,
    /// Alternatives, each a sum of paths such as `usage.total_tokens`. The first one whose paths all
    /// have a number counts. No list is empty.
    ResponseJson(Vec<Vec<String>>),
    /// The field `tokens` of a call. Only in limits without routes.
    Caller,
}

impl CostSource {
    /// The spelling of [`Self::ModelTokens`] in a file.
    pub const MODEL_TOKENS: &str = "model-tokens";
}

/// Formats the source so that different sources have different texts.
impl fmt::Display for CostSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sums = match self {
            Self::ModelTokens => return f.write_str(Self::MODEL_TOKENS),
            // A file has no `cost` for it.
            Self::Caller => return Ok(()),
            Self::ResponseJson(sums) => sums,
        };
        let sums: Vec<_> = sums.iter().map(|paths| paths.join(" + ")).collect();
        match sums.as_slice() {
            [only] if only != Self::MODEL_TOKENS => f.write_str(only),
            _ => write!(f, "{sums:?}"),
        }
    }
}
