//! One request, from its head to the head of its response, whether it is admitted or refused.

use std::{future::poll_fn, rc::Rc, time::Duration};

use http::{
    HeaderValue, Method, Request, Response, StatusCode, Version,
    header::{CONNECTION, EXPECT},
    request::Parts,
};
use http_body::Body as _;
use http_body_util::{BodyExt as _, Limited};
use tokio::time::timeout;

use super::{
    answer::{Answer, Content},
    authorize,
    decision::decide,
    head,
    outcome::has_grpc_error,
    respond,
    state::{Client, Exchange},
};
use crate::{body::Inbound, figures::Disposition, watch::Watch};

/// The most that is read of a refused body, to keep its connection. With more, it is closed.
const MAX_DISCARDED_BYTES: u64 = 64 << 10;
/// The time for it.
pub(crate) const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// A request before its first step, which logs its target. If the client leaves earlier, the drop does that.
struct Arrived {
    exchange: Option<Box<Exchange>>,
    head: Parts,
}

impl Arrived {
    fn start(&mut self) -> (Box<Exchange>, &mut Parts) {
        (
            self.exchange.take().expect("a request starts once"),
            &mut self.head,
        )
    }
}

impl Drop for Arrived {
    fn drop(&mut self) {
        if let Some(exchange) = &mut self.exchange {
            let host = head::check(&self.head).unwrap_or(HeaderValue::from_static(""));
            exchange.log_target(
                &self.head.method,
                host.to_str().unwrap_or_default(),
                &self.head.uri,
            );
        }
    }
}

/// Answers a request.
///
/// The steps borrow the head, since each `async fn` would keep copies of an argument that it owns.
pub(crate) fn handle(
    client: Rc<Client>,
    watch: Rc<Watch>,
    request: Request<Inbound>,
) -> impl Future<Output = Response<Answer>> + Unpin {
    let (head, body) = request.into_parts();

    let is_question = head.uri.path() == authorize::PATH;
    // A proxy that asks would take the status 200 of gRPC for a permission.
    let is_grpc = head::is_grpc(&head.headers) && !is_question;
    let (is_http1, method) = (head.version != Version::HTTP_2, head.method.clone());
    // `body` stays here until it is forwarded.
    let mut body = (!body.is_end_stream()).then_some(body);
    let has_body = body.is_some();
    let awaits_consent = has_body && head.headers.contains_key(EXPECT);
    watch
        .has_waiting_upload
        .set(body.as_ref().is_some_and(Inbound::may_be_long));
    let exchange = Some(Box::new(Exchange::begin(client, watch, &head, is_question)));
    let mut arrived = Arrived { exchange, head };
    Box::pin(async move {
        let (mut exchange, head) = arrived.start();
        let mut refusal = match decide(&mut exchange, head, &mut body, is_grpc).await {
            Ok(mut response) => {
                let status = response.status();
                if is_grpc
                    && exchange
                        .route()
                        .is_some_and(|route| route.service().is_none())
                {
                    response = respond::in_grpc(status);
                }
                // The body is still here if the gate responds itself. A subrequest may declare one that never comes.
                if is_http1
                    && body.is_some()
                    && !is_question
                    && (awaits_consent || !Box::pin(discard(body)).await)
                {
                    response
                        .headers_mut()
                        .insert(CONNECTION, HeaderValue::from_static("close"));
                }
                if is_grpc {
                    exchange.grpc_status.read(response.headers());
                    if has_grpc_error(response.headers()) {
                        exchange.count_grpc_error(status.as_u16());
                    }
                }
                return finish(exchange, &method, status, Disposition::Admitted, response).await;
            }
            Err(refusal) => refusal,
        };
        let (status, verdict) = (refusal.status, refusal.verdict());
        let is_sound =
            status != StatusCode::BAD_REQUEST && method != Method::CONNECT && !awaits_consent;
        if is_http1 && !(is_sound && (!has_body || Box::pin(discard(body)).await)) {
            refusal = refusal.closing();
        }
        if let Some(page) = exchange.route().and_then(|route| route.error.as_deref()) {
            refusal.use_page(page);
        }
        exchange.report_refusal(&refusal, Some(head));
        let content = |bytes| {
            if method == Method::HEAD {
                Content::default()
            } else {
                Content::Own(bytes)
            }
        };
        finish(
            exchange,
            &method,
            status,
            verdict,
            refusal.into_response(is_grpc).map(content),
        )
        .await
    })
}

/// Completes the head of an answer. `status` is that of the log, also for a refusal in gRPC.
///
/// A head that is the whole answer waits until the request's slots are free.
fn finish(
    mut exchange: Box<Exchange>,
    method: &Method,
    status: StatusCode,
    verdict: Disposition,
    mut response: Response<Content>,
) -> impl Future<Output = Response<Answer>> + use<> {
    exchange.answer(status, verdict, response.headers_mut());
    let is_bodiless = method == Method::HEAD
        || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    let mut response = response.map(|content| Answer::new(content, exchange, is_bodiless));
    async move {
        poll_fn(|cx| response.body_mut().poll_end(cx)).await;
        response
    }
}

/// Reads a refused body. Returns false if it is too long or too late, or was being forwarded.
async fn discard(body: Option<Inbound>) -> bool {
    if body.as_ref().is_some_and(Inbound::is_received) {
        return true;
    }
    let Some(body) = body.filter(|body| body.size_hint().lower() <= MAX_DISCARDED_BYTES) else {
        return false;
    };
    let mut body = Limited::new(body, MAX_DISCARDED_BYTES as usize);
    // Each part is dropped at once, since even one byte keeps the whole buffer in which it arrived.
    let read = async {
        while body.frame().await.transpose().ok()?.is_some() {}
        Some(())
    };
    matches!(timeout(DISCARD_TIMEOUT, read).await, Ok(Some(())))
}
