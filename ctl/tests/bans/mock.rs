//! A mock of the service for bans.

use std::process::Command;

use tempfile::TempDir;
use tokio::{net::UnixListener, runtime::Runtime};
use tokio_stream::{Pending, wrappers::UnixListenerStream};
use tonic::{Request, Response, Status, transport::Server};
use weir_proto::admin::v1::{
    self,
    bans_server::{Bans, BansServer},
};

/// A daemon that gives each request to store bans the same reply. It fails all removals, and its list hangs.
pub(super) struct Mock {
    directory: TempDir,
    _runtime: Runtime,
}

impl Mock {
    pub(super) fn replying(reply: Result<v1::BanReply, Status>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let runtime = Runtime::new().unwrap();
        let socket = directory.path().join("node.sock");
        let listener = runtime.block_on(async { UnixListener::bind(socket).unwrap() });
        let server = Server::builder().add_service(BansServer::new(Service(reply)));
        runtime.spawn(server.serve_with_incoming(UnixListenerStream::new(listener)));
        Self {
            directory,
            _runtime: runtime,
        }
    }

    pub(super) fn weir(&self, words: &str) -> Command {
        let address = format!("unix:{}/node.sock", self.directory.path().display());
        crate::support::weir(&address, &words.split(' ').collect::<Vec<_>>())
    }
}

struct Service(Result<v1::BanReply, Status>);

#[tonic::async_trait]
impl Bans for Service {
    type ListStream = Pending<Result<v1::ListBansReply, Status>>;

    async fn ban(&self, _: Request<v1::BanRequest>) -> Result<Response<v1::BanReply>, Status> {
        self.0.clone().map(Response::new)
    }

    async fn unban(
        &self,
        _: Request<v1::UnbanRequest>,
    ) -> Result<Response<v1::UnbanReply>, Status> {
        Err(Status::unavailable("it is stopping"))
    }

    async fn list(
        &self,
        _: Request<v1::ListBansRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        Ok(Response::new(tokio_stream::pending()))
    }
}
