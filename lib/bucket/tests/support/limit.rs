//! One limit, and a model of what it may admit.

use std::{cell::UnsafeCell, ptr::NonNull};

use weir_bucket::{
    InstallRequest, InstallStatus, LimitRef, LimitSlot, Operation, SharedMemory, charge,
    entitlement_at, install, multiplier,
};

/// A limit as in the kernel.
pub struct Limit {
    pub slot: Box<UnsafeCell<LimitSlot>>,
}

impl Limit {
    pub fn new(now: u64) -> Self {
        let limit = Self {
            slot: Box::default(),
        };
        let mut request = InstallRequest {
            operation: Operation::Create as u16,
            ..REQUEST
        };
        assert_eq!(
            install(limit.memory(), &mut request, now),
            InstallStatus::Installed
        );
        limit
    }

    pub fn memory(&self) -> LimitRef<'_, SharedMemory> {
        // SAFETY: boxed for as long as `self` lives, and only accessed through `LimitRef`.
        unsafe { LimitRef::new(NonNull::new_unchecked(self.slot.get())) }
    }

    pub fn grant(&self, grant: &Piece, now: u64) -> InstallStatus {
        install(self.memory(), &mut grant.request(), now)
    }

    pub fn offer(&self, cost: u64, now: u64) -> bool {
        let limit = self.memory();
        let entitlement = entitlement_at(&limit.grant().unwrap(), now);
        let level = limit.level();
        match charge(level, entitlement, cost) {
            Some(charged) => {
                assert_eq!(limit.exchange_level(level, charged), level);
                true
            }
            None => false,
        }
    }
}

pub const REQUEST: InstallRequest = InstallRequest {
    limit: 7,
    revision: 1,
    slot: 0,
    operation: Operation::Grant as u16,
    status: 0,
    rate_multiplier: 0,
    burst: 0,
    floor_multiplier: 0,
    floor_burst: 0,
    expires_ns: 0,
    decided_ns: 0,
    unspent: 0,
    carried_burst: 0,
};

/// A grant as plain numbers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Piece {
    pub begins: u64,
    pub expires: u64,
    pub rate: u64,
    pub burst: u64,
    pub floor_rate: u64,
    pub floor_burst: u64,
}

impl Piece {
    /// Returns the request that installs it.
    pub fn request(&self) -> InstallRequest {
        InstallRequest {
            rate_multiplier: multiplier(self.rate),
            burst: self.burst,
            floor_multiplier: multiplier(self.floor_rate),
            floor_burst: self.floor_burst,
            expires_ns: self.expires,
            ..REQUEST
        }
    }

    /// Returns the entitlement from its start to `now`, in units times 10^9.
    pub fn gained(&self, now: u64) -> i128 {
        let end = self.expires.clamp(self.begins, now.max(self.begins));
        let granted = i128::from(end - self.begins) * i128::from(self.rate);
        granted + i128::from(now.max(end) - end) * i128::from(self.floor_rate)
    }

    pub fn burst(&self, now: u64) -> u64 {
        if now < self.expires {
            self.burst
        } else {
            self.floor_burst
        }
    }
}
