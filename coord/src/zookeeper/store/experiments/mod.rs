//! The records of experiments.
//!
//! All records are the data of one znode. So one conditional write checks an experiment against all others,
//! and one watch follows them. The znode has a history, by which a node finds out that ZooKeeper has lost its state.

mod lost;
mod results;

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use weir_model::experiment::{ExperimentId, Phase, Record};
use zookeeper_client::{Client, MultiWriter};

use super::{
    changes::{Changes, Part},
    copies::being_recovered,
    handle::{MAX_ATTEMPTS, Store, contended, if_present},
    znode_state::ZnodeState,
};
use crate::zookeeper::leader_term::LeaderTerm;
use crate::zookeeper::link::parse;
use crate::zookeeper::path::EXPERIMENTS;
use crate::zookeeper::policy::{PolicyError, RECORD_BYTES_MAX, json, unread};
use crate::zookeeper::table::{History, history::Write};
pub(in crate::zookeeper) use lost::catch_up;
use lost::{mark_of, merge};

/// The format of the znode. Formats 1 and 2 only lack fields. A node that finds a later one keeps its last records, and
/// writes none.
const FORMAT: u32 = 3;
/// Maximum size of the records at a start, for which finished ones are dropped. The rest of a znode is room
/// for later phases, so that an end never fails for its size.
const START_BYTES_MAX: usize = RECORD_BYTES_MAX / 2;

#[derive(Serialize, Deserialize)]
struct Content<'c> {
    format: u32,
    records: Cow<'c, [Record]>,
    /// The time of the last change, if this write only stored the records again. Nodes of release 0.8.0 drop it when they
    /// change the records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovered_from_ms: Option<i64>,
    /// The last writes, which these nodes drop too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    writes: Vec<Write>,
}

/// The records of a fleet, as they were read.
#[derive(Clone, Debug, Default)]
pub struct StoredExperiments {
    /// The records, in the order of their start.
    pub records: Vec<Record>,
    /// The version of the znode; `None` if it does not exist.
    znode: Option<i32>,
    /// The ids of the stored records.
    ids: BTreeSet<ExperimentId>,
    pub(in crate::zookeeper) history: History,
    /// True if the records were only stored again since their last change.
    pub(in crate::zookeeper) is_recovered: bool,
}

impl StoredExperiments {
    /// Parses the content of the znode, which was last written at this time.
    pub(in crate::zookeeper) fn parse(data: &[u8], written_at_ms: i64) -> Result<Self, String> {
        // The parser's message could quote a seed.
        let content = parse::<Content<'_>>(data).ok();
        let content = content
            .filter(|content| (1..=FORMAT).contains(&content.format))
            .ok_or_else(|| {
                format!("{EXPERIMENTS} is malformed, or from a newer version of Weir")
            })?;
        let time_ms = content.recovered_from_ms.unwrap_or(written_at_ms);
        Ok(Self {
            ids: content.records.iter().map(|record| record.id).collect(),
            records: content.records.into_owned(),
            znode: None,
            history: History::new(content.writes, time_ms),
            is_recovered: content.recovered_from_ms.is_some(),
        })
    }

    /// Returns the data of the znode after a change of the records.
    fn changed(&self) -> Vec<u8> {
        let ids = BTreeSet::from_iter(self.records.iter().map(|record| record.id));
        let marks = ids.symmetric_difference(&self.ids).copied().map(mark_of);
        encoded(
            &self.records,
            None,
            self.history.followed_by(marks.collect(), 0),
        )
    }
}

/// The records and results of experiments.
#[derive(Clone, Copy, Debug)]
pub struct Experiments<'s> {
    pub(in crate::zookeeper) store: &'s Store,
}

impl Store {
    /// Returns the access to the records and results of experiments.
    #[must_use]
    pub const fn experiments(&self) -> Experiments<'_> {
        Experiments { store: self }
    }
}

