//! The operators' gRPC service for backups.

use std::time::Duration;

use tokio::{
    sync::{Mutex, mpsc},
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tracing::info;
use weir_coord::grpc::Security;
use weir_proto::{
    admin::v1::{
        self,
        admin_server::Admin as _,
        backups_server::{Backups, BackupsServer},
    },
    backup::{Assembly, BackupError, MAX_PART_BYTES},
};
use weir_system::unix_time;
use weir_tls::Role;

use super::restore::restore;
use crate::{
    bans::Bans,
    regions::backup as world,
    requests::{LocalCopy, status},
    rpc::{RequestSender, author::set_author, permission::check_permission},
    serve::admin::AdminService,
};

/// Time that a request waits until ZooKeeper has the limits which this host enforces.
const LIMITS_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two checks of that.
const LIMITS_POLL_PERIOD: Duration = Duration::from_millis(100);

/// Time limit for the transfer of one part. Then the call ends, so that a stopped client keeps no other one waiting.
const PART_TIMEOUT: Duration = Duration::from_secs(30);

/// Held while a backup is in memory. The calls of all listeners take turns, since the largest two would not fit.
static TURN: Mutex<()> = Mutex::const_new(());

/// The gRPC service.
#[derive(Debug)]
pub struct BackupsService {
    /// `None` on a host without ZooKeeper.
    copies: Option<(LocalCopy, Bans)>,
    admin: AdminService,
}

impl BackupsService {
    /// Creates the gRPC server. Without the copies of a fleet's data it refuses all calls.
    #[must_use]
    pub fn server(
        copies: Option<(LocalCopy, Bans)>,
        request_sender: RequestSender,
        security: Security,
    ) -> BackupsServer<Self> {
        let admin = AdminService::new(request_sender, security);
        BackupsServer::new(Self { copies, admin }).max_decoding_message_size(MAX_PART_BYTES)
    }

    /// Returns the copies, if the caller may operate. Calls have no other way to them.
    fn permitted<T>(&self, request: &Request<T>) -> Result<&(LocalCopy, Bans), Status> {
        check_permission(request, Role::Operate)?;
        self.copies.as_ref().ok_or_else(|| {
            Status::failed_precondition(
                "this host has no fleet, so it stores nothing in ZooKeeper; copy its limits file instead",
            )
        })
    }
}

#[tonic::async_trait]
impl Backups for BackupsService {
    type TakeStream = ReceiverStream<Result<v1::Backup, Status>>;

    async fn take(
        &self,
        request: Request<v1::TakeBackupRequest>,
    ) -> Result<Response<Self::TakeStream>, Status> {
        let (copy, bans) = self.permitted(&request)?;
        let turn = TURN.lock().await;
        wait_for_store(copy, bans, &self.admin).await?;
        let mut znodes =
            (copy.store().backups().back_up(&copy.known_keys()).await).map_err(status)?;
        znodes.extend(world::entry(copy).await?);
        info!(znodes = znodes.len(), "backup taken");
        let since_1970 = unix_time();
        let backup = v1::Backup {
            fleet: copy.fleet().to_owned(),
            taken_at_ms: since_1970.as_millis().try_into().unwrap_or(i64::MAX),
            total: znodes.len() as u64,
            znodes,
        };
        let (sender, parts) = mpsc::channel(1);
        tokio::spawn(async move {
            for part in backup.into_parts() {
                if sender.send_timeout(Ok(part), PART_TIMEOUT).await.is_err() {
                    break;
                }
            }
            drop(turn);
        });
        Ok(Response::new(ReceiverStream::new(parts)))
    }

    async fn restore(
        &self,
        request: Request<Streaming<v1::RestoreRequest>>,
    ) -> Result<Response<v1::RestoreReply>, Status> {
        let (copy, bans) = self.permitted(&request)?.clone();
        let turn = TURN.lock().await;
        let (metadata, extensions, parts) = request.into_parts();
        let mut request = Request::from_parts(metadata, extensions, receive(parts).await?);
        set_author(&mut request, |message| &mut message.author)?;
        // In a task of its own, a restore goes on if its client stops waiting.
        let restoring = restore(copy, bans, self.admin.clone(), request);
        let restored = tokio::spawn(async move {
            let _turn = turn;
            restoring.await
        });
        let restored = restored.await;
        let reply = restored.map_err(|error| Status::internal(error.to_string()))?;
        reply.map(Response::new)
    }
}

/// Returns the first request of a stream, with the whole backup as its part.
async fn receive(mut parts: Streaming<v1::RestoreRequest>) -> Result<v1::RestoreRequest, Status> {
    let refuse = |error: BackupError| Status::invalid_argument(error.to_string());
    let mut assembly = Assembly::default();
    let mut first = None;
    let stalled = |_| refuse(BackupError::Incomplete);
    while let Some(mut request) = timeout(PART_TIMEOUT, parts.message())
        .await
        .map_err(stalled)??
    {
        assembly
            .add(request.part.take().unwrap_or_default())
            .map_err(refuse)?;
        first.get_or_insert(request);
    }
    Ok(v1::RestoreRequest {
        part: Some(assembly.finish().map_err(refuse)?),
        ..first.unwrap_or_default()
    })
}

/// Waits until ZooKeeper has the limits, bans and overrides that are in force on this host. Directly after a loss of
/// its data it would show an empty fleet.
pub(super) async fn wait_for_store(
    copy: &LocalCopy,
    bans: &Bans,
    admin: &AdminService,
) -> Result<(), Status> {
    let own = admin.status(Request::new(v1::StatusRequest {})).await?;
    let enforced = own.get_ref().policy_version;
    let deadline = Instant::now() + LIMITS_TIMEOUT;
    loop {
        let stored = copy
            .store()
            .backups()
            .limits_version()
            .await
            .map_err(status);
        if stored.as_ref().is_ok_and(|stored| stored.0 >= enforced) {
            bans.store().recover().await.map_err(status)?;
            return copy.overrides().recover().await.map_err(status);
        }
        if Instant::now() >= deadline {
            return Err(stored.err().unwrap_or_else(|| {
                Status::unavailable(format!(
                    "ZooKeeper lacks revision {enforced} of the limits, which the next leader stores again"
                ))
            }));
        }
        sleep(LIMITS_POLL_PERIOD).await;
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::rpc::author::by_reader;

    #[test]
    fn readers_neither_take_nor_restore_backups() {
        let admin = AdminService::new(tokio::sync::mpsc::channel(1).0, Security::Plain);
        let service = BackupsService {
            copies: None,
            admin,
        };
        let code = |request| service.permitted(&request).unwrap_err().code();
        assert_eq!(code(by_reader(())), Code::PermissionDenied);
        assert_eq!(code(Request::new(())), Code::FailedPrecondition);
    }
}
