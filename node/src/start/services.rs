//! The event loop, and the services that run in it beside the daemon.

use std::{io, net::TcpListener, os::unix::net::UnixListener, time::Duration};

use anyhow::Context;
use tokio::sync::{mpsc, watch};
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::{
    service::{Routes, RoutesBuilder},
    transport::Server,
};
use tracing::error;
use weir_console::Recorder;
use weir_coord::{
    grpc::{self, AttachService, Inbound, Security, Streams},
    registry::{Discovered, Registrar, follow_registries},
    zookeeper::{self, PlainSession},
};
use weir_proto::tunnel::CONNECTION_WINDOW_BYTES;
use weir_tls::Connection;

use super::descriptors;
use crate::{
    backup::BackupsService,
    bans::{Bans, BansService},
    experiments::ExperimentsService,
    judging::CountsService,
    regions::{
        replication::{BanCopiesService, DocumentsService},
        serve::{IncomingResets, LinkService, OutgoingResets, RegionsService, RelayLayer},
    },
    requests::{FeedService, LocalCopy, OldGates, RequestsService, services_of},
    rpc::RequestSender,
    serve::{
        admin::AdminService,
        gate::{
            EndpointsService, ExperimentFeedService, GateRelay, Leases, TokensService, Tunnels,
        },
        http, local,
        locks::LocksService,
        offenders::OffendersService,
        questions::QuestionsService,
        registration::RegistrationService,
        traffic,
    },
};

/// Time after which a peer that does not answer a ping is disconnected.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a node of another region. At a round trip of 240 ms, two lost packets delay a response by more than a
/// second. The dialling node detects failures by its own pings, so this timeout only frees abandoned connections.
const REGION_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of concurrent requests and streams on one connection. Further ones have to wait.
const MAX_CONCURRENT_REQUESTS: u32 = 32;
/// Maximum number of requests that may arrive at once with their cancellations, before the connection is closed. A link
/// that heals delivers those of several seconds.
const MAX_ABANDONED_REQUESTS: usize = 256;
/// Maximum number of connections to the socket for operators. [`local::incoming`] says what happens to further ones.
const MAX_OPERATORS: usize = 256;
/// The same for each other local socket. Every holder of a lock, and every registered service, keeps a connection.
const MAX_LOCAL_CLIENTS: usize = 2_048;

/// One thread is enough: a tick takes microseconds, and nothing may run concurrently. The threads for name
/// resolution and for large requests are started later, so they have the same privileges.
pub(super) fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("no event loop")
}

/// The handles that the services share.
#[derive(Clone)]
pub(super) struct Handles {
    daemon: RequestSender,
    security: Security,
    pub(super) bans: Bans,
    /// `None` on a host alone, whose services refuse the calls that need it.
    copy: Option<LocalCopy>,
    relay: GateRelay,
    recorder: Recorder,
}

impl Handles {
    pub(super) fn new(
        daemon: RequestSender,
        security: Security,
        bans: Bans,
        copy: Option<LocalCopy>,
    ) -> Self {
        Self {
            daemon,
            security,
            bans,
            copy,
            relay: GateRelay::default(),
            recorder: Recorder::default(),
        }
    }

    /// Records the traffic of packets and requests for charts, until the daemon has ended.
    pub(super) fn record_traffic(&self) {
        let Self {
            daemon,
            copy,
            relay,
            recorder,
            ..
        } = self.clone();
        tokio::spawn(traffic::record(recorder, daemon, relay, copy));
    }

    fn questions(&self) -> QuestionsService {
        let Self {
            daemon,
            security,
            copy,
            relay,
            recorder,
            ..
        } = self.clone();
        QuestionsService::new((relay, recorder), daemon, security, copy)
    }

