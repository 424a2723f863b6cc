//! Errors as `application/problem+json`, in the same form as those of the proxy.

use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::json;
use weir_admission::CallError;
use weir_serving::pages::{Response, response};

/// The error of a request that has counted nothing.
#[derive(Debug)]
pub(super) struct Problem {
    status: StatusCode,
    /// The cause and the remedy.
    detail: String,
    header: Option<(HeaderName, &'static str)>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self {
            status,
            detail: detail.into(),
            header: None,
        }
    }

    pub(super) fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    pub(super) fn with(mut self, name: HeaderName, value: &'static str) -> Self {
        self.header = Some((name, value));
        self
    }

    pub(super) fn into_response(self) -> Response {
        let body = json!({
            "status": self.status.as_u16(),
            "title": self.status.canonical_reason(),
            "detail": self.detail,
        });
        let mut response = response(self.status, "application/problem+json", format!("{body}\n"));
        if let Some((name, value)) = self.header {
            response
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
        response
    }
}

impl From<CallError> for Problem {
    fn from(error: CallError) -> Self {
        match error.is_temporary() {
            true => Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
            false => Self::bad_request(error.to_string()),
        }
    }
}
