//! The maps and programs of a host, through open descriptors.

use std::{collections::BTreeSet, io, os::fd::BorrowedFd};

use aya::maps::{Array, MapData};
use weir_abi::{KeyLine, LimitCounters, Rule, Totals, maps as names};
use weir_model::{LimitId, Nanos, PolicyVersion};

use crate::{
    attachment::Place,
    ban_queue::Bans,
    counters::{self, Counters, Inherited, LimitCount},
    error::{DataplaneError, map_error},
    hooks::Coverage,
    hot_keys::HotKeys,
    maintenance::Maintenance,
    management::{AllowList, PeerEntry},
    management_maps::Sources,
    maps::{self, Maps},
    options::LoadOptions,
    pins::PinGroup,
    prefix_sides::PrefixSides,
    programs::Programs,
    slots::{Bucket, Slots},
    splits::{SplitCounts, Splits},
    sys::{self, now},
};

/// The program's result for a packet that passes (`enum xdp_action`).
const XDP_PASS: u32 = 2;
/// The same at tc (`TC_ACT_UNSPEC`).
const TC_PASS: u32 = u32::MAX;

/// The kernel's maps, through open descriptors. Holds the lock of its group of interfaces, so there is only one
/// for each group.
pub struct Dataplane {
    pub(crate) maps: Maps,
    pub(crate) prefixes: PrefixSides,
    pub(crate) slots: Slots,
    pub(crate) hot: HotKeys,
    pub(crate) splits: Splits,
    pub(crate) bans: Bans,
    pub(crate) programs: Programs,
    pub(crate) test_clock: Option<Array<MapData, u64>>,
    /// The value of [`weir_abi::maps::SIDE`]. It only grows, and its lowest bit is the active side.
    pub(crate) generation: u64,
    pub(crate) version: PolicyVersion,
    /// See [`Dataplane::set_unleased_share`].
    pub(crate) has_unleased_share: bool,
    pub(crate) keeps_key_shares: bool,
    /// See [`Dataplane::membership_end`].
    pub(crate) membership_end: Nanos,
    pub(crate) allow_list: AllowList,
    pub(crate) allowed_sources: Sources,
    /// The TCP and UDP ports of the allow-list.
    pub(crate) management_ports: BTreeSet<u16>,
    pub(crate) key_seed: u64,
    /// See [`Cpus::possible`](crate::Cpus::possible).
    pub(crate) possible_cpus: u32,
    pub(crate) maintenance: Maintenance,
    /// The slots with rules on each side, if they are known.
    pub(crate) used: [Option<Vec<u32>>; 2],
    pub(crate) inherited: Inherited,
    pub(crate) coverage: Option<Coverage>,
    /// The lock, which is released when this is dropped.
    pub(crate) lock: Option<PinGroup>,
}

impl std::fmt::Debug for Dataplane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dataplane")
            .field("version", &self.version)
            .field("generation", &self.generation)
            .field("slots", &self.slots)
            .finish_non_exhaustive()
    }
}

impl Dataplane {
    /// Reads the state from pinned maps.
    pub(crate) fn adopt(
        maps: Maps,
        programs: Programs,
        allowed_sources: Sources,
        test_clock: Option<Array<MapData, u64>>,
        options: &LoadOptions,
    ) -> Result<Self, DataplaneError> {
        let key_seed = maps.key_seed.get(&0, 0);
        let allow_list = options.allow_list();
        let mut dataplane = Self {
            maintenance: Maintenance::default(),
            key_seed: key_seed.map_err(map_error(weir_abi::maps::KEY_SEED))?,
            used: [None, None],
            prefixes: PrefixSides::new(maps.prefixes.clone()),
            slots: Slots::default(),
            hot: HotKeys::default(),
            splits: Splits::default(),
            bans: Bans::default(),
            maps,
            programs,
            test_clock,
            generation: 0,
            version: PolicyVersion(0),
            has_unleased_share: true,
            keeps_key_shares: false,
            membership_end: options.membership_end,
            possible_cpus: options.cpus.possible,
            management_ports: allow_list.ports(),
            allow_list,
            allowed_sources,
            inherited: Inherited::default(),
            coverage: None,
            lock: None,
        };
        dataplane.reload()?;
        dataplane.adopt_index()?;
        dataplane.bans.read(&mut dataplane.maps)?;
        Ok(dataplane)
    }

    /// Reads the rule of a limit in the active policy.
    pub(crate) fn active_rule(&self, bucket: Bucket) -> Result<Rule, DataplaneError> {
        let index = names::sided(bucket.slot, names::side(self.generation));
        let rule = self.maps.rules.get(&index, 0);
        Ok(rule.map_err(map_error(names::RULES))?.0)
    }

