//! A lock that is held: by a session, or kept by a host.

use std::time::Duration;

use uuid::Uuid;
use weir_coord_core::timing::DRIFT_PER_MILLE;
use weir_model::{Nanos, NodeId, time::millis};
use zookeeper_client::{CreateMode, Error};

use super::{
    acquire::Acquired,
    beat::{Beat, Lifetime, prove},
    failure::{KEPT_MAX, LockFailure, Lost},
    kept::{Countdown, KeptRecord, keeper_of, renamed},
    lock::{Lock, REVOKED, children, commit, data_with_fence},
    name::{kept_directory, split},
    note::Note,
};
use crate::zookeeper::{
    member_path,
    queue::{Contender, Recipe, retried},
};

/// The terms on which a host keeps a slot.
#[derive(Clone, Debug)]
pub struct Keep {
    /// The host's identity.
    pub keeper: NodeId,
    /// Its name for people.
    pub holder: String,
    /// The time after which the slot is free again; `None` is never.
    pub at_most: Option<Duration>,
    /// True if the host was drained for this slot.
    pub has_drained: bool,
}

/// A lock that is held until it is released or dropped, or lost. A slot that the host keeps stays held.
#[derive(Debug)]
pub struct Held {
    pub(super) lock: Lock,
    place: String,
    slots: u32,
    fence: u64,
    /// `None` if the host keeps the slot.
    contender: Option<Contender>,
    /// The first place among the commands of the keeper.
    pub(super) turn: Option<Contender>,
    beat: Beat,
    note: Option<Note>,
}

impl Held {
    /// Proves that an acquired place exists, and begins its beat.
    pub(super) async fn begin(
        lock: Lock,
        acquired: Acquired,
        slots: u32,
        fence: u64,
    ) -> Result<Self, Error> {
        let place = acquired.place;
        let proof = || async {
            let proved_at = (lock.clock)();
            prove(&lock.client, &place).await.map(|()| proved_at)
        };
        let proved_at = retried(proof).await?;
        Ok(Self {
            beat: Beat::start(&lock, &place, Lifetime::Session { proved_at }, false),
            lock,
            place,
            slots,
            fence,
            contender: Some(acquired.contender),
            turn: None,
            note: None,
        })
    }

    /// Returns a slot that the host keeps already. It counts as held until `end`.
    pub(super) async fn of_kept(
        lock: Lock,
        place: String,
        slots: u32,
        end: Nanos,
    ) -> Result<Self, Error> {
        let (data, stat) = retried(|| lock.client.get_data(&place)).await?;
        let fence = lock.fence_of(&data, &stat).await?;
        Ok(Self {
            beat: Beat::start(&lock, &place, Lifetime::Until(end), false),
            lock,
            place,
            slots,
            fence,
            contender: None,
            turn: None,
            note: None,
        })
    }

    /// Moves a place of an earlier session to this one. One transaction deletes and creates it, so those who
    /// wait never see the lock free. A kept place stays as it is.
    pub(super) async fn resume(lock: Lock, place: &str) -> Result<Self, Error> {
        let (directory, name) = split(place);
        let keeper = keeper_of(name).ok_or(Error::NoNode)?;
        let recipe = match directory {
            directory if directory == lock.name.path => Recipe::Curator,
            directory if directory == lock.name.leases() => Recipe::Lease,
            _ => return Err(Error::NoNode),
        };
        let (slots, _) = lock.stored_slots().await?;
        let (_, stat) = retried(|| lock.client.get_data(place)).await?;
        if stat.ephemeral_owner == 0 {
            // The place of the earlier session is before this one until that session ends.
            let turn = lock
                .enter(lock.name.commands(keeper), Recipe::Curator)
                .await?;
            let mut held = Self::of_kept(lock, place.to_owned(), slots, Nanos::NEVER).await?;
            held.turn = Some(turn.contender);
            return Ok(held);
        }
        let replace = || async {
            let (data, stat) = lock.client.get_data(place).await?;
            let fence = lock.fence_of(&data, &stat).await?;
            let is_revoked = data == REVOKED;
            let data = match is_revoked {
                true => data,
                false => data_with_fence(&lock.holder, fence),
            };
            let proved_at = (lock.clock)();
            let mut writer = lock.client.new_multi_writer();
            writer.add_delete(place, None)?;
            writer.add_create(
                place,
                &data,
                &CreateMode::Ephemeral.with_acls(lock.place_acls),
            )?;
            commit(writer).await?;
            Ok((proved_at, fence, is_revoked))
        };
        let (proved_at, fence, is_revoked) = retried(replace).await?;
        let contender = Contender::adopt(lock.client.clone(), directory.to_owned(), recipe, name);
        Ok(Self {
            beat: Beat::start(&lock, place, Lifetime::Session { proved_at }, is_revoked),
            lock,
            place: place.to_owned(),
            slots,
            fence,
            contender: Some(contender),
            turn: None,
            note: None,
        })
    }

