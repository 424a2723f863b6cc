//! The tokens of a response that no limit counts, but that its usage record needs: those of an unlimited customer,
//! and those beyond a limit in shadow mode.

use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use weir_model::requests::CostSource;

use crate::{
    cost::{Cost, Meter},
    limit::{RouteRule, Rule},
    step::Step,
    subject::Subject,
};

/// The meters that a request has beside those of its steps.
#[derive(Default)]
pub(crate) struct Billing {
    meters: Vec<(Arc<Rule>, Meter)>,
    /// True once the response has ended without being cut off.
    pub(crate) is_complete: bool,
}

impl Billing {
    /// Creates a meter for each source of costs that one of the `limits` names, and that no step reads.
    pub(crate) fn new<'a>(
        limits: impl Iterator<Item = &'a RouteRule>,
        steps: impl Iterator<Item = &'a Step>,
        subject: &Subject<'_>,
    ) -> Self {
        let metered = steps
            .flat_map(|step| &step.items)
            .filter(|item| item.meter.is_some());
        let mut read = Vec::from_iter(metered.map(|item| source(&item.rule)));
        let mut billing = Self::default();
        for RouteRule { rule, hits } in limits {
            if let Some(tariff) = &rule.tariff
                && !read.contains(&source(rule))
                && rule.limit.applies_to(subject)
            {
                read.push(source(rule));
                let meter = Meter::new(tariff, *hits, subject.head.uri, subject.head.headers);
                billing.meters.push((rule.clone(), meter));
            }
        }
        billing
    }

    pub(crate) fn begin_answer(&mut self, status: StatusCode, headers: &HeaderMap) {
        self.meters
            .retain(|(rule, _)| rule.limit.counts_status(status.as_u16()));
        self.meters().for_each(|meter| meter.begin(status, headers));
    }

    pub(crate) fn meters(&mut self) -> impl Iterator<Item = &mut Meter> {
        self.meters.iter_mut().map(|(_, meter)| meter)
    }

    pub(crate) fn costs(&self) -> impl Iterator<Item = Cost> {
        self.meters
            .iter()
            .map(|(_, meter)| meter.cost(self.is_complete))
    }
}

fn source(rule: &Rule) -> Option<&CostSource> {
    rule.limit.cost.as_ref().map(|cost| &cost.source)
}
