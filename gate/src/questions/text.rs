//! The explanation of a request or a call, for people. Names of clients are escaped.

use http::StatusCode;
use weir_admission::{CallDecision, CallPreview, LimitPreview, MinimumPreview, Preview};
use weir_model::names::printable;
use weir_proxy::{EndpointSnapshot, Explanation, Treatment, throttle};

/// Maximum number of endpoints that are listed. The JSON has all.
const MAX_ENDPOINTS: usize = 20;

/// Returns one line for each step of the request.
pub(super) fn page(explanation: &Explanation) -> String {
    let Explanation {
        admission,
        endpoints,
        policy_version,
        ..
    } = explanation;
    let route = explanation.route.as_deref().unwrap_or("none");
    let mut rows = vec![(
        "route",
        format!("{route}, in revision {policy_version} of the requests file"),
    )];
    rows.extend(admission.ban.map(|ban| {
        let (prefix, seconds) = (ban.prefix, ban.left_ms().div_ceil(1_000));
        ("ban", format!("{prefix} is banned for another {seconds} s"))
    }));
    if explanation.route.is_some() {
        rows.push(("client", client(admission)));
    }
    let arms = explanation.experiments.iter();
    rows.extend(arms.map(|(name, arm)| ("arm", format!("{arm}, in experiment {name}"))));
    rows.extend(
        explanation
            .flags
            .iter()
            .map(|(name, value)| ("flag", format!("{name} = {value}"))),
    );
    if admission.lacks_body {
        let hint = "none, although limits of this route read it; name a file with --body";
        rows.push(("body", hint.to_owned()));
    }
    rows.extend(admission.limits.iter().flat_map(limit_rows));
    rows.extend(
        explanation
            .throttle
            .iter()
            .map(|throttle| ("throttle", slots(throttle))),
    );
    rows.extend(treatment(&explanation.treatment));
    rows.extend(explanation.service.clone().map(|name| ("service", name)));
    rows.extend(
        endpoints
            .iter()
            .take(MAX_ENDPOINTS)
            .map(|one| ("endpoint", endpoint(one))),
    );
    if let more @ 1.. = endpoints.len().saturating_sub(MAX_ENDPOINTS) {
        rows.push(("", format!("and {more} more")));
    }
    rows.extend(
        explanation
            .sticky_endpoint
            .clone()
            .map(|url| ("sticky", url)),
    );
    rows.extend(explanation.detail.clone().map(|detail| ("cause", detail)));
    rows.push(("verdict", verdict(explanation)));
    lines(&rows)
}

/// Returns a line for each limit of a call, and one for the verdict.
pub(super) fn page_of_call(action: &str, preview: &CallPreview) -> String {
    let mut rows = vec![("action", printable(action))];
    rows.extend(preview.limits.iter().flat_map(limit_rows));
    rows.extend(
        preview
            .limits
            .is_empty()
            .then(|| ("limit", "none".to_owned())),
    );
    rows.push(("verdict", verdict_of_call(&preview.decision)));
    lines(&rows)
}

fn lines(rows: &[(&str, String)]) -> String {
    let lines: Vec<_> = rows
        .iter()
        .map(|(step, text)| format!("{step:<10}{text}"))
        .collect();
    lines.join("\n")
}

fn treatment(treatment: &Treatment) -> Vec<(&'static str, String)> {
    let Treatment {
        service_path,
        respond,
        request_headers,
        response_headers,
        limit_headers,
        upgrades,
        error_content_type,
    } = treatment;
    let mut rows = Vec::from_iter(service_path.clone().map(|path| ("path", path)));
    rows.extend(respond.iter().map(|head| match &head.location {
        Some(location) => ("respond", format!("{}, to {location}", head.status)),
        None => ("respond", head.status.to_string()),
    }));
    for (step, verb, names) in [
        ("request", "gets", &request_headers.set),
        ("request", "loses", &request_headers.remove),
        ("response", "gets", &response_headers.set),
        ("response", "loses", &response_headers.remove),
        ("upgrades", "to websocket,", upgrades),
    ] {
        if !names.is_empty() {
            rows.push((step, format!("{verb} {}", names.join(", "))));
        }
    }
    if limit_headers.contains(&"x-ratelimit") {
        rows.push((
            "response",
            "describes its limits in x-ratelimit-*".to_owned(),
        ));
    }
    rows.extend(error_content_type.iter().map(|kind| {
        (
            "error",
            format!("the gate's own 502, 503 and 504 have the route's {kind}"),
        )
    }));
    rows
}

fn slots(throttle::Explanation { summary, state, .. }: &throttle::Explanation) -> String {
    format!(
        "{summary}; {} of {} slots taken, {} queued",
        state.in_flight, state.limit, state.queued
    )
}

fn endpoint(endpoint: &EndpointSnapshot) -> String {
    let EndpointSnapshot {
        url,
        name,
        weight,
        standing,
        failure,
        in_flight,
    } = endpoint;
    let state = match (*standing, failure.as_deref().map(printable)) {
        ("healthy", Some(cause)) => format!("failing: {cause}, still in use"),
        (_, Some(cause)) => format!("{standing}: {cause}"),
        (_, None) => (*standing).to_owned(),
    };
    let mut text = format!("{url}: {state}, {in_flight} in flight");
    text.extend((*weight != 1).then(|| format!(", weight {weight}")));
    text.extend(name.as_ref().map(|name| format!(", an address of {name}")));
    text
}

