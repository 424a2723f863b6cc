//! The transfer of state from one layout to another.

use std::{
    fs, io,
    os::fd::{AsFd as _, OwnedFd},
    time::Instant,
};

use tracing::info;
use weir_abi::maps;

use super::{
    buckets::Plan,
    inherit, rekey,
    step::{self, Step},
};
use crate::{
    error::{LoadError, file_error, refused},
    pins::{PinDirectory, PinGroup},
    raw::WordMap,
    sys,
};

/// Value of [`maps::SIDE`] while keyed limits are closed: see [`crate::Dataplane::activate_with_closed_buckets`].
pub(super) const CLOSED: u64 = 1;
/// Value of [`maps::SIDE`] once they are open.
pub(super) const OPENED: u64 = 2;

/// Finishes the handover of an earlier run, and removes its remains. Does not depend on this version's layout.
pub(crate) fn resume(group: &PinGroup) -> Result<(), LoadError> {
    group.next().remove_all()?;
    group.former().remove_all()?;
    for new in group.layouts()? {
        let Some(old) = new.predecessor() else {
            continue;
        };
        let handover = Handover {
            old: group.layout(&old),
            new,
            next: group.next(),
            former: group.former(),
        };
        if handover.old.exists() {
            let plan = handover.plan()?;
            let begin = Instant::now();
            handover.move_links()?;
            handover.finish(&plan, begin)?;
        } else {
            handover.new.forget_predecessor()?;
        }
    }
    Ok(())
}

/// A layout that replaces another one.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    pub(super) old: PinDirectory,
    pub(super) new: PinDirectory,
    pub(super) next: PinDirectory,
    pub(super) former: PinDirectory,
}

impl Handover {
    /// Plans the transfer of buckets.
    pub(crate) fn plan(&self) -> Result<Plan, LoadError> {
        Plan::new(&self.old, &self.new).map_err(|source| refused(&self.old.name(), source))
    }

    fn half_taken_over(&self, source: io::Error) -> LoadError {
        LoadError::HalfTakenOver {
            from: self.old.name(),
            to: self.new.name(),
            source,
        }
    }

    /// Replaces the program on every interface of the old layout. If one refuses, all get the old program back.
    pub(crate) fn move_links(&self) -> Result<(), LoadError> {
        let moved = move_links(&self.old, &self.new);
        if moved.is_err() {
            self.revert();
        }
        moved
    }

    /// Restores the old layout. Only valid before [`Self::finish`].
    pub(crate) fn revert(&self) {
        // If this fails, the next start finishes the handover instead.
        if move_links(&self.new, &self.old).is_ok() && self.new.rename(&self.next).is_ok() {
            let _ = self.next.remove_all();
        }
    }

    /// Transfers the complete state of the old layout, and removes it. Can be repeated after any partial run.
    /// `begin` is the time at which the first link was replaced.
    pub(crate) fn finish(&self, plan: &Plan, begin: Instant) -> Result<(), LoadError> {
        let opened = self.open(plan);
        let keys = opened.map_err(|source| self.half_taken_over(source))?;
        let paused = begin.elapsed();
        inherit::set(&self.old, &self.new, &plan.slots)
            .map_err(|source| self.half_taken_over(source))?;
        step::reached(Step::Counters);
        self.old.rename(&self.former)?;
        step::reached(Step::Renamed);
        self.new.forget_predecessor()?;
        step::reached(Step::Forgotten);
        self.former.remove_all()?;
        info!(
            from = self.old.name(),
            to = self.new.name(),
            buckets = plan.slots.len(),
            debts = keys.map(|keys| keys.debts),
            debts_without_room = keys.map(|keys| keys.crowded_out),
            ?paused,
            "the kernel's maps have another layout now; what was spent and counted goes on"
        );
        Ok(())
    }

    /// Transfers the state that limits need to admit packets.
    fn open(&self, plan: &Plan) -> io::Result<Option<rekey::CopiedTable>> {
        // No packet charges or counts in the old maps any more.
        sys::wait_for_packets();
        step::reached(Step::Links);
        plan.carry_out()?;
        step::reached(Step::Buckets);
        let keys = self.open_keys()?;
        step::reached(Step::Opened);
        Ok(keys)
    }

    /// Copies the key table; `None` if both layouts share it, or it was copied before.
    fn open_keys(&self) -> io::Result<Option<rekey::CopiedTable>> {
        let [old, new] =
            [&self.old, &self.new].map(|layout| WordMap::open(&layout.pin(maps::KEYS)));
        let (old, new) = (old?, new?);
        let side = WordMap::open(&self.new.pin(maps::SIDE))?;
        let mut rekeyed = None;
        if old.id() != new.id() && side.sum(0)?.is_some_and(|side| side == [CLOSED]) {
            rekeyed = Some(rekey::rekey(&old.memory()?, &new.memory()?, crate::now()));
            step::reached(Step::Keys);
            side.set(0, &[OPENED])?;
        }
        Ok(rekeyed)
    }
}

/// Moves the attachments from one layout to another, and replaces their programs.
fn move_links(from: &PinDirectory, to: &PinDirectory) -> Result<(), LoadError> {
    for mut attachment in from.open_attachments()? {
        let path = attachment.path().to_owned();
        let name = attachment.place.program();
        // The pin of an interface that is gone needs no program.
        if attachment.interface != 0 {
            let program =
                open_program(to, name).map_err(|source| file_error(&to.pin(name), source))?;
            let replaced = attachment.replace(program.as_fd());
            replaced.map_err(|source| refused(&path.display().to_string(), source))?;
        }
        let place = to.path().join(path.file_name().unwrap_or_default());
        fs::rename(&path, &place).map_err(|source| file_error(&path, source))?;
        step::reached(Step::FirstLink);
    }
    Ok(())
}

pub(super) fn open_program(pins: &PinDirectory, name: &str) -> io::Result<OwnedFd> {
    sys::open_pinned(&pins.pin(name))
}
