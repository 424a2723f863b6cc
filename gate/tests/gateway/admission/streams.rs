//! A service whose answers last until the test ends them.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use http::Response;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Incoming;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::gateway::support::{Backend, Client, Gate, get};

type Frames = mpsc::UnboundedSender<Result<Frame<Bytes>, Infallible>>;

/// A backend that answers with server-sent events.
pub(super) struct Streams {
    pub backend: Backend,
    open: Arc<Mutex<Vec<Frames>>>,
}

impl Streams {
    pub(super) async fn start() -> Self {
        let open = Arc::<Mutex<Vec<Frames>>>::default();
        let answers = open.clone();
        let backend = Backend::with(move |_| {
            let (frames, body) = mpsc::unbounded_channel();
            answers.lock().unwrap().push(frames);
            let body = StreamBody::new(UnboundedReceiverStream::new(body)).boxed();
            let answer = Response::builder().header("content-type", "text/event-stream");
            std::future::ready(answer.body(body).unwrap())
        });
        Self {
            backend: backend.await,
            open,
        }
    }

    /// Sends an event in all open answers.
    pub(super) fn send(&self, data: &str) {
        for frames in self.open.lock().unwrap().iter() {
            let _ = frames.send(Ok(Frame::data(format!("data: {data}\n\n").into())));
        }
    }

    /// Ends all open answers.
    pub(super) fn end(&self) {
        self.open.lock().unwrap().clear();
    }
}

/// Returns an answer as soon as its head has arrived. Dropping it closes the connection.
pub(super) async fn open(gate: &Gate) -> Response<Incoming> {
    let mut client = Client::http1(gate.http).await;
    client.open(get("/", &[])).await.unwrap()
}
