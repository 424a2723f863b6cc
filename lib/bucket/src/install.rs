//! Installation of grants.

use crate::{
    clock::{Entitlement, entitlement_at},
    grant::Grant,
    level::level_at,
    memory::{LimitRef, Memory},
};

/// One request and its result.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InstallRequest {
    /// The limit that must own the slot.
    pub limit: u64,
    /// The revision of that limit.
    pub revision: u64,
    /// The slot.
    pub slot: u32,
    /// An [`Operation`].
    pub operation: u16,
    /// Input: zero. Output: an [`InstallStatus`].
    pub status: u16,
    /// As [`Grant::rate_multiplier`].
    pub rate_multiplier: u64,
    /// As [`Grant::burst`].
    pub burst: u64,
    /// As [`Grant::floor_multiplier`].
    pub floor_multiplier: u64,
    /// As [`Grant::floor_burst`].
    pub floor_burst: u64,
    /// As [`Grant::expires_ns`].
    pub expires_ns: u64,
    /// Output: time of the decision by the kernel's clock, in nanoseconds.
    pub decided_ns: u64,
    /// Unspent units: output of [`Operation::Export`], and input of [`Operation::Restore`]. [`Operation::Grant`] adds
    /// them to the bucket, as far as the new burst has room. They are at most 2^60.
    pub unspent: u64,
    /// Maximum number of unspent units at that time; input and output as for `unspent`.
    pub carried_burst: u64,
}

/// The values of [`InstallRequest::operation`].
#[repr(u16)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Assign the slot to this limit, with an empty bucket, no grant and no floor.
    Create = 1,
    /// Replace or renew the limit's grant and floor.
    Grant = 2,
    /// Only settle the bucket, so that its numbers stay close together.
    Settle = 3,
    /// Return the state of the slot without a change, for a program that takes over. Sets `limit`
    /// and `revision`; they are 0 if the slot was never used.
    Export = 4,
    /// Assign the slot to this limit, with the state that another program exported.
    Restore = 5,
}

/// The values of [`InstallRequest::status`].
#[repr(u16)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstallStatus {
    /// The program did not handle the request.
    Untouched = 0,
    /// A new segment of the entitlement clock began.
    Installed = 1,
    /// The active grant had the same rates and bursts, so only its end changed.
    Renewed = 2,
    /// The bucket was settled.
    Settled = 3,
    /// Refused: the grant has expired and is not empty.
    Expired = 4,
    /// Refused: the slot belongs to another limit or revision.
    WrongLimit = 5,
    /// Refused: no such slot, or no such operation.
    Malformed = 6,
    /// Refused: packets changed the bucket at every attempt to settle it. A retry may succeed.
    Contended = 7,
    /// The slot's state was written into the request.
    Exported = 8,
}

impl InstallStatus {
    /// Returns the status with this number.
    #[must_use]
    pub const fn from_number(number: u16) -> Option<Self> {
        Some(match number {
            0 => Self::Untouched,
            1 => Self::Installed,
            2 => Self::Renewed,
            3 => Self::Settled,
            4 => Self::Expired,
            5 => Self::WrongLimit,
            6 => Self::Malformed,
            7 => Self::Contended,
            8 => Self::Exported,
            _ => return None,
        })
    }
}

const _: () = assert!(size_of::<InstallRequest>() == 88);

/// Maximum number of attempts to settle a bucket that packets are charging.
const SETTLE_ATTEMPTS: u32 = 8;

/// Performs one request at `now`. Only one installer runs at a time. It runs in the kernel, so that
/// there is no pause between the clock reading and the start of the grant.
///
/// - Export and restore of a slot let another program continue with the unspent units.
/// - An expired grant is refused, unless it is empty: then only the floor is set.
/// - The bucket is settled with the current burst, so a burst that grows starts empty. The
///   [reserve](crate::reserve()) counts as spent. Units that a grant adds advance the clock, so packets
///   notice them like any new segment.
/// - The new segment of the clock begins at the position of the old one. If only the end changes
///   *and the grant has not expired*, the segment continues with another end. An expired one has
///   followed the floor since, so a new segment must begin. An unchanged floor stays as it is,
///   since setting it again each tick would discard its unspent units.
#[inline(always)]
pub fn install<M: Memory>(
    slot: LimitRef<'_, M>,
    request: &mut InstallRequest,
    now: u64,
) -> InstallStatus {
    if request.operation == Operation::Create as u16 {
        create(slot, request, now);
        return InstallStatus::Installed;
    }
    if request.operation == Operation::Restore as u16 {
        restore(slot, request, now);
        return InstallStatus::Installed;
    }
    if request.operation == Operation::Export as u16 {
        return export(slot, request, now);
    }
    if slot.identity() != (request.limit, request.revision) {
        return InstallStatus::WrongLimit;
    }
    let grants = request.rate_multiplier | request.burst != 0;
    let is_grant = request.operation == Operation::Grant as u16;
    if is_grant && grants && request.expires_ns <= now {
        return InstallStatus::Expired;
    }
    // No other installer runs, so the grant cannot change during the read.
    let Some(old) = slot.grant() else {
        return InstallStatus::Contended;
    };
    let before = entitlement_at(&old, now);
    if !settle(slot, slot.shared_part(before)) {
        return InstallStatus::Contended;
    }
    if !is_grant {
        return InstallStatus::Settled;
    }
    replace(slot, request, &old, before, now)
}

