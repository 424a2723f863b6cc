//! `103 Early Hints` on their way from a service to a client with HTTP/2.
//!
//! Browsers ignore them in HTTP/1.1, and simple clients there take them for the response.

use http::{
    HeaderMap, Method, Request, Response, StatusCode,
    header::{ACCEPT, CONTENT_LENGTH},
    request::Parts,
};
use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::headers;

/// Maximum number of hints before one response. Further ones are dropped.
pub(crate) const MAX_HINTS: usize = 4;

/// The extension of a request whose client takes hints.
#[derive(Clone)]
pub(crate) struct Hints(Sender<Response<()>>);

impl Hints {
    /// Asks for the hints of a request, if it may be one for a page.
    pub(crate) fn subscribe<B>(request: &mut Request<B>) -> Option<Receiver<Response<()>>> {
        (request.method() == Method::GET && request.headers().contains_key(ACCEPT)).then(|| {
            let (sender, receiver) = channel(MAX_HINTS);
            request.extensions_mut().insert(Self(sender));
            receiver
        })
    }

    /// Copies the subscription of a client's request, if it has one, to a request for the service.
    pub(crate) fn pass_on<B>(head: &Parts, request: &mut Request<B>) {
        if let Some(hints) = head.extensions.get::<Self>() {
            request.extensions_mut().insert(hints.clone());
        }
    }

    /// Passes an informational response of the service on, if it is a hint.
    pub(crate) fn offer(&self, status: StatusCode, fields: &HeaderMap) {
        if status == StatusCode::EARLY_HINTS
            && let Ok(place) = self.0.try_reserve()
        {
            let mut hint = Response::new(());
            *hint.status_mut() = status;
            hint.headers_mut().clone_from(fields);
            hint.headers_mut().remove(CONTENT_LENGTH);
            headers::clean_answer(hint.headers_mut());
            place.send(hint);
        }
    }
}
