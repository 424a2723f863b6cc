//! A second thread for gRPC services with large requests, whose decoding would delay the daemon's tick.

use std::{
    convert::Infallible,
    future::pending,
    io,
    sync::{OnceLock, mpsc},
    thread,
};

use tokio::runtime::{Builder, Handle};
use tonic::{
    Status,
    body::Body,
    codegen::{
        BoxFuture, Context, Poll, Service,
        http::{Request, Response},
    },
    server::NamedService,
};
use tracing::warn;

/// A service whose calls run on that thread. A call goes on if its client stops waiting.
#[derive(Clone, Debug)]
pub struct OnWorker<S>(pub(crate) S);

impl<S: NamedService> NamedService for OnWorker<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for OnWorker<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let call = worker().spawn(self.0.call(request));
        Box::pin(async {
            call.await
                .unwrap_or_else(|error| Ok(Status::internal(error.to_string()).into_http()))
        })
    }
}

/// Returns the thread's event loop, which starts with its first use.
fn worker() -> &'static Handle {
    static WORKER: OnceLock<Handle> = OnceLock::new();
    WORKER.get_or_init(|| {
        start().unwrap_or_else(|error| {
            warn!(%error, "cannot start a thread; large requests may delay ticks");
            Handle::current()
        })
    })
}

fn start() -> io::Result<Handle> {
    let (sender, started) = mpsc::channel();
    // The thread creates its event loop, since that must not be dropped within another one after a failure.
    let run = move || match Builder::new_current_thread().enable_time().build() {
        Ok(runtime) => {
            let _ = sender.send(Ok(runtime.handle().clone()));
            runtime.block_on(pending())
        }
        Err(error) => drop(sender.send(Err(error))),
    };
    thread::Builder::new().name("worker".into()).spawn(run)?;
    started.recv().map_err(io::Error::other)?
}
