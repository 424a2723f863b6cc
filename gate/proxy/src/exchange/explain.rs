//! The path that a request would take now. Nothing is sent or counted.

use std::{collections::BTreeMap, net::IpAddr, time::Instant};

use http::{HeaderMap, Request, Uri, request::Parts};
use serde::Serialize;
use weir_admission::{Head, Identity, Preview, Reason};
use weir_fields::content_length;
use weir_gate_experiments::Enrolment;
use weir_model::requests::Route;

use super::{
    cors,
    decision::plan::{Plan, plan},
    refusal::ErrorResponse,
    slot,
    treatment::Treatment,
};
use crate::{
    gateway::Gateway,
    policy::Policy,
    report::snapshot::{EndpointSnapshot, ServiceSnapshot},
    templates::MissingSecret,
    throttle::{self, Throttles},
    upstream::upload::UploadError,
};

/// A request that an operator describes.
pub struct DescribedRequest {
    /// The method.
    pub method: String,
    /// The URL, with its host.
    pub url: Uri,
    /// The headers.
    pub headers: HeaderMap,
    /// The body, for limits that read it.
    pub body: Vec<u8>,
    /// The client's address.
    pub client: IpAddr,
    /// The client, in place of a credential.
    pub assumed: Option<Identity>,
    /// True if the request takes part in no experiment.
    pub hides_arms: bool,
}

