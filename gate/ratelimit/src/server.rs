//! The start and the stop of a server.

use std::{io, pin::pin, sync::Arc, time::Duration};

use thiserror::Error;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{oneshot, watch},
    task::JoinSet,
    time::{sleep, timeout},
};
use tracing::{error, info, warn};
use weir_counting::{Counting, StartError};
use weir_serving::listen::{Closing, Listener};

use crate::{
    address::Address,
    grpc,
    http::{self, Pages},
    metrics::{settings::Sink, statsd},
    reloading,
    service::Service,
    settings::{Settings, Source},
    xds,
};

/// Time limit for answering the last calls. Then their connections are closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a server cannot start.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The system refuses threads or signal handlers.
    #[error("cannot start: {0}")]
    System(io::Error),
    /// The counters cannot start.
    #[error(transparent)]
    Counting(#[from] StartError),
    /// A port cannot be opened.
    #[error("cannot listen for {purpose} on {address}: {source}")]
    Listen {
        /// The purpose of the port.
        purpose: &'static str,
        /// Its address or path.
        address: String,
        /// The system's error.
        source: io::Error,
    },
}

/// Runs a server until a signal. It then fails health checks, answers the last calls, and hands its
/// counters to the other servers.
///
/// This function is neither generic nor async, since the caller's crate would then compile the whole server again.
///
/// # Errors
///
/// If it cannot start.
pub fn run(settings: Settings) -> Result<(), ServeError> {
    weir_serving::ignore_user_signals();
    let runtime = weir_serving::runtime().map_err(ServeError::System)?;
    let served = runtime.block_on(async {
        let stop = stop_signal().map_err(ServeError::System)?;
        serve(settings, stop).await
    });
    // A name lookup that hangs must not delay the exit.
    runtime.shutdown_background();
    served
}

/// Installs the signal handlers, and returns a future that ends with the first signal.
fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

async fn serve(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
    let mut stop = pin!(stop);
    let counting = tokio::select! {
        () = &mut stop => return Ok(()),
        started = Counting::start(settings.counting.clone()) => started?,
    };
    let service = Arc::new(Service::new(settings.options.clone(), counting.clone()));
    let mut source = JoinSet::new();
    match settings.source.clone() {
        Source::Files { directory, link } => reloading::follow(directory, link, &service),
        Source::Xds(xds) => drop(source.spawn(xds::follow(*xds, service.clone()))),
    }
    let (served, has_served) = oneshot::channel::<()>();
    let mut sink = JoinSet::new();
    if let Some(Sink::Statsd(statsd)) = settings.sink.clone() {
        let stop = async { drop(has_served.await) };
        let service = service.clone();
        sink.spawn(statsd::run(statsd, move || service.snapshot(), stop));
    }
    let result = serve_ports(&settings, &service, stop).await;
    drop(served);
    counting.shutdown().await;
    sink.join_next().await;
    result
}

async fn serve_ports(
    settings: &Settings,
    service: &Arc<Service>,
    mut stop: impl Future<Output = ()> + Unpin,
) -> Result<(), ServeError> {
    let mut health = service.watch_health();
    tokio::select! {
        () = &mut stop => return Ok(()),
        _ = health.wait_for(|health| health.has_news || !settings.waits_for_limits) => {}
    }
    let (close, closing) = watch::channel(false);
    let mut ports = open_ports(settings, service, &Closing(closing)).await?;
    info!("serving");
    stop.await;
    info!("stopping");
    service.announce_stop();
    sleep(settings.stop_delay).await;
    close.send_replace(true);
    let drained = async { while ports.join_next().await.is_some() {} };
    if timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        warn!("closing connections that did not end in time");
    }
    Ok(())
}

/// Opens all ports. The one with `/healthcheck` is last, so that a healthy server has all others.
async fn open_ports(
    settings: &Settings,
    service: &Arc<Service>,
    closing: &Closing,
) -> Result<JoinSet<()>, ServeError> {
    let grpc = settings.grpc.clone();
    let listener = match &grpc.socket {
        Some(path) => Listener::unix(path).map_err(|source| ServeError::Listen {
            purpose: "gRPC",
            address: path.display().to_string(),
            source,
        })?,
        None => open("gRPC", &grpc.address).await?,
    };
    let mut ports = JoinSet::new();
    ports.spawn(grpc::serve(
        listener,
        grpc,
        service.clone(),
        closing.clone(),
    ));
    let mut serve = |listener, pages| {
        ports.spawn(http::serve(
            listener,
            pages,
            service.clone(),
            closing.clone(),
        ));
    };
    if let Some(Sink::Prometheus(prometheus)) = &settings.sink {
        let pages = Pages::Prometheus(prometheus.clone());
        match open("Prometheus", &prometheus.address).await {
            Ok(listener) => serve(listener, pages),
            Err(error) => error!("{error}; serving without these metrics"),
        }
    }
    // Servers on one host may share the default, and the service works without these pages.
    if let Some(address) = &settings.debug {
        match open("debugging", address).await {
            Ok(listener) => serve(listener, Pages::Debug),
            Err(error) => warn!("{error}"),
        }
    }
    serve(open("HTTP", &settings.http).await?, Pages::Public);
    Ok(ports)
}

async fn open(purpose: &'static str, address: &Address) -> Result<Listener, ServeError> {
    let opened = Listener::tcp(&address.host, address.port).await;
    opened.map_err(|source| ServeError::Listen {
        purpose,
        address: address.to_string(),
        source,
    })
}