    /// Reads the state again after another component has changed the maps.
    pub(crate) fn reload(&mut self) -> Result<(), DataplaneError> {
        self.generation = self.maps.side.get(&0, 0).map_err(map_error(names::SIDE))?;
        let side = names::side(self.generation);
        let record = self.maps.policies.get(&side, 0);
        self.version = PolicyVersion(record.map_err(map_error(names::POLICIES))?.0.version);
        self.slots = Slots::read(&self.maps, side)?;
        self.read_membership_end()?;
        self.hot = HotKeys::read(&mut self.maps, &self.slots, side)?;
        let limits: Vec<u32> = self.hot_limits().collect();
        self.count_hot_keys(limits.into_iter())?;
        self.inherited = Inherited::read(&self.maps)?;
        self.splits = Splits::read(&self.maps)?;
        Ok(())
    }

    /// Returns the interfaces with their hooks at the first call, and `None` afterwards.
    pub const fn take_coverage(&mut self) -> Option<Coverage> {
        self.coverage.take()
    }

    /// Returns the version of the active policy, also after a restart; 0 if there is none.
    #[must_use]
    pub const fn active_policy(&self) -> PolicyVersion {
        self.version
    }

    /// Returns true if strict keyed limits have this host's unleased share.
    #[must_use]
    pub const fn has_unleased_share(&self) -> bool {
        self.has_unleased_share
    }

    /// Selects whether policies that are prepared from now on give strict keyed limits this host's unleased
    /// share.
    pub const fn set_unleased_share(&mut self, has_unleased_share: bool) {
        self.has_unleased_share = has_unleased_share;
    }

    /// Sets whether keyed limits with `keep` get the unleased share in any case, from the next policy on.
    pub const fn set_keeps_key_shares(&mut self, keeps_key_shares: bool) {
        self.keeps_key_shares = keeps_key_shares;
    }

    /// Replaces the addresses of [`LoadOptions::peers`] by those of these entries, which have the same ports. Returns
    /// false if the allow-list has no room for some of them.
    ///
    /// # Errors
    ///
    /// If a map cannot be written. Any of the old and the new addresses may pass then.
    pub fn set_peers(&mut self, peers: Vec<PeerEntry>) -> Result<bool, DataplaneError> {
        self.allow_list.peers = peers;
        let (sources, is_whole) = self.allow_list.sources();
        self.allowed_sources.write(&sources)?;
        Ok(is_whole)
    }