/// The decision about a request, with each step.
#[derive(Serialize)]
pub struct Explanation {
    /// The version of the document in force.
    pub policy_version: u64,
    /// The name of the matching route.
    pub route: Option<String>,
    /// The name of the arm, by the name of each experiment in which the request takes part.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub experiments: BTreeMap<String, String>,
    /// The value of each flag in the route's headers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub flags: BTreeMap<String, String>,
    /// The results of bans, authentication and limits.
    #[serde(flatten)]
    pub admission: Preview,
    /// The route's changes to the request and the response.
    #[serde(flatten)]
    pub treatment: Treatment,
    /// The name of the route's service.
    pub service: Option<String>,
    /// The endpoints of that service.
    pub endpoints: Vec<EndpointSnapshot>,
    /// The endpoint to which `sticky` ties the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky_endpoint: Option<String>,
    /// The state of its throttle, if it has one.
    pub throttle: Option<throttle::Explanation>,
    /// `admitted` or `refused`.
    pub verdict: &'static str,
    /// The status, reason and limit of a refusal.
    pub status: Option<u16>,
    /// The label of the reason for a refusal.
    pub reason: Option<&'static str>,
    /// The limit that would refuse.
    pub limit: Option<String>,
    /// The cause in words, where the reason does not tell it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

impl Gateway {
    /// Returns the path that a request would take; `None` without a policy.
    pub async fn explain(&self, trial: DescribedRequest) -> Option<Explanation> {
        Some(Explanation::new(&*self.policy()?, self.throttles(), trial).await)
    }
}

impl Explanation {
    pub(crate) async fn new(
        policy: &Policy,
        throttles: &Throttles,
        mut trial: DescribedRequest,
    ) -> Self {
        // The request counts as one that a trusted proxy has passed on.
        policy.unlisted_headers.take(&mut trial.headers);
        let trusted = policy.trusted_headers.take(&mut trial.headers, true);
        trusted.put_back(&mut trial.headers);
        let host = trial.url.host().unwrap_or_default();
        let mut reported = None;
        let mut found = trial
            .head()
            .and_then(|head| plan(policy, host, &head, &mut reported));
        let index = found.as_ref().ok().and_then(Plan::route);
        let named = reported.filter(|_| found.is_ok());
        let DescribedRequest {
            method,
            url,
            headers,
            body,
            client,
            assumed,
            hides_arms,
            ..
        } = trial;
        let mut enrolment = Enrolment::default();
        let arms = (!hides_arms).then_some(&mut enrolment);
        let head = Head {
            method: &method,
            host: url.host().unwrap_or_default(),
            uri: &url,
            headers: &headers,
        };
        let preview = policy
            .rules
            .preview(index, client, head, &body, assumed, arms);
        let mut admission = preview.await;
        if found.as_ref().is_ok_and(|plan| plan.is_exempt(policy)) {
            admission.limits.clear();
            admission.refusal = policy.rules.refuse_banned(client).err();
        }
        if let Ok(Plan::Preflight(rules)) = found {
            found = cors::preflight(rules, &headers).and(found);
        }
        let route: Option<&Route> = index.map(|index| &policy.requests.routes[index]);
        let route = enrolment.route().map(|route| &**route).or(route);
        let service = route.and_then(|route| Some(&*policy.services[route.service()?]));
        let affinity = service
            .and_then(|service| service.affinity(client, admission.identity.as_ref(), &headers));
        let throttle = route.zip(service).and_then(|(route, service)| {
            let customer = slot::customer(admission.identity.as_ref(), client);
            throttles.explain(&service.name, route.priority, customer, affinity)
        });
        let sticky_endpoint = service.and_then(|service| {
            Some(
                service
                    .choose(Some(affinity?), None, Instant::now())?
                    .url
                    .clone(),
            )
        });
        let is_throttled = throttle
            .as_ref()
            .is_some_and(|throttle| throttle.reason.is_some());
        let has_no_endpoint =
            service.is_some_and(|service| service.choose(None, None, Instant::now()).is_none());
        let treatment = match (&found, route) {
            (Ok(Plan::Forward(_, path)), Some(route)) => {
                Treatment::new(route, path.as_deref().unwrap_or(url.path()))
            }
            _ => Treatment::default(),
        };
        let refusal = (admission.refusal.take().map(ErrorResponse::from))
            .or(found.err())
            .or_else(|| oversized_body(route?, &headers))
            .or_else(|| missing_secret(policy, index?))
            .or(is_throttled.then(|| ErrorResponse::unavailable(Reason::Throttled, 0)))
            .or(has_no_endpoint.then(|| ErrorResponse::unavailable(Reason::NoEndpoint, 0)));
        Self {
            policy_version: policy.document.version,
            route: named.map(|index| policy.requests.routes[index].name.clone()),
            experiments: enrolment.names(),
            flags: route
                .map(|route| flags(policy, route, &enrolment))
                .unwrap_or_default(),
            admission,
            treatment,
            service: service.map(|service| service.name.clone()),
            endpoints: service
                .map_or_else(Vec::new, |service| ServiceSnapshot::new(service).endpoints),
            sticky_endpoint,
            throttle,
            verdict: if refusal.is_some() {
                "refused"
            } else {
                "admitted"
            },
            status: refusal.as_ref().map(|refusal| refusal.status.as_u16()),
            reason: refusal.as_ref().map(|refusal| refusal.reason.label()),
            detail: refusal.as_ref().and_then(|refusal| refusal.detail.clone()),
            limit: refusal.and_then(|refusal| Some(refusal.limit?.to_string())),
        }
    }
}

fn flags(policy: &Policy, route: &Route, enrolment: &Enrolment) -> BTreeMap<String, String> {
    let value = |name: &str| {
        Some((
            name.to_owned(),
            policy.flags.find(name)?.value(enrolment).text().to_owned(),
        ))
    };
    route.flags().filter_map(value).collect()
}

fn oversized_body(route: &Route, headers: &HeaderMap) -> Option<ErrorResponse> {
    (route.service().is_some() && content_length(headers)? > route.max_body_bytes?)
        .then(|| UploadError::TooLarge.into())
}

fn missing_secret(policy: &Policy, route: usize) -> Option<ErrorResponse> {
    let name = policy.headers[route].missing_secret()?;
    Some(
        ErrorResponse::from(MissingSecret)
            .because(format!("the gate lacks the secret \"{name}\"; see its log")),
    )
}

impl DescribedRequest {
    fn head(&self) -> Result<Parts, ErrorResponse> {
        let (mut head, ()) = Request::new(()).into_parts();
        head.method = self.method.parse().map_err(ErrorResponse::malformed)?;
        head.uri = self.url.clone();
        head.headers = self.headers.clone();
        Ok(head)
    }
}