    /// Returns a number that is larger than that of every earlier holder. With several slots it fences
    /// nothing.
    #[must_use]
    pub const fn fence(&self) -> u64 {
        self.fence
    }

    /// Returns the lock's number of slots.
    #[must_use]
    pub const fn slots(&self) -> u32 {
        self.slots
    }

    /// Returns the path of the holder's znode.
    #[must_use]
    pub fn place(&self) -> &str {
        &self.place
    }

    /// Returns the time for which nobody else can hold the lock; zero once it may be lost.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.beat.left()
    }

    /// Returns the time that is left just after an answer of ZooKeeper, unless the host keeps the slot.
    #[must_use]
    pub const fn term(&self) -> Duration {
        self.beat.term()
    }

    /// Returns true if somebody has asked to let go.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        self.beat.is_revoked()
    }

    /// Returns true if the host keeps the slot.
    #[must_use]
    pub const fn is_kept(&self) -> bool {
        self.contender.is_none()
    }

    /// Names the processes that hold the lock after the command has ended, for those who list its holders.
    pub fn note_left_behind(&mut self, processes: &str) {
        self.note
            .get_or_insert_with(|| Note::start(self.lock.clone(), &self.place))
            .set(processes);
    }

    /// Runs a future while the lock is held.
    ///
    /// # Errors
    ///
    /// [`Lost`]: the future was dropped, before anybody else could hold the lock.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Lost> {
        tokio::select! {
            biased;
            () = self.beat.lost() => Err(Lost),
            done = work => Ok(done),
        }
    }

    /// Lets a host keep the slot, or renews the terms of a kept one.
    ///
    /// # Errors
    ///
    /// [`LockFailure`]. After [`LockFailure::Unreachable`] the host may keep the slot nevertheless.
    pub async fn keep(&mut self, terms: &Keep) -> Result<(), LockFailure> {
        let lock = &self.lock;
        let directory = kept_directory(&lock.name.fleet);
        lock.make_directory(&directory).await?;
        if !self.is_kept() && children(&lock.client, &directory).await?.len() >= KEPT_MAX {
            return Err(LockFailure::TooManyKept);
        }
        let place = renamed(&self.place, terms.keeper);
        // Other nodes count down from the moment they see the record, and their clocks may be faster.
        let end = terms.at_most.map_or(Nanos::NEVER, |at_most| {
            (lock.clock)() + (at_most - at_most / 1_000 * DRIFT_PER_MILLE)
        });
        loop {
            match retried(|| self.write_kept(&place, terms)).await {
                Ok(()) => break,
                Err(Error::NoNode) => return Err(LockFailure::NotHeld),
                // Another request of the same host came first.
                Err(Error::NodeExists) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.beat = Beat::start(
            lock,
            &place,
            Lifetime::Until(end),
            self.is_revoked() && !self.is_kept(),
        );
        self.place = place;
        self.contender = None;
        Ok(())
    }

    /// Writes the kept place and its record. This may be repeated after a lost answer.
    async fn write_kept(&self, place: &str, terms: &Keep) -> Result<(), Error> {
        let (lock, client) = (&self.lock, &self.lock.client);
        let path = lock.record_path(terms.keeper);
        client.sync(place).await?;
        let member = format!("{}{}", lock.name.fleet, member_path(terms.keeper));
        let old = lock.record(terms.keeper).await?;
        let record = KeptRecord {
            id: Uuid::new_v4(),
            lock: lock.name.name.clone(),
            place: place.to_owned(),
            keeper: terms.keeper,
            holder: terms.holder.clone(),
            is_member: client.check_stat(&member).await?.is_some(),
            has_drained: terms.has_drained || old.is_some_and(|old| old.has_drained),
            countdown: terms.at_most.map(|at_most| {
                let at_most_ms = millis(at_most);
                Countdown {
                    at_most_ms,
                    left_ms: at_most_ms,
                }
            }),
        };
        let options = CreateMode::Persistent.with_acls(lock.acls);
        let data = data_with_fence(&terms.holder, self.fence);
        let mut writer = client.new_multi_writer();
        if client.check_stat(place).await?.is_some() {
            writer.add_set_data(place, &data, None)?;
        } else {
            writer.add_delete(&self.place, None)?;
            writer.add_create(
                place,
                &data,
                &CreateMode::Persistent.with_acls(lock.place_acls),
            )?;
        }
        if client.check_stat(&path).await?.is_some() {
            writer.add_set_data(&path, &record.json(), None)?;
        } else {
            writer.add_create(&path, &record.json(), &options)?;
        }
        commit(writer).await
    }

    /// Releases the lock, unless the host keeps it, and waits for the result. A dropped lock is released in
    /// the background.
    pub async fn release(self) {
        for contender in [self.contender, self.turn].into_iter().flatten() {
            contender.withdraw().await;
        }
    }
}