    /// Returns the services for operators, who call them on the local socket or through another node.
    fn operator_routes(&self, questions: QuestionsService) -> RoutesBuilder {
        let Self {
            daemon,
            security,
            bans,
            copy,
            ..
        } = self.clone();
        let mut routes = Routes::builder();
        if let Some(copy) = &copy {
            routes.add_service(DocumentsService::server(copy.clone(), daemon.clone()));
        }
        let copies = copy.clone().map(|copy| (copy, bans.clone()));
        routes
            .add_service(questions.server())
            .add_service(ExperimentsService::server(
                copy.clone(),
                daemon.clone(),
                security.clone(),
            ))
            .add_service(BackupsService::server(
                copies,
                daemon.clone(),
                security.clone(),
            ))
            .add_service(BansService::server(bans, daemon.clone()))
            .add_service(AdminService::server(daemon, security))
            .add_service(RegionsService::server(copy.clone()))
            .add_service(RequestsService::server(copy));
        routes
    }
}

/// Serves operators on the local socket.
pub(super) fn serve_locally(listener: UnixListener, handles: &Handles) -> anyhow::Result<()> {
    let listener = tokio::net::UnixListener::from_std(listener).context("local socket")?;
    let admin = Server::builder()
        .layer(RelayLayer::new(handles.copy.as_ref()))
        .max_concurrent_streams(Some(MAX_CONCURRENT_REQUESTS))
        .add_routes(handles.operator_routes(handles.questions()).routes());
    tokio::spawn(async move {
        let incoming = local::incoming(listener, "operators", descriptors::share(MAX_OPERATORS));
        if let Err(error) = admin.serve_with_incoming(incoming).await {
            error!(%error, "the service for operators has failed");
        }
    });
    Ok(())
}

/// Serves `weir lock` on its local socket.
pub(super) fn serve_locks(listener: UnixListener, locks: LocksService) -> anyhow::Result<()> {
    let listener = tokio::net::UnixListener::from_std(listener).context("socket for locks")?;
    tokio::spawn(async move {
        let service = Server::builder().add_service(locks.server());
        let incoming = local::incoming(listener, "locks", descriptors::share(MAX_LOCAL_CLIENTS));
        if let Err(error) = service.serve_with_incoming(incoming).await {
            error!(%error, "the service of locks has failed");
        }
    });
    Ok(())
}

/// Serves the gates of this host on their local socket, and returns the record of the older ones.
pub(super) fn serve_gates(
    listener: UnixListener,
    leases: &Leases,
    handles: &Handles,
    copy: &LocalCopy,
    discovered: watch::Receiver<Discovered>,
    counts: &CountsService,
) -> anyhow::Result<OldGates> {
    let listener = tokio::net::UnixListener::from_std(listener).context("socket for gates")?;
    let old_gates = OldGates::start(copy.store().clone());
    let services = Server::builder()
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .add_service(leases.server())
        .add_service(leases.tunnels().entrance())
        .add_service(handles.relay.clone().server())
        .add_service(counts.tallies())
        .add_service(counts.rows())
        .add_service(EndpointsService::server(discovered))
        .add_service(ExperimentFeedService::server(
            copy.experiments(),
            old_gates.clone(),
        ))
        .add_service(OffendersService::server(
            copy.document(),
            handles.daemon.clone(),
        ))
        .add_service(OutgoingResets::server(copy))
        .add_service(TokensService::for_gates(copy.world(), leases.tunnels()))
        .add_service(FeedService::server(
            copy.clone(),
            handles.bans.clone(),
            old_gates.clone(),
        ));
    tokio::spawn(async move {
        let incoming = local::incoming(listener, "gates", descriptors::share(MAX_LOCAL_CLIENTS));
        if let Err(error) = services.serve_with_incoming(incoming).await {
            error!(%error, "the service for gates has failed");
        }
    });
    Ok(old_gates)
}

