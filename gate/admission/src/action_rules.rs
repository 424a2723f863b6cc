//! The limits of one action, prepared once for each policy.

use std::sync::Arc;

use weir_model::requests::Action;

use crate::{
    call_figures::CallCounters,
    limit::{Rule, enforced_first},
    shared::Admission,
};

/// The rules of one action.
pub(crate) struct ActionRules {
    pub(crate) declared: Action,
    pub(crate) limits: Vec<Arc<Rule>>,
    pub(crate) counters: Arc<CallCounters>,
}

impl ActionRules {
    pub(crate) fn new(admission: &Admission, action: &Action, limits: &[Arc<Rule>]) -> Self {
        let own = action.limits.iter().map(|&index| &limits[index]);
        Self {
            declared: action.clone(),
            limits: enforced_first(own).cloned().collect(),
            counters: admission.call_counters(&action.name),
        }
    }
}
