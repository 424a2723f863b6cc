//! The rule by which one limit finds the cost of a response.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use tracing::warn;
use weir_model::requests::{CostSource, RequestLimit};

use super::{
    paths::{Leaf, NodeId, Paths, Role},
    providers,
    tally::Tally,
};
use crate::warning::Warning;

/// The default of `compressed_prompt`. It is the estimate for a plain prompt of 1 MB.
const DEFAULT_COMPRESSED_PROMPT_TOKENS: u64 = 250_000;
/// The longest path of a request in a warning. The rest is left out.
const MAX_LOGGED_PATH_CHARS: usize = 200;

/// The tokens that a response has stated, by the part of its cost that they cover.
#[derive(Clone, Copy)]
pub(super) enum Stated {
    All(u64),
    /// They include the prompt, but not all output.
    WithPrompt(u64),
    WithoutPrompt(u64),
}

pub(crate) struct Tariff {
    limit: String,
    source: CostSource,
    pub(super) paths: Arc<Paths>,
    /// The alternatives of `response_json`.
    sums: Vec<Vec<NodeId>>,
    /// The most tokens that a compressed prompt is assumed to have.
    pub(super) compressed_prompt_tokens: u64,
    warning: Mutex<Warning>,
}

impl Tariff {
    /// Returns `None` for a limit that reads no cost from responses.
    pub(crate) fn new(limit: &RequestLimit) -> Option<Arc<Self>> {
        let cost = limit
            .cost
            .as_ref()
            .filter(|cost| cost.source != CostSource::Caller)?;
        let mut tariff = Self::of(&limit.name, cost.source.clone());
        if let Some(tokens) = cost.compressed_prompt {
            tariff.compressed_prompt_tokens = tokens.get().into();
        }
        Some(Arc::new(tariff))
    }

    pub(super) fn of(limit: &str, source: CostSource) -> Self {
        let (sums, paths) = match &source {
            CostSource::Caller => (Vec::new(), Arc::new(Paths::new())),
            CostSource::ModelTokens => (Vec::new(), providers::paths()),
            CostSource::ResponseJson(sums) => {
                let mut paths = Paths::new();
                let mut insert = |path: &String| paths.insert(path, Leaf::Number(Role::Sufficient));
                let sums = sums.iter().map(|sum| sum.iter().map(&mut insert).collect());
                (sums.collect(), Arc::new(paths))
            }
        };
        Self {
            limit: limit.to_owned(),
            source,
            paths,
            sums,
            compressed_prompt_tokens: DEFAULT_COMPRESSED_PROMPT_TOKENS,
            warning: Mutex::default(),
        }
    }

    pub(super) const fn is_for_models(&self) -> bool {
        matches!(self.source, CostSource::ModelTokens)
    }

    /// Returns the tokens in the body of a response that has ended.
    pub(super) fn stated(&self, tally: &Tally, is_complete: bool) -> Stated {
        if self.is_for_models() {
            return stated_by_model(tally, is_complete);
        }
        let add = |sum: &Vec<NodeId>| sum.iter().map(|&id| tally.at(id)).sum::<Option<f64>>();
        // The cast saturates.
        match self.sums.iter().find_map(add).map(|sum| sum.ceil() as u64) {
            Some(tokens) if is_complete || tally.uncovered().events == 0 => Stated::All(tokens),
            None | Some(0) => Stated::WithoutPrompt(0),
            Some(tokens) => Stated::WithPrompt(tokens),
        }
    }

    /// Logs that a response had no number, unless this limit has done so lately.
    pub(super) fn warn_of_estimate(&self, path: &str, estimate: u32, is_complete: bool) {
        if self.claim_warning(Instant::now()) {
            let path: String = path.chars().take(MAX_LOGGED_PATH_CHARS).collect();
            warn!(
                limit = self.limit,
                cost = self.source.to_string(),
                path,
                estimate,
                is_cut_off = !is_complete,
                "a response stated no cost, so the gate estimated it; check the limit's `cost`, and let streams \
                 include their usage (`stream_options.include_usage`)"
            );
        }
    }

    pub(super) fn claim_warning(&self, now: Instant) -> bool {
        let warning = self.warning.lock().unwrap_or_else(PoisonError::into_inner);
        warning.claim(now)
    }
}

fn stated_by_model(tally: &Tally, is_complete: bool) -> Stated {
    let usage = providers::usage(tally, is_complete && tally.has_one_document());
    let is_covered = tally.uncovered().is_only_closing();
    let is_final = if usage.has_output {
        // SDKs close a stream at its last event, which can precede the end of the body.
        is_complete || is_covered
    } else {
        // Embeddings have no output.
        is_complete && is_covered
    };
    match (usage.has_input, is_final) {
        (true, true) => Stated::All(usage.tokens),
        (true, false) => Stated::WithPrompt(usage.tokens),
        (false, _) => Stated::WithoutPrompt(usage.tokens),
    }
}