/// Follows the registries that the `requests` document names, and serves `weir register` if it has a socket.
pub(super) fn serve_registries(
    listener: Option<UnixListener>,
    ensemble: zookeeper::Settings,
    copy: &LocalCopy,
    advertise: &str,
) -> anyhow::Result<watch::Receiver<Discovered>> {
    let session = PlainSession::new(ensemble.clone(), "services");
    if let Some(listener) = listener {
        let listener =
            tokio::net::UnixListener::from_std(listener).context("socket for services")?;
        let registrar = Registrar::start(session.clone(), &ensemble);
        let service = Server::builder().add_service(RegistrationService::server(
            registrar,
            copy.document(),
            advertise,
        ));
        tokio::spawn(async move {
            let incoming =
                local::incoming(listener, "services", descriptors::share(MAX_LOCAL_CLIENTS));
            if let Err(error) = service.serve_with_incoming(incoming).await {
                error!(%error, "the service of registrations has failed");
            }
        });
    }
    let (sender, discovered) = watch::channel(Discovered::new());
    tokio::spawn(follow_registries(
        session,
        copy.document(),
        services_of,
        sender,
    ));
    Ok(discovered)
}

/// Serves other nodes, and requests that they forward from their operators.
pub(super) fn serve_fleet(
    listener: TcpListener,
    streams: Streams,
    handles: &Handles,
    copy: &LocalCopy,
    tunnels: &Tunnels,
    counts: &CountsService,
) -> anyhow::Result<Inbound> {
    let listener = tokio::net::TcpListener::from_std(listener).context("grpc.listen")?;
    let (coordination, inbound) = AttachService::new(streams);
    let questions = handles.questions();
    let mut routes = handles.operator_routes(questions.clone());
    routes
        .add_service(coordination)
        .add_service(tunnels.exit())
        .add_service(counts.tallies())
        .add_service(counts.rows())
        .add_service(BanCopiesService::server(copy.world(), &handles.bans))
        .add_service(IncomingResets::server(copy, questions))
        .add_service(TokensService::for_nodes(copy.world(), tunnels))
        .add_service(LinkService::server(copy));
    let relay = RelayLayer::new(Some(copy));
    let security = handles.security.clone();
    tokio::spawn(async move {
        let incoming = grpc::incoming(listener, security);
        if let Err(error) = serve_connections(incoming, relay, routes.routes()).await {
            error!(%error, "the service for other nodes has failed");
        }
    });
    Ok(inbound)
}

/// Serves the links of other regions apart from all other connections, since a server has only one timeout for pings.
async fn serve_connections(
    mut incoming: ReceiverStream<io::Result<Connection>>,
    relay: RelayLayer,
    routes: Routes,
) -> Result<(), tonic::transport::Error> {
    let start = |keep_alive_timeout| {
        let (sender, connections) = mpsc::channel(1);
        let server = Server::builder()
            .layer(relay.clone())
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keepalive_interval(Some(KEEP_ALIVE_TIMEOUT))
            .http2_keepalive_timeout(Some(keep_alive_timeout))
            .max_concurrent_streams(Some(MAX_CONCURRENT_REQUESTS))
            .http2_max_pending_accept_reset_streams(Some(MAX_ABANDONED_REQUESTS))
            .add_routes(routes.clone())
            .serve_with_incoming(ReceiverStream::new(connections));
        (sender, server)
    };
    let (to_fleet, fleet) = start(KEEP_ALIVE_TIMEOUT);
    let (to_regions, regions) = start(REGION_KEEP_ALIVE_TIMEOUT);
    let distribute = async move {
        while let Some(connection) = incoming.next().await {
            let server = match &connection {
                Ok(connection) if connection.is_between_regions() => &to_regions,
                _ => &to_fleet,
            };
            // A server that has ended returns its own error.
            let _ = server.send(connection).await;
        }
        Ok(())
    };
    tokio::try_join!(distribute, fleet, regions).map(drop)
}

pub(super) fn serve_http(
    listener: TcpListener,
    guard: http::AccessSettings,
    handles: &Handles,
    fleetlock: Option<LocksService>,
) -> anyhow::Result<()> {
    let Handles {
        daemon,
        security,
        bans,
        copy,
        recorder,
        ..
    } = handles.clone();
    let stores = http::Stores {
        copy,
        bans: Some(bans),
        recorder,
    };
    let listener = tokio::net::TcpListener::from_std(listener).context("http.listen")?;
    tokio::spawn(async move {
        if let Err(error) = http::serve(listener, guard, daemon, security, fleetlock, stores).await
        {
            error!(%error, "the HTTP service has failed");
        }
    });
    Ok(())
}
