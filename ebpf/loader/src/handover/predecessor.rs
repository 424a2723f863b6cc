//! The layout that is replaced.

use std::{collections::HashMap, io, os::fd::AsFd as _, path::Path};

use weir_abi::{KeyLine, maps};

use super::{
    buckets::Installer,
    step::{self, Step},
    transfer::{Handover, open_program},
};
use crate::{
    attachment::Place,
    error::{LoadError, file_error, refused},
    hot_keys,
    maps::Maps,
    object::check_shape,
    options::Sizes,
    pins::{PinDirectory, PinGroup},
    raw::WordMap,
    sys,
};

/// A layout that can be replaced.
pub(crate) struct Predecessor {
    pins: PinDirectory,
    /// True if a policy was ever activated.
    has_policy: bool,
    key_slots: u64,
    places: Vec<Place>,
}

impl Predecessor {
    /// Checks that the layout's state can be taken over.
    ///
    /// # Errors
    ///
    /// [`LoadError::CannotTakeOver`]. The check changes nothing.
    pub(crate) fn open(pins: PinDirectory) -> Result<Self, LoadError> {
        let unusable = |what: &str, error: &io::Error| LoadError::CannotTakeOver {
            path: pins.path().to_owned(),
            reason: format!("{what}: {error}"),
        };
        let map = |name| WordMap::open(&pins.pin(name)).map_err(|error| unusable(name, &error));
        for name in [
            maps::LIMITS,
            maps::COUNTERS,
            maps::TOTALS,
            maps::INHERITED_COUNTERS,
            maps::INHERITED_TOTALS,
            maps::KEY_SEED,
        ] {
            map(name)?;
        }
        let keys = map(maps::KEYS)?;
        if keys.words() != KeyLine::SLOTS || !keys.entries().is_power_of_two() {
            return Err(unusable(maps::KEYS, &io::ErrorKind::InvalidData.into()));
        }
        let side = map(maps::SIDE)?.sum(0);
        let side = side.map_err(|error| unusable(maps::SIDE, &error))?;
        // A handover that fails needs these programs to go back.
        let places = Vec::from_iter(
            pins.open_attachments()?
                .iter()
                .filter(|one| one.interface != 0)
                .map(|one| one.place),
        );
        for program in places.iter().map(|place| place.program()) {
            open_program(&pins, program).map_err(|error| unusable(program, &error))?;
        }
        let answers = Installer::open(&pins).and_then(|installer| installer.answers());
        match answers {
            Err(error) => return Err(unusable(maps::INSTALL_PROGRAM, &error)),
            Ok(false) => {
                return Err(LoadError::CannotTakeOver {
                    path: pins.path().to_owned(),
                    reason: "its install program does not understand this version's requests"
                        .to_owned(),
                });
            }
            Ok(true) => {}
        }
        Ok(Self {
            has_policy: side.is_some_and(|words| words != [0]),
            key_slots: u64::from(keys.entries()) * KeyLine::SLOTS as u64,
            places,
            pins,
        })
    }

    /// Returns the hot keys; none if the layout does not support them.
    pub(crate) fn hot_keys(&self) -> Result<Vec<FormerHotKey>, LoadError> {
        let path = self.pins.pin(maps::HOT);
        if !path.exists() {
            return Ok(Vec::new());
        }
        let hot = Maps::open_hot(&path)?;
        let entries = hot_keys::entries(&hot).map_err(|source| refused(maps::HOT, source))?;
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        let exported = Installer::open(&self.pins).and_then(|installer| installer.export_all());
        let exported = exported.map_err(|source| refused(maps::INSTALL_PROGRAM, source))?;
        let owners: HashMap<u64, (u64, u64)> = exported
            .iter()
            .map(|one| (u64::from(one.slot), (one.limit, one.revision)))
            .collect();
        let owner = |slot: u64| owners.get(&slot).copied();
        let known = entries.into_iter().filter_map(|(entry, slot)| {
            Some(FormerHotKey {
                id: owner(slot)?.0,
                limit: owner(u64::from(entry.slot))?,
                entry,
            })
        });
        Ok(known.collect())
    }

    pub(crate) const fn has_policy(&self) -> bool {
        self.has_policy
    }

    /// Returns the place of each of its attachments.
    pub(crate) fn places(&self) -> &[Place] {
        &self.places
    }

    pub(crate) fn path(&self) -> &Path {
        self.pins.path()
    }

    /// Pins the maps that both layouts use in the new one: the seed of the key table, and the table itself if
    /// it has the right size. Returns true in that case.
    pub(crate) fn share_keys(&self, new: &PinDirectory, key_slots: u32) -> Result<bool, LoadError> {
        let is_shared = self.key_slots == u64::from(key_slots);
        let shared: &[&str] = if is_shared {
            &[maps::KEYS, maps::KEY_SEED]
        } else {
            &[maps::KEY_SEED]
        };
        shared.iter().try_for_each(|name| self.share(name, new))?;
        Ok(is_shared)
    }

    /// Pins the maps of bans and connections in the new layout, if this one has them. So no entry has a gap.
    pub(crate) fn share_entries(&self, new: &PinDirectory, sizes: Sizes) -> Result<(), LoadError> {
        let names = maps::SHARED.iter();
        let mut usable =
            names.filter(|name| check_shape(name, sizes, &self.pins.pin(name)).is_ok());
        usable.try_for_each(|name| self.share(name, new))
    }

    fn share(&self, name: &str, new: &PinDirectory) -> Result<(), LoadError> {
        let fd = sys::open_pinned(&self.pins.pin(name));
        let pinned = fd.and_then(|fd| sys::pin(fd.as_fd(), &new.pin(name)));
        pinned.map_err(|source| file_error(&new.pin(name), source))
    }

    /// Renames the prepared `next` to its final name, marked as taking over. From now on, every version's start
    /// continues the handover.
    pub(crate) fn commit(self, group: &PinGroup, new: PinDirectory) -> Result<Handover, LoadError> {
        let next = group.next();
        next.set_predecessor(&self.pins)?;
        step::reached(Step::Prepared);
        next.rename(&new)?;
        step::reached(Step::Committed);
        Ok(Handover {
            old: self.pins,
            new,
            next,
            former: group.former(),
        })
    }
}

/// A former hot key.
pub(crate) struct FormerHotKey {
    pub(super) id: u64,
    /// The keyed limit, and its revision.
    pub(super) limit: (u64, u64),
    /// The key's entry, with the slot that the limit had.
    pub(super) entry: weir_abi::HotKey,
}
