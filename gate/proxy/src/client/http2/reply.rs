//! The sending side of a client's stream.

use std::{
    future::poll_fn,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::FutureExt as _;
use h2::{Reason, SendStream, server::SendResponse};
use http::{
    HeaderValue, Request, Response, StatusCode,
    header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, DATE, TE},
};
use http_body::Body as _;
use tokio::sync::mpsc::Receiver;

use crate::{
    body::{
        Inbound, Incomplete,
        send::{send_body, unless_reset},
    },
    cause::Cause,
    exchange::{answer::Answer, head},
    grpc,
    headers::X_REQUEST_ID,
    hints::{Hints, MAX_HINTS},
    upstream::upload::expects_continue,
    watch::Watch,
    worker::Worker,
};

pub(super) struct Reply {
    respond: SendResponse<Bytes>,
    hints: Option<Receiver<Response<()>>>,
    sent_hints: usize,
    /// The stream, after the head of the response.
    stream: Option<SendStream<Bytes>>,
    /// True if the client takes the result from a status of gRPC. Any other client would take a
    /// response with trailers for complete.
    ends_with_status: bool,
    /// True if the request has a body, and a response that tells of a failure.
    pub(super) may_interrupt_upload: bool,
    has_body: bool,
}

impl Reply {
    pub(super) fn new(request: &mut Request<Inbound>, mut respond: SendResponse<Bytes>) -> Self {
        let has_body = !request.body().is_end_stream();
        // A refusal ends only this stream, so the client need not wait for the decision.
        if has_body && expects_continue(request.headers()) {
            let mut consent = Response::new(());
            *consent.status_mut() = StatusCode::CONTINUE;
            let _ = respond.send_informational(consent);
        }
        Self {
            respond,
            hints: Hints::subscribe(request),
            sent_hints: 0,
            stream: None,
            may_interrupt_upload: false,
            has_body,
            ends_with_status: head::is_grpc(request.headers()),
        }
    }

    pub(super) const fn has_head(&self) -> bool {
        self.stream.is_some()
    }

    /// Sends the response, unless the client resets the stream first.
    pub(super) async fn send(
        &mut self,
        mut response: impl Future<Output = Response<Answer>> + Unpin,
        worker: &Worker,
        watch: &Watch,
    ) -> Result<(), Incomplete> {
        // The response comes first, so that a request counts in the limits even if it is reset at once.
        let response = poll_fn(|cx| {
            let response = response.poll_unpin(cx);
            self.send_hints(cx);
            match response {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                Poll::Pending => self.respond.poll_reset(cx).map(|_| None),
            }
        });
        let Some((mut head, mut body)) = response.await.map(Response::into_parts) else {
            return Ok(());
        };
        self.hints = None;
        let has_failed = !head.status.is_success()
            || self.ends_with_status && head.headers.contains_key(&grpc::STATUS);
        self.may_interrupt_upload = self.has_body && has_failed;
        let headers = &mut head.headers;
        for name in [CONNECTION, TE] {
            headers.remove(name);
        }
        if let Some(id) = headers.get_mut(&X_REQUEST_ID) {
            // No identifier comes twice, so it would only displace other headers from the table of HPACK.
            id.set_sensitive(true);
        }
        headers.entry(DATE).or_insert_with(|| worker.date());
        let is_empty = body.is_end_stream();
        let length = body.size_hint().exact();
        if let Some(length) = length.filter(|_| !is_empty) {
            headers
                .entry(CONTENT_LENGTH)
                .or_insert_with(|| length.into());
        }
        self.ends_with_status = self.ends_with_status && length.is_none() && head::is_grpc(headers);
        let head = Response::from_parts(head, ());
        self.stream = self.respond.send_response(head, is_empty).ok();
        match &mut self.stream {
            Some(stream) if !is_empty => {
                body.is_ended_by_sender = true;
                send_body(
                    &mut body,
                    stream,
                    || watch.note_progress(),
                    Answer::poll_end,
                )
                .await?;
                // A client can open its window and still not read its socket.
                unless_reset(stream, |cx| body.poll_sent(cx)).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn send_hints(&mut self, cx: &mut Context<'_>) {
        while let Some(hints) = &mut self.hints
            && self.sent_hints < MAX_HINTS
            && let Poll::Ready(Some(hint)) = hints.poll_recv(cx)
        {
            self.sent_hints += 1;
            let _ = self.respond.send_informational(hint);
        }
    }

    /// Waits until the client resets a stream that has its response.
    pub(super) async fn until_reset(&mut self) {
        if let Some(stream) = &mut self.stream {
            let _ = poll_fn(|cx| stream.poll_reset(cx)).await;
        }
    }

    /// Ends the stream so that the client sees an error. `reset` is the code of the service.
    pub(super) fn cut_off(&mut self, cause: Cause, reset: Option<Reason>) {
        self.may_interrupt_upload = self.has_body && self.ends_with_status;
        // Sending fails if the client has left.
        if !self.ends_with_status {
            // After a head, these two codes would tell the client of success, or invite a repetition.
            let reset =
                reset.filter(|code| ![Reason::NO_ERROR, Reason::REFUSED_STREAM].contains(code));
            self.respond.send_reset(match cause {
                Cause::Broken => reset.unwrap_or(Reason::INTERNAL_ERROR),
                _ => Reason::CANCEL,
            });
        } else if let Some(stream) = &mut self.stream {
            let _ = stream.send_trailers(grpc::early_status(cause, reset));
        } else {
            let mut head = Response::new(());
            *head.headers_mut() = grpc::early_status(cause, reset);
            let content_type = HeaderValue::from_static("application/grpc");
            head.headers_mut().insert(CONTENT_TYPE, content_type);
            self.stream = self.respond.send_response(head, true).ok();
        }
    }
}
