//! The gate's refusals, as `application/problem+json` or as a status of gRPC.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode, header};
use weir_admission::{Reason, RefusalContent};
use weir_fields::text::{Append as _, append_json};
use weir_model::requests::ErrorPage;

use crate::{
    figures::Disposition, grpc, templates::MissingSecret, throttle::NoSlot,
    upstream::upload::UploadError,
};

/// An answer that the gate gives in place of a service.
#[derive(Debug)]
pub(crate) struct ErrorResponse {
    pub(crate) status: StatusCode,
    /// The reason in metrics and logs.
    pub(crate) reason: Reason,
    /// The cause in words, where the status does not tell it.
    pub(crate) detail: Option<String>,
    pub(super) limit: Option<Arc<str>>,
    /// True if the client's body has caused it, when the service may have had all that it needs to act.
    pub(super) is_after_request: bool,
    headers: Vec<(HeaderName, HeaderValue)>,
    /// A media type and a body in place of the usual ones.
    body: Option<Box<(HeaderValue, String)>>,
}

impl ErrorResponse {
    pub(super) const fn new(status: StatusCode, reason: Reason) -> Self {
        Self {
            status,
            reason,
            detail: None,
            limit: None,
            is_after_request: false,
            headers: Vec::new(),
            body: None,
        }
    }

    pub(super) fn malformed(detail: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, Reason::Malformed).because(detail)
    }

    pub(super) const fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, Reason::NoRoute)
    }

    pub(super) fn not_allowed(methods: &str) -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, Reason::Method).with(header::ALLOW, methods)
    }

    pub(super) fn unavailable(reason: Reason, retry_after_seconds: u32) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, reason)
            .with(header::RETRY_AFTER, retry_after_seconds)
    }

    pub(super) const fn timeout() -> Self {
        Self::new(StatusCode::GATEWAY_TIMEOUT, Reason::Timeout)
    }

    pub(super) fn because(mut self, detail: impl ToString) -> Self {
        self.detail = Some(detail.to_string());
        self
    }

    /// Ends a connection with HTTP/1 after the answer.
    pub(super) fn closing(self) -> Self {
        self.with(header::CONNECTION, "close")
    }

    /// Gives a 502, 503 or 504 the body of the route's `error`, unless a limit has given it one.
    pub(super) fn use_page(&mut self, page: &ErrorPage) {
        if self.body.is_none()
            && let status @ 502..=504 = self.status.as_u16()
            && let Ok(content_type) = HeaderValue::from_str(&page.content_type)
        {
            self.body = Some(Box::new((content_type, page.fill(status))));
        }
    }

    fn with(mut self, name: HeaderName, value: impl TryInto<HeaderValue>) -> Self {
        self.headers
            .extend(value.try_into().ok().map(|value| (name, value)));
        self
    }

    pub(super) const fn verdict(&self) -> Disposition {
        match self.status {
            StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT => {
                Disposition::Failed(self.reason)
            }
            _ => Disposition::Refused(self.reason),
        }
    }

    /// Returns the usual body.
    fn problem(&self, title: &str) -> String {
        const EXPECTED_BYTES: usize = 128;
        let mut json = String::with_capacity(EXPECTED_BYTES);
        json.text(r#"{"status":"#).text(self.status.as_str());
        for (key, text) in [
            (r#","title":"#, Some(title)),
            (r#","detail":"#, self.detail.as_deref()),
            (r#","limit":"#, self.limit.as_deref()),
        ] {
            if let Some(text) = text {
                append_json(json.text(key), text);
            }
        }
        json + "}"
    }

    pub(super) fn into_response(self, is_grpc: bool) -> Response<Bytes> {
        // The `refusal` of a limit does not apply to gRPC.
        let status = match self.reason {
            Reason::OverLimit | Reason::TooManyWaiting if is_grpc => StatusCode::TOO_MANY_REQUESTS,
            _ => self.status,
        };
        let title = status.canonical_reason().unwrap_or_default();
        let mut response = Response::new(Bytes::new());
        let content_type = if let Some(code) = grpc_code(status).filter(|_| is_grpc) {
            let message = match &self.limit {
                Some(limit) => format!("{title}: limit {limit}"),
                None => title.to_owned(),
            };
            *response.headers_mut() = grpc::status(code, &message);
            HeaderValue::from_static("application/grpc")
        } else if let Some(body) = self.body {
            let (content_type, text) = *body;
            *response.body_mut() = text.into();
            *response.status_mut() = status;
            content_type
        } else {
            *response.body_mut() = self.problem(title).into();
            *response.status_mut() = self.status;
            const { HeaderValue::from_static("application/problem+json") }
        };
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, content_type);
        headers.extend(self.headers);
        response
    }
}

/// Returns the status of gRPC. A malformed request has none.
pub(super) const fn grpc_code(status: StatusCode) -> Option<u16> {
    Some(match status.as_u16() {
        401 => 16,
        403 => 7,
        404 | 405 => 12,
        413 | 414 | 429 | 431 => 8,
        502 | 503 => 14,
        504 => 4,
        _ => return None,
    })
}

impl From<weir_admission::Refusal> for ErrorResponse {
    fn from(refusal: weir_admission::Refusal) -> Self {
        let (detail, body) = match refusal.content.map(|content| *content) {
            Some(RefusalContent::Detail(detail)) => (Some(detail), None),
            Some(RefusalContent::Body(content_type, text)) => {
                (None, Some(Box::new((content_type, text))))
            }
            None => (None, None),
        };
        Self {
            detail,
            body,
            limit: refusal.limit,
            headers: refusal.headers,
            ..Self::new(refusal.status, refusal.reason)
        }
    }
}

impl From<NoSlot> for ErrorResponse {
    fn from(cause: NoSlot) -> Self {
        match cause {
            NoSlot::NoEndpoint => Self::unavailable(Reason::NoEndpoint, 1)
                .because("the service has no healthy endpoint"),
            NoSlot::Refused(refusal) => {
                Self::unavailable(Reason::Throttled, refusal.retry_after_seconds)
                    .because(refusal.reason.as_str())
            }
        }
    }
}

impl From<UploadError> for ErrorResponse {
    fn from(error: UploadError) -> Self {
        let refusal = match error {
            UploadError::TooLarge => Self::new(StatusCode::PAYLOAD_TOO_LARGE, Reason::BodyTooLarge),
            UploadError::Malformed => Self::malformed(error),
        };
        Self {
            is_after_request: true,
            ..refusal
        }
    }
}

impl From<MissingSecret> for ErrorResponse {
    fn from(_: MissingSecret) -> Self {
        Self::unavailable(Reason::NoSecret, 1)
            .because("the gate lacks a secret of this route; see its log")
    }
}