/// Creates an empty bucket without entitlement: both positions are 0.
#[inline(always)]
fn create<M: Memory>(slot: LimitRef<'_, M>, request: &InstallRequest, now: u64) {
    slot.claim(request.limit, request.revision);
    let nothing = Grant {
        t0_ns: now,
        ..Grant::default()
    };
    slot.publish(&nothing);
    // No packet can reach the slot yet, so one attempt is enough.
    let level = slot.level();
    let _ = slot.exchange_level(level, 0);
}

/// Writes the state of the slot into the request.
#[inline(always)]
fn export<M: Memory>(
    slot: LimitRef<'_, M>,
    request: &mut InstallRequest,
    now: u64,
) -> InstallStatus {
    let Some(grant) = slot.grant() else {
        return InstallStatus::Contended;
    };
    let entitlement = entitlement_at(&grant, now);
    let level = level_at(slot.level(), slot.shared_part(entitlement));
    let left = entitlement.position.wrapping_sub(level);
    (request.limit, request.revision) = slot.identity();
    request.rate_multiplier = grant.rate_multiplier;
    request.burst = grant.burst;
    request.floor_multiplier = grant.floor_multiplier;
    request.floor_burst = grant.floor_burst;
    request.expires_ns = grant.expires_ns;
    // A bucket ahead of its clock has no unspent units.
    request.unspent = if left <= entitlement.burst { left } else { 0 };
    request.carried_burst = entitlement.burst;
    InstallStatus::Exported
}

/// Restores the state of another program's slot. Entitlement since the export is lost.
#[inline(always)]
fn restore<M: Memory>(slot: LimitRef<'_, M>, request: &InstallRequest, now: u64) {
    slot.claim(request.limit, request.revision);
    let is_alive = now < request.expires_ns;
    let unspent = if request.unspent < request.carried_burst {
        request.unspent
    } else {
        request.carried_burst
    };
    // Set the bucket first: the new segment begins at 0, and the unspent units are before it.
    let level = slot.level();
    let _ = slot.exchange_level(level, 0_u64.wrapping_sub(unspent));
    slot.publish(&Grant {
        t0_ns: now,
        v0: 0,
        expires_ns: request.expires_ns,
        rate_multiplier: request.rate_multiplier,
        burst: if is_alive {
            request.burst
        } else {
            request.carried_burst
        },
        floor_multiplier: request.floor_multiplier,
        floor_burst: request.floor_burst,
        carried_burst: request.carried_burst,
    });
}

#[inline(always)]
fn settle<M: Memory>(slot: LimitRef<'_, M>, now: Entitlement) -> bool {
    for _ in 0..SETTLE_ATTEMPTS {
        let level = slot.level();
        let settled = level_at(level, now);
        if settled == level || slot.exchange_level(level, settled) == level {
            return true;
        }
    }
    false
}

#[inline(always)]
fn replace<M: Memory>(
    slot: LimitRef<'_, M>,
    request: &InstallRequest,
    old: &Grant,
    before: Entitlement,
    now: u64,
) -> InstallStatus {
    let same_floor =
        request.floor_multiplier == old.floor_multiplier && request.floor_burst == old.floor_burst;
    let same_amount = request.rate_multiplier == old.rate_multiplier && request.burst == old.burst;
    let was_alive = now < old.expires_ns;
    let is_alive = now < request.expires_ns;
    if was_alive && is_alive && same_amount && same_floor && request.unspent == 0 {
        slot.publish(&Grant {
            expires_ns: request.expires_ns,
            ..*old
        });
        return InstallStatus::Renewed;
    }
    if !was_alive && !is_alive && same_floor {
        return InstallStatus::Renewed;
    }
    slot.publish(&Grant {
        // Not before the old segment, whose position at an earlier time is that of its start.
        t0_ns: if now < old.t0_ns { old.t0_ns } else { now },
        v0: before.position.wrapping_add(request.unspent),
        expires_ns: request.expires_ns,
        rate_multiplier: request.rate_multiplier,
        // A segment that has already expired keeps the currently unspent units, up to the floor's
        // burst.
        burst: if is_alive {
            request.burst
        } else {
            before.burst
        },
        floor_multiplier: request.floor_multiplier,
        floor_burst: request.floor_burst,
        carried_burst: before.burst,
    });
    InstallStatus::Installed
}