impl Experiments<'_> {
    /// Returns the records of experiments, after all earlier writes.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub async fn latest(self) -> Result<StoredExperiments, PolicyError> {
        let found = self.store.caught_up(
            "the experiments",
            || self.stored_experiments(),
            |(all, revision), known| revision.lacks(&all.history, known.experiments),
        );
        Ok(found.await?.0)
    }

    /// Returns the records as they are, even if this host has later ones.
    async fn stored_experiments(self) -> Result<(StoredExperiments, ZnodeState), PolicyError> {
        let read = |client: Client| async move { if_present(client.get_data(EXPERIMENTS).await) };
        let Some((data, stat)) = self
            .store
            .access()
            .read_latest(read)
            .await
            .map_err(unread)?
        else {
            return Ok((StoredExperiments::default(), ZnodeState::MISSING));
        };
        let mut all = StoredExperiments::parse(&data, stat.mtime).map_err(PolicyError::Refused)?;
        all.znode = Some(stat.version);
        let revision = ZnodeState::new(&stat, all.history.time_ms(), all.is_recovered);
        Ok((all, revision))
    }

    /// Writes records with a new experiment. Returns false if they have changed since they were read.
    ///
    /// # Errors
    ///
    /// [`PolicyError`] tells if anything was changed.
    pub async fn start(self, mut all: StoredExperiments) -> Result<bool, PolicyError> {
        while let bytes = all.changed().len()
            && bytes > START_BYTES_MAX
        {
            let finished = all.records.iter().position(|one| !one.phase.is_live());
            all.records
                .remove(finished.ok_or(PolicyError::TooLarge { bytes })?);
        }
        self.write_experiments(&all, None).await
    }

    /// Moves an experiment from one phase to another, while this node leads its term. Returns false if it is
    /// no longer in the phase `from`.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn advance(
        self,
        id: ExperimentId,
        from: Phase,
        to: Phase,
    ) -> Result<bool, PolicyError> {
        let term = (*self.store.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        self.change_record(
            id,
            |phase| phase == from,
            |record| record.phase = to,
            Some(term),
        )
        .await
    }

    /// Sets the stopped arms of a live experiment, while this node leads its term.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn stop_arms(self, id: ExperimentId, arms: &[usize]) -> Result<bool, PolicyError> {
        let term = (*self.store.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        self.change_record(
            id,
            Phase::is_live,
            |record| record.stopped = arms.to_vec(),
            Some(term),
        )
        .await
    }

    /// Sets the phase of an experiment for an operator, on any node. Returns false unless its phase passes
    /// `check`.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn finish(
        self,
        id: ExperimentId,
        check: impl Fn(Phase) -> bool,
        to: Phase,
    ) -> Result<bool, PolicyError> {
        self.change_record(id, check, |record| record.phase = to, None)
            .await
    }

    async fn change_record(
        self,
        id: ExperimentId,
        check: impl Fn(Phase) -> bool,
        change: impl Fn(&mut Record),
        term: Option<LeaderTerm>,
    ) -> Result<bool, PolicyError> {
        for _ in 0..MAX_ATTEMPTS {
            let mut all = self.latest().await?;
            let mut records = all.records.iter_mut();
            let Some(record) = records.find(|one| one.id == id && check(one.phase)) else {
                return Ok(false);
            };
            let before = record.phase;
            change(record);
            let phase = record.phase;
            let experiment = record.experiment.name.clone();
            if self.write_experiments(&all, term).await? {
                if phase != before {
                    tracing::info!(experiment, ?phase, "experiment changed its phase");
                }
                return Ok(true);
            }
        }
        Err(contended())
    }

    /// Writes records. Returns false if they have changed since they were read.
    pub(in crate::zookeeper) async fn write_experiments(
        self,
        all: &StoredExperiments,
        term: Option<LeaderTerm>,
    ) -> Result<bool, PolicyError> {
        let data = all.changed();
        let put = |writer: &mut MultiWriter<'_>| {
            self.store.add_put(writer, EXPERIMENTS, &data, all.znode)
        };
        match term {
            Some(term) => self.store.write_in(term, put).await,
            None => self.store.put(EXPERIMENTS, &data, all.znode).await,
        }
    }

    /// Keeps `records` equal to ZooKeeper's, until the shell ends.
    pub async fn mirror(self, records: &watch::Sender<Option<Arc<Vec<Record>>>>) {
        let mut changes = Changes::new(self.store, EXPERIMENTS, Part::Data);
        while changes.next().await {
            let known = records.borrow().clone();
            match self.follow_experiments(known.as_deref()).await {
                Ok(Some(found)) if known.as_deref() != Some(&found) => {
                    records.send_replace(Some(Arc::new(found)));
                }
                Ok(_) => {}
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }

    /// Returns the stored records. If they lack changes of the `known` ones, it stores those again and returns
    /// `None`.
    async fn follow_experiments(
        self,
        known: Option<&Vec<Record>>,
    ) -> Result<Option<Vec<Record>>, PolicyError> {
        let own = self.store.copies.with(|known| known.experiments);
        let (all, revision) = self.stored_experiments().await?;
        let Some(known) = known.filter(|_| revision.lacks(&all.history, own)) else {
            self.store.copies.with(|known| known.experiments = revision);
            return Ok(Some(all.records));
        };
        self.store.require_fleet().await?;
        tracing::warn!("ZooKeeper lost records of experiments; storing them again");
        let time_ms = own.changed_at_ms;
        let data = if revision.is_behind(own) {
            encoded(known, Some(time_ms), Vec::new())
        } else {
            let records = merge(&all.records, &all.history, known, time_ms);
            encoded(&records, None, all.history.followed_by(Vec::new(), time_ms))
        };
        self.store
            .put(EXPERIMENTS, &data, all.znode)
            .await?
            .then_some(None)
            .ok_or_else(|| being_recovered("the experiments"))
    }
}

fn encoded(records: &[Record], recovered_from_ms: Option<i64>, writes: Vec<Write>) -> Vec<u8> {
    json(&Content {
        format: FORMAT,
        records: Cow::Borrowed(records),
        recovered_from_ms,
        writes,
    })
}
