//! A region's part of a worldwide limit.
//!
//! The gate that makes a charge apportions it, so blocks, shares and headers see an ordinary, smaller limit. Its portion may be
//! outdated, and its clock in another window. So the charge keeps the whole number, and the owner apportions it again
//! by the portion that came with its lease (rule 25).

use core::{num::NonZeroU64, time::Duration};

use weir_bucket::mix;
use weir_model::{
    regions::{Places, Portion, WorldSeed},
    time::millis,
};

use crate::{
    family::Family,
    limit::{Charge, Limit, Sharing},
    table::Table,
    time::Time,
    window::Period,
};

/// The number of periods for which the part of a rate is stated, so that 35 % of 5/s become 6,300/h. It is the same
/// for all rates and portions, since each period has its own counter.
const PERIODS: NonZeroU64 = NonZeroU64::new(3_600).expect("it is not zero");

impl Charge {
    /// Returns the charge of a worldwide limit with this region's part in place of the whole numbers, at the wall time
    /// `unix`. Outside a world there is no portion, and the numbers stay.
    #[must_use]
    pub fn apportioned(mut self, portion: Option<&Portion>, unix: Duration) -> Self {
        let whole = self.limit.size();
        let seed_check = portion.map_or(0, |portion| check_of(portion.seed));
        self.sharing = Sharing::World {
            whole,
            seed_check,
            family: self.family(),
        };
        if let Some(portion) = portion {
            let places = places_at(portion, self.limit, unix);
            self.limit = reduced(
                stretched(self.limit),
                places.part_of(whole, self.key.unscoped_hash()),
            );
        }
        self
    }

    /// Reverses [`Self::apportioned`]. The rate is the lowest one with this part, so it is never above the true one, and it is
    /// exact unless a region has less than one in `PERIODS` tokens of the burst.
    #[must_use]
    pub fn whole(mut self) -> Self {
        let (Sharing::World { whole, .. }, true) = (self.sharing, self.is_in_world()) else {
            return self;
        };
        match &mut self.limit {
            Limit::Window { quota, .. } | Limit::Quota { quota, .. } => *quota = whole,
            Limit::Bucket { tokens, burst, .. } if *burst < whole => {
                // The slowest rate without tokens may have been rounded up.
                let own = u128::from(tokens.get()) - u128::from((tokens.get(), *burst) == (1, 0));
                let divisor = u128::from(PERIODS.get()) * u128::from((*burst).max(1));
                let rate = u64::try_from((own * u128::from(whole)).div_ceil(divisor));
                let rate = NonZeroU64::new(rate.unwrap_or(0)).unwrap_or(NonZeroU64::MIN);
                (*tokens, *burst) = (rate.saturating_mul(PERIODS), whole);
            }
            Limit::Bucket { .. } | Limit::Slots { .. } => {}
        }
        self
    }

    /// Returns a charge that was [apportioned](Self::apportioned) with the family of its key.
    #[must_use]
    pub const fn in_family(mut self, of_key: Family) -> Self {
        if let Sharing::World { family, .. } = &mut self.sharing {
            *family = of_key;
        }
        self
    }

    /// Returns the family of a worldwide charge.
    #[must_use]
    pub const fn family(&self) -> Family {
        match self.sharing {
            Sharing::World { family, .. } => family,
            _ => Family(0),
        }
    }

    /// Returns the same charge for a key that is no member of its family.
    pub(crate) const fn apart_from_family(self) -> Self {
        self.in_family(self.family().with_member(false))
    }

    /// Returns the tokens that some places get of a charge with the whole numbers.
    pub(crate) const fn part_of(&self, places: Places) -> u32 {
        places.part_of(self.limit.size(), self.key.unscoped_hash())
    }
}

/// Lowers a charge to the part that the owner's portion gives to its counter in `table`. Returns false if
/// its key was made with another seed, and so is a second counter for the same client.
#[cold]
pub(crate) fn confine(charge: &mut Charge, portion: &Portion, table: &Table, now: Time) -> bool {
    let Sharing::World {
        whole, seed_check, ..
    } = charge.sharing
    else {
        return true;
    };
    let mut unix = now.unix;
    if charge.limit.is_window() {
        // An earlier owner with a faster clock may have moved the counter to the next window.
        let end = unix.saturating_add(table.read(charge.with_hits(0), now).reset);
        unix = end.saturating_sub(Duration::from_secs(1));
    }
    let part = places_at(portion, charge.limit, unix).part_of(whole, charge.key.unscoped_hash());
    charge.limit = reduced(charge.limit, part);
    seed_check == check_of(portion.seed)
}

/// Returns a number by which gates compare their seeds. It is never 0.
const fn check_of(WorldSeed([high, low]): WorldSeed) -> u16 {
    mix(mix(high) ^ low) as u16 | 1
}

/// Returns the places that count for a limit, or for any part of it: all parts of a bucket fill in the same time.
fn places_at(portion: &Portion, limit: Limit, unix: Duration) -> Places {
    if let Some(period) = limit.window() {
        return places_of_window(portion, period, unix.as_secs());
    }
    let fill = limit.refill_time(limit.capacity()).unwrap_or_default();
    portion.for_bucket(millis(fill).saturating_add(1), millis(unix))
}

fn places_of_window(portion: &Portion, period: Period, unix_s: u64) -> Places {
    let start_ms = period.around(unix_s).0.saturating_mul(1_000);
    let places = portion.for_window(start_ms);
    if period
        .boundaries
        .is_none_or(|known| known.seconds()[0] <= unix_s)
    {
        return places;
    }
    // The window precedes those that the charge names, so it may have begun at any later time.
    let later = portion.spans.iter().filter(|span| span.from_ms > start_ms);
    later.fold(places, |places, span| places & span.places)
}

/// Returns the same rate for [`PERIODS`] periods.
fn stretched(mut limit: Limit) -> Limit {
    if let Limit::Bucket {
        seconds, tokens, ..
    } = &mut limit
        && let Some(more) = tokens.checked_mul(PERIODS)
        && let Some(longer) = seconds.checked_mul(PERIODS)
    {
        (*tokens, *seconds) = (more, longer);
    }
    limit
}

/// Returns a limit with at most `part` tokens. The rate of a bucket falls in proportion, and is rounded down.
fn reduced(mut limit: Limit, part: u32) -> Limit {
    match &mut limit {
        Limit::Window { quota, .. } | Limit::Quota { quota, .. } => *quota = part.min(*quota),
        Limit::Bucket { tokens, burst, .. } if part < *burst => {
            // A bucket without tokens gets the rate of one, so that its refusals name the time of a whole refill.
            let slower = u128::from(tokens.get()) * u128::from(part.max(1)) / u128::from(*burst);
            (*tokens, *burst) = NonZeroU64::new(slower as u64)
                .map_or((NonZeroU64::MIN, 0), |slower| (slower, part));
        }
        Limit::Bucket { .. } | Limit::Slots { .. } => {}
    }
    limit
}
