//! A host's kernel: its clock and its buckets.
//!
//! Grants and packets go through the limiter's own code. The oracle shares nothing with it and counts only
//! results.

use std::{collections::BTreeMap, ptr::NonNull, time::Duration};

use weir_bucket::{
    Entitlement, InstallRequest, InstallStatus, LimitRef, LimitSlot, Operation, SharedMemory,
    above_headroom, charge, entitlement_at, install, level_at, multiplier, reserve,
};
use weir_coord_core::follower::Grant;
use weir_model::{Amount, LimitId, Nanos};

use crate::{digest::Digest, limit::SCALE, mutation::KernelFault};

/// Units of one packet.
const PACKET: u64 = 1 << SCALE.fraction_bits;
/// Maximum number of units that a host prepays.
const MAX_PREPAID: u64 = 4 * PACKET;

/// A boot clock with drift.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// True time of the last boot.
    booted: Nanos,
    /// Its value at that time.
    shown: Nanos,
    /// Drift, in parts per million; positive if it runs fast.
    drift_ppm: i64,
}

impl Clock {
    /// Returns a clock that shows `shown` at `booted`.
    #[must_use]
    pub const fn new(booted: Nanos, shown: Nanos, drift_ppm: i64) -> Self {
        Self {
            booted,
            shown,
            drift_ppm,
        }
    }

    /// Returns a clock that continues from `now` with another drift.
    #[must_use]
    pub fn with_drift(&self, now: Nanos, drift_ppm: i64) -> Self {
        Self::new(now, self.at(now), drift_ppm)
    }

    /// Returns the clock's value at a true time.
    #[must_use]
    pub fn at(&self, now: Nanos) -> Nanos {
        const MILLION: i64 = 1_000_000;
        let elapsed = now.0.saturating_sub(self.booted.0).cast_signed();
        // In two parts the product needs no division of 128 bits, which is slow.
        let drift =
            elapsed / MILLION * self.drift_ppm + elapsed % MILLION * self.drift_ppm / MILLION;
        Nanos(self.shown.0 + (elapsed + drift).cast_unsigned())
    }

    /// Returns the true time in which the clock counts `elapsed`, rounded up.
    #[must_use]
    pub fn true_time(&self, elapsed: Duration) -> Duration {
        let nanos = elapsed.as_nanos() as i128 * 1_000_000;
        Duration::from_nanos((nanos / i128::from(1_000_000 + self.drift_ppm)) as u64 + 1)
    }
}

/// One limit's bucket: a slot of the kernel's map and the latest request.
#[derive(Debug)]
struct Bucket {
    grant: Grant,
    slot: Box<LimitSlot>,
    /// Units that were charged ahead, and the start of the grant that they belong to.
    prepaid: (u64, u64),
}

impl Bucket {
    /// Returns an empty bucket.
    fn new(limit: LimitId, now: Nanos) -> Self {
        let mut bucket = Self {
            grant: Grant::floor(limit, Amount::ZERO),
            slot: Box::default(),
            prepaid: (0, 0),
        };
        let created = bucket.request(
            InstallRequest {
                operation: Operation::Create as u16,
                ..InstallRequest::default()
            },
            now,
        );
        debug_assert_eq!(created, InstallStatus::Installed);
        bucket
    }

