//! The start and the end of the proxy: one runtime for each core, and the sockets that feed them.

use std::{
    io,
    net::{SocketAddr, TcpListener, TcpStream},
    pin::pin,
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    thread,
    time::Duration,
};

use futures::{FutureExt as _, future::join_all};
use nix::sys::resource::{Resource, getrlimit};
use tokio::{
    net,
    runtime::{Builder, LocalOptions},
    sync::{mpsc, oneshot},
    task::{JoinHandle, spawn_blocking, spawn_local},
    time::{sleep, timeout},
};
use tracing::warn;
use weir_tls::Sites;

use crate::{
    client::connection,
    gateway::Gateway,
    health_rounds,
    report::access_log::AccessLog,
    settings::{Listeners, Settings, StartError},
    socket,
    watch::SWEEP_INTERVAL,
    worker::{Shared, Worker},
};

/// Maximum number of connections that wait for a worker. Further ones stay in the kernel's queue.
const MAX_QUEUED_CONNECTIONS: usize = 64;
/// Open files that the bound of connections leaves to logs, peers and checks.
const SPARE_FILES: u64 = 128;
/// The pause after the system has refused a connection, for lack of files or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The interval at which the files of certificates are examined.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a draining worker counts its connections.
const DRAIN_INTERVAL: Duration = Duration::from_millis(10);
/// The time that the access log gets for its last lines.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection on its way to a worker.
struct Accepted {
    stream: TcpStream,
    peer: SocketAddr,
    is_tls: bool,
    /// A clone of [`Inbox::load`], for as long as the connection is open.
    load: Arc<()>,
}

/// The way to a worker.
struct Inbox {
    queue: mpsc::Sender<Accepted>,
    /// Its count of references measures the worker's connections.
    load: Arc<()>,
}

/// Starts the workers, and returns the future that accepts connections for them. After `stop` it
/// accepts no more, and ends when the open ones have ended or [`Bounds::drain`] has passed.
///
/// [`Bounds::drain`]: crate::settings::Bounds::drain
///
/// # Errors
///
/// [`StartError`] names the setting that cannot be used.
pub fn serve(
    listeners: Listeners,
    settings: Settings,
    gateway: Gateway,
    stop: impl Future<Output = ()>,
) -> Result<impl Future<Output = ()>, StartError> {
    let sites = settings.certificates.as_deref().map(Sites::load);
    let sites = sites.transpose()?;
    sites.iter().for_each(|sites| sites.announce_as("https"));
    if sites.is_none() && !listeners.https.is_empty() {
        return Err(StartError::NoCertificates);
    }
    let tls = sites.clone().map(Sites::acceptor).transpose();
    let log = settings.access_log.as_deref();
    let log = log.map(|path| AccessLog::open(path, gateway.figures().clone()));
    let (access_log, log_ended) = log.transpose()?.unzip();
    let https = listeners.https.first().map(TcpListener::local_addr);
    gateway.budget().set_max(settings.bounds.max_buffered);
    let own_port = https.transpose()?.map(|address| address.port());
    let https_port = settings.redirect_port.or(own_port);
    let shared = Shared {
        gateway: gateway.clone(),
        settings,
        tls: tls.map_err(io::Error::other)?,
        https_port,
        access_log,
    };
    let sockets = register(listeners)?;
    let workers = (0..shared.settings.workers.max(1)).map(|index| start(index, shared.clone()));
    let (inboxes, ended): (Vec<_>, Vec<_>) = workers.collect::<io::Result<_>>()?;
    Ok(async move {
        let throttles = tokio::spawn(gateway.throttles().clone().run());
        let certificates = sites.map(|sites| tokio::spawn(follow(sites)));
        let stop = stop.shared();
        let sockets = sockets.into_iter();
        join_all(sockets.map(|(socket, is_tls)| accept(socket, is_tls, &inboxes, stop.clone())))
            .await;
        stop.await;
        drop(inboxes);
        join_all(ended).await;
        certificates
            .iter()
            .chain([&throttles])
            .for_each(JoinHandle::abort);
        let _ = timeout(LAST_LINES_TIMEOUT, join_all(log_ended)).await;
    })
}

/// Returns each socket, and true if it is for TLS.
fn register(listeners: Listeners) -> io::Result<Vec<(net::TcpListener, bool)>> {
    let plain = listeners.http.into_iter().map(|socket| (socket, false));
    let all = plain.chain(listeners.https.into_iter().map(|socket| (socket, true)));
    all.map(|(socket, is_tls)| {
        socket.set_nonblocking(true)?;
        Ok((net::TcpListener::from_std(socket)?, is_tls))
    })
    .collect()
}