    /// Returns the limits of the active policy.
    pub fn limits(&self) -> impl Iterator<Item = LimitId> + '_ {
        self.slots.active().map(|(limit, _)| limit)
    }

    /// Returns the leased bucket of an active limit or hot key.
    pub(crate) fn bucket(&self, limit: LimitId) -> Option<Bucket> {
        self.slots.find(limit).or_else(|| self.hot.find(limit))
    }

    /// Performs the next part of the maintenance.
    ///
    /// # Errors
    ///
    /// If the kernel does not run a program.
    pub fn run_maintenance(&mut self) -> Result<(), DataplaneError> {
        self.maintenance.settle_some(&self.slots, &self.programs)?;
        self.maintenance
            .sweep_some(self.maps.key_lines, &self.programs)
    }

    /// Returns the estimated part of the key table's slots that are in use, from 0 to 1, over the last seconds.
    #[must_use]
    pub const fn key_load(&self) -> f64 {
        self.maintenance.key_load()
    }

    /// Returns the number of slots for limits. A policy may use half of them.
    #[must_use]
    pub fn limit_slots(&self) -> u32 {
        self.maps.slots()
    }

    /// Returns the number of slots in the key table.
    #[must_use]
    pub const fn key_slots(&self) -> u32 {
        self.maps.key_lines * KeyLine::SLOTS as u32
    }

    /// Returns the counters of a limit, or of a hot key since it became hot; `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// If the map cannot be read.
    pub fn count(&self, limit: LimitId) -> Result<Option<LimitCount>, DataplaneError> {
        let mut counted = self.count_all(&[limit])?;
        Ok(counted.pop().flatten())
    }

    /// As [`Self::count`], for several limits with few system calls.
    ///
    /// # Errors
    ///
    /// If the map cannot be read.
    pub fn count_all(&self, limits: &[LimitId]) -> Result<Vec<Option<LimitCount>>, DataplaneError> {
        let buckets = limits.iter().map(|limit| self.bucket(*limit));
        let places = buckets.enumerate();
        let places = places.filter_map(|(place, bucket)| Some((place, bucket?.slot)));
        let (places, slots): (Vec<usize>, Vec<u32>) = places.unzip();
        let mut counted = vec![None; limits.len()];
        for (place, counters) in places.into_iter().zip(self.count_slots(&slots)?) {
            let limit = limits[place];
            counted[place] = Some(LimitCount { limit, counters });
        }
        Ok(counted)
    }

    /// Returns the counters of each of these slots.
    pub(crate) fn count_slots(&self, slots: &[u32]) -> Result<Vec<LimitCounters>, DataplaneError> {
        let mut counted = vec![LimitCounters::default(); slots.len()];
        let read = self.maps.counts.read(slots, |index, of_cpus| {
            let inherited = self.inherited.of(slots[index]);
            counted[index] = counters::sum_limit(of_cpus.iter().chain(inherited));
        });
        read.map_err(|source| DataplaneError::System {
            what: "reading counters",
            source,
        })?;
        Ok(counted)
    }

    /// Returns all counters.
    ///
    /// # Errors
    ///
    /// If a map cannot be read.
    pub fn counters(&self) -> Result<Counters, DataplaneError> {
        let totals = self.totals()?;
        let limits: Vec<LimitId> = self.limits().collect();
        let limits = self.count_all(&limits)?.into_iter().flatten().collect();
        Ok(Counters { totals, limits })
    }

    /// Returns the counters of all packets.
    ///
    /// # Errors
    ///
    /// If the map cannot be read.
    pub fn totals(&self) -> Result<Totals, DataplaneError> {
        let of_cpus = self.maps.totals.get(&0, 0);
        let of_cpus = of_cpus.map_err(map_error(weir_abi::maps::TOTALS))?;
        let of_cpus = of_cpus.iter().map(|one| &one.0);
        Ok(counters::sum_totals(
            of_cpus.chain([self.inherited.totals()]),
        ))
    }

    /// Returns the packets of experiments since the last call, also of those that have ended. Call it about once
    /// a second.
    ///
    /// # Errors
    ///
    /// If a map cannot be read or written.
    pub fn take_split_counts(&mut self) -> Result<Vec<SplitCounts>, DataplaneError> {
        self.splits.take(&mut self.maps)
    }

    /// Sets the clock of the programs, if they were loaded with [`Clock::Test`](crate::Clock::Test).
    ///
    /// # Errors
    ///
    /// If the map cannot be written, or the programs use another clock.
    #[doc(hidden)]
    pub fn set_test_clock(&mut self, now: Nanos) -> Result<(), DataplaneError> {
        let clock = self.test_clock.as_mut().ok_or(DataplaneError::System {
            what: "the test clock",
            source: std::io::ErrorKind::Unsupported.into(),
        })?;
        let name = weir_abi::maps::TEST_CLOCK;
        clock.set(0, &now.0, 0).map_err(map_error(name))
    }

    /// Runs the program on a frame as if it had been received. Returns true if it passes. It is charged and
    /// counted like any other.
    ///
    /// # Errors
    ///
    /// If the kernel does not run the program.
    #[doc(hidden)]
    pub fn run_frame(&self, frame: &[u8]) -> Result<bool, DataplaneError> {
        let mut data = frame.to_vec();
        let returned = self
            .limiter()
            .and_then(|program| sys::test_run(program, &mut data));
        let returned = returned.map_err(|source| DataplaneError::System {
            what: "test-run of a frame",
            source,
        })?;
        // The verdict that passes a packet at XDP drops it at tc.
        Ok(returned == self.programs.at(Place::Xdp).map_or(TC_PASS, |_| XDP_PASS))
    }

    /// As [`Self::run_frame`], for a frame of which only the first `linear` bytes are directly readable.
    ///
    /// # Errors
    ///
    /// If the kernel does not run the program. Before Linux 6.18 it always refuses.
    #[doc(hidden)]
    pub fn run_scattered_frame(&self, frame: &[u8], linear: u32) -> std::io::Result<bool> {
        let returned = sys::test_run_scattered(self.limiter()?, frame, linear)?;
        Ok(returned == XDP_PASS)
    }

    /// Returns the mean time that the kernel needs for a frame, in nanoseconds, over `runs` runs on one CPU.
    /// Each is charged and counted.
    ///
    /// # Errors
    ///
    /// If the kernel does not run the program.
    #[doc(hidden)]
    pub fn frame_cost_ns(&self, frame: &[u8], runs: u32) -> Result<u32, DataplaneError> {
        let cost = self
            .limiter()
            .and_then(|program| sys::test_run_cost(program, frame, runs));
        cost.map_err(|source| DataplaneError::System {
            what: "test-run of a frame",
            source,
        })
    }

    /// Returns the program for XDP, or the one for tc if only that is loaded.
    fn limiter(&self) -> io::Result<BorrowedFd<'_>> {
        let program = self.programs.at(Place::Xdp).or(self.programs.at(Place::Tc));
        program.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Makes every change of source prefixes fail from now on, for tests.
    #[doc(hidden)]
    pub fn refuse_sources(&mut self, pins: &std::path::Path) {
        let sources = Maps::open_sources(|name| maps::open(&pins.join(name), true));
        let mut prefixes = self.maps.prefixes.lock().expect("no write has panicked");
        prefixes.sources = sources.expect("maps that are pinned");
    }

    pub(crate) fn clock(&self) -> Result<Nanos, DataplaneError> {
        match &self.test_clock {
            None => Ok(now()),
            Some(clock) => {
                let time = clock.get(&0, 0);
                Ok(Nanos(time.map_err(map_error(weir_abi::maps::TEST_CLOCK))?))
            }
        }
    }
}
