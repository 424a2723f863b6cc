//! The leader's task for each subject: it numbers editions at the source, and stores them in every other region.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};
use tonic::Status;
use weir_coord::zookeeper::{Edition, StoredWorld};
use weir_coord_core::regions::RegionState;
use weir_model::FleetId;
use weir_proto::regions::v1::Deviation;

use super::{
    files::{Files, deviation},
    progress::Reports,
    receiving::{Offer, Offered, Received, receive},
    tables::{store_keys, store_overrides},
};
use crate::{
    regions::editions::Subject,
    requests::{LocalCopy, status},
    rpc::RequestSender,
};
use weir_model::Backoff;

/// The pauses after failures. Attempts go on for as long as this node leads.
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// Time for which failures are not reported, since a conflict with another change passes by itself.
const REPORT_DELAY: Duration = Duration::from_millis(1_500);

/// Runs the tasks whenever this node leads a region.
pub(crate) async fn copy_documents(copy: LocalCopy, daemon: RequestSender) {
    let world = copy.world().clone();
    let files = Files { copy, daemon };
    world
        .while_leading(|_, state| lead(files.clone(), state))
        .await;
}

async fn lead(files: Files, state: RegionState) {
    let record = state.record();
    let reports = Arc::new(Reports::start(files.copy.world().clone(), record.era));
    let Some(source) = state.own().and(record.source_fleet()) else {
        return;
    };
    let mut tasks = JoinSet::new();
    for subject in Subject::ALL {
        let (sender, offers) = watch::channel(None);
        if !state.is_source() {
            tasks.spawn(receive(files.copy.clone(), record.clone(), subject, sender));
        }
        let task = Task {
            files: files.clone(),
            subject,
            source: (record.era, source),
            is_source: state.is_source(),
        };
        tasks.spawn(task.run(offers, reports.clone()));
    }
    tasks.join_all().await;
}

struct Task {
    files: Files,
    subject: Subject,
    /// The era and the fleet of the source.
    source: (u64, FleetId),
    is_source: bool,
}

impl Task {
    /// Acts after each change of the offer, of this fleet's content, and of its edition.
    async fn run(self, mut offers: watch::Receiver<Offered>, reports: Arc<Reports>) {
        let copy = &self.files.copy;
        let mut changes = copy.editions().changes(self.subject);
        let mut stored = copy.world().store().copy();
        let mut failing_since = None;
        let mut pauses = RETRY_PAUSES;
        loop {
            let offered = offers.borrow_and_update().clone();
            let result = match self.is_source {
                true => self.review().await,
                false => self.follow(offered).await,
            };
            match result {
                Ok((edition, deviation)) => {
                    failing_since = None;
                    pauses.reset();
                    reports.set(self.subject, deviation, "");
                    tokio::select! {
                        Ok(()) = offers.changed() => {}
                        () = changes.next() => {}
                        _ = stored.wait_for(|stored| self.edition_in(stored) != edition) => {}
                    }
                }
                Err(error) => {
                    let failing = failing_since.get_or_insert_with(Instant::now).elapsed();
                    if failing >= REPORT_DELAY {
                        reports.set(self.subject, Deviation::Refused, error.message());
                    }
                    tokio::select! {
                        Ok(()) = offers.changed() => {}
                        () = sleep(pauses.next_pause()) => {}
                    }
                }
            }
        }
    }

    fn edition_in(&self, stored: &StoredWorld) -> Edition {
        stored
            .editions
            .get(self.subject.name())
            .cloned()
            .unwrap_or_default()
    }

    async fn review(&self) -> Result<(Edition, Deviation), Status> {
        let edition = self
            .files
            .copy
            .editions()
            .review(self.subject)
            .await?
            .edition;
        let deviation = if edition.is_lost {
            Deviation::Lost
        } else {
            Deviation::None
        };
        Ok((edition, deviation))
    }

    /// Takes the offer if there is one, and returns the edition that this region has then.
    async fn follow(&self, offered: Offered) -> Result<(Edition, Deviation), Status> {
        let copy = &self.files.copy;
        let stored = copy.world().store().latest().await.map_err(status)?;
        let mut copied = self.edition_in(&stored);
        if let Some(offer) = offered
            .transpose()?
            .filter(|_| stored.source() == Some(self.source))
        {
            let edition = &offer.edition;
            if edition.is_lost
                || !(edition.succeeds(&copied) || edition.mark.digest == copied.mark.digest)
            {
                return Ok((copied, Deviation::Lost));
            }
            copied = self.store(copied, offer).await?;
            if !copy
                .world()
                .store()
                .set_edition(&stored, self.subject.name(), &copied)
                .await
                .map_err(status)?
            {
                return Err(Status::aborted("the leader or the source is changing"));
            }
        }
        let deviation = match self.subject.document() {
            Some(kind) => deviation(
                &copy.editions().document(kind).await.map_err(status)?,
                &copied,
            ),
            None => Deviation::None,
        };
        Ok((copied, deviation))
    }

    async fn store(&self, copied: Edition, offer: Offer) -> Result<Edition, Status> {
        match &offer.content {
            Received::Keys(rows) => store_keys(&self.files.copy, rows.clone()).await?,
            Received::Overrides(rows) => store_overrides(&self.files.copy, rows.clone()).await?,
            Received::Document(kind, file) => {
                let mark = self.files.store(*kind, &copied, &offer, file).await?;
                return Ok(mark.map_or(copied, |mark| Edition {
                    mark,
                    ..offer.edition
                }));
            }
        }
        Ok(offer.edition)
    }
}
