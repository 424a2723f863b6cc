//! The settings of a route.

use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{Settings, text, time};
use crate::{
    change::list,
    requests::{
        Cors, FixedResponse, Handler, HeaderChanges, HeaderPart, LimitHeaders, Requests, Route,
    },
};

pub(super) fn route(route: &Route, requests: &Requests) -> Settings<32> {
    let Route {
        name: _,
        hosts,
        path,
        is_exact,
        from,
        limit_headers,
        add_prefix,
        ignores_case,
        methods,
        handler,
        auth,
        admits_anonymous,
        scopes,
        // These are compared as the `routes` of each limit.
        limits: _,
        cost,
        timeout,
        states_timeout,
        max_body_bytes,
        max_grpc_body_bytes,
        priority,
        strip_prefix,
        request_headers,
        response_headers,
        upgrades,
        cors,
        error,
    } = route;
    let auth = auth.iter().map(|at| requests.auths[*at].name.as_str());
    let auth = Vec::from_iter(auth.chain(admits_anonymous.then_some(Route::ANONYMOUS)));
    let max_body = max_body_bytes.map(|bytes| match max_grpc_body_bytes {
        Some(_) => format!("{bytes} bytes"),
        None => format!("{bytes} bytes, unlimited for gRPC"),
    });
    let timeout = if !states_timeout && requests.version.defaults().keeps_quiet_streams {
        format!("{timeout:?} by default")
    } else {
        time(Some(*timeout))
    };
    let [service, status, location, content_type, body] = handler_values(handler, requests);
    let [request_set, request_remove] = header_values(request_headers);
    let [response_set, response_remove] = header_values(response_headers);
    let [origins, headers, expose_headers, credentials, max_age] =
        cors.as_ref().map(cors_values).unwrap_or_default();
    [
        ("host", list(hosts)),
        ("path", path.clone()),
        ("exact", text(is_exact.then_some(true))),
        ("case", text(ignores_case.then_some("any"))),
        ("methods", list(methods)),
        ("service", service),
        ("respond.status", status),
        ("respond.location", location),
        ("respond.content_type", content_type),
        ("respond.body", body),
        ("from", list(from)),
        ("auth", list(&auth)),
        ("scopes", list(scopes)),
        ("cost", cost.to_string()),
        ("timeout", timeout),
        (
            "max_body",
            max_body.unwrap_or_else(|| "unlimited".to_string()),
        ),
        ("priority", priority.name().to_string()),
        ("strip_prefix", text(strip_prefix.as_ref())),
        ("add_prefix", text(add_prefix.as_ref())),
        ("request_headers.set", request_set),
        ("request_headers.remove", request_remove),
        ("response_headers.set", response_set),
        ("response_headers.remove", response_remove),
        ("limit_headers", limit_header_names(*limit_headers)),
        ("upgrades", list(upgrades)),
        ("cors.origins", origins),
        ("cors.headers", headers),
        ("cors.expose_headers", expose_headers),
        ("cors.credentials", credentials),
        ("cors.max_age", max_age),
        (
            "error.content_type",
            text(error.as_ref().map(|page| &page.content_type)),
        ),
        (
            "error.body",
            text(error.as_ref().map(|page| format!("{:?}", page.body))),
        ),
    ]
}

fn cors_values(cors: &Cors) -> [String; 5] {
    let Cors {
        origins,
        headers,
        expose_headers,
        allows_credentials,
        max_age,
    } = cors;
    let or_all = |names: Option<&Vec<String>>| names.map_or("*".to_string(), |names| list(names));
    [
        or_all(Some(origins).filter(|all| !all.is_empty())),
        or_all(headers.as_ref()),
        list(expose_headers),
        allows_credentials.to_string(),
        time(Some(*max_age)),
    ]
}

fn handler_values(handler: &Handler, requests: &Requests) -> [String; 5] {
    let values = match handler {
        Handler::Service(position) => {
            let name = requests.services[*position].name.clone();
            [Some(name), None, None, None, None]
        }
        Handler::Respond(response) => {
            let FixedResponse {
                status,
                location,
                content_type,
                body,
            } = &**response;
            [
                None,
                Some(status.to_string()),
                location.clone(),
                content_type.clone(),
                Some(body.escape_debug().to_string()),
            ]
        }
    };
    values.map(Option::unwrap_or_default)
}

fn header_values(HeaderChanges { set, remove }: &HeaderChanges) -> [String; 2] {
    let set = set.iter().map(|(name, parts)| {
        let value: String = parts.iter().map(HeaderPart::to_string).collect();
        format!("{name} = {value}")
    });
    [list(&Vec::from_iter(set)), list(remove)]
}

fn limit_header_names(headers: LimitHeaders) -> String {
    match &headers.names()[..] {
        [] => "none".to_string(),
        names => list(names),
    }
}