/// Gives each connection to the worker with the fewest, until `stop`.
async fn accept(
    socket: net::TcpListener,
    is_tls: bool,
    inboxes: &[Inbox],
    mut stop: impl Future<Output = ()> + Unpin,
) {
    let mut is_failing = false;
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut stop => return,
            accepted = socket.accept() => accepted,
        };
        let fewest = inboxes
            .iter()
            .min_by_key(|inbox| Arc::strong_count(&inbox.load));
        match (
            accepted.and_then(|(stream, peer)| Ok((stream.into_std()?, peer))),
            fewest,
        ) {
            (Ok((stream, peer)), Some(inbox)) => {
                is_failing = false;
                let load = inbox.load.clone();
                let _ = inbox
                    .queue
                    .send(Accepted {
                        stream,
                        peer,
                        is_tls,
                        load,
                    })
                    .await;
            }
            (Err(error), _) if error.kind() != io::ErrorKind::ConnectionAborted => {
                if !std::mem::replace(&mut is_failing, true) {
                    warn!(%error, "cannot accept connections");
                }
                sleep(ACCEPT_PAUSE).await;
            }
            _ => {}
        }
    }
}

async fn follow(sites: Arc<Sites>) {
    loop {
        sleep(CERTIFICATE_INTERVAL).await;
        let sites = sites.clone();
        let _ = spawn_blocking(move || sites.refresh()).await;
    }
}

/// Starts a worker's thread. The receiver fails when the thread has ended.
fn start(index: usize, shared: Shared) -> io::Result<(Inbox, oneshot::Receiver<()>)> {
    let (queue, accepted) = mpsc::channel(MAX_QUEUED_CONNECTIONS);
    let (running, ended) = oneshot::channel();
    let (started, outcome) = std::sync::mpsc::channel();
    let run = move || {
        let _running = running;
        let mut builder = Builder::new_current_thread();

        match builder.enable_all().build_local(LocalOptions::default()) {
            Ok(runtime) => {
                drop(started);
                runtime.block_on(work(index, shared, accepted));
                // A look-up of a name may still block one of its threads.
                runtime.shutdown_background();
            }
            Err(error) => drop(started.send(error)),
        }
    };
    thread::Builder::new()
        .name(format!("proxy-{index}"))
        .spawn(run)?;
    let load = Arc::default();
    match outcome.recv() {
        Ok(error) => Err(error),
        Err(_) => Ok((Inbox { queue, load }, ended)),
    }
}

/// Serves connections until the inbox closes, and then drains them.
async fn work(index: usize, shared: Shared, mut inbox: mpsc::Receiver<Accepted>) {
    let max_connections =
        max_connections(&shared.settings).div_ceil(shared.settings.workers.max(1));
    let worker = Worker::new(shared, max_connections);
    let Shared {
        settings, gateway, ..
    } = &worker.shared;
    spawn_local(socket::pump());
    if index == 0 {
        spawn_local(health_rounds::run(
            gateway.clone(),
            settings.bounds.check_interval,
        ));
    }
    let swept = worker.clone();
    spawn_local(async move {
        loop {
            sleep(SWEEP_INTERVAL).await;
            swept.sweep();
        }
    });
    let open = Rc::new(());
    while let Some(Accepted {
        stream,
        peer,
        is_tls,
        load,
    }) = inbox.recv().await
    {
        if Rc::strong_count(&open) > max_connections && !worker.watches.make_room() {
            gateway.figures().dropped_connections.fetch_add(1, Relaxed);
            continue;
        }
        let begun = Box::pin(connection::begin(worker.clone(), stream, peer, is_tls));
        let open = open.clone();
        spawn_local(async move {
            let _counts = (open, load);
            // The errors of a connection concern only its client.
            let Ok(serving) = begun.await else { return };
            serving.await;
        });
    }
    worker.is_draining.set(true);
    let drained = pin!(async {
        while Rc::strong_count(&open) > 1 {
            sleep(DRAIN_INTERVAL).await;
        }
    });
    if timeout(settings.bounds.drain, drained).await.is_err() {
        let connections = Rc::strong_count(&open) - 1;
        worker.has_stopped.set(true);
        warn!(connections, "closing connections that are still busy");
    }
}

/// Returns the bound of the clients' connections. Those to services have the same.
fn max_connections(settings: &Settings) -> usize {
    let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
    let by_files = usize::try_from(files.saturating_sub(SPARE_FILES) / 2).unwrap_or(usize::MAX);
    settings.bounds.max_connections.min(by_files).max(1)
}
