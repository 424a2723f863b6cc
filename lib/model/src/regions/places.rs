//! The places by which the tokens of a worldwide limit are divided between the regions.

use alloc::{format, string::String, vec::Vec};
use core::ops::{BitAnd, BitOr, Sub};

use serde::{Deserialize, Serialize};

/// Some of the 100 places. Each place is one per cent of every worldwide limit.
///
/// Tokens go to one place after the other, and after the last to the first. So the parts of all regions add up exactly, and a larger number never
/// gives a region less.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Places(u128);

impl Places {
    /// The number of all places.
    pub const COUNT: u32 = 100;
    /// No place.
    pub const NONE: Self = Self(0);
    /// All places.
    pub const ALL: Self = Self((1 << Self::COUNT) - 1);

    /// Returns the places of these bits; `None` if one is beyond the last place.
    #[must_use]
    pub fn from_bits(bits: u128) -> Option<Self> {
        (bits <= Self::ALL.0).then_some(Self(bits))
    }

    /// Returns one bit for each place.
    #[must_use]
    pub const fn bits(self) -> u128 {
        self.0
    }

    /// Returns the number of places.
    #[must_use]
    pub const fn percent(self) -> u32 {
        self.0.count_ones()
    }

    /// Returns true if these places include all of `other`.
    #[must_use]
    pub const fn includes(self, other: Self) -> bool {
        other.0 & !self.0 == 0
    }

    /// Returns the tokens that these places get of `total`. The hash of the key chooses the first place.
    #[must_use]
    pub const fn part_of(self, total: u32, hash: u64) -> u32 {
        let turned = self.turned_to((hash % Self::COUNT as u64) as u32);
        let last_round = turned & ((1 << (total % Self::COUNT)) - 1);
        total / Self::COUNT * self.percent() + last_round.count_ones()
    }

    /// Returns the fewest tokens of `total` that these places get for any key.
    #[must_use]
    pub fn least_of(self, total: u32) -> u32 {
        let parts = (0..Self::COUNT).map(|first| self.part_of(total, first.into()));
        parts.min().unwrap_or_default()
    }

    /// Divides the places evenly by per cents that add up to 100. Each place goes to the region that is furthest behind
    /// its part, as in a smooth weighted round robin.
    #[must_use]
    pub fn divide(percents: &[u32]) -> Vec<Self> {
        let mut parts = alloc::vec![Self::NONE; percents.len()];
        for place in 0..Self::COUNT {
            let lag = |region: &usize| {
                i64::from(percents[*region] * (place + 1))
                    - i64::from(parts[*region].percent() * Self::COUNT)
            };
            if let Some(region) = (0..percents.len()).max_by_key(lag) {
                parts[region].0 |= 1 << place;
            }
        }
        parts
    }

    /// Gives regions other per cents, which add up to 100. No region both loses and gains places, so each keeps the
    /// smaller of its two portions during the change. Places move where they leave the most even gaps.
    pub fn redivide(parts: &mut [Self], percents: &[u32]) {
        loop {
            let lacks = |region: &usize| parts[*region].percent() < percents[*region];
            let progress =
                |region: &usize| parts[*region].percent() * Self::COUNT / percents[*region];
            let Some(taker) = (0..parts.len()).filter(lacks).min_by_key(progress) else {
                return;
            };
            let moves = (0..Self::COUNT).filter_map(|place| {
                let owner = parts
                    .iter()
                    .position(|part| part.includes(Self(1 << place)));
                let loss = match owner {
                    Some(owner) if parts[owner].percent() <= percents[owner] => return None,
                    Some(owner) => parts[owner].worth(place, percents[owner]),
                    None => 0,
                };
                Some((parts[taker].worth(place, percents[taker]) - loss, place))
            });
            let Some((_, place)) = moves.max() else {
                return;
            };
            parts.iter_mut().for_each(|part| part.0 &= !(1 << place));
            parts[taker].0 |= 1 << place;
        }
    }

    /// Returns the amount by which a place lowers the sum of the squared gaps, relative to the gaps of `percent`.
    fn worth(self, place: u32, percent: u32) -> i64 {
        let others = self.turned_to(place) & !1;
        let gaps = others
            .checked_ilog2()
            .map_or(0, |last| others.trailing_zeros() * (Self::COUNT - last));
        i64::from(gaps * percent * percent)
    }

    /// Returns the bits with the place `first` as the lowest.
    const fn turned_to(self, first: u32) -> u128 {
        (self.0 >> first | self.0 << (Self::COUNT - first)) & Self::ALL.0
    }
}

impl BitAnd for Places {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOr for Places {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Sub for Places {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl From<Places> for String {
    fn from(places: Places) -> Self {
        format!("{:025x}", places.0)
    }
}

impl TryFrom<String> for Places {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bits = u128::from_str_radix(&text, 16).ok();
        bits.and_then(Self::from_bits)
            .ok_or("expected the places of a region as 25 hexadecimal digits")
    }
}