    fn memory(&mut self) -> LimitRef<'_, SharedMemory> {
        let slot = NonNull::from(&mut *self.slot);
        // SAFETY: the slot is mutably borrowed for as long as the reference lives.
        unsafe { LimitRef::new(slot) }
    }

    fn request(&mut self, request: InstallRequest, now: Nanos) -> InstallStatus {
        let limit = self.grant.limit.0;
        let mut request = InstallRequest { limit, ..request };
        install(self.memory(), &mut request, now.0)
    }

    /// Installs a grant, and adds `unspent` units.
    fn grant(&mut self, grant: Grant, unspent: u64, now: Nanos) -> InstallStatus {
        self.request(
            InstallRequest {
                operation: Operation::Grant as u16,
                rate_multiplier: multiplier(grant.amount.rate.0),
                burst: grant.amount.burst.0,
                floor_multiplier: multiplier(grant.floor.rate.0),
                floor_burst: grant.floor.burst.0,
                expires_ns: grant.expires.0,
                unspent: unspent.min(grant.amount.burst.0),
                ..InstallRequest::default()
            },
            now,
        )
    }

    /// Returns the limit's entitlement at `now`.
    fn entitlement_at(&mut self, now: Nanos, fault: Option<KernelFault>) -> Entitlement {
        let grant = self.memory().grant().expect("no other thread installs");
        let entitlement = entitlement_at(&grant, now.0);
        match fault {
            Some(KernelFault::BurstOutlivesLease) => Entitlement {
                burst: grant.burst.max(entitlement.burst),
                ..entitlement
            },
            _ => entitlement,
        }
    }

    /// Returns the units that are left, and the burst.
    fn left(&mut self, now: Nanos, fault: Option<KernelFault>) -> (u64, u64) {
        let entitlement = self.entitlement_at(now, fault);
        let level = self.memory().level();
        let left = entitlement
            .position
            .wrapping_sub(level_at(level, entitlement));
        // A bucket ahead of its clock is empty.
        let left = if left <= entitlement.burst { left } else { 0 };
        (left, entitlement.burst)
    }

    /// Charges the bucket, if this part of it has the units.
    fn charge(&mut self, part: Entitlement, units: u64) -> bool {
        let memory = self.memory();
        let level = memory.level();
        let charged = charge(level, part, units);
        charged.is_some_and(|charged| memory.exchange_level(level, charged) == level)
    }

    /// Fills a part of the burst.
    fn set_left(&mut self, part: f64, now: Nanos) {
        let entitlement = self.entitlement_at(now, None);
        let left = (entitlement.burst as f64 * part) as u64;
        let memory = self.memory();
        let _ = memory.exchange_level(memory.level(), entitlement.position.wrapping_sub(left));
    }
}

/// The buckets of one host. They outlive the daemon, but not a reboot.
#[derive(Debug, Default)]
pub struct Kernel {
    buckets: BTreeMap<LimitId, Bucket>,
    /// Broken property, for tests of the oracle.
    pub fault: Option<KernelFault>,
    /// Hash of all installed grants and admitted tokens, including earlier boots.
    digest: Digest,
}

impl Kernel {
    /// Removes every bucket, as a reboot does.
    pub fn clear(&mut self) {
        self.buckets.clear();
    }

