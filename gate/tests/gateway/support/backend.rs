//! A service behind the gate. It speaks HTTP/1.1 and, without TLS, HTTP/2.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, Version};
use http_body_util::BodyExt as _;
use hyper::{
    body::Incoming,
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Map, json};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{JoinHandle, JoinSet},
};

use super::{
    client::{Body, body},
    ratelimit::{free_address, until},
};

/// A complete request.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub method: String,
    /// The path with the query.
    pub target: String,
    pub version: Version,
    pub headers: HeaderMap,
    pub body: String,
}

impl Received {
    /// Returns the first value of a header.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }
}

/// Returns an answer for [`Backend::with`].
pub(crate) fn answer(status: u16, content: impl Into<Bytes>) -> Response<Body> {
    let answer = Response::builder().status(status);
    answer.body(body(content)).unwrap()
}

/// A backend. Its port and its connections close when it is dropped.
pub(crate) struct Backend {
    pub address: SocketAddr,
    received: Arc<Mutex<Vec<Received>>>,
    task: JoinHandle<()>,
}

impl Backend {
    /// Starts a backend that answers 200 with JSON: `method`, `target`, `headers` and `body`.
    pub(crate) async fn echo() -> Self {
        Self::with(async |request| {
            let name_and_value =
                |name: &http::HeaderName| (name.to_string(), request.header(name.as_str()).into());
            let headers: Map<_, _> = request.headers.keys().map(name_and_value).collect();
            let Received {
                method,
                target,
                body,
                ..
            } = &request;
            let echo =
                json!({"method": method, "target": target, "headers": headers, "body": body});
            answer(200, echo.to_string())
        })
        .await
    }

    /// Starts a backend that reads and records each request, and then answers with `handler`.
    pub(crate) async fn with<F: Future<Output = Response<Body>> + Send + 'static>(
        handler: impl Fn(Received) -> F + Clone + Send + Sync + 'static,
    ) -> Self {
        let received = Arc::<Mutex<Vec<Received>>>::default();
        let record = received.clone();
        let mut backend = Self::streaming(free_address(), move |request| {
            let (handler, record) = (handler.clone(), record.clone());
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await?.to_bytes();
                let request = Received {
                    method: head.method.to_string(),
                    target: head.uri.path_and_query().unwrap().to_string(),
                    version: head.version,
                    headers: head.headers,
                    body: String::from_utf8_lossy(&body).into_owned(),
                };
                record.lock().unwrap().push(request.clone());
                Ok(handler(request).await)
            }
        })
        .await;
        backend.received = received;
        backend
    }

    /// Starts a backend whose handler gets each request with its unread body. It records nothing.
    pub(crate) async fn streaming<F>(
        address: SocketAddr,
        handler: impl Fn(Request<Incoming>) -> F + Clone + Send + 'static,
    ) -> Self
    where
        F: Future<Output = hyper::Result<Response<Body>>> + Send + 'static,
    {
        // Processes that other tests start hold a copy of an earlier backend's socket for a moment.
        let mut listener = None;
        until("the address is free", async || {
            listener = TcpListener::bind(address).await.ok();
            listener.is_some()
        })
        .await;
        let listener = listener.unwrap();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(serve(stream, handler.clone()));
            }
        });
        Self {
            address,
            received: Arc::default(),
            task,
        }
    }

    /// Returns its address for `endpoints`.
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns a requests file with the service `backend` and the route `all`, which serves every path.
    /// `more` follows the last key of the route.
    pub(crate) fn requests(&self, more: &str) -> String {
        format!(
            "version = 2\n[[service]]\nname = \"backend\"\nendpoints = [\"{}\"]\n\
             [[route]]\nname = \"all\"\npath = \"/\"\nservice = \"backend\"\n{more}\n",
            self.url()
        )
    }

    /// Returns all complete requests so far.
    pub(crate) fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve<F>(stream: TcpStream, handler: impl Fn(Request<Incoming>) -> F + Send + 'static)
where
    F: Future<Output = hyper::Result<Response<Body>>> + Send + 'static,
{
    let mut start = [0; 3];
    let is_http2 = stream.peek(&mut start).await.is_ok() && start == *b"PRI";
    let _ = stream.set_nodelay(true);
    let (stream, service) = (TokioIo::new(stream), service_fn(handler));
    // Tests break connections on purpose.
    let _ = if is_http2 {
        let server = http2::Builder::new(TokioExecutor::new());
        server.serve_connection(stream, service).await
    } else {
        let connection = http1::Builder::new().serve_connection(stream, service);
        connection.with_upgrades().await
    };
}
