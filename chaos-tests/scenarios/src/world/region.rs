//! The three regions.

use std::fmt;

/// The per cent of each region, in the order of [`Region::ALL`]. A regions file omits a region with 0.
pub(crate) type Portions = [u32; 3];

/// The portions with which most runs begin.
pub(crate) const PORTIONS: Portions = [40, 35, 25];

/// A region. Its number is its index in [`Self::ALL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Region {
    Us,
    Eu,
    Ap,
}

impl Region {
    pub(crate) const ALL: [Self; 3] = [Self::Us, Self::Eu, Self::Ap];

    pub(crate) const fn name(self) -> &'static str {
        ["us", "eu", "ap"][self as usize]
    }

    /// Returns its part of a worldwide limit, from 0 to 1.
    pub(crate) fn part(self, portions: Portions) -> f64 {
        f64::from(portions[self as usize]) / 100.0
    }

    /// Returns the regions that have a portion.
    pub(super) fn members(portions: Portions) -> impl Iterator<Item = Self> {
        Self::ALL
            .into_iter()
            .filter(move |region| portions[*region as usize] > 0)
    }

    /// Returns the delay of its uplink in each direction. The round trips are thus 80, 160 and 240 ms.
    pub(super) const fn delay_ms(self) -> u32 {
        [0, 40, 80][self as usize]
    }
}

impl fmt::Display for Region {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.name())
    }
}