    /// Returns the current digest.
    #[must_use]
    pub const fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns the grants of all limits with a bucket.
    pub fn grants(&self) -> impl Iterator<Item = Grant> + '_ {
        self.buckets.values().map(|bucket| bucket.grant)
    }

    /// Returns the grant of a limit.
    #[must_use]
    pub fn grant(&self, limit: LimitId) -> Option<Grant> {
        self.buckets.get(&limit).map(|bucket| bucket.grant)
    }

    /// Replaces a limit's bucket with an empty one without a grant.
    pub fn renew(&mut self, limit: LimitId, now: Nanos) {
        self.buckets.remove(&limit);
        self.install(Grant::floor(limit, Amount::ZERO), now);
    }

    /// Removes the bucket of a limit.
    pub fn remove(&mut self, limit: LimitId) {
        self.buckets.remove(&limit);
    }

    /// Installs a grant. Returns false if it has expired.
    pub fn install(&mut self, grant: Grant, now: Nanos) -> bool {
        let fault = self.fault;
        let bucket = self
            .buckets
            .entry(grant.limit)
            .or_insert_with(|| Bucket::new(grant.limit, now));
        let is_installed = match bucket.grant(grant, 0, now) {
            InstallStatus::Installed | InstallStatus::Renewed => true,
            InstallStatus::Expired => false,
            status => unreachable!("unexpected status {status:?}"),
        };
        if is_installed {
            bucket.grant = grant;
            let Grant {
                limit,
                amount,
                floor,
                expires,
            } = grant;
            let amounts = [amount, floor].map(|amount| [amount.rate.0, amount.burst.0]);
            self.digest.add([now.0, limit.0, expires.0]);
            self.digest.add(amounts.into_iter().flatten());
            if fault == Some(KernelFault::GrantRefills) {
                bucket.set_left(1.0, now);
            }
        }
        is_installed
    }

    /// Returns the units that are left in the bucket of a limit.
    pub fn unspent(&mut self, limit: LimitId, now: Nanos) -> u64 {
        let bucket = self.buckets.get_mut(&limit);
        bucket.map_or(0, |bucket| bucket.left(now, None).0)
    }

    /// Adds units to the bucket of a limit, as far as its burst has room.
    pub fn add(&mut self, limit: LimitId, units: u64, now: Nanos) {
        if let Some(bucket) = self.buckets.get_mut(&limit) {
            bucket.grant(bucket.grant, units, now);
        }
    }

    /// Gives the bucket of a key another grant, in any units. The key keeps the part of its burst that is left; a
    /// new key has all of it.
    pub fn change_key(&mut self, grant: Grant, now: Nanos) {
        let part = self.buckets.get_mut(&grant.limit).map_or(1.0, |bucket| {
            let (left, burst) = bucket.left(now, None);
            left as f64 / burst.max(1) as f64
        });
        self.renew(grant.limit, now);
        self.install(grant, now);
        if let Some(bucket) = self.buckets.get_mut(&grant.limit) {
            bucket.set_left(part, now);
        }
    }

    /// Returns true if one packet passes a limit that prefers known sources. Only a protected one may use the
    /// headroom. After it the host prepays for the next packets, as one CPU does.
    pub fn admit_packet(&mut self, limit: LimitId, is_protected: bool, now: Nanos) -> bool {
        let Some(bucket) = self.buckets.get_mut(&limit) else {
            return false;
        };
        let memory = bucket.memory();
        let grant = memory.grant().expect("no other thread installs");
        let max_reserve = memory.open_reserve(MAX_PREPAID);
        let whole = memory.shared_part(entitlement_at(&grant, now.0));
        let is_leased = now.0 < grant.expires_ns;
        let held = match bucket.prepaid {
            (units, start) if start == grant.t0_ns && is_leased => units,
            _ => 0,
        };
        if held >= PACKET {
            bucket.prepaid.0 -= PACKET;
            return true;
        }
        let part = |has_headroom, cost| match has_headroom {
            true => whole,
            false => above_headroom(whole, cost),
        };
        if !bucket.charge(part(is_protected, PACKET), PACKET) {
            return false;
        }
        let wanted = reserve(grant.burst, max_reserve);
        let source = part(self.fault == Some(KernelFault::HeadroomPrepaid), 0);
        if is_leased && wanted >= PACKET && bucket.charge(source, wanted - held) {
            bucket.prepaid = (wanted, grant.t0_ns);
        }
        true
    }

    /// Returns how many of `offered` tokens pass at `now`. A token has `1 << fraction_bits` units.
    pub fn admit(&mut self, limit: LimitId, offered: u64, fraction_bits: u8, now: Nanos) -> u64 {
        let fault = self.fault;
        let Some(bucket) = self.buckets.get_mut(&limit) else {
            return 0;
        };
        let (left, _) = bucket.left(now, fault);
        let entitlement = bucket.entitlement_at(now, fault);
        let memory = bucket.memory();
        let level = memory.level();
        let admitted = offered.min(left >> fraction_bits);
        let charged = charge(level, entitlement, admitted << fraction_bits);
        let _ = memory.exchange_level(level, charged.unwrap_or(level));
        if admitted > 0 {
            self.digest.add([now.0, limit.0, admitted]);
        }
        admitted
    }
}
