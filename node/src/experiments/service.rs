//! The operators' gRPC service for experiments.

use tonic::{Request, Response, Status};
use weir_coord::grpc::Security;
use weir_experiment_host::{
    commands::{find_arm, listed, reply},
    report,
};
use weir_model::experiment::{End, Phase};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    admin::v1::{
        self,
        experiments_server::{Experiments, ExperimentsServer},
    },
};
use weir_tls::Role;

use super::{
    adopt::adopt,
    records::{find, status, wait_for_arms},
    start::start,
};
use crate::{
    judging::FleetStore,
    requests::LocalCopy,
    rpc::{RequestSender, author::set_author, permission::check_permission},
    serve::admin::AdminService,
};

/// The gRPC service.
#[derive(Debug)]
pub struct ExperimentsService {
    /// `None` on a host without ZooKeeper.
    copy: Option<LocalCopy>,
    admin: AdminService,
}

impl ExperimentsService {
    /// Creates the gRPC server. Without a copy it refuses all calls.
    #[must_use]
    pub fn server(
        copy: Option<LocalCopy>,
        request_sender: RequestSender,
        security: Security,
    ) -> ExperimentsServer<Self> {
        let admin = AdminService::new(request_sender, security);
        ExperimentsServer::new(Self { copy, admin }).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns the copy, if the caller has the role. Calls have no other way to it.
    fn permitted<T>(&self, request: &Request<T>, role: Role) -> Result<&LocalCopy, Status> {
        check_permission(request, role)?;
        self.copy.as_ref().ok_or_else(|| {
            Status::failed_precondition(
                "this host has no fleet: experiments are stored only in ZooKeeper",
            )
        })
    }
}

/// Returns a warning about a rollout or an adoption in a region that follows a source.
fn regional_warning(copy: &LocalCopy) -> Option<String> {
    let stored = copy.world().stored();
    let region = stored
        .state
        .as_ref()
        .filter(|state| !state.is_source())?
        .own()?;
    Some(format!(
        "this change holds only in the region {}, where the source's next version can replace it; `weir apply FILE` \
         gives it to all regions",
        region.name
    ))
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Experiments for ExperimentsService {
    async fn start(
        &self,
        mut request: Request<v1::StartExperimentRequest>,
    ) -> Answer<v1::ExperimentReply> {
        let is_dry_run = request.get_ref().dry_run;
        let copy = self.permitted(
            &request,
            if is_dry_run {
                Role::Read
            } else {
                Role::Operate
            },
        )?;
        set_author(&mut request, |message| &mut message.author)?;
        let (record, mut warnings) = start(copy, &self.admin, request.into_inner()).await?;
        if !is_dry_run {
            warnings.extend(wait_for_arms(copy.store(), &record).await);
        }
        warnings.extend(regional_warning(copy).filter(|_| record.is_rollout));
        Ok(Response::new(reply(&record, warnings)))
    }

    async fn stop(
        &self,
        request: Request<v1::StopExperimentRequest>,
    ) -> Answer<v1::ExperimentReply> {
        let store = self.permitted(&request, Role::Operate)?.store();
        let name = &request.get_ref().name;
        // A larger share gives the experiment another identity meanwhile, so the result is read again.
        let id = find(store, name).await?.id;
        let stopped = store
            .experiments()
            .finish(id, Phase::is_live, Phase::Ended(End::Operator));
        stopped.await.map_err(status)?;
        let record = find(store, name).await?;
        if record.phase.is_live() {
            return Err(Status::unavailable(format!(
                "{name} was started again meanwhile"
            )));
        }
        Ok(Response::new(reply(
            &record,
            wait_for_arms(store, &record).await,
        )))
    }

    async fn adopt(
        &self,
        mut request: Request<v1::AdoptArmRequest>,
    ) -> Answer<v1::ExperimentReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        let record = adopt(copy, &self.admin, request).await?;
        let mut warnings = Vec::from_iter(regional_warning(copy));
        warnings.extend(wait_for_arms(copy.store(), &record).await);
        Ok(Response::new(reply(&record, warnings)))
    }

    async fn list(
        &self,
        request: Request<v1::ListExperimentsRequest>,
    ) -> Answer<v1::ListExperimentsReply> {
        let store = self.permitted(&request, Role::Read)?.store();
        let records = match &request.get_ref().name {
            Some(name) => vec![find(store, name).await?],
            None => store.experiments().latest().await.map_err(status)?.records,
        };
        let mut experiments = Vec::new();
        for record in records.iter().rev() {
            experiments.push(listed(
                record,
                report(&FleetStore(store.clone()), record.id).await?,
            ));
        }
        Ok(Response::new(v1::ListExperimentsReply { experiments }))
    }

    async fn find_arm(&self, request: Request<v1::FindArmRequest>) -> Answer<v1::FindArmReply> {
        let store = self.permitted(&request, Role::Operate)?.store();
        let v1::FindArmRequest { name, unit } = request.get_ref();
        let records = store.experiments().latest().await.map_err(status)?.records;
        find_arm(&records, name, unit).map(Response::new)
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::rpc::author::by_reader;

    #[tokio::test]
    async fn readers_neither_change_experiments_nor_learn_arms() {
        let admin = AdminService::new(tokio::sync::mpsc::channel(1).0, Security::Plain);
        let service = ExperimentsService { copy: None, admin };
        let dry_run = v1::StartExperimentRequest {
            dry_run: true,
            ..Default::default()
        };
        let denied = [
            service.start(by_reader(Default::default())).await.err(),
            service.stop(by_reader(Default::default())).await.err(),
            service.adopt(by_reader(Default::default())).await.err(),
            service.find_arm(by_reader(Default::default())).await.err(),
            service.list(by_reader(Default::default())).await.err(),
            service.start(by_reader(dry_run)).await.err(),
        ];
        let denied = denied.map(|status| status.unwrap().code() == Code::PermissionDenied);
        assert_eq!(denied, [true, true, true, true, false, false]);
    }
}
