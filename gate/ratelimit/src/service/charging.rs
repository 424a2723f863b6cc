//! The counting of a request's hits.

use prost_types::Struct;
use weir_counting::{Charge, Counting, Limit, Verdict};
use weir_gate_core::{
    Outcome,
    descriptors::{Count, CountedStatuses, Request, Status},
};

use crate::options::Options;

/// Charges each limit that has a rate, and stores the result in its status.
pub(super) async fn count(
    counting: &Counting,
    options: &Options,
    request: &Request,
    statuses: &mut [Status<'_, Struct>],
) {
    let charges = statuses
        .iter()
        .filter_map(|status| charge(counting, options, request, status));
    let charges: Vec<Charge> = charges.collect();
    let mut outcomes = counting.charge(&charges, options.mode).await;
    store(&outcomes, request, statuses);
    // A bucket counts no refused request, whichever limit has refused it.
    if charges.iter().any(is_bucket)
        && CountedStatuses::new(request, statuses, options.quota_mode).is_over()
    {
        for (charge, outcome) in charges.iter().zip(&mut outcomes) {
            let has_counted = outcome.verdict == Verdict::Within && outcome.after > outcome.before;
            if is_bucket(charge) && has_counted {
                counting.refund(*charge, *outcome);
                outcome.after = outcome.before;
            }
        }
        store(&outcomes, request, statuses);
    }
}

fn charge(
    counting: &Counting,
    options: &Options,
    request: &Request,
    status: &Status<'_, Struct>,
) -> Option<Charge> {
    let selection = &status.selection;
    let limit = selection.rate()?.counter_limit(options.calendar_months);
    let descriptor = &request.descriptors[status.descriptor];
    let name = selection
        .limit()
        .map_or(&request.domain, |limit| &limit.path);
    let key = counting.key(
        name,
        selection.counter(&request.domain, &descriptor.entries),
    );
    Some(Charge {
        is_shadow: options.shadow_mode || selection.is_shadow(),
        ..Charge::new(key, limit, request.hits(descriptor))
    })
}

fn store(outcomes: &[Outcome], request: &Request, statuses: &mut [Status<'_, Struct>]) {
    let charged = statuses
        .iter_mut()
        .filter_map(|status| Some((status.selection.rate()?, status)));
    for ((rate, status), outcome) in charged.zip(outcomes) {
        let descriptor = &request.descriptors[status.descriptor];
        status.count = Some(Count::new(outcome, rate, descriptor));
    }
}

const fn is_bucket(charge: &Charge) -> bool {
    matches!(charge.limit, Limit::Bucket { .. })
}