fn client(
    Preview {
        auths,
        identity,
        denial,
        is_anonymous,
        ..
    }: &Preview,
) -> String {
    let mut parts = Vec::new();
    if let Some(identity) = identity {
        parts.push(format!(
            "{}/{}",
            identity.auth,
            printable(&identity.customer)
        ));
        parts.extend(
            identity
                .plan
                .iter()
                .map(|plan| format!("plan {}", printable(plan))),
        );
    }
    parts.extend(denial.clone());
    match (identity, auths.is_empty()) {
        (None, true) if denial.is_some() => {}
        (None, _) if *is_anonymous => {
            parts.push("no credential; plan anonymous, counted by its address".to_owned())
        }
        (None, true) => parts.push("everyone is admitted".to_owned()),
        (None, false) => parts.push(format!(
            "the route accepts {} (see --header, --customer)",
            auths.join(", ")
        )),
        (Some(_), _) => {}
    }
    parts.join("; ")
}

fn limit_rows(preview: &LimitPreview) -> impl Iterator<Item = (&'static str, String)> {
    let minimum = preview
        .minimum
        .as_ref()
        .map(|own| ("minimum", minimum(own)));
    [("limit", limit(preview))].into_iter().chain(minimum)
}

fn minimum(preview: &MinimumPreview) -> String {
    let verdict = match preview.is_within {
        true => "the request is within it".to_owned(),
        false => format!(
            "the request borrows, and must leave {} in the limit",
            preview.headroom
        ),
    };
    match preview.allowance.as_ref().zip(preview.counter.as_ref()) {
        Some((rate, own)) => format!(
            "{rate}, {} of {} left for {}; {verdict}",
            own.remaining,
            own.capacity,
            printable(&own.key)
        ),
        None => format!("none for this client; {verdict}"),
    }
}

fn limit(preview: &LimitPreview) -> String {
    let LimitPreview {
        name,
        allowance,
        cost,
        verdict,
        ..
    } = preview;
    let Some(counter) = &preview.counter else {
        return match *verdict {
            "needs_customer" => format!("{name} ({allowance}): depends on the customer"),
            "left_out" => format!(
                "{name} ({allowance}): does not apply, because of `{}`",
                preview.left_out_by.unwrap_or_default()
            ),
            "repeated_value" => {
                format!("{name} ({allowance}): the request has different values for its key")
            }
            "invalid_body" => format!("{name} ({allowance}): cannot read its field in the body"),
            "unlimited" if preview.is_override => format!("{name}: unlimited by an override"),
            "unlimited" => format!("{name}: unlimited for this plan"),
            _ => format!("{name} ({allowance}): its counter is unavailable"),
        };
    };
    let key = match counter.key.as_str() {
        "" => String::new(),
        key => format!(" for {}", printable(key)),
    };
    let restored = match counter.reset_ms {
        0 => String::new(),
        ms => format!(", restored in {} s", ms.div_ceil(1_000)),
    };
    let remaining = counter.remaining;
    let capacity = match counter.part {
        Some(part) => format!("this region's {part}"),
        None => counter.capacity.to_string(),
    };
    let verdict = verdict.replace('_', " ");
    let mut text = format!(
        "{name} ({allowance}) {verdict}: costs {cost}, {remaining} of {capacity} left{key}{restored}"
    );
    text.extend(
        counter
            .part
            .map(|_| format!("; {} worldwide", counter.capacity)),
    );
    let statuses = preview.counted_statuses.join(" or ");
    text.extend(
        (!statuses.is_empty()).then(|| format!("; refunded unless the status is {statuses}")),
    );
    text.extend(
        counter
            .is_shared
            .then_some("; a shared counter, since the table of keys is nearly full"),
    );
    let seconds = |ms: u128| ms.div_ceil(1_000);
    text.extend(match (preview.blocked_ms, preview.block_for_ms) {
        (Some(left), _) => Some(format!("; blocked for another {} s", seconds(left))),
        (None, time) => {
            time.map(|time| format!("; a refusal blocks the key for {} s", seconds(time)))
        }
    });
    text.extend(
        preview
            .is_hidden
            .then_some("; in the headers only when it refuses"),
    );
    text.extend(preview.is_override.then_some("; by an override"));
    text.extend(preview.is_shadow.then_some("; in shadow mode"));
    text
}

fn verdict(explanation: &Explanation) -> String {
    let status = explanation
        .status
        .and_then(|status| StatusCode::from_u16(status).ok());
    match (status.zip(explanation.reason), &explanation.limit) {
        (None, _) => explanation.verdict.to_owned(),
        (Some((status, reason)), None) => format!("refused with {status} ({reason})"),
        (Some((status, _)), Some(limit)) => format!("refused with {status} by limit {limit}"),
    }
}

fn verdict_of_call(decision: &CallDecision) -> String {
    let verdict = match (decision.reason(), decision.limit()) {
        ("", _) => "allowed".to_owned(),
        (reason, "") => format!("refused ({reason})"),
        (reason, limit) => format!("refused by limit {limit} ({reason})"),
    };
    match decision.wait_ms().unsigned_abs() {
        0 => verdict,
        ms if decision.is_allowed() => format!("{verdict} after a wait of {ms} ms"),
        ms => format!("{verdict}; try again in {} s", ms.div_ceil(1_000)),
    }
}
