//! The socket of a gate without a node.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, future::ready};
use nix::unistd::geteuid;
use tokio::{
    net::{UnixListener, UnixStream},
    time::sleep,
};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, transport::Server};
use tracing::{info, warn};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    admin::v1::experiments_server::ExperimentsServer,
    gate::v1::{
        GateQuestion, GateReply,
        questions_server::{Questions, QuestionsServer},
    },
};

use super::{answer::answer, no_fleet::NoFleet};
use crate::{judging, parts::RunningGate};

/// The pause between two attempts to take over the socket of another gate.
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(250);
const OWNER_ONLY: u32 = 0o600;

/// Answers this process's user and root on a socket, until the future is dropped. If another gate
/// has the socket, as during a reload, this one waits for its end.
pub(crate) async fn listen(path: PathBuf, parts: Arc<RunningGate>) {
    let socket = path.display();
    if is_in_use(&path).await {
        info!(%socket, "another gate answers `weir explain`; this one will after it");
        while is_in_use(&path).await {
            sleep(TAKE_OVER_PAUSE).await;
        }
    }
    let (listener, _file) = match bind(&path) {
        Ok(bound) => bound,
        Err(error) => return warn!(%socket, %error, "`weir explain` cannot reach this gate"),
    };
    // The mode of the file alone leaves a moment after its creation.
    let is_allowed = |stream: &UnixStream| {
        let peer = stream.peer_cred();
        peer.is_ok_and(|peer| [0, geteuid().as_raw()].contains(&peer.uid()))
    };
    let incoming = UnixListenerStream::new(listener)
        .filter(|stream| ready(stream.as_ref().map_or(true, is_allowed)));
    let experiments = ExperimentsServer::new(judging::Service(parts.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES);
    let service = QuestionsServer::new(Service(parts)).max_decoding_message_size(MAX_MESSAGE_BYTES);
    if let Err(error) = Server::builder()
        .add_service(service)
        .add_service(experiments)
        .add_service(NoFleet)
        .serve_with_incoming(incoming)
        .await
    {
        warn!(%socket, %error, "`weir explain` can no longer reach this gate");
    }
}

async fn is_in_use(path: &Path) -> bool {
    UnixStream::connect(path).await.is_ok()
}

/// Creates the socket, in place of one that a killed gate has left.
fn bind(path: &Path) -> io::Result<(UnixListener, SocketFile<'_>)> {
    if fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket()) {
        fs::remove_file(path)?;
    }
    let bound = (UnixListener::bind(path)?, SocketFile(path));
    fs::set_permissions(path, Permissions::from_mode(OWNER_ONLY))?;
    Ok(bound)
}

/// A socket's file. Dropping this removes it, unless a successor has replaced it.
struct SocketFile<'a>(&'a Path);

impl Drop for SocketFile<'_> {
    fn drop(&mut self) {
        if std::os::unix::net::UnixStream::connect(self.0).is_err() {
            let _ = fs::remove_file(self.0);
        }
    }
}

struct Service(Arc<RunningGate>);

#[tonic::async_trait]
impl Questions for Service {
    async fn ask(&self, request: Request<GateQuestion>) -> Result<Response<GateReply>, Status> {
        Ok(Response::new(answer(&self.0, request.into_inner()).await))
    }
}
