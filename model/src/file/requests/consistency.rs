//! The routes of each limit. Entries with errors of their own are `None` and left out.

use std::{format, vec::Vec};

use super::{
    language::MAX_LIMITS_PER_ROUTE,
    limit::{self, LimitText},
    route::RouteText,
};
use crate::file::Diagnostic;

/// Adds each limit to its routes, and checks that it can admit their requests. Returns `None` at the first
/// route with too many limits, which bounds the work.
pub(super) fn attach_limits(
    routes: &mut [Option<RouteText<'_>>],
    limits: &[Option<LimitText<'_>>],
) -> Option<()> {
    for (position, text) in limits.iter().enumerate() {
        let Some(text) = text else { continue };
        let own: Vec<usize> = match &text.routes {
            Some(own) => own.iter().copied().collect(),
            None => (0..routes.len()).collect(),
        };
        let mut wait = text.limit.wait.zip(text.wait.as_ref());
        for index in own {
            let Some(RouteText { route, path, cost }) = &mut routes[index] else {
                continue;
            };
            let name = &route.name;
            if route.limits.len() == MAX_LIMITS_PER_ROUTE {
                path.error(Diagnostic::new(format!(
                    "more than {MAX_LIMITS_PER_ROUTE} limits apply to route \"{name}\""
                )));
                return None;
            }
            route.limits.push(position);
            // One route is enough to show the problem.
            if let Some((_, value)) = wait.take_if(|(wait, _)| *wait >= route.timeout) {
                value.error(
                    Diagnostic::new(format!(
                        "a request on \"{name}\" would time out before it is admitted"
                    ))
                    .suggest(format!("its timeout is {:?}", route.timeout)),
                );
            }
            let hits = text.limit.hits(route);
            if let Some(cost) = cost.as_ref().filter(|_| text.limit.cost.is_none())
                && let Some((severity, shortfall)) = limit::shortfall(&text.limit, hits)
            {
                let message = format!("each request on \"{name}\" costs {hits}, but {shortfall}");
                cost.remark(severity, Diagnostic::new(message));
            }
        }
    }
    Some(())
}
